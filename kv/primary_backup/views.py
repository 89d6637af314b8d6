"""The view service: tracks pings and assigns primary and backup by the rule in `view_change`.

A view is durable before it is announced, so the service can restart. It is a single point of failure by
design: while it is down, the servers keep working but there is no failover.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kv.events import ViewBegan, ViewsLost, ViewSynced
from kv.messages import CLIENT_MESSAGES, AskStatus, Status, group_of
from kv.primary_backup.messages import VIEW_MESSAGES, Member, Ping, View, Viewed
from kv.primary_backup.settings import Settings
from kv.primary_backup.view_change import ViewState, successor
from kv.records import ChecksummedStore, Damaged
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer

VIEW_STATE = b"pv"
_TICK: Timer = "tick"


class LastPing(msgspec.Struct, frozen=True):
    """The last ping of a server."""

    member: Member
    at_s: float


class ViewService(Node):
    """Decides the views of `servers`, which are listed in order of preference.

    The first view starts only when all servers have pinged and none knows a view. Otherwise a view service
    that lost its disk could start a second, independent service.
    """

    protocol = Protocol("views", *CLIENT_MESSAGES, *VIEW_MESSAGES)

    def __init__(self, servers: Sequence[Address], settings: Settings | None = None) -> None:
        self.servers = tuple(servers)
        self.settings = settings or Settings()
        self.view_state = ViewState()
        self._heard: dict[Address, LastPing] = {}
        self._silent = False
        """Whether the primary reports that its backup does not answer."""
        self._lost = False
        """Whether this service has lost its state, and so has halted."""

    def on_start(self, ctx: Context) -> None:
        try:
            data = ChecksummedStore(ctx.store).get(VIEW_STATE)
        except Damaged:
            ctx.store.wipe()
            data = None
        if data is not None:
            self.view_state = msgspec.msgpack.decode(data, type=ViewState)
        for member in (self.view_state.view.primary, self.view_state.view.backup):
            # Assume that the server is alive: it could not ping while this node was down.
            if member is not None:
                self._heard[member.address] = LastPing(member, ctx.now)
        ctx.set_timer(_TICK, self.settings.ping_s)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._heal_if_damaged(ctx)
        self._advance(ctx)
        ctx.set_timer(_TICK, self.settings.ping_s)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Ping):
            self._on_ping(ctx, sender, message)
        elif isinstance(message, AskStatus):
            ctx.send(sender, self.status(ctx, message.number))

    def alive(self, now_s: float) -> list[Member]:
        """The servers that pinged within `dead_s`, in order of preference."""
        pings = [self._heard[server] for server in self.servers if server in self._heard]
        return [ping.member for ping in pings if now_s - ping.at_s <= self.settings.dead_s]

    def status(self, ctx: Context, number: int) -> Status:
        """The service's status, with the view number as `ballot`."""
        view_state = self.view_state
        view = view_state.view
        return Status(
            number=number,
            group=group_of(ctx.address),
            role="views",
            leader=_address_of(view.primary),
            ballot=str(view.number),
            members=self.servers,
            chosen=view.number,
            applied=view.number,
            stored_from=view.number,
            revision=view.number,
            keys=0,
            slots=(),
            details={
                "backup": _address_of(view.backup),
                "acknowledged": view_state.acknowledged,
                "synced": view_state.synced,
                "alive": [member.address for member in self.alive(ctx.now)],
                "lost": self._lost,
            },
        )

    def _on_ping(self, ctx: Context, sender: Address, ping: Ping) -> None:
        if sender not in self.servers:
            return
        member = Member(sender, ping.disk, ping.start)
        last_ping = self._heard.get(sender)
        if last_ping is not None and last_ping.member.same_or_later(member) and last_ping.member != member:
            return  # a late ping from an earlier incarnation
        # A server knows a later view than this service does, so the service has lost state.
        if ping.known > self.view_state.view.number:
            self._stop(ctx, ping.known)
        if self._lost:
            return
        self._heard[sender] = LastPing(member, ctx.now)
        view = self.view_state.view
        if member == view.primary and ping.acknowledged == view.number:
            self._silent = ping.silent
            if ping.synced and view.backup is not None and not self.view_state.synced:
                ctx.emit(ViewSynced(view.number))
            self._save(ctx, ViewState(view, acknowledged=True, synced=self.view_state.synced or ping.synced))
        self._advance(ctx, member)
        ctx.send(sender, Viewed(self.view_state.view))

    def _advance(self, ctx: Context, pinging: Member | None = None) -> None:
        """Start and announce the next view if one is due."""
        alive = self.alive(ctx.now)
        if self._lost:
            view = None
        elif self.view_state.view.number > 0:
            view = successor(self.view_state, alive, silent=self._silent)
        elif len(alive) == len(self.servers):
            view = View(number=1, primary=alive[0])
        else:
            view = None
        if view is None:
            return
        # A server whose ping is being handled is certainly alive.
        if view.primary != pinging and self._may_have_died_too(view.primary):
            return
        self._silent = False
        self._save(ctx, ViewState(view))
        ctx.emit(ViewBegan(view.number, _address_of(view.primary), _address_of(view.backup)))
        for member in alive:
            ctx.send(member.address, Viewed(view))

    def _may_have_died_too(self, chosen: Member | None) -> bool:
        """Whether the proposed primary may have failed together with the other server of a synced view.

        After a power cut, both servers still count as alive for a moment. A new view relies only on its
        primary's disk. If that disk came back damaged, the service would stop permanently, although the other
        disk is complete. So the proposed primary must have pinged clearly later than the other server.
        """
        view = self.view_state.view
        if not self.view_state.synced:
            return False
        if chosen is None or view.primary is None or view.backup is None:
            return False
        other = view.backup if chosen.address == view.primary.address else view.primary
        chosen_ping_s = self._heard[chosen.address].at_s
        other_ping_s = self._heard[other.address].at_s
        return chosen_ping_s <= other_ping_s + 2 * self.settings.ping_s

    def _save(self, ctx: Context, view_state: ViewState) -> None:
        if view_state != self.view_state:
            self.view_state = view_state
            self._heal_if_damaged(ctx)
            self._write(ctx)

    def _heal_if_damaged(self, ctx: Context) -> None:
        """Rewrite the state from memory, before a restart would lose it."""
        try:
            ChecksummedStore(ctx.store).get(VIEW_STATE)
        except Damaged:
            ctx.store.wipe()
            self._write(ctx)

    def _write(self, ctx: Context) -> None:
        ChecksummedStore(ctx.store).put(VIEW_STATE, msgspec.msgpack.encode(self.view_state))

    def _stop(self, ctx: Context, known: int) -> None:
        """Halt: this node's disk is lost or stale, so it cannot tell which server has the whole state."""
        if not self._lost:
            self._lost = True
            ctx.emit(ViewsLost(self.view_state.view.number, known))


def _address_of(member: Member | None) -> Address:
    return "" if member is None else member.address
