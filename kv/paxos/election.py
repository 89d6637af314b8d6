"""Leader election: the timer, the pre-vote, and one Phase 1 for all positions not known to be chosen.

A promise to a higher ballot deposes the leader. A replica that alone cannot hear the leader would therefore
disturb a healthy group at every timeout. So a candidate first asks who *would* promise (the pre-vote), which
changes no state. Members that hear their leader do not answer, and the candidate gets no majority.

A replica answers the members that it knows, and any candidate that knows more chosen entries than it does.
Such a candidate may have joined in one of those entries. Suppose that d replaces c in {a, b, c} while b is
down. If a then fails and b returns, b and d are a majority. But only a leader could tell b about d, so b must
vote for a stranger (Ongaro 2014, section 4.1).

That is safe, because a promise only restricts the replica that gives it. The *candidate* counts promises, and
only from the members for the first position that it does not know to be chosen. If it has been replaced
without knowing, any majority of those members reports a vote for that change. It proposes the change again
and nothing after it, and then resigns.

Nor can a replaced member keep disturbing a group. The members that know of its replacement know more than it
does, and those that hear a leader answer nobody else. It gets a majority only with members that have missed
the change and hear no leader. Their higher promise can cost the leader one election when they return.

Sometimes only the replaced member knows that the change was chosen, because the leader failed just then. The
newcomer does not campaign before it knows, and a member that is far behind gets no promises. So a replaced
member that is asked by such a replica, and hears no leader, campaigns once more (`hand_over`). That is safe,
because a proposer need not be an acceptor: it counts only the promises and votes of the present members, and
never its own. It brings a majority up to date, serves nothing, and resigns.
"""

from __future__ import annotations

from math import inf
from typing import Protocol

from kv.paxos.acceptor import Acceptor
from kv.paxos.execution import Execution
from kv.paxos.leader import Leader
from kv.paxos.lease import VoteLease
from kv.paxos.messages import (
    Ballot,
    Member,
    Members,
    Prepare,
    PreVote,
    PreVoteGranted,
    Promise,
    Refused,
    Vote,
)
from kv.paxos.quorum import majority
from kv.paxos.settings import Settings
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.store import Store

ELECTION: Timer = ("replication", "election")
_TRIES_MAX = 64
_VOTE_OVERHEAD_BYTES = 32
"""About what a vote needs in a message, in addition to its entry."""
_LATE_RATIO = 0.02
"""A timer that is late by this share of the election timeout reveals that the replica was stalled."""


class Candidacy:
    """The tally of one attempt to lead in `ballot`: its pre-votes, and its promises with their votes."""

    def __init__(self, ballot: Ballot, members: Members) -> None:
        self.ballot = ballot
        self.preparing = False
        """Whether the pre-vote is over and Phase 1 has begun."""
        self.promised: dict[Member, int] = {}
        """The chosen position of each member whose promise is complete."""
        self._members = members
        self._granted: dict[Member, None] = {}
        self._next_part: dict[Member, int] = {}
        """The number of the promise part that each member must send next."""
        self._votes: dict[int, Vote] = {}
        """The vote with the highest ballot at each log position."""

    def grant(self, member: Member) -> bool:
        """Count a pre-vote and return whether there is a majority."""
        if member in self._members:
            self._granted[member] = None
        return len(self._granted) >= majority(len(self._members))

    @property
    def prepared(self) -> bool:
        """Whether a majority has sent complete promises."""
        return len(self.promised) >= majority(len(self._members))

    def promise(self, member: Member, promise: Promise) -> None:
        """Count one part of a promise.

        A promise with many votes is split into several messages, numbered from 0. They count only in order,
        because a promise that lacks a part could hide a chosen entry. A repeated promise starts again at 0.
        """
        if member not in self._members:
            return
        is_first_part = promise.part == 0
        is_next_part = promise.part == self._next_part.get(member)
        if not (is_first_part or is_next_part):
            return
        self._next_part[member] = promise.part + 1
        for vote in promise.votes:
            self.count(vote)
        if promise.last:
            self.promised[member] = promise.chosen

    def count(self, vote: Vote) -> None:
        """Keep the highest-ballot vote at each position. Only its value can have been chosen."""
        highest_vote = self._votes.get(vote.position)
        if highest_vote is None or highest_vote.ballot < vote.ballot:
            self._votes[vote.position] = vote

    def entries(self, after: int) -> list[bytes | None]:
        """The entries to propose again above `after`, with None for holes."""
        last = max(self._votes, default=after)
        votes = [self._votes.get(position) for position in range(after + 1, last + 1)]
        return [vote.entry if vote is not None else None for vote in votes]


class Candidate(Protocol):
    """What an election needs from its replica."""

    @property
    def me(self) -> Member:
        """The replica's identity."""

    @property
    def votes(self) -> bool:
        """Whether the replica is a voter."""

    @property
    def leads(self) -> Leader | None:
        """The leader state, or None if the replica does not lead."""

    def lead(self, ctx: Context, candidacy: Candidacy) -> None:
        """Become leader after a majority has promised."""

    def step_down(self, ctx: Context) -> None:
        """Step down and forget the leader."""

    def broadcast(self, ctx: Context, message: Message) -> None:
        """Send to all other members."""

    def disk(self, ctx: Context) -> Store:
        """The store for promises."""


class Election:
    """One replica's part in elections."""

    def __init__(
        self, replica: Candidate, acceptor: Acceptor, execution: Execution, settings: Settings
    ) -> None:
        self.candidacy: Candidacy | None = None
        self._replica = replica
        self._acceptor = acceptor
        self._execution = execution
        self._timeout_s = settings.election_timeout_s
        self._retry_s = settings.election_timeout_s / settings.idle_stretch
        self._message_bytes_max = settings.message_bytes_max
        self._vote_lease = VoteLease()
        self._due_s = 0.0
        """When to campaign. Each message of the leader moves this time, but not the timer."""
        self._timer_s = inf
        """When the timer should fire, while the replica waits for a leader."""
        self._extended = False
        """Whether the wait was extended since the last contact with a leader."""
        self._highest_round = 0
        """The highest round seen in a refusal."""
        self._tries = 0
        """Number of vote requests since the last contact with a leader."""
        self._asked_by: Address | None = None
        """The candidate that got the latest promise, until a leader is heard."""

    def restarted(self, ctx: Context) -> None:
        """Refuse all candidates for one timeout, because a lease granted before the crash may still run."""
        self._vote_lease.grant(leader=None, now_s=ctx.now, duration_s=self._timeout_s)
        self.await_leader(ctx)

    def await_leader(self, ctx: Context) -> None:
        """Campaign if no leader is heard for 1 to 1.5 election timeouts."""
        self._postpone(ctx)
        self._wait_until_due(ctx)

    def campaign_after(self, ctx: Context, delay_s: float) -> None:
        """Campaign after `delay_s`, without waiting for a leader."""
        self._due_s = ctx.now + delay_s
        self._timer_s = inf
        ctx.set_timer(ELECTION, delay_s)

    def heard(self, ctx: Context, leader: Address) -> None:
        """Renew the leader's lease and postpone the election."""
        self.candidacy = None
        self._asked_by = None
        self._tries = 0
        self._extended = False
        self._vote_lease.grant(leader, ctx.now, self._timeout_s)
        self._postpone(ctx)

    def resigned(self, ctx: Context, leader: Address) -> None:
        """Campaign soon. A leader that has stepped down does not use its lease, so nobody waits for it."""
        self.candidacy = None  # it would count a majority of the old members
        if self._vote_lease.release(leader):
            self._replica.step_down(ctx)
            self._campaign_soon(ctx)

    def on_timer(self, ctx: Context) -> None:
        """Campaign, unless the leader was heard since the timer was set.

        After a stall it waits once more, because a shared disk or processor stalls the leader too.
        """
        if self._replica.leads is not None:
            return
        lateness_s = ctx.now - self._timer_s
        was_stalled = lateness_s > _LATE_RATIO * self._timeout_s
        if was_stalled and not self._extended:
            self._extended = True
            self._due_s = max(self._due_s, ctx.now + self._timeout_s / 2)
        if self.candidacy is None and ctx.now < self._due_s:
            self._wait_until_due(ctx)
        else:
            self.campaign(ctx)

    def campaign(self, ctx: Context, *, at_once: bool = False) -> None:
        """Start a pre-vote. Only the current leader may skip it with `at_once`."""
        self._replica.step_down(ctx)
        self.candidacy = None
        self._wait_for_votes(ctx)
        if self._replica.votes:
            self._begin_candidacy(ctx, at_once=at_once)

    def hand_over(self, ctx: Context) -> None:
        """Campaign without a vote, for a replica that has missed a change, unless a leader is heard."""
        replica = self._replica
        if replica.votes or replica.leads is not None or self.candidacy is not None or ctx.now < self._due_s:
            return
        self._wait_for_votes(ctx)  # the timer ends this attempt
        self._begin_candidacy(ctx, at_once=False)

    def _begin_candidacy(self, ctx: Context, *, at_once: bool) -> None:
        replica = self._replica
        # A chosen entry that is not executed yet may change the members.
        if self._execution.behind(self._acceptor.chosen):
            return
        highest_round = max(self._acceptor.promised.round, self._highest_round)
        ballot = Ballot(highest_round + 1, replica.me.disk)
        self.candidacy = Candidacy(ballot, self._execution.members)
        is_majority_alone = self.candidacy.grant(replica.me)
        if is_majority_alone or at_once:
            self._prepare(ctx, self.candidacy)
        else:
            replica.broadcast(ctx, PreVote(ballot, self._acceptor.chosen))

    def on_pre_vote_granted(self, ctx: Context, sender: Address, granted: PreVoteGranted) -> None:
        candidacy = self.candidacy
        if candidacy is None or candidacy.preparing or candidacy.ballot != granted.ballot:
            return
        if candidacy.grant(Member(sender, granted.disk)):
            self._prepare(ctx, candidacy)

    def on_promise(self, ctx: Context, sender: Address, promise: Promise) -> None:
        candidacy = self.candidacy
        if candidacy is not None and candidacy.preparing and candidacy.ballot == promise.ballot:
            candidacy.promise(Member(sender, promise.disk), promise)
            self._lead_if_prepared(ctx, candidacy)

    def on_refused(self, ctx: Context, sender: Address, refused: Refused) -> None:
        """Retry soon above the promised ballot, whose candidate may never have won."""
        if not self._is_member(sender):
            return
        self._highest_round = max(self._highest_round, refused.promised.round)
        # The sender has promised no higher ballot. It refused because this replica's log is too far behind.
        if refused.promised <= refused.ballot:
            return
        leader = self._replica.leads
        if leader is not None and leader.ballot == refused.ballot:
            self.campaign(ctx)
        elif self.candidacy is not None and self.candidacy.ballot == refused.ballot:
            self.candidacy = None
            self._campaign_soon(ctx)

    def _campaign_soon(self, ctx: Context) -> None:
        self.campaign_after(ctx, self._retry_s * ctx.rng.random() / 4.0)

    def _prepare(self, ctx: Context, candidacy: Candidacy) -> None:
        """Begin Phase 1: count this replica's own promise, and ask the others for theirs."""
        acceptor = self._acceptor
        replica = self._replica
        candidacy.preparing = True
        acceptor.promise(replica.disk(ctx), candidacy.ballot)
        for vote in acceptor.votes(acceptor.chosen):
            candidacy.count(vote)
        if replica.votes:
            candidacy.promised[replica.me] = acceptor.chosen
        self._wait_for_votes(ctx)
        replica.broadcast(ctx, Prepare(candidacy.ballot, acceptor.chosen))
        self._lead_if_prepared(ctx, candidacy)

    def _lead_if_prepared(self, ctx: Context, candidacy: Candidacy) -> None:
        if candidacy.prepared:
            self.candidacy = None
            self._tries = 0
            ctx.cancel_timer(ELECTION)
            self._replica.lead(ctx, candidacy)

    def on_pre_vote(self, ctx: Context, sender: Address, asked: PreVote) -> None:
        if self._may_promise(ctx, sender, asked.ballot, asked.chosen):
            ctx.send(sender, PreVoteGranted(asked.ballot, self._replica.me.disk))
        elif asked.chosen < self._acceptor.chosen:
            self.hand_over(ctx)

    def on_prepare(self, ctx: Context, sender: Address, asked: Prepare) -> None:
        """Promise each ballot only once, so that it has one leader even if two hosts share a disk id."""
        acceptor = self._acceptor
        if asked.ballot == acceptor.promised:
            return
        if not self._may_promise(ctx, sender, asked.ballot, asked.chosen):
            return
        self._replica.step_down(ctx)
        self.candidacy = None
        acceptor.promise(self._replica.disk(ctx), asked.ballot)
        self.await_leader(ctx)
        if self._asked_by == sender:  # a repeat: the stream with the last promise may be stuck
            ctx.reset_stream(sender)
        self._asked_by = sender
        self._send_promise(ctx, sender, after=asked.chosen)

    def _send_promise(self, ctx: Context, candidate: Address, after: int) -> None:
        """Send the votes above the position `after`, in parts that each fit a message."""
        votes: list[Vote] = []
        part = 0
        room_bytes = self._message_bytes_max
        for vote in self._acceptor.votes(after):
            room_bytes -= len(vote.entry) + _VOTE_OVERHEAD_BYTES
            if votes and room_bytes < 0:
                ctx.send(candidate, self._promise(votes, part, last=False))
                votes = []
                part += 1
                room_bytes = self._message_bytes_max - len(vote.entry)
            votes.append(vote)
        ctx.send(candidate, self._promise(votes, part, last=True))

    def _promise(self, votes: list[Vote], part: int, *, last: bool) -> Promise:
        acceptor = self._acceptor
        disk = self._replica.me.disk
        return Promise(acceptor.promised, disk, acceptor.chosen, tuple(votes), part, last)

    def _may_promise(self, ctx: Context, sender: Address, ballot: Ballot, chosen: int) -> bool:
        """Whether `sender` may get a promise. During a lease, other candidates are ignored, not refused."""
        acceptor = self._acceptor
        leader = self._replica.leads
        may_have_joined = bool(self._execution.members) and chosen > acceptor.chosen
        if not (self._is_member(sender) or may_have_joined) or self._vote_lease.blocks(sender, ctx.now):
            return False
        if leader is not None and leader.has_majority(ctx.now):
            return False
        if ballot < acceptor.promised or not acceptor.reaches_back_to(chosen):
            ctx.send(sender, Refused(ballot, acceptor.promised))
            return False
        return True

    def _is_member(self, sender: Address) -> bool:
        return any(member.address == sender for member in self._execution.members)

    def _postpone(self, ctx: Context) -> None:
        self._due_s = ctx.now + self._timeout_s * (1.0 + 0.5 * ctx.rng.random())

    def _wait_until_due(self, ctx: Context) -> None:
        self._timer_s = self._due_s
        ctx.set_timer(ELECTION, self._due_s - ctx.now)

    def _wait_for_votes(self, ctx: Context) -> None:
        """Retry soon in case of loss, then back off, because large promises take time."""
        self._tries += 1
        self._timer_s = inf
        wait_s = self._retry_s * (0.25 + 0.25 * ctx.rng.random())
        backoff = 1 + min(self._tries, _TRIES_MAX) // 4  # grows with every fourth try
        ctx.set_timer(ELECTION, wait_s * backoff)
