"""The simulation's MQTT broker. Where the standard leaves a choice, it follows mosquitto 2.0:

- A message is forwarded before it is acknowledged.
- A client has at most `max_in_flight` unacknowledged messages, or its own Receive Maximum even if larger.
- Up to `max_queued` more messages wait, and newer ones are dropped. QoS 0 messages are never queued.
- Overlapping subscriptions deliver one copy each with MQTT 5, and one in total with 3.1.1.
- A client with `max_in_flight` unreleased QoS 2 messages may publish only with QoS 0.
- The database is saved every `autosave_interval_s`, so a crash loses acknowledged messages.

Sources: MQTT 5 sections 3 and 4, mosquitto.conf(5), and the packet order of mosquitto 2.0.11.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf

import msgspec

from edge.mqtt.messages import NO_MATCHING_SUBSCRIBERS, QUOTA_EXCEEDED, VIEWERS_SUFFIX, topic_matches
from edge.mqtt.model_client import SILENCE_KEEPALIVES, last_progress_s, silence_timer
from edge.mqtt.packets import (
    MQTT,
    MQTT_5,
    Closed,
    ConnackPacket,
    ConnectPacket,
    DisconnectPacket,
    Packet,
    PingreqPacket,
    PingrespPacket,
    PubackPacket,
    PubcompPacket,
    PublishPacket,
    PubrecPacket,
    PubrelPacket,
    SubackPacket,
    SubscribePacket,
    UnsubscribePacket,
)
from edge.mqtt.saved_sessions import SavedSession
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, device_of
from underlay.tracing.holdings import Holder, Holding, record_drop, record_unsent

_AUTOSAVE = "autosave"
_DATABASE = b"database"


class BrokerConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Broker settings, named after those in mosquitto.conf."""

    max_in_flight: int = 20
    """Limit on unacknowledged QoS 1 and 2 messages per client. Also advertised as Receive Maximum."""
    max_queued: int = 1000
    """Limit on further messages queued for a slow or offline client, or 0. Newer ones are dropped."""
    autosave_interval_s: int = 1800
    """Time between database saves. A crash loses everything since the last save."""
    autosave_on_changes: bool = False
    """Save after every change instead. A crash then loses little, but each message costs a disk write."""
    session_expiry_s: int = 86_400
    """How long a session is kept without a connection. An MQTT 5 client can ask for less, not for more."""
    max_queued_bytes: int = 256 * 1024 * 1024
    """Like `max_queued`, for the payloads of these messages."""
    saved_sessions: tuple[SavedSession, ...] = ()
    """The contents of the database until the first save."""

    @property
    def session_expiry_h(self) -> int:
        """The effective session expiry. mosquitto 2.0 accepts only whole hours, and at least one."""
        return max(1, round(self.session_expiry_s / 3600))


class Subscription(msgspec.Struct, frozen=True):
    """One filter of a session."""

    filter: str
    qos: int
    no_local: bool


class Outgoing(msgspec.Struct):
    """A message that is queued or in flight to one client."""

    topic: str
    payload: bytes
    qos: int
    retain: bool
    released: bool = False
    """QoS 2: PUBREC was received and PUBREL was sent."""


class Session(msgspec.Struct):
    """A client's state, which outlives its connections."""

    client_id: str
    version: int
    expiry_s: int
    keepalive_s: int
    receive_maximum: int
    subscriptions: dict[str, Subscription] = {}
    in_flight: dict[int, Outgoing] = {}
    queue: list[Outgoing] = []
    queued_bytes: int = 0
    unreleased: dict[int, PublishPacket] = {}
    """QoS 2 messages from the client that wait for its PUBREL."""
    last_packet_id: int = 0

    def holdings(self, device: str) -> Iterator[Holding]:
        """Yield the messages waiting for the client on `device`, then its own unreleased QoS 2 messages."""
        outgoing = (*self.in_flight.values(), *self.queue)
        yield Holding((message.payload for message in outgoing), device)
        yield Holding(message.payload for message in self.unreleased.values())


class Database(msgspec.Struct):
    """The broker's persistent state."""

    sessions: dict[str, Session] = {}
    retained: dict[str, Outgoing] = {}


class ModelBroker(Node, Holder):
    """Routes messages between client sessions, and holds retained messages."""

    protocol = MQTT

    def __init__(self, config: BrokerConfig) -> None:
        self._config = config
        self._database = Database()
        self._links: dict[str, Link] = {}
        """Open connections by client id."""
        self._clients: dict[Address, dict[int, str]] = {}
        """Client id by peer and connection number."""
        self._subscribers: list[str] = []
        """The ids of the sessions that have subscribed, some of which may have ended since."""
        self._devices = {session.client_id: session.device for session in config.saved_sessions}
        """The device of each known client, by client id."""

    def on_start(self, ctx: Context) -> None:
        saved = ctx.store.get(_DATABASE)
        if saved is None:
            self._database = _first_database(self._config)
        else:
            self._database = msgspec.msgpack.decode(saved, type=Database)
        self._list_subscribers()
        for session in self._database.sessions.values():
            ctx.set_timer(("expire", session.client_id), session.expiry_s)
        if not self._config.autosave_on_changes:
            ctx.set_timer(_AUTOSAVE, self._config.autosave_interval_s)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        assert isinstance(message, Packet)
        if isinstance(message, ConnectPacket):
            self._on_connect(ctx, sender, message)
        else:
            client_id = self._clients.get(sender, {}).get(message.connection)
            if client_id is None:
                if isinstance(message, PublishPacket):
                    record_drop(ctx, "stream-reset", (message.payload,))
                return  # the connection is already closed
            self._links[client_id].heard_s = ctx.now
            self._on_packet(ctx, self._database.sessions[client_id], message)
        if self._config.autosave_on_changes and not isinstance(message, PingreqPacket):
            self._save(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _AUTOSAVE:
            self._save(ctx)
            ctx.set_timer(_AUTOSAVE, self._config.autosave_interval_s)
            return
        assert isinstance(timer, tuple)
        kind, client_id = timer
        if kind == "expire":
            self._record_end(ctx, self._database.sessions.pop(client_id, None))
        elif client_id in self._links:
            self._check_alive(ctx, self._database.sessions[client_id])

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        for client_id in list(self._clients.get(peer, {}).values()):
            self._drop(ctx, client_id)

    # -- what it holds

    def in_memory(self) -> Iterator[Holding]:
        return self._holdings(self._database)

    def on_disk(self, items: Mapping[bytes, bytes]) -> Iterator[Holding]:
        saved = items.get(_DATABASE)
        if saved:
            yield from self._holdings(msgspec.msgpack.decode(saved, type=Database))

    def _holdings(self, database: Database) -> Iterator[Holding]:
        subscribed = []
        for session in database.sessions.values():
            yield from session.holdings(self._device(session))
            if session.subscriptions and session.expiry_s and session.version == MQTT_5:
                subscribed.append(self._device(session))
        # Only a new subscription gets the retained messages.
        yield Holding((message.payload for message in database.retained.values()), not_to=tuple(subscribed))

    def _record_end(self, ctx: Context, session: Session | None) -> None:
        if session:
            for holding in session.holdings(self._device(session)):
                record_drop(ctx, "expired", holding.contents, holding.to)

    def _device(self, session: Session) -> str:
        return self._devices.get(session.client_id, session.client_id)

    # -- connections

    def _on_connect(self, ctx: Context, sender: Address, packet: ConnectPacket) -> None:
        client_id = packet.client_id
        self._devices[client_id] = device_of(sender)
        old_link = self._links.get(client_id)
        # A new connection takes over from an open one with the same client id.
        if old_link is not None:
            if old_link.peer != sender:
                ctx.send(old_link.peer, Closed(old_link.number))
            self._drop(ctx, client_id)
        ctx.cancel_timer(("expire", client_id))
        session = self._database.sessions.get(client_id)
        session_present = session is not None and not packet.clean_start
        if session is None or packet.clean_start:
            self._record_end(ctx, session)
            session = Session(
                client_id,
                packet.version,
                expiry_s=0,
                keepalive_s=0,
                receive_maximum=self._config.max_in_flight,
            )
            self._database.sessions[client_id] = session
        self._negotiate(session, packet)
        link = Link(peer=sender, number=packet.connection, heard_s=ctx.now)
        self._links[client_id] = link
        self._clients.setdefault(sender, {})[packet.connection] = client_id
        ctx.send(
            sender,
            ConnackPacket(packet.connection, packet.version, session_present, self._config.max_in_flight),
        )
        _resume_exchanges(ctx, link, session)
        self._fill(ctx, session)
        if session.keepalive_s:
            ctx.set_timer(silence_timer(client_id), SILENCE_KEEPALIVES * session.keepalive_s)

    def _negotiate(self, session: Session, packet: ConnectPacket) -> None:
        """Take a session's settings from the CONNECT. Only MQTT 5 can ask for an expiry and a window."""
        expiry_s_max = 3600 * self._config.session_expiry_h
        if packet.version == MQTT_5:
            session.expiry_s = min(packet.session_expiry_s, expiry_s_max)
            session.receive_maximum = packet.receive_maximum or self._config.max_in_flight
        else:
            session.expiry_s = 0 if packet.clean_start else expiry_s_max
            session.receive_maximum = self._config.max_in_flight
        session.version = packet.version
        session.keepalive_s = packet.keepalive_s

    def _check_alive(self, ctx: Context, session: Session) -> None:
        link = self._links[session.client_id]
        # Receiving part of a large packet also counts as a sign of life.
        part_received_s, _ = last_progress_s(ctx, link.peer)
        link.heard_s = max(link.heard_s, part_received_s)
        left_s = link.heard_s + SILENCE_KEEPALIVES * session.keepalive_s - ctx.now
        if left_s > 0:
            ctx.set_timer(silence_timer(session.client_id), left_s)
        else:
            ctx.send(link.peer, Closed(link.number))
            self._drop(ctx, session.client_id)

    def _drop(self, ctx: Context, client_id: str) -> None:
        """Remove the connection. The session remains until it expires."""
        link = self._links.pop(client_id)
        del self._clients[link.peer][link.number]
        ctx.cancel_timer(silence_timer(client_id))
        session = self._database.sessions[client_id]
        if session.expiry_s:
            ctx.set_timer(("expire", client_id), session.expiry_s)
        else:
            self._record_end(ctx, self._database.sessions.pop(client_id))

    # -- packets of a connected client

    def _on_packet(self, ctx: Context, session: Session, packet: Packet) -> None:
        link = self._links[session.client_id]
        number = link.number
        match packet:
            case PublishPacket():
                self._on_publish(ctx, session, packet)
            case PubrelPacket(_, packet_id):
                released = session.unreleased.pop(packet_id, None)
                if released is not None:
                    self._route(ctx, session, released)
                ctx.send(link.peer, PubcompPacket(number, packet_id))
            case PubrecPacket(_, packet_id):
                if packet_id in session.in_flight:
                    session.in_flight[packet_id].released = True
                ctx.send(link.peer, PubrelPacket(number, packet_id))
            case PubackPacket(_, packet_id) | PubcompPacket(_, packet_id):
                session.in_flight.pop(packet_id, None)
                self._fill(ctx, session)
            case SubscribePacket():
                self._subscribe(ctx, session, packet)
            case UnsubscribePacket():
                for filter_ in packet.filters:
                    session.subscriptions.pop(filter_, None)
            case PingreqPacket():
                ctx.send(link.peer, PingrespPacket(number))
            case DisconnectPacket() | Closed():
                self._drop(ctx, session.client_id)

    def _on_publish(self, ctx: Context, session: Session, packet: PublishPacket) -> None:
        quota_used_up = len(session.unreleased) >= self._config.max_in_flight
        reason_code = 0
        # A repeated QoS 2 message already has its place, so the quota does not apply to it.
        if packet.qos and quota_used_up and packet.packet_id not in session.unreleased:
            reason_code = QUOTA_EXCEEDED
            record_drop(ctx, "buffer-full", (packet.payload,))
        elif packet.qos == 2:
            session.unreleased[packet.packet_id] = packet
        elif not self._route(ctx, session, packet):
            reason_code = NO_MATCHING_SUBSCRIBERS
        if packet.qos:
            link = self._links[session.client_id]
            answer_type = PubackPacket if packet.qos == 1 else PubrecPacket
            if packet.version != MQTT_5:
                reason_code = 0
            ctx.send(link.peer, answer_type(link.number, packet.packet_id, reason_code))

    def _subscribe(self, ctx: Context, session: Session, packet: SubscribePacket) -> None:
        link = self._links[session.client_id]
        is_mqtt_5 = packet.version == MQTT_5
        no_local = packet.no_local and is_mqtt_5
        already_subscribed = packet.filter in session.subscriptions
        session.subscriptions[packet.filter] = Subscription(packet.filter, packet.qos, no_local)
        self._list_subscribers()
        ctx.send(link.peer, SubackPacket(link.number, packet.version, packet.packet_id, packet.qos))
        if already_subscribed and packet.retained_if_new and is_mqtt_5:
            return
        for topic, message in self._database.retained.items():
            if topic_matches(packet.filter, topic):
                qos = min(message.qos, packet.qos)
                self._enqueue(ctx, session, Outgoing(topic, message.payload, qos, retain=True))

    def _list_subscribers(self) -> None:
        """Rebuild the list of subscribers, so that routing skips the many clients that only publish."""
        self._subscribers = [
            client_id for client_id, session in self._database.sessions.items() if session.subscriptions
        ]

    def _route(self, ctx: Context, source: Session, packet: PublishPacket) -> bool:
        """Enqueue a message for every matching subscription. Returns whether there was any."""
        if packet.retain:
            self._retain(packet)
        has_matched = False
        matched_devices: list[str] = []
        for client_id in self._subscribers:
            session = self._database.sessions.get(client_id)
            if session is None:
                continue
            matching = [
                subscription
                for subscription in session.subscriptions.values()
                if topic_matches(subscription.filter, packet.topic)
            ]
            if matching:
                has_matched = True
                if not client_id.endswith(VIEWERS_SUFFIX):  # A copy for viewers is no delivery.
                    matched_devices.append(self._device(session))
            granted_levels = [
                subscription.qos
                for subscription in matching
                if not (subscription.no_local and session is source)
            ]
            # MQTT 3.1.1 gets one copy at the highest QoS, and MQTT 5 one for each subscription.
            if granted_levels and session.version != MQTT_5:
                granted_levels = [max(granted_levels)]
            for granted_qos in granted_levels:
                qos = min(packet.qos, granted_qos)
                self._enqueue(ctx, session, Outgoing(packet.topic, packet.payload, qos, retain=False))
        record_unsent(ctx, packet.payload, matched_devices)
        return has_matched

    def _retain(self, packet: PublishPacket) -> None:
        if packet.payload:
            message = Outgoing(packet.topic, packet.payload, packet.qos, retain=True)
            self._database.retained[packet.topic] = message
        else:
            self._database.retained.pop(packet.topic, None)

    # -- the queue of one client

    def _enqueue(self, ctx: Context, session: Session, message: Outgoing) -> None:
        link = self._links.get(session.client_id)
        if message.qos == 0:
            if link is not None:
                ctx.send(link.peer, _publish(link, session, 0, message))
            else:
                record_drop(ctx, "no-subscriber", (message.payload,), self._device(session))
            return
        queued_max = self._config.max_queued or inf
        if len(session.queue) < queued_max and session.queued_bytes < self._config.max_queued_bytes:
            session.queue.append(message)
            session.queued_bytes += len(message.payload)
            self._fill(ctx, session)
        else:
            record_drop(ctx, "buffer-full", (message.payload,), self._device(session))

    def _fill(self, ctx: Context, session: Session) -> None:
        """Send queued messages until the client's window is full."""
        link = self._links.get(session.client_id)
        if link is None or not session.queue:
            return
        free_slots = max(0, session.receive_maximum - len(session.in_flight))
        for message in session.queue[:free_slots]:
            session.queued_bytes -= len(message.payload)
            packet_id = _next_packet_id(session)
            session.in_flight[packet_id] = message
            ctx.send(link.peer, _publish(link, session, packet_id, message))
        del session.queue[:free_slots]

    def _save(self, ctx: Context) -> None:
        ctx.store.put(_DATABASE, msgspec.msgpack.encode(self._database))


class Link(msgspec.Struct):
    """A client's connection."""

    peer: Address
    number: int
    heard_s: float


def _first_database(config: BrokerConfig) -> Database:
    database = Database()
    for saved in config.saved_sessions:
        database.sessions[saved.client_id] = Session(
            saved.client_id,
            MQTT_5,
            expiry_s=saved.expiry_s,
            keepalive_s=0,
            receive_maximum=config.max_in_flight,
            subscriptions={
                filter_: Subscription(filter_, saved.qos, no_local=True) for filter_ in saved.filters
            },
        )
    return database


def _resume_exchanges(ctx: Context, link: Link, session: Session) -> None:
    """Resume the unfinished exchanges of a session on its new connection (MQTT 5, 4.4)."""
    for packet_id, message in session.in_flight.items():
        if message.released:
            ctx.send(link.peer, PubrelPacket(link.number, packet_id))
        else:
            ctx.send(link.peer, _publish(link, session, packet_id, message, duplicate=True))


def _publish(
    link: Link, session: Session, packet_id: int, message: Outgoing, duplicate: bool = False
) -> PublishPacket:
    return PublishPacket(
        connection=link.number,
        version=session.version,
        packet_id=packet_id,
        topic=message.topic,
        payload=message.payload,
        qos=message.qos,
        retain=message.retain,
        duplicate=duplicate,
    )


def _next_packet_id(session: Session) -> int:
    while True:
        session.last_packet_id = session.last_packet_id % 0xFFFF + 1
        if session.last_packet_id not in session.in_flight:
            return session.last_packet_id
