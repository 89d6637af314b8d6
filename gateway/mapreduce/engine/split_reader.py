"""Copies a split from a storage replica into scratch space, page by page.

Pages are read at the split's revision, or at the current one if that has been compacted. Observations never
change, so the fallback loses none, but it may include newer ones. The chunks of a large observation are
read at the current revision, so it is left out if retention deletes it meanwhile. They go to the file
one by one, because the worker shares its process with the store: no picture is ever whole in its memory.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from hashlib import blake2b

import msgspec

from gateway.large_observations import Manifest, Then, try_s_of
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.model.inputs import FOLLOWING, RangeSplit, StoreSplit
from gateway.readings import JPEG_START
from gateway.store_reader import PAGE_KEYS, page_command, parse_page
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

    Each value is appended to the scratch file `name` with a 4-byte length prefix.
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
        self._replicas = {group: list(each) for group, each in replicas.items()}
        self._pattern = pattern
        self._scratch = scratch
        self._name = name
        self._done = done
        self._unread = deque((part, slots) for part in split.parts for slots in part.slots)
        self._group = split.group
        self._cursor, self._end = (split.start, split.end) if isinstance(split, RangeSplit) else (b"", b"")
        self._as_of = True
        self._chunks_from_leader = False
        self._whole_pictures = True
        if isinstance(split, RangeSplit) and split.ranges:
            self._whole_pictures = split.ranges.whole_pictures
        self._values: deque[bytes] = deque()
        """The rest of the current page."""
        self._buffer = bytearray()
        self.stopped = False
        self.read_bytes = 0
        self.read_from: Address = ""
        """The replica that was read last."""

    def start(self, ctx: Context) -> None:
        self._scratch.append(self._name, b"")
        if self._cursor or self._end:
            self._scratch.append(self._name + FOLLOWING, b"")
        self._ask(ctx)

    def _ask(self, ctx: Context) -> None:
        if self.stopped:
            return
        if not self._unread or len(self._buffer) > _BUFFER_BYTES:
            self._flush()
        if not self._unread:
            self._done(ctx, "")
            return
        if self._fail_without_room(ctx):
            return
        part, slots = self._unread[0]
        self._group = part.group
        if not self._replicas[part.group]:
            self._done(ctx, f"no replica of {self._group} answers")
            return
        command = self._page_command(slots, part.revision if self._as_of else None)
        self.read_from = self._replicas[part.group][0]
        self._client.call(
            ctx,
            command,
            self._on_reply,
            deadline_s=TIMEOUT_S,
            stale=True,
            group=self._group,
            to=self.read_from,
        )

    def _page_command(self, slots: tuple[int, int], revision: int | None) -> Command:
        if isinstance(self._split, RangeSplit) and self._split.ranges:
            return self._split.ranges.command(b"BH.READSERIES", slots, self._cursor, PAGE_KEYS, revision)
        command = page_command(slots, self._cursor, self._pattern)
        return command if revision is None else (*command, b"%d" % revision)

    def _on_reply(self, ctx: Context, reply: Reply) -> None:
        if self.stopped:
            return
        outcome = reply.outcome
        failure = "no answer" if outcome is None else outcome.failure
        if failure.startswith("GONE"):
            self._done(ctx, failure)
        elif failure.startswith("COMPACTED"):
            self._as_of = False
            self._ask(ctx)
        elif failure or outcome is None:
            self._replicas[self._group].pop(0)
            self._ask(ctx)
        else:
            self._on_page(ctx, *parse_page(outcome.value))

    def _on_page(self, ctx: Context, page: dict[bytes, bytes], cursor: bytes | None) -> None:
        beyond = [page.pop(key) for key in list(page) if key >= self._end] if self._end else []
        if beyond and not Manifest.parse(beyond[0]):
            self._scratch.append(self._name + FOLLOWING, _framed(beyond[0]))
        self._cursor = cursor or b""
        if beyond or cursor is None:
            self._unread.popleft()
        self._values.extend(page.values())
        self._copy_values(ctx)

    def _copy_values(self, ctx: Context) -> None:
        while self._values:
            value = self._values.popleft()
            if manifest := Manifest.parse(value):
                self._copy_large(ctx, manifest)
                return
            self._buffer += _framed(value)
        self._ask(ctx)

    def _copy_large(self, ctx: Context, manifest: Manifest) -> None:
        """Append a large observation, and take it back if its chunks were deleted or changed."""
        start = self.read_bytes + len(self._buffer)
        keys = manifest.chunk_keys()
        fingerprint = blake2b(manifest.observation.key(), digest_size=12)

        def on_chunk(number: int, ctx: Context, chunk: object) -> None:
            if not isinstance(chunk, bytes):
                self._truncate(start)
            elif number == 0 and chunk.startswith(JPEG_START) and not self._whole_pictures:
                outline = msgspec.structs.replace(manifest.observation, payload=JPEG_START)
                self._buffer += _framed(outline.encode())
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
        """Ask the replica of the page. If it fails or lacks the chunk, ask the slot's leader from then on."""
        if self._fail_without_room(ctx):
            return
        self._flush()

        def answered(ctx: Context, reply: Reply) -> None:
            if self.stopped:
                return
            outcome = reply.outcome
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
            answered,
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


def _framed(value: bytes) -> bytes:
    return len(value).to_bytes(4, "big") + value


def _frame_before_payload(manifest: Manifest) -> bytes:
    """The payload is an observation's last field. In msgpack it is a `bin 16` or a `bin 32`."""
    size_bytes = manifest.payload_bytes
    head = manifest.observation.encode().removesuffix(msgspec.msgpack.encode(b""))
    if size_bytes < 1 << 16:
        head += b"\xc5" + size_bytes.to_bytes(2, "big")
    else:
        head += b"\xc6" + size_bytes.to_bytes(4, "big")
    return (len(head) + size_bytes).to_bytes(4, "big") + head
