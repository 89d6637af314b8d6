"""Keeps a replica from filling its disk, with any replication protocol.

A replica that is short of space asks the other members about theirs. If they can serve without it, it is
*suspended*: it ignores peers and timers, which every protocol tolerates as a pause. Otherwise it is *needed*:
it keeps voting, so that reads stay linearizable, and the leader refuses writes. No message is sent while all
disks have room.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from math import inf
from typing import Any

import msgspec

from kv.messages import AskStatus, Status, Submit
from kv.objects.messages import Keep
from kv.operations import Command, Outcome
from kv.paxos import messages as paxos
from kv.primary_backup import messages as primary_backup
from kv.replication import Replication
from underlay.messages import Message
from underlay.node import Address, Context, Timer, device_of

SHORT_BYTES = 1 << 20
"""A replica is short of space below this `Context.room_bytes`, which excludes the engine's reserve."""
ENOUGH_BYTES = 4 << 20
"""The room at which a shortage ends."""
CHECK_S = 0.25
REPORT_S = 2.0
"""How long a replica waits for its peers' reports, and how long they stay valid."""
TAKEOVER_S = 6.0
"""A suspended replica returns if the others find no leader within this time."""
RETRY_S = 60.0
"""Delay before it tries again."""

_CHECK: Timer = ("space", "check")
_DELETIONS = (b"DEL", b"UNLINK", b"DELEX", b"DELIFEQ", b"FLUSHDB", b"FLUSHALL")
_BULK = (paxos.Chunk, primary_backup.Chunk, Keep)
"""Transfers that the length of the log does not bound."""


class Space(IntEnum):
    """The state of a replica's disk. All but `ENOUGH` are shortages."""

    ENOUGH = 0
    ASKING = 1
    SUSPENDED = 2
    NEEDED = 3


class SpaceReport(Message, frozen=True, array_like=True, tag=120):
    """Sent regularly during a shortage. A voter with enough space replies with its own."""

    space: Space
    leader: Address


class DiskSpace:
    """Watches one replica's free space, and filters its messages and timers during a shortage.

    A leader calls `reclaim` regularly while it refuses writes.
    """

    def __init__(self, replication: Replication, reclaim: Callable[[Context], None]) -> None:
        self.space = Space.ENOUGH
        self.leader: Address = ""
        """During a shortage, another replica that the peers know as leader."""
        self._replication = replication
        self._reclaim = reclaim
        self._reports: dict[Address, tuple[SpaceReport, float]] = {}
        self._since_s = 0.0
        """Start of the present state, or the last time at which a suspended replica knew a leader."""
        self._retry_at_s = -inf

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        """Return True if the replica must not handle the message."""
        self._watch(ctx)
        if type(message) is SpaceReport:
            self._reports[sender] = message, ctx.now
            if message.space and not self.space and self._describe()["role"] != "joining":
                ctx.send(sender, SpaceReport(Space.ENOUGH, self._replication.leader or ""))
            if message.space is Space.NEEDED and self._replication.leading and not self.space:
                self._reclaim(ctx)
            return True
        if not self.space or message.transport == "local" or isinstance(message, Submit | AskStatus):
            return False
        return self.space is Space.SUSPENDED or isinstance(message, _BULK)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Return True if the replica must not handle the timer now."""
        self._watch(ctx)
        if timer == _CHECK:
            self._check(ctx)
        elif self.space is Space.SUSPENDED:
            ctx.set_timer(timer, CHECK_S)
        else:
            return False
        return True

    def refusal(self, ctx: Context, command: Command) -> Outcome | None:
        """The leader's error for a write while the group depends on a full disk. Deletions pass."""
        if not (self.space or self._reports) or command[0] in _DELETIONS:
            return None
        spaces = {peer: report.space for peer, report in self._recent(ctx).items()}
        spaces[ctx.address] = self.space
        if Space.NEEDED not in spaces.values():
            return None
        full = ", ".join(sorted(device_of(peer) for peer, space in spaces.items() if space))
        return Outcome(failure=f"NOSPACE the disk is full on {full}; only reads and deletions are served")

    def annotate(self, status: Status) -> Status:
        """Add a shortage to the replica's status."""
        if self.space:
            status = msgspec.structs.replace(status, details=status.details | {"disk_full": True})
        if self.space is Space.SUSPENDED:
            status = msgspec.structs.replace(status, role="suspended", leader=self.leader)
        return status

    def _watch(self, ctx: Context) -> None:
        if not self.space and ctx.room_bytes < SHORT_BYTES:
            self.space, self._since_s = Space.ASKING, ctx.now
            self._check(ctx)

    def _check(self, ctx: Context) -> None:
        space = Space.ENOUGH if ctx.room_bytes >= ENOUGH_BYTES else self._shortage(ctx)
        if space != self.space:
            self.space, self._since_s = space, ctx.now
        for member in self._describe()["members"]:
            if member != ctx.address:
                ctx.send(member, SpaceReport(space, self._replication.leader or ""))
        if space is Space.NEEDED and self._replication.leading:
            self._reclaim(ctx)
        if space:
            ctx.set_timer(_CHECK, CHECK_S)

    def _shortage(self, ctx: Context) -> Space:
        described, reports = self._describe(), self._recent(ctx)
        members = len(described["members"])
        if not members:  # it must hear its peers to enter a group
            self._since_s = ctx.now
            return Space.ASKING
        able = [report for report in reports.values() if not report.space]
        self.leader = next((each.leader for each in able if each.leader not in ("", ctx.address)), "")
        if self.space is Space.SUSPENDED:
            if self.leader:
                self._since_s = ctx.now
            elif ctx.now - self._since_s > TAKEOVER_S:
                self._retry_at_s = ctx.now + RETRY_S
        quorum = 1 if described["role"] in ("primary", "backup", "idle") else members // 2 + 1
        if len(able) >= quorum and (self.leader or ctx.now >= self._retry_at_s):
            return Space.SUSPENDED
        waiting = len(reports) < members - 1 and ctx.now - self._since_s < REPORT_S
        return Space.ASKING if self.space is Space.ASKING and waiting else Space.NEEDED

    def _recent(self, ctx: Context) -> dict[Address, SpaceReport]:
        """The valid reports of the group's members."""
        self._reports = {peer: kept for peer, kept in self._reports.items() if ctx.now - kept[1] < REPORT_S}
        members = self._describe()["members"]
        return {peer: report for peer, (report, _) in self._reports.items() if peer in members}

    def _describe(self) -> dict[str, Any]:
        return self._replication.describe()
