"""Redis string commands, and the versioned get and put.

docs/reference/store-commands.md lists the differences from Redis.

`@command` takes the name and Redis's arity: the number of words including the name, or -n for at least n.
`keys` holds the position of the first key, that of the last, and the step. A large value is stored outside
the log as an *object*, and its key holds a `Reference` to it (`kv.objects`).
"""

from __future__ import annotations

from kv.limits import INLINE_BYTES_MAX, KEY_BYTES_MAX, MGET_BYTES_MAX, VALUE_BYTES_MAX, too_large
from kv.machine import floats
from kv.machine.commands import NOT_AN_INTEGER, SYNTAX, Refused, command, integer
from kv.machine.draft import Draft
from kv.machine.progress import Write
from kv.machine.records import REFERENCE_BYTES, Reference, Value, Version, shifted_deadline
from kv.machine.slot import Slot
from kv.machine.values import COMPARISONS, content_of, digest, satisfies, size_of, value_of
from kv.operations import OK, Command, Outcome
from kv.steps import Steps

OUT_OF_RANGE = "ERR increment or decrement would overflow"
_INT64_MIN = -(1 << 63)
_INT64_MAX = (1 << 63) - 1
_NEVER = 0
"""The `expires_ms` of a key without a deadline."""


@command("GET", 2)
def get(slot: Slot, command: Command) -> Outcome:
    version = slot.get(command[1])
    return Outcome(None if version is None else version.value)


@command("MGET", -2, keys=(1, -1, 1))
def mget(slot: Slot, command: Command) -> Steps[Outcome]:
    values: dict[bytes, Value | None] = {}
    size_bytes = 0
    for key in command[1:]:
        yield 1
        if key not in values:
            values[key] = value_of(slot.get(key))
        size_bytes += size_of(values[key])
        if size_bytes > MGET_BYTES_MAX:
            raise Refused(too_large("reply", size_bytes, MGET_BYTES_MAX))
    return Outcome([values[key] for key in command[1:]])


@command("STRLEN", 2)
def strlen(slot: Slot, command: Command) -> Outcome:
    return Outcome(size_of(value_of(slot.get(command[1]))))


@command("GETRANGE", 4)
def getrange(slot: Slot, command: Command) -> Outcome:
    key = command[1]
    start = integer(command[2])
    end = integer(command[3])
    value = content_of(slot.get(key))
    if end < start < 0:
        return Outcome(b"")
    # As in Redis, an end before the value's beginning means its first byte.
    if start < 0:
        start = max(0, start + len(value))
    if end < 0:
        end = max(0, end + len(value))
    return Outcome(value[start : end + 1])


VALUE_POSITIONS = {b"SET": 2, b"SETNX": 2, b"GETSET": 2, b"SETEX": 3, b"PSETEX": 3}
"""Commands that store large values as objects, and which argument is the value. Each has an internal form,
such as `@SET`, with an encoded `Reference` in that place."""


@command("@SET", -3, writes=True)
@command("SET", -3, writes=True)
def set_(slot: Slot, command: Command) -> Outcome:
    value = _decode_value(command[0], command[2])
    if len(command) == 3:
        _write(slot, command[1], value)
        return OK
    return _set(slot, command, value)


@command("@SETNX", 3, writes=True)
@command("SETNX", 3, writes=True)
def setnx(slot: Slot, command: Command) -> Outcome:
    name, _, argument = command
    outcome = _set(slot, (*command, b"NX"), _decode_value(name, argument))
    written = outcome.value is not None
    return Outcome(int(written))


@command("@PSETEX", 4, writes=True)
@command("PSETEX", 4, writes=True)
@command("@SETEX", 4, writes=True)
@command("SETEX", 4, writes=True)
def setex(slot: Slot, command: Command) -> Outcome:
    name, key, time, value = command
    unit = b"PX" if name.endswith(b"PSETEX") else b"EX"
    return _set(slot, (name, key, value, unit, time), _decode_value(name, value))


@command("@GETSET", 3, writes=True)
@command("GETSET", 3, writes=True)
def getset(slot: Slot, command: Command) -> Outcome:
    name, _, argument = command
    return _set(slot, (*command, b"GET"), _decode_value(name, argument))


@command("MSET", -3, writes=True, keys=(1, -1, 2))
def mset(slot: Slot, command: Command) -> Outcome:
    slot.put_all(_pairs(slot, command))
    return OK


@command("MSETNX", -3, writes=True, keys=(1, -1, 2))
def msetnx(slot: Slot, command: Command) -> Steps[Outcome]:
    pairs = _pairs(slot, command)
    for key, _, _ in pairs:
        yield 1
        if slot.get(key) is not None:
            return Outcome(0)
    slot.put_all(pairs)
    return Outcome(1)


@command("GETDEL", 2, writes=True)
def getdel(slot: Slot, command: Command) -> Outcome:
    _, key = command
    value = value_of(slot.get(key))
    slot.remove(key)
    return Outcome(value)


@command("GETEX", -2, writes=True)
def getex(slot: Slot, command: Command) -> Outcome:
    key = command[1]
    options = _Options(slot, command, first_option=2, allowed=(*_DEADLINES, b"PERSIST"))
    version = slot.get(key)
    if version is None:
        return Outcome()
    assert version.value is not None
    if options.expires_ms is not None:
        expire(slot, key, version, options.expires_ms)
    elif b"PERSIST" in options.given and version.expires_ms != _NEVER:
        expire(slot, key, version, _NEVER)
    return Outcome(version.value)


@command("APPEND", 3, writes=True)
def append(slot: Slot, command: Command) -> Outcome:
    _, key, suffix = command
    version = slot.get(key)
    value = content_of(version) + suffix
    _write(slot, key, _check_size(slot, value), _expiry_ms(version))
    return Outcome(len(value))


@command("SETRANGE", 4, writes=True)
def setrange(slot: Slot, command: Command) -> Outcome:
    _, key, offset, patch = command
    start = integer(offset)
    if start < 0:
        raise Refused("ERR offset is out of range")
    if not patch:
        return strlen(slot, command)
    end = start + len(patch)
    if end > VALUE_BYTES_MAX:
        raise Refused(too_large("value", end, VALUE_BYTES_MAX))
    version = slot.get(key)
    before = content_of(version)
    value = before[:start].ljust(start, b"\0") + patch + before[end:]
    _write(slot, key, value, _expiry_ms(version))
    return Outcome(len(value))


@command("INCRBYFLOAT", 3, writes=True)
def incrbyfloat(slot: Slot, command: Command) -> Outcome:
    _, key, increment = command
    version = slot.get(key)
    slot.space.records.work += floats.WORK
    value = floats.add(_numeral(version, floats.NOT_A_FLOAT), increment)
    _write(slot, key, value, _expiry_ms(version))
    return Outcome(value)


@command("INCR", 2, writes=True)
def incr(slot: Slot, command: Command) -> Outcome:
    return _add(slot, command[1], 1)


@command("DECR", 2, writes=True)
def decr(slot: Slot, command: Command) -> Outcome:
    return _add(slot, command[1], -1)


@command("INCRBY", 3, writes=True)
def incrby(slot: Slot, command: Command) -> Outcome:
    _, key, increment = command
    return _add(slot, key, integer(increment))


@command("DECRBY", 3, writes=True)
def decrby(slot: Slot, command: Command) -> Outcome:
    _, key, argument = command
    decrement = integer(argument)
    # The smallest 64-bit integer has no positive counterpart.
    if decrement == _INT64_MIN:
        raise Refused("ERR decrement would overflow")
    return _add(slot, key, -decrement)


@command("DIGEST", 2)
def digest_(slot: Slot, command: Command) -> Outcome:
    version = slot.get(command[1])
    if version is None:
        return Outcome()
    return Outcome(digest(version))


@command("BH.GET", 2)
def get_versioned(slot: Slot, command: Command) -> Outcome:
    """`BH.GET key`: [value, version]. The version is the revision of the last change; 0 without the key."""
    version = slot.get(command[1])
    if version is None:
        return Outcome([None, 0])
    return Outcome([version.value, version.revision])


@command("BH.PUT", 4, writes=True)
def put_versioned(slot: Slot, command: Command) -> Outcome:
    """`BH.PUT key value version`: write if the key has this version. Returns the new version, or nil."""
    _, key, value, expected = command
    version = slot.get(key)
    revision = 0 if version is None else version.revision
    if integer(expected) != revision:
        return Outcome()
    slot.put(key, value)
    return Outcome(slot.revision)


def expire(slot: Slot, key: bytes, version: Version, expires_ms: int) -> None:
    """Set a key's deadline; 0 removes it. A past deadline deletes the key."""
    if expires_ms and expires_ms <= slot.space.now_ms:
        slot.remove(key)
    elif version.value is not None:
        slot.put(key, version.value, expires_ms)


_DEADLINES = (b"EX", b"PX", b"EXAT", b"PXAT")
_EXPIRY_OPTIONS = (*_DEADLINES, b"KEEPTTL", b"PERSIST")
_CONDITIONS = (b"NX", b"XX", *COMPARISONS)
_LIFETIME_MS_MAX = 1 << 62


def deadline_ms(slot: Slot, unit: bytes, argument: bytes, name: str) -> int:
    """Log time in milliseconds of `EX seconds`, `PX milliseconds`, `EXAT second` or `PXAT millisecond`."""
    time = integer(argument)
    time_ms = time * 1000 if unit.startswith(b"EX") else time
    origin_ms = slot.space.lead_ms if unit.endswith(b"AT") else slot.space.now_ms
    expires_ms = shifted_deadline(time_ms, origin_ms)
    if time <= 0 or expires_ms > _LIFETIME_MS_MAX:
        raise Refused(f"ERR invalid expire time in '{name}' command")
    return expires_ms


class _Options:
    """The parsed options of SET or GETEX."""

    def __init__(self, slot: Slot, command: Command, first_option: int, allowed: tuple[bytes, ...]) -> None:
        self.given: dict[bytes, bytes] = {}
        """Each option, with its argument if it takes one."""
        self.expires_ms: int | None = None
        rest = iter(command[first_option:])
        for word in rest:
            option = word.upper()
            if option not in allowed:
                raise Refused(SYNTAX)
            # Expiry options are mutually exclusive.
            if option in _EXPIRY_OPTIONS and any(other in _EXPIRY_OPTIONS for other in self.given):
                raise Refused(SYNTAX)
            if option in _DEADLINES or option in COMPARISONS:
                argument = next(rest, None)
            else:
                argument = b""
            if argument is None:
                raise Refused(SYNTAX)
            self.given[option] = argument
        conditions = [option for option in self.given if option in _CONDITIONS]
        if len(conditions) > 1:
            raise Refused(SYNTAX)
        for option, argument in self.given.items():
            if option in _DEADLINES:
                self.expires_ms = deadline_ms(slot, option, argument, _command_name(command))

    def allow(self, version: Version | None) -> bool:
        """Whether the condition, if there is one, holds for the key's current version."""
        for option, argument in self.given.items():
            if option in COMPARISONS:
                return satisfies(version, option, argument)
        # XX fails if the key is absent, and NX fails if it exists.
        if version is None:
            return b"XX" not in self.given
        return b"NX" not in self.given


def _command_name(command: Command) -> str:
    return command[0].decode().lower().lstrip("@")


_SET_OPTIONS = (*_DEADLINES, b"KEEPTTL", b"NX", b"XX", b"GET")


def _set(slot: Slot, command: Command, value: Value) -> Outcome:
    """Execute a SET with its conditions, its expiry and the option GET."""
    key = command[1]
    allowed: tuple[bytes, ...] = _SET_OPTIONS
    if _is_wrapped(slot):
        allowed += COMPARISONS
    options = _Options(slot, command, first_option=3, allowed=allowed)
    before = slot.get(key)
    expires_ms = options.expires_ms or _NEVER
    if b"KEEPTTL" in options.given and before is not None:
        expires_ms = before.expires_ms
    refused = not options.allow(before)
    if not refused:
        if expires_ms and expires_ms <= slot.space.now_ms:
            slot.remove(key)
        else:
            _write(slot, key, value, expires_ms)
    if b"GET" in options.given:
        return Outcome(value_of(before))
    return Outcome() if refused else OK


def _add(slot: Slot, key: bytes, increment: int) -> Outcome:
    version = slot.get(key)
    number = integer(_numeral(version, NOT_AN_INTEGER))
    number += increment
    if not _INT64_MIN <= number <= _INT64_MAX:
        raise Refused(OUT_OF_RANGE)
    expires_ms = _NEVER if version is None else version.expires_ms
    _write(slot, key, b"%d" % number, expires_ms)
    return Outcome(number)


def _expiry_ms(version: Version | None) -> int:
    return _NEVER if version is None else version.expires_ms


def _numeral(version: Version | None, error: str) -> bytes:
    """The text of a counter. A large object is never a number."""
    value = value_of(version)
    if isinstance(value, Reference):
        raise Refused(error)
    return b"0" if value is None else value


def _write(slot: Slot, key: bytes, value: Value, expires_ms: int = _NEVER) -> None:
    if len(key) > KEY_BYTES_MAX:
        raise Refused(too_large("key", len(key), KEY_BYTES_MAX))
    slot.put(key, value, expires_ms)


def _pairs(slot: Slot, command: Command) -> list[Write]:
    """The validated pairs of MSET. The last value of a repeated key wins."""
    if len(command) % 2 == 0:
        raise Refused(f"ERR wrong number of arguments for '{_command_name(command)}' command")
    keys = command[1::2]
    values = command[2::2]
    pairs = dict(zip(keys, values, strict=True))
    _check_size(slot, max(values, key=len))
    key_bytes = max(map(len, pairs))
    if key_bytes > KEY_BYTES_MAX:
        raise Refused(too_large("key", key_bytes, KEY_BYTES_MAX))
    return [(key, value, _NEVER) for key, value in pairs.items()]


def _decode_value(name: bytes, argument: bytes) -> Value:
    """Decode a value argument, which is a `Reference` in internal commands."""
    if not name.startswith(b"@"):
        return argument
    if len(argument) != REFERENCE_BYTES:
        raise Refused("ERR not a reference to an object")
    return Reference.decode(argument)


def _check_size(slot: Slot, value: bytes) -> bytes:
    limit_bytes = VALUE_BYTES_MAX if _is_wrapped(slot) else INLINE_BYTES_MAX
    if len(value) > limit_bytes:
        raise Refused(too_large("value", len(value), limit_bytes))
    return value


def _is_wrapped(slot: Slot) -> bool:
    """Whether the command runs inside a transaction or `@WRITE`, which buffer its writes in a `Draft`.

    If not, the command may be from an old log, whose rules apply (`kv.machine.attachments`).
    """
    return isinstance(slot, Draft)
