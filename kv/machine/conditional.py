"""Conditional deletion (Redis 8.4, Valkey 9) and the versioned put. SET's conditions are in `strings`."""

from __future__ import annotations

from kv.machine.commands import Refused, command, integer
from kv.machine.keyspace import Keyspace
from kv.machine.slot import Slot
from kv.machine.values import COMPARISONS, digest, equals, satisfies
from kv.operations import Command, Outcome


@command("DELEX", -2, writes=True)
def delex(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    if len(command) not in (2, 4):
        raise Refused("ERR wrong number of arguments for 'delex' command")
    key = command[1]
    if len(command) == 4 and (version := slot.get(key)) is not None:
        comparison = command[2].upper()
        if comparison not in COMPARISONS:
            raise Refused("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
        if not satisfies(version, comparison, command[3]):
            return Outcome(0)
    return Outcome(int(space.remove(slot, key)))


@command("DELIFEQ", 3, writes=True)
def delifeq(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    _, key, expected = command
    return Outcome(int(equals(slot.get(key), expected) and space.remove(slot, key)))


@command("DIGEST", 2)
def digest_(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    version = slot.get(command[1])
    return Outcome(None if version is None else digest(version))


@command("BH.GET", 2)
def get(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    """`BH.GET key`: [value, version]. The version is the revision of the last change; 0 without the key."""
    version = slot.get(command[1])
    return Outcome([None, 0] if version is None else [version.value, version.revision])


@command("BH.PUT", 4, writes=True)
def put(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    """`BH.PUT key value version`: write if the key has this version. Returns the new version, or nil."""
    _, key, value, expected = command
    version = slot.get(key)
    if integer(expected) != (0 if version is None else version.revision):
        return Outcome()
    space.put(slot, key, value)
    return Outcome(space.revision)
