"""Takes a slot's records out of a keyspace and puts them into one, for slot moves and the layout upgrade.

Records travel without the indexes, under these keys:

| record | key |
|---|---|
| doubt, only from release 0.6.0 (`kv.machine.refunds`) | `s` slot `d` |
| newest version or tombstone | `s` slot `k` key |
| older version | `s` slot `o` key revision |
| session, in log time | `s` slot `s` session |
| key that is set aside, likewise | `s` slot `z` key |

Layout 1 stored the same keys. Upgrading a store is therefore like installing its own records.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from heapq import merge

import msgspec
from msgspec.structs import replace

from kv.machine import refunds
from kv.machine.keyspace import Keyspace
from kv.machine.records import (
    NEWEST,
    OLDER,
    SESSION,
    Reference,
    decode_session,
    decode_version,
    encode,
    newest_key,
    shifted_deadline,
    tombstone_key,
)
from kv.machine.values import size_of
from kv.state.records import Record
from underlay.store import prefix_end

UPGRADE_RECORDS = 400
"""Limit of the records that one handler upgrades."""

# The kinds of record.
_DOUBT = b"d"
_NEWEST = b"k"
_OLDER = b"o"
_SESSION = b"s"
_ASIDE = b"z"

# The parts of a travelling record's key, as in the table above.
_PREFIX_BYTES = 4
_SLOT = slice(1, 3)
_KIND = slice(3, _PREFIX_BYTES)
_SUFFIX = slice(_PREFIX_BYTES, None)

_RECORD_BYTES = 4096
"""A larger record counts as several towards a limit."""


def slot_records(
    space: Keyspace, number: int, after: bytes = b"", *, packed: bool = True
) -> Iterator[Record]:
    """A slot's records above `after`, in key order. The iterator is valid until the next operation.

    Without `packed`, it omits older versions that are deleted only with their page or key, and adds the keys
    that are set aside.
    """
    if not space.used.values[number]:
        return
    slot = number.to_bytes(2)

    def scan_all_older(start: bytes, end: bytes) -> Iterator[Record]:
        return iter(merge(space.older.scan(start, end), space.overwrites.bases(number, start)))

    def scan_sessions(start: bytes, end: bytes) -> Iterator[Record]:
        for key, data in space.records.scan(start, end):
            yield key, _shifted_session(data, space.now_ms - space.running_ms)

    scan_newest = space.scan_with_tombstones if space.deletions.values[number] else space.scan_present
    scan_older = scan_all_older if packed else space.records.scan
    after_prefix = after[:_PREFIX_BYTES]
    for kind, stored_prefix, scan in (
        (_NEWEST, newest_key(number, b""), scan_newest),
        (_OLDER, OLDER + slot, scan_older),
        (_SESSION, SESSION + slot, scan_sessions),
        (_ASIDE, slot, partial(refunds.scan_aside, space)),
    ):
        prefix = NEWEST + slot + kind
        # Skip the kinds that lie before `after`, and continue just above it within its own kind.
        if prefix < after_prefix or (packed and kind == _ASIDE):
            continue
        start = stored_prefix
        if prefix == after_prefix:
            start += after[_SUFFIX] + b"\0"
        for key, value in scan(start, prefix_end(stored_prefix) or b""):
            yield prefix + key[len(stored_prefix) :], value


def data_bytes(records: Iterable[Record]) -> int:
    """The total size of the keys and current values in a moving slot's records, including large objects."""
    total_bytes = 0
    for key, data in records:
        if key[_KIND] != _NEWEST:
            continue
        value = decode_version(data).value
        if value is not None:
            total_bytes += len(key) - _PREFIX_BYTES + size_of(value)
    return total_bytes


def shifted(records: Iterable[Record], shift_ms: int) -> Iterator[Record]:
    """A moving slot's records, for a group whose log time is `shift_ms` ahead of the source's."""
    for key, data in records:
        if key[_KIND] == _DOUBT:
            doubt = msgspec.msgpack.decode(data, type=refunds.Doubt)
            yield key, msgspec.msgpack.encode(replace(doubt, lead_ms=doubt.lead_ms + shift_ms))
        elif key[_KIND] == _SESSION:
            yield key, _shifted_session(data, shift_ms)
        else:
            version = decode_version(data)
            yield key, encode(replace(version, expires_ms=shifted_deadline(version.expires_ms, shift_ms)))


def install(space: Keyspace, records: Iterable[Record], revision: int, oldest: int) -> None:
    """Add records of arriving slots in key order. A slot may span several calls.

    The source had the revisions from `oldest` to `revision`. Earlier ones become unreadable here too.
    """
    space.revision = max(space.revision, revision)
    space.arrived = max(space.arrived, revision)
    space.flushed = max(space.flushed, oldest)
    for key, value in records:
        if space.dates and space.dates.is_final and key[_KIND] == _ASIDE:
            continue
        if space.dates and key[_KIND] in (_NEWEST, _ASIDE):
            value = encode(refunds.with_refund(space, int.from_bytes(key[_SLOT]), decode_version(value)))
        if key[_KIND] == _NEWEST:
            space.records.put(key, value)
        _adopt(space, key, value)


def drop(space: Keyspace, number: int, records_max: int) -> int:
    """Delete about `records_max` records of a slot and return their count.

    A count below `records_max` means that the slot is now empty.
    """
    if not space.used.values[number]:
        return 0
    previous_slot, after = space.dropped_through
    if previous_slot != number:
        after = b""
    remaining = slot_records(space, number, after, packed=False)
    records, count = _first(remaining, records_max)
    for key, value in records:
        kind = key[_KIND]
        name = key[_SLOT] + key[_SUFFIX]
        if kind == _SESSION:
            space.sessions.put(name, None)
            continue
        if kind == _ASIDE:
            refunds.on_deletion(space, name)
            continue
        version = decode_version(value)
        if kind == _NEWEST:
            space.overwrites.cancel(key, space.revision)
            space.plain.discard(key)
            stored_key = tombstone_key(key) if version.value is None else key
            space.records.delete(stored_key)
            space.index(number, key[_SUFFIX], version, None)
        else:
            space.records.delete(OLDER + name)
        if type(version.value) is Reference:
            space.references.count(version.value, -1)
    if count < records_max:
        space.used.set(number, 0)
        refunds.on_drop(space, number)
        space.dropped_through = (number, b"")
    else:
        last_key, _ = records[-1]
        space.dropped_through = (number, last_key)
    return count


def upgrade(space: Keyspace) -> None:
    """Convert the next records of layout 1."""
    records, count = _first(space.records.scan(space.upgrade_from, prefix_end(NEWEST)), UPGRADE_RECORDS)
    for key, value in records:
        if key[_KIND] != _NEWEST:
            space.records.delete(key)
        _adopt(space, key, value)
    if count < UPGRADE_RECORDS:
        space.upgrade_from = b""
    else:
        last_key, _ = records[-1]
        space.upgrade_from = last_key + b"\0"


def _adopt(space: Keyspace, key: bytes, value: bytes) -> None:
    """Index a record, and store it unless it is a newest version, which keeps its key."""
    number = int.from_bytes(key[_SLOT])
    kind = key[_KIND]
    name = key[_SLOT] + key[_SUFFIX]
    if not space.used.values[number]:
        space.used.set(number, 1)
        refunds.on_arrival(space, number, doubt=None)
    if kind == _DOUBT:
        refunds.on_arrival(space, number, msgspec.msgpack.decode(value, type=refunds.Doubt))
        return
    if kind == _SESSION:
        space.sessions.put(name, decode_session(_shifted_session(value, space.running_ms - space.now_ms)))
        return
    version = decode_version(value)
    if kind == _ASIDE:
        refunds.on_deletion(space, name)  # The key may have expired in both groups while its slot was moving.
        if not version.is_live(space.now_ms):
            refunds.after_expiry(space, name, version)
        elif space.present(number, key[_SUFFIX]) is None:
            space.put(number, key[_SUFFIX], version.value, version.expires_ms)
            space.end()
        return
    if kind == _NEWEST:
        space.index(number, key[_SUFFIX], None, version)
        if version.value is None:
            space.put_tombstone(number, key, version)
    elif space.records.get(OLDER + name) is None:
        space.records.put(OLDER + name, value)
        space.obsolete.push((space.revision, OLDER + name, type(version.value) is Reference))
    else:  # the key expired in both groups while its slot was moving
        return
    if type(version.value) is Reference:
        space.references.count(version.value, 1)


def _shifted_session(data: bytes, shift_ms: int) -> bytes:
    if not shift_ms:
        return data
    session = decode_session(data)
    return encode(replace(session, time_ms=max(0, session.time_ms + shift_ms)))


def _first(records: Iterable[Record], count_max: int) -> tuple[list[Record], int]:
    """Take records up to a count in which large ones weigh more. Return them and that count."""
    taken: list[Record] = []
    count = 0
    for key, value in records:
        taken.append((key, value))
        count += 1 + (len(key) + len(value)) // _RECORD_BYTES
        if count >= count_max:
            break
    return taken, count
