"""The driver that forwards observations to another gateway over a stream.

Every decision except `busy` counts as delivered. A batch is retried from its first `busy` observation, which
preserves the device's order. After a timeout, unanswered batches are resent on a new stream and the receiver
drops duplicates. Specs with routing loops are rejected; deduplication and `HOPS_MAX` stop any other loop.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from edge.observation import Observation
from gateway.delivery.destinations.parts import PART_BYTES, NextPart, Part
from gateway.delivery.device_queue import Entry
from gateway.delivery.writer import RETRY_S, Driver, Failed, Finish, Outcome, Write
from gateway.messages import NODE, Decision, HandedOn, HandOn
from gateway.storage.large_observations import WHOLE_BYTES_MAX, Manifest, TransferQueue
from underlay.messages import Message
from underlay.node import Address, Context, Timer, address

TIMEOUT_S = 5.0
"""How long a gateway may stay silent while a batch is unanswered."""
HOPS_MAX = 8
_NAME = "upstream"


class _Batch(msgspec.Struct):
    peer: Address
    device: str
    left: tuple[Observation, ...]
    hops: int
    finish: Finish
    failed: Failed
    manifest: Manifest | None
    """Set if the batch is one large observation, which is sent in parts."""


class Upstream(Driver):
    """Serves all destinations of type `gateway`."""

    def __init__(self, timeout_s: float = TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self._number = 0
        self._batches: dict[int, _Batch] = {}
        """Keyed by the token of the latest attempt."""
        self._pausing: dict[int, None] = {}
        """Tokens of the batches that are waiting for a retry, not for a reply."""

    def write_to(self, device: str, failed: Failed) -> Write:
        """Return the write function for the gateway on `device`."""
        peer = address(device, NODE)
        transfers = TransferQueue()

        def start(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            observations = tuple(Observation.decode(value) for value in data)
            manifest = Manifest.of(observations[0]) if len(data[0]) > WHOLE_BYTES_MAX else None
            hops = 1 + max(entry.hops for entry in batch)
            self._begin(ctx, _Batch(peer, batch[0].device, observations, hops, finish, failed, manifest))

        def write(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            def release(ctx: Context, outcome: Outcome, trouble: str) -> None:
                transfers.release(ctx)
                finish(ctx, outcome, trouble)

            if len(data[0]) > WHOLE_BYTES_MAX:
                transfers.submit(ctx, lambda ctx: start(ctx, batch, data, release))
            else:
                start(ctx, batch, data, finish)

        return write

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        if not isinstance(message, HandedOn | NextPart):
            return False
        batch = self._batches.get(message.token)
        if batch is None or batch.peer != sender or message.token in self._pausing:
            return True  # No batch waits for this reply.
        if isinstance(message, NextPart):
            ctx.set_timer((_NAME, sender), self._timeout_s)
            self._send(ctx, message.token, batch, message.offset)
        else:
            self._on_decisions(ctx, message.token, batch, message.decisions)
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        if not (isinstance(timer, tuple) and timer[0] == _NAME):
            return False
        # A token ends the pause of one batch. A peer's address means that this peer has timed out.
        _, token_or_peer = timer
        if isinstance(token_or_peer, int):
            self._end_pause(ctx, token_or_peer)
        else:
            self._on_peer_timeout(ctx, token_or_peer)
        return True

    def on_peer_down(self, ctx: Context, peer: Address) -> bool:
        if not any(batch.peer == peer for batch in self._batches.values()):
            return False
        ctx.cancel_timer((_NAME, peer))
        self._retry_all(ctx, peer, "is down", self._pause)
        return True

    def _end_pause(self, ctx: Context, token: int) -> None:
        del self._pausing[token]
        self._begin(ctx, self._batches.pop(token))

    def _on_peer_timeout(self, ctx: Context, peer: Address) -> None:
        ctx.reset_stream(peer)
        self._retry_all(ctx, peer, "does not answer", self._offer)
        ctx.set_timer((_NAME, peer), self._timeout_s)

    def _unanswered(self, peer: Address) -> list[int]:
        tokens = (token for token, batch in self._batches.items() if batch.peer == peer)
        return [token for token in tokens if token not in self._pausing]

    def _begin(self, ctx: Context, batch: _Batch) -> None:
        """Offer a batch, and start the peer's timeout unless it is running."""
        if not self._unanswered(batch.peer):
            ctx.set_timer((_NAME, batch.peer), self._timeout_s)
        self._offer(ctx, batch)

    def _offer(self, ctx: Context, batch: _Batch) -> None:
        if not self._number:  # random start, so that a reply to an earlier incarnation confirms no batch
            self._number = ctx.rng.getrandbits(31)
        self._number += 1
        self._batches[self._number] = batch
        self._send(ctx, self._number, batch, offset=0)

    def _send(self, ctx: Context, token: int, batch: _Batch, offset: int) -> None:
        if batch.manifest is None:
            ctx.send(batch.peer, HandOn(token, batch.hops, batch.left))
        else:
            data = batch.left[0].payload[offset : offset + PART_BYTES]
            ctx.send(batch.peer, Part(token, batch.hops, batch.manifest, offset, data))

    def _pause(self, ctx: Context, batch: _Batch, pause_s: float = RETRY_S) -> None:
        self._number += 1
        self._batches[self._number] = batch
        self._pausing[self._number] = None
        ctx.set_timer((_NAME, self._number), pause_s)

    def _retry_all(
        self, ctx: Context, peer: Address, trouble: str, retry: Callable[[Context, _Batch], None]
    ) -> None:
        """Apply `retry` to the peer's unanswered batches, and report that each has failed."""
        for token in self._unanswered(peer):
            batch = self._batches.pop(token)
            batch.failed(batch.device, f"the gateway {peer} {trouble}")
            retry(ctx, batch)

    def _on_decisions(self, ctx: Context, token: int, batch: _Batch, decisions: tuple[Decision, ...]) -> None:
        if len(decisions) != len(batch.left):
            return  # malformed reply: let the batch time out
        del self._batches[token]
        if self._unanswered(batch.peer):
            ctx.set_timer((_NAME, batch.peer), self._timeout_s)
        else:
            ctx.cancel_timer((_NAME, batch.peer))
        for position, decision in enumerate(decisions):
            if decision.outcome == "busy":
                batch.failed(batch.device, f"the gateway {batch.peer} is busy: {decision.reason}")
                batch.left = batch.left[position:]
                self._pause(ctx, batch, max(decision.retry_after_s, _PAUSE_S_MIN))
                return
        batch.finish(ctx, "written", "")


_PAUSE_S_MIN = 0.01
"""Prevents a busy loop if the peer asks for a retry without delay."""
