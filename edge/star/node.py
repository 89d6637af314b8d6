"""The star's node, which joins a device's MQTT sessions to its `publisher` and `subscriber`.

MQTT has no priorities. A small message waits behind the pictures in a TCP stream, and in the broker's queue
for a client. So urgent readings have a second client and connection, on a camera and on a subscriber. A
device's two publishers share its queue.

The second connection does not ping to find a failure. It is reset whenever the first one is lost.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from edge.mqtt.messages import (
    CLIENT,
    URGENT_CLIENT,
    Connected,
    Disconnect,
    Disconnected,
    Flushed,
    Published,
    Received,
    Released,
    Subscribed,
)
from edge.mqtt.outbox import Entry, Outbox
from edge.mqtt.session import Session
from edge.observation import Observed
from edge.queues.delivery_queue import RETRY_TIMER
from edge.queues.device_queue import URGENT_LANES, USUAL_LANES, DeviceQueue, Lane
from edge.sink import BrokerState, Busy, Kept
from edge.star.config import PublishConfig, StarConfig
from edge.star.publisher import Publisher
from edge.star.subscriber import Decode, Subscriber
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.tracing.holdings import Holder, Holding


class Star(Node, Holder):
    """Dispatches messages and timers to a device's sessions, publisher and subscriber.

    `report_to` names a local gateway node that gets a `BrokerState` whenever a connection changes.
    """

    protocol = Protocol("star")
    _prefers_readings = False

    def __init__(
        self,
        config: StarConfig,
        decode: Decode | None = None,
        retained: Decode | None = None,
        report_to: str = "",
    ) -> None:
        self._config = config
        self._report_to = report_to
        self._sessions = {CLIENT: {broker: Session(broker, config.session) for broker in config.brokers}}
        """By client and broker."""
        lanes = {CLIENT: tuple(Lane)}
        if config.urgent_session:
            lanes = {URGENT_CLIENT: URGENT_LANES, CLIENT: USUAL_LANES}
            self._sessions[URGENT_CLIENT] = {
                broker: Session(broker, config.urgent_session, URGENT_CLIENT, twin)
                for broker, twin in self._sessions[CLIENT].items()
            }
        self._outbox = None
        self._publishers: dict[Address, Publisher] = {}
        """By client, the urgent one first."""
        if publish := config.publish:
            queue = DeviceQueue[Entry](
                publish.queue_bytes,
                entries_max=publish.queue_max or inf,
                prefer_readings=self._prefers_readings,
                urgent_kinds=config.urgent_kinds,
            )
            self._outbox = Outbox(queue, durable=publish.durable_queue)
            for client, own_lanes in lanes.items():
                self._publishers[client] = self._publisher(
                    publish, self._sessions[client], self._outbox, own_lanes
                )
        self._subscriber = None
        if config.subscribe:
            self._subscriber = Subscriber(config.subscribe, decode=decode, retained=retained)
        send_window = config.publish.in_flight_max if config.publish else 0
        self._limits = config.session.limits(send_window)

    def on_start(self, ctx: Context) -> None:
        ctx.emit(self._limits)
        self._report(ctx)
        if self._outbox:
            self._outbox.load(ctx.store)
        for publisher in self._publishers.values():
            publisher.on_start(ctx)
        if self._subscriber:
            for session in self._all_sessions():
                session.start(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        urgent = sender == URGENT_CLIENT
        if isinstance(message, Observed) and self._config.urgent_session:
            urgent = message.observation.kind in self._config.urgent_kinds
        client = URGENT_CLIENT if urgent else CLIENT
        publisher = self._publishers.get(client)
        match message:
            case Received() | Kept() | Busy() | Subscribed() if self._subscriber:
                self._subscriber.on_message(ctx, message, urgent=urgent)
            case Observed() | Published() | Released() | Flushed() if publisher:
                publisher.on_message(ctx, message)
            case Connected():
                session = self._sessions[client][message.broker]
                session.on_connected(ctx, message)
                self._report(ctx)
                if self._subscriber:
                    self._subscriber.on_connected(ctx, message, urgent=urgent)
                if session.twin and session.twin.state == "waiting":  # The broker is back.
                    ctx.set_timer(session.twin.retry, 0.0)
                if publisher:
                    publisher.on_connected(ctx, message)
            case Disconnected():
                self._on_disconnected(ctx, self._sessions[client][message.broker], message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        for publisher in self._publishers.values():
            if timer == publisher.republish_timer:
                publisher.on_republish_timer(ctx)
        if self._subscriber and timer == RETRY_TIMER:
            self._subscriber.on_retry_timer(ctx)
        for session in self._all_sessions():
            if timer == session.retry:
                session.on_retry(ctx)

    def in_memory(self) -> Iterator[Holding]:
        if self._outbox:
            yield Holding(self._outbox.queue.ids())

    def _publisher(
        self, config: PublishConfig, sessions: dict[str, Session], outbox: Outbox, lanes: tuple[Lane, ...]
    ) -> Publisher:
        return Publisher(config, sessions, outbox, lanes, keep_all=bool(self._config.subscribe))

    def _on_disconnected(self, ctx: Context, session: Session, message: Disconnected) -> None:
        is_urgent = session.client == URGENT_CLIENT
        if is_urgent and session.state == "waiting":
            return  # It has just been reset with its twin.
        twin = session.twin
        if twin and not is_urgent and session.state == twin.state == "connected":
            ctx.send(twin.client, Disconnect(twin.broker, abort=True))
            self._on_disconnected(ctx, twin, Disconnected(twin.broker, "closed"))
        session.on_disconnected(ctx, message)
        self._report(ctx)
        if publisher := self._publishers.get(session.client):
            publisher.on_disconnected(ctx, message)

    def _all_sessions(self) -> Iterator[Session]:
        for sessions in self._sessions.values():
            yield from sessions.values()

    def _report(self, ctx: Context) -> None:
        if self._report_to:
            connected = any(session.state == "connected" for session in self._all_sessions())
            ctx.send(address(ctx.device, self._report_to), BrokerState(connected))
