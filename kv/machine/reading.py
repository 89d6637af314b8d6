"""Commands over many keys: counts, scans, range reads, reads of past revisions, and flushing.

Scans go by slot and key. Clients expect a SCAN cursor of 64 bits, so it is `slot * 2^32 + CRC-32` of the next
key, and the replica remembers the keys of its recent cursors. For any other cursor it seeks the key at the
start of the slot, or else repeats the slot. As in Redis, a scan may repeat a key but never misses one.

`@command` takes the name and the number of words, where -n means at least n (`commands`). A bare number after
`yield` is an amount of work. Other handlers may run at that point (`kv.steps`). A key with a zero byte
appended is the smallest key after it.
"""

from __future__ import annotations

from collections.abc import Iterator
from zlib import crc32

from kv.machine.commands import SYNTAX, Refused, command, integer
from kv.machine.keyspace import Keyspace
from kv.machine.patterns import Pattern
from kv.machine.records import Reference, Value, Version
from kv.machine.slot import Slot
from kv.machine.values import size_of
from kv.operations import OK, Command, Outcome
from kv.slots import SLOTS, slot_of
from kv.steps import Steps

RANGE_BYTES_MAX = 32 * 1024
"""Size limit of a page, so that it fits a message. The first item may exceed it."""

RANGE_OBJECT_BYTES_MAX = 1024 * 1024
"""A page of BH.RANGE may hold large objects of this total size in addition."""

PAGE_WORK = 500
"""Limit of the `Records.work` for one page, which keeps handlers short. A small key costs 1."""

COMPACTED_RECORDS_MAX = 400
"""Limit of the old versions that one `@COMPACT` or `BH.COMPACT` deletes."""

KEYS_MAX = 10_000
"""KEYS is refused above this many keys, which bounds its reply."""

_Position = tuple[int, bytes]
"""A slot and a key."""
_WORK_SLOTS = 16
"""Looking at this many slots is one unit of work."""
_CRC_BITS = 32
_CRC_MASK = 0xFFFF_FFFF
_CURSOR_DIGITS_MAX = 20
_SCAN_COUNT_DEFAULT = 10
_SCAN_COUNT_MAX = 1000


@command("DBSIZE", 1, keys=(0, 0, 0))
def dbsize(slot: Slot, command: Command) -> Outcome:
    return Outcome(_size(slot.space))


@command("BH.COUNT", 2, keys=(0, 0, 0))
def count(slot: Slot, command: Command) -> Outcome:
    """`BH.COUNT slot`: the number of keys in a slot; 0 if it is not served."""
    number = integer(command[1])
    if 0 <= number < SLOTS and slot.space.serves(number):
        return Outcome(slot.space.counts.values[number])
    return Outcome(0)


@command("FLUSHALL", -1, writes=True, keys=(0, 0, 0))
@command("FLUSHDB", -1, writes=True, keys=(0, 0, 0))
def flush(slot: Slot, command: Command) -> Outcome:
    if [option.upper() for option in command[1:]] not in ([], [b"SYNC"], [b"ASYNC"]):
        raise Refused(SYNTAX)
    slot.space.flush()
    return OK


@command("@COMPACT", 1, writes=True, keys=(0, 0, 0))
def compact(slot: Slot, command: Command) -> Outcome:
    """Discard past revisions to make room on a full disk. Returns 1 if it should be repeated."""
    return Outcome(int(slot.space.discard_history(COMPACTED_RECORDS_MAX)))


@command("BH.COMPACT", 2, writes=True, keys=(0, 0, 0))
def compact_before(slot: Slot, command: Command) -> Outcome:
    """`BH.COMPACT revision`: discard the earlier revisions. Returns 1 if it should be repeated."""
    revision = integer(command[1])
    more_left = slot.space.discard_before(revision, COMPACTED_RECORDS_MAX)
    return Outcome(int(more_left))


@command("KEYS", 2, keys=(0, 0, 0))
def keys(slot: Slot, command: Command) -> Steps[Outcome]:
    if _size(slot.space) > KEYS_MAX:
        raise Refused(f"ERR KEYS is for at most {KEYS_MAX} keys; use SCAN")
    pattern = yield from Pattern.compiled(command[1])
    matches: list[bytes] = []
    position: _Position | None = 0, b""
    while position is not None:
        page, position = _matching(slot.space, position, pattern, KEYS_MAX)
        matches += page
        yield 1
    return Outcome(matches)


@command("BH.KEYS", -3, keys=(0, 0, 0))
def keys_in_slot(slot: Slot, command: Command) -> Outcome:
    """`BH.KEYS slot count [after]`: a page of a slot's keys; empty at the end or if it is not served."""
    if len(command) > 4:
        raise Refused(SYNTAX)
    _, slot_text, count_text, *after = command
    number, _ = _slot_range(slot_text, slot_text)
    if not slot.space.serves(number):
        return Outcome([])
    start = after[0] + b"\0" if after else b""
    return Outcome(_first_keys(slot.space, number, start, integer(count_text)))


@command("BH.RANDOMKEY", 2, keys=(0, 0, 0))
def random_key(slot: Slot, command: Command) -> Outcome:
    """`BH.RANDOMKEY seed`: one of the first thousand keys of a slot, both chosen by the seed; or None."""
    seed = integer(command[1])
    numbers = _occupied(slot.space)
    if not numbers:
        return Outcome()
    key_seed, slot_index = divmod(seed, len(numbers))
    candidates = _first_keys(slot.space, numbers[slot_index], start=b"", count=1000)
    if not candidates:
        return Outcome()
    return Outcome(candidates[key_seed % len(candidates)])


def _first_keys(space: Keyspace, number: int, start: bytes, count: int) -> list[bytes]:
    if not space.counts.values[number]:
        return []
    first_keys: list[bytes] = []
    work_max = space.records.work + PAGE_WORK
    size_bytes = 0
    for _, key, version in space.walk(number, start, number):
        if len(first_keys) >= count or size_bytes > RANGE_BYTES_MAX:
            break
        if first_keys and space.records.work > work_max:
            break
        if version.is_live(space.now_ms):
            first_keys.append(key)
            size_bytes += len(key)
    return first_keys


@command("SCAN", -2, keys=(0, 0, 0))
def scan(slot: Slot, command: Command) -> Steps[Outcome]:
    cursor, glob, count = _scan_arguments(command)
    if glob is None:
        pattern = Pattern.nothing()
    else:
        pattern = yield from Pattern.compiled(glob)
    start = _key_of_cursor(slot.space, cursor)
    yield len(command)
    matches, next_position = _matching(slot.space, (cursor >> _CRC_BITS, start), pattern, count)
    if next_position is None:
        return Outcome([b"0", matches])
    next_cursor = _remember_cursor(slot.space, *next_position)
    return Outcome([b"%d" % next_cursor, matches])


def _matching(
    space: Keyspace, start: _Position, pattern: Pattern, count: int
) -> tuple[list[bytes], _Position | None]:
    """The matches in a page of at most `count` keys, and the start of the next page."""
    matches: list[bytes] = []
    work_max = space.records.work + PAGE_WORK
    size_bytes = 0
    for seen, (number, key, version) in enumerate(_walk_served(space, *start)):
        # The work limit applies only after the first key, so that every page makes progress.
        over_work_limit = seen > 0 and space.records.work > work_max
        if count == 0 or size_bytes > RANGE_BYTES_MAX or over_work_limit:
            return matches, (number, key)
        if version.is_live(space.now_ms):
            count -= 1
            space.records.work += pattern.work(key)
            if pattern.matches(key):
                matches.append(key)
                size_bytes += len(key)
    return matches, None


def _cursor(number: int, key: bytes) -> int:
    # The lower half is never 0, which stands for the start of a slot.
    return (number << _CRC_BITS) | (crc32(key) or 1)


def _remember_cursor(space: Keyspace, number: int, key: bytes) -> int:
    cursor = _cursor(number, key)
    cursors = space.cursors
    while cursors.get(cursor, key) != key:  # another key has the same CRC
        cursor = _cursor(number, cursor.to_bytes(8))
    cursors.put(cursor, key)
    return cursor


def _key_of_cursor(space: Keyspace, cursor: int) -> bytes:
    if cursor in space.cursors:
        return space.cursors[cursor]
    number = cursor >> _CRC_BITS
    crc = cursor & _CRC_MASK
    work_max = space.records.work + PAGE_WORK
    if crc and number < SLOTS:
        for _, key, _ in space.walk(number, b"", number):
            if _cursor(number, key) == cursor:
                return key
            if space.records.work > work_max:
                break
    return b""


def _scan_arguments(command: Command) -> tuple[int, bytes | None, int]:
    """The cursor, the pattern (None if no key can match) and the count."""
    cursor = command[1]
    if not cursor.isdigit() or len(cursor) > _CURSOR_DIGITS_MAX:
        raise Refused("ERR invalid cursor")
    pattern: bytes | None = b"*"
    count = _SCAN_COUNT_DEFAULT
    type_matches = True
    options = command[2:]
    if len(options) % 2:
        raise Refused(SYNTAX)
    for option, argument in zip(options[::2], options[1::2], strict=True):
        match option.upper():
            case b"MATCH":
                pattern = argument
            case b"COUNT":
                count = integer(argument)
            case b"TYPE":
                type_matches = argument.lower() == b"string"
            case _:
                raise Refused(SYNTAX)
    if count < 1:
        raise Refused(SYNTAX)
    if not type_matches:
        pattern = None
    return int(cursor), pattern, min(count, _SCAN_COUNT_MAX)


def _size(space: Keyspace) -> int:
    return sum(map(space.counts.values.__getitem__, _occupied(space)))


def _occupied(space: Keyspace, first: int = 0, last: int = SLOTS - 1) -> list[int]:
    """The served slots that have keys."""
    space.records.work += (last - first) // _WORK_SLOTS
    return list(filter(space.serves, space.counts.nonzero(first, last)))


def _walk_served(space: Keyspace, first: int, start: bytes) -> Iterator[tuple[int, bytes, Version]]:
    """`Keyspace.walk` to the end, without the slots that are not served."""
    while first < SLOTS:
        for number, key, version in space.walk(first, start, SLOTS - 1):
            if not space.serves(number):
                later_served_slots = filter(space.serves, range(number, SLOTS))
                first = next(later_served_slots, SLOTS)
                start = b""
                break
            yield number, key, version
        else:
            return


@command("BH.RANGE", -4)
def range_(slot: Slot, command: Command) -> Steps[Outcome]:
    """`BH.RANGE start end limit [revision]`: [revision, keys, values, whether there is more (0 or 1)]."""
    if len(command) > 5:
        raise Refused(SYNTAX)
    start, end, limit = command[1:4]
    limit_keys = page_limit(limit)
    if len(command) == 5:
        revision = readable_revision(slot.space, command[4])
    else:
        revision = slot.space.revision
    while True:  # A reply has no cursor, so only the last page may be empty.
        keys, values, rest = _range_page(slot.space, (slot.number, start), end, limit_keys, revision)
        if keys or rest is None:
            return Outcome([revision, keys, values, int(rest is not None)])
        start = rest
        yield 1


def _range_page(
    space: Keyspace, start: _Position, end: bytes, limit_keys: int, revision: int
) -> tuple[list[bytes], list[Value], bytes | None]:
    """Keys, values, and the first key of the next page."""
    keys: list[bytes] = []
    values: list[Value] = []
    size_bytes = object_bytes = 0
    work_max = space.records.work + PAGE_WORK
    start_slot, start_key = start
    for number, key, newest in space.walk(start_slot, start_key, start_slot, end, revision):
        if space.records.work > work_max and key > start_key:
            return keys, values, key
        version = space.as_of(number, key, newest, revision)
        if version is None or version.value is None:
            continue
        size_bytes += len(key)
        if isinstance(version.value, Reference):
            object_bytes += version.value.size_bytes
        else:
            size_bytes += len(version.value)
        full = size_bytes > RANGE_BYTES_MAX or object_bytes > RANGE_OBJECT_BYTES_MAX
        if len(keys) == limit_keys or (keys and full):
            return keys, values, key
        keys.append(key)
        values.append(version.value)
    return keys, values, None


@command("BH.GETAT", 3)
def getat(slot: Slot, command: Command) -> Outcome:
    """`BH.GETAT key revision`: the value that the key had at that revision."""
    _, key, revision_text = command
    revision = readable_revision(slot.space, revision_text)
    newest = slot.space.newest(slot.number, key)
    if newest is None:
        return Outcome(None)
    version = slot.space.as_of(slot.number, key, newest, revision)
    if version is None:
        return Outcome(None)
    return Outcome(version.value)


@command("BH.VERSION", 2)
def version(slot: Slot, command: Command) -> Outcome:
    """`BH.VERSION key`: the revision of the key's last change; 0 where there is no such key."""
    _, key = command
    present = slot.get(key)
    if present is None:
        return Outcome(0)
    return Outcome(present.revision)


@command("BH.SLOTS", 3, keys=(0, 0, 0))
def slots(slot: Slot, command: Command) -> Outcome:
    """`BH.SLOTS first last`: [revision, bounds of the served ranges, non-empty slots, their key counts]."""
    space = slot.space
    _, first_text, last_text = command
    first, last = _slot_range(first_text, last_text)
    # This is a flat list of the first and last slot of each range.
    ends: list[int] = []
    for low, high in space.served_ranges():
        if low <= last and high >= first:
            ends += [max(low, first), min(high, last)]
    served = _occupied(space, first, last)
    return Outcome([space.revision, ends, served, [space.counts.values[number] for number in served]])


@command("BH.READ", -6, keys=(0, 0, 0))
def read(slot: Slot, command: Command) -> Steps[Outcome]:
    """`BH.READ first last pattern after limit [revision]`: a page of the matching keys.

    The reply is [revision, keys, values, more (0 or 1), the next `after`], in slot and key order. It fails
    with GONE if a slot is not served here.
    """
    space = slot.space
    if len(command) > 7:
        raise Refused(SYNTAX)
    first_text, last_text, glob, after, limit = command[1:6]
    first, last = served_range(space, first_text, last_text)
    limit_keys = page_limit(limit)
    if len(command) == 7:
        revision = readable_revision(space, command[6])
    else:
        revision = space.revision
    yield (last - first) // _WORK_SLOTS
    pattern = yield from Pattern.compiled(glob)
    start_slot, start_key = _resume_position(first, after)
    keys: list[bytes] = []
    values: list[Value] = []
    size_bytes = 0
    reached = after
    work_max = space.records.work + PAGE_WORK
    for number, key, newest in space.walk(start_slot, start_key, last, revision=revision):
        # Stop for the work limit only once the cursor has advanced.
        if space.records.work > work_max and reached != after:
            return Outcome([revision, keys, values, 1, reached])
        space.records.work += pattern.work(key)
        version = None
        if pattern.matches(key):
            version = space.as_of(number, key, newest, revision)
        if version is not None and version.value is not None:
            size_bytes += len(key) + size_of(version.value)
            if len(keys) == limit_keys or (keys and size_bytes > RANGE_BYTES_MAX):
                return Outcome([revision, keys, values, 1, reached])
            keys.append(key)
            values.append(version.value)
        reached = key
    return Outcome([revision, keys, values, 0, reached])


def _resume_position(first_slot: int, after: bytes) -> _Position:
    """The position just after that key, but not before the start of `first_slot`."""
    if after:
        after_slot = slot_of(after)
        if after_slot >= first_slot:
            return after_slot, after + b"\0"
    return first_slot, b""


def served_range(space: Keyspace, first: bytes, last: bytes) -> tuple[int, int]:
    """Parse an inclusive range of slots, all of which must be served here."""
    low, high = _slot_range(first, last)
    for number in range(low, high + 1):
        if not space.serves(number):
            raise Refused(f"GONE slot {number} is not served here")
    return low, high


def _slot_range(first: bytes, last: bytes) -> tuple[int, int]:
    low = integer(first)
    high = integer(last)
    if not 0 <= low <= high < SLOTS:
        raise Refused(f"ERR invalid slot range: expected 0 <= first <= last <= {SLOTS - 1}")
    return low, high


def page_limit(argument: bytes) -> int:
    limit = integer(argument)
    if limit < 1:
        raise Refused("ERR limit must be positive")
    return limit


def readable_revision(space: Keyspace, argument: bytes) -> int:
    revision = integer(argument)
    if revision < space.oldest:
        raise Refused(f"COMPACTED revision {revision}: the oldest that can be read is {space.oldest}")
    if revision > space.revision:
        raise Refused(f"TRYAGAIN revision {revision}: this replica is at {space.revision}")
    return revision
