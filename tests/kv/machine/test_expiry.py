"""Keys expire by log time at the start of an operation, independently of readers' clocks."""

from __future__ import annotations

import pytest

from kv.machine import KeyValueMachine
from kv.operations import Operation, Outcome
from kv.transactions import Transaction
from tests.kv.stored import records_of, restore

TICK = Operation((b"@tick",))


def wakes_at_s(machine: KeyValueMachine) -> float | None:
    """When the machine wants a tick. As a function, so that mypy does not take it for a constant."""
    return machine.wakes_at_s


def test_the_machine_says_when_it_wants_a_tick_and_the_tick_deletes() -> None:
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"PX", b"1001")), 0.0004)
    assert wakes_at_s(machine) == 1.001
    machine.execute(TICK, 1.0)
    assert machine.query((b"GET", b"k")) == Outcome(b"1")
    revision = machine.revision
    assert machine.execute(TICK, 1.001) == Outcome("OK")
    assert machine.query((b"GET", b"k")) == Outcome()
    assert (wakes_at_s(machine), machine.revision) == (None, revision + 1)


def test_any_operation_lets_time_pass() -> None:
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"1")), 1.0)
    assert machine.execute(Operation((b"SET", b"k", b"2", b"NX")), 2.0) == Outcome("OK")
    assert machine.execute(Operation((b"GET", b"k")), 1.0) == Outcome(b"2")


def test_a_restored_machine_expires_keys_at_the_same_time() -> None:
    """Log times between two milliseconds: whether a key has expired must not depend on what else was due."""
    machine, restored = KeyValueMachine(), KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"PX", b"1")), 1.0)
    machine.execute(Operation((b"SET", b"k", b"1", b"PX", b"1")), 1.0004)
    restore(restored, records_of(machine))
    for replica in (machine, restored):
        replica.execute(TICK, 1.0008)
    assert records_of(machine) == records_of(restored)
    assert machine.query((b"EXISTS", b"k")) == Outcome(0)


def test_a_deadline_that_was_replaced_does_not_count() -> None:
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"1")), 0.0)
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"5")), 0.0)
    machine.execute(TICK, 4.9)
    assert wakes_at_s(machine) == 5.0
    assert machine.query((b"EXISTS", b"k")) == Outcome(1)
    machine.execute(Operation((b"PERSIST", b"k")), 4.9)
    machine.execute(TICK, 9.0)
    assert wakes_at_s(machine) is None
    assert machine.query((b"EXISTS", b"k")) == Outcome(1)


def test_a_ttl_counts_from_the_last_operation() -> None:
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"10")), 0.0)
    assert machine.query((b"PTTL", b"k")) == Outcome(10_000)
    machine.execute(TICK, 2.5)
    assert machine.query((b"PTTL", b"k")) == Outcome(7_500)


def test_many_keys_expire_a_bounded_number_at_a_time() -> None:
    machine = KeyValueMachine()
    for number in range(1200):
        machine.execute(Operation((b"SET", b"%d" % number, b"", b"EX", b"1")), 0.0)
    left = []
    while wakes_at_s(machine) is not None:
        machine.execute(TICK, 1.0)
        assert not any(machine.query((b"EXISTS", b"%d" % number)).value for number in range(1200))
        left.append(machine.query((b"DBSIZE",)).value)
    assert left == [700, 200, 0]


def test_deadlines_that_are_replaced_again_and_again_leave_no_records() -> None:
    machine = KeyValueMachine()
    for number in range(10_000):
        machine.execute(Operation((b"SET", b"%d" % (number % 7), b"", b"EX", b"1000")), 0.0)
    assert sum(key.startswith(b"x") for key, _ in records_of(machine)) == 7


def test_an_expired_value_can_be_read_as_of_when_it_was_there() -> None:
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"1")), 0.0)
    machine.execute(TICK, 1.0)
    assert machine.query((b"BH.GETAT", b"k", b"1")) == Outcome(b"1")
    assert machine.query((b"BH.GETAT", b"k", b"2")) == Outcome()


def test_500_large_keys_expire_in_one_revision_as_in_the_logs_of_the_first_release():
    machine = KeyValueMachine()
    for number in range(501):
        machine.execute(Operation((b"SET", b"%4096d" % number, bytes(32 * 1024), b"EX", b"1")), 1.0)
    machine.execute(Operation((b"@tick",)), 3.0)
    assert (machine.revision, machine.query((b"DBSIZE",)).value) == (502, 1)


@pytest.mark.parametrize("command", [b"EXPIRE k 5", b"SET k 2 EX 5", b"GETEX k EX 5"])
def test_a_permanent_key_that_gets_a_deadline_is_deleted_then(command):
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1")), 0.0)
    machine.execute(Operation(tuple(command.split())), 0.0)
    assert wakes_at_s(machine) == 5.0
    machine.execute(TICK, 5.0)
    assert (machine.revision, machine.query((b"DBSIZE",)).value) == (3, 0)


@pytest.mark.parametrize("watch", [{"watched": ((b"k", 2),)}, {"watched_ranges": ((b"k", b"l", 2),)}])
@pytest.mark.parametrize(("at_s", "commits"), [(1.999, True), (2.0, False)])
def test_a_watch_notices_an_expired_key_that_is_not_yet_deleted(watch, at_s, commits, monkeypatch):
    monkeypatch.setattr("kv.machine.keyspace.EXPIRE_BATCH_MAX", 1)
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"first", b"1", b"EX", b"1")), 0.0)
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"2")), 0.0)
    outcome = machine.execute(Operation(Transaction((), **watch).command(b"k")), at_s)
    assert (outcome.value is not None, machine.query((b"DBSIZE",)).value) == (commits, 1)


def test_a_key_of_a_slot_that_is_being_dropped_expires_without_a_revision():
    """Another replica may have dropped the key already."""
    machine = KeyValueMachine()
    machine.execute(Operation((b"SET", b"k", b"1", b"EX", b"1")), 0.0)
    machine.set_slot_filters(serves=lambda slot: False, drops=lambda slot: True, served_ranges=list)
    machine.execute(TICK, 1.0)
    assert (machine.revision, wakes_at_s(machine)) == (1, None)
