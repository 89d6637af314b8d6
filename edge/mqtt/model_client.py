"""The simulation's MQTT client. Where the standard leaves a choice, it follows `paho_binding`:

- It sends PINGREQ every keepalive period regardless of other traffic, as paho 2.2 does.
- It retransmits on every reconnect.
- QoS 1 and 2 messages published while disconnected are sent on the next connection.
- It closes a connection after 1.5 keepalive periods of silence.
- With a reply timeout, `edge.mqtt.watchdog` decides instead when to ping and when to close.

Source: MQTT 5, sections 3, 4.3 (delivery protocols) and 4.4 (retransmission).
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Literal

import msgspec

from edge.mqtt import qos2
from edge.mqtt.messages import (
    REFUSED,
    Acknowledge,
    Connect,
    Connected,
    Disconnect,
    Disconnected,
    DisconnectReason,
    Flush,
    Flushed,
    Forget,
    Local,
    Ping,
    Pinged,
    Publish,
    Published,
    Received,
    Release,
    Released,
    Subscribe,
    Subscribed,
    Unsubscribe,
)
from edge.mqtt.packets import (
    BROKER,
    MQTT,
    MQTT_5,
    Closed,
    ClosingDisconnectPacket,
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
    SecureConnectPacket,
    SubackPacket,
    SubscribePacket,
    UnsubscribePacket,
)
from edge.mqtt.watchdog import Watchdog
from underlay.keepalive import KeepAlive
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.tracing.holdings import record_drop

SILENCE_KEEPALIVES = 1.5
"""Both sides close a connection after this many silent keepalive periods (brokers: MQTT 5, 3.1.2.10)."""

RECEIVE_MAXIMUM_DEFAULT = 65_535
"""Applies if CONNACK has no Receive Maximum."""

TOKEN_SHIFT = 16
"""The token of a `Received`: the connection's number, then 16 bits of packet identifier."""


class _TcpAcknowledged(Message, frozen=True, array_like=True):
    """From the simulated socket: the bytes before a `Flush` have arrived."""

    transport = "local"
    connection: int


class ModelClient(Node):
    """All MQTT connections of one device."""

    protocol = MQTT

    def __init__(self, version: int = MQTT_5) -> None:
        self._version = version
        self._connections: dict[tuple[Address, str], Connection] = {}
        """By node and broker. An entry holds the session, so it outlives its TCP connections."""
        self._numbered: dict[int, Connection] = {}
        self._last_number = 0

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Packet():
                connection = self._numbered.get(message.connection)
                if connection is not None:
                    connection.on_packet(ctx, message)
                elif isinstance(message, PublishPacket):
                    record_drop(ctx, "stream-reset", (message.payload,), ctx.device)
            case _TcpAcknowledged(number) if number in self._numbered:
                self._numbered[number].on_flushed(ctx)
            case Connect():
                self._connect(ctx, sender, message)
            case Local():
                connection = self._connections.get((sender, message.broker))
                if connection is not None:
                    connection.on_request(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, tuple)
        what, number = timer
        connection = self._numbered.get(number)
        if connection is not None:
            connection.on_timer(ctx, what)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        for connection in self._connections.values():
            if connection.broker == device_of(peer):
                connection.on_reset(ctx)

    def _connect(self, ctx: Context, node: Address, request: Connect) -> None:
        connection = self._connections.get((node, request.broker))
        if connection is None:
            connection = Connection(node, request.broker, self._version)
            self._connections[node, request.broker] = connection
        self._numbered.pop(connection.number, None)
        self._last_number += 1
        self._numbered[self._last_number] = connection
        connection.open(ctx, request, self._last_number)


class Connection:
    """One node's connection to one broker, and the session behind it."""

    def __init__(self, node: Address, broker: str, version: int) -> None:
        self.broker = broker
        self.number = 0
        self._node = node
        self._peer = address(broker, BROKER)
        self._version = version
        self._phase: Literal["closed", "connecting", "connected"] = "closed"
        self._client_id = ""
        self._keepalive_s = 0
        self._heard_s = 0.0
        self._pinged_s = 0.0
        self._ping_lead_s = 0.0
        self._unanswered = False
        """A PINGREQ waits for its PINGRESP."""
        self._pings: list[bool] = []
        """For each PINGREQ without a response, whether the node asked for it."""
        self._flushes = 0
        """How many `Flush` requests are unanswered."""
        self._watchdog: Watchdog | None = None
        self._last_packet_id = 0
        self._unacknowledged: dict[int, _Unacknowledged] = {}
        self._held: dict[int, int] = {}
        """QoS of the messages that the node has not acknowledged, by token."""
        self._releasing: set[int] = set()
        """Packet identifiers of a `Release` that wait for PUBCOMP."""
        self._filters: dict[int, str] = {}

    # -- from the node

    def open(self, ctx: Context, request: Connect, number: int) -> None:
        """Start a connection attempt. `number` must be unique."""
        self.number = number
        self._phase = "connecting"
        self._client_id = request.client_id
        self._keepalive_s = request.keepalive_s
        self._ping_lead_s = request.ping_lead_s
        self._watchdog = Watchdog.of(request, ctx.now)
        self._flushes = 0
        self._pings.clear()
        self._filters.clear()
        self._held.clear()
        self._releasing.clear()
        ctx.set_timer(("connect", number), request.timeout_s)
        packet = ConnectPacket(
            number,
            self._version,
            request.client_id,
            request.clean_start,
            request.keepalive_s,
            request.session_expiry_s,
            request.receive_maximum,
        )
        if request.tls:
            packet = SecureConnectPacket(**msgspec.structs.asdict(packet), tls=request.tls)
        self._send(ctx, packet)

    def on_request(self, ctx: Context, request: Message) -> None:
        is_watched = isinstance(request, Publish | Ping | Release | Flush)
        if self._watchdog and self._phase == "connected" and is_watched:
            self._watchdog.on_request(ctx.now, waiting=self._waiting)
            self._carry_out(ctx, request)
            self._check_alive(ctx)
        else:
            self._carry_out(ctx, request)

    def _carry_out(self, ctx: Context, request: Message) -> None:
        match request:
            case Publish():
                self._publish(ctx, request)
            case Ping() if self._phase == "connected":
                self._ping(ctx, asked=True)
            case Flush() if self._phase == "connected":
                self._flush(ctx)
            case Subscribe() if self._phase == "connected":
                self._subscribe(ctx, request)
            case Unsubscribe(_, filters) if self._phase == "connected":
                self._send(ctx, UnsubscribePacket(self.number, self._version, filters))
            case Acknowledge(_, token, reason_code) if self._phase == "connected":
                if token in self._held:
                    qos = self._held.pop(token)
                    answer_type = PubackPacket if qos == 1 else PubrecPacket
                    packet_id = token & 0xFFFF
                    self._send(ctx, answer_type(self.number, packet_id, reason_code))
            case Release(_, count) if self._phase == "connected":
                for packet_id in qos2.packet_ids(count):
                    self._releasing.add(packet_id)
                    self._send(ctx, PubrelPacket(self.number, packet_id))
            case Forget():
                self._unacknowledged.clear()
            case Disconnect(_, abort):
                if abort:
                    ctx.reset_stream(self._peer)
                    self._flushes = 0
                elif self._phase == "connected" and self._flushes:
                    self._send(ctx, ClosingDisconnectPacket(self.number))
                elif self._phase == "connected":
                    self._send(ctx, DisconnectPacket(self.number))
                    self._send(ctx, Closed(self.number))
                self._close(ctx)

    # -- from the broker

    def on_packet(self, ctx: Context, packet: Packet) -> None:
        if self._phase == "closed":
            # The broker accepted after the attempt timed out. A real socket would be closed by now.
            self._send(ctx, Closed(packet.connection))
            if isinstance(packet, PublishPacket):
                record_drop(ctx, "stream-reset", (packet.payload,), ctx.device)
            return
        self._heard_s = ctx.now
        match packet:
            case ConnackPacket():
                self._on_connack(ctx, packet)
            case PublishPacket():
                self._on_publish(ctx, packet)
            case PubrelPacket(_, packet_id):
                self._send(ctx, PubcompPacket(self.number, packet_id))
            case PubackPacket(_, packet_id, reason_code):
                self._on_acknowledged(ctx, packet_id, reason_code)
            case PubcompPacket(_, packet_id):
                self._on_pubcomp(ctx, packet_id)
            case PubrecPacket(_, packet_id, reason_code):
                self._on_pubrec(ctx, packet_id, reason_code)
            case SubackPacket(_, _, packet_id, reason_code):
                self._notify(ctx, Subscribed(self.broker, self._filters.pop(packet_id), reason_code))
            case PingrespPacket():
                self._on_pingresp(ctx)
            case Closed():
                self._on_lost(ctx, "closed")

    def on_reset(self, ctx: Context) -> None:
        """The stream to the broker failed."""
        if self._phase == "connecting":
            self._on_lost(ctx, "refused")
        elif self._phase == "connected":
            self._on_lost(ctx, "closed")
        while self._flushes:
            self.on_flushed(ctx)

    def on_flushed(self, ctx: Context) -> None:
        if self._flushes:
            self._flushes -= 1
            self._heard_s = ctx.now
            self._notify(ctx, Flushed(self.broker))

    def on_timer(self, ctx: Context, what: str) -> None:
        if what == "connect" and self._phase == "connecting":
            self._on_lost(ctx, "timeout")
        elif what == "alive" and self._phase == "connected":
            self._check_alive(ctx)

    # -- helpers

    def _publish(self, ctx: Context, request: Publish) -> None:
        if request.qos == 2:
            packet_id = qos2.free_packet_id(self._unacknowledged)
        elif request.qos:
            packet_id = self._next_packet_id()
        else:
            packet_id = 0
        packet = PublishPacket(
            self.number, self._version, packet_id, request.topic, request.payload, request.qos, request.retain
        )
        if request.qos:
            self._unacknowledged[packet_id] = _Unacknowledged(request.token, packet)
        if self._phase == "connected":
            self._send(ctx, packet)
            if request.qos:
                self._unacknowledged[packet_id].sent = True
            else:
                self._notify(ctx, Published(self.broker, request.token, reason_code=0))

    def _flush(self, ctx: Context) -> None:
        self._flushes += 1
        when_acknowledged = getattr(
            ctx, "when_acknowledged", None
        )  # only a context that simulates TCP has it
        if when_acknowledged:
            when_acknowledged(self._peer, _TcpAcknowledged(self.number))
        else:
            self.on_flushed(ctx)

    def _subscribe(self, ctx: Context, request: Subscribe) -> None:
        packet_id = self._next_packet_id()
        self._filters[packet_id] = request.filter
        packet = SubscribePacket(
            connection=self.number,
            version=self._version,
            packet_id=packet_id,
            filter=request.filter,
            qos=request.qos,
            no_local=True,
            retained_if_new=True,
        )
        self._send(ctx, packet)

    def _on_connack(self, ctx: Context, packet: ConnackPacket) -> None:
        ctx.cancel_timer(("connect", self.number))
        if packet.reason_code:
            self._on_lost(ctx, "refused")
            return
        self._phase = "connected"
        self._pinged_s = ctx.now - self._ping_lead_s
        self._unanswered = False
        for unacknowledged in self._unacknowledged.values():
            if not packet.session_present:
                unacknowledged.released = False  # the message was lost with the session
            self._send(ctx, unacknowledged.retransmission(self.number))
        if self._version == MQTT_5:
            receive_maximum = packet.receive_maximum
        else:
            receive_maximum = RECEIVE_MAXIMUM_DEFAULT
        self._notify(ctx, Connected(self.broker, packet.session_present, receive_maximum))
        if self._keepalive_s:
            self._check_alive(ctx)

    def _on_pingresp(self, ctx: Context) -> None:
        if self._pings:
            asked_by_node = self._pings.pop(0)  # A PINGRESP answers the oldest ping.
            if asked_by_node:
                self._notify(ctx, Pinged(self.broker))
        self._unanswered = False
        self._check_alive(ctx)

    def _on_pubrec(self, ctx: Context, packet_id: int, reason_code: int) -> None:
        if reason_code >= REFUSED:
            self._on_acknowledged(ctx, packet_id, reason_code)
        elif packet_id in self._unacknowledged:
            self._unacknowledged[packet_id].released = True
            self._send(ctx, PubrelPacket(self.number, packet_id))

    def _on_pubcomp(self, ctx: Context, packet_id: int) -> None:
        if packet_id not in self._releasing:
            self._on_acknowledged(ctx, packet_id, reason_code=0)
            return
        self._releasing.remove(packet_id)
        if not self._releasing:
            self._notify(ctx, Released(self.broker))

    def _on_acknowledged(self, ctx: Context, packet_id: int, reason_code: int) -> None:
        unacknowledged = self._unacknowledged.pop(packet_id, None)
        if unacknowledged is not None:
            self._notify(ctx, Published(self.broker, unacknowledged.token, reason_code))
        if self._watchdog and not self._waiting:
            # End the wait for this answer. Its timer would interrupt the counting of other clients' pings.
            until_ping_s = self._watchdog.due_s(self._heard_s, waiting=False) - ctx.now
            if 0 < until_ping_s < inf:
                ctx.set_timer(("alive", self.number), until_ping_s)

    def _on_publish(self, ctx: Context, packet: PublishPacket) -> None:
        token = None
        if packet.qos:
            token = (self.number << TOKEN_SHIFT) | packet.packet_id
            self._held[token] = packet.qos
        received = Received(
            broker=self.broker,
            token=token,
            topic=packet.topic,
            payload=packet.payload,
            qos=packet.qos,
            retain=packet.retain,
            duplicate=packet.duplicate,
        )
        self._notify(ctx, received)

    def _check_alive(self, ctx: Context) -> None:
        """Ping once per keepalive period, and disconnect after 1.5 periods of silence."""
        progress_s = max(last_progress_s(ctx, self._peer))
        if progress_s > self._pinged_s:
            self._unanswered = False  # the ping or its response waits behind a large packet
        self._heard_s = max(self._heard_s, progress_s)
        if self._watchdog:
            self._watch(ctx, self._watchdog)
            return
        silent_at_s = self._heard_s + SILENCE_KEEPALIVES * self._keepalive_s
        if ctx.now >= silent_at_s:
            self._send(ctx, Closed(self.number))
            self._on_lost(ctx, "keepalive")
            return
        if ctx.now >= self._pinged_s + self._keepalive_s and not self._unanswered:
            if self._count_pings(ctx):
                return
            self._unanswered = True
            self._pinged_s = ctx.now
            self._ping(ctx)
        ping_at_s = self._pinged_s + self._keepalive_s
        wake_s = min(silent_at_s, ping_at_s) if ping_at_s > ctx.now else silent_at_s
        ctx.set_timer(("alive", self.number), wake_s - ctx.now)

    def _count_pings(self, ctx: Context) -> bool:
        """Let the simulation count this ping and further ones. Return False if the ping must be sent."""
        count_pings = getattr(ctx, "count_pings", None)  # only a context that simulates TCP has it
        if count_pings is None:
            return False
        ping, pong = PingreqPacket(self.number), PingrespPacket(self.number)
        silence_s = SILENCE_KEEPALIVES * self._keepalive_s
        keepalive = KeepAlive(ping, pong, self._keepalive_s, silence_s, silence_timer(self._client_id))
        pings = count_pings(self._peer, keepalive)
        if pings:
            self._pinged_s = ctx.now + (pings - 1) * self._keepalive_s
            ctx.set_timer(("alive", self.number), self._pinged_s + self._keepalive_s - ctx.now)
        return bool(pings)

    def _watch(self, ctx: Context, watchdog: Watchdog) -> None:
        left_s = watchdog.due_s(self._heard_s, waiting=self._waiting) - ctx.now
        if left_s == inf:
            return  # The next request sets the timer again.
        if left_s > 0:
            # If the answer comes, a ping may be due before the wait for that answer would have ended.
            until_ping_s = watchdog.due_s(self._heard_s, waiting=False) - ctx.now
            if until_ping_s > 0:
                left_s = min(left_s, until_ping_s)
            ctx.set_timer(("alive", self.number), left_s)
        elif self._waiting:
            ctx.reset_stream(self._peer)
            self._on_lost(ctx, "keepalive")
        else:
            watchdog.on_request(ctx.now, waiting=False)
            self._ping(ctx)
            ctx.set_timer(("alive", self.number), watchdog.reply_timeout_s)

    @property
    def _waiting(self) -> bool:
        return bool(self._unacknowledged or self._releasing or self._pings or self._flushes)

    def _ping(self, ctx: Context, *, asked: bool = False) -> None:
        self._pings.append(asked)
        self._send(ctx, PingreqPacket(self.number))

    def _on_lost(self, ctx: Context, reason: DisconnectReason) -> None:
        self._close(ctx)
        self._flushes = 0
        self._notify(ctx, Disconnected(self.broker, reason))

    def _close(self, ctx: Context) -> None:
        self._phase = "closed"
        ctx.cancel_timer(("connect", self.number))
        ctx.cancel_timer(("alive", self.number))

    def _send(self, ctx: Context, packet: Packet) -> None:
        ctx.send(self._peer, packet)

    def _notify(self, ctx: Context, message: Message) -> None:
        ctx.send(self._node, message)

    def _next_packet_id(self) -> int:
        while True:
            self._last_packet_id = self._last_packet_id % 0xFFFF + 1
            if self._last_packet_id not in self._unacknowledged:
                return self._last_packet_id


@dataclass(slots=True)
class _Unacknowledged:
    """A QoS 1 or 2 message with an incomplete handshake."""

    token: int
    packet: PublishPacket
    sent: bool = False
    released: bool = False

    def retransmission(self, number: int) -> Packet:
        """Return the packet that resumes the handshake on a new connection (MQTT 5, 4.4)."""
        if self.released:
            return PubrelPacket(number, self.packet.packet_id)
        # A message that was published while disconnected is not a duplicate when it is first sent.
        duplicate = self.sent
        self.sent = True
        return msgspec.structs.replace(self.packet, connection=number, duplicate=duplicate)


def silence_timer(client_id: str) -> Timer:
    """The broker's timer that closes the connection of a silent client."""
    return "alive", client_id


def last_progress_s(ctx: Context, peer: Address) -> tuple[float, float]:
    """Return when part of a large packet last came from `peer`, and when `peer` last acknowledged a part.

    A photograph can take longer than the keep-alive, and PINGREQ waits behind it. Closing the connection
    would restart the transfer for ever. mosquitto and `paho_binding` therefore count progress as a sign of
    life, and so do both models.
    """
    transfer_ages_s = getattr(ctx, "transfer_ages_s", None)  # only a context that simulates TCP has it
    received_ago_s, sent_ago_s = transfer_ages_s(peer) if transfer_ages_s else (inf, inf)
    return ctx.now - received_ago_s, ctx.now - sent_ago_s
