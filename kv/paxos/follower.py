"""The leader's flow control for one follower: a window of entries, or of snapshot chunks.

Acknowledgements are cumulative, so a lost one is harmless.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from math import inf

from kv.paxos.acceptor import Acceptor
from kv.paxos.execution import Execution
from kv.paxos.messages import Accept, Ballot, Chunk, Member
from kv.paxos.settings import Settings
from kv.state.transfer import Part, Transfer
from underlay.node import Context

_PROGRESS_INTERVAL_S_MAX = 15.0
_QUEUED_BYTES_MAX = 16 * 1024 * 1024
"""A snapshot is given up when this many changes wait for a silent follower."""


class Follower:
    """A follower's replication progress in `ballot`."""

    def __init__(
        self, member: Member, ballot: Ballot, acceptor: Acceptor, execution: Execution, settings: Settings
    ) -> None:
        self.member = member
        self.through: int | None = None
        """The follower's log matches the leader's up to here; None before its first reply."""
        self.snapshot: Transfer | None = None
        self._snapshot_number = 0
        self._acknowledged_s = -inf
        self._sent = 0
        self._in_flight: deque[tuple[int, int]] = deque()
        """Last position and size in bytes of each unacknowledged Accept."""
        self._ballot = ballot
        self._acceptor = acceptor
        self._execution = execution
        self._settings = settings
        self._timeout_s = settings.election_timeout_s
        self._progress_s = -inf
        self._rewound = False

    def send_entries(self, ctx: Context, last: int) -> None:
        """Send unsent entries up to `last`, as far as the window allows."""
        if self.through is None or self.snapshot is not None or self._sent >= last:
            return
        log, settings = self._acceptor.log, self._settings
        if self._sent == self.through:
            self._progress_s = ctx.now
        while self._sent < last and self._has_room():
            first = self._sent + 1
            if first < log.first:
                self.begin_snapshot(ctx)
                return
            entries: list[bytes] = []
            size_bytes = 0
            for position in range(first, min(last, self.through + settings.window_max) + 1):
                slot = log.get(position)
                assert slot is not None, f"the leader's log has a hole at {position}"
                size_bytes += len(slot.entry)
                if entries and size_bytes > settings.message_bytes_max:
                    size_bytes -= len(slot.entry)
                    break
                entries.append(slot.entry)
            accept = Accept(self._ballot, first, tuple(entries), self._acceptor.chosen)
            ctx.send(self.member.address, accept)
            self._sent += len(entries)
            self._in_flight.append((self._sent, size_bytes))

    def reached(self, ctx: Context, through: int) -> None:
        """Record an acknowledgement up to `through`."""
        if self.through is None:
            self.through = self._sent = through
        elif through > self.through:
            self.through = through
            self._sent = max(self._sent, through)
            self._rewound = False
            if self.snapshot is None:  # log progress must not delay the retry of a lost chunk
                self._note_progress(ctx)
            while self._in_flight and self._in_flight[0][0] <= through:
                self._in_flight.popleft()

    def rewind(self) -> None:
        """Treat the entries in flight as lost, so that `send_entries` resends them."""
        self._sent = self.through or 0
        self._in_flight.clear()
        self._rewound = True

    def missed(self) -> None:
        """Rewind only once for a gap: every Accept that was in flight reports the same gap."""
        if not self._rewound:
            self.rewind()

    def send_again_if_stuck(self, ctx: Context) -> None:
        """Resend on a new stream if the follower answers but makes no progress.

        TCP may back off for long after a cut. The timeout doubles so that retries do not fill a slow link.
        """
        if self.through is None or (self.snapshot is None and self._sent == self.through):
            return
        if ctx.now - self._progress_s > self._timeout_s:
            self._progress_s = ctx.now
            self._timeout_s *= 2.0
            ctx.reset_stream(self.member.address)
            if self.snapshot is not None:
                self._send_parts(ctx, self.snapshot.in_flight)
            else:
                self.rewind()

    def lost(self) -> None:
        """After a stream reset, resend when the follower next answers."""
        if self.snapshot is not None:
            self._progress_s = -inf
        else:
            self.rewind()

    def begin_snapshot(self, ctx: Context) -> None:
        """Start sending a snapshot of the current state."""
        self.end_snapshot()
        self._execution.snapshots += 1
        self._snapshot_number = self._execution.snapshots
        self.snapshot = Transfer(self._execution, self._settings.message_bytes_max)
        self._progress_s = ctx.now
        self._in_flight.clear()
        self._send_parts(ctx, self.snapshot.in_flight)

    def end_snapshot(self) -> None:
        if self.snapshot is not None:
            self.snapshot.close()
            self.snapshot = None

    def stored(self, ctx: Context, number: int, next_: int) -> None:
        """Handle the acknowledgement of all chunks before `next_` of that snapshot."""
        snapshot = self.snapshot
        if snapshot is None or number != self._snapshot_number:
            return
        # A lower number is a late acknowledgement, unless nothing else comes: then it has lost chunks.
        if next_ < snapshot.acknowledged and (next_ == 0 or not self._progresses(ctx.now)):
            self.begin_snapshot(ctx)
        elif next_ > snapshot.acknowledged:
            self._note_progress(ctx)
            self._send_parts(ctx, snapshot.acknowledge(next_))
            if snapshot.done:
                self.end_snapshot()
                self.through = self._sent = max(self.through or 0, snapshot.position or 0)

    def delays_writes(self, now_s: float) -> bool:
        """Whether writes must wait for its snapshot. They never wait for a silent follower."""
        return self.snapshot is not None and self.snapshot.outpaced and self._progresses(now_s)

    def give_up_if_silent(self, now_s: float) -> None:
        """Bound the memory of a snapshot that makes no progress."""
        if self.snapshot and self.snapshot.queued_bytes > _QUEUED_BYTES_MAX and not self._progresses(now_s):
            self.end_snapshot()
            self.rewind()

    def needs_log_after(self, now_s: float) -> int | None:
        """The position from which it is catching up, or will after its snapshot."""
        if self.snapshot is not None:
            return self.snapshot.position
        return self.through if self._progresses(now_s) else None

    def _progresses(self, now_s: float) -> bool:
        return now_s - self._acknowledged_s < self._settings.election_timeout_s

    def _send_parts(self, ctx: Context, parts: Iterable[Part]) -> None:
        for part in parts:
            ctx.send(self.member.address, Chunk(self._ballot, self._snapshot_number, *part))

    def _note_progress(self, ctx: Context) -> None:
        self._acknowledged_s = ctx.now
        took_s = min(ctx.now - self._progress_s, _PROGRESS_INTERVAL_S_MAX)
        self._progress_s = ctx.now
        self._timeout_s = max(self._settings.election_timeout_s, 2.0 * took_s)

    def _has_room(self) -> bool:
        assert self.through is not None
        settings = self._settings
        return (
            self._sent - self.through < settings.window_max
            and sum(size_bytes for _, size_bytes in self._in_flight) < settings.window_bytes_max
        )
