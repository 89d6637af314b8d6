"""Stores and reads observations that do not fit in one storage command.

The payload is split into chunks under `chunk:{device}:fingerprint:number`, and the observation's own key
holds a `Manifest`. All these keys are in one slot, so they migrate together and one DEL removes them.
Chunks are written before the manifest, and their keys depend only on their observation. Any gateway can
therefore repeat or resume a write, and readers never see part of a payload.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

import msgspec

from edge.observation import Observation, alternate_keys
from gateway.observations.validation import PAYLOAD_LIMIT_MAX
from kv.operations import Command
from underlay.node import Context

WHOLE_BYTES_MAX = 60 * 1024
"""An encoded observation up to this size fits in one command or message."""
CHUNK_BYTES = 48 * 1024
"""Part of the stored format. The store treats a value of this size as a large object, outside its log."""
TRANSFERS_MAX = 4
"""Concurrent reads, and concurrent writes, of large observations. Each has one chunk in flight."""
CHUNK_TRY_S = 4.0
"""The timeout of one attempt for a chunk. The default timeout would fill a slow link with retries."""
_STORED_BYTES_MAX = 2 * PAYLOAD_LIMIT_MAX
"""A dead letter holds a whole message, which can be larger than any payload."""

Then = Callable[[Context, object], None]
Call = Callable[[Context, Command, Then], None]
"""Executes a command and passes on its result. It handles a failure itself, without calling `Then`."""


class Manifest(msgspec.Struct, frozen=True):
    """Stands in for a large observation. It is a msgpack map, whereas an observation is an array."""

    observation: Observation
    """The observation without its payload."""
    payload_bytes: int
    fingerprint: bytes

    @staticmethod
    def of(whole: Observation) -> Manifest:
        return Manifest(msgspec.structs.replace(whole, payload=b""), len(whole.payload), whole.fingerprint())

    @staticmethod
    def parse(value: object) -> Manifest | None:
        """Decode a stored value. Return None if it is not a manifest."""
        # The prefix is msgpack for a map of three entries, whose first key is `observation`.
        if not isinstance(value, bytes) or not value.startswith(b"\x83\xabobservation"):
            return None
        try:
            manifest = msgspec.msgpack.decode(value, type=Manifest)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            return None
        if 0 < manifest.payload_bytes <= _STORED_BYTES_MAX:
            return manifest
        return None

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)

    def chunk_keys(self) -> tuple[bytes, ...]:
        prefix = f"chunk:{{{self.observation.id.device}}}:{self.fingerprint.hex()}:".encode()
        chunks = (self.payload_bytes + CHUNK_BYTES - 1) // CHUNK_BYTES  # rounded up
        return tuple(b"%b%d" % (prefix, number) for number in range(chunks))


def stored_value(data: bytes) -> bytes:
    """The value at the key of an encoded observation: itself, or its manifest."""
    if len(data) <= WHOLE_BYTES_MAX:
        return data
    return Manifest.of(Observation.decode(data)).encode()


def stored_observation(value: object) -> Observation | None:
    """Decode a stored value. Return None if it is not an observation."""
    if not isinstance(value, bytes):
        return None
    try:
        return Observation.decode(value)
    except msgspec.DecodeError:
        return None


def stored_fingerprint(value: object) -> bytes:
    """The fingerprint of a stored observation or manifest; empty for any other value."""
    manifest = Manifest.parse(value)
    if manifest:
        return manifest.fingerprint
    observation = stored_observation(value)
    return observation.fingerprint() if observation else b""


def stored_time_s(value: bytes) -> float | None:
    """The `t_event` of a stored observation or manifest; None for any other value."""
    manifest = Manifest.parse(value)
    observation = manifest.observation if manifest else stored_observation(value)
    return observation.t_event if observation else None


def stored_alternate_keys(key: bytes, value: bytes) -> list[bytes]:
    """The `alternate_keys` of an encoded observation or manifest, whose usual key is `key`."""
    return alternate_keys(key, stored_fingerprint(value), stored_time_s(value) or 0.0)


def try_s_of(command: Command) -> float | None:
    """The timeout of one attempt: `CHUNK_TRY_S` for a chunk's key, or None for the default."""
    key = command[1]
    return CHUNK_TRY_S if key.startswith(b"chunk:") else None


def write_chunks(
    ctx: Context,
    call: Call,
    keys: Sequence[bytes],
    payload: bytes | memoryview,
    first: int,
    done: Callable[[Context], None],
) -> None:
    """Write the chunks in order, starting with number `first`."""
    if first == len(keys):
        done(ctx)
        return
    command = b"SET", keys[first], chunk_of(payload, first), b"NX"
    call(ctx, command, lambda ctx, _: write_chunks(ctx, call, keys, payload, first + 1, done))


def chunk_of(payload: bytes | memoryview, number: int) -> bytes:
    return bytes(payload[number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES])


class Resolver:
    """Passes stored values to `each` in order, with every manifest replaced by its encoded observation.

    An observation whose chunks were deleted or changed is left out. `done` is called after the last value.
    """

    def __init__(
        self,
        call: Call,
        values: Sequence[bytes],
        each: Callable[[bytes], None],
        done: Callable[[Context], None],
    ) -> None:
        self._call = call
        self._left = deque(values)
        self._each = each
        self._done = done

    def run(self, ctx: Context) -> None:
        while self._left:
            value = self._left.popleft()
            manifest = Manifest.parse(value)
            if manifest:
                self._read(ctx, manifest, manifest.chunk_keys(), chunks=())
                return
            self._each(value)
        self._done(ctx)

    def _read(
        self, ctx: Context, manifest: Manifest, keys: tuple[bytes, ...], chunks: tuple[bytes, ...]
    ) -> None:
        def on_chunk(ctx: Context, chunk: object) -> None:
            if isinstance(chunk, bytes):
                self._read(ctx, manifest, keys[1:], (*chunks, chunk))
            else:
                self.run(ctx)

        if keys:
            self._call(ctx, (b"GET", keys[0]), on_chunk)
            return
        whole = msgspec.structs.replace(manifest.observation, payload=b"".join(chunks))
        if whole.fingerprint() == manifest.fingerprint:
            self._each(whole.encode())
        self.run(ctx)


class TransferQueue:
    """Runs `TRANSFERS_MAX` transfers at a time, which bounds memory and the queues of the links."""

    def __init__(self) -> None:
        self._running = 0
        self._waiting: deque[Callable[[Context], None]] = deque()

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    def submit(self, ctx: Context, start: Callable[[Context], None]) -> None:
        """Call `start` now or later. The transfer must call `release` when it ends."""
        if self._running < TRANSFERS_MAX:
            self._running += 1
            start(ctx)
        else:
            self._waiting.append(start)

    def release(self, ctx: Context) -> None:
        if self._waiting:
            # The next transfer takes over this one's place, so the count stays the same.
            start = self._waiting.popleft()
            start(ctx)
        else:
            self._running -= 1
