"""Drains a spool into its destination, through the `Write` of a `Driver`.

A rejected batch is split before anything is dead-lettered, so that only the bad observation is affected.

A batch is *stuck* from its first failed attempt, or once it has taken too long, until it is written or
rejected. The destination is failing while any batch is stuck, even if those of other devices get through.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Literal

from gateway.delivery.device_queue import Entry
from gateway.delivery.spool import Spool
from underlay.messages import Message
from underlay.node import Address, Context, Timer

Outcome = Literal["written", "again", "refused"]
"""`written`: durable. `again`: failed or unknown, so retry. `refused`: permanently rejected."""

PACE_SLACK_S = 1e-6
"""Added to the rate timer, which clock rounding could otherwise fire before the token is available."""

Finish = Callable[[Context, Outcome, str], None]
"""Takes a write's outcome and error message."""

Write = Callable[[Context, tuple[Entry, ...], list[bytes], Finish], None]
"""Writes a batch and calls `Finish` once, later. It must tolerate repeats, and delay an `again` itself."""

OnWritten = Callable[[Context, Entry, bytes], None]
OnRejected = Callable[[Context, Entry, bytes, str], None]
Failed = Callable[[str, str], None]
"""Reports an attempt that the driver will retry. Takes the `Entry.device` of the batch, and the error."""
RETRY_S = 1.0
"""Delay before a driver retries a failed write."""
STUCK_S = 10.0
"""A write that takes longer than this is stuck, even if no error has been reported."""


class Driver:
    """Provides the `Write` for a type of destination. A handler returns True if the event was its own."""

    def on_start(self, ctx: Context) -> None:
        """Open connections, if the driver needs any."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        return False

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        return False

    def on_peer_down(self, ctx: Context, peer: Address) -> bool:
        return False


@dataclass(slots=True)
class _InFlight:
    """A device's unfinished batch."""

    since_s: float
    error: str = ""
    """That of its last failed attempt."""


class Writer:
    """Writes to the destination `name` of type `kind`, with up to `lanes` batches in flight.

    Each observation ends in one call: `written`, or `rejected` with the reason.
    `stuck_s` replaces `STUCK_S` for a destination whose writes are slow by design.
    """

    def __init__(
        self,
        name: str,
        kind: str,
        spool: Spool,
        lanes: int,
        write: Write,
        written: OnWritten,
        rejected: OnRejected,
        stuck_s: float = STUCK_S,
    ) -> None:
        self.name = name
        self.type = kind
        self.spool = spool
        self.pace: Timer = ("pace", name)
        """The rate limit timer. Call `pump` when it fires."""
        self.delivered = self.failures = 0
        self._stuck_s = stuck_s
        self._in_flight: dict[str, _InFlight] = {}
        """By device, the oldest first."""
        self._rejection = ""
        """Why the destination rejected an observation, until it accepts another."""
        self._free = lanes
        """The number of further batches that may be in flight."""
        self._write_batch = write
        self._written = written
        self._rejected = rejected
        self._waits = False
        """Whether the last `pump` set the timer `pace`."""

    def pump(self, ctx: Context) -> None:
        """Start as many batches as the free lanes and rate limits allow."""
        while self._free:
            batch = self.spool.batch(ctx.now)
            if not batch:
                break
            self._free -= 1
            self._in_flight[batch[0].device] = _InFlight(ctx.now)
            self._write(ctx, batch)
        # Without a free lane, no timer is needed: the next batch that finishes calls `pump`.
        wait_s = self.spool.wait_s(ctx.now) if self._free else None
        if wait_s is not None:
            ctx.set_timer(self.pace, wait_s + PACE_SLACK_S)
        elif self._waits:
            ctx.cancel_timer(self.pace)
        self._waits = wait_s is not None

    def failed(self, device: str, error: str) -> None:
        """Record a failed attempt to write the device's batch."""
        self.failures += 1
        self._in_flight[device].error = error

    def trouble(self, now: float) -> str:
        """Why the destination is failing, or an empty string."""
        for batch in self._in_flight.values():
            if batch.error:
                return batch.error
        if any(now - batch.since_s > self._stuck_s for batch in self._in_flight.values()):
            return f"a write has taken more than {self._stuck_s:.0f} s"
        return self._rejection

    def _write(self, ctx: Context, batch: tuple[Entry, ...]) -> None:
        data = [ctx.store.get(entry.spool_key) or b"" for entry in batch]

        self._write_batch(ctx, batch, data, partial(self._on_finished, batch, data))

    def _on_finished(
        self, batch: tuple[Entry, ...], data: list[bytes], ctx: Context, outcome: Outcome, trouble: str
    ) -> None:
        device = batch[0].device
        if outcome == "written":
            self._rejection = ""
            self.delivered += len(batch)
            self._end(ctx, device)
            for entry, value in zip(batch, data, strict=True):
                self._written(ctx, entry, value)
        else:
            self.failed(device, trouble)
            if outcome == "again":
                self._write(ctx, batch)
                return
            # It is not known which observation was refused, so try the first one alone.
            if len(batch) > 1:
                first_entry = self.spool.shrink_batch(device)
                self._write(ctx, (first_entry,))
                return
            self._rejection = trouble
            self._end(ctx, device)
            self._rejected(ctx, batch[0], data[0], trouble)
        self.pump(ctx)

    def _end(self, ctx: Context, device: str) -> None:
        self.spool.done(ctx.store, device)
        del self._in_flight[device]
        self._free += 1
