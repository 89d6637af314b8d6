"""Redis commands for keys and their expiry. TTLs count from the last operation's log time.

DELEX is from Redis 8.4, DELIFEQ from Valkey 9, and the others from Redis 7.

`@command` takes the name and the number of words, where -n means at least n (`commands`). A write is `(key,
value, expires_ms)`, where the value None deletes the key. A bare number after `yield` is an amount of work.
Other handlers may run at that point (`kv.steps`).
"""

from __future__ import annotations

from kv.machine import dates, refunds
from kv.machine.commands import Refused, command, integer
from kv.machine.slot import Slot
from kv.machine.strings import expire
from kv.machine.values import COMPARISONS, equals, satisfies
from kv.operations import OK, Command, Outcome
from kv.steps import Steps

# Replies of TTL and the related commands.
_NO_KEY = -2
_NO_DEADLINE = -1


@command("TOUCH", -2, keys=(1, -1, 1))
@command("EXISTS", -2, keys=(1, -1, 1))
def exists(slot: Slot, command: Command) -> Steps[Outcome]:
    keys = yield from _existing(slot, command[1:])
    return Outcome(len(keys))


@command("BH.EXPIRING", -2, keys=(1, -1, 1))
def expiring(slot: Slot, command: Command) -> Steps[Outcome]:
    """`BH.EXPIRING key...`: those of the keys that have an expiry."""
    keys = []
    for key in command[1:]:
        yield 1
        version = slot.get(key)
        if version is not None and version.expires_ms:
            keys.append(key)
    return Outcome(keys)


@command("TYPE", 2)
def type_(slot: Slot, command: Command) -> Outcome:
    _, key = command
    if slot.get(key) is None:
        return Outcome("none")
    return Outcome("string")


@command("UNLINK", -2, writes=True, keys=(1, -1, 1))
@command("DEL", -2, writes=True, keys=(1, -1, 1))
def del_(slot: Slot, command: Command) -> Steps[Outcome]:
    distinct_keys = tuple(dict.fromkeys(command[1:]))
    keys = yield from _existing(slot, distinct_keys)
    for key in distinct_keys:
        slot.forget(key)
    slot.put_all([(key, None, 0) for key in keys])
    return Outcome(len(keys))


@command("DELEX", -2, writes=True)
def delex(slot: Slot, command: Command) -> Outcome:
    """`DELEX key [comparison operand]`: delete the key if its value meets the condition."""
    if len(command) not in (2, 4):
        raise Refused("ERR wrong number of arguments for 'delex' command")
    _, key, *condition = command
    version = slot.get(key) if condition else None
    if version is not None:
        comparison, operand = condition
        comparison = comparison.upper()
        if comparison not in COMPARISONS:
            raise Refused("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
        if not satisfies(version, comparison, operand):
            return Outcome(0)
    return Outcome(int(slot.remove(key)))


@command("DELIFEQ", 3, writes=True)
def delifeq(slot: Slot, command: Command) -> Outcome:
    _, key, expected = command
    if not equals(slot.get(key), expected):
        return Outcome(0)
    return Outcome(int(slot.remove(key)))


@command("RENAME", 3, writes=True, keys=(1, 2, 1))
def rename(slot: Slot, command: Command) -> Outcome:
    _, source, target = command
    version = slot.get(source)
    if version is None:
        raise Refused("ERR no such key")
    if source != target:
        slot.put_all([(target, version.value, version.expires_ms), (source, None, 0)])
    return OK


@command("RENAMENX", 3, writes=True, keys=(1, 2, 1))
def renamenx(slot: Slot, command: Command) -> Outcome:
    _, source, target = command
    if slot.get(source) is not None and slot.get(target) is not None:
        return Outcome(0)
    rename(slot, command)
    return Outcome(1)


@command("PEXPIRETIME", 2)
@command("EXPIRETIME", 2)
@command("PTTL", 2)
@command("TTL", 2)
def ttl(slot: Slot, command: Command) -> Outcome:
    """The time to live or the deadline, in seconds, or in milliseconds if the name begins with P."""
    name, key = command
    version = slot.get(key)
    if version is None:
        return Outcome(_NO_KEY)
    if not version.expires_ms:
        return Outcome(_NO_DEADLINE)
    if name.endswith(b"TTL"):
        time_ms = version.expires_ms - slot.space.now_ms
    else:
        time_ms = slot.space.date_ms(version.expires_ms)
    if name.startswith(b"P"):
        return Outcome(time_ms)
    rounded_s = (time_ms + 500) // 1000
    return Outcome(rounded_s)


@command("PERSIST", 2, writes=True)
def persist(slot: Slot, command: Command) -> Outcome:
    _, key = command
    version = slot.get(key)
    if version is None or not version.expires_ms:
        return Outcome(0)
    expire(slot, key, version, 0)
    return Outcome(1)


@command("PEXPIREAT", -3, writes=True)
@command("EXPIREAT", -3, writes=True)
@command("PEXPIRE", -3, writes=True)
@command("EXPIRE", -3, writes=True)
def expire_(slot: Slot, command: Command) -> Outcome:
    """`EXPIRE key time [NX|XX|GT|LT]`. In the name, P means milliseconds and AT means an absolute time."""
    name = command[0].decode().lower()
    key, time = command[1:3]
    unit_ms = 1 if name.startswith("p") else 1000
    time_ms = integer(time) * unit_ms
    origin_ms = slot.space.lead_ms if name.endswith("at") else slot.space.now_ms
    expires_ms = origin_ms + time_ms
    if not -(1 << 62) <= expires_ms <= 1 << 62:
        raise Refused(f"ERR invalid expire time in '{name}' command")
    conditions = _conditions(command[3:])
    version = slot.get(key)
    if version is None:
        return Outcome(0)
    if conditions and not _conditions_hold(conditions, old_ms=version.expires_ms, new_ms=expires_ms):
        return Outcome(0)
    # A deadline <= 0 is always in the past, but `expire` would read 0 as "no deadline".
    if expires_ms > 0:
        expire(slot, key, version, expires_ms)
    else:
        slot.remove(key)
    return Outcome(1)


@command("@LEAD", 2, writes=True, keys=(0, 0, 0))
def set_lead(slot: Slot, command: Command) -> Outcome:
    """`@LEAD milliseconds` says how far log time is ahead of Unix time."""
    lead_ms = integer(command[1])
    refunds.before_lead(slot.space, lead_ms)
    dates.set_lead(slot.space, lead_ms)
    return OK


@command("@FINAL", 1, writes=True, keys=(0, 0, 0))
def make_expiry_final(slot: Slot, command: Command) -> Outcome:
    """From `@FINAL` on, an expired key returns only by a write."""
    refunds.stop(slot.space)
    return OK


def _conditions_hold(conditions: list[bytes], *, old_ms: int, new_ms: int) -> bool:
    """Whether the options of an EXPIRE allow the new deadline. `old_ms` is 0 if the key has none."""
    if not old_ms:
        # For GT and LT, a key without a deadline expires infinitely late.
        return b"XX" not in conditions and b"GT" not in conditions
    if b"NX" in conditions:
        return False
    if b"GT" in conditions:
        return new_ms > old_ms
    if b"LT" in conditions:
        return new_ms < old_ms
    return True


def _existing(slot: Slot, keys: Command) -> Steps[list[bytes]]:
    existing = []
    for key in keys:
        yield 1
        if slot.get(key) is not None:
            existing.append(key)
    return existing


def _conditions(arguments: Command) -> list[bytes]:
    """Validate the options NX, XX, GT and LT of an EXPIRE command, and return them in upper case."""
    conditions = [argument.upper() for argument in arguments]
    for argument, condition in zip(arguments, conditions, strict=True):
        if condition not in (b"NX", b"XX", b"GT", b"LT"):
            raise Refused(f"ERR Unsupported option {argument[:128].decode('utf-8', 'replace')}")
    if b"NX" in conditions and any(other in conditions for other in (b"XX", b"GT", b"LT")):
        raise Refused("ERR NX and XX, GT or LT options at the same time are not compatible")
    if b"GT" in conditions and b"LT" in conditions:
        raise Refused("ERR GT and LT options at the same time are not compatible")
    return conditions
