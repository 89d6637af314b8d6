"""Lists every observation in the storage tier, by reading its content or by comparing digests."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from xxhash import xxh3_64_hexdigest

from edge.events import Copy
from edge.observation import Observation
from gateway.delivery.destinations.dispatch import LANES
from gateway.mapreduce.inputs.splits import StoreSplit
from gateway.storage.large_observations import CHUNK_TRY_S, TRANSFERS_MAX, Manifest, chunk_of, stored_value
from gateway.storage.reader import PAGE_KEYS, StoreReader, page_command, parse_page, problem_of
from kv.client import Client, Reply
from kv.operations import Command
from kv.slots import slot_of
from underlay.node import Context

DIGEST_CALL_BYTES = 300
"""The assumed cost of one DIGEST call. Smaller values are cheaper to read in pages."""
_CURSOR_SLOT_SHIFT = 32
"""The upper half of a SCAN cursor is the slot."""


class KnownValue(NamedTuple):
    """An observation that this gateway wrote, with the reply to DIGEST for its key and each chunk's key."""

    copy: Copy
    size_bytes: int
    digests: tuple[tuple[bytes, bytes], ...]

    @staticmethod
    def of(key: bytes, data: bytes) -> KnownValue:
        observation = Observation.decode(data)
        values = {key: stored_value(data)}
        manifest = Manifest.parse(values[key])
        if manifest:
            for number, chunk_key in enumerate(manifest.chunk_keys()):
                values[chunk_key] = chunk_of(observation.payload, number)
        digests = tuple((name, xxh3_64_hexdigest(value).encode()) for name, value in values.items())
        return KnownValue(Copy.of(key, observation), len(data), digests)


class Listing:
    """Reads every observation in the tier, `LANES` requests at a time. `done` gets None after a failure."""

    def __init__(
        self, client: Client[Context], reader: StoreReader, done: Callable[[Context, list[Copy] | None], None]
    ) -> None:
        self._client = client
        self._reader = reader
        self._done = done
        self._steps: deque[Callable[[Context], None]] = deque()
        self._running = 0
        self._pumping = self._failed = False
        self._copies: list[Copy] = []

    def start(self, ctx: Context, splits: list[StoreSplit], problem: str) -> None:
        self._failed = bool(problem)
        for split in splits:
            for slots in split.slots:
                self._steps.append(partial(self._list, split.group, slots))
        self._pump(ctx)

    def _list(self, group: str, slots: tuple[int, int], ctx: Context) -> None:
        self._read(group, slots, b"", ctx)

    def _pump(self, ctx: Context) -> None:
        """Start waiting steps while lanes are free. Report the result once none is running."""
        if self._pumping:  # a step that decodes a small value calls `_pump` again before it returns
            return
        self._pumping = True
        while self._steps and self._running < LANES and not self._failed:
            self._running += 1
            step = self._steps.popleft()
            step(ctx)
        self._pumping = False
        if not self._running:
            copies = None if self._failed else self._copies
            self._done(ctx, copies)

    def _finish_step(self, ctx: Context, problem: str) -> None:
        self._running -= 1
        if problem:
            self._failed = True
        self._pump(ctx)

    def _read(self, group: str, slots: tuple[int, int], after: bytes, ctx: Context) -> None:
        def on_page(ctx: Context, reply: Reply) -> None:
            if reply.outcome is not None and not reply.outcome.failure:
                values, continue_after = parse_page(reply.outcome.value)
                for key, value in values.items():
                    self._steps.append(partial(self._decode, key, value))
                if continue_after is not None:
                    self._steps.append(partial(self._read, group, slots, continue_after))
            self._finish_step(ctx, problem_of(reply))

        self._client.call(ctx, page_command(slots, after), on_page, group=group, try_s=CHUNK_TRY_S)

    def _decode(self, key: bytes, value: bytes, ctx: Context) -> None:
        def on_decoded(ctx: Context, observations: list[Observation | None], problem: str) -> None:
            self._copies += copies_of(key, observations)
            self._finish_step(ctx, problem)

        self._reader.decode(ctx, [value], on_decoded)


class DigestListing(Listing):
    """Finds the same as `Listing`, without transferring the values that the gateway knows.

    The keys come from the store, and the store hashes the bytes that it holds. A value with an unexpected
    digest is read in full.
    """

    def __init__(
        self,
        client: Client[Context],
        reader: StoreReader,
        done: Callable[[Context, list[Copy] | None], None],
        known: Mapping[bytes, KnownValue],
    ) -> None:
        super().__init__(client, reader, done)
        self._known = known

    def _list(self, group: str, slots: tuple[int, int], ctx: Context) -> None:
        first, _ = slots
        self._scan(group, slots, b"%d" % (first << _CURSOR_SLOT_SHIFT), set(), ctx)

    def _scan(
        self, group: str, slots: tuple[int, int], cursor: bytes, keys: set[bytes], ctx: Context
    ) -> None:
        _, last = slots

        def on_page(page: tuple[bytes, list[bytes]]) -> None:
            next_cursor, found = page
            keys.update(key for key in found if slot_of(key) <= last)
            if next_cursor != b"0" and int(next_cursor) >> _CURSOR_SLOT_SHIFT <= last:
                self._steps.append(partial(self._scan, group, slots, next_cursor, keys))
            else:
                self._steps.append(partial(self._check, group, slots, sorted(keys)))

        self._call(ctx, (b"SCAN", cursor, b"MATCH", b"obs:*", b"COUNT", b"%d" % PAGE_KEYS), on_page, group)

    def _check(self, group: str, slots: tuple[int, int], keys: list[bytes], ctx: Context) -> None:
        """Check the keys one by one, unless it is cheaper to read the slots in pages."""
        sizes = [self._known[key].size_bytes for key in keys if key in self._known]
        if len(keys) - len(sizes) > TRANSFERS_MAX or sum(sizes) <= DIGEST_CALL_BYTES * len(keys):
            self._read(group, slots, b"", ctx)
            return
        for key in keys:
            if key in self._known:
                self._steps.append(partial(self._compare, key, self._known[key], 0))
            else:
                self._steps.append(partial(self._get, key))
        # SCAN skips a slot that has moved, which would look like a loss. This empty read then fails.
        self._call(ctx, page_command(slots, b"", pattern=b""), lambda _: None, group)

    def _compare(self, key: bytes, known: KnownValue, part: int, ctx: Context) -> None:
        part_key, expected = known.digests[part]

        def on_digest(digest: bytes | None) -> None:
            if digest != expected:
                self._steps.append(partial(self._get, key))
            elif part + 1 < len(known.digests):
                self._steps.append(partial(self._compare, key, known, part + 1))
            else:
                self._copies.append(known.copy)

        self._call(ctx, (b"DIGEST", part_key), on_digest)

    def _get(self, key: bytes, ctx: Context) -> None:
        def on_value(value: bytes | None) -> None:
            if value is not None:
                self._steps.append(partial(self._decode, key, value))

        self._call(ctx, (b"GET", key), on_value)

    def _call(self, ctx: Context, command: Command, then: Callable[[Any], None], group: str = "") -> None:
        """Pass a command's result to `then` if it succeeds, and finish the step."""

        def on_reply(ctx: Context, reply: Reply) -> None:
            if reply.outcome is not None and not reply.outcome.failure:
                then(reply.outcome.value)
            self._finish_step(ctx, problem_of(reply))

        self._client.call(ctx, command, on_reply, group=group, try_s=CHUNK_TRY_S)


def copies_of(key: bytes, stored: list[Observation | None]) -> tuple[Copy, ...]:
    return tuple(Copy.of(key, observation) for observation in stored if observation is not None)
