"""The indexes that a keyspace keeps in its records beside the keys. Each holds a bounded part in memory."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from copy import copy
from heapq import merge
from itertools import compress, groupby, islice

import msgspec

from kv.machine.records import QUEUE, REFERENCES, SESSION_REFERENCES, Reference
from kv.slots import SLOTS
from kv.state.records import Records
from underlay.store import prefix_end

NEVER_MS = 1 << 63

_NO_REVISION = 1 << 63
_PAGE_SLOTS = 256
_PAGE_BYTES = 2048
_ADDED_MAX = 10_000

# A deadline's record key has a prefix byte, the time, and the name.
_DEADLINE_TIME = slice(1, 9)
_DEADLINE_NAME = slice(9, None)

Obsolete = tuple[int, bytes, bool]
"""The revision from which a record is obsolete, its key, and whether it must be read before its deletion."""

_encode = msgspec.msgpack.Encoder().encode
_decode_numbers = msgspec.msgpack.Decoder(list[int]).decode
_decode_obsolete = msgspec.msgpack.Decoder(list[Obsolete]).decode


class SlotTable:
    """A number for each slot, stored in pages so that a checkpoint writes few records."""

    def __init__(self, records: Records, prefix: bytes) -> None:
        self.values = array("q", [0]) * SLOTS
        self._records = records
        self._prefix = prefix
        self._changed: dict[int, None] = {}
        self._nonzero: list[int] | None = None
        """Caches `nonzero`, which gateways poll. Frozen copies share the list, so it is never modified."""
        for key, data in records.scan(prefix, prefix_end(prefix)):
            page = key[1]  # the byte after the prefix
            first_slot = page * _PAGE_SLOTS
            self.values[first_slot : first_slot + _PAGE_SLOTS] = array("q", _decode_numbers(data))

    def set(self, slot: int, value: int) -> None:
        if not value or not self.values[slot]:
            self._nonzero = None
        self.values[slot] = value
        self._changed[slot // _PAGE_SLOTS] = None

    def frozen(self) -> SlotTable:
        table = copy(self)
        table.values = self.values[:]
        return table

    def nonzero(self, first: int = 0, last: int = SLOTS - 1) -> list[int]:
        if self._nonzero is None:
            self._nonzero = list(compress(range(SLOTS), self.values))
        return self._nonzero[bisect_left(self._nonzero, first) : bisect_right(self._nonzero, last)]

    def save(self) -> None:
        for page in self._changed:
            values = self.values[page * _PAGE_SLOTS : (page + 1) * _PAGE_SLOTS]
            self._records.put(self._prefix + bytes([page]), _encode(values.tolist()))
        self._changed.clear()


class Deadlines:
    """Names in the order of their deadlines."""

    def __init__(self, records: Records, prefix: bytes) -> None:
        self._records = records
        self._prefix = prefix
        self._floor = prefix
        """No record is below this key. A scan from it avoids the storage engine's tombstones."""
        self.due_ms = NEVER_MS
        """A lower bound of the first deadline."""
        self.find_first()

    def add(self, due_ms: int, name: bytes) -> None:
        key = self._prefix + due_ms.to_bytes(8) + name
        self._records.put(key, b"")
        if key < self._floor:
            self._floor = key
            self.due_ms = due_ms

    def remove(self, due_ms: int, name: bytes) -> None:
        self._records.delete(self._prefix + due_ms.to_bytes(8) + name)

    def due(self, now_ms: int, count: int) -> Iterator[bytes]:
        """Yield up to `count` names that are due. The caller must remove each, and add none meanwhile."""
        records = self._records.scan(self._floor, self._prefix + (now_ms + 1).to_bytes(8))
        for key, _ in list(islice(records, count)):
            self._floor = key
            yield key[_DEADLINE_NAME]

    def find_first(self) -> None:
        """Make `due_ms` exact."""
        never = self._prefix + NEVER_MS.to_bytes(8)
        first_record = next(self._records.scan(self._floor, never), None)
        if first_record is None:
            self._floor = never
        else:
            self._floor, _ = first_record
        self.due_ms = int.from_bytes(self._floor[_DEADLINE_TIME])


class CompactionQueue:
    """A first-in, first-out queue of obsolete records. Only its first and last page are in memory."""

    def __init__(self, records: Records, position: tuple[int, int, int]) -> None:
        self._records = records
        self._first, self._taken, self._last = position
        self._tail = self._read(self._last)
        self._tail_bytes = sum(len(key) for _, key, _ in self._tail)
        self._saved = len(self._tail)
        self.due = 0
        """No item is obsolete before this revision."""
        self._head = self._tail if self._first == self._last else self._read(self._first)

    @property
    def position(self) -> tuple[int, int, int]:
        """The first page, the number of items taken from it, and the last page."""
        return self._first, self._taken, self._last

    def has_obsolete(self, revision: int) -> bool:
        """Whether `pop` would return an item."""
        if self._taken >= len(self._head):
            return False
        obsolete_from, _, _ = self._head[self._taken]
        return obsolete_from <= revision

    def push(self, item: Obsolete) -> None:
        if self._tail_bytes >= _PAGE_BYTES:
            self.save()
            self._last += 1
            self._tail = []
            self._tail_bytes = 0
            self._saved = 0
            self._drop_used_page()
        self._tail.append(item)
        obsolete_from, key, _ = item
        if obsolete_from < self.due:
            self.due = obsolete_from
        self._tail_bytes += len(key)

    def pop(self, revision: int) -> Obsolete | None:
        """Remove and return the first item if it is obsolete at that revision."""
        if self._taken == len(self._head):
            self.due = _NO_REVISION
            return None
        item = self._head[self._taken]
        obsolete_from, _, _ = item
        self.due = obsolete_from
        if obsolete_from > revision:
            return None
        self._taken += 1
        self._drop_used_page()
        return item

    def _drop_used_page(self) -> None:
        if self._taken == len(self._head) and self._first < self._last:
            self._records.delete(QUEUE + self._first.to_bytes(8))
            self._first += 1
            self._taken = 0
            self._head = self._tail if self._first == self._last else self._read(self._first)

    def save(self) -> None:
        if self._saved < len(self._tail):
            self._saved = len(self._tail)
            self._records.put(QUEUE + self._last.to_bytes(8), _encode(self._tail))

    def _read(self, page: int) -> list[Obsolete]:
        data = self._records.get(QUEUE + page.to_bytes(8))
        return [] if data is None else _decode_obsolete(data)


class References:
    """Counts the references to large objects (`kv.replication.Referenced`).

    References from sessions are counted separately, because sessions survive a flush.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._added: list[bytes] | None = None
        """The digests added since `take_added`. None before its first call, or if there were too many."""

    def __contains__(self, digest: bytes) -> bool:
        return any(self._records.get(prefix + digest) for prefix in (REFERENCES, SESSION_REFERENCES))

    def after(self, digest: bytes = b"") -> Iterator[bytes]:
        scans = [self._digests_after(digest, prefix) for prefix in (REFERENCES, SESSION_REFERENCES)]
        # `groupby` removes the second copy of a digest that is under both prefixes.
        return (referenced for referenced, _ in groupby(merge(*scans)))

    def _digests_after(self, digest: bytes, prefix: bytes) -> Iterator[bytes]:
        records = self._records.scan(prefix + digest + b"\0", prefix_end(prefix))
        return (key[1:] for key, _ in records)  # without the prefix byte

    def take_added(self) -> list[bytes] | None:
        added = self._added
        self._added = []
        return added

    def count(self, reference: Reference, change: int, prefix: bytes = REFERENCES) -> None:
        """Add 1 or -1 to an object's count."""
        key = prefix + reference.digest
        before = int.from_bytes(self._records.get(key) or b"")
        if before + change:
            self._records.put(key, (before + change).to_bytes(8))
        else:
            self._records.delete(key)
        if not before and self._added is not None:
            self._added.append(reference.digest)
            if len(self._added) > _ADDED_MAX:
                self._added = None
