"""Keeps a replica from filling its disk, with any replication protocol.

A replica that is short of space asks the other members about theirs. If they can serve without it, it is
*suspended*: it ignores peers and timers, which every protocol tolerates as a pause. Otherwise it is *needed*:
it keeps voting, so that reads stay linearizable, and the leader refuses writes. No message is sent while all
disks have room.

Deleted data normally stays for a while: in the history until later writes push it out, and a large object for
ten more minutes. But on a nearly full disk the later writes never come, because a gateway refuses data before
the replica is short. A replica that is *low* on room therefore asks its leader to discard the history after
deletions, and sweeps its objects quickly.

A deletion even takes space at first, because it copies the value into the history. So on a low disk, the
leader also discards the history right after each bulk deletion. That drops the copies from memory
before a checkpoint writes them.

A suspended replica does not see the deletions that would free its disk. Once its Paxos group has fewer keys
than it had itself, it is *shrinking*: it follows the log again, in the engine's reserve, but takes no large
objects.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from math import inf
from typing import Any

import msgspec

from kv.limits import LOW_ROOM_BYTES
from kv.messages import AskStatus, Status, Submit
from kv.objects.messages import Keep
from kv.objects.objects import HURRIED_SWEEP, Objects
from kv.operations import Command, Outcome
from kv.paxos import messages as paxos
from kv.primary_backup import messages as primary_backup
from kv.replication import Replication
from kv.transactions import Transaction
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
"""A suspended replica resumes if the others find no leader within this time."""
RETRY_S = 60.0
"""After such a failed takeover, the delay before the replica tries to suspend itself again."""
RECLAIM_S = 5.0
"""How often a replica that is low on room looks for deleted data."""
BULK_DELETION_KEYS = 8
"""A deletion of at least this many keys is a bulk deletion."""

_CHECK: Timer = ("space", "check")
_DISCARD: Timer = ("space", "discard")
_DELETIONS = (b"DEL", b"UNLINK", b"DELEX", b"DELIFEQ", b"FLUSHDB", b"FLUSHALL")
_BULK = (paxos.Chunk, primary_backup.Chunk, Keep)
"""Transfers that the length of the log does not bound."""


class Space(IntEnum):
    """The state of a replica's disk. All but `ENOUGH` are shortages."""

    ENOUGH = 0
    ASKING = 1
    SUSPENDED = 2
    NEEDED = 3
    SHRINKING = 4


class SpaceReport(Message, frozen=True, array_like=True, tag=120):
    """Sent regularly during a shortage. A voter with enough space replies with its own."""

    space: Space
    leader: Address
    keys: int | None = None
    """How many keys the replying voter has."""


class LowOnRoom(Message, frozen=True, array_like=True, tag=121):
    """Asks the leader to discard the history if keys were deleted."""


class DiskSpace:
    """Watches one replica's free space, and filters its messages and timers during a shortage.

    A leader calls `discard_history` regularly while it refuses writes, and after deletions while a replica is
    low on room.
    """

    def __init__(
        self,
        replication: Replication,
        objects: Objects,
        count_keys: Callable[[], int],
        discard_history: Callable[[Context], None],
    ) -> None:
        self.space = Space.ENOUGH
        self.leader: Address = ""
        """During a shortage, another replica that the peers know as leader."""
        self._replication = replication
        self._objects = objects
        self._count_keys = count_keys
        self._discard_history = discard_history
        self.is_low = False
        self._room_bytes = inf
        self._reclaim_at_s = -inf
        self._keys_at_request: float = inf
        """How many keys this leader had at the last `LowOnRoom`."""
        self._saw_deletion = False
        """Whether a client has sent a deletion since then. New keys can hide it from the count."""
        self._keys_at_shortage = 0
        self._reports: dict[Address, tuple[SpaceReport, float]] = {}
        self._since_s = 0.0
        """Start of the present state, or the last time at which a suspended replica knew a leader."""
        self._retry_at_s = -inf

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        """Return True if the replica must not handle the message."""
        self._watch(ctx)
        if type(message) is LowOnRoom:
            self._on_low_on_room(ctx)
            return True
        if type(message) is SpaceReport:
            self._on_report(ctx, sender, message)
            return True
        if type(message) is Submit:
            for operation in message.operations:
                if operation.command and operation.command[0] in _DELETIONS:
                    self._before_deletion(ctx, keys=len(operation.command) - 1)
        if not self.space:  # only `Space.ENOUGH` is false
            return False
        # Even during a shortage, local messages and clients' requests get through.
        if message.transport == "local" or isinstance(message, Submit | AskStatus):
            return False
        if self.space is Space.SHRINKING:
            return isinstance(message, Keep)
        return self.space is Space.SUSPENDED or isinstance(message, _BULK)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Return True if the replica must not handle the timer now."""
        self._watch(ctx)
        if timer == _DISCARD:
            if self._replication.leading and self.space is not Space.SUSPENDED:
                self._discard_history(ctx)
            return True
        if timer == _CHECK:
            self._check(ctx)
            return True
        if self.space is Space.SUSPENDED and timer != HURRIED_SWEEP:
            # Postpone the timer, so that it still fires after the suspension.
            ctx.set_timer(timer, CHECK_S)
            return True
        return False

    def refusal(self, ctx: Context, command: Command) -> Outcome | None:
        """The NOSPACE error for a write while the group needs a full disk, or None. Deletions are allowed."""
        if not self.space and not self._reports:
            return None
        spaces = {peer: report.space for peer, report in self._recent(ctx).items()}
        spaces[ctx.address] = self.space
        if Space.NEEDED not in spaces.values() or _only_deletes(command):
            return None
        devices = [device_of(peer) for peer, space in spaces.items() if space is not Space.ENOUGH]
        full = ", ".join(sorted(devices))
        return Outcome(failure=f"NOSPACE the disk is full on {full}; only reads and deletions are served")

    def annotate(self, status: Status) -> Status:
        """Add a shortage to the replica's status."""
        if self.space is not Space.ENOUGH:
            status = msgspec.structs.replace(status, details=status.details | {"disk_full": True})
        elif self.is_low:
            low = {"disk_low": True, "room_bytes": int(self._room_bytes)}
            status = msgspec.structs.replace(status, details=status.details | low)
        if self.space in (Space.SUSPENDED, Space.SHRINKING):
            status = msgspec.structs.replace(status, role="suspended", leader=self.leader)
        return status

    def _watch(self, ctx: Context) -> None:
        room_bytes = self._room_bytes = ctx.room_bytes
        self.is_low = room_bytes < LOW_ROOM_BYTES
        if self.is_low and ctx.now >= self._reclaim_at_s:
            self._reclaim_at_s = ctx.now + RECLAIM_S
            self._objects.hurry_sweep(ctx)
            leader = self._replication.leader
            if leader:
                ctx.send(leader, LowOnRoom())
        if room_bytes < SHORT_BYTES and self.space is Space.ENOUGH:
            self.space = Space.ASKING
            self._since_s = ctx.now
            self._keys_at_shortage = self._count_keys()
            self._check(ctx)

    def _on_report(self, ctx: Context, sender: Address, report: SpaceReport) -> None:
        self._reports[sender] = report, ctx.now
        if self.space is not Space.ENOUGH:
            return
        sender_is_short = report.space is not Space.ENOUGH
        if sender_is_short and self._describe()["role"] != "joining":
            ctx.send(sender, SpaceReport(Space.ENOUGH, self._replication.leader or "", self._count_keys()))
        if report.space is Space.NEEDED and self._replication.leading:
            self._discard_history(ctx)

    def _before_deletion(self, ctx: Context, keys: int) -> None:
        self._saw_deletion = True
        if self.is_low and keys >= BULK_DELETION_KEYS:
            ctx.set_timer(_DISCARD, 0.0)  # By then, the deletion has its place in the log.

    def _on_low_on_room(self, ctx: Context) -> None:
        if self._replication.leading and self.space is not Space.SUSPENDED:
            keys = self._count_keys()
            if self._saw_deletion or keys < self._keys_at_request:
                self._discard_history(ctx)
            self._keys_at_request = keys
            self._saw_deletion = False

    def _check(self, ctx: Context) -> None:
        """Update this replica's state and tell its peers. This repeats while space is short."""
        space = Space.ENOUGH if ctx.room_bytes >= ENOUGH_BYTES else self._shortage(ctx)
        if space != self.space:
            self.space = space
            self._since_s = ctx.now
        for member in self._describe()["members"]:
            if member != ctx.address:
                ctx.send(member, SpaceReport(space, self._replication.leader or ""))
        if space is Space.NEEDED and self._replication.leading:
            self._discard_history(ctx)
        if space is not Space.ENOUGH:
            ctx.set_timer(_CHECK, CHECK_S)

    def _shortage(self, ctx: Context) -> Space:
        """Choose the state of a replica that is short of space, from its peers' recent reports."""
        status = self._describe()
        reports = self._recent(ctx)
        members = len(status["members"])
        if not members:  # A joining replica must keep hearing its peers, so it is never suspended.
            self._since_s = ctx.now
            return Space.ASKING
        with_room = [report for report in reports.values() if report.space is Space.ENOUGH]
        other_leaders = [report.leader for report in with_room if report.leader not in ("", ctx.address)]
        self.leader = other_leaders[0] if other_leaders else ""
        if self.space is Space.SUSPENDED:
            if self.leader:
                self._since_s = ctx.now
            elif ctx.now - self._since_s > TAKEOVER_S:
                self._retry_at_s = ctx.now + RETRY_S
        is_paxos = status["role"] not in ("primary", "backup", "idle")
        # To serve without this replica, Paxos needs a majority. Primary/backup needs only one server.
        quorum = members // 2 + 1 if is_paxos else 1
        others_can_serve = len(with_room) >= quorum
        if others_can_serve:
            if is_paxos and self.leader and self._has_shrunk(with_room):
                return Space.SHRINKING
            if self.leader or ctx.now >= self._retry_at_s:
                return Space.SUSPENDED
        awaits_reports = len(reports) < members - 1 and ctx.now - self._since_s < REPORT_S
        if self.space is Space.ASKING and awaits_reports:
            return Space.ASKING
        return Space.NEEDED

    def _has_shrunk(self, reports: list[SpaceReport]) -> bool:
        return all(report.keys is not None and report.keys < self._keys_at_shortage for report in reports)

    def _recent(self, ctx: Context) -> dict[Address, SpaceReport]:
        """The valid reports of the group's members."""
        self._reports = {
            peer: (report, received_s)
            for peer, (report, received_s) in self._reports.items()
            if ctx.now - received_s < REPORT_S
        }
        members = self._describe()["members"]
        return {peer: report for peer, (report, _) in self._reports.items() if peer in members}

    def _describe(self) -> dict[str, Any]:
        return self._replication.describe()


def _only_deletes(command: Command) -> bool:
    """Whether the command is a deletion, or a transaction that deletes every key that it writes.

    Such a transaction may set a key to an empty value before it deletes it. That stores nothing, but fails
    the transactions that watch the key.
    """
    transaction = Transaction.of(command)
    if transaction is None:
        return command[0] in _DELETIONS
    created: set[bytes] = set()
    for queued in transaction.commands:
        match queued:
            case (b"SET", key, b""):
                created.add(key)
            case (b"DEL" | b"UNLINK", *keys):
                created.difference_update(keys)
            case _ if not queued or queued[0] not in _DELETIONS:
                return False
    return not created
