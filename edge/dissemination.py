"""The interface of a dissemination protocol, and the node that runs one (docs/compare/own-protocol.md).

The protocol's author decides only what to send. `DisseminationNode` connects that to the device: it takes
observations from the sensors, records deliveries, and retries at a sink or gateway that is busy.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol, cast

import msgspec

from edge.events import Delivered, Discarded, Finished
from edge.observation import Observation, ObservationId, Observed
from edge.queues.delivery_queue import RETRY_TIMER, DeliveryQueue
from edge.sink import Busy, Kept
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, address, device_of, in_range
from underlay.store import Store
from underlay.tracing.holdings import Holder

if TYPE_CHECKING:
    from random import Random

PENDING_MAX = 10_000
"""Limit on observations that wait for a busy gateway. More are discarded: there is no backpressure."""


class Dissemination:
    """A protocol that carries observations to the subscribers. Every device has one object of this class.

    Handlers run one at a time. A crash discards the object; only `ctx.store` survives it.
    """

    options: Any
    """Set before `__init__` runs. Annotate it with your subclass of `Options`."""

    def on_start(self, ctx: DeviceContext) -> None:
        """The device has started, for the first time or after a crash."""

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        """A sensor of this device has made an observation."""
        raise NotImplementedError(f"{type(self).__name__} has no on_observation")

    def on_message(self, ctx: DeviceContext, sender: str, message: Any) -> None:
        """A message has arrived from the device `sender`."""
        raise NotImplementedError(f"a message arrived, but {type(self).__name__} has no on_message")

    def on_timer(self, ctx: DeviceContext, timer: Any) -> None:
        """The timer with this key has expired."""
        raise NotImplementedError(f"a timer expired, but {type(self).__name__} has no on_timer")

    def on_peer_down(self, ctx: DeviceContext, peer: str) -> None:
        """The TCP connection to a device broke. Messages on it may or may not have arrived."""

    def on_wake(self, ctx: DeviceContext) -> None:
        """A sleeping device has connected. The observations and timers that waited for this come next.

        With this handler or `on_sleep`, every observation waits for a connection, even if nothing is sent.
        """

    def on_sleep(self, ctx: DeviceContext) -> None:
        """A sleeping device is done or has given up. Messages sent here still leave."""


class Placement(msgspec.Struct, frozen=True):
    """What a device knows of the network."""

    node: str
    """The name of the protocol's node on every device."""
    roles: Mapping[str, str]
    """The role of each device that runs the protocol."""
    neighbours: tuple[str, ...]
    sinks: tuple[str, ...]
    subscribers: tuple[str, ...]
    subscribes: bool
    deliver_to: str | None
    """The local node that stores observations, on a sink."""
    forwards: bool = True
    sleeps: bool = False
    sleepers: frozenset[str] = frozenset()


class _BacklogContext(Protocol):
    def set_backlog(self, count: int) -> None: ...


class DeviceContext:
    """A handler's access to its device and the network."""

    __slots__ = ("_ctx", "_deliveries", "_placement")

    def __init__(self, ctx: Context, placement: Placement, deliveries: DeliveryQueue[Observation]) -> None:
        self._ctx = ctx
        self._placement = placement
        self._deliveries = deliveries

    @property
    def device(self) -> str:
        """This device's name, such as `cam3`."""
        return self._ctx.device

    @property
    def role(self) -> str:
        """`birdhouse`, `relay`, `hub` or `sink`."""
        return self._placement.roles[self.device]

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The devices that are ever one hop away, whether they are up or not, except those that sleep."""
        return self._placement.neighbours

    @property
    def forwards(self) -> bool:
        """Whether this device may pass on other devices' observations. A leaf does not send such messages."""
        return self._placement.forwards

    @property
    def sleeps(self) -> bool:
        """Whether this device sleeps between its connections."""
        return self._placement.sleeps

    @property
    def sinks(self) -> tuple[str, ...]:
        """The sink, or the redundant gateways. It is enough that one of them gets an observation."""
        return self._placement.sinks

    @property
    def subscribers(self) -> tuple[str, ...]:
        """The sinks, and with `subscribers = "all"` also the birdhouses."""
        return self._placement.subscribers

    @property
    def now(self) -> float:
        """The device's own clock, in seconds."""
        return self._ctx.now

    @property
    def rng(self) -> Random:
        """The device's random numbers, which follow from the run's seed."""
        return self._ctx.rng

    @property
    def store(self) -> Store:
        """The device's disk: an ordered map from bytes to bytes. Later messages wait for a write."""
        return self._ctx.store

    def send(self, device: str, message: Message) -> None:
        """Send along the route, which may avoid a bad link even to a neighbour. Routers call no handler."""
        self._ctx.send(address(device, self._placement.node), message)

    def broadcast(self, message: Message) -> None:
        """Send a datagram to all neighbours: once on each link, and once on each shared channel.

        In a Wi-Fi cell, an access point repeats a station's datagram for the other stations.
        """
        self._ctx.send(in_range(self._placement.node), message)

    def deliver(self, observation: Observation, hops: int = 0) -> None:
        """Hand an observation to this device's subscriber, if it has one. Only the first time counts."""
        if not self._placement.subscribes:
            return
        if self._deliveries.pending >= PENDING_MAX:
            self.discard(observation, "queue-full")
            return
        self._ctx.emit(Delivered(str(observation.id), hops))
        if self._placement.deliver_to:
            self._deliveries.offer(self._ctx, observation, observation)

    def finish(self, observation_id: ObservationId) -> None:
        """Say that an observation has done its job. It counts as arrived now, and need not be stored."""
        self._ctx.emit(Finished(str(observation_id)))

    def discard(self, observation: Observation, reason: str) -> None:
        """Record that this device gives an observation up, so that `why` can say so."""
        self._ctx.emit(Discarded(str(observation.id), reason))

    def set_backlog(self, count: int) -> None:
        """Keep a sleeping device awake until this count of unsent items is 0, or stops falling."""
        if self.sleeps:
            cast("_BacklogContext", self._ctx).set_backlog(count)

    def set_timer(self, key: Timer, delay_s: float) -> None:
        """Call `on_timer(ctx, key)` once, after `delay_s`. Setting the same key again moves the timer."""
        self._ctx.set_timer(key, delay_s)

    def cancel_timer(self, key: Timer) -> None:
        """Unknown keys are ignored."""
        self._ctx.cancel_timer(key)


class DisseminationNode(Node, Holder):
    """Runs a `Dissemination`. A subclass sets `protocol`, which lists the messages."""

    records_work = False
    """Whether it emits `Worked` itself. Otherwise a sleeping device infers the work from the timers."""

    def __init__(self, make: Callable[[], Dissemination], placement: Placement) -> None:
        self._make = make
        self._placement = placement
        self._deliveries = DeliveryQueue[Observation](placement.deliver_to or "", lambda item: item)

    @property
    def connects_first(self) -> bool:
        """Whether a sleeping device must connect before the protocol gets an observation.

        A protocol with `on_wake` or `on_sleep` may send there, so only a connection shows whether it does.
        """
        protocol = type(self._dissemination)
        return (protocol.on_wake, protocol.on_sleep) != (Dissemination.on_wake, Dissemination.on_sleep)

    def on_start(self, ctx: Context) -> None:
        self._dissemination = self._make()
        self._dissemination.on_start(self._context(ctx))

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self._dissemination.on_observation(self._context(ctx), message.observation)
        elif isinstance(message, Kept):
            self._deliveries.on_kept(ctx, message.id)
        elif isinstance(message, Busy):
            self._deliveries.on_busy(ctx, message)
        else:
            self._dissemination.on_message(self._context(ctx), device_of(sender), message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == RETRY_TIMER:
            self._deliveries.on_timer(ctx)
        else:
            self._dissemination.on_timer(self._context(ctx), timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._dissemination.on_peer_down(self._context(ctx), device_of(peer))

    def on_wake(self, ctx: Context) -> None:
        self._dissemination.on_wake(self._context(ctx))

    def on_sleep(self, ctx: Context) -> None:
        self._dissemination.on_sleep(self._context(ctx))

    def _context(self, ctx: Context) -> DeviceContext:
        return DeviceContext(ctx, self._placement, self._deliveries)
