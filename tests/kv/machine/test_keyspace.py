"""History, flushing, and whether a key has changed since a revision."""

from random import Random

import pytest

from kv.machine import KeyValueMachine, Reference
from kv.operations import Operation
from kv.slots import slot_of
from tests.kv.stored import checkpoint, records_of, restore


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
    assert space.changed_since(space.slot(slot_of(b"k")), b"k", revision) == changed


@pytest.mark.parametrize("read", ["KEYS *", "BH.RANGE {a} {b} 9", "BH.RANDOMKEY 5", "SCAN 0"])
def test_reads_of_the_present_do_not_step_over_deleted_keys(read):
    def work(deleted):
        machine = KeyValueMachine()
        tell(machine, "".join(f"SET {{a}}{n} v; DEL {{a}}{n};" for n in range(deleted)) + "SET {a}last v")
        assert "{a}last" in str(tell(machine, read).value)
        return sum(machine.query_steps(tuple(read.encode().split())))

    assert work(200) == work(0) > 0


@pytest.mark.sweep(3)
def test_every_readable_revision_is_right_through_restarts_and_moves(seed):
    rng, keys = Random(seed), [b"{a}" + bytes(length) for length in range(12)]
    machine, other, states = KeyValueMachine(100), KeyValueMachine(100), [{}]
    for _ in range(600):
        chosen, state = rng.sample(keys, rng.choice([1, 1, 4])), dict(states[-1])
        if rng.random() < 0.3:
            command = (b"DEL", *chosen)
            state = {key: value for key, value in state.items() if key not in chosen}
        else:
            state |= {key: rng.randbytes(rng.choice([5, 5, 600])) for key in chosen}
            command = (b"MSET", *(part for key in chosen for part in (key, state[key])))
        machine.execute(Operation(command), 1.0)
        states[machine.revision :] = [state]
        if (chance := rng.random()) < 0.05:
            restore(machine, records_of(machine))
        elif chance < 0.07:
            other.install(list(machine.slot_records(slot_of(b"a"))), machine.revision)
            while machine.drop(slot_of(b"a"), 7):
                pass
            machine, other = other, machine
        revision = max(0, machine.revision - rng.randint(0, 100))
        _, found, values, _ = machine.query((b"BH.RANGE", b"{a}", b"", b"99", b"%d" % revision)).value
        assert dict(zip(found, values, strict=True)) == states[revision]
