"""The contents of a machine leave out what may differ between correct replicas."""

from kv.machine import KeyValueMachine
from kv.operations import Operation
from kv.sharding.config import Configuration, join, move
from kv.sharding.machine import ShardMachine, SlotState, config_command, drop_command, release_command
from kv.slots import slot_of
from tests.kv.state.layout_1 import IN_SESSION, LAYOUT_1
from tests.kv.stored import restore


def facts(machine):
    return [fact for fact in machine.contents() if fact]


def test_contents_do_not_depend_on_the_layout_or_the_history():
    upgraded = KeyValueMachine()
    restore(upgraded, LAYOUT_1)
    while upgraded.loading:
        upgraded.proceed()
    written = KeyValueMachine(history=1)
    for operation in (Operation((b"SET", b"k", b"v")), IN_SESSION, Operation((b"SET", b"{k}2", b"x"))):
        written.execute(operation, 0.0)
    assert facts(upgraded) == facts(written)
    assert len(facts(written)) == 4


def test_contents_are_those_at_the_call():
    machine = KeyValueMachine()
    for value in (b"1", b"2"):
        machine.execute(Operation((b"SET", b"k", value)), 0.0)
    contents = machine.contents()
    machine.execute(Operation((b"SET", b"k", b"3")), 0.0)
    assert list(contents) == [(2,), (slot_of(b"k"), b"k", 2, 0, b"2")]


def test_contents_do_not_depend_on_how_much_of_a_dropped_slot_is_left(monkeypatch):
    slot = slot_of(b"k")
    first = join(Configuration(), "g1", ["a/g1"])
    groups = {**first.groups, "g2": ("a/g2",)}
    second = move(Configuration(1, groups, first.runs), [(slot, slot)], "g2")
    machines = []
    for records_max in (1, 100):
        monkeypatch.setattr("kv.sharding.machine.DROPPED_RECORDS_MAX", records_max)
        machine = ShardMachine("g1", KeyValueMachine())
        machine.execute(Operation(config_command(first)), 0.0)
        machine.execute(Operation((b"MSET", b"k", b"1", b"{k}2", b"2"), session=1, sequence=1), 0.0)
        for command in (config_command(second), release_command(2, [slot]), drop_command(2, [slot])):
            machine.execute(Operation(command), 0.0)
        machines.append(machine)
    assert [machine.state(slot) for machine in machines] == [SlotState.DROPPING, SlotState.ABSENT]
    assert facts(machines[0]) == facts(machines[1])
