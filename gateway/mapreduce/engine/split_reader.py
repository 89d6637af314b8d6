"""Copies a split from a storage replica into scratch space, page by page.

Pages are read at the split's revision, or at a later one if that has been compacted. Packing does not change
an observation's key, so the fallback loses none, but it may include newer ones.

The chunks of a large observation are read at the current revision, so it is left out if retention deletes it
meanwhile. They go to the file one by one, because the worker shares its process with the store: no picture is
ever whole in its memory. For the same reason, blocks are not decoded here.

A stored reading is either *loose*, at its own key, or *packed*, as a row of a block
(`gateway.storage.series`). A large observation has a *manifest* at its key, which names its chunks.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from hashlib import blake2b

import msgspec

from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.engine.series_scan import SeriesScan
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.split_file import framed, page_value
from gateway.mapreduce.inputs.splits import FOLLOWING, RangeSplit, StoreSplit
from gateway.observations.readings import JPEG_START
from gateway.storage.large_observations import Manifest, Then, try_s_of
from gateway.storage.reader import page_command, parse_page
from gateway.storage.script import ROUTE_BY_KEY, CommandFailed, Script
from gateway.storage.series.reader import SeriesPage
from kv.client import Client, Reply
from kv.limits import LOW_ROOM_BYTES
from kv.operations import Command
from underlay.node import Address, Context

TIMEOUT_S = 8.0
"""Timeout for one page, after which the next replica is tried."""
_BUFFER_BYTES = 1 << 19
_SMALL_SPLIT_BYTES = 8 << 20
"""A split up to this size may use the reserve of a nearly full disk. A larger one would stop ingest."""

Done = Callable[[Context, str], None]
"""Called once, with an error or an empty string. The error starts with `GONE` if the slots have moved."""


class SplitReader:
    """Reads a split's ranges, or else its keys that match `pattern`. Tries a group's `replicas` in order.

    `inputs.split_file` has the format of the scratch file `name`.
    """

    def __init__(
        self,
        client: Client[Context],
        split: StoreSplit,
        replicas: Mapping[str, Sequence[Address]],
        pattern: bytes,
        scratch: Scratch,
        name: str,
        done: Done,
    ) -> None:
        self._client = client
        self._split = split
        self._replicas = {group: list(addresses) for group, addresses in replicas.items()}
        self._pattern = pattern
        self._scratch = scratch
        self._name = name
        self._done = done
        self._script = self._read_split()
        self._command: Command | None = None
        """The script's next command. None at its end."""
        self._group = split.group
        self._start = self._end = b""
        self._ranges: KeyRanges | None = None
        if isinstance(split, RangeSplit):
            self._start = split.start
            self._end = split.end
            self._ranges = split.ranges
        self._uses_split_revision = True
        """Whether pages are read at the split's revision rather than the current one."""
        self._chunks_from_leader = False
        self._whole_pictures = self._ranges is None or self._ranges.whole_pictures
        self._values: deque[bytes] = deque()
        """What the script has read, and is not yet copied."""
        self._buffer = bytearray()
        self.stopped = False
        self.read_bytes = 0
        self.read_from: Address = ""
        """The replica that was read last."""

    def start(self, ctx: Context) -> None:
        self._scratch.append(self._name, b"")
        if self._start or self._end:
            self._scratch.append(self._name + FOLLOWING, b"")
        self._resume(ctx, None)

    def _read_split(self) -> Script[None]:
        for part in self._split.parts:
            self._group = part.group
            if self._ranges:
                self._uses_split_revision = True
            for slots in part.slots:
                if self._ranges:
                    yield from self._read_series(self._ranges, slots, part.revision)
                else:
                    yield from self._read_slots(slots, part.revision)

    def _read_series(self, ranges: KeyRanges, slots: tuple[int, int], revision: int) -> Script[None]:
        first_slot, last_slot = slots
        cursor = (first_slot, self._start)
        while True:
            scan_revision = revision if self._uses_split_revision else None
            scan = SeriesScan(ranges, cursor, last_slot, scan_revision)
            try:
                while page := (yield from scan.next_page(self._end)):
                    self._values.extend(_values_of(page))
                # A piece of a slot also needs the first record of the next piece.
                if self._end:
                    following_page = yield from scan.next_page()
                    if following_page:
                        self._write_following(following_page)
                return
            except CommandFailed as failure:
                # Another replica may lag. It must again prove that it has reached the split's revision.
                self._uses_split_revision = not failure.has_code("COMPACTED")
                cursor = scan.cursor

    def _read_slots(self, slots: tuple[int, int], revision: int) -> Script[None]:
        """Read the matching keys of whole slots. This is for experiments, whose stores have no blocks."""
        cursor: bytes | None = b""
        while cursor is not None:
            revision_argument = (b"%d" % revision,) if self._uses_split_revision else ()
            try:
                command = (*page_command(slots, cursor, self._pattern), *revision_argument)
                reply = yield command, ROUTE_BY_KEY
                page, cursor = parse_page(reply)
                self._values.extend(page.values())
            except CommandFailed as failure:
                if failure.has_code("COMPACTED"):
                    self._uses_split_revision = False

    def _write_following(self, page: SeriesPage) -> None:
        small_values = {key: value for key, value in page.loose.items() if not Manifest.parse(value)}
        value = page_value(msgspec.structs.replace(page, loose=small_values), first_only=True)
        self._scratch.append(self._name + FOLLOWING, framed(value))

    def _resume(self, ctx: Context, result: object) -> None:
        try:
            if isinstance(result, CommandFailed):
                self._command, _ = self._script.throw(result)
            else:
                self._command, _ = self._script.send(result)
        except StopIteration:
            self._command = None
        self._copy_values(ctx)

    def _ask(self, ctx: Context) -> None:
        if self.stopped:
            return
        command = self._command
        if command is None or len(self._buffer) > _BUFFER_BYTES:
            self._flush()
        if command is None:
            self._done(ctx, "")
            return
        if self._fail_without_room(ctx):
            return
        if not self._replicas[self._group]:
            self._done(ctx, f"no replica of {self._group} answers")
            return
        self.read_from = self._replicas[self._group][0]
        self._client.call(
            ctx,
            command,
            self._on_reply,
            deadline_s=TIMEOUT_S,
            stale=True,
            group=self._group,
            to=self.read_from,
        )

    def _on_reply(self, ctx: Context, reply: Reply) -> None:
        if self.stopped:
            return
        outcome = reply.outcome
        failure = "no answer" if outcome is None else outcome.failure
        if failure.startswith("GONE"):
            self._done(ctx, failure)
        elif failure or outcome is None:
            # After a compaction the same replica is asked again. Any other failure selects the next one.
            if not failure.startswith("COMPACTED"):
                self._replicas[self._group].pop(0)
            self._resume(ctx, CommandFailed(failure))
        else:
            self._resume(ctx, outcome.value)

    def _copy_values(self, ctx: Context) -> None:
        while self._values:
            value = self._values.popleft()
            manifest = Manifest.parse(value)
            if manifest:
                self._copy_large(ctx, manifest)
                return
            self._buffer += framed(value)
        self._ask(ctx)

    def _copy_large(self, ctx: Context, manifest: Manifest) -> None:
        """Append a large observation chunk by chunk. Remove it again if a chunk was deleted or changed."""
        start = self.read_bytes + len(self._buffer)
        keys = manifest.chunk_keys()
        fingerprint = blake2b(manifest.observation.key(), digest_size=12)

        def on_chunk(number: int, ctx: Context, chunk: object) -> None:
            if not isinstance(chunk, bytes):
                self._truncate(start)
            elif number == 0 and chunk.startswith(JPEG_START) and not self._whole_pictures:
                # The job cannot look into the picture, so the JPEG marker replaces the payload.
                outline = msgspec.structs.replace(manifest.observation, payload=JPEG_START)
                self._buffer += framed(outline.encode())
            else:
                if number == 0:
                    self._buffer += _frame_before_payload(manifest)
                self._buffer += chunk
                fingerprint.update(chunk)
                if number + 1 < len(keys):
                    self._read_chunk(ctx, (b"GET", keys[number + 1]), partial(on_chunk, number + 1))
                    return
                if fingerprint.digest() != manifest.fingerprint:
                    self._truncate(start)
            self._copy_values(ctx)

        self._read_chunk(ctx, (b"GET", keys[0]), partial(on_chunk, 0))

    def _read_chunk(self, ctx: Context, command: Command, then: Then) -> None:
        """Read a chunk from the replica that served the page.

        If that replica fails or lacks the chunk, this and all later chunks are read from the slot's leader.
        """
        if self._fail_without_room(ctx):
            return
        self._flush()

        def on_reply(ctx: Context, reply: Reply) -> None:
            if self.stopped:
                return
            outcome = reply.outcome
            # Only the leader is believed when it says that a chunk does not exist.
            if outcome and not outcome.failure and (outcome.value or self._chunks_from_leader):
                then(ctx, outcome.value)
            elif self._chunks_from_leader:
                self._done(ctx, f"no replica of {self._group} answers")
            else:
                self._chunks_from_leader = True
                self._read_chunk(ctx, command, then)

        replica = "" if self._chunks_from_leader else self.read_from
        self._client.call(
            ctx,
            command,
            on_reply,
            try_s=try_s_of(command),
            deadline_s=TIMEOUT_S,
            stale=bool(replica),
            to=replica,
        )

    def _fail_without_room(self, ctx: Context) -> bool:
        if self.read_bytes <= _SMALL_SPLIT_BYTES or ctx.room_bytes >= LOW_ROOM_BYTES:
            return False
        self._done(
            ctx, f"the disk of {ctx.device} is too full for a copy of the input; select a shorter time"
        )
        return True

    def _truncate(self, size_bytes: int) -> None:
        self._flush()
        self._scratch.truncate(self._name, size_bytes)
        self.read_bytes = size_bytes

    def _flush(self) -> None:
        if self._buffer:
            self.read_bytes += len(self._buffer)
            self._scratch.append(self._name, bytes(self._buffer))
            self._buffer.clear()


def _values_of(page: SeriesPage) -> Iterator[bytes]:
    """The contents of a page's frames. A manifest stands alone, because its chunks will replace it."""
    if not page.stored_blocks:
        yield from page.loose.values()
        return
    start = page.start
    small_values: dict[bytes, bytes] = {}
    for key, value in page.loose.items():
        if Manifest.parse(value):
            yield page_value(SeriesPage(start, key, small_values, page.stored_blocks))
            yield value
            start = key + b"\0"  # the first possible key after this one
            small_values = {}
        else:
            small_values[key] = value
    yield page_value(SeriesPage(start, page.end, small_values, page.stored_blocks))


def _frame_before_payload(manifest: Manifest) -> bytes:
    """Encode the start of a large observation's frame, up to its payload.

    The payload is an observation's last field. In msgpack it is a `bin 16` or a `bin 32`.
    """
    size_bytes = manifest.payload_bytes
    head = manifest.observation.encode().removesuffix(msgspec.msgpack.encode(b""))
    if size_bytes < 1 << 16:
        head += b"\xc5" + size_bytes.to_bytes(2, "big")
    else:
        head += b"\xc6" + size_bytes.to_bytes(4, "big")
    return (len(head) + size_bytes).to_bytes(4, "big") + head
