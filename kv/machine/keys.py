"""Redis 7 commands for keys and their expiry. TTLs count from the last operation's log time."""

from __future__ import annotations

from kv.machine.commands import Refused, command, integer
from kv.machine.keyspace import Keyspace
from kv.machine.slot import Slot
from kv.machine.strings import expire
from kv.operations import OK, Command, Outcome
from kv.steps import Steps

_NO_KEY, _NO_DEADLINE = -2, -1


@command("TOUCH", -2, keys=(1, -1, 1))
@command("EXISTS", -2, keys=(1, -1, 1))
def exists(space: Keyspace, slot: Slot, command: Command) -> Steps[Outcome]:
    return Outcome(len((yield from _existing(slot, command[1:]))))


@command("TYPE", 2)
def type_(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return Outcome("none" if slot.get(command[1]) is None else "string")


@command("UNLINK", -2, writes=True, keys=(1, -1, 1))
@command("DEL", -2, writes=True, keys=(1, -1, 1))
def del_(space: Keyspace, slot: Slot, command: Command) -> Steps[Outcome]:
    keys = yield from _existing(slot, tuple(dict.fromkeys(command[1:])))
    space.put_all(slot, [(key, None, 0) for key in keys])
    return Outcome(len(keys))


@command("RENAME", 3, writes=True, keys=(1, 2, 1))
def rename(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    _, source, target = command
    version = slot.get(source)
    if version is None:
        raise Refused("ERR no such key")
    if source != target:
        space.put_all(slot, [(target, version.value, version.expires_ms), (source, None, 0)])
    return OK


@command("RENAMENX", 3, writes=True, keys=(1, 2, 1))
def renamenx(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    if slot.get(command[1]) is not None and slot.get(command[2]) is not None:
        return Outcome(0)
    rename(space, slot, command)
    return Outcome(1)


@command("TTL", 2)
def ttl(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    milliseconds = _remaining_ms(space, slot, command[1])
    return Outcome((milliseconds + 500) // 1000 if milliseconds >= 0 else milliseconds)


@command("PTTL", 2)
def pttl(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return Outcome(_remaining_ms(space, slot, command[1]))


@command("EXPIRETIME", 2)
def expiretime(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    milliseconds = _deadline_ms(slot, command[1])
    return Outcome((milliseconds + 500) // 1000 if milliseconds >= 0 else milliseconds)


@command("PEXPIRETIME", 2)
def pexpiretime(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return Outcome(_deadline_ms(slot, command[1]))


@command("PERSIST", 2, writes=True)
def persist(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    version = slot.get(command[1])
    if version is None or not version.expires_ms:
        return Outcome(0)
    expire(space, slot, command[1], version, 0)
    return Outcome(1)


@command("EXPIRE", -3, writes=True)
def expire_(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return _expire_at(space, slot, command, 1000, space.now_ms)


@command("PEXPIRE", -3, writes=True)
def pexpire(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return _expire_at(space, slot, command, 1, space.now_ms)


@command("EXPIREAT", -3, writes=True)
def expireat(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return _expire_at(space, slot, command, 1000, 0)


@command("PEXPIREAT", -3, writes=True)
def pexpireat(space: Keyspace, slot: Slot, command: Command) -> Outcome:
    return _expire_at(space, slot, command, 1, 0)


def _existing(slot: Slot, keys: Command) -> Steps[list[bytes]]:
    found = []
    for key in keys:
        yield 1
        if slot.get(key) is not None:
            found.append(key)
    return found


def _expire_at(space: Keyspace, slot: Slot, command: Command, unit_ms: int, from_ms: int) -> Outcome:
    name, key = command[0].decode().lower(), command[1]
    expires_ms = integer(command[2]) * unit_ms + from_ms
    if not -(1 << 62) <= expires_ms <= 1 << 62:
        raise Refused(f"ERR invalid expire time in '{name}' command")
    conditions = _conditions(command[3:])
    version = slot.get(key)
    if version is None:
        return Outcome(0)
    before = version.expires_ms or float("inf")
    if (
        (b"NX" in conditions and version.expires_ms)
        or (b"XX" in conditions and not version.expires_ms)
        or (b"GT" in conditions and expires_ms <= before)
        or (b"LT" in conditions and expires_ms >= before)
    ):
        return Outcome(0)
    # A deadline <= 0 is always in the past, but `expire` would read 0 as "no deadline".
    expire(space, slot, key, version, expires_ms) if expires_ms > 0 else space.remove(slot, key)
    return Outcome(1)


def _conditions(arguments: Command) -> list[bytes]:
    conditions = [argument.upper() for argument in arguments]
    for argument, condition in zip(arguments, conditions, strict=True):
        if condition not in (b"NX", b"XX", b"GT", b"LT"):
            raise Refused(f"ERR Unsupported option {argument[:128].decode('utf-8', 'replace')}")
    if b"NX" in conditions and any(other in conditions for other in (b"XX", b"GT", b"LT")):
        raise Refused("ERR NX and XX, GT or LT options at the same time are not compatible")
    if b"GT" in conditions and b"LT" in conditions:
        raise Refused("ERR GT and LT options at the same time are not compatible")
    return conditions


def _deadline_ms(slot: Slot, key: bytes) -> int:
    version = slot.get(key)
    if version is None:
        return _NO_KEY
    return version.expires_ms or _NO_DEADLINE


def _remaining_ms(space: Keyspace, slot: Slot, key: bytes) -> int:
    milliseconds = _deadline_ms(slot, key)
    return max(0, milliseconds - space.now_ms) if milliseconds >= 0 else milliseconds
