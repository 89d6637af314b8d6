"""The runs of `test_faults` detect planted bugs in transactions and conditional writes."""

from __future__ import annotations

import pytest

from kv.machine.draft import Draft
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import BEGIN_S, Cluster

COMMIT = Draft.commit


def commit_one_key(draft: Draft) -> None:
    draft._written = dict(list(draft._written.items())[:1])
    COMMIT(draft)


BUGS = {
    "WATCH sees no change": ("kv.machine.keyspace.Keyspace.changed_since", lambda *_: False),
    "half a transaction is written": ("kv.machine.draft.Draft.commit", commit_one_key),
    "IFEQ compares lengths": (
        "kv.machine.values.equals",
        lambda version, expected: version is not None and len(version.value) == len(expected),
    ),
}


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_caught(bug, monkeypatch) -> None:
    monkeypatch.setattr(*BUGS[bug])
    for seed in range(40):
        cluster = Cluster("paxos", seed, pause_s=0.003)
        cluster.world.run_until(BEGIN_S + 1.5)
        if (violation := find_violation(cluster.history())) is not None:
            assert "{t}" in str(violation)
            return
    pytest.fail("40 seeds show nothing")
