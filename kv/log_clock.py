"""The time that a leader writes into log entries. Keys expire by this *log time*.

Log time cannot go back, so a service must not take it from the time of day: one entry with a wrong year would
expire every key, and then nothing for a year. Its leader continues from the last entry on the monotonic clock
instead (docs/data/cluster.md, "Clocks").

Nobody has measured the gap between that entry and the election. So a new leader asks the members for their
time of day before it accepts writes. The gap counts as far as a majority confirms it. If it is long, the
machine can undo its effect for a while (`kv.machine.dates`).

Any other difference only changes the *lead*, by which log time is ahead of the date. The lead is replicated,
and converts the dates in commands such as EXPIREAT, and in backups. For example, a key has 60 s left when the
clocks are set back by a year. The lead grows by a year, and the key still has 60 s left.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from kv.features import Features, Level
from kv.operations import Command, Outcome
from kv.replication import Machine, Replication
from underlay.clock import UNIX_S_MIN
from underlay.messages import Message
from underlay.node import Address, Context, Timer

GAP_S_MAX = 3600.0
"""The longest time that a service believes to have passed without having measured it."""
DOUBT_S = 86_400.0
"""The running time after which it believes a longer one."""
RECORD_S = 600.0
"""How often an idle service records its time, so that idleness does not look like a long gap."""
TOLERANCE_S = 0.5
"""Clocks that differ by less agree."""
POLL_S = 30.0
POLL: Timer = ("server", "clock")
_ANSWER_S = 1.0


class AskTime(Message, frozen=True, array_like=True, tag=140):
    """Leader to member: requests `TimeOfDay`."""

    transport = "stream"
    asked_s: float
    """The leader's monotonic clock."""


class TimeOfDay(Message, frozen=True, array_like=True, tag=141):
    """Member to leader: the answer to `AskTime`."""

    transport = "stream"
    asked_s: float
    unix_s: float


class Host(Protocol):
    """What the clock needs from its server."""

    features: Features
    is_service: bool
    machine: Machine
    replication: Replication

    def members(self) -> tuple[Address, ...]:
        """The group's voters."""

    def order(
        self,
        ctx: Context,
        *commands: Command,
        then: Callable[[Context, Sequence[Outcome]], None] | None = None,
    ) -> None:
        """Propose internal commands."""

    def on_clock_ready(self, ctx: Context) -> None:
        """Log time has begun to run in this term."""


class LogClock:
    """The log time of one term of office. It is the time of day unless the clock `is_steady`."""

    def __init__(self, server: Host) -> None:
        self._server = server
        self._offset_s: float | None = None
        """Log time minus monotonic time. None until the gap before this term is decided."""
        self._lead_ms = 0
        """The machine's lead, once all proposals have executed."""
        self._corrections = 0
        """The changes of the lead that are proposed, but not yet executed."""
        self._is_guarded = False
        """Whether the machine is known to watch for long gaps."""
        self._asked_s: float | None = None
        """When the running poll began."""
        self._own_offset_s = 0.0
        """This host's time of day minus monotonic time, at the last poll."""
        self._was_set = False
        """Whether the running poll follows a change of this host's clock."""
        self._offsets_s: dict[Address, float] = {}
        """The same for each member that has answered the poll."""

    @property
    def is_steady(self) -> bool:
        """False in an experiment, and while an older host could not convert dates."""
        server = self._server
        if not server.is_service:
            return False
        # A host with a new disk may get the state before it learns the level. A lead proves the level too.
        return server.features.level >= Level.STEADY_TIME or server.machine.lead_ms != 0

    @property
    def is_ready(self) -> bool:
        """Whether deadlines may be set. Until then, log time stands still and may yet skip the gap."""
        return self._offset_s is not None or not self.is_steady

    def is_current(self, ctx: Context) -> bool:
        """Whether the machine has carried out every correction that this host has seen."""
        if not self.is_steady:
            return True
        self.check(ctx)
        is_correcting = self._was_set or self._corrections or self._server.machine.is_refunding
        return self.is_ready and not is_correcting

    def time_s(self, ctx: Context) -> float:
        """The present log time."""
        if not self.is_steady:
            return ctx.unix_now
        logged_s = self._server.replication.log_time_s
        if self._offset_s is None:
            return logged_s
        # Entries from before the feature level was reached may still have been in flight.
        self._offset_s = max(self._offset_s, logged_s - ctx.now)
        return ctx.now + self._offset_s

    def check(self, ctx: Context) -> None:
        """As leader, poll the members if this term has not yet done so, or this host's clock was set."""
        if not self.is_steady or self._asked_s is not None:
            return
        self._was_set = abs(ctx.unix_now - ctx.now - self._own_offset_s) > TOLERANCE_S
        if self._was_set or self._offset_s is None:
            self._poll(ctx)

    def on_timer(self, ctx: Context) -> None:
        """As leader, call when the timer `POLL` fires."""
        if self._asked_s is None:
            self._poll(ctx)
        else:
            self._conclude(ctx)

    def on_time_of_day(self, ctx: Context, sender: Address, answer: TimeOfDay) -> None:
        if answer.asked_s != self._asked_s:
            return
        offset_s = answer.unix_s - ctx.now
        delay_explains_difference = offset_s <= self._own_offset_s <= answer.unix_s - answer.asked_s
        self._offsets_s[sender] = self._own_offset_s if delay_explains_difference else offset_s
        self._conclude_if_clear(ctx)

    def _poll(self, ctx: Context) -> None:
        if self._offset_s is None:
            self._lead_ms = self._server.machine.lead_ms
        self._asked_s = ctx.now
        self._own_offset_s = ctx.unix_now - ctx.now
        self._offsets_s = {ctx.address: self._own_offset_s}
        for member in self._server.members():
            if member != ctx.address:
                ctx.send(member, AskTime(self._asked_s))
        ctx.set_timer(POLL, _ANSWER_S)
        self._conclude_if_clear(ctx)

    def _conclude_if_clear(self, ctx: Context) -> None:
        member_count = len(self._server.members())
        offsets_s = self._offsets_s.values()
        agreeing = sum(abs(offset_s - self._own_offset_s) <= TOLERANCE_S for offset_s in offsets_s)
        if agreeing > member_count / 2 or len(offsets_s) >= member_count:
            self._conclude(ctx)

    def _conclude(self, ctx: Context) -> None:
        server = self._server
        if self._offset_s is None and self._must_guard(ctx):
            server.order(ctx, (b"@LEAD", b"%d" % server.machine.lead_ms), then=self._on_guarded)
            return
        self._asked_s = None
        self._was_set = False
        ctx.set_timer(POLL, POLL_S)
        if self._offset_s is None:
            self._start(ctx)
            server.on_clock_ready(ctx)
        error_s = self._date_error_s(ctx)
        if abs(error_s) > TOLERANCE_S:
            self._lead_ms -= round(error_s * 1000)
            self._corrections += 1
            server.order(ctx, (b"@LEAD", b"%d" % self._lead_ms), then=self._on_corrected)
        idle_s = self.time_s(ctx) - server.replication.log_time_s
        if idle_s > RECORD_S and server.machine.wakes_at_s is not None:
            server.order(ctx, (b"@tick",))

    def _on_corrected(self, ctx: Context, outcomes: Sequence[Outcome]) -> None:
        self._corrections -= 1

    def _must_guard(self, ctx: Context) -> bool:
        """The machine watches for long gaps from its first `@LEAD` on, so one must precede such a gap."""
        may_expire = self._server.machine.wakes_at_s is not None
        return may_expire and not self._is_guarded and self._date_error_s(ctx) > GAP_S_MAX

    def _on_guarded(self, ctx: Context, outcomes: Sequence[Outcome]) -> None:
        if not self._is_guarded:
            self._is_guarded = True
            self._conclude(ctx)

    def _start(self, ctx: Context) -> None:
        logged_s = self._server.replication.log_time_s
        self._offset_s = logged_s - ctx.now
        gap_s = self._date_error_s(ctx)
        # If the clock was far behind, a long gap may be its correction, and no pause.
        may_be_correction = min(gap_s, self._server.machine.set_back_ms / 1000) > GAP_S_MAX
        date_s = logged_s - self._lead_ms / 1000
        was_unset = date_s < UNIX_S_MIN <= date_s + gap_s
        if not logged_s:  # A new log starts at the date, because a restored backup has dates as deadlines.
            self._offset_s += gap_s or ctx.unix_now
        elif gap_s > 0 and not may_be_correction and not was_unset:
            self._offset_s += gap_s

    def _date_error_s(self, ctx: Context) -> float:
        """How far a majority's clocks are ahead of the group's date."""
        date_offset_s = self.time_s(ctx) - self._lead_ms / 1000 - ctx.now
        differences_s = [offset_s - date_offset_s for offset_s in self._offsets_s.values()]
        return _confirmed_s(differences_s, len(self._server.members()))


def _confirmed_s(differences_s: Sequence[float], member_count: int) -> float:
    """The largest difference, in either direction, that a majority of the members reaches.

    >>> [_confirmed_s(answers, 3) for answers in ([5.0, 900.0], [-900.0, -5.0, 1.0], [-900.0, 5.0], [900.0])]
    [5.0, -5.0, 0.0, 0.0]
    """
    majority = member_count // 2 + 1
    if len(differences_s) < majority:
        return 0.0
    ascending_s = sorted(differences_s)
    if ascending_s[-majority] > 0:
        return ascending_s[-majority]
    return min(0.0, ascending_s[majority - 1])
