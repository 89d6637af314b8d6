"""The MQTT packets that the model client and the model broker exchange over a stream.

`wire_size` is the exact encoded size, including the properties that paho-mqtt and mosquitto 2.0 send. The
fabric adds TCP's overhead. `connection` stands in for the client's TCP port and adds no bytes.

Source: OASIS MQTT 3.1.1 (`version` 4) and 5.0 (`version` 5), section 3.
"""

from underlay.encryption import ClientTls
from underlay.messages import Message, Protocol

MQTT_3_1_1 = 4
MQTT_5 = 5

BROKER = "mosquitto"
"""The broker's name on its device, as a program and as a model."""

PORT = 1883
TLS_PORT = 8883

_CONNACK_PROPERTIES_BYTES = 11  # mosquitto: Topic Alias Maximum, Maximum Packet Size, Receive Maximum
_SESSION_EXPIRY_BYTES = 5
_RECEIVE_MAXIMUM_BYTES = 3
_PACKET_ID_BYTES = 2
_PROPERTY_LENGTH_BYTES = 1
"""In MQTT 5, the length of a packet's properties precedes them, even if there are none."""


class Packet(Message, frozen=True, array_like=True):
    """Base of all control packets. The tag is the packet type of the standard, which has four bits."""

    transport = "stream"
    connection: int

    def wire_size(self) -> int:
        return _packet_size(0)


class ConnectPacket(Packet, frozen=True, array_like=True, tag=1):
    opens_stream = True
    version: int
    client_id: str
    clean_start: bool
    keepalive_s: int
    session_expiry_s: int
    """MQTT 5 only."""
    receive_maximum: int = 0
    """MQTT 5 only. 0 omits the property, which means 65,535."""

    def wire_size(self) -> int:
        properties = 0
        if self.version == MQTT_5:
            properties = _PROPERTY_LENGTH_BYTES + _SESSION_EXPIRY_BYTES
            if self.receive_maximum:
                properties += _RECEIVE_MAXIMUM_BYTES
        # The protocol's name, the version, the flags and the keep-alive take 10 bytes.
        return _packet_size(10 + properties + _text_size(self.client_id))


class SecureConnectPacket(ConnectPacket, frozen=True, array_like=True, tag=17):
    """A CONNECT whose stream begins with a TLS handshake."""

    counted_as = "ConnectPacket"
    tls: ClientTls = ClientTls()


class ConnackPacket(Packet, frozen=True, array_like=True, tag=2):
    version: int
    session_present: bool
    receive_maximum: int
    reason_code: int = 0

    def wire_size(self) -> int:
        body_bytes = 2  # the flags and the reason code
        if self.version == MQTT_5:
            body_bytes += _PROPERTY_LENGTH_BYTES + _CONNACK_PROPERTIES_BYTES
        return _packet_size(body_bytes)


class PublishPacket(Packet, frozen=True, array_like=True, tag=3):
    carries_payload = True
    version: int
    packet_id: int
    """0 for QoS 0, which has no packet identifier."""
    topic: str
    payload: bytes
    qos: int
    retain: bool
    duplicate: bool = False

    def wire_size(self) -> int:
        identifier = _PACKET_ID_BYTES if self.qos else 0
        properties = _PROPERTY_LENGTH_BYTES if self.version == MQTT_5 else 0
        return _packet_size(_text_size(self.topic) + identifier + properties + len(self.payload))


class _Answer(Packet, frozen=True, array_like=True):
    """The answer to a PUBLISH. A reason code of 0 is left out."""

    packet_id: int
    reason_code: int = 0

    def wire_size(self) -> int:
        reason_bytes = 1 if self.reason_code else 0
        return _packet_size(_PACKET_ID_BYTES + reason_bytes)


class PubackPacket(_Answer, frozen=True, array_like=True, tag=4):
    """Ends a QoS 1 exchange."""


class PubrecPacket(_Answer, frozen=True, array_like=True, tag=5):
    """QoS 2: the receiver has the message."""


class PubrelPacket(Packet, frozen=True, array_like=True, tag=6):
    packet_id: int

    def wire_size(self) -> int:
        return _packet_size(_PACKET_ID_BYTES)


class PubcompPacket(Packet, frozen=True, array_like=True, tag=7):
    packet_id: int

    def wire_size(self) -> int:
        return _packet_size(_PACKET_ID_BYTES)


class SubscribePacket(Packet, frozen=True, array_like=True, tag=8):
    version: int
    packet_id: int
    filter: str
    qos: int
    no_local: bool
    """MQTT 5 only: exclude the client's own messages."""
    retained_if_new: bool
    """MQTT 5 only: send retained messages only for a new subscription (Retain Handling 1)."""

    def wire_size(self) -> int:
        properties = _PROPERTY_LENGTH_BYTES if self.version == MQTT_5 else 0
        options_bytes = 1
        return _packet_size(_PACKET_ID_BYTES + properties + _text_size(self.filter) + options_bytes)


class SubackPacket(Packet, frozen=True, array_like=True, tag=9):
    version: int
    packet_id: int
    reason_code: int

    def wire_size(self) -> int:
        properties = _PROPERTY_LENGTH_BYTES if self.version == MQTT_5 else 0
        reason_bytes = 1
        return _packet_size(_PACKET_ID_BYTES + properties + reason_bytes)


class UnsubscribePacket(Packet, frozen=True, array_like=True, tag=10):
    """Removes subscriptions. The model sends no UNSUBACK, because no client waits for one."""

    version: int
    filters: tuple[str, ...]

    def wire_size(self) -> int:
        properties = _PROPERTY_LENGTH_BYTES if self.version == MQTT_5 else 0
        filters_bytes = sum(map(_text_size, self.filters))
        return _packet_size(_PACKET_ID_BYTES + properties + filters_bytes)


class PingreqPacket(Packet, frozen=True, array_like=True, tag=12):
    """Asks for a sign of life."""


class PingrespPacket(Packet, frozen=True, array_like=True, tag=13):
    """Answers a PINGREQ."""


class DisconnectPacket(Packet, frozen=True, array_like=True, tag=14):
    """Ends the connection cleanly."""


class ClosingDisconnectPacket(DisconnectPacket, frozen=True, array_like=True, tag=18):
    """A DISCONNECT in one segment with the FIN, as a stack sends it that still has data in flight."""

    counted_as = "DisconnectPacket"
    closes_stream = True


class Closed(Packet, frozen=True, array_like=True, tag=16):
    """Models a TCP FIN, which consumes one sequence number."""

    def wire_size(self) -> int:
        return 1


MQTT = Protocol(
    "mqtt",
    ConnectPacket,
    SecureConnectPacket,
    ConnackPacket,
    PublishPacket,
    PubackPacket,
    PubrecPacket,
    PubrelPacket,
    PubcompPacket,
    SubscribePacket,
    SubackPacket,
    UnsubscribePacket,
    PingreqPacket,
    PingrespPacket,
    DisconnectPacket,
    ClosingDisconnectPacket,
    Closed,
)


def _packet_size(remaining: int) -> int:
    """Add the fixed header (type byte and variable-length size) to the remaining length."""
    length_bytes = 1
    while length_bytes < 4 and remaining >= 1 << (7 * length_bytes):  # Each byte holds seven bits.
        length_bytes += 1
    return 1 + length_bytes + remaining


def _text_size(text: str) -> int:
    return 2 + len(text.encode())
