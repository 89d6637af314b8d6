"""Slot states decide what a group serves, and migration commands are safe in any order."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kv.machine import KeyValueMachine
from kv.operations import Command, Operation, Outcome
from kv.sharding.config import Configuration, join, leave, move
from kv.sharding.machine import (
    DROPPED_RECORDS_MAX,
    ShardMachine,
    SlotState,
    config_command,
    drop_command,
    install_command,
    release_command,
)
from kv.sharding.messages import SlotPart
from kv.slots import SLOTS, slot_of
from tests.kv.stored import checkpoint, records_of, restore

KEY = b"a"
SLOT = slot_of(KEY)

ONE = join(Configuration(), "g1", ["s1/g1"])
TWO = msgspec.structs.replace(move(join(ONE, "g2", ["s2/g2"]), [(0, SLOTS - 1)], "g1"), number=2)
"""g2 has joined and has no slots."""
GIVEN = move(TWO, [(SLOT, SLOT)], "g2")
"""Number 3: g2 gets the slot."""
RETURNED = move(GIVEN, [(SLOT, SLOT)], "g1")


def machine(group: str, *configurations: Configuration) -> ShardMachine:
    shard = ShardMachine(group, KeyValueMachine())
    for configuration in configurations:
        told(shard, *config_command(configuration))
    return shard


def told(machine: ShardMachine, *command: bytes, session: int = 0, sequence: int = 0) -> Outcome:
    return machine.execute(Operation(command, session, sequence), 1.0)


def source_group() -> ShardMachine:
    """g1, with a value, about to give the slot."""
    shard = machine("g1", ONE)
    told(shard, b"SET", KEY, b"1")
    told(shard, b"APPEND", KEY, b"2", session=7, sequence=1)
    for configuration in (TWO, GIVEN):
        told(shard, *config_command(configuration))
    return shard


def receiving_group() -> ShardMachine:
    """g2, waiting for the slot."""
    return machine("g2", ONE, TWO, GIVEN)


def parts_of(made: ShardMachine, size: int = 1000) -> list[SlotPart]:
    """The slot's records in parts of so many records."""
    records = list(made.inner.slot_records(SLOT))
    parts = []
    for at in range(0, len(records), size):
        after = records[at - 1][0] if at else b""
        parts.append(SlotPart(SLOT, after, tuple(records[at : at + size]), last=at + size >= len(records)))
    return parts


def test_an_install_from_the_log_of_release_0_1_0_executes():
    source, target = source_group(), receiving_group()
    told(target, b"@install", b"3", b"%d" % source.revision, msgspec.msgpack.encode(parts_of(source)))
    assert told(target, b"BH.GETAT", KEY, b"1").value == b"1"


def test_a_leaving_slot_is_served_until_it_is_released() -> None:
    source = source_group()
    assert source.state(SLOT) is SlotState.LEAVING
    assert told(source, b"GET", KEY) == Outcome(b"12")
    told(source, *release_command(3, [SLOT]))
    for command in [(b"GET", KEY), (b"SET", KEY, b"3")]:
        assert told(source, *command) == Outcome(failure=f"ASK {SLOT} s2/g2")
    assert source.query((b"GET", KEY)) == Outcome(failure=f"ASK {SLOT} s2/g2")
    told(source, *drop_command(3, [SLOT]))
    assert told(source, b"GET", KEY) == Outcome(failure=f"MOVED {SLOT} s2/g2")
    assert source.settled


def test_an_arriving_slot_is_served_with_its_last_record() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    *first, last = parts_of(source, size=1)
    told(target, *install_command(3, source.revision, first))
    assert target.query((b"GET", KEY)) == Outcome(failure=f"MOVED {SLOT} s1/g1")
    told(target, *install_command(3, source.revision, [last]))
    assert target.query((b"GET", KEY)) == Outcome(b"12")
    assert target.settled


def test_sessions_move_with_their_slot() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    told(target, *install_command(3, source.revision, parts_of(source)))
    again = told(target, b"APPEND", KEY, b"2", session=7, sequence=1)
    assert (again, target.query((b"GET", KEY))) == (Outcome(2), Outcome(b"12"))


def test_an_operation_that_was_sent_elsewhere_is_not_remembered_as_executed() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    assert not told(source, b"APPEND", KEY, b"3", session=8, sequence=1).executed
    told(target, *install_command(3, source.revision, parts_of(source)))
    assert told(target, b"APPEND", KEY, b"3", session=8, sequence=1) == Outcome(3)


def test_the_revision_never_falls_on_a_move() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    before = source.revision
    assert target.revision < before
    told(target, *install_command(3, source.revision, parts_of(source)))
    assert target.revision >= before
    told(target, b"SET", KEY, b"3")
    assert target.revision > before


def test_a_part_that_does_not_continue_what_is_here_is_ignored() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    first, *rest = parts_of(source, size=1)
    told(target, *install_command(3, source.revision, rest))
    assert (target.state(SLOT), target.cursor(SLOT)) == (SlotState.ARRIVING, b"")
    told(target, *install_command(3, source.revision, [first]))
    assert target.cursor(SLOT) == first.through
    told(target, *install_command(3, source.revision, rest))
    assert target.query((b"GET", KEY)) == Outcome(b"12")


def test_a_part_that_comes_again_does_not_undo_what_was_written_since() -> None:
    source, target = source_group(), receiving_group()
    told(source, *release_command(3, [SLOT]))
    install = install_command(3, source.revision, parts_of(source))
    told(target, *install)
    told(target, b"SET", KEY, b"new")
    told(target, *install)
    assert target.query((b"GET", KEY)) == Outcome(b"new")


def test_commands_of_another_configuration_do_nothing() -> None:
    source, target = source_group(), receiving_group()
    for number in (2, 4):
        told(source, *release_command(number, [SLOT]))
        told(source, *drop_command(number, [SLOT]))
        told(target, *install_command(number, 9, [SlotPart(SLOT, b"", (), last=True)]))
    assert told(source, b"GET", KEY) == Outcome(b"12")
    assert target.state(SLOT) is SlotState.ARRIVING
    told(source, *drop_command(3, [SLOT]))
    assert told(source, b"GET", KEY) == Outcome(b"12"), "what was not released is not dropped"


def test_the_next_configuration_waits_for_slots_in_transit() -> None:
    target = receiving_group()
    after = join(GIVEN, "g3", ["s3/g3"])
    assert told(target, *config_command(after)) == Outcome(3)
    source = source_group()
    told(source, *release_command(3, [SLOT]))
    told(target, *install_command(3, source.revision, parts_of(source)))
    assert told(target, *config_command(after)) == Outcome(4)


def test_it_skips_no_configuration_that_concerns_it() -> None:
    shard = machine("g1", ONE)
    assert told(shard, *config_command(GIVEN)) == Outcome(1)
    stranger = machine("g9")
    assert told(stranger, *config_command(GIVEN)) == Outcome(3)
    assert told(stranger, *config_command(ONE)) == Outcome(3), "and never goes back"


def test_a_large_slot_is_deleted_in_several_operations() -> None:
    source = source_group()
    for number in range(DROPPED_RECORDS_MAX + 50):
        told(source, b"SET", b"{a}%d" % number, b"x")
    told(source, *release_command(3, [SLOT]))
    told(source, *drop_command(3, [SLOT]))
    assert source.state(SLOT) is SlotState.DROPPING
    while source.state(SLOT) is SlotState.DROPPING:
        told(source, *drop_command(3, [SLOT]))
    assert not list(source.inner.slot_records(SLOT))
    assert source.state(SLOT) is SlotState.ABSENT


def test_without_a_group_a_slot_is_down() -> None:
    assert told(machine("g1"), b"GET", KEY).failure.startswith("CLUSTERDOWN")


def test_a_command_without_keys_needs_no_slot() -> None:
    assert told(machine("g1"), b"PING").executed


COMMANDS: list[Command] = [
    (b"SET", KEY, b"1"),
    (b"APPEND", KEY, b"2"),
    (b"SET", b"b", b"3"),
    (b"DEL", KEY),
    (b"@tick",),
    config_command(ONE),
    config_command(TWO),
    config_command(GIVEN),
    *(release_command(number, range(SLOTS)) for number in (2, 3)),
    *(drop_command(number, range(SLOTS)) for number in (2, 3)),
    *(install_command(n, 50, [SlotPart(slot, b"", (), last=True) for slot in range(SLOTS)]) for n in (2, 3)),
]


@given(st.lists(st.sampled_from(COMMANDS), max_size=25), st.integers(0, 25), st.sampled_from(["g1", "g2"]))
def test_its_records_are_its_state(commands: list[Command], cut: int, group: str) -> None:
    """Saved by changes, by a frozen copy, or not at all: it is the same machine afterwards."""
    shard = machine(group)
    stored: dict[bytes, bytes] = {}
    for place, command in enumerate(commands):
        if place == cut:
            shard_again = ShardMachine(group, KeyValueMachine())
            restore(shard_again, records_of(shard))
            assert records_of(shard_again) == records_of(shard)
            checkpoint(shard)
            stored = dict(records_of(shard_again))
            shard = shard_again
        told(shard, *command, session=5, sequence=place + 1)
        for key, value in checkpoint(shard).items():
            if value is None:
                stored.pop(key, None)
            else:
                stored[key] = value
    copy = ShardMachine(group, KeyValueMachine())
    restore(copy, sorted(stored.items()))
    keys = [key for key, _ in records_of(shard)]
    assert keys == sorted(keys)
    fresh = dict(records_of(machine(group)))
    assert fresh | dict(records_of(copy)) == fresh | dict(records_of(shard))


def test_replicas_agree_although_one_has_more_left_to_drop() -> None:
    """That happens when they upgrade from layout 1 at different checkpoints."""
    done, behind = machine("g1", ONE, TWO, GIVEN), machine("g1", ONE, TWO, GIVEN)
    for shard in (done, behind):
        for number in range(DROPPED_RECORDS_MAX + 50):
            told(shard, b"SET", b"{a}%d" % number, b"v", b"EX", b"5")
        told(shard, *release_command(3, [SLOT]))
        told(shard, *drop_command(3, [SLOT]))
    told(done, *drop_command(3, [SLOT]))
    assert (done.settled, behind.settled) == (True, False)
    for command in [(b"BH.PUT", b"b", b"v", b"0"), (b"FLUSHALL",), (b"GET", b"b")]:
        assert done.execute(Operation(command), 9.0) == behind.execute(Operation(command), 9.0)


def frozen() -> ShardMachine:
    source = source_group()
    told(source, *release_command(3, [SLOT]))
    return source


@pytest.mark.parametrize("start", [source_group, frozen, receiving_group])
def test_a_slot_in_transit_blocks_flushes_and_the_next_configuration_even_after_a_restart(start) -> None:
    running = start()
    restarted = machine(running.group)
    restore(restarted, records_of(running))
    for shard in (running, restarted):
        for flush in (b"FLUSHDB", b"FLUSHALL"):
            assert told(shard, flush) == Outcome(failure="TRYAGAIN slots are moving")
        assert told(shard, *config_command(RETURNED)) == Outcome(3)
        assert (shard.source_of(SLOT), shard.owner_of(SLOT)) == ("g1", "g2")


@pytest.mark.parametrize("number", [2, 4])
def test_a_drop_of_another_configuration_keeps_a_frozen_slot(number: int) -> None:
    source = frozen()
    told(source, *drop_command(number, [SLOT]))
    assert source.state(SLOT) is SlotState.FROZEN


@pytest.mark.parametrize(
    ("command", "changes"),
    [
        (release_command(3, [SLOT]), {SlotState.LEAVING}),
        (drop_command(3, [SLOT]), {SlotState.FROZEN, SlotState.DROPPING}),
        (install_command(3, 0, [SlotPart(SLOT, b"", (), last=True)]), {SlotState.ARRIVING}),
    ],
    ids=["release", "drop", "install"],
)
def test_each_command_changes_only_slots_in_the_state_before_it(command, changes) -> None:
    shard = receiving_group()
    for state in SlotState:
        shard._states[SLOT] = state
        told(shard, *command)
        assert (shard.state(SLOT) is not state) == (state in changes)


def test_each_change_of_state_reaches_the_next_checkpoint() -> None:
    shard = source_group()
    for command, state in [
        (release_command(3, [SLOT]), SlotState.FROZEN),
        (drop_command(3, [SLOT]), SlotState.ABSENT),
        (config_command(RETURNED), SlotState.ARRIVING),
        (install_command(4, 0, [SlotPart(SLOT, b"", (), last=True)]), SlotState.OWNED),
    ]:
        checkpoint(shard)
        told(shard, *command)
        restore(shard, records_of(shard))
        assert (shard.state(SLOT), shard.revision) == (state, 2)


def test_a_returning_slot_keeps_no_record_of_its_earlier_stay(monkeypatch) -> None:
    monkeypatch.setattr("kv.sharding.machine.DROPPED_RECORDS_MAX", 1)
    for following, state in [(RETURNED, SlotState.ARRIVING), (move(GIVEN, [], "g1"), SlotState.ABSENT)]:
        source = frozen()
        told(source, *drop_command(3, [SLOT]))
        assert parts_of(source)
        told(source, *config_command(following))
        assert (source.state(SLOT), parts_of(source)) == (state, [])


def test_no_cursor_outlives_its_move() -> None:
    """The slot's next arrival would skip the records before it."""
    parts = parts_of(frozen(), size=1)
    target, lagging = receiving_group(), receiving_group()
    told(lagging, *install_command(3, 2, parts[:1]))
    told(target, *install_command(3, 2, parts))
    restore(lagging, records_of(target))
    assert target.cursor(SLOT) == lagging.cursor(SLOT) == b""


def test_a_wiped_replica_owns_nothing() -> None:
    shard = source_group()
    restore(shard, [])
    assert (shard.configuration, shard.served_ranges(), shard.settled) == (Configuration(), (), True)


def test_a_group_skips_neither_into_nor_out_of_its_membership() -> None:
    assert told(machine("g2"), *config_command(GIVEN)) == Outcome(0)
    assert told(machine("g1", ONE), *config_command(leave(TWO, "g1"))) == Outcome(1)


def test_a_move_between_other_groups_changes_nothing_here() -> None:
    bystander = machine("g9", ONE, TWO, GIVEN, GIVEN)
    assert (bystander.count(SlotState.ABSENT), bystander.before) == (SLOTS, TWO)


def test_commands_over_many_slots_see_only_the_served_ones() -> None:
    target = receiving_group()
    told(target, *install_command(3, 2, parts_of(frozen(), size=1)[:1]))
    for shard, count in [(source_group(), 1), (frozen(), 0), (target, 0)]:
        restore(shard, records_of(shard))
        assert shard.query((b"BH.COUNT", b"%d" % SLOT)) == Outcome(count)


def test_an_empty_command_is_an_error_during_a_move_too() -> None:
    assert told(source_group()).failure.startswith("ERR")


def test_a_long_write_is_finished_before_its_slot_is_released() -> None:
    source = source_group()
    told(source, b"MSET", *(b"{a}%d" % number for number in range(400)))
    told(source, *release_command(3, [SLOT]))
    target = receiving_group()
    told(target, *install_command(3, source.revision, parts_of(source)))
    assert target.query((b"DBSIZE",)) == Outcome(201)


def test_the_lists_of_slots_follow_writes_and_a_move() -> None:
    def listed(shard):
        _, ends, slots, _ = shard.query((b"BH.SLOTS", b"%d" % (SLOT - 1), b"%d" % SLOT)).value
        served_count, all_slots, _, _ = shard.query((b"BH.CHANGES",)).value
        assert slots == all_slots
        return served_count, ends, slots

    source, target = source_group(), receiving_group()
    assert listed(source) == (SLOTS, [SLOT - 1, SLOT], [SLOT])
    assert listed(target) == (0, [], [])
    told(source, *release_command(3, [SLOT]))
    assert listed(source) == (SLOTS - 1, [SLOT - 1, SLOT - 1], [])
    told(target, *install_command(3, source.revision, parts_of(source)))
    assert listed(target) == (1, [SLOT, SLOT], [SLOT])
    told(target, b"DEL", KEY)
    assert listed(target) == (1, [SLOT, SLOT], [])
    restore(target, [])
    assert listed(target) == (0, [], [])
