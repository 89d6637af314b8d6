"""The primary role: orders entries, decides when they are chosen, and serves reads.

Until a backup has received the state, an entry is chosen once it is on the primary's disk. Afterwards it must
be on both disks. This is safe because only a synced backup may take over (`view_change`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kv.batching import Batcher, Proposal
from kv.primary_backup.journal import Journal, encode_entry
from kv.primary_backup.messages import Flush, Logged, PrimaryEntry, View
from kv.primary_backup.peer import Peer, Stage
from kv.primary_backup.settings import Settings
from kv.records import ChecksummedStore
from kv.replication import Token
from underlay.node import Address, Context


class Primary:
    """The state of a primary over consecutive views. It starts with its whole journal executed."""

    def __init__(
        self,
        ctx: Context,
        view: View,
        journal: Journal,
        settings: Settings,
        time_s: Callable[[Context], float],
    ) -> None:
        self.peer: Peer | None = None
        self._journal = journal
        self._settings = settings
        self._time_s = time_s
        self._first_view = view.number
        self._logged = self.chosen = journal.last
        self._batcher = Batcher(settings.entry_bytes_max)
        self._flush_due = False
        self._proposed = self._executed = 0
        """Counts of proposals, which execute in order."""
        self.follow(ctx, view)

    def follow(self, ctx: Context, view: View) -> list[Token]:
        """Continue in a new view. Return the waiting reads, which are safe: no other server was primary."""
        self.view = view
        tokens = self.peer.lease.take() if self.peer is not None else []
        self.drop_backup()
        self._proposed_in_earlier_views = self._proposed
        self.begin_transfer_if_due(ctx)
        self._journal.forget(self._droppable_through())
        return tokens

    def begin_transfer_if_due(self, ctx: Context) -> None:
        """Send the state to a new backup, once the proposals of earlier views have executed.

        Their large objects went to the previous backup. The new one fetches only those of the transferred
        state before it counts as synced, so that state must include them.
        """
        backup = self.view.backup
        if self.peer is not None or backup is None:
            return
        if self._executed >= self._proposed_in_earlier_views:
            self.peer = Peer(ctx, backup.address, self.view.number, self._journal, self._settings)

    def drop_backup(self) -> None:
        if self.peer is not None:
            self.peer.transfer.close()
            self.peer = None

    @property
    def synced(self) -> bool:
        """Whether the backup has all chosen entries."""
        return self.peer is not None and self.peer.stage is Stage.SYNCED

    def backup(self, sender: Address, view: int) -> Peer | None:
        """The backup, if `sender` and `view` match the current view."""
        backup = self.view.backup
        if backup is None or backup.address != sender or view != self.view.number:
            return None
        return self.peer

    def propose(self, ctx: Context, proposal: Proposal) -> None:
        """Queue a proposal for the flush at the end of this event loop turn."""
        self._batcher.add(proposal)
        self._proposed += 1
        if not self._flush_due:
            self._flush_due = True
            ctx.send(ctx.address, Flush())

    def flush(self, ctx: Context) -> None:
        """Batch queued proposals into entries while the pipeline has room. Send them, and then log them."""
        self._flush_due = False
        if self.peer is not None and self.peer.delays_writes(ctx.now):
            return
        journal = self._journal
        settings = self._settings
        in_flight = journal.last - journal.applied
        room = settings.in_flight_max - in_flight
        first = journal.last + 1
        entries: list[bytes] = []
        while self._batcher and len(entries) < room and journal.size_bytes < settings.retained_bytes_max:
            operations = self._batcher.take(first + len(entries))
            entries.append(encode_entry(PrimaryEntry(self._time_s(ctx), operations)))
        if not entries:
            return
        journal.add(entries)
        if self.peer is not None:
            self.peer.send_entries(ctx)  # a message that follows a write would wait for its sync
        journal.write(ChecksummedStore(ctx.store), first)
        if journal.worth_writing:
            journal.checkpoint()
        ctx.when_durable(Logged(self._first_view, journal.last))

    def read(self, ctx: Context, token: Token) -> bool:
        """Return True if the read can be answered now. Otherwise queue it for the next lease round."""
        # Only a synced backup can take over, so without one no lease is needed.
        if self.peer is None or not self.synced or self.peer.lease.holds(ctx.now):
            return True
        self.peer.lease.wait(token)
        if not self.peer.lease.in_flight:
            self.peer.ask(ctx)
        return False

    def logged(self, message: Logged) -> None:
        """Record how far the primary's log is durable."""
        # Ignore a notice from an earlier period as primary.
        if message.office == self._first_view:
            self._logged = max(self._logged, message.through)

    def choose(self) -> None:
        """Advance `chosen`, and mark the backup as synced once it has all chosen entries."""
        peer = self.peer
        if peer is None or peer.stage is Stage.TRANSFER:
            self.chosen = max(self.chosen, self._logged)
            return
        self.chosen = max(self.chosen, min(self._logged, peer.window.through))
        if peer.window.through >= self.chosen and peer.complete:
            peer.stage = Stage.SYNCED

    def execute(self) -> Iterator[Proposal]:
        """Execute some of the chosen entries and yield the proposals that they complete."""
        journal = self._journal
        for outcomes in journal.execute(self.chosen):
            for proposal in self._batcher.executed(journal.applied, outcomes):
                self._executed += 1
                yield proposal
        journal.forget(self._droppable_through())

    def _droppable_through(self) -> int:
        """The last position that may be dropped from memory. Later entries must still be executed or sent."""
        applied = self._journal.applied
        if self.peer is None:
            return applied
        needed_after = self.peer.needs_log_after
        return applied if needed_after is None else min(applied, needed_after)
