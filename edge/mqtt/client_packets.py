"""The fields of a client's packets that a proxy needs, in all MQTT versions. The broker checks the rest.

The parsers raise ValueError for a malformed packet. Source: MQTT 5, sections 1.5, 2.1 and 3.1 to 3.3.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from edge.mqtt.packets import MQTT_5

# Packet types.
CONNECT = 1
CONNACK = 2
PUBLISH = 3
PUBREL = 6
SUBSCRIBE = 8
UNSUBSCRIBE = 10
PINGREQ = 12
DISCONNECT = 14

# Reason codes of a DISCONNECT.
UNSPECIFIED_ERROR = 0x80
MALFORMED_PACKET = 0x81
PACKET_TOO_LARGE = 0x95

# Property identifiers.
_SUBSCRIPTION_ID = b"\x0b"
_SESSION_EXPIRY = 0x11
_ASSIGNED_CLIENT_ID = b"\x12"
_REASON_STRING = b"\x1f"
_USER_PROPERTY = 0x26
_PACKET_SIZE_MAX = 0x27
_CONNECT_PROPERTY_BYTES = {_SESSION_EXPIRY: 4, 0x17: 1, 0x19: 1, 0x21: 2, 0x22: 2, _PACKET_SIZE_MAX: 4}
"""The sizes of the numbers among a CONNECT's properties. The rest are strings."""

# Flags of a CONNECT.
CLEAN = 0x02
_WILL = 0x04
_PASSWORD = 0x40
_USER = 0x80

# Flags in the first byte of a PUBLISH. The two bits between them are the QoS.
_RETAIN = 0x01
_DUPLICATE = 0x08

SESSION_PRESENT = 0x01
"""A flag of a CONNACK."""
_BRIDGE = 0x80
"""A mosquitto bridge sets this bit of the protocol version, except in MQTT 5."""
_BRIDGE_STATE = b"$SYS/broker/connection/"
"""The start of the default topic of a bridge's last will."""


class Refusal(NamedTuple):
    """The code of a CONNACK in MQTT 3 and in MQTT 5."""

    return_code: int
    reason_code: int

    def encode(self, version: int, reason: str = "") -> bytes:
        """Only MQTT 5 can carry the `reason`."""
        # A CONNACK has flags and a code. MQTT 5 adds properties.
        if version != MQTT_5:
            return packet(CONNACK << 4, bytes((0, self.return_code)))
        properties = _REASON_STRING + string(reason.encode()) if reason else b""
        return packet(CONNACK << 4, bytes((0, self.reason_code)) + _length(len(properties)) + properties)


UNAVAILABLE = Refusal(return_code=3, reason_code=0x88)
BAD_PASSWORD = Refusal(return_code=4, reason_code=0x86)
NOT_AUTHORIZED = Refusal(return_code=5, reason_code=0x87)


@dataclass(frozen=True)
class Login:
    """A CONNECT. `protocol`, `settings` and `will` stay encoded."""

    protocol: bytes
    version: int
    flags: int
    settings: bytes
    client_id: bytes
    will: bytes
    will_topic: bytes
    password: bytes = field(repr=False)

    @classmethod
    def parse(cls, body: bytes) -> Login:
        fields = _Fields(body)
        protocol_name = fields.string()
        protocol = string(protocol_name) + fields.take(1)
        version = protocol[-1] & ~_BRIDGE
        (flags,) = fields.take(1)
        keepalive = fields.take(2)
        settings = keepalive + fields.properties(version)
        client_id = fields.string()
        will = b""
        will_topic = b""
        if flags & _WILL:
            will_properties = fields.properties(version)
            will_topic = fields.string()
            will_payload = fields.string()
            will = will_properties + string(will_topic) + string(will_payload)
        # The user name is skipped.
        if flags & _USER:
            fields.string()
        password = fields.string() if flags & _PASSWORD else b""
        return cls(protocol, version, flags, settings, client_id, will, will_topic, password)

    @property
    def keepalive_s(self) -> int:
        return int.from_bytes(self.settings[:2])

    @property
    def session_expiry_s(self) -> float:
        """How long the broker keeps the session after the connection has ended."""
        if self.version != MQTT_5:
            return 0.0 if self.flags & CLEAN else inf
        return self._number(_SESSION_EXPIRY) or 0.0

    def refuse(self, refusal: Refusal, reason: str) -> bytes:
        """Return the CONNACK. The reason is left out if the client takes no packet that large."""
        connack = refusal.encode(self.version, reason)
        if self.version == MQTT_5 and len(connack) > (self._number(_PACKET_SIZE_MAX) or inf):
            return refusal.encode(self.version)
        return connack

    def _number(self, wanted: int) -> int | None:
        """The value of a numeric property of MQTT 5, if the client has sent it."""
        fields = _Fields(self.settings[2:])
        end = fields.length() + fields.at
        while fields.at < end:
            (identifier,) = fields.take(1)
            if identifier in _CONNECT_PROPERTY_BYTES:
                value = fields.take(_CONNECT_PROPERTY_BYTES[identifier])
                if identifier == wanted:
                    return int.from_bytes(value)
            else:
                fields.string()
                if identifier == _USER_PROPERTY:  # It has a name and a value.
                    fields.string()
        return None

    @property
    def is_bridge(self) -> bool:
        return bool(self.protocol[-1] & _BRIDGE) or self.will_topic.startswith(_BRIDGE_STATE)

    def as_user(self, user: bytes) -> bytes:
        """Encode the CONNECT with this user name and no password.

        The client identifier gets the user as a prefix, so that the identifiers of different users cannot
        clash.
        """
        flags = (self.flags & ~_PASSWORD) | _USER
        header = self.protocol + bytes((flags,)) + self.settings
        client_id = user + b":" + self.client_id if self.client_id else b""
        body = header + string(client_id) + self.will + string(user)
        return packet(CONNECT << 4, body)


class Publication(NamedTuple):
    """A PUBLISH without a topic alias. `packet_id` is 0 for QoS 0."""

    topic: str
    payload: bytes
    qos: int
    packet_id: int
    duplicate: bool
    retain: bool = False

    @classmethod
    def parse(cls, first_byte: int, body: bytes, version: int) -> Publication:
        fields = _Fields(body)
        qos = (first_byte >> 1) & 0b11
        topic = fields.string().decode()
        packet_id = int.from_bytes(fields.take(2)) if qos else 0
        lacks_packet_id = qos > 0 and packet_id == 0
        invalid_topic = not topic or any(character in topic for character in "+#\0")
        if qos > 2 or lacks_packet_id or invalid_topic:
            raise ValueError("invalid QoS, packet identifier or topic")
        fields.properties(version)
        duplicate = bool(first_byte & _DUPLICATE)
        retain = bool(first_byte & _RETAIN)
        return cls(topic, body[fields.at :], qos, packet_id, duplicate, retain)


def topic_filters(kind: int, body: bytes, version: int) -> list[str]:
    """The filters of a SUBSCRIBE or an UNSUBSCRIBE."""
    fields = _Fields(body)
    fields.take(2)  # the packet identifier
    fields.properties(version)
    filters = []
    while fields.at < len(body):
        filters.append(fields.string().decode())
        if kind == SUBSCRIBE:
            fields.take(1)  # its options
    return filters


def with_assigned_id(connack: bytes, client_id: bytes) -> bytes:
    """Add the Assigned Client Identifier to the body of an MQTT 5 CONNACK."""
    fields = _Fields(connack)
    flags_and_code = fields.take(2)
    properties = fields.take(fields.length()) + _ASSIGNED_CLIENT_ID + string(client_id)
    return flags_and_code + _length(len(properties)) + properties


def subscribe_properties(identifier: int) -> bytes:
    """The properties of an MQTT 5 SUBSCRIBE. An identifier of 0 is left out."""
    properties = _SUBSCRIPTION_ID + _length(identifier) if identifier else b""
    return _length(len(properties)) + properties


def packet(first_byte: int, body: bytes) -> bytes:
    return bytes((first_byte,)) + _length(len(body)) + body


def string(data: bytes) -> bytes:
    if len(data) > 0xFFFF:
        raise ValueError("a string is too long")
    return len(data).to_bytes(2) + data


def _length(value: int) -> bytes:
    """Encode a Variable Byte Integer: seven bits in each byte, and the high bit set if more follow."""
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes((*encoded, value))


class _Fields:
    """Reads the fields of a packet's body in order. `at` is the offset of the next one."""

    def __init__(self, body: bytes) -> None:
        self._body = body
        self.at = 0

    def take(self, size: int) -> bytes:
        self.at += size
        if self.at > len(self._body):
            raise ValueError("the packet ends within a field")
        return self._body[self.at - size : self.at]

    def string(self) -> bytes:
        return self.take(int.from_bytes(self.take(2)))

    def properties(self, version: int) -> bytes:
        """The encoded properties with their length. MQTT 3 has none."""
        if version != MQTT_5:
            return b""
        start = self.at
        self.take(self.length())
        return self._body[start : self.at]

    def length(self) -> int:
        length = 0
        for shift in (0, 7, 14, 21):
            (byte,) = self.take(1)
            length |= (byte & 0x7F) << shift
            if byte < 0x80:
                return length
        raise ValueError("malformed Property Length")
