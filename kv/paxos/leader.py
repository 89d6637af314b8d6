"""Phase 2 of one ballot: pipelined proposals, linearizable reads and membership changes.

The leader sends Accept before its own disk has synced. Its own vote counts only after the sync.

`_Change` has the states of a membership change. Invariants are numbered as in
docs/design/storage-internals.md, "Paxos".
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from kv.batching import Batcher, Proposal
from kv.operations import Outcome
from kv.paxos.acceptor import Acceptor
from kv.paxos.execution import Execution
from kv.paxos.follower import Follower
from kv.paxos.group_commit import GroupCommit
from kv.paxos.lease import Lease
from kv.paxos.log import LoggedVote, decode_entry, encode_entry
from kv.paxos.messages import Accepted, Ballot, Flush, Heard, Heartbeat, Member, PaxosEntry, Progress, Synced
from kv.paxos.quorum import reached_by_majority
from kv.paxos.settings import Settings
from kv.records import ChecksummedStore
from kv.replication import Token
from underlay.node import Address, Context

_NO_OP = encode_entry(PaxosEntry(0.0))
_EARLY_BYTES_MAX = 768 * 1024
"""Entries above this total size are sent only after the sync, to spread the copying over two handlers."""
_ADMISSION_LAG_MAX = 16
"""A new member is admitted when it lags by at most this many entries."""


class _Change(Enum):
    """How far the leader is with replacing a member.

    A change must be the only entry in flight (invariant 6). Otherwise the old members could choose an entry
    at a position that belongs to the new ones. So the leader first lets its pipeline run empty:

        NONE         -> CATCHING_UP  a newcomer that has a state asks for admission
        CATCHING_UP  -> DRAINING     it lags by at most `_ADMISSION_LAG_MAX` entries
        DRAINING     -> PROPOSED     all entries in flight are chosen
        DRAINING     -> CATCHING_UP  it is no longer ready, for example because it needs a snapshot
        either       -> NONE         it has not asked for an election timeout
        NONE         -> PROPOSED     Phase 1 found an earlier leader's change (invariant 1)

    For example, a leads a, b and c, and d asks to replace c. Writes go on while d fetches the log. When d is
    close, entries up to 40 are in flight, and new writes wait. Once 40 is chosen, a proposes the members a, b
    and d at 41. Position 42 belongs to a new ballot, which a majority of a, b and d must promise.
    """

    NONE = auto()
    CATCHING_UP = auto()
    """A newcomer has its turn. Proposals go on."""
    DRAINING = auto()
    """Proposals wait."""
    PROPOSED = auto()
    """Proposals wait. This state is final: later entries need a new Phase 1, and so a new `Leader`."""


class _Newcomer(NamedTuple):
    """The replica to admit next."""

    member: Member
    replaces: Address
    asked_s: float
    """When it last asked for admission."""


class Leader:
    """The state of a replica while it leads in `ballot`."""

    def __init__(
        self,
        ctx: Context,
        ballot: Ballot,
        acceptor: Acceptor,
        execution: Execution,
        settings: Settings,
        *,
        time_s: Callable[[Context], float],
    ) -> None:
        self.ballot = ballot
        self.members = execution.members
        self.lease = Lease(self.members, Member(ctx.address, ballot.disk), ctx.now)
        self.serving = False
        """Whether all entries of earlier ballots are executed, so that clients can be served."""
        self._acceptor = acceptor
        self._execution = execution
        self._settings = settings
        self._time_s = time_s
        self._me = Member(ctx.address, ballot.disk)
        self._followers: dict[Address, Follower] = {}
        for member in self.members:
            if member.address != ctx.address:
                self._follow(member)
        self._last = acceptor.chosen
        """The last position proposed in this ballot."""
        self._synced = acceptor.chosen
        self._serving_at: int | None = None
        """The log position of the final no-op of `open`."""
        self._batcher = Batcher(settings.entry_bytes_max)
        self.group_commit = GroupCommit(settings.commit_delay_s)
        self._flush_due = False
        self._unsent = False
        """Whether entries wait for the leader's sync before they are sent (`_EARLY_BYTES_MAX`)."""
        self._reads: deque[tuple[int, Token]] = deque()
        """Reads, and the heartbeat round that must be confirmed for each."""
        self._change = _Change.NONE
        self._newcomer: _Newcomer | None = None
        """Set only in the states `CATCHING_UP` and `DRAINING`."""

    def open(self, ctx: Context, found: Sequence[bytes | None], promised: dict[Member, int]) -> None:
        """Propose the entries from Phase 1, no-ops for the holes, and a final no-op.

        Once the final no-op is executed, so is every entry that an earlier leader got chosen.
        """
        for member, chosen in promised.items():
            if member != self._me:
                self._followers[member.address].reached(ctx, chosen)
        entries = []
        for data in found:
            if data is None:
                entries.append(_NO_OP)
                continue
            entries.append(data)
            if decode_entry(data).members:
                self._change = _Change.PROPOSED  # The new members decide all later positions (invariant 6).
                break
        if self._change is not _Change.PROPOSED:
            entries.append(_NO_OP)
            self._serving_at = self._last + len(entries)
        self._append(ctx, entries)
        self.send_heartbeats(ctx)

    @property
    def has_recovered(self) -> bool:
        """Whether the final no-op of `open` has executed."""
        return self._serving_at is not None and self._execution.applied >= self._serving_at

    def start_serving(self) -> bool:
        """Start serving if the leader has recovered. Returns True only once."""
        if self.serving or not self.has_recovered:
            return False
        self.serving = True
        return True

    def propose(self, ctx: Context, proposal: Proposal) -> None:
        """Queue a proposal for the flush at the end of this event loop turn."""
        self._batcher.add(proposal)
        self.group_commit.proposed(len(proposal.operations))
        if not self._flush_due:
            self._flush_due = True
            ctx.send(ctx.address, Flush())

    def flush(self, ctx: Context) -> bool:
        """Batch queued proposals into entries while the pipeline has room. Return whether it logged any."""
        self._flush_due = False
        if not self._batcher or any(follower.delays_writes(ctx.now) for follower in self._followers.values()):
            return False
        if self.group_commit.waits(ctx):
            return False
        if self._change in (_Change.DRAINING, _Change.PROPOSED):
            return False
        in_flight = self._last - self._execution.applied
        room = self._settings.in_flight_max - in_flight
        entries: list[bytes] = []
        while self._batcher and len(entries) < room:
            operations = self._batcher.take(self._last + len(entries) + 1)
            entries.append(encode_entry(PaxosEntry(self._time_s(ctx), operations)))
            self.group_commit.logged(ctx, len(operations))
        if entries:
            self._append(ctx, entries)
        return bool(entries)

    def executed(self, outcomes: list[Outcome]) -> list[Proposal]:
        """Take the outcomes of the entry just executed, and return the proposals that it completes."""
        if self.serving:  # earlier entries were proposed in other ballots
            self.group_commit.executed(len(outcomes))
        return self._batcher.executed(self._execution.applied, outcomes)

    def read(self, ctx: Context, token: Token) -> bool:
        """Return True if the lease holds. Otherwise queue the read until a later heartbeat is confirmed."""
        lease = self.lease
        if lease.holds(ctx.now, self._settings.lease_s):
            return True
        self._reads.append((lease.round + 1, token))
        # Start a round only if none is in flight. Otherwise `confirmed_reads` starts the next one.
        if lease.round == lease.confirmed:
            self.send_heartbeats(ctx)
        return False

    def confirmed_reads(self, ctx: Context) -> list[Token]:
        """The reads that may be answered now."""
        tokens = []
        while self._reads:
            needed_round, token = self._reads[0]
            if needed_round > self.lease.confirmed:
                break
            self._reads.popleft()
            tokens.append(token)
        if self._reads and self.lease.round == self.lease.confirmed:
            self.send_heartbeats(ctx)
        return tokens

    def send_heartbeats(self, ctx: Context) -> None:
        heartbeat = Heartbeat(self.ballot, self.lease.begin_round(ctx.now), self._acceptor.chosen)
        for address, follower in self._followers.items():
            follower.give_up_if_silent(ctx.now)
            ctx.send(address, heartbeat)

    def has_majority(self, now_s: float) -> bool:
        """Whether a majority confirmed a heartbeat sent within the election timeout, or one of the last few.

        A stalled leader sends none, so its own stall does not depose it. Reads depend on the lease instead.
        """
        if now_s - self.lease.confirmed_at_s <= self._settings.election_timeout_s:
            return True
        unconfirmed_rounds = self.lease.round - self.lease.confirmed
        return unconfirmed_rounds < self._settings.heartbeats - 1

    def synced(self, ctx: Context, through: int) -> None:
        """Record that the leader's log is durable up to `through`."""
        self._synced = max(self._synced, through)
        if self._unsent:
            self._send_entries(ctx)

    def on_progress(self, ctx: Context, member: Member, reply: Progress) -> None:
        """Handle a follower's reply to an Accept, a heartbeat or a snapshot chunk, and send it more."""
        if isinstance(reply, Heard):
            self.lease.heard(member, reply.round)
            self._follow_returned_disk(member, reply.round)
        follower = self._follower(member)
        if follower is None:
            return
        if isinstance(reply, Accepted):
            follower.reached(ctx, reply.through)
            if reply.gap:
                follower.window.on_gap()
        elif isinstance(reply, Heard):
            follower.reached(ctx, reply.through)
            follower.go_back_if_forgotten(ctx.now, reply.through)
            follower.send_again_if_stuck(ctx)
        else:
            follower.stored(ctx, reply.snapshot, reply.next)
        follower.send_entries(ctx, self._last)

    def lost(self, peer: Address) -> None:
        """The stream to a peer was reset."""
        follower = self._followers.get(peer)
        if follower is not None:
            follower.lost()

    def chosen(self) -> int:
        """The position up to which a majority has accepted in this ballot (Lamport 2001, section 2.2)."""
        return min(reached_by_majority(map(self._reached, self.members)), self._last)

    def needed_from(self, now_s: float) -> int:
        """The first log position needed by a follower that is catching up."""
        positions = [follower.needs_log_after(now_s) for follower in self._followers.values()]
        return min((position for position in positions if position is not None), default=self._last) + 1

    def close(self) -> None:
        """Abandon the snapshots that are being sent."""
        for follower in self._followers.values():
            follower.end_snapshot()

    def admit(self, ctx: Context, newcomer: Member, replaces: Address, *, empty: bool) -> None:
        """Bring a new replica up to date and schedule it to replace a member.

        A member's new disk replaces only its old disk, so the group keeps its size and its addresses. A copy
        of a member's disk is never admitted, because the two would prepare the same ballots (invariant 2).
        """
        if any(member.disk == newcomer.disk for member in self.members):
            return
        addresses = [member.address for member in self.members]
        if newcomer.address in addresses:
            replaces = newcomer.address
        if replaces not in addresses:
            return
        follower = self._followers.get(newcomer.address)
        if follower is None or follower.member != newcomer:
            follower = self._follow(newcomer)
        if empty and follower.snapshot is None:
            follower.reached(ctx, 0)
            follower.begin_snapshot(ctx)
        follower.send_again_if_stuck(ctx)  # an empty replica does not answer heartbeats
        # Only one newcomer is scheduled at a time, and only once it has a state.
        if empty or self._change is _Change.PROPOSED:
            return
        self._forget_silent_newcomer(ctx.now)
        if self._newcomer is None:
            self._change = _Change.CATCHING_UP
        elif self._newcomer.member.address != newcomer.address:
            return
        self._newcomer = _Newcomer(newcomer, replaces, asked_s=ctx.now)

    def change_members(self, ctx: Context) -> None:
        """Propose the membership change once the new replica is ready and the pipeline is empty."""
        self._forget_silent_newcomer(ctx.now)
        newcomer = self._newcomer
        if newcomer is None or not self.serving:
            return
        follower = self._follower(newcomer.member)
        if follower is None or follower.snapshot is not None or not follower.answered:
            self._change = _Change.CATCHING_UP
            return
        chosen = self._acceptor.chosen
        if follower.window.through >= chosen - _ADMISSION_LAG_MAX:
            self._change = _Change.DRAINING
        if self._change is _Change.DRAINING and self._last == chosen:  # Nothing is in flight (invariant 6).
            staying = [member for member in self.members if member.address != newcomer.replaces]
            self._newcomer = None
            self._change = _Change.PROPOSED
            members = tuple(sorted([*staying, newcomer.member]))
            self._append(ctx, [encode_entry(PaxosEntry(self._time_s(ctx), members=members))])

    def dismiss_replaced(self, ctx: Context) -> None:
        """Tell a replaced follower that the change was chosen. It would otherwise campaign for ever."""
        staying = [member.address for member in self._execution.members]
        for address in self._followers:
            if address not in staying:
                ctx.send(address, Heartbeat(self.ballot, self.lease.round, self._acceptor.chosen))

    def _forget_silent_newcomer(self, now_s: float) -> None:
        """A newcomer asks once per heartbeat. One that has stopped gets no vote, and blocks no other."""
        if self._newcomer is not None and now_s - self._newcomer.asked_s > self._settings.election_timeout_s:
            self._newcomer = None
            self._change = _Change.NONE

    def _follow_returned_disk(self, member: Member, round_: int) -> None:
        """Follow the disk that now answers at an address, if it is not the one that is followed there.

        A host may start without its disk, and later with it again. That disk takes itself for a member, so it
        does not ask for admission. If it has been replaced, it learns so from the log, and then asks. Its
        replies count only once it is a member, like those of any newcomer.
        """
        follower = self._followers.get(member.address)
        # A reply to an earlier round may be a late one from the disk that has gone.
        if follower is not None and follower.member != member and round_ > follower.since_round:
            self._follow(member)

    def _append(self, ctx: Context, entries: Sequence[bytes]) -> None:
        acceptor = self._acceptor
        first = self._last + 1
        self._last += len(entries)
        for position, entry in enumerate(entries, first):
            acceptor.log.add(position, LoggedVote(self.ballot, entry, acceptor.chosen))
        # Send before writing, because a message that follows a write waits for its sync.
        if sum(map(len, entries)) <= _EARLY_BYTES_MAX:
            self._send_entries(ctx)
        else:
            self._unsent = True
        store = ChecksummedStore(ctx.store)
        for position in range(first, self._last + 1):
            acceptor.log.write(store, position)
        acceptor.through = self._last
        self._execution.prefetch(self._last, acceptor.log.entry)
        ctx.when_durable(Synced(self.ballot, self._last))

    def _send_entries(self, ctx: Context) -> None:
        self._unsent = False
        for follower in self._followers.values():
            follower.send_entries(ctx, self._last)

    def _follow(self, member: Member) -> Follower:
        if member.address in self._followers:
            self._followers[member.address].end_snapshot()
        follower = Follower(member, self.ballot, self._acceptor, self._execution, self._settings)
        follower.since_round = self.lease.round
        self._followers[member.address] = follower
        return follower

    def _follower(self, member: Member) -> Follower | None:
        follower = self._followers.get(member.address)
        if follower is not None and follower.member == member:
            return follower
        return None

    def _reached(self, member: Member) -> int:
        if member == self._me:
            return self._synced
        follower = self._follower(member)
        return follower.window.through if follower is not None else 0
