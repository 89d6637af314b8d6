"""The scripts that store imported rows and blocks. They may run concurrently.

A reading is stored either *loose*, at its own key, or *packed*, as a row of a block
(`gateway.storage.series`). A large observation is stored in chunks, with a *manifest* at its key. A `Script`
yields a command and receives the store's reply (`gateway.storage.script`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby

from edge.observation import Observation
from gateway.delivery.device_write import DeviceWrite, TooManyBlocks, staged
from gateway.imports.server.planning import BATCH_READINGS_MAX, Item, batches, compare_columns, plan_rows
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.import_records.catalogue import read_status
from gateway.storage.import_records.readings import Import, ImportCounts, Imported, ImportUndone, OnNewest
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.large_observations import Manifest, chunk_of
from gateway.storage.retention import claims
from gateway.storage.retention.pages import Row
from gateway.storage.retention.recording import Recorder
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.block import Block, reading_mask
from gateway.storage.series.codec import decode_block
from gateway.storage.series.editing import REPLACED_BLOCKS_MAX
from gateway.storage.series.reader import SeriesReader
from underlay.node import Context


class ImportScripts:
    """Stores or measures the readings of one request. Its scripts raise `ImportUndone` and `DamagedBlock`."""

    def __init__(
        self, ctx: Context, recorder: Recorder, request: Import, on_newest: OnNewest, *, pack: bool
    ) -> None:
        self._ctx = ctx
        self._recorder = recorder
        self._request = request
        self._on_newest = on_newest
        self._pack = pack
        self._received = Counter[str]()
        self._new = Counter[str]()
        self._new_bytes = Counter[str]()

    def __iter__(self) -> Iterator[Script[None]]:
        """A script for each block, or for each device's rows."""
        readings = self._request.readings
        if isinstance(readings, dict):
            for key, value in readings.items():
                block = decode_block(key, value)
                self._received[block.kind] += int(reading_mask(block.shape).sum())
                yield self._store_block(block)
        else:
            self._received.update(
                reading.observation.kind for reading in readings if reading.observation.payload != GAP_PAYLOAD
            )
            for _, rows in groupby(readings, lambda reading: reading.observation.id.device):
                yield self._store_rows(list(rows))

    def outcome(self) -> ImportCounts | dict[str, int]:
        if self._request.measure:
            return dict(self._new_bytes)
        new = self._new.total() - self._new[REMAINDER_KIND]
        received = self._received.total() - self._received[REMAINDER_KIND]
        return ImportCounts(new=new, known=received - new)

    def _store_block(self, block: Block) -> Script[None]:
        while block:
            count = yield from self._try_block(block)
            block = block.take(slice(count, None))

    def _try_block(self, block: Block) -> Script[int]:
        """Store the first rows, and return their number. It is 0 if another writer was faster."""
        reader = SeriesReader()
        first_key = block.key(0)
        after_last_key = block.key(-1) + b"\xff"  # also after the keys that add a suffix to it
        page = yield from reader.page(first_key, after_last_key, limit=REPLACED_BLOCKS_MAX)
        end = page.end
        if page.loose:  # columns can only be compared up to the instant of the first loose key
            end = min(page.loose)[: len(first_key)]
            # If less than a batch precedes that key, store a whole batch row by row instead.
            if block.position(end) < BATCH_READINGS_MAX:
                block = block.take(slice(BATCH_READINGS_MAX))
                yield from self._store_rows(map(Imported, block.observations()))
                return len(block)
        block = block.between(first_key, end)
        known, is_new, needs_row = compare_columns(block, list(page.blocks()))
        # Without packing, the new readings are stored row by row too.
        if not self._pack and not self._request.measure:
            needs_row |= is_new
        new = block.take(is_new & ~needs_row)
        if not self._request.measure and (new or known):
            write = self._new_write(block.device, reader)
            write.add_new_rows(new)
            write.add_known_rows(known)
            if not (yield from self._commit(write)):
                return 0
        if new:
            self._count_columns(new)
        yield from self._store_rows(map(Imported, block.take(needs_row).observations()))
        return len(block)

    def _store_rows(self, readings: Iterable[Imported]) -> Script[None]:
        for batch in batches(readings, replaces=self._request.replaces):
            waiting = [batch]
            while waiting:
                items = waiting.pop()
                try:
                    if not (yield from self._try_batch(items)):
                        waiting.append(items)
                except TooManyBlocks:
                    # Halve the batch. The first half is added last, so it is tried first.
                    middle = len(items) // 2
                    waiting.append(items[middle:])
                    waiting.append(items[:middle])

    def _try_batch(self, items: list[Item]) -> Script[bool]:
        """Try to store or measure a batch. Return False if the attempt must be repeated."""
        first = items[0].reading.observation
        revision = yield (b"BH.REVISION", items[0].key), ROUTE_BY_KEY
        write = self._new_write(first.id.device, SeriesReader(revision))
        new, known = yield from plan_rows(write, items, pack=self._pack)
        if not self._request.measure:
            # A large observation is alone in its batch. Upload any missing chunks first, and then try again.
            manifest = Manifest.parse(items[0].value)
            if manifest:
                chunk_keys = manifest.chunk_keys()
                write.use_chunks(chunk_keys[0])
                stored_chunks = yield (b"EXISTS", *chunk_keys), ROUTE_BY_KEY
                if stored_chunks < len(chunk_keys):
                    yield from self._upload(write, revision, first, manifest)
                    return False
            yield from write.add({key: item.value for key, item in new.items()}, known, pack=self._pack)
            if not (yield from self._commit(write)):
                return False
        self._count_rows(new)
        return True

    def _upload(
        self, write: DeviceWrite, revision: int, observation: Observation, manifest: Manifest
    ) -> Script[None]:
        """Write the chunks of a large observation.

        Each write is fenced, so it fails if an undo has begun. Nothing would delete a chunk written after
        that.
        """
        if self._request.import_id:
            claim = claims.upload_claim(self._request.import_id, manifest, self._ctx.rng)
            write.commands.append(self._recorder.insertion(self._ctx, {}, [claim]))
            if not (yield from self._commit(write)):
                return
        yield from self._recorder.announcement(self._ctx, manifest)
        device = observation.id.device
        for number, key in enumerate(manifest.chunk_keys()):
            commands = yield from staged(key, chunk_of(observation.payload, number))
            while not (
                yield claims.fenced_write(device, revision, commands, [], stops_undo=False), ROUTE_BY_KEY
            ):
                revision = yield (b"BH.REVISION", key), ROUTE_BY_KEY
                yield from self._check_status()

    def _new_write(self, device: str, reader: SeriesReader) -> DeviceWrite:
        return DeviceWrite(self._ctx, self._recorder, device, reader, self._request.import_id)

    def _commit(self, write: DeviceWrite) -> Script[bool]:
        yield from self._check_status()
        return (yield from write.commit())

    def _check_status(self) -> Script[None]:
        """Raise ImportUndone unless the import still accepts readings.

        Call this after reading a write's revision. An undo that begins later then makes the write fail.
        """
        if self._request.import_id:
            status = yield from read_status(self._request.import_id)
            if status is None or not status.accepts_readings:
                raise ImportUndone

    def _count_columns(self, new: Block) -> None:
        if self._request.measure:
            self._new_bytes[new.kind] += int(new.sizes_bytes().sum())
            return
        new = new.take(reading_mask(new.shape))
        if not new:
            return
        self._new[new.kind] += len(new)
        (newest,) = new.take(slice(-1, None)).observations()
        self._on_newest(self._ctx, newest.key(), newest)

    def _count_rows(self, new: dict[bytes, Item]) -> None:
        newest = {}
        for key in sorted(new):
            kind = new[key].reading.observation.kind
            if self._request.measure:
                self._new_bytes[kind] += Row.of(key, new[key].value, stored_s=0).size_bytes
            elif new[key].reading.observation.payload != GAP_PAYLOAD:
                self._new[kind] += 1
                newest[kind] = key
        for key in newest.values():
            self._on_newest(self._ctx, key, new[key].reading.observation)
