"""Large proposals wait for room, in order."""

from __future__ import annotations

import pytest

from kv.admission import LargeProposals, prepared
from kv.machine import KeyValueMachine
from kv.operations import Operation
from kv.steps import finish


def test_large_proposals_take_turns_and_small_ones_pass():
    large = LargeProposals()
    sizes = [10, 1_000_000, 1_000_000, 1_000_000, 70_000]
    held = [large.hold(token, [Operation((b"SET", b"k", bytes(size)))]) for token, size in enumerate(sizes)]
    assert held == [False, True, True, True, True]
    assert [token for token, _ in large.ready()] == [1, 2]
    assert large.finish(1)
    assert [token for token, _ in large.ready()] == [3, 4]


@pytest.mark.parametrize("name", [b"MSET", b"MSETNX"])
def test_large_values_for_keys_of_different_slots_are_refused(name):
    machine = KeyValueMachine()
    (operation,) = finish(
        prepared(machine, [Operation((name, b"a", bytes(40_000), b"b", b"v"))], lambda _: None)
    )
    assert machine.execute(operation, 1.0).failure.startswith("CROSSSLOT")
    assert machine.revision == 0
