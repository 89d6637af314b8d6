"""The primary's flow control for its backup: a window of state chunks, then of entries.

Acknowledgements are cumulative, so a lost one is harmless.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from enum import Enum

from kv.primary_backup.journal import Journal
from kv.primary_backup.lease import Lease
from kv.primary_backup.messages import Chunk, Confirm, Forward
from kv.primary_backup.settings import Settings
from kv.state.transfer import Part, Transfer
from underlay.node import Address, Context


class Stage(Enum):
    """The backup's progress towards being synced."""

    TRANSFER = "transfer"
    """The backup receives the state. Writes are chosen without it."""
    CATCHING_UP = "catching up"
    """The backup receives the entries logged during the transfer. New writes wait for it."""
    SYNCED = "synced"
    """The backup has every acknowledged write and may take over."""


class Peer:
    """Tracks the backup of one view. The constructor starts the state transfer."""

    def __init__(
        self, ctx: Context, address: Address, view: int, journal: Journal, settings: Settings
    ) -> None:
        self.stage = Stage.TRANSFER
        self.complete = False
        """Whether the backup has the large objects, which the transfer leaves out."""
        self.lease = Lease(settings.lease_s)
        self.through = journal.applied
        """The last position that the backup has logged. It has no meaning during the transfer."""
        self._address = address
        self._view = view
        self._journal = journal
        self._settings = settings
        self._sent = self.through
        self._announced = self.through
        """The chosen position last sent to the backup."""
        self._in_flight: deque[tuple[int, int]] = deque()
        """Last position and size in bytes of each unacknowledged Forward."""
        self._rewound = False
        self._progress_s = ctx.now
        self._timeout_s = settings.dead_s
        self._waits_since_s: float | None = ctx.now
        """Start of the current wait for a reply."""
        self.transfer = Transfer(journal, settings.message_bytes_max)
        self._send_parts(ctx, self.transfer.in_flight)

    @property
    def needs_log_after(self) -> int | None:
        """The position from which the backup needs entries, once that is known."""
        return self.transfer.position if self.stage is Stage.TRANSFER else self.through

    def delays_writes(self, now_s: float) -> bool:
        """Whether writes must wait for the transfer. For a silent backup they wait only to bound memory."""
        if self.stage is not Stage.TRANSFER:
            return False
        if self.silent(now_s):
            return self.transfer.queued_bytes > self._settings.retained_bytes_max
        return self.transfer.outpaced

    def silent(self, now_s: float) -> bool:
        """Whether a reply has been outstanding for more than `silent_s`."""
        return self._waits_since_s is not None and now_s - self._waits_since_s > self._settings.silent_s

    def send_entries(self, ctx: Context) -> None:
        """Send unsent entries as far as the window allows."""
        if self.stage is Stage.TRANSFER:
            return
        journal, settings = self._journal, self._settings
        while self._sent < journal.last and self._in_flight_bytes() < settings.window_bytes_max:
            entries = journal.entries(self._sent + 1, settings.message_bytes_max)
            self._forward(ctx, entries)
            self._sent += len(entries)
            self._in_flight.append((self._sent, sum(map(len, entries))))
            self._expect_reply(ctx)

    def ask(self, ctx: Context) -> None:
        """Begin a round of the lease."""
        ctx.send(self._address, Confirm(self._view, self.lease.begin_round(ctx.now)))
        self._expect_reply(ctx)

    def tick(self, ctx: Context) -> None:
        """Resend overdue data on a new stream, and announce the chosen position.

        TCP may back off for long after a cut. The timeout doubles so that retries do not fill a slow link.
        """
        if self.lease.waiting:
            self.ask(ctx)
        pending = self.stage is Stage.TRANSFER or self._sent > self.through
        if pending and ctx.now - self._progress_s > self._timeout_s:
            self._progress_s = ctx.now
            self._timeout_s *= 2.0
            ctx.reset_stream(self._address)
            if self.stage is Stage.TRANSFER:
                self._send_parts(ctx, self.transfer.in_flight)
            else:
                self._rewind()
        self.send_entries(ctx)
        fetching = self.stage is Stage.CATCHING_UP and not self.complete
        if self._sent == self.through and (fetching or self._announced < self._journal.applied):
            self._forward(ctx, ())

    def lost(self) -> None:
        """After a stream reset, resend at the next tick."""
        self._progress_s = float("-inf")

    def stored(self, ctx: Context, next_: int) -> None:
        """Handle the acknowledgement of all chunks before `next_`."""
        if self.stage is not Stage.TRANSFER or next_ <= self.transfer.acknowledged:
            return
        self._answered(ctx)
        self._send_parts(ctx, self.transfer.acknowledge(next_))
        if self.transfer.done:
            self.through = self._sent = self._announced = self.transfer.position or 0
            self.stage = Stage.CATCHING_UP
            self._waits_since_s = None
            self.send_entries(ctx)

    def forwarded(self, ctx: Context, through: int, gap: bool) -> None:
        """Handle an acknowledgement. Rewind only once for a gap, which every Forward in flight reports."""
        if self.stage is Stage.TRANSFER:
            return
        if through > self.through:
            self.through = through
            self._sent = max(self._sent, through)
            self._rewound = False
            while self._in_flight and self._in_flight[0][0] <= through:
                self._in_flight.popleft()
            self._answered(ctx)
        if gap and not self._rewound:
            self._rewind()
            self._rewound = True
        self.send_entries(ctx)

    def confirmed(self, ctx: Context) -> None:
        """Record the reply to a lease round."""
        self._answered(ctx)

    def _forward(self, ctx: Context, entries: tuple[bytes, ...]) -> None:
        self._announced = self._journal.applied
        ctx.send(self._address, Forward(self._view, self._sent + 1, entries, self._announced))

    def _rewind(self) -> None:
        self._sent = self.through
        self._in_flight.clear()

    def _in_flight_bytes(self) -> int:
        return sum(size_bytes for _, size_bytes in self._in_flight)

    def _expect_reply(self, ctx: Context) -> None:
        if self._waits_since_s is None:
            self._waits_since_s = self._progress_s = ctx.now

    def _answered(self, ctx: Context) -> None:
        self._progress_s, self._timeout_s = ctx.now, self._settings.dead_s
        pending = self.stage is Stage.TRANSFER or self._sent > self.through or self.lease.in_flight
        self._waits_since_s = ctx.now if pending else None

    def _send_parts(self, ctx: Context, parts: Iterable[Part]) -> None:
        for part in parts:
            ctx.send(self._address, Chunk(self._view, *part))
