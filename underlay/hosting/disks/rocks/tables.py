"""RocksDB, through rocksdict: its settings, its errors and its iterators.

RocksDB's own write-ahead log is off, because it cannot tell a truncated file from a torn write. A write is
durable after `flush`, and `journal` covers it until then.

A *gap* is a long run of deleted keys, which scans jump over (`gaps`).
"""

from __future__ import annotations

import errno
import os
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from time import sleep
from typing import Any, ClassVar, cast
from weakref import WeakSet

import rocksdict

from underlay.hosting import descriptors
from underlay.hosting.disks.rocks.gaps import Gaps, Range
from underlay.hosting.disks.rocks.manifest import check_manifests
from underlay.hosting.disks.rocks.prefetch import Prefetcher
from underlay.hosting.disks.rocks.writeback import WRITE_BYTES, Writeback
from underlay.kernel.system import threads_named
from underlay.store import Batch, Damaged, size_of

CACHE_BYTES = 16 << 20
"""Size of the block cache. A read from the kernel's page cache costs less than growing into new memory."""
COMPACTION_NICENESS = 10
"""Beside a busy event loop, compaction still gets a tenth of a core, so it cannot starve."""
BUFFER_BYTES = 8192
"""Small writes are collected up to this size. One write to RocksDB costs much more than one further key."""
_BLOCK_BYTES = 4096
_RECORD_BYTES = 16
"""The overhead of one record in a table, in addition to its key and value."""
_REPLACED = "the store was replaced while it was being read"


class Tables:
    """An open database. Its methods raise OSError, or call `on_damage` and raise `Damaged`."""

    _open: ClassVar[set[Tables]] = set()

    def __init__(self, folder: Path, *, create: bool = False) -> None:
        self.on_damage: Callable[[Damaged], None] = lambda _: None
        self._cursors = WeakSet[Cursor]()
        self._compacts_itself = True
        self._folder = folder
        self._files_before_compaction: set[str] | None = None
        """None unless `compact` is running."""
        self._gaps = Gaps(self._neighbours)
        self._buffer: Batch = {}
        """Writes that RocksDB has not received yet, by their full keys."""
        self._buffered_bytes = 0
        check_manifests(folder)
        options = _options(create)
        try:
            # Without the column family, rocksdict takes its options from the folder.
            self._db: Any = rocksdict.Rdict(str(folder), options, {"default": options})
        except Exception as error:
            self._end_idle_threads()
            raise _translated(error) from None
        unlogged: Any = rocksdict.WriteOptions()
        unlogged.disable_wal = True
        self._db.set_write_options(unlogged)
        self.prefetcher = Prefetcher(cast("Any", self._db).get)
        self._writeback = Writeback(folder)
        self._open.add(self)
        _lower_compaction_priority()

    @property
    def size_bytes(self) -> int:
        """Size of the table files."""
        return int(self._db.property_int_value("rocksdb.live-sst-files-size"))

    @property
    def unfinished_bytes(self) -> int:
        """The disk space of the tables that a running `compact` has written, but not yet put to use."""
        before = self._files_before_compaction
        if before is None:
            return 0
        new = set(os.listdir(self._folder)) - before
        new -= {table["name"].lstrip("/") for table in self._db.live_files()}
        size_bytes = 0
        for name in sorted(new):
            if name.endswith(".sst"):
                with suppress(FileNotFoundError):
                    size_bytes += (self._folder / name).stat().st_blocks * 512
        return size_bytes

    @property
    def failures(self) -> int:
        """How many flushes and compactions have failed since the database was opened."""
        return int(self._db.property_int_value("rocksdb.background-errors"))

    @property
    def has_snapshots(self) -> bool:
        """Whether a reader may need values that were deleted since, so that a flush must keep them."""
        return bool(self._db.property_int_value("rocksdb.num-snapshots"))

    def get(self, key: bytes) -> bytes | None:
        if key in self._buffer:
            return self._buffer[key]
        lookup = self.prefetcher.take(key)
        if lookup is not None:
            prefetched = lookup.result()
            if key in prefetched:
                return prefetched[key]
        try:
            value: bytes | None = self._db.get(key)
        except Exception as error:
            raise self._failure(error) from None
        return value

    def cursor(self, end: bytes, *, fill_cache: bool = True, lookups: bool = False) -> Cursor:
        """Return a cursor over a snapshot of all keys before `end`. Set `lookups` to use `Cursor.get`."""
        self.drain()
        options: Any = rocksdict.ReadOptions()
        options.fill_cache(fill_cache)
        options.set_iterate_upper_bound(end)
        options.set_background_purge_on_iterator_cleanup(True)
        cursor = Cursor(self._db.iter(options), end, self._gaps.bounds, self._failure)
        cursor.snapshot = self._db.snapshot() if lookups else None
        self._cursors.add(cursor)
        return cursor

    def write_buffered(self, ranges: Sequence[Range], prefix: bytes, batch: Batch) -> None:
        """Like `write`, but flushes and compactions may miss it until the next `write` or `drain`."""
        size_bytes = size_of(batch)
        if ranges or self._buffered_bytes + size_bytes > BUFFER_BYTES:
            self.write(ranges, prefix, batch)
            return
        self._buffered_bytes += size_bytes
        for key, value in batch.items():
            self._buffer[prefix + key] = value

    def drain(self) -> None:
        """Pass the buffered writes to RocksDB."""
        if self._buffer:
            batch, self._buffer = self._buffer, {}
            self._buffered_bytes = 0
            self.write((), b"", batch)

    def write(self, ranges: Sequence[Range], prefix: bytes, batch: Batch) -> None:
        """Delete the ranges, then apply the batch with `prefix` before each key."""
        self.drain()
        writes = rocksdict.WriteBatch(raw_mode=True)
        for start, end in ranges:
            writes.delete_range(start, end)
            self.prefetcher.forget_all()
        self.prefetcher.forget(map(prefix.__add__, batch))
        added = []
        deleted = []
        put = writes.put
        for key in sorted(batch):
            value = batch[key]
            stored_key = prefix + key
            if value is None:
                writes.delete(stored_key)
                deleted.append(stored_key)
            else:
                put(stored_key, value)
                added.append(stored_key)
        try:
            self._db.write(writes)
            self._gaps.update(ranges, added, deleted)
        except Exception as error:
            raise self._failure(error) from None

    def flush(self) -> None:
        """Make every `write` durable. Another thread may call this, so it does not call `on_damage`."""
        try:
            self._db.flush(True)
        except Exception as error:
            raise _translated(error) from None

    def compact(self) -> None:
        """Free the space of deleted data now. RocksDB by itself waits for hundreds of megabytes."""
        self._files_before_compaction = set(os.listdir(self._folder))
        try:
            self._db.compact_range(None, None)
        finally:
            self._files_before_compaction = None

    def allow_own_compactions(self, allowed: bool) -> None:
        """Turn automatic compactions on or off. RocksDB starts them without checking for free space."""
        if allowed != self._compacts_itself:
            self._compacts_itself = allowed
            disabled = "false" if allowed else "true"
            with suppress(Exception):  # On a full disk it applies the option, but cannot save it.
                self._db.set_options({"disable_auto_compactions": disabled})

    def holds_less_than(self, limit_bytes: float) -> bool:
        """Whether the live data is smaller than `limit_bytes`.

        This reads up to that many bytes, so call it from a background thread.
        """
        options: Any = rocksdict.ReadOptions()
        options.fill_cache(False)
        iterator = self._db.iter(options)
        try:
            iterator.seek_to_first()
            while iterator.valid() and limit_bytes > 0:
                limit_bytes -= len(iterator.key()) + len(iterator.value()) + _RECORD_BYTES
                iterator.next()
            iterator.status()
        except Exception as error:
            raise _translated(error) from None
        finally:
            iterator = None  # An exception keeps this frame, and an iterator must not outlive `close`.
        return limit_bytes > 0

    def close(self) -> None:
        self.prefetcher.close()
        for cursor in self._cursors:
            cursor.close()
        with suppress(Exception):  # Closing flushes. If that fails, the journal still has the commits.
            self._db.close()
        self._db = None
        self._writeback.close()
        self._open.discard(self)
        self._end_idle_threads()

    def _neighbours(self, key: bytes, within: Range) -> tuple[bytes | None, bytes | None]:
        """Implements `gaps.Neighbours`."""
        start, end = within
        options: Any = rocksdict.ReadOptions()
        options.set_iterate_upper_bound(end)
        iterator = self._db.iter(options)

        def find(target: bytes, *, backwards: bool = False) -> bytes | None:
            if backwards:
                iterator.seek_for_prev(target)
            else:
                iterator.seek(target)
            iterator.status()
            return iterator.key() if iterator.valid() else None

        try:
            # rocksdict cannot set a lower bound, so seek backwards only if the range has a key to stop at.
            first = find(start)
            if first is None or first > key:
                return None, first
            return find(key, backwards=True), find(key)
        finally:
            iterator = None  # An exception keeps this frame, and an iterator must not outlive `close`.

    def _end_idle_threads(self) -> None:
        """Stop RocksDB's background threads if no database is open.

        Otherwise a process that is forked later would wait for threads that it does not have.
        """
        if not self._open:
            pools = rocksdict.Env()
            pools.set_low_priority_background_threads(0)
            pools.set_high_priority_background_threads(0)
            while any(threads_named("rocksdb:")):
                sleep(0.001)

    def _failure(self, error: Exception) -> Exception:
        failure = _translated(error)
        if isinstance(failure, Damaged):
            self.on_damage(failure)
        return failure


class Cursor:
    """Reads a snapshot of the database.

    All its scans share one iterator, because an iterator of a rocksdict snapshot sees later writes.
    """

    def __init__(
        self, iterator: Any, end: bytes, gaps: list[bytes], failure: Callable[[Exception], Exception]
    ) -> None:
        self._iterator = iterator
        self._end = end
        self._gaps = gaps
        self._failure = failure
        self._at: bytes | None = None
        self._next_gap = end
        self.snapshot: Any = None

    def get(self, key: bytes) -> bytes | None:
        """Look up one key.

        Unlike a seek, a lookup uses the Bloom filters and does not step over deletions.
        """
        if self.snapshot is None:
            raise Damaged(_REPLACED)
        try:
            value: bytes = self.snapshot[key]
        except Exception as error:
            if str(error) == "key not found":
                return None
            raise self._failure(error) from None
        return value

    def scan(self, start: bytes, end: bytes, prefix_bytes: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the items of a range, without the first `prefix_bytes` of each key."""
        key = self._seek(start)
        while key < end:
            yield key[prefix_bytes:], self._iterator.value()
            # Step forward, unless another scan has moved the iterator, or a gap of deleted keys begins here.
            if self._at is key and key < self._next_gap:
                self._iterator.next()
                key = self._key()
            else:
                key = self._seek(key + b"\0")  # the smallest possible key after it

    def close(self) -> None:
        self._iterator = self._at = self.snapshot = None

    def _seek(self, start: bytes) -> bytes:
        if self._iterator is None:
            raise Damaged(_REPLACED)
        gaps = self._gaps
        index = bisect_left(gaps, start)
        in_gap = index % 2 == 1  # See `gaps`.
        if in_gap:
            start = gaps[index]  # Jump to the gap's end.
            index += 1
        if start >= self._end:
            return self._end
        self._next_gap = gaps[index] if index < len(gaps) else self._end
        self._iterator.seek(start)
        return self._key()

    def _key(self) -> bytes:
        """The iterator's key, or the upper bound at the end. An iterator also ends at a damaged block."""
        if self._iterator.valid():
            key: bytes = self._iterator.key()
            self._at = key
            return key
        self._at = None
        try:
            self._iterator.status()
        except Exception as error:
            raise self._failure(error) from None
        return self._end


def _lower_compaction_priority() -> None:
    """Lower the priority of compaction threads. RocksDB itself can set only the lowest priority."""
    for thread in threads_named("rocksdb:low"):
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, thread, os.nice(0) + COMPACTION_NICENESS)


def _translated(error: Exception) -> Exception:
    """Convert a rocksdict error, a plain Exception with RocksDB's status text, to OSError or `Damaged`."""
    text = str(error)
    if type(error) is not Exception:
        return error
    if "No space left" in text:
        return OSError(errno.ENOSPC, text)
    if "Too many open files" in text or "Permission denied" in text:
        return OSError(text)  # RocksDB calls any table that it cannot open corrupt.
    file_is_missing = "No such file" in text or "does not exist" in text
    if text.startswith("Corruption") or file_is_missing:
        return Damaged(f"the store is corrupt: {text}")
    return OSError(text)


def _options(create: bool) -> rocksdict.Options:
    blocks = rocksdict.BlockBasedOptions()
    blocks.set_block_cache(rocksdict.Cache.new_hyper_clock_cache(CACHE_BYTES, _BLOCK_BYTES))
    blocks.set_format_version(6)  # The first with a checksum of the footer.
    blocks.set_bloom_filter(10, False)
    blocks.set_block_size(_BLOCK_BYTES)

    options = rocksdict.Options(raw_mode=True)
    options.create_if_missing(create)
    options.set_block_based_table_factory(blocks)
    # The last level has most of the data, and the others are rewritten most often.
    options.set_compression_type(rocksdict.DBCompressionType.none())
    options.set_bottommost_compression_type(rocksdict.DBCompressionType.lz4())
    options.set_level_zero_file_num_compaction_trigger(8)  # Each time, up to 256 MiB are rewritten.
    options.set_write_buffer_size(48 << 20)
    options.set_max_write_buffer_number(4)
    options.set_memtable_whole_key_filtering(True)
    options.set_memtable_prefix_bloom_ratio(0.02)
    options.set_target_file_size_base(16 << 20)
    # Compact a table in which 8,000 of 8,192 consecutive entries are deletions.
    options.add_compact_on_deletion_collector_factory(8192, 8000, 0.0)
    # A write stall would stop the event loop. If compaction lags, reads get slower instead.
    options.set_level_zero_slowdown_writes_trigger(200)
    options.set_level_zero_stop_writes_trigger(250)
    options.set_writable_file_max_buffer_size(WRITE_BYTES)
    options.set_avoid_unnecessary_blocking_io(True)
    # Each open table keeps its index and Bloom filter in memory, a few bytes a key.
    options.set_max_open_files(min(500, descriptors.tables_max()))
    options.set_max_file_opening_threads(1)
    options.set_manifest_preallocation_size(0)
    options.set_max_total_wal_size(4096)  # Limits the space that is reserved for the unused log.
    options.set_max_manifest_file_size(8 << 20)
    options.set_max_log_file_size(1 << 20)
    options.set_keep_log_file_num(2)
    options.set_stats_dump_period_sec(0)
    return options
