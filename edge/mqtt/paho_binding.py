"""The emulation's MQTT client, which runs paho-mqtt in the device's asyncio loop without a thread.

There is one `PahoClient` per node and broker. The node decides when to connect and when to acknowledge, so
paho's automatic reconnect and blocking connect are unused. paho's session state resends unacknowledged
messages with DUP. Events reach the node after paho's callback returns, because paho is not reentrant.

A protocol violation by the broker closes the connection. Parser exceptions are traced as `Malformed`.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
from contextlib import suppress
from math import ceil
from typing import TYPE_CHECKING, Any

import paho.mqtt.client as paho
from paho.mqtt import MQTTException
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from edge.mqtt.messages import (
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
from edge.mqtt.model_client import RECEIVE_MAXIMUM_DEFAULT, SILENCE_KEEPALIVES, TOKEN_SHIFT
from edge.mqtt.mosquitto import MESSAGE_BYTES_MAX, NEVER_EXPIRES
from edge.mqtt.packets import MQTT, MQTT_5, PORT
from edge.mqtt.paho_client import PahoClient
from edge.mqtt.paho_flush import Flusher, reset_on_close
from edge.mqtt.watchdog import Watchdog
from underlay.hosting.internal_errors import log_if_it_fails
from underlay.kernel import congestion
from underlay.kernel.dilation import real_s
from underlay.messages import Message
from underlay.plan import BindingHost
from underlay.tracing.trace import Malformed

if TYPE_CHECKING:
    from paho.mqtt.client import SocketLike  # exists for type checkers only

_PARSE_ERRORS = (ValueError, IndexError, KeyError, TypeError, struct.error, MQTTException)
"""Exceptions that paho's parser raises on malformed packets."""
_CHECKS_PER_KEEPALIVE = 10
_KEEPALIVE_S_MAX = 0xFFFF
PACKET_BYTES_MAX = MESSAGE_BYTES_MAX + 70_000
"""Limit on incoming packets: the largest that the broker accepts, with a topic alias expanded to 64 KiB."""
UNACKNOWLEDGED_MAX = 1000
"""Limit on unacknowledged incoming messages if the node sets no Receive Maximum."""
UNACKNOWLEDGED_BYTES_MAX = 32 * 1024 * 1024
_REASON_MAX = 200
_PACKET_NAMES = {packet.__struct_config__.tag: packet.__name__ for packet in MQTT.types}
"""The model's class names, so that both fabrics count packets under the same names."""


class PahoBinding:
    """`underlay.plan.Binding` for MQTT: all connections of one device."""

    def __init__(self, version: int = MQTT_5, port: int = PORT) -> None:
        self._version = version
        self._port = port
        self._connections: dict[tuple[str, str], Connection] = {}
        self._host: BindingHost | None = None

    async def start(self, host: BindingHost) -> None:
        self._host = host

    def send(self, node: str, message: Message) -> None:
        if isinstance(message, Connect):
            self._connection(node, message).open(message)
        elif isinstance(message, Local):
            connection = self._connections.get((node, message.broker))
            if connection is not None:
                connection.on_request(message)

    async def close(self) -> None:
        for connection in self._connections.values():
            await connection.close()

    def _connection(self, node: str, request: Connect) -> Connection:
        assert self._host is not None, "start() must be called first"
        key = (node, request.broker)
        if key not in self._connections:
            self._connections[key] = self._new_connection(self._host, node, request)
        return self._connections[key]

    def _new_connection(self, host: BindingHost, node: str, request: Connect) -> Connection:
        return Connection(host, node, request, self._version, (host.ip_of(request.broker), self._port))


class Connection:
    """One node's session with one broker. `_epoch` counts its TCP connections."""

    def __init__(
        self, host: BindingHost, node: str, request: Connect, version: int, address: tuple[str, int]
    ) -> None:
        self._host = host
        self._node = node
        self._broker = request.broker
        self._address = address
        self._loop = asyncio.get_running_loop()
        self._epoch = 0
        self._attempt: asyncio.Task[None] | None = None
        self._accepted: asyncio.Future[DisconnectReason | None] | None = None
        self._connected = False
        self._keepalive_s = request.keepalive_s
        self._ping_lead_s = 0.0
        self._heard_s = 0.0
        self._watchdog: Watchdog | None = None
        self._window = 0
        self._held_bytes = 0
        self._held: dict[int, tuple[int, int]] = {}
        """QoS and size of the messages that the node has not acknowledged, by their tokens."""
        self._tokens: dict[int, tuple[int, int]] = {}
        """By packet identifier: the node's token and the QoS of each message in flight."""
        self._filters: dict[int, tuple[str, ...]] = {}
        self._paho = self._make_client(request, version)
        self._flusher = Flusher(self._paho, self._on_flushed)

    # -- from the node

    def open(self, request: Connect) -> None:
        """Drop any open connection and start a new attempt."""
        self._drop()
        self._keepalive_s = request.keepalive_s
        self._ping_lead_s = request.ping_lead_s
        self._watchdog = Watchdog.of(request, self._loop.time())
        self._attempt = log_if_it_fails(self._loop.create_task(self._connect(request)))

    def on_request(self, request: Message) -> None:
        if self._watchdog and self._connected and isinstance(request, Publish | Ping | Release | Flush):
            self._watchdog.on_request(self._loop.time(), waiting=self._waiting)
        match request:
            case Publish():
                self._publish(request)
            case Subscribe():
                self._subscribe(request)
            case Unsubscribe(_, filters):
                self._paho.unsubscribe(list(filters))
            case Acknowledge(_, token) if token in self._held and self._connected:
                self._acknowledge(request)
            case Release(_, count) if self._connected:
                self._paho.release(count)
            case Forget():
                self._paho.drop_out_messages()
                self._tokens.clear()
            case Ping() if self._connected:
                self._paho.ping(asked=True)
            case Flush() if self._connected:
                self._flusher.flush()
            case Disconnect(abort=True):
                self._drop()
            case Disconnect():
                self._disconnect()

    async def close(self) -> None:
        """Disconnect cleanly, and wait for any connection attempt to end."""
        attempt = self._attempt
        self._flusher.cancel()
        self._disconnect()
        if attempt is not None:
            await asyncio.gather(attempt, return_exceptions=True)

    # -- one attempt

    async def _connect(self, request: Connect) -> None:
        failure: DisconnectReason | None
        try:
            async with asyncio.timeout(request.timeout_s):
                self._paho.ready = await self._connect_socket()
                failure = await self._handshake(request)
        except TimeoutError:
            failure = "timeout"
        except ConnectionRefusedError:
            failure = "refused"
        except OSError:
            failure = "unreachable"
        self._attempt = None
        if failure is not None:
            self._drop()
            self._notify(Disconnected(self._broker, failure))

    async def _connect_socket(self) -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            sock.setblocking(False)
            # Disable Nagle's algorithm, as the broker's configuration does.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            congestion.configure(sock)
            await self._loop.sock_connect(sock, self._address)
        except BaseException:
            sock.close()
            raise
        return sock

    async def _handshake(self, request: Connect) -> DisconnectReason | None:
        """Send CONNECT and await CONNACK. Returns the reason for a failure, or None."""
        self._epoch += 1
        self._filters.clear()
        self._held.clear()
        self._held_bytes = 0
        self._window = request.receive_maximum or UNACKNOWLEDGED_MAX
        self._accepted = self._loop.create_future()
        ip, port = self._address
        # paho and the broker count these in real seconds.
        keepalive_s = min(ceil(real_s(request.keepalive_s)), _KEEPALIVE_S_MAX)
        if self._paho.protocol == MQTTProtocolVersion.MQTTv5:
            self._paho.connect_async(
                ip, port, keepalive_s, clean_start=request.clean_start, properties=self._properties(request)
            )
        else:
            self._paho.connect_async(ip, port, keepalive_s)
        self._paho.reconnect()
        return await self._accepted

    def _properties(self, request: Connect) -> Properties:
        properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call] # paho's
        properties.SessionExpiryInterval = min(ceil(real_s(request.session_expiry_s)), NEVER_EXPIRES)
        if request.receive_maximum:
            properties.ReceiveMaximum = request.receive_maximum
        return properties

    def _disconnect(self) -> None:
        if self._connected:
            self._connected = False
            self._flusher.join_disconnect_and_fin()
            self._paho.disconnect()  # closes once DISCONNECT is written
        else:
            self._drop()

    def _drop(self) -> None:
        """Abort the attempt or connection without sending DISCONNECT or notifying the node."""
        if self._attempt is not None:
            self._attempt.cancel()
            self._attempt = None
        self._connected = False
        self._flusher.cancel()
        sock = self._paho.socket()
        if isinstance(sock, socket.socket):
            reset_on_close(sock)
            with suppress(OSError):
                # paho sees EOF on its next read. An SSLSocket's own method would also turn decryption off.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)

    # -- requests

    def _publish(self, request: Publish) -> None:
        info = self._paho.start_publish(request.topic, request.payload, request.qos, request.retain)
        if request.qos or info.rc == paho.MQTT_ERR_SUCCESS:
            self._tokens[info.mid] = (request.token, request.qos)

    def _subscribe(self, request: Subscribe) -> None:
        filters = (request.filter, *request.more_filters)
        if self._paho.protocol == MQTTProtocolVersion.MQTTv5:
            options = SubscribeOptions(
                qos=request.qos, noLocal=True, retainHandling=SubscribeOptions.RETAIN_SEND_IF_NEW_SUB
            )
            properties = Properties(PacketTypes.SUBSCRIBE)  # type: ignore[no-untyped-call] # paho's
            if request.identifier:
                properties.SubscriptionIdentifier = request.identifier
            _, packet_id = self._paho.subscribe([(name, options) for name in filters], properties=properties)
        else:
            _, packet_id = self._paho.subscribe([(name, request.qos) for name in filters])
        if packet_id is not None:
            self._filters[packet_id] = filters

    def _acknowledge(self, request: Acknowledge) -> None:
        packet_id = request.token & 0xFFFF
        qos, _ = self._held[request.token]
        if request.reason_code and qos == 1 and self._paho.protocol == MQTTProtocolVersion.MQTTv5:
            self._paho.refuse(packet_id, request.reason_code)
        elif qos:
            self._paho.ack(packet_id, qos)
        self._on_acknowledged(request.token)

    # -- paho's callbacks

    def _make_client(self, request: Connect, version: int) -> PahoClient:
        is_mqtt_5 = version == MQTT_5
        client = PahoClient(
            CallbackAPIVersion.VERSION2,
            client_id=request.client_id,
            clean_session=None if is_mqtt_5 else request.clean_start,
            protocol=MQTTProtocolVersion.MQTTv5 if is_mqtt_5 else MQTTProtocolVersion.MQTTv311,
            manual_ack=True,
            reconnect_on_failure=False,
        )
        client.count = self._count
        client.packet_bytes_max = PACKET_BYTES_MAX
        client.max_inflight_messages_set(0)  # the node enforces the window
        client.on_socket_open = self._on_socket_open
        client.on_socket_close = self._on_socket_close
        client.on_socket_register_write = self._on_write_wanted
        client.on_socket_unregister_write = self._on_written
        client.on_connect = self._on_connect
        client.on_disconnect = self._on_disconnect
        client.on_publish = self._on_publish
        client.on_subscribe = self._on_subscribe
        client.on_message = self._on_message
        client.on_released = lambda: self._notify(Released(self._broker))
        client.on_pinged = lambda: self._notify(Pinged(self._broker))
        return client

    def _on_socket_open(self, _paho: paho.Client, _: Any, sock: SocketLike) -> None:
        self._loop.add_reader(sock, self._on_readable)

    def _on_socket_close(self, _paho: paho.Client, _: Any, sock: SocketLike) -> None:
        self._loop.remove_reader(sock)
        if self._connected:  # The connection has broken.
            self._flusher.cancel()
        else:
            self._flusher.outlast(sock.fileno())

    def _on_flushed(self) -> None:
        self._heard_s = self._loop.time()
        self._notify(Flushed(self._broker))

    def _on_write_wanted(self, _paho: paho.Client, _: Any, sock: SocketLike) -> None:
        self._loop.add_writer(sock, self._paho.loop_write)

    def _on_written(self, _paho: paho.Client, _: Any, sock: SocketLike) -> None:
        self._loop.remove_writer(sock)

    def _on_readable(self) -> None:
        self._heard_s = self._loop.time()
        self._paho.clear_ping_timeout()  # the response may wait behind a large packet
        try:
            self._paho.read(lambda: not self._overfull)
        except _PARSE_ERRORS as error:
            reason = f"{type(error).__name__}: {error}"
            self._host.emit(Malformed(self._broker, reason[:_REASON_MAX]))
            self._paho.close_socket()
            self._on_disconnect()
        self._read_decrypted_soon()

    def _read_decrypted_soon(self) -> None:
        """Read data that OpenSSL has already decrypted. Such data does not make the socket readable."""
        if self._has_decrypted:
            self._loop.call_soon(lambda: self._on_readable() if self._has_decrypted else None)

    @property
    def _has_decrypted(self) -> bool:
        sock = self._paho.socket()
        return isinstance(sock, ssl.SSLSocket) and sock.pending() > 0 and not self._overfull

    def _on_connect(
        self,
        _paho: paho.Client,
        _: Any,
        flags: paho.ConnectFlags,
        code: ReasonCode,
        properties: Properties | None,
    ) -> None:
        assert self._accepted is not None
        if not code.is_failure and not flags.session_present:
            self._paho.restart_exchanges()
        if self._accepted.done():
            return  # the attempt has just timed out
        if code.is_failure:
            self._accepted.set_result("refused")
            return
        self._accepted.set_result(None)
        self._connected = True
        receive_maximum = getattr(properties, "ReceiveMaximum", 0) or RECEIVE_MAXIMUM_DEFAULT
        identifiers = self._uses_identifiers(properties)
        self._notify(Connected(self._broker, flags.session_present, receive_maximum, identifiers))
        if self._keepalive_s:
            self._paho.ping_earlier(real_s(self._ping_lead_s))
            # paho pings only during `_check_alive`, so shift those checks forward by the same time.
            check_interval_s = self._keepalive_s / _CHECKS_PER_KEEPALIVE
            first_check_s = (-self._ping_lead_s) % check_interval_s
            self._loop.call_later(first_check_s, self._check_alive, self._epoch)

    def _on_disconnect(self, *_: Any) -> None:
        # Forget the QoS 0 messages, which are not sent again on the next connection.
        self._tokens = {packet_id: (token, qos) for packet_id, (token, qos) in self._tokens.items() if qos}
        if self._accepted is not None and not self._accepted.done():
            self._accepted.set_result("closed")
        elif self._connected:
            self._connected = False
            self._notify(Disconnected(self._broker, "closed"))

    def _on_publish(
        self, _paho: paho.Client, _: Any, packet_id: int, code: ReasonCode, _given: Properties
    ) -> None:
        if packet_id in self._tokens:
            token, _qos = self._tokens.pop(packet_id)
            self._notify(Published(self._broker, token, code.value))

    def _on_subscribe(
        self, _paho: paho.Client, _: Any, packet_id: int, codes: list[ReasonCode], _given: Properties
    ) -> None:
        for index, name in enumerate(self._filters.pop(packet_id, ())):
            self._notify(Subscribed(self._broker, name, codes[index].value))

    def _on_message(self, _paho: paho.Client, _: Any, message: paho.MQTTMessage) -> None:
        if not self._connected:
            return  # dropped connection; the broker resends unacknowledged messages
        token = self._token(message)
        if token is not None:
            self._hold(token, message.qos, len(message.payload))
        received = Received(
            broker=self._broker,
            token=token,
            topic=message.topic,
            payload=bytes(message.payload),
            qos=message.qos,
            retain=message.retain,
            duplicate=message.dup,
            subscriptions=tuple(getattr(message.properties, "SubscriptionIdentifier", ())),
            omitted_bytes=self._paho.omitted_bytes,
        )
        self._notify(received)

    # -- helpers

    def _uses_identifiers(self, connack: Properties | None) -> bool:
        """Whether to use subscription identifiers. Experiments do not, because the model has none."""
        return False

    def _token(self, message: paho.MQTTMessage) -> int | None:
        if not message.qos:
            return None
        return (self._epoch << TOKEN_SHIFT) | message.mid

    def _hold(self, token: int, qos: int, size_bytes: int) -> None:
        """Track an unacknowledged message, and pause reading above the Receive Maximum.

        mosquitto 2.0 can exceed that limit (mosquitto issue 2301).
        """
        if token not in self._held:
            self._held[token] = qos, size_bytes
            self._held_bytes += size_bytes
        sock = self._paho.socket()
        if self._overfull and sock is not None:
            self._loop.remove_reader(sock)

    def _on_acknowledged(self, token: int) -> None:
        was_overfull = self._overfull
        _, size_bytes = self._held.pop(token)
        self._held_bytes -= size_bytes
        sock = self._paho.socket()
        if was_overfull and not self._overfull and sock is not None:
            self._loop.add_reader(sock, self._on_readable)
            self._heard_s = self._loop.time()
            self._read_decrypted_soon()

    @property
    def _overfull(self) -> bool:
        return self._window < len(self._held) or self._held_bytes > UNACKNOWLEDGED_BYTES_MAX

    def _check_alive(self, epoch: int) -> None:
        """Let paho ping, and disconnect after 1.5 keepalive periods of silence."""
        # The checks of an earlier connection end here.
        if not self._connected or epoch != self._epoch:
            return
        if self._overfull or self._paho.is_sending():  # silence is expected
            self._heard_s = self._loop.time()
            self._paho.clear_ping_timeout()
        if self._watchdog:
            self._watch(self._watchdog)
        elif self._loop.time() - self._heard_s >= SILENCE_KEEPALIVES * self._keepalive_s:
            self._drop()
            self._notify(Disconnected(self._broker, "keepalive"))
        else:
            self._paho.loop_misc()
            self._loop.call_later(self._keepalive_s / _CHECKS_PER_KEEPALIVE, self._check_alive, epoch)

    @property
    def _waiting(self) -> bool:
        return self._paho.waiting or self._flusher.waiting

    def _watch(self, watchdog: Watchdog) -> None:
        now_s = self._loop.time()
        waiting = self._waiting
        if now_s >= watchdog.due_s(self._heard_s, waiting=waiting):
            if waiting:
                self._drop()
                self._notify(Disconnected(self._broker, "keepalive"))
                return
            watchdog.on_request(now_s, waiting=False)
            self._paho.ping()
        self._loop.call_later(
            watchdog.reply_timeout_s / _CHECKS_PER_KEEPALIVE, self._check_alive, self._epoch
        )

    def _notify(self, message: Message) -> None:
        self._loop.call_soon(self._host.deliver, self._node, message)

    def _count(self, command: int, size_bytes: int) -> None:
        name = _PACKET_NAMES.get(command >> 4)
        if name is not None:
            is_publish = (command & 0xF0) == paho.PUBLISH
            self._host.sent(name, size_bytes, payload=is_publish, to=self._broker)
