"""The name server node and the announcer that runs on every named device.

Announcers send periodic, unacknowledged datagrams to all name servers. A dead device's records expire with
its lease. Name servers are independent and persist nothing, so for one lease after starting they answer
SERVFAIL instead of NXDOMAIN.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from gateway.experiments.dns.events import AnnouncementRefused, NameFound, NameLost
from gateway.experiments.dns.messages import NAMES, Announce, Answered, Asked
from gateway.experiments.dns.registry import Registry
from gateway.experiments.dns.zone import Zone
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address, device_of

PROTOCOL = Protocol("names", Announce)
_SETTLED: Timer = "settled"
_EXPIRY: Timer = "expiry"
_ANNOUNCE: Timer = "announce"


class Settings(msgspec.Struct, frozen=True):
    """Settings shared by announcers and name servers."""

    interval_s: float = 5.0
    """The time between a device's announcements, with 10 % jitter."""
    leases: float = 3.0
    """The lease length in intervals. A longer lease tolerates more lost announcements."""

    @property
    def lease_s(self) -> float:
        """How long records stay valid without a new announcement."""
        return self.interval_s * self.leases


class NameServer(Node):
    """A name server. `addresses` maps devices to IPv4 addresses; `servers` includes this device."""

    protocol = PROTOCOL

    def __init__(self, addresses: Mapping[str, str], servers: tuple[str, ...], settings: Settings) -> None:
        self._addresses = addresses
        self._settings = settings
        self._registry = Registry()
        self._zone = Zone(self._registry, addresses, servers)
        self._settled = False

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer(_SETTLED, self._settings.lease_s)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Announce():
                self._on_announce(ctx, sender, message)
            case Asked(token, over, wire):
                response = self._zone.answer(wire, over, ctx.now, self._settled)
                ctx.send(sender, Answered(token, response or b""))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _SETTLED:
            self._settled = True
            return
        for entry in self._registry.expire(ctx.now):
            ctx.emit(NameLost(entry.announced.name, entry.device))
        self._await_expiry(ctx)

    def _on_announce(self, ctx: Context, sender: Address, announced: Announce) -> None:
        device = device_of(sender)
        if device not in self._addresses:
            ctx.emit(AnnouncementRefused(sender, "the sender is not a device of this network"))
            return
        before = self._registry.changes
        try:
            self._registry.announce(device, announced, ctx.now)
        except ValueError as error:
            ctx.emit(AnnouncementRefused(sender, str(error)))
            return
        if self._registry.changes != before:
            ctx.emit(NameFound(announced.name, device))
            self._await_expiry(ctx)

    def _await_expiry(self, ctx: Context) -> None:
        """Set the timer for the next expiry.

        It only frees memory and emits events; lookups check the leases.
        """
        due_s = self._registry.next_expiry_s()
        if due_s is not None:
            ctx.set_timer(_EXPIRY, max(0.0, due_s - ctx.now))


class Announcer(Node):
    """Repeats `announced` to the devices in `servers`, with the lease from `settings`."""

    protocol = PROTOCOL

    def __init__(self, announced: Announce, servers: tuple[str, ...], settings: Settings) -> None:
        self.announced = msgspec.structs.replace(announced, lease_s=settings.lease_s)
        self._servers = servers
        self._interval_s = settings.interval_s

    def on_start(self, ctx: Context) -> None:
        self._announce(ctx)
        # Repeat early: the first announcement may be lost before routes have converged.
        ctx.set_timer(_ANNOUNCE, self._interval_s * ctx.rng.uniform(0.1, 0.5))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._announce(ctx)
        ctx.set_timer(_ANNOUNCE, self._interval_s * ctx.rng.uniform(0.9, 1.1))

    def _announce(self, ctx: Context) -> None:
        for server in self._servers:
            ctx.send(address(server, NAMES), self.announced)
