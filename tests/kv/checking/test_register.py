"""The model with which runs are checked gives the same verdicts as the tests' model of more commands."""

from __future__ import annotations

from random import Random

import msgspec
import pytest

from kv.checking.linearizability import find_violation
from kv.checking.register import Register
from kv.operations import Command
from tests.kv.checking.redis_register import RedisRegister
from tests.kv.histories import linearizable


def stores_observations(rng: Random, number: int) -> Command:
    digest = rng.choice([b"aa", b"bb", b"cc"])
    return rng.choice([(b"GET", b"k"), (b"SET", b"k", digest), (b"SET", b"k", digest, b"NX"), (b"DEL", b"k")])


@pytest.mark.sweep(3)
def test_both_models_find_the_same_violations(seed: int) -> None:
    rng = Random(seed)
    violations = 0
    for _ in range(200):
        history = linearizable(rng, 14, clients=3, draw=stores_observations, lost_ratio=0.3)
        assert find_violation(history, Register(), 10_000) is None
        # One call gets the outcome that it would have had in another state.
        index = rng.randrange(len(history))
        if history[index].outcome is not None:
            _, outcome = RedisRegister().step(rng.choice([None, b"aa", b"dd"]), history[index].command)
            history[index] = msgspec.structs.replace(history[index], outcome=outcome)
        violation = find_violation(history, Register(), 10_000)
        assert violation == find_violation(history, RedisRegister(), 10_000)
        violations += violation is not None
    assert violations
