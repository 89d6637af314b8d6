"""Compares a restarted primary/backup server with the other one, before either can be overwritten.

Every new view begins with a state transfer, after which the two servers are equal even if the primary's data
was wrong. So a server that starts with data is *held*: it does not ping, and therefore gets no role. It polls
the status of the view service and of the other server, and finds one of these cases:

- The other server has kept running. Its data wins, and this one joins.
- Both servers of a synced view are held. One log is a prefix of the other, and neither server has executed
  more than both have logged. So both hash their state at the end of the shorter log. If they differ, they
  stay held. The view then stays synced, so either can take over when the operator stops the other.
- The other server is silent, or this one has the only complete disk. It stores the digest at the end of its
  log as a `Baseline`, and goes on alone.
- The other server has gone on alone. This one compares itself with that baseline.

Different digests are a dispute only if both logs end in the same synced view. Other logs may rightly differ
at one position. Where no comparison is possible, the server copies its data aside before it joins.

The operator decides a dispute by stopping one server while the other watches. A server that starts with a
stored dispute has not seen that, so it waits for the other one. Otherwise the boot order would decide.

A server that was cut off during a dispute, or while the primary restarted, runs the same check
(`kv.integrity.tenure`).
"""

from __future__ import annotations

import msgspec

from kv.integrity import dispute
from kv.integrity.digest import METHOD, Digest
from kv.integrity.quarantine import NO_ROOM_RETRY_S, Archive, Mark
from kv.integrity.settings import Settings
from kv.integrity.start_report import Baseline, Fingerprint, StartReport, read_baseline, write_baseline
from kv.integrity.tenure import Tenure
from kv.messages import AskStatus, Status
from underlay.node import Address, Context, Timer

_POLL: Timer = ("integrity", "start poll")
_STEP: Timer = ("integrity", "start step")
START_TIMERS = (_POLL, _STEP)


class StartCheck:
    """The check of a server that is held. Its methods raise `Damaged`."""

    def __init__(self, ctx: Context, tenure: Tenure, archive: Archive, settings: Settings) -> None:
        replica = tenure.replica
        self.disputed = dispute.disputed_unix_s(ctx) is not None
        self.waits_for = ""
        """Why its data could not be copied aside."""
        self._tenure = tenure
        self._replica = replica
        self._journal = replica.journal
        self._archive = archive
        self._settings = settings
        self._known_view = replica.known_view
        self._baseline = read_baseline(ctx)
        self._views: Status | None = None
        self._peer: Address = ""
        self._peer_status: Status | None = None
        self._heard_s = ctx.now
        self._unanswered_since_s: dict[Address, float] = {}
        self._rival: int | None = None
        """The incarnation of the peer that was found to differ. None if the dispute is only a stored one."""
        self._goes_alone = False
        self._digest: Digest | None = None
        self._fingerprint: Fingerprint | None = None
        self._copy: Mark | None = None
        self._copy_at_s = ctx.now
        is_empty = self._journal.last == 0 and self._journal.machine.revision == 0
        if is_empty or not self._known_view:  # A restored or refounded disk knows no view.
            self._finish(ctx)
        else:
            ctx.set_timer(_POLL, 0.0)

    @property
    def held(self) -> bool:
        return self._replica.held

    @property
    def finished(self) -> bool:
        return not self.held and self._baseline is None

    def report(self) -> StartReport:
        journal = self._journal
        return StartReport(
            held=self.held,
            incarnation=self._replica.starts,
            view=self._known_view,
            # A server that began to go on alone may have executed a part of any entry.
            first=journal.applied if self._baseline is None else journal.last,
            last=journal.last,
            method=METHOD,
            fingerprint=self._fingerprint,
            baseline=self._baseline,
        )

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if self.finished:
            return
        if timer == _POLL:
            ctx.set_timer(_POLL, self._settings.poll_s)
            if self.held:
                self._ask(ctx, self._replica.views)
            if self._peer:
                self._ask(ctx, self._peer)
        self._step(ctx)

    def on_status(self, ctx: Context, sender: Address, status: Status) -> None:
        self._unanswered_since_s.pop(sender, None)
        if sender == self._replica.views:
            self._views = status
        elif sender == self._peer:
            self._peer_status = status
            self._heard_s = ctx.now
        self._step(ctx)

    def hold_if_passed_over(self, ctx: Context) -> None:
        """Call this after each message. Servers that cannot reach each other both try to go on alone."""
        replica = self._replica
        if self.held or self._baseline is None or replica.view.number <= self._baseline.view:
            return
        if replica.leader != ctx.address:
            replica.held = True
            self._views = self._peer_status = self._rival = None

    def _step(self, ctx: Context) -> None:
        if self._baseline is not None and not self.held:
            self._await_partner(ctx, self._baseline)
        elif self._baseline is not None and self._goes_alone:
            self._complete_baseline(ctx, self._baseline)
        elif self._copy is not None:
            self._copy_more(ctx, self._copy)
        elif self.held and self._views is not None:
            self._decide(ctx, self._views)

    def _decide(self, ctx: Context, views: Status) -> None:
        view = int(views.ballot)
        if view < self._known_view or len(views.members) == 1:  # No transfer can follow.
            self._finish(ctx)
            return
        complete_disks = [views.leader]
        if views.details["synced"]:
            complete_disks.append(str(views.details["backup"]))
        others = [server for server in complete_disks if server != ctx.address]
        if views.leader == ctx.address and self._has_disputed_baseline(view):
            self._replica.release(ctx)  # It offers the baseline again, and serves nothing meanwhile.
            return
        if not others:
            self._go_alone(ctx, view, partner="")
            return
        self._watch(ctx, others[0])
        may_lead = ctx.address in complete_disks
        if self._peer_is_silent(ctx):
            awaits_rival = self.disputed and self._rival is None
            if may_lead and not awaits_rival:
                self._go_alone(ctx, view, self._peer)
        elif self._peer_status is not None:
            theirs = StartReport.of(self._peer_status)
            if theirs is None:
                self._join(ctx, self._peer_status, may_lead=may_lead)
            elif theirs.held:
                if may_lead:
                    self._compare_with_held(ctx, view, theirs)
            # Joining before the next view could make this server the primary instead.
            elif theirs.baseline is not None and view > theirs.baseline.view:
                if theirs.baseline.partner in ("", ctx.address):
                    self._compare_with_baseline(ctx, theirs.baseline)
                else:
                    self._join(ctx, self._peer_status, may_lead=may_lead)

    def _has_disputed_baseline(self, view: int) -> bool:
        baseline = self._baseline
        if not self.disputed or baseline is None:
            return False
        return bool(baseline.partner) and baseline.fingerprint is not None and baseline.view < view

    def _join(self, ctx: Context, peer: Status, *, may_lead: bool) -> None:
        """Accept the data of a peer that offers no digest. Keep a copy if that data is in doubt."""
        # A peer that has found both digests equal stops reporting its own.
        was_compared = self._fingerprint is not None and self._rival is None
        is_unknown = not may_lead and self._tenure.ended_before_that_of(peer)
        if not was_compared and (self.disputed or is_unknown):
            self._begin_copy(ctx)
        else:
            self._finish(ctx)

    def _compare_with_held(self, ctx: Context, view: int, theirs: StartReport) -> None:
        mine = self.report()
        position = min(mine.last, theirs.last)
        comparable = mine.view == theirs.view == view and mine.method == theirs.method
        if self._rival_has_restarted(theirs):
            self._go_alone(ctx, view, self._peer)
        elif not (comparable and mine.reaches(position) and theirs.reaches(position)):
            # A folder may have been replaced by an older one, so the more recent server goes first.
            if (mine.view, mine.last, ctx.address) > (theirs.view, theirs.last, self._peer):
                self._go_alone(ctx, view, self._peer)
        else:
            fingerprint = self._hash_more(ctx, position)
            if fingerprint is None:
                return
            if fingerprint == theirs.fingerprint:
                self._finish(ctx)
            elif fingerprint.contradicts(theirs.fingerprint):
                self._begin_dispute(ctx, theirs.incarnation)

    def _compare_with_baseline(self, ctx: Context, baseline: Baseline) -> None:
        theirs = baseline.fingerprint
        if theirs is not None and self.report().reaches(theirs.position):
            fingerprint = self._hash_more(ctx, theirs.position)
            if fingerprint is None:
                return
            if fingerprint == theirs:
                self._finish(ctx)
                return
            if _disputes(self.report(), baseline):
                # The incarnation does not matter, because this server cannot take over.
                self._begin_dispute(ctx, rival=0)
                return
        self._begin_copy(ctx)

    def _begin_copy(self, ctx: Context) -> None:
        """A dispute stays until the copy is complete, so that a restart begins the copy again."""
        self._journal.checkpoint()
        # The log's time names the copy, so that a restart does not begin a second one.
        self._copy = Mark(self._journal.last, self._journal.time_s, members=())
        ctx.set_timer(_STEP, 0.0)

    def _go_alone(self, ctx: Context, view: int, partner: Address) -> None:
        if self._known_view != view:
            partner = ""
        self._set_baseline(ctx, Baseline(view, partner))
        if self.disputed:
            self._end_dispute(ctx)
            self._replica.release(ctx)
        else:
            self._goes_alone = True
            ctx.set_timer(_STEP, 0.0)

    def _complete_baseline(self, ctx: Context, baseline: Baseline) -> None:
        fingerprint = self._hash_more(ctx, self._journal.last)
        if fingerprint is not None:
            self._goes_alone = False
            self._set_baseline(ctx, msgspec.structs.replace(baseline, fingerprint=fingerprint))
            self._replica.release(ctx)

    def _await_partner(self, ctx: Context, baseline: Baseline) -> None:
        """Offer the baseline until the other server has joined."""
        self._watch(ctx, baseline.partner)
        if not baseline.partner and self._replica.has_synced_backup:
            self._finish(ctx)
        if self._peer_status is None:
            return
        theirs = StartReport.of(self._peer_status)
        if theirs is None:
            self._finish(ctx)
        elif self._rival is not None and (self._peer_is_silent(ctx) or self._rival_has_restarted(theirs)):
            self._end_dispute(ctx)
            self._set_baseline(ctx, Baseline(baseline.view, baseline.partner))
        elif _disputes(theirs, baseline):
            self._begin_dispute(ctx, theirs.incarnation)

    def _begin_dispute(self, ctx: Context, rival: int) -> None:
        self._rival = rival
        if not self.disputed:
            self.disputed = True
            dispute.begin(ctx, ctx.unix_now)

    def _end_dispute(self, ctx: Context) -> None:
        self._rival = None
        if self.disputed:
            self.disputed = False
            dispute.end(ctx)

    def _hash_more(self, ctx: Context, position: int) -> Fingerprint | None:
        """Return the fingerprint at a position, or work towards it. No client is served, so do not pause."""
        journal = self._journal
        if self._fingerprint is not None and self._fingerprint.position == position:
            return self._fingerprint
        if journal.behind(position):
            self._digest = None
            for _outcomes in journal.execute(position):
                pass  # iterating executes the entries
        else:
            if self._digest is None:
                self._digest = Digest(journal.machine.contents())
            self._digest.step(ctx.store)
            if self._digest.value:
                self._fingerprint = Fingerprint(position, METHOD, self._digest.value.hex())
                self._digest = None
        ctx.set_timer(_STEP, 0.0)
        return None

    def _copy_more(self, ctx: Context, mark: Mark) -> None:
        if ctx.now < self._copy_at_s:
            return
        self.waits_for = ""
        try:
            is_complete = self._archive.copy_more(ctx, mark)
        except OSError as error:
            self.waits_for = f"a copy of its data, which failed: {error.strerror or error}"
            self._copy_at_s = ctx.now + NO_ROOM_RETRY_S
            return
        if is_complete:
            self._finish(ctx)
        else:
            ctx.set_timer(_STEP, self._settings.pause_s)

    def _ask(self, ctx: Context, node: Address) -> None:
        since_s = self._unanswered_since_s.setdefault(node, ctx.now)
        if ctx.now - since_s > self._settings.patience_s:
            ctx.reset_stream(node)  # TCP would back off for as long as the node was away.
            self._unanswered_since_s[node] = ctx.now
        ctx.send(node, AskStatus(0))

    def _watch(self, ctx: Context, peer: Address) -> None:
        if peer != self._peer:
            self._peer = peer
            self._peer_status = None
            self._heard_s = ctx.now
            ctx.set_timer(_POLL, 0.0)

    def _peer_is_silent(self, ctx: Context) -> bool:
        return ctx.now - self._heard_s > self._settings.patience_s

    def _rival_has_restarted(self, theirs: StartReport) -> bool:
        return self._rival is not None and theirs.incarnation != self._rival

    def _set_baseline(self, ctx: Context, baseline: Baseline | None) -> None:
        if baseline != self._baseline:
            self._baseline = baseline
            write_baseline(ctx, baseline)

    def _finish(self, ctx: Context) -> None:
        self._copy = self._digest = None
        self._end_dispute(ctx)
        if self.held:
            self._tenure.end(ctx)
        self._set_baseline(ctx, None)
        self._replica.release(ctx)


def _disputes(late: StartReport, baseline: Baseline) -> bool:
    """Whether a late server had the same log as the one that went on alone, but other data."""
    if not baseline.partner or late.view != baseline.view or late.fingerprint is None:
        return False
    return late.fingerprint.contradicts(baseline.fingerprint)
