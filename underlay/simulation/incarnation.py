"""The simulation's `Context`. An incarnation is one run of a node, from its start to its crash.

Sends are held until earlier writes are durable. Without pending writes they leave immediately, which in
virtual time is the same instant as the end of the handler.

The *barrier* is the commit with the node's latest writes. While it is pending, every send waits for it, also
those of later handlers that write nothing. Otherwise a handler could read an uncommitted value and tell a
peer of it, and a crash could then undo that value.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from heapq import heappush
from math import inf, nextafter
from random import Random
from typing import Any, Protocol

from underlay.event_queue import Entry
from underlay.faults.kinds import SensorFault
from underlay.keepalive import KeepAlive
from underlay.messages import Message
from underlay.network import seeded
from underlay.node import Address, Node, Timer, Work, result_of
from underlay.power.device_usage import PROGRAM_CPU_RATIO
from underlay.simulation.computer import Computer
from underlay.simulation.disk import Commit, Waiting
from underlay.simulation.streams import Stream, Streams
from underlay.store import Damaged, DamagedStore, OrderedMap
from underlay.tracing.drops import DropReason
from underlay.tracing.holdings import Content
from underlay.tracing.trace import Event, MessagesSent

BACKLOG_DATAGRAMS = 256
"""The most datagrams that can wait for a paused or saturated node.

Linux's default receive buffer holds this many small ones.
"""


class Transport(Protocol):
    """Carries messages from one node to one peer."""

    def send(self, sender: Incarnation, message: Message) -> None:
        """Send now."""


class MessageCounter:
    """Messages of one type that a node sent since the last record."""

    __slots__ = ("bytes", "count", "hops", "message", "payload")

    def __init__(self, kind: type[Message]) -> None:
        self.message = kind.counted_as or kind.__name__
        self.payload = kind.carries_payload
        self.count = self.bytes = self.hops = 0

    def take(self) -> MessagesSent:
        record = MessagesSent(self.message, self.count, self.bytes, self.payload, self.hops)
        self.count = self.bytes = self.hops = 0
        return record


class Endpoint:
    """A node's address and the state that outlives its incarnations."""

    __slots__ = (
        "address", "cpu_ratio", "disk", "find_transport", "host", "incarnation", "is_model", "is_program",
        "live", "make", "name", "padding_bytes", "seen_as", "sent", "transports", "waiting",
    )  # fmt: skip

    def __init__(
        self,
        host: Computer,
        name: str,
        make: Callable[[], Node],
        find_transport: Callable[[Endpoint, Address], Transport],
        *,
        is_model: bool,
    ) -> None:
        self.host = host
        self.name = name
        self.make = make
        self.find_transport = find_transport
        self.is_model = is_model
        """Whether it stands in for a real binding or program."""
        is_binding = name.startswith("@")
        self.is_program = is_model and not is_binding
        """Whether it models a separate process. Nodes and bindings share one process."""
        self.cpu_ratio = PROGRAM_CPU_RATIO if self.is_program else 1.0
        self.disk = host.make_disk() if self.is_program else host.disk
        self.address = f"{host.name}/{name}"
        self.seen_as = name if is_binding else self.address
        """The sender's address that nodes on the same device see."""
        self.padding_bytes = 0
        """What each of its messages grows by on the network. See `NodePlan.padded`."""
        self.incarnation = 0
        self.live: Incarnation | None = None
        self.waiting = 0
        """Datagrams in the backlog of a paused device."""
        self.transports: dict[str, Transport] = {}
        self.sent: dict[type[Message], MessageCounter] = {}

    def receive(self, sender: str, message: Message) -> None:
        """Handle a datagram from the network."""
        live = self.live
        host = self.host
        if live is None:
            host.drops.at_device(host.name, "down", sender, message, host.name)
        elif not host.paused:
            if host.service_s:
                host.serve(self.cpu_ratio)
            live.handle(live, sender, message)
            if live.uses_store:
                live.finish()
        elif self.waiting < BACKLOG_DATAGRAMS:
            self.waiting += 1
            host.backlog.append((self._receive_late, sender, message))
        else:
            host.count_dropped()
            host.drops.at_device(host.name, "receive-buffer", sender, message, host.name)

    def count(self, message: Message, size_bytes: int, hops: int, copies: int = 1) -> None:
        """Count a sent message. A broadcast has one copy for each link and channel."""
        counter = self.sent.get(type(message))
        if counter is None:
            counter = self.sent[type(message)] = MessageCounter(type(message))
        self.host.mark_active()
        counter.count += copies
        counter.bytes += copies * size_bytes
        counter.hops += copies * hops

    def recoded(self, message: Message) -> Message:
        """The message as the receiver sees it."""
        return message

    def emit(self, event: Event) -> None:
        """Write to the trace, as the node."""
        host = self.host
        host.trace.write(host.events.now, event, host.name, self.name)

    def _receive_late(self, sender: str, message: Message) -> None:
        self.waiting -= 1
        self.receive(sender, message)


class CheckedEndpoint(Endpoint):
    """Sends every message through its codec, as a real network would; for tests."""

    __slots__ = ()

    def receive(self, sender: str, message: Message) -> None:
        super().receive(sender, self.recoded(message))

    def recoded(self, message: Message) -> Message:
        """Encode and decode the message; raises MalformedMessage if the node's protocol lacks it."""
        if message.wire_size() is not None or self.live is None:
            return message
        protocol = self.live.node.protocol
        return protocol.decode(protocol.encode(message))


class Incarnation:
    """A running node and its context (`underlay.node.Context`)."""

    __slots__ = (
        "_barrier", "_clock_offset_s", "_clock_rate", "_events", "_held", "_on_peer_down", "_on_start",
        "_on_timer", "_rng", "_store", "_switches", "_timers", "_transports", "_works", "address", "alive",
        "device", "endpoint", "handle", "host", "node", "streams", "uses_store",
    )  # fmt: skip

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.host = endpoint.host
        self.address: Address = endpoint.address
        self.device = self.host.name
        self.alive = True
        self.uses_store = False
        """Whether `finish` must be called after each handler."""
        self.node = endpoint.make()
        self.handle = self._guarded(self.node.on_message)
        self._on_start = self._guarded(self.node.on_start)
        self._on_timer = self._guarded(self.node.on_timer)
        self._on_peer_down = self._guarded(self.node.on_peer_down)
        self._events = self.host.events
        self.follow_clock()
        self._rng: Random | None = None
        self._store: OrderedMap | DamagedStore | None = None
        self._timers: dict[Timer, int] = {}
        self._works: dict[str, Work] = {}
        self.streams = Streams(
            self.host.listeners,
            self.address,
            endpoint.incarnation,
            self._receive_streamed,
            self._peer_down,
            endpoint.emit,
        )
        self._transports: dict[Address, Transport] = endpoint.transports
        self._held: list[Waiting] = []
        """The calls that wait for the writes of the running handler."""
        self._barrier: Commit | None = None
        self._switches = 0
        """Counts `set_awake`, so that waking cancels a pending sleep."""

    # The `Context` interface.

    @property
    def now(self) -> float:
        return self._clock_offset_s + self._events.now * self._clock_rate

    @property
    def unix_now(self) -> float:
        return self.host.epoch_s + self.now + self.host.clock.step_s

    @property
    def clock_step_s(self) -> float:
        return self.host.clock.step_s

    @property
    def sensor_faults(self) -> Collection[SensorFault]:
        return self.host.sensor_faults.values()

    @property
    def rng(self) -> Random:
        if self._rng is None:
            self._rng = seeded(self.host.seed, "node", self.address, self.endpoint.incarnation)
        return self._rng

    @property
    def accepts_abridged(self) -> bool:
        """A simulated disk needs only the size of a value; see `underlay.store.Abridged`."""
        return True

    @property
    def store(self) -> OrderedMap | DamagedStore:
        if self._store is None:
            disk = self.endpoint.disk
            if disk.damaged(self.endpoint.name):
                self._store = DamagedStore()
            else:
                self._store = OrderedMap(disk.durable(self.endpoint.name))
            self.uses_store = True
        return self._store

    @property
    def room_bytes(self) -> float:
        return self.host.disk.room_bytes

    def send(self, peer: Address, message: Message) -> None:
        if self._store is not None and (self._barrier or self._store.dirty):
            self._when_durable((self.transmit, peer, message))
        else:
            self.transmit(peer, message)

    def reset_stream(self, peer: Address) -> None:
        if self._store is None:
            self.streams.reset_stream(peer)
        else:
            self._when_durable((self.streams.reset_stream, peer, None))

    def transfer_ages_s(self, peer: Address) -> tuple[float, float]:
        """For models of programs that watch their socket; see `Streams.transfer_ages_s`."""
        return self.streams.transfer_ages_s(peer)

    def when_acknowledged(self, peer: Address, message: Message) -> None:
        """Also for those models: deliver `message` here once TCP has delivered all that was sent so far."""
        notify = partial(self._deliver_soon, self.address, message)
        self._when_durable((self.streams.when_acknowledged, peer, notify))

    def count_pings(self, peer: Address, keepalive: KeepAlive) -> int:
        """Also for those models; see `IdlePings.count`."""
        count = self.host.count_pings
        return count(self, peer, keepalive) if count else 0

    def when_durable(self, message: Message) -> None:
        self._when_durable((self._deliver_soon, self.address, message))

    def set_timer(self, key: Timer, delay_s: float) -> None:
        events = self._events
        token = next(events.sequence)
        self._timers[key] = token
        global_delay_s = delay_s / self._clock_rate if delay_s > 0.0 else 0.0
        due_s = events.now + global_delay_s
        heappush(events.heap, (due_s, token, self._fire, key, token, None))

    def cancel_timer(self, key: Timer) -> None:
        self._timers.pop(key, None)

    def run(self, key: str, work: Work) -> None:
        self._works[key] = work
        self.host.processor.add(work.cost_s, self._end_work, key, work)

    def cancel_run(self, key: str) -> None:
        self._works.pop(key, None)

    def emit(self, event: Event) -> None:
        self.host.trace.write(self._events.now, event, self.device, self.endpoint.name)
        self.host.holdings.on_event(self.device, event)

    def undelivered_test(self) -> Callable[[bytes], bool]:
        return self.host.holdings.is_undelivered

    def subscribers_except(self, devices: Iterable[str]) -> list[str]:
        return self.host.holdings.subscribers_except(devices)

    def record_drop(self, reason: DropReason, contents: Iterable[Content], to: str) -> None:
        """See `underlay.tracing.holdings.record_drop`."""
        self.host.holdings.on_drop(self.endpoint, reason, contents, to)

    # The `RadioContext` interface.

    @property
    def run_time_s(self) -> float:
        return self._events.now

    def associate(self, access_point: str, silent_s: float) -> None:
        self.host.routing.associate(self.device, access_point, silent_s)

    # The `SleepContext` interface.

    def set_awake(self, awake: bool) -> None:
        self._when_durable((self._switch, awake, None))

    # Called by the simulation.

    def start(self) -> None:
        self._on_start(self)
        self.finish()

    def follow_clock(self) -> None:
        """Copy the offset and rate of the device's clock. Timers that are already set keep their times."""
        clock = self.host.clock.monotonic
        self._clock_offset_s: float = clock.read(0.0)
        self._clock_rate: float = 1.0 / clock.global_delay(1.0)

    @staticmethod
    def is_cancelled_timer(event: Entry) -> bool:
        _, token, call, key, _, _ = event
        owner = getattr(call, "__self__", None)
        return isinstance(owner, Incarnation) and call == owner._fire and owner._timers.get(key) != token

    def take_timer_if_next(self, key: Timer) -> float | None:
        """If no other timer or packet comes before this timer, cancel it and return its global time."""
        due_s, token, *_ = self._events.heap[0]
        if self._timers.get(key) != token:
            return None
        self.cancel_timer(key)
        return due_s

    def is_prompt(self, service_s_max: float) -> bool:
        """Whether the node would answer a message at once, on a fast processor whose clock does not drift."""
        if self._barrier is not None or self._clock_rate != 1.0:
            return False
        return self.host.service_s <= service_s_max and self.host.is_free()

    def shut_down(self) -> list[Stream]:
        """Cancel timers and work, and return the streams. Their peers have not been notified."""
        self.alive = False
        self._timers.clear()
        self._works.clear()
        return self.streams.shut_down()

    def receive_local(self, sender: Address, message: Message) -> None:
        """Deliver a local message. Unlike a datagram, it is never dropped in a pause."""
        if not self.alive:
            self.host.drops.at_device(self.device, "crash", sender, message)
        elif self.host.paused:
            self.host.backlog.append((self.receive_local, sender, message))
        else:
            self.handle(self, sender, message)
            if self.uses_store:
                self.finish()

    def awaits(self, key: str, work: Work) -> bool:
        """Whether the work has been neither cancelled nor replaced."""
        return self._works.get(key) is work

    def complete(self, key: str, work: Work, result: Message) -> None:
        """Deliver the result of work that is still wanted."""
        if self.awaits(key, work):
            del self._works[key]
            self.receive_local("@run", result)

    def finish(self) -> None:
        """After a handler, commit its writes as one batch and attach the held sends to that commit."""
        store = self._store
        if store is not None and store.dirty:
            self._barrier = self.endpoint.disk.write(self.endpoint.name, store)
            self._barrier.waiting += self._held
            self._barrier.waiting.append((self._clear_barrier, self._barrier, None))
            self._held.clear()

    def transmit(self, peer: Address, message: Message) -> None:
        """Send now. All earlier writes must be durable."""
        transport = self._transports.get(peer)
        if transport is None:
            transport = self._transports[peer] = self.endpoint.find_transport(self.endpoint, peer)
        transport.send(self, message)

    def _switch(self, awake: bool, _: object) -> None:
        self._switches += 1
        if awake:
            self.host.listeners.machines[self.device].transceivers.set_awake(self.device, True)
        else:
            self._sleep_next(self._switches, None)

    def _sleep_next(self, switch: int, _: object) -> None:
        """Sleep just after this instant, so that bindings and streams can first send earlier messages."""
        self._events.at(nextafter(self._events.now, inf), self._sleep, switch)

    def _sleep(self, switch: int, _: object) -> None:
        cancelled = switch != self._switches
        if cancelled or not self.alive:
            return
        if self.host.defer_if_paused(self._sleep_next, switch, None):
            return
        self.host.listeners.machines[self.device].transceivers.set_awake(self.device, False)

    def _guarded(self, handler: Callable[..., None]) -> Callable[..., None]:
        """Wrap a handler so that an uncaught `Damaged` ends the device's process instead of the run."""
        if not self.endpoint.disk.damaged(self.endpoint.name):
            return handler

        def guarded(*arguments: object) -> None:
            try:
                if self.alive:
                    handler(*arguments)
            except Damaged:
                self.alive = False
                self._events.soon(self._end_process)  # Not now: the caller may be one of its streams.

        return guarded

    def _end_process(self, _: object, __: object) -> None:
        if self.endpoint.live is self:
            self.host.end_nodes("disk-damaged")

    def _receive_streamed(self, peer: Address, message: Message) -> None:
        host = self.host
        if not self.alive:
            host.drops.at_device(self.device, "crash", peer, message, self.device)
        elif host.paused:
            host.backlog.append((self._receive_streamed, peer, message))
        else:
            if host.service_s:
                host.serve(self.endpoint.cpu_ratio * message.service_time_ratio)
            self.handle(self, peer, self.endpoint.recoded(message))
            if self.uses_store:
                self.finish()

    def _peer_down(self, peer: Address, _: object) -> None:
        if self.alive and not self.host.defer_if_paused(self._peer_down, peer, None):
            self._on_peer_down(self, peer)
            self.finish()

    def _end_work(self, key: str, work: Work) -> None:
        if not self.awaits(key, work):
            return
        if self.host.perform is None:
            self.complete(key, work, result_of(key, work))
        else:
            self.host.perform(self, key, work)

    def _when_durable(self, waiting: Waiting) -> None:
        # Wait for this handler's writes, or else for the pending commit of an earlier handler.
        if self._store is not None and self._store.dirty:
            self._held.append(waiting)
        elif self._barrier is not None:
            self._barrier.waiting.append(waiting)
        else:
            call, a, b = waiting
            call(a, b)

    def _clear_barrier(self, barrier: Commit, _: object) -> None:
        if self._barrier is barrier:
            self._barrier = None

    def _deliver_soon(self, sender: Address, message: Message) -> None:
        self._events.soon(self.receive_local, sender, message)

    def _fire(self, key: Any, token: int) -> None:
        if self._timers.get(key) != token:  # The timer was moved or cancelled.
            return
        if self.host.defer_if_paused(self._fire, key, token):
            return
        del self._timers[key]
        self._on_timer(self, key)
        if self.uses_store:
            self.finish()
