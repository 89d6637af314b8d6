"""The storage tier as a destination. A stored observation is never overwritten.

A batch of one device is one MSETNX, since all its keys are in one slot. If a key exists, the observations are
written one by one: the same reading there is a retry or an import; another sends the new observation to its
alternate key. A write with an unknown outcome can therefore be repeated; `kv.client` decides when and where.
A large observation is a batch of its own; see `gateway.large_observations`.

Undoing an import must not remove what also came live; see `gateway.retention.claims`. That costs a batch
one read if it is current and later than all imports of its device, and otherwise a few.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from edge.observation import DEAD_LETTERS, Observation, ObservationId, alternate_key
from gateway.delivery.device_queue import Entry
from gateway.delivery.writer import Finish
from gateway.identity import live_keys, repeats
from gateway.large_observations import (
    WHOLE_BYTES_MAX,
    Call,
    Manifest,
    Then,
    TransferQueue,
    stored_fingerprint,
    stored_observation,
    try_s_of,
    write_chunks,
)
from gateway.retention.claims import clear_old_marks, make_permanent
from gateway.retention.recording import Recorder
from gateway.series_ends import time_ms
from gateway.store_script import Script, call_script, is_vacant, read_existing
from kv.client import Client, Reply
from kv.operations import Command
from underlay.node import Context

CURRENT_S = 60.0
"""A reading dated within this time of now is not looked for at other keys if its usual one is free."""

Placed = Callable[[Context, Entry, bytes, bytes], None]
"""Takes an entry, its encoded observation, and the key at which that is stored."""
_Done = Callable[[Context, list[bytes]], None]
"""Takes the keys of a batch."""
_Items = list[tuple[bytes, bytes]]
"""Observations or manifests of one device, with their usual keys."""
_NewWrite = Callable[[_Items, _Done], "_BatchWrite"]
_FIELDS: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(
    tuple[ObservationId, str, float, float, memoryview]
)
"""Decodes an observation's fields without copying its payload."""


class StoreDestination:
    """Writes batches; `placed` is called for each observation in the handler that finishes its batch."""

    def __init__(
        self, client: Client[Context], recorder: Recorder, placed: Placed, *, takes_imports: bool
    ) -> None:
        self._takes_imports = takes_imports
        self._recorder = recorder
        self._client = client
        self._placed = placed
        self._transfers = TransferQueue()

    def write(self, ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
        """A `gateway.delivery.writer.Write`."""
        large = len(data[0]) > WHOLE_BYTES_MAX

        def done(ctx: Context, keys: list[bytes]) -> None:
            if large:
                self._transfers.release(ctx)
            for entry, value, key in zip(batch, data, keys, strict=True):
                self._placed(ctx, entry, value, key)
            finish(ctx, "written", "")

        def failed(ctx: Context, reply: Reply) -> None:
            if large:
                self._transfers.release(ctx)
            if reply.outcome is None:
                finish(ctx, "again", f"no answer: {reply.trouble}")
            else:
                finish(ctx, "refused" if reply.outcome.executed else "again", reply.outcome.failure)

        call = partial(self._call, failed)
        new_write: _NewWrite = partial(_BatchWrite, call, self._recorder)
        if self._takes_imports and batch[0].device != DEAD_LETTERS:
            new_write = partial(_WriteAmongImports, batch[0].device, call, self._recorder)
        if large:
            self._transfers.submit(
                ctx, lambda ctx: _LargeWrite(call, self._recorder, new_write, data[0], done).start(ctx)
            )
        else:
            items = [(entry.key, value) for entry, value in zip(batch, data, strict=True)]
            new_write(items, done).start(ctx)

    def _call(
        self, failed: Callable[[Context, Reply], None], ctx: Context, command: Command, then: Then
    ) -> None:
        def answered(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None or reply.outcome.failure:
                # Only a failed insertion rejects the observation, and may cause a dead letter.
                trouble = reply.outcome.failure if reply.outcome else reply.trouble
                failed(ctx, reply if command[0] in (b"SET", b"MSETNX") else Reply(None, trouble=trouble))
            else:
                then(ctx, reply.outcome.value)

        self._client.call(ctx, command, answered, try_s=try_s_of(command))


class _BatchWrite:
    """One attempt to store observations or manifests by key."""

    def __init__(self, call: Call, recorder: Recorder, items: _Items, done: _Done) -> None:
        self._recorder = recorder
        self._call = call
        self._items = items
        self._done = done
        self._keys: list[bytes] = []

    def start(self, ctx: Context) -> None:
        # MSETNX would keep only the last value of a repeated key.
        if len(self._items) == 1 or len(dict(self._items)) < len(self._items):
            self._write_next(ctx)
        else:
            self._insert(ctx, dict(self._items), self._on_batch)

    def _on_batch(self, ctx: Context, written: object) -> None:
        if written:
            self._done(ctx, [key for key, _ in self._items])
        else:
            self._write_next(ctx)

    def _write_next(self, ctx: Context) -> None:
        if len(self._keys) == len(self._items):
            self._finish(ctx)
        else:
            self._write_one(ctx, *self._items[len(self._keys)])

    def _write_one(self, ctx: Context, key: bytes, value: bytes) -> None:
        def on_set(ctx: Context, written: object) -> None:
            if written:
                self._place(ctx, key)
            else:
                self._call(ctx, (b"GET", key), on_existing)

        def on_existing(ctx: Context, existing: object) -> None:
            fingerprint = stored_fingerprint(value)
            live, stored = stored_observation(value), stored_observation(existing)
            if not isinstance(existing, bytes):  # deleted in between
                self._write_next(ctx)
            elif stored_fingerprint(existing) == fingerprint or (live and stored and repeats(live, stored)):
                self._on_found(ctx, key, existing)
            else:
                self._write_beside(ctx, key, value)

        self._insert(ctx, {key: value}, on_set)

    def _on_found(self, ctx: Context, key: bytes, existing: bytes) -> None:
        self._place(ctx, key)

    def _write_beside(self, ctx: Context, key: bytes, value: bytes) -> None:
        alternate = alternate_key(key, stored_fingerprint(value))
        self._insert(ctx, {alternate: value}, lambda ctx, _: self._place(ctx, alternate))

    def _finish(self, ctx: Context) -> None:
        self._done(ctx, self._keys)

    def _insert(self, ctx: Context, values: dict[bytes, bytes], then: Then) -> None:
        self._call(ctx, self._recorder.insertion(ctx, values), then)

    def _place(self, ctx: Context, key: bytes) -> None:
        self._keys.append(key)
        self._write_next(ctx)


class _WriteAmongImports(_BatchWrite):
    """Also finds a reading at an import's key, and makes whatever it finds permanent."""

    def __init__(self, device: str, call: Call, recorder: Recorder, items: _Items, done: _Done) -> None:
        super().__init__(call, recorder, items, done)
        self._device = device
        self._found: dict[bytes, bytes] = {}
        self._stored_beside: _Items = []
        """The items that are stored at another key, although their usual one may be free again."""

    def start(self, ctx: Context) -> None:
        self._keys, self._found, self._stored_beside = [], {}, []
        late = [
            (key, value) for key, value in self._items if abs(time_ms(key) / 1000 - ctx.unix_now) > CURRENT_S
        ]
        call_script(ctx, self._call, self._prepare(late), self._on_prepared)

    def _prepare(self, late: _Items) -> Script[None]:
        yield from clear_old_marks(self._device, self._items)
        if late and not (yield from is_vacant([key for key, _ in late])):
            places = {item: _other_keys(*item) for item in late}
            stored = yield from read_existing([key for keys in places.values() for key in keys])
            self._stored_beside = [item for item, keys in places.items() if stored.keys() & keys]

    def _on_prepared(self, ctx: Context, _: None) -> None:
        if self._stored_beside:
            self._write_next(ctx)
        else:
            super().start(ctx)

    def _write_one(self, ctx: Context, key: bytes, value: bytes) -> None:
        if (key, value) in self._stored_beside:
            self._write_beside(ctx, key, value)
        else:
            super()._write_one(ctx, key, value)

    def _on_found(self, ctx: Context, key: bytes, existing: bytes) -> None:
        self._found[key] = existing
        self._place(ctx, key)

    def _write_beside(self, ctx: Context, key: bytes, value: bytes) -> None:
        keys = _other_keys(key, value)

        def on_stored(ctx: Context, stored: dict[bytes, bytes]) -> None:
            if stored:
                self._on_found(ctx, *next(iter(stored.items())))
            else:  # `_finish` notices if another writer is faster
                self._insert(ctx, {keys[0]: value}, lambda ctx, _: self._on_found(ctx, keys[0], value))

        call_script(ctx, self._call, read_existing(keys), on_stored)

    def _finish(self, ctx: Context) -> None:
        def on_checked(ctx: Context, is_permanent: bool) -> None:
            if is_permanent:
                self._done(ctx, self._keys)
            else:
                self.start(ctx)

        call_script(ctx, self._call, make_permanent(self._device, self._found), on_checked)


def _other_keys(key: bytes, value: bytes) -> list[bytes]:
    live = stored_observation(value)
    return live_keys(live) if live else [alternate_key(key, stored_fingerprint(value))]


class _LargeWrite:
    """One attempt to store a large observation: the missing chunks, then the manifest."""

    def __init__(
        self, call: Call, recorder: Recorder, new_write: _NewWrite, data: bytes, done: _Done
    ) -> None:
        self._new_write = new_write
        self._call = call
        self._recorder = recorder
        self._observation = Observation(*_FIELDS.decode(data))
        self._manifest = Manifest.of(self._observation)
        self._keys = self._manifest.chunk_keys()
        self._done = done

    def start(self, ctx: Context) -> None:
        # Chunks are written in order, so their count tells where an earlier attempt stopped.
        self._call(ctx, (b"EXISTS", *self._keys), self._write_from)

    def _write_from(self, ctx: Context, first: object) -> None:
        assert isinstance(first, int)
        items = [(self._observation.key(), self._manifest.encode())]
        then = self._new_write(items, self._verify)

        def announced(ctx: Context) -> None:
            write_chunks(ctx, self._call, self._keys, self._observation.payload, first, then.start)

        self._recorder.announce_chunks(ctx, self._call, self._manifest, announced)

    def _verify(self, ctx: Context, keys: list[bytes]) -> None:
        """Retention or an undo may have deleted an earlier copy of it, including some of these chunks."""

        def counted(ctx: Context, count: object) -> None:
            if count == len(self._keys):
                self._done(ctx, keys)
            else:
                self._write_from(ctx, 0)

        self._call(ctx, (b"EXISTS", *self._keys), counted)
