"""One node's `Store`. Uncommitted writes are in memory, and committed data is in the host's `Tables`."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import islice

from underlay.hosting.disks.rocks.gaps import Range
from underlay.hosting.disks.rocks.tables import Cursor, Tables
from underlay.store import Batch, Damaged, Readable, size_of

SHORT_RANGE_KEYS = 16
"""A range with fewer keys is deleted key by key, because every range tombstone slows reads."""

Writes = tuple[list[Range], bytes, Batch]
"""The arguments of `Tables.write`."""


def prefix_of(node: str) -> bytes:
    """What the node's keys begin with in the tables."""
    return node.encode() + b"\0"


class RocksStore:
    """A `Store` in RocksDB.

    While `damage` holds an error message, reads and writes raise `Damaged`. `wipe` clears the damage.
    """

    __slots__ = ("_batch", "_keys", "_prefix", "_ranges", "_version", "damage", "dirty", "tables")

    def __init__(self, node: str, tables: Tables | None, damage: str) -> None:
        self.tables = tables
        """None while the host's tables are damaged."""
        self.damage = damage
        self.dirty = False
        self._prefix = prefix_of(node)
        self._ranges: list[Range] = []
        """Ranges of the tables that were deleted before `_batch` was written."""
        self._batch: Batch = {}
        self._keys: list[bytes] = []
        """The keys that `_batch` had at the last scan, sorted. Views share the list."""
        self._version = 0

    @property
    def batch_bytes(self) -> int:
        return size_of(self._batch)

    def get(self, key: bytes) -> bytes | None:
        if self.damage:
            raise Damaged(self.damage)
        if key in self._batch:
            return self._batch[key]
        key = self._prefix + key
        for start, end in self._ranges:
            if start <= key < end:
                return None
        return None if self.tables is None else self.tables.get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        version = self._version
        for item in self._view(end).scan(start, end):
            if version == self._version:
                yield item
                continue
            # After a write during the scan, the view may be stale, so each value is read again.
            key, _ = item
            value = self.get(key)
            if value is not None:
                yield key, value

    def prefetch(self, keys: Iterable[bytes]) -> None:
        if self.tables is not None:
            self.tables.prefetcher.start(map(self._prefix.__add__, keys))

    def snapshot(self) -> Readable:
        # Comparisons and backups read everything, and a cached block would hide its damage from `scan_disk`.
        return self._view(end=None, lookups=True, fill_cache=False)

    def scan_disk(self, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Scan without filling the cache, so that the next such scan verifies the blocks again."""
        return self._view(end=None, fill_cache=False).scan(start)

    def put(self, key: bytes, value: bytes | None) -> None:
        if self.damage:
            raise Damaged(self.damage)
        self._batch[key] = value
        self._version += 1
        self.dirty = True

    def delete(self, key: bytes) -> None:
        self.put(key, None)

    def delete_range(self, start: bytes, end: bytes | None) -> None:
        keys = [key for key, _ in islice(self.scan(start, end), SHORT_RANGE_KEYS)]
        if len(keys) < SHORT_RANGE_KEYS:
            for key in keys:
                self.delete(key)
        else:
            self._drop(keys[0], end)

    def wipe(self) -> None:
        self.damage = ""
        self._drop(start=b"", end=None)

    def take_writes(self) -> Writes:
        """Return the writes since the last call."""
        writes = self._ranges, self._prefix, self._batch
        self._ranges = []
        self._batch = {}
        self._keys = []
        self.dirty = False
        return writes

    def _drop(self, start: bytes, end: bytes | None) -> None:
        for key in _within(self._sorted_keys(), start, end):
            del self._batch[key]
        self._keys = [key for key in self._keys if key in self._batch]
        self._ranges.append((self._prefix + start, _bound(self._prefix, end)))
        self._version += 1
        self.dirty = True

    def _view(self, end: bytes | None, **options: bool) -> _View:
        if self.damage:
            raise Damaged(self.damage)
        bound = _bound(self._prefix, end)
        cursor = None if self.tables is None else self.tables.cursor(bound, **options)
        writes = sorted(self._ranges), self._prefix, self._batch.copy()
        return _View(cursor, writes, self._sorted_keys())

    def _sorted_keys(self) -> list[bytes]:
        if len(self._keys) < len(self._batch):
            # A dict keeps the order of insertion, so the keys that are not yet sorted are the last ones.
            new_keys = islice(self._batch, len(self._keys), None)
            self._keys = sorted([*self._keys, *new_keys])
        return self._keys


class _View:
    """A snapshot of a store: the tables, plus the writes that were uncommitted when it was taken."""

    def __init__(self, cursor: Cursor | None, writes: Writes, keys: list[bytes]) -> None:
        self._cursor = cursor
        self._keys = keys
        self._ranges, self._prefix, self._batch = writes

    def get(self, key: bytes) -> bytes | None:
        if key in self._batch:
            return self._batch[key]
        key = self._prefix + key
        if self._cursor is None or any(start <= key < end for start, end in self._ranges):
            return None
        return self._cursor.get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        batch = self._batch
        committed = self._committed(start, end)
        keys = _within(self._keys, start, end)
        if not keys:
            return committed
        unchanged = (item for item in committed if item[0] not in batch)
        return iter(merge(self._uncommitted(keys), unchanged))

    def _uncommitted(self, keys: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
        for key in keys:
            value = self._batch[key]
            if value is not None:  # None marks a deletion.
                yield key, value

    def _committed(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        if self._cursor is None:
            return
        low = self._prefix + start
        high = _bound(self._prefix, end)
        # Scan the part before each deleted range. The empty range at `high` adds the part after the last.
        for deleted_from, deleted_to in (*self._ranges, (high, high)):
            stop = min(deleted_from, high)
            if low < stop:
                yield from self._cursor.scan(low, stop, len(self._prefix))
            low = max(low, deleted_to)


def _within(keys: list[bytes], start: bytes, end: bytes | None) -> list[bytes]:
    first = bisect_left(keys, start)
    if end is None:
        return keys[first:]
    return keys[first : bisect_left(keys, end)]


def _bound(prefix: bytes, end: bytes | None) -> bytes:
    """The key in the tables at which a node's range ends. None means the end of the node's keys."""
    if end is not None:
        return prefix + end
    # A prefix ends with byte 0. With byte 1 instead, it sorts after all keys of that node.
    return prefix[:-1] + b"\1"
