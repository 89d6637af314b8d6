"""History, flushing, and whether a key has changed since a revision."""

import pytest

from kv.machine import KeyValueMachine, Reference
from kv.operations import Operation
from kv.slots import slot_of
from tests.kv.stored import checkpoint, records_of


def tell(machine, script, session=0):
    for line in filter(None, script.split(";")):
        outcome = machine.execute(Operation(tuple(line.encode().split()), session, 1), 1.0)
    return outcome


def test_a_flush_leaves_only_sessions_and_is_not_repeated():
    machine = KeyValueMachine()
    machine.execute(Operation((b"@SET", b"p", Reference(bytes(32), 9).encode())), 1.0)
    tell(machine, "SET a 1 EX 5; SET a 2 EX 6")
    tell(machine, "INCR n", session=1)
    checkpoint(machine)
    tell(machine, "FLUSHDB", session=2)
    for _ in range(2):
        assert {key[:1] for key, _ in records_of(machine)} == {b"S", b"T", b"U", b"m"}
        assert tell(machine, "GET a").value is None
        checkpoint(machine)
    assert tell(machine, "BH.GETAT a 2").failure.startswith("COMPACTED")
    tell(machine, "SET b 1")
    tell(machine, "INCR n", session=1)
    tell(machine, "FLUSHDB", session=2)
    assert tell(machine, "KEYS *").value == [b"b"]


@pytest.mark.parametrize("later", ["", "INCR other;" * 9])
@pytest.mark.parametrize(
    ("before", "after", "changed"),
    [
        ("SET k 1", "GET k", False),
        ("SET k 1", "SET k 1", True),
        ("SET k 1", "DEL k", True),
        ("SET k 1", "FLUSHALL", True),
        ("SET k 1; DEL k", "SET {k}2 1", False),
        ("GET k", "SET k 1; DEL k", True),
    ],
)
def test_a_change_is_known_also_after_compaction(before, after, changed, later):
    machine = KeyValueMachine(history=3)
    tell(machine, before)
    revision, space = machine.revision, machine._space
    tell(machine, f"{after};{later}")
    assert space.changed_since(slot_of(b"k"), b"k", revision) == changed


@pytest.mark.parametrize("read", ["KEYS *", "BH.RANGE {a} {b} 9", "BH.RANDOMKEY 5", "SCAN 0"])
def test_reads_of_the_present_do_not_step_over_deleted_keys(read):
    def work(deleted):
        machine = KeyValueMachine()
        tell(machine, "".join(f"SET {{a}}{n} v; DEL {{a}}{n};" for n in range(deleted)) + "SET {a}last v")
        assert "{a}last" in str(tell(machine, read).value)
        return sum(machine.query_steps(tuple(read.encode().split())))

    assert work(200) == work(0) > 0


def test_a_watch_has_the_same_result_before_and_after_its_tombstone_is_compacted():
    """Replicas may compact at different times. After a slot has arrived, an absent key may have changed."""
    machine = KeyValueMachine(history=3)
    tell(machine, "SET k 1; DEL k")
    machine.install((), revision=5)
    for has_tombstone in (True, False):
        assert (machine._space.newest(slot_of(b"k"), b"k") is not None) == has_tombstone
        assert machine._space.changed_since(slot_of(b"k"), b"k", 2)
        tell(machine, "@tick")


def test_compacting_deletes_a_bounded_batch_and_says_whether_more_is_left(monkeypatch):
    monkeypatch.setattr("kv.machine.reading.COMPACTED_RECORDS_MAX", 2)
    machine = KeyValueMachine()
    tell(machine, f"SET k {'v' * 5000};" * 6)
    assert [tell(machine, "BH.COMPACT 6").value for _ in range(3)] == [1, 1, 0]
