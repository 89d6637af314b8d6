"""The runs of `test_faults` detect injected protocol bugs from the client history alone.

`paxos/test_sweeps` and `sharding/test_broken` also check the replicas' internal state.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kv.machine import KeyValueMachine
from kv.operations import Operation
from kv.primary_backup.primary import Primary
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import Cluster, Kind

SEEDS = 40

Patch = pytest.MonkeyPatch


def forgets_sessions(patch: Patch) -> None:
    """The machine executes a repetition again."""
    execute = KeyValueMachine.execute_steps

    def forgetful(self: KeyValueMachine, operation: Operation, time_s: float) -> Any:
        return execute(self, Operation(operation.command), time_s)

    patch.setattr(KeyValueMachine, "execute_steps", forgetful)


def answers_before_it_forwards(patch: Patch) -> None:
    """The primary answers when its own disk has it, whatever the backup has."""
    choose = Primary.choose

    def hastily(self: Primary) -> None:
        choose(self)
        self.chosen = max(self.chosen, self._logged)

    patch.setattr(Primary, "choose", hastily)


BREAKS: list[tuple[Callable[[Patch], None], Kind]] = [
    (forgets_sessions, "paxos"),
    (answers_before_it_forwards, "primary-backup"),
]


@pytest.mark.timeout(120)
@pytest.mark.parametrize(("break_", "kind"), BREAKS, ids=lambda value: getattr(value, "__name__", value))
def test_a_broken_service_is_caught(break_: Callable[[Patch], None], kind: Kind, monkeypatch: Patch) -> None:
    break_(monkeypatch)
    for seed in range(SEEDS):
        cluster = Cluster(kind, seed)
        cluster.run()
        if find_violation(cluster.history()) is not None:
            return
    pytest.fail(f"{SEEDS} seeds show nothing")
