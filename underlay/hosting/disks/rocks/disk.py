"""Commits, checkpoints and recovery of a storage host's stores. This is version 2 of the stored format.

A commit appends one record to the `journal` and then writes to RocksDB's memory. When a segment is full, a
thread flushes RocksDB and deletes the segment. A start replays the remaining segments and reads nothing else.

Damage anywhere makes all stores of the host damaged, because they share files. The files stay until a node
commits a `wipe`.

A *checkpoint* is a flush of RocksDB together with the deletion of the flushed segments. The *room* is the
free space that nodes may use: it excludes what the next flush and a compaction need.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import islice
from math import inf
from pathlib import Path
from time import monotonic

import msgspec

from underlay.hosting.disks import store_log
from underlay.hosting.disks.log_file import ALLOCATED_BYTES, free_bytes
from underlay.hosting.disks.rocks import folder
from underlay.hosting.disks.rocks.garbage import Garbage
from underlay.hosting.disks.rocks.journal import CommitJournal, create_segment, segments
from underlay.hosting.disks.rocks.reclaiming import SHORT_BYTES, Deletions, compact_if_it_fits
from underlay.hosting.disks.rocks.reserve import ReserveFile
from underlay.hosting.disks.rocks.store import RocksStore, Writes, prefix_of
from underlay.hosting.disks.rocks.tables import Tables
from underlay.hosting.disks.rocks.unflushed import UnflushedValues
from underlay.store import Damaged, Readable
from underlay.support.files import sync_path

SEGMENT_BYTES = 32 << 20
"""Journal bytes between checkpoints. More means less compaction, more memory and a slower start."""
RANGES_MAX = 256
"""Deleted ranges between checkpoints. RocksDB sorts all that are in memory again after each new one."""
COMPACTION_BYTES = 1 << 30
"""The most free space that is reserved for compaction: twice the usual input of the largest one."""
RECLAIM_S = 2.0
"""On a nearly full disk, deletions start a checkpoint and a compaction at most this often."""
RETRY_FACTOR = 10
"""Delay the retry of a postponed compaction further, by this multiple of the attempt's duration."""
MEASURED_S = 0.1
"""Free space is measured again after this long."""
COPIED_KEYS = 256
"""Keys per write of a migration."""

# The disk keeps its own records under the empty node name.
_METADATA_PREFIX = prefix_of("")
_FIRST_SEGMENT = b"first segment"
_HEALTH = b"health"
# Names in the store's folder.
_TABLES = "tables"
_DAMAGE_MARK = "damaged"

_LOST = "the store is corrupt: a committed record cannot be read"

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Writes]).decode


class _Health(msgspec.Struct, frozen=True):
    """Which nodes lost their data to damage and have not wiped their store since."""

    damaged: dict[str, bool] = {}
    others_damaged: bool = False

    def is_damaged(self, node: str) -> bool:
        return self.damaged.get(node, self.others_damaged)


class RocksDisk:
    """A `disks.DeviceDisk`. It creates the folder `path`, or migrates the version 1 log that is there."""

    def __init__(self, path: Path, nodes: Collection[str] = ()) -> None:
        self.torn = False
        self._path = path
        self._nodes = nodes
        self._stores: dict[str, RocksStore] = {}
        self._tables: Tables | None = None
        self._journal: CommitJournal | None = None
        self._health = _Health()
        self._damage = ""
        """Why the files are unusable, if they are."""
        self._thread = ThreadPoolExecutor(1, "checkpoint")
        self._checkpoint: Future[None] | None = None
        self._flushing_bytes = 0
        """Size of the segments before the last one that are not in a table yet."""
        self._unflushed = UnflushedValues()
        self._ranges_since_checkpoint = 0
        self._deletions = Deletions()
        self._retry_at_s = inf
        """When to retry a postponed compaction.

        The retry cannot wait for a deletion, because none may come.
        """
        self._reclaimed_s = -inf
        self._room_bytes = inf
        self._measured_s = -inf
        try:
            if not path.is_dir():
                self._migrate()
            self._open()
        except Damaged as damage:
            self._close_files()
            self._lose_all(damage)
        except BaseException:
            self.close()
            raise

    @property
    def dirty(self) -> bool:
        return bool(self.dirty_stores())

    def dirty_stores(self) -> list[RocksStore]:
        return [store for store in self._stores.values() if store.dirty]

    @property
    def room_bytes(self) -> float:
        # Commits also call this, but there are none while nodes refuse writes for lack of space.
        self._maintain()
        return self._room_bytes

    def store(self, node: str) -> RocksStore:
        if node not in self._stores:
            if self._damage:
                store = RocksStore(node, tables=None, damage=self._damage)
            elif self._health.is_damaged(node):
                store = RocksStore(node, self._tables, damage=_LOST)
            else:
                store = RocksStore(node, self._tables, damage="")
            self._stores[node] = store
        return self._stores[node]

    def commit(self) -> None:
        dirty = {node: store for node, store in self._stores.items() if store.dirty}
        if not dirty:
            return
        if self._damage:
            self._start_afresh()
        assert self._tables is not None
        assert self._journal is not None
        record = [store.take_writes() for store in dirty.values()]
        # A damaged store takes writes only after a wipe, so this commit makes it healthy.
        if any(map(self._health.is_damaged, dirty)):
            record.append(self._heal(dirty))
        payload = _encode(record)
        self._journal.append(payload)
        # The payload needs space in the journal, in a table, and in the reserve for compaction.
        self._room_bytes -= 3 * len(payload)
        self._garbage.written(len(payload))
        try:
            self._apply(self._tables, record)
        except Damaged as damage:  # A compaction found it. The nodes learn of it at their next call.
            self._on_damage(damage)
        self._maintain()

    def close(self) -> None:
        self._close_files()
        self._thread.shutdown()

    def _open(self) -> None:
        if (self._path / _DAMAGE_MARK).exists():
            raise Damaged(_LOST)
        tables = self._tables = Tables(self._path / _TABLES)
        self._garbage = Garbage(tables.get, monotonic())
        self._unflushed = UnflushedValues()
        self._reserve = ReserveFile(self._path)
        first_segment = int(_read_metadata(tables, _FIRST_SEGMENT))
        self._journal = CommitJournal(
            self._path, first_segment, lambda payload: self._apply(tables, _decode(payload))
        )
        tables.drain()
        self._health = msgspec.msgpack.decode(_read_metadata(tables, _HEALTH), type=_Health)
        self.torn |= self._journal.torn
        tables.on_damage = self._on_damage
        if self._journal.segment > first_segment:  # Otherwise repeated crashes would make each start slower.
            self._flushing_bytes = sum(path.stat().st_size for path in segments(self._path)[:-1])
            # A flush that does not fit would end the process at every start.
            if self._make_space_for_flush(tables, self._spare_bytes(self._journal)):
                self._begin_checkpoint(tables, self._journal)

    def _migrate(self) -> None:
        """Copy the version 1 log. A missing one reads as empty."""
        with closing(store_log.Disk(self._path)) as old:
            intact = old.intact_stores()
        if old.damaged and not intact:
            raise Damaged(_LOST)
        self.torn = old.torn
        health = _Health(damaged=dict.fromkeys(intact, False), others_damaged=old.damaged)
        folder.replace(self._path, partial(_build, intact, health))

    def _apply(self, tables: Tables, record: list[Writes]) -> None:
        for ranges, prefix, batch in record:
            deleted = [key for key, value in batch.items() if value is None]
            self._garbage.deleting(prefix, deleted, ranges=bool(ranges))
            # Deletions are measured only on a nearly full disk. Infinity means an unknown size.
            if self._room_bytes < SHORT_BYTES:
                self._deletions.measure(tables, ranges, [prefix + key for key in deleted])
            elif ranges or deleted:
                self._deletions.size_bytes = inf
            tables.write_buffered(ranges, prefix, batch)
            self._unflushed.record(prefix, batch)
            self._ranges_since_checkpoint += len(ranges)

    def _maintain(self) -> None:
        """Measure the room, and finish or begin a checkpoint, when these are due."""
        tables = self._tables
        journal = self._journal
        now_s = monotonic()
        if self._damage or tables is None or journal is None:
            return
        segment_is_full = (
            journal.segment_bytes >= SEGMENT_BYTES or self._ranges_since_checkpoint >= RANGES_MAX
        )
        if not segment_is_full and now_s < self._measured_s + MEASURED_S:
            return
        spare_bytes = self._spare_bytes(journal)
        stored_bytes = tables.size_bytes + journal.segment_bytes + self._flushing_bytes
        reserved_bytes = min(stored_bytes, COMPACTION_BYTES)
        if spare_bytes < 2 * COMPACTION_BYTES:  # With more, it is not worth listing the files.
            # What a running compaction has written is already missing from the free space.
            reserved_bytes = max(0, reserved_bytes - tables.unfinished_bytes)
        self._room_bytes = spare_bytes - reserved_bytes
        self._measured_s = now_s
        disk_is_nearly_full = self._room_bytes < SHORT_BYTES
        tables.allow_own_compactions(not disk_is_nearly_full)
        reclaim = self._garbage.due(now_s, stored_bytes)
        if disk_is_nearly_full and now_s > self._reclaimed_s + RECLAIM_S:
            reclaim = reclaim or self._deletions.are_worth_compacting(stored_bytes)
        try:
            if self._checkpoint is not None:
                if not self._checkpoint.done():
                    return
                self._checkpoint.result()  # Raises the thread's error.
                self._checkpoint = None
            self._reserve.adjust(stored_bytes, self._room_bytes)
            checkpoint_is_due = segment_is_full or reclaim
            if checkpoint_is_due and self._make_space_for_flush(tables, spare_bytes):
                self._flushing_bytes += journal.segment_bytes
                journal.rotate()
                self._begin_checkpoint(tables, journal, compact=reclaim)
            elif now_s >= self._retry_at_s:
                tables.drain()
                self._checkpoint = self._thread.submit(self._compact, tables)
        except Damaged as damage:
            self._on_damage(damage)

    def _spare_bytes(self, journal: CommitJournal) -> float:
        """The free space that remains if the next flush writes as much as the journal has."""
        unflushed_bytes = journal.segment_bytes + self._flushing_bytes
        return free_bytes(str(self._path)) + self._reserve.size_bytes - unflushed_bytes - 2 * ALLOCATED_BYTES

    def _make_space_for_flush(self, tables: Tables, spare_bytes: float) -> bool:
        """Return whether a flush fits. Release the reserve file if the flush needs it."""
        if spare_bytes <= self._reserve.size_bytes and not tables.has_snapshots:
            # Only a flush ends a shortage, so it may use half of the margin. The new segment takes the rest.
            spare_bytes += ALLOCATED_BYTES + self._unflushed.obsolete_bytes
        if 0 < spare_bytes <= self._reserve.size_bytes:
            self._reserve.release()
        return spare_bytes > 0

    def _begin_checkpoint(self, tables: Tables, journal: CommitJournal, *, compact: bool = False) -> None:
        first_segment = journal.segment

        def finish() -> None:
            tables.flush()
            self._flushing_bytes = 0
            journal.discard_before(first_segment)
            if compact:
                self._compact(tables)

        # RocksDB flushes in order, so this record is durable only if all earlier writes are.
        tables.write((), _METADATA_PREFIX, {_FIRST_SEGMENT: b"%d" % first_segment})
        self._ranges_since_checkpoint = 0
        self._unflushed = UnflushedValues()
        if compact:
            self._deletions.size_bytes = 0
            self._reclaimed_s = monotonic()
            self._garbage.collected()
        self._checkpoint = self._thread.submit(finish)

    def _compact(self, tables: Tables) -> None:
        """Compact the tables, or schedule a retry. Runs in the checkpoint thread."""
        began_s = monotonic()
        hosts_folder = self._path.parent.parent
        if compact_if_it_fits(tables, hosts_folder, partial(free_bytes, str(self._path)), self._reserve):
            self._retry_at_s = inf
        else:
            self._retry_at_s = monotonic() + RECLAIM_S + RETRY_FACTOR * (monotonic() - began_s)

    def _on_damage(self, damage: Damaged) -> None:
        if not self._damage:
            # Remember the damage: the next start would not read that block.
            (self._path / _DAMAGE_MARK).touch()
            sync_path(self._path)
            self._lose_all(damage)

    def _lose_all(self, damage: Damaged) -> None:
        self._damage = str(damage)
        for store in self._stores.values():
            store.tables = None
            store.damage = self._damage
            store.take_writes()

    def _start_afresh(self) -> None:
        self._close_files()
        folder.replace(self._path, partial(_build, {}, _Health(others_damaged=True)), damaged=True)
        self._damage = ""
        self._open()
        for store in self._stores.values():
            store.tables = self._tables

    def _heal(self, wiped: Collection[str]) -> Writes:
        """Mark the `wiped` nodes as healthy, and return the write that stores this."""
        before = self._health
        damaged = {node: before.is_damaged(node) for node in (*before.damaged, *self._nodes)}
        for node in wiped:
            damaged[node] = False
        # If all nodes are known, each now has an entry, and nodes that are added later start healthy.
        others_damaged = before.others_damaged and not self._nodes
        self._health = _Health(damaged, others_damaged)
        return [], _METADATA_PREFIX, {_HEALTH: _encode(self._health)}

    def _close_files(self) -> None:
        if self._checkpoint is not None:
            self._checkpoint.exception()  # Waits. After a failure the journal still has the commits.
        if self._journal is not None:
            self._journal.close()
        if self._tables is not None:
            self._tables.close()
        self._tables = self._journal = self._checkpoint = None
        self._flushing_bytes = 0


def _read_metadata(tables: Tables, key: bytes) -> bytes:
    value = tables.get(_METADATA_PREFIX + key)
    if value is None:
        raise Damaged(_LOST)
    return value


def _build(stores: Mapping[str, Readable], health: _Health, path: Path) -> None:
    """Durably fill an empty folder."""
    with closing(Tables(path / _TABLES, create=True)) as tables:
        for node, store in stores.items():
            items = store.scan()
            while piece := list(islice(items, COPIED_KEYS)):
                tables.write((), prefix_of(node), dict(piece))
        tables.write((), _METADATA_PREFIX, {_FIRST_SEGMENT: b"1", _HEALTH: _encode(health)})
        tables.flush()
    create_segment(path, 1).close()
