"""paho-mqtt's client, adapted for `paho_binding`. Every use of paho's private methods is here.

It takes a socket that is already connected, counts every packet, and handles QoS 2 as MQTT 5 section 4.3.3
describes it. paho 2.2 loses QoS 2 messages in three ways:

- It ignores the reason code of a PUBREC, and so reports a refused message as published.
- It sends PUBREL to a broker that has lost the session, and with it the message.
- It sends PUBREC at once and keeps the message in memory until PUBREL. Here the message is delivered on
  arrival, and PUBREC waits for `ack`.
"""

from __future__ import annotations

import re
import socket  # noqa: TID251 - part of a binding
import struct
from collections.abc import Callable
from typing import Literal, NamedTuple

import paho.mqtt.client as paho
from paho.mqtt import _packet
from paho.mqtt.enums import MessageState, MQTTErrorCode

from edge.mqtt import qos2

_TCP_INFO = struct.Struct("=24xI92xQ16xI")
"""Three fields of Linux's `struct tcp_info`: unacknowledged segments, acknowledged bytes, unsent bytes."""
_PACKETS_AT_ONCE = 64
"""Packets per read call, so that one connection cannot monopolise the event loop."""
_READ_BYTES_MAX = 256 * 1024
_HEAD_BYTES = 1024 * 1024
"""How much of an oversized packet is kept. This is ample for its topic and properties."""
_PLAIN_PROPERTIES = re.compile(rb"\x00|[\x02-\x05]\x0b(?P<identifier>[\x80-\xff]{0,3}[\x00-\x7f])")
"""Matches a PUBLISH's properties if they are empty, or contain only one Subscription Identifier."""


class PahoClient(paho.Client):
    """paho's client on the already connected socket `ready`."""

    ready: socket.socket
    count: Callable[[int, int], None]
    on_released: Callable[[], None]
    on_pinged: Callable[[], None]
    packet_bytes_max: int
    truncates = False
    """Whether a PUBLISH above `packet_bytes_max` is truncated. Otherwise `read` raises ValueError."""

    _handled = 0
    _acknowledged_bytes = 0
    _chosen_mid = 0
    _releasing: set[int]
    """Packet identifiers of a release that wait for PUBCOMP on this connection."""
    _pings: list[bool]
    """For each PINGREQ without a response, whether `on_pinged` reports it."""

    @property
    def waiting(self) -> bool:
        """Whether a request on this connection is unanswered."""
        return bool(self._out_messages or self._releasing or self._pings)

    @property
    def omitted_bytes(self) -> int:
        """During `on_message`: how much of the message was cut off."""
        return self._in_packet["remaining_length"] - len(self._in_packet["packet"])

    def ping(self, *, asked: bool = False) -> None:
        """Send PINGREQ. With `asked`, `on_pinged` follows the response."""
        self._pings.append(asked)
        super()._send_pingreq()

    def read(self, should_continue: Callable[[], bool]) -> None:
        """Handle a batch of available packets, so that nodes can store them in one commit."""
        for _ in range(_PACKETS_AT_ONCE):
            handled_before = self._handled
            self.loop_read()
            if self._handled == handled_before or not should_continue():
                return

    def close_socket(self) -> None:
        """Close the connection but retain the session."""
        self._sock_close()

    def clear_ping_timeout(self) -> None:
        """Forget the outstanding ping, so that paho does not time out waiting for its response."""
        self._ping_t = 0.0

    def ping_earlier(self, lead_s: float) -> None:
        """Bring the next PINGREQ forward. The later ones follow it at whole keepalive periods."""
        self._last_msg_out -= lead_s

    def is_sending(self) -> bool:
        """Whether TCP has advanced an unfinished transfer since the last call (see `last_progress_s`)."""
        if self.socket() is None or not hasattr(socket, "TCP_INFO"):
            return False
        info = self.ready.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        segments, acknowledged_bytes, unsent_bytes = _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))
        has_advanced = acknowledged_bytes > self._acknowledged_bytes
        is_unfinished = segments > 1 or unsent_bytes > 0
        self._acknowledged_bytes = acknowledged_bytes
        return bool(has_advanced and is_unfinished)

    def start_publish(self, topic: str, payload: bytes, qos: int, retain: bool) -> paho.MQTTMessageInfo:
        """Publish a message. QoS 2 uses a packet identifier from the range that `release` covers."""
        self._chosen_mid = qos2.free_packet_id(self._out_messages) if qos == 2 else 0
        try:
            return self.publish(topic, payload, qos, retain)
        finally:
            self._chosen_mid = 0

    def ack(self, mid: int, qos: int) -> MQTTErrorCode:
        """Take ownership of a received message: send PUBACK or PUBREC."""
        if qos == 2:
            return super()._send_pubrec(mid)
        return super().ack(mid, qos)

    def refuse(self, mid: int, reason_code: int) -> None:
        """Send a PUBACK that reports a failure."""
        remaining_length = 3
        puback = struct.pack("!BBHB", paho.PUBACK, remaining_length, mid, reason_code)
        self._packet_queue(paho.PUBACK, puback, mid, qos=1)

    def release(self, count: int) -> None:
        """Send PUBREL for the first `count` QoS 2 identifiers. `on_released` follows the last PUBCOMP."""
        for mid in qos2.packet_ids(count):
            self._releasing.add(mid)
            self._send_pubrel(mid)

    def restart_exchanges(self) -> None:
        """Resend PUBLISH instead of PUBREL. Call it from `on_connect` if the broker has no session."""
        for message in self._out_messages.values():
            if message.state == MessageState.MQTT_MS_RESEND_PUBREL:
                message.state = MessageState.MQTT_MS_PUBLISH

    def _create_socket_connection(self) -> socket.socket:
        self._releasing = set()
        self._pings = []
        return self.ready

    def _sock_recv(self, bufsize: int) -> bytes:
        packet = self._in_packet
        size_bytes = packet["remaining_length"]
        if size_bytes > self.packet_bytes_max:
            is_publish = (packet["command"] & 0xF0) == paho.PUBLISH
            if not (self.truncates and is_publish):
                raise ValueError(f"a packet of {size_bytes} bytes exceeds {self.packet_bytes_max} bytes")
            # Keep reading the oversized packet, but discard all except its beginning.
            del packet["packet"][_HEAD_BYTES:]
        return super()._sock_recv(min(bufsize, _READ_BYTES_MAX))

    def _send_pingreq(self) -> MQTTErrorCode:
        self._pings.append(False)
        return super()._send_pingreq()

    def _handle_pingresp(self) -> MQTTErrorCode:
        if self._pings:
            asked = self._pings.pop(0)
            if asked:
                self.on_pinged()
        return super()._handle_pingresp()

    def _packet_queue(
        self,
        command: int,
        packet: bytes | bytearray,
        mid: int,
        qos: int,
        info: paho.MQTTMessageInfo | None = None,
    ) -> MQTTErrorCode:
        self.count(command, len(packet))
        return super()._packet_queue(command, packet, mid, qos, info)

    def _packet_handle(self) -> MQTTErrorCode:
        # The broker writes no trace, so its packets are counted on arrival.
        packet = self._in_packet
        # `remaining_count` has one element for each byte of the Remaining Length.
        size_bytes = 1 + len(packet["remaining_count"]) + packet["remaining_length"]
        self.count(packet["command"], size_bytes)
        self._handled += 1
        return super()._packet_handle()

    def _mid_generate(self) -> int:
        return self._chosen_mid or super()._mid_generate()

    def _handle_publish(self) -> MQTTErrorCode:
        if self.protocol == paho.MQTTv5:
            message = _plain_publish(self._in_packet["command"], self._in_packet["packet"])
            if message:
                self._handle_on_message(message)
                return MQTTErrorCode.MQTT_ERR_SUCCESS
        result = super()._handle_publish()
        # paho would hold QoS 2 messages here until their PUBREL. Deliver them now.
        while self._in_messages:
            _, qos2_message = self._in_messages.popitem()
            self._handle_on_message(qos2_message)
        return result

    def _send_pubrec(self, mid: int) -> MQTTErrorCode:
        return MQTTErrorCode.MQTT_ERR_SUCCESS  # `ack` sends it

    def _handle_pubrel(self) -> MQTTErrorCode:
        pubrel = _packet.decode_pubrel(self._in_packet["command"], self._in_packet["packet"], self.protocol)
        return self._send_pubcomp(pubrel.mid)

    def _handle_pubrec(self) -> MQTTErrorCode:
        pubrec = _packet.decode_pubrec(self._in_packet["command"], self._in_packet["packet"], self.protocol)
        if pubrec.reason.is_failure and pubrec.mid in self._out_messages:
            return self._do_on_publish(pubrec.mid, pubrec.reason, pubrec.properties)
        return super()._handle_pubrec()

    def _handle_pubackcomp(self, cmd: Literal["PUBACK", "PUBCOMP"]) -> MQTTErrorCode:
        mid = int.from_bytes(self._in_packet["packet"][:2])
        if cmd == "PUBACK" or mid not in self._releasing:
            return super()._handle_pubackcomp(cmd)
        self._releasing.remove(mid)
        if not self._releasing:
            self.on_released()
        return MQTTErrorCode.MQTT_ERR_SUCCESS


class _PlainProperties(NamedTuple):
    """Stands in for paho's `Properties`."""

    SubscriptionIdentifier: tuple[int]


def _plain_publish(header: int, packet: bytearray) -> paho.MQTTMessage | None:
    """Fast path: decode an MQTT 5 PUBLISH (section 3.3) with no property except a subscription identifier.

    Returns None for any other PUBLISH, which paho then decodes. paho builds its tables of all properties for
    each packet, which doubles the cost of receiving it.
    """
    qos = (header >> 1) & 0b11
    topic_end = 2 + int.from_bytes(packet[:2])
    id_end = topic_end + 2 if qos else topic_end
    properties = _PLAIN_PROPERTIES.match(packet, id_end)
    if qos > 2 or not properties:
        return None
    # The first byte of the properties is their length, which must cover exactly the rest of the match.
    if packet[id_end] != len(properties[0]) - 1:
        return None
    packet_id = int.from_bytes(packet[topic_end:id_end])
    topic = bytes(packet[2:topic_end])
    message = paho.MQTTMessage(packet_id, topic)
    message.dup = bool(header & 0b1000)
    message.qos = qos
    message.retain = bool(header & 0b0001)
    message.payload = bytes(memoryview(packet)[properties.end() :])
    encoded_identifier = properties["identifier"]
    if encoded_identifier:
        # The identifier has seven bits in each byte, the lowest first.
        identifier = sum((byte & 0x7F) << (7 * n) for n, byte in enumerate(encoded_identifier))
        message.properties = _PlainProperties((identifier,))  # type: ignore[assignment]
    return message
