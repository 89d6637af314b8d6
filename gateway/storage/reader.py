"""Reads observations of any size from the storage tier."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import msgspec

from edge.observation import Observation
from gateway.storage.large_observations import (
    Manifest,
    Resolver,
    Then,
    TransferQueue,
    stored_observation,
    try_s_of,
)
from kv.operations import Command
from underlay.node import Context

if TYPE_CHECKING:
    from kv.client import Client, Reply

DEADLINE_S = 10.0
"""Timeout of a storage read."""
PAGE_KEYS = 1000
WAITING_MAX = 128
"""With this many reads of large observations waiting, further ones are refused."""

Done = Callable[[Context, list[Observation | None], str], None]
"""Takes the observations and an error message. None stands for a value that is not an observation."""


class StoreReader:
    """Reads and decodes stored observations. Each method calls `done` exactly once."""

    def __init__(self, client: Client[Context]) -> None:
        self._client = client
        self._transfers = TransferQueue()

    def get(self, ctx: Context, key: bytes, done: Done) -> None:
        """Read one key. The list is empty if the key does not exist."""

        def on_value(ctx: Context, value: object) -> None:
            values = [value] if isinstance(value, bytes) else []
            self.decode(ctx, values, done)

        self._call(ctx, (b"GET", key), on_value, done)

    def decode(self, ctx: Context, values: Sequence[bytes], done: Done) -> None:
        """Decode stored values, and fetch the chunks of large observations."""
        if not any(map(Manifest.parse, values)):
            done(ctx, [stored_observation(value) for value in values], "")
            return
        if self._transfers.waiting >= WAITING_MAX:
            done(ctx, [], "too many large observations are being read")
            return

        def finish(ctx: Context, observations: list[Observation | None], problem: str) -> None:
            self._transfers.release(ctx)
            done(ctx, observations, problem)

        decoded: list[Observation | None] = []
        resolver = Resolver(
            call=lambda ctx, command, then: self._call(ctx, command, then, finish),
            values=values,
            each=lambda value: decoded.append(stored_observation(value)),
            done=lambda ctx: finish(ctx, decoded, ""),
        )
        self._transfers.submit(ctx, resolver.run)

    def _call(self, ctx: Context, command: Command, then: Then, failed: Done) -> None:
        def answered(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None or reply.outcome.failure:
                failed(ctx, [], problem_of(reply))
            else:
                then(ctx, reply.outcome.value)

        self._client.call(ctx, command, answered, try_s=try_s_of(command), deadline_s=DEADLINE_S)


def page_command(slots: tuple[int, int], after: bytes, pattern: bytes = b"obs:*") -> Command:
    """The command that reads the next matching keys of an inclusive range of slots."""
    first, last = slots
    return b"BH.READ", b"%d" % first, b"%d" % last, pattern, after, b"%d" % PAGE_KEYS


def parse_page(result: object) -> tuple[dict[bytes, bytes], bytes | None]:
    """Parse a `page_command` result into the values by key and the next `after` (None on the last page)."""
    _, keys, values, more, after = msgspec.convert(result, tuple[int, list[bytes], list[bytes], int, bytes])
    next_after = after if more else None
    return dict(zip(keys, values, strict=True)), next_after


def problem_of(reply: Reply) -> str:
    """The error message for a failed command, or an empty string."""
    if reply.outcome is None:
        return f"the storage tier does not answer: {reply.trouble or 'no replica is reachable'}"
    if reply.outcome.failure:
        return f"the storage tier returned an error: {reply.outcome.failure}"
    return ""
