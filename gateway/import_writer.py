"""Writes imported readings straight to the storage tier. The file is their spool, and routes do not apply.

A reading takes `Observation.key` if that is free, as a live one does, so the two recognise each other.
Otherwise it takes its own key. A batch of one device is one MSETNX. If a key is taken, the batch reads what
is stored, leaves out what it finds, and tries again. Nothing is overwritten, so imports may run concurrently.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence

import msgspec

from gateway.imported import Import, ImportCounts, Imported, content_of, says_the_same
from gateway.large_observations import (
    Call,
    Manifest,
    Then,
    stored_observation,
    stored_value,
    write_chunks,
)
from gateway.messages import Answer
from gateway.registry import Registry
from gateway.retention.pages import Row
from gateway.retention.recording import Recorder
from gateway.retention.sweeper import Sweeper
from gateway.store_reader import DEADLINE_S, problem_of
from kv.client import Client, Reply
from kv.limits import INLINE_BYTES_MAX
from kv.operations import Command
from underlay.node import Address, Context

LANES = 4
"""Concurrent writes of one request. The client's other lanes stay free for live readings."""
BATCH_READINGS_MAX = 500
TRY_S = 4.0


class _Item(msgspec.Struct, frozen=True, gc=False):
    reading: Imported
    key: bytes
    value: bytes
    """The encoded observation, or its manifest."""


_Done = Callable[[Context, dict[bytes, _Item]], None]
"""Takes the new readings by their keys."""


class ImportWriter:
    """Stores or measures the readings of one request, and answers it once."""

    def __init__(
        self, client: Client[Context], registry: Registry, sweeper: Sweeper, sender: Address, request: Import
    ) -> None:
        self._client = client
        self._registry = registry
        self._sweeper = sweeper
        self._sender = sender
        self._request = request
        self._waiting = deque(_batches(request.readings))
        self._running = self._new = 0
        self._new_bytes = Counter[str]()
        self._problem = ""

    def run(self, ctx: Context) -> None:
        """Start further batches, or answer if none is left."""
        while self._waiting and self._running < LANES and not self._problem:
            self._running += 1
            items, recorder = self._waiting.popleft(), self._sweeper.recorder
            if self._request.measure:
                _Batch(self._call, recorder, items, self._on_measured).measure(ctx)
            else:
                _Batch(self._call, recorder, items, self._on_stored).store(ctx)
        if not self._running:
            counts = ImportCounts(self._new, len(self._request.readings) - self._new)
            body = dict(self._new_bytes) if self._request.measure else counts
            ctx.send(self._sender, Answer(self._request.token, body, self._problem))

    def _call(self, ctx: Context, command: Command, then: Then) -> None:
        def answered(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None or reply.outcome.failure:
                self._problem = problem_of(reply)
                self._on_stored(ctx, {})
            else:
                then(ctx, reply.outcome.value)

        self._client.call(ctx, command, answered, try_s=TRY_S, deadline_s=DEADLINE_S)

    def _on_measured(self, ctx: Context, new: dict[bytes, _Item]) -> None:
        for key, item in new.items():
            self._new_bytes[item.reading.observation.kind] += Row.of(key, item.value, stored_s=0).size_bytes
        self._running -= 1
        self.run(ctx)

    def _on_stored(self, ctx: Context, new: dict[bytes, _Item]) -> None:
        self._sweeper.on_stored(ctx)
        newest = {new[key].reading.observation.kind: key for key in sorted(new)}
        for key in newest.values():
            observation = new[key].reading.observation
            self._registry.found(observation, key, ctx.now, ctx.unix_now, len(observation.encode()))
        self._new += len(new)
        self._running -= 1
        self.run(ctx)


class _Batch:
    """Stores readings of one device."""

    def __init__(self, call: Call, recorder: Recorder, items: list[_Item], done: _Done) -> None:
        self._recorder = recorder
        self._call = call
        self._items = items
        self._done = done
        self._taken: dict[bytes, bytes] = {}
        """The values that were found in the store, by key."""

    def measure(self, ctx: Context) -> None:
        """Report what `store` would write."""
        self._look_up(ctx, lambda ctx: self._done(ctx, self._placed()))

    def store(self, ctx: Context) -> None:
        first = self._items[0]
        manifest = Manifest.parse(first.value)
        if manifest is None:
            self._write(ctx)
            return

        def announced(ctx: Context) -> None:
            write_chunks(
                ctx, self._call, manifest.chunk_keys(), first.reading.observation.payload, 0, self._write
            )

        self._recorder.announce_chunks(ctx, self._call, manifest, announced)

    def _write(self, ctx: Context) -> None:
        placed = self._placed()

        def on_written(ctx: Context, written: object) -> None:
            if written:
                self._done(ctx, placed)
            else:
                self._look_up(ctx, self._write)

        if placed:
            values = {key: item.value for key, item in placed.items()}
            self._call(ctx, self._recorder.insertion(ctx, values), on_written)
        else:
            self._done(ctx, placed)

    def _placed(self) -> dict[bytes, _Item]:
        """Choose a key for each reading that is not known to be stored."""
        placed: dict[bytes, _Item] = {}
        for item in self._items:
            occupant = placed[item.key].value if item.key in placed else self._taken.get(item.key)
            if occupant is None and not item.reading.copy and not self._has_alternate(item):
                placed[item.key] = item
            elif not _is_same(item, occupant) and not self._has_alternate(item):
                placed[item.reading.own_key()] = item
        return placed

    def _has_alternate(self, item: _Item) -> bool:
        """Whether an import or a live sender has stored the reading beside its usual key."""
        return bool(self._taken) and (
            item.reading.own_key() in self._taken
            or _is_same(item, self._taken.get(item.reading.observation.alternate_key()))
        )

    def _look_up(self, ctx: Context, then: Callable[[Context], None]) -> None:
        """Read all keys at which the readings may be stored."""
        self._read(ctx, [item.key for item in self._items], lambda ctx: self._read_alternates(ctx, then))

    def _read_alternates(self, ctx: Context, then: Callable[[Context], None]) -> None:
        self._items = [item for item in self._items if not _is_same(item, self._taken.get(item.key))]
        keys = [item.reading.own_key() for item in self._items]
        keys += [item.reading.observation.alternate_key() for item in self._items]
        self._read(ctx, keys, then)

    def _read(self, ctx: Context, keys: list[bytes], then: Callable[[Context], None]) -> None:
        def on_values(ctx: Context, values: object) -> None:
            assert isinstance(values, list | tuple)
            self._taken |= {key: value for key, value in zip(keys, values, strict=True) if value is not None}
            then(ctx)

        if keys:
            self._call(ctx, (b"MGET", *keys), on_values)
        else:
            then(ctx)


def _is_same(item: _Item, value: bytes | None) -> bool:
    """Whether a value at a key that live senders use too is this reading. Further copies are never there."""
    if value is None or item.reading.copy:
        return False
    if value == item.value:
        return True
    own = item.reading.observation
    if manifest := Manifest.parse(value):
        return (manifest.fingerprint, manifest.observation.t_event) == (own.fingerprint(), own.t_event)
    stored = stored_observation(value)
    return stored is not None and (content_of(stored) == content_of(own) or says_the_same(stored, own))


def _batches(readings: Sequence[Imported]) -> Iterator[list[_Item]]:
    """Cut where the device changes or a batch is full. A large observation is a batch of its own."""
    batch: list[_Item] = []
    device, size_bytes = "", 0
    for reading in readings:
        observation = reading.observation
        data = observation.encode()
        size_bytes += len(data)
        full = len(batch) == BATCH_READINGS_MAX or size_bytes > INLINE_BYTES_MAX
        if batch and (full or observation.id.device != device):
            yield batch
            batch, size_bytes = [], len(data)
        device = observation.id.device
        batch.append(_Item(reading, observation.key(), stored_value(data)))
    if batch:
        yield batch
