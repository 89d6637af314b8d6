"""A primary/backup server: pings the view service and switches between the roles in `primary` and `backup`.

Source: Budhiraja, Marzullo, Schneider, Toueg, "The primary-backup approach" (1993), and the course exercise
based on it. This version adds durable state, read leases, and replacement of an unreachable backup.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from kv.batching import Proposal
from kv.operations import Operation
from kv.primary_backup import messages as m
from kv.primary_backup.backup import Backup
from kv.primary_backup.journal import Journal
from kv.primary_backup.primary import Primary
from kv.primary_backup.settings import Settings
from kv.records import ChecksummedStore
from kv.replication import Machine, Owner, Token
from kv.waiting import retry_interval_s
from underlay.messages import Message
from underlay.node import Address, Context, Timer

_PING: Timer = ("replication", "ping")
_TAKEOVER: Timer = ("replication", "office")
_EXECUTE: Timer = ("replication", "execute")
DISK = b"pd"
KNOWN_VIEW = b"pv"


class PrimaryBackup:
    """Implements `Replication` on an initially empty machine, with the view service at `views`."""

    protocol = m.PEER_MESSAGES

    def __init__(
        self, owner: Owner, machine: Machine, views: Address, settings: Settings | None = None
    ) -> None:
        self.settings = settings or Settings()
        self.view = m.View()
        self.journal = Journal(machine, self.settings.checkpoint_operations)
        self.held = False
        """While set, it neither pings nor handles messages, so it gets no role and keeps its data."""
        self._owner = owner
        self.views = views
        self._damaged = False
        self._step_due = False
        self.known_view = 0
        """The highest view number seen with this disk, including before restarts."""
        self._primary: Primary | None = None
        self._backup: Backup | None = None
        self._busy_since_s: float | None = None
        self._lease_granted_until_s = 0.0
        """Until this time, another primary may hold a lease from this server."""
        self._on: dict[type[Message], Callable[[Context, Address, Any], None]] = {
            m.Viewed: self._on_viewed,
            m.Forward: self._on_forward,
            m.Forwarded: self._on_progress,
            m.Chunk: self._on_chunk,
            m.ChunkStored: self._on_progress,
            m.Confirm: self._on_confirm,
            m.Confirmed: self._on_confirmed,
            m.Flush: self._on_flush,
            m.Logged: self._on_logged,
        }

    @property
    def leading(self) -> bool:
        return self._primary is not None

    @property
    def leader(self) -> Address | None:
        if self.view.primary is None:
            return None
        return self.view.primary.address

    @property
    def is_member(self) -> bool:
        if self._backup:
            return self._backup.installed
        return self.view.primary == self._me

    @property
    def logged(self) -> int:
        return self.journal.last

    @property
    def log_time_s(self) -> float:
        return self.journal.time_s

    @property
    def generation(self) -> int:
        return self.journal.generation

    @property
    def starts(self) -> int:
        return self._me.start

    @property
    def has_synced_backup(self) -> bool:
        return self._primary is not None and self._primary.synced

    def hold(self, ctx: Context) -> None:
        """Give up the role in a view that has ended, and become `held`."""
        self.held = True
        self._backup = None
        ctx.cancel_timer(_TAKEOVER)
        self._step_down(ctx)

    def release(self, ctx: Context) -> None:
        """Stop being `held`."""
        self.held = False
        self._ping(ctx)

    def on_start(self, ctx: Context) -> None:
        store = ChecksummedStore(ctx.store)
        identity = store.get(DISK)
        known_view = store.get(KNOWN_VIEW)
        self.known_view = 0 if known_view is None else msgspec.msgpack.decode(known_view, type=int)
        self.journal.load(store)
        if identity is None:
            disk = ctx.rng.getrandbits(63) | 1  # a random id that is never 0
            starts = 0
        else:  # a lease granted before the restart may still run
            disk, starts = msgspec.msgpack.decode(identity, type=tuple[int, int])
            self._lease_granted_until_s = ctx.now + self.settings.takeover_delay_s
        self._me = m.Member(ctx.address, disk, starts + 1)
        store.put(DISK, msgspec.msgpack.encode((disk, starts + 1)))
        self._ping(ctx)
        self._plan_ping(ctx)

    def abandon(self, ctx: Context) -> None:
        self._damaged = True
        self.view = m.View()
        self._backup = None
        self._step_down(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        handle = self._on.get(type(message))
        if handle is not None and not self.held:
            handle(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _PING:
            if self._primary is not None and self._primary.peer is not None:
                self._primary.peer.tick(ctx)
                self._primary.flush(ctx)
            self._ping(ctx)
            self._plan_ping(ctx)
        elif timer == _EXECUTE:
            self._on_step_due(ctx)
        elif timer == _TAKEOVER:
            self._become_primary(ctx)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        if self._primary is not None:
            backup = self._primary.backup(peer, self.view.number)
            if backup is not None:
                backup.lost()

    def propose(self, ctx: Context, operations: Sequence[Operation], token: Token) -> None:
        assert self._primary is not None, "only a primary proposes"
        self._primary.propose(ctx, Proposal(operations, token))

    def read(self, ctx: Context, token: Token) -> None:
        assert self._primary is not None, "only a primary reads"
        if self._primary.read(ctx, token):
            self._owner.readable(ctx, token)

    def when_applied(self, position: int, then: Callable[[], None]) -> None:
        self.journal.when_applied(position, then)

    @property
    def disks(self) -> tuple[int, ...]:
        members = (self.view.primary, self.view.backup)
        return tuple(member.disk for member in members if member is not None)

    def describe(self) -> dict[str, object]:
        primary = self._primary
        journal = self.journal
        members = (self.view.primary, self.view.backup)
        role = "idle"
        if primary:
            role = "primary"
        elif self._backup:
            role = "backup"
        return {
            "role": role,
            "leader": self.leader or "",
            "ballot": str(self.view.number),
            "members": tuple(member.address for member in members if member is not None),
            "chosen": primary.chosen if primary is not None else journal.applied,
            "applied": journal.applied,
            "stored_from": journal.checkpointed + 1,
            "details": {"damaged": True} if self._damaged else {},
        }

    def _plan_ping(self, ctx: Context) -> None:
        settings = self.settings
        primary = self._primary
        syncing = primary is not None and self.view.backup is not None and not primary.synced
        if self.view.number and not syncing:
            self._busy_since_s = None
            ctx.set_timer(_PING, settings.ping_s)
            return
        # Ping sooner while there is no view yet, or while the backup is not synced.
        if self._busy_since_s is None:
            self._busy_since_s = ctx.now
        prompt_s = settings.ping_s / settings.idle_stretch
        ctx.set_timer(
            _PING,
            retry_interval_s(ctx.now - self._busy_since_s, shortest_s=prompt_s, longest_s=settings.ping_s),
        )

    def _ping(self, ctx: Context) -> None:
        if self.held:
            return
        me = self._me
        primary = self._primary
        if primary is None:
            ping = m.Ping(me.disk, me.start, self.known_view)
        else:
            silent = primary.peer is not None and primary.peer.silent(ctx.now)
            ping = m.Ping(
                me.disk,
                me.start,
                self.known_view,
                acknowledged=primary.view.number,
                synced=primary.synced,
                silent=silent,
            )
        ctx.send(self.views, ping)

    def _on_viewed(self, ctx: Context, sender: Address, viewed: m.Viewed) -> None:
        view = viewed.view
        if sender != self.views or view.number <= self.view.number:
            return
        self.view = view
        self.known_view = max(self.known_view, view.number)
        ChecksummedStore(ctx.store).put(KNOWN_VIEW, msgspec.msgpack.encode(self.known_view))
        self._backup = None
        if view.primary == self._me:
            if self._primary is None:
                self._become_primary(ctx)
            else:
                for token in self._primary.follow(ctx, view):
                    self._owner.readable(ctx, token)
                self._advance(ctx)
                self._ping(ctx)
            return
        self._step_down(ctx)
        if view.backup == self._me and view.primary is not None:
            lag_max = 2 * self.settings.in_flight_max
            self._backup = Backup(view.number, view.primary, self.journal, lag_max)

    def _step_down(self, ctx: Context) -> None:
        if self._primary is not None:
            self._primary.drop_backup()
            self._primary = None
            self._owner.stepped_down(ctx)

    def _become_primary(self, ctx: Context) -> None:
        """Become primary once the previous primary's lease has expired and the whole journal is executed."""
        if self._primary is not None or self.view.primary != self._me:
            return
        if ctx.now < self._lease_granted_until_s:
            ctx.set_timer(_TAKEOVER, self._lease_granted_until_s - ctx.now)
            return
        if self.journal.behind(self.journal.last):
            for _outcomes in self.journal.execute(self.journal.last):
                pass  # iterating executes the entries; no client waits for them
            ctx.set_timer(_TAKEOVER, 0.0)
            return
        self._primary = Primary(ctx, self.view, self.journal, self.settings, self._owner.time_s)
        self._ping(ctx)
        self._owner.became_leader(ctx)

    def _serving(self, ctx: Context, sender: Address, view: int) -> Backup | None:
        """The backup state, if this server is the sender's backup in that view."""
        if view > self.view.number:
            self._ping(ctx)  # fetch the newer view
        backup = self._backup
        if backup is not None and backup.serves(sender, view):
            return backup
        return None

    def _on_chunk(self, ctx: Context, sender: Address, chunk: m.Chunk) -> None:
        backup = self._serving(ctx, sender, chunk.view)
        if backup is None:
            return
        next_chunk = backup.store_chunk(chunk)
        backup.complete = backup.installed and self._owner.complete
        ctx.send(sender, m.ChunkStored(chunk.view, next_chunk, backup.complete))

    def _on_forward(self, ctx: Context, sender: Address, forward: m.Forward) -> None:
        backup = self._serving(ctx, sender, forward.view)
        if backup is not None and backup.installed:
            backup.complete = backup.complete or self._owner.complete
            ctx.send(sender, backup.log(ChecksummedStore(ctx.store), forward))
            if self.journal.worth_writing:
                self.journal.checkpoint()
            self._execute_as_backup(ctx, backup)

    def _on_confirm(self, ctx: Context, sender: Address, confirm: m.Confirm) -> None:
        backup = self._serving(ctx, sender, confirm.view)
        if backup is not None:
            self._lease_granted_until_s = ctx.now + self.settings.takeover_delay_s
            ctx.send(sender, m.Confirmed(confirm.view, confirm.round))

    def _execute_as_backup(self, ctx: Context, backup: Backup) -> None:
        for _ in self.journal.execute(backup.chosen):
            self.journal.forget(self.journal.applied)
        self._plan_step(ctx)

    def _plan_step(self, ctx: Context) -> None:
        """Schedule a separate handler for the remaining entries or a due checkpoint."""
        role = self._primary or self._backup
        if role is None or self._step_due:
            return
        if self.journal.behind(role.chosen) or self.journal.checkpoint_is_due:
            self._step_due = True
            ctx.set_timer(_EXECUTE, 0.0)

    def _on_step_due(self, ctx: Context) -> None:
        self._step_due = False
        backup = self._backup
        if self.journal.checkpoint_is_due:
            self.journal.checkpoint()
            self._plan_step(ctx)
        elif backup is not None:
            self._execute_as_backup(ctx, backup)
            if backup.withholding:
                ctx.send(backup.primary, backup.acknowledge())
        else:
            self._advance(ctx)

    def _on_flush(self, ctx: Context, sender: Address, flush: m.Flush) -> None:
        if self._primary is not None:
            self._primary.flush(ctx)

    def _on_logged(self, ctx: Context, sender: Address, logged: m.Logged) -> None:
        if self._primary is not None:
            self._primary.logged(logged)
            self._advance(ctx)

    def _on_progress(self, ctx: Context, sender: Address, reply: m.Forwarded | m.ChunkStored) -> None:
        if self._primary is None:
            return
        backup = self._primary.backup(sender, reply.view)
        if backup:
            backup.complete |= reply.complete
            if isinstance(reply, m.Forwarded):
                backup.forwarded(ctx, reply.through, reply.gap)
            else:
                backup.stored(ctx, reply.next)
            self._advance(ctx)

    def _on_confirmed(self, ctx: Context, sender: Address, confirmed: m.Confirmed) -> None:
        if self._primary is None:
            return
        backup = self._primary.backup(sender, confirmed.view)
        if backup:
            tokens = backup.lease.confirmed(confirmed.round)
            backup.confirmed(ctx)
            for token in tokens:
                self._owner.readable(ctx, token)
            if backup.lease.waiting and not backup.lease.in_flight:
                backup.ask(ctx)

    def _advance(self, ctx: Context) -> None:
        """Execute newly chosen entries, report a newly synced backup, and refill the pipeline."""
        primary = self._primary
        if primary is None:
            return
        was_synced = primary.synced
        primary.choose()
        for proposal in primary.execute():
            self._owner.applied(ctx, proposal.token, proposal.outcomes)
        primary.begin_transfer_if_due(ctx)
        self._plan_step(ctx)
        if primary.synced and not was_synced:
            self._ping(ctx)
        primary.flush(ctx)
