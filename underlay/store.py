"""The interface of a node's durable store, and the in-memory map that both fabrics build it on.

A handler reads its own writes, and they commit as one atomic batch.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Protocol, Self
from weakref import ref

from sortedcontainers import SortedList

Batch = dict[bytes, bytes | None]
"""Writes of one handler: key to value, or to None for a deletion."""

_PAGE_KEYS = 32


class Damaged(Exception):
    """Durable data failed its checksum.

    A node may catch this, `wipe` its store and continue as after a lost disk. Otherwise its process ends.
    """


class Readable(Protocol):
    """The reading half of a `Store`, and the type of a `snapshot`."""

    def get(self, key: bytes) -> bytes | None:
        """The value, or None."""

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Items with `start <= key < end` in key order; `end=None` is no bound.

        The scan is lazy. It skips keys that are added or deleted after it began.
        """


class Store(Readable, Protocol):
    """An ordered map from bytes to bytes: the type of `ctx.store`.

    Any call but `wipe` raises `Damaged` once corruption is detected. A store may also have the methods
    `snapshot`, `delete_range` and `prefetch`, which serve the functions of those names.
    """

    def put(self, key: bytes, value: bytes) -> None:
        """Write a value. It is durable before any later message leaves."""

    def delete(self, key: bytes) -> None:
        """Remove a key. Unknown keys are ignored."""

    def wipe(self) -> None:
        """Remove all keys, even from a damaged store. This commits like any other write."""


class Abridged(bytes):
    """A short value that counts as `size_bytes` long. Use it only if the context has `accepts_abridged`.

    The simulation keeps its disks in memory. This lets a node fill one with data that it never reads again.
    """

    size_bytes: int

    def __new__(cls, content: bytes, size_bytes: int) -> Self:
        value = super().__new__(cls, content)
        value.size_bytes = size_bytes
        return value

    def __len__(self) -> int:
        return self.size_bytes


def snapshot(store: Store) -> Readable:
    """The store's present content, including uncommitted writes. Later writes do not change it.

    It keeps overwritten data alive until the last reference to it is dropped.
    """
    native_snapshot = getattr(store, "snapshot", None)
    return native_snapshot() if native_snapshot else OrderedMap(dict(store.scan()))


def delete_range(store: Store, start: bytes, end: bytes | None) -> None:
    """Remove all keys with `start <= key < end`. On a storage host this takes constant time."""
    native_delete_range = getattr(store, "delete_range", None)
    if native_delete_range:
        native_delete_range(start, end)
    else:
        for key, _ in list(store.scan(start, end)):
            store.delete(key)


def prefetch(store: Store, keys: Iterable[bytes]) -> None:
    """Hint that these keys will be read soon.

    The store is free to ignore the hint and leave `keys` unread.
    """
    native_prefetch = getattr(store, "prefetch", None)
    if native_prefetch:
        native_prefetch(keys)


class OrderedMap:
    """A sorted in-memory byte map. `take_batch` returns the writes since its last call.

    >>> store = OrderedMap()
    >>> store.put(b"b", b"2"); store.put(b"a", b"1")
    >>> list(store.scan())
    [(b'a', b'1'), (b'b', b'2')]
    >>> store.take_batch()
    {b'b': b'2', b'a': b'1'}
    """

    __slots__ = ("_batch", "_keys", "_snapshots", "_unsorted", "_values", "size_bytes")

    def __init__(self, items: dict[bytes, bytes] | None = None) -> None:
        self._values: dict[bytes, bytes] = dict(items or {})
        self.size_bytes = sum(len(key) + len(value) for key, value in self._values.items())
        self._keys: SortedList[bytes] = SortedList()
        self._unsorted = dict.fromkeys(self._values)
        """The keys that `_keys` lacks until the next snapshot. Most nodes seldom need the order."""
        self._snapshots: list[ref[_Snapshot]] = []
        self._batch: Batch = {}

    def __len__(self) -> int:
        return len(self._values)

    @property
    def dirty(self) -> bool:
        """Whether writes are waiting for `take_batch`."""
        return bool(self._batch)

    @property
    def batch_bytes(self) -> int:
        return size_of(self._batch)

    def get(self, key: bytes) -> bytes | None:
        return self._values.get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        for key, _ in self.snapshot().scan(start, end):
            value = self._values.get(key)
            if value is not None:  # Otherwise it was deleted since the scan began.
                yield key, value

    def snapshot(self) -> Readable:
        if self._unsorted:
            self._keys.update(self._unsorted)
            self._unsorted.clear()
        view = _Snapshot(self._keys, self._values)
        # The weak reference removes itself from the list when the snapshot is freed.
        self._snapshots.append(ref(view, self._snapshots.remove))
        return view

    def put(self, key: bytes, value: bytes) -> None:
        old = self._values.get(key)
        if self._snapshots:
            self._preserve(key, old)
        if old is None:
            self._unsorted[key] = None
            self.size_bytes += len(key) + len(value)
        else:
            self.size_bytes += len(value) - len(old)
        self._values[key] = value
        self._batch[key] = value

    def delete(self, key: bytes) -> None:
        if key in self._values:
            if self._snapshots:
                self._preserve(key, self._values[key])
            value = self._values.pop(key)
            self.size_bytes -= len(key) + len(value)
            if key in self._unsorted:
                del self._unsorted[key]
            else:
                self._keys.remove(key)
            self._batch[key] = None

    def wipe(self) -> None:
        for key in sorted(self._values):
            self.delete(key)

    def take_batch(self) -> Batch:
        batch = self._batch
        self._batch = {}
        return batch

    def _preserve(self, key: bytes, old: bytes | None) -> None:
        for reference in tuple(self._snapshots):
            view = reference()
            if view is not None:
                view.preserve(key, old)


class _Snapshot:
    """An earlier state of an `OrderedMap`: its live items, and the old values of those that changed."""

    __slots__ = ("__weakref__", "_keys", "_old", "_old_keys", "_values")

    def __init__(self, keys: SortedList[bytes], values: dict[bytes, bytes]) -> None:
        self._keys = keys
        self._values = values
        self._old: Batch = {}
        self._old_keys: SortedList[bytes] = SortedList()

    def preserve(self, key: bytes, old: bytes | None) -> None:
        if key not in self._old:
            self._old[key] = old
            self._old_keys.add(key)

    def get(self, key: bytes) -> bytes | None:
        if key in self._old:
            return self._old[key]
        return self._values.get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        # In pages, because a write invalidates the iterators of a sorted list.
        while True:
            page = _page(self._keys, start, end)
            if self._old:
                # Include the keys that were deleted after the snapshot was taken.
                changed_keys = _page(self._old_keys, start, end)
                page = sorted({*page, *changed_keys})[:_PAGE_KEYS]
            for key in page:
                value = self.get(key)
                if value is not None:
                    yield key, value
            if len(page) < _PAGE_KEYS:
                return
            # This is the smallest possible key after the page.
            start = page[-1] + b"\0"


def _page(keys: SortedList[bytes], start: bytes, end: bytes | None) -> list[bytes]:
    return list(islice(keys.irange(start, end, inclusive=(True, False)), _PAGE_KEYS))


class DamagedStore(OrderedMap):
    """A `Store` that raises `Damaged` until it is wiped. From then on it is an ordinary map."""

    def __init__(self) -> None:
        super().__init__()
        self.damaged = True
        self._wiped = False

    @property
    def dirty(self) -> bool:
        return self._wiped or super().dirty

    def get(self, key: bytes) -> bytes | None:
        self._check()
        return super().get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        self._check()
        return super().scan(start, end)

    def snapshot(self) -> Readable:
        self._check()
        return super().snapshot()

    def put(self, key: bytes, value: bytes) -> None:
        self._check()
        super().put(key, value)

    def delete(self, key: bytes) -> None:
        self._check()
        super().delete(key)

    def wipe(self) -> None:
        if self.damaged:
            self._wiped = True
            self.damaged = False
        super().wipe()

    def take_wiped(self) -> bool:
        """Whether it was wiped since the last call."""
        wiped = self._wiped
        self._wiped = False
        return wiped

    def _check(self) -> None:
        if self.damaged:
            raise Damaged("the store is corrupt: a committed record cannot be read")


def size_of(batch: Batch) -> int:
    """Total bytes of the batch's keys and values."""
    size_bytes = 0
    for key, value in batch.items():
        size_bytes += len(key) if value is None else len(key) + len(value)
    return size_bytes


def prefix_end(prefix: bytes) -> bytes | None:
    """The exclusive upper bound for a `scan` of all keys with that prefix; None if unbounded.

    >>> prefix_end(b"obs:")
    b'obs;'
    """
    stripped = prefix.rstrip(b"\xff")
    if not stripped:
        return None
    return stripped[:-1] + bytes([stripped[-1] + 1])
