"""Recognises an MQTT 5 CONNECT that begins a persistent session with Clean Start.

mosquitto never saves such a session, so a crash loses its QoS 2 messages between PUBREC and PUBREL. It does
save the session if the old one is discarded first and the client connects without the flag. The client cannot
tell the difference.

Source: MQTT 5, section 3.1.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from paho.mqtt import MQTTException
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

CLEAN_START = 0x02
MQTT_5_HEADER = b"\0\4MQTT\5"
_FLAGS_AT, _PROPERTIES_AT = 7, 10


class NewSession(NamedTuple):
    """`body` is that of the CONNECT, without Clean Start."""

    client_id: str
    body: bytes


def new_persistent_session(body: bytes) -> NewSession | None:
    """Examine a CONNECT without its fixed header. Returns None for any other, also a malformed one."""
    try:
        if not body.startswith(MQTT_5_HEADER) or not body[_FLAGS_AT] & CLEAN_START:
            return None
        properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call] # paho's
        _, size = properties.unpack(body[_PROPERTIES_AT:])  # type: ignore[no-untyped-call] # paho's
        payload = body[_PROPERTIES_AT + size :]
        client_id = payload[2 : 2 + int.from_bytes(payload[:2], "big")].decode()
    except (ValueError, LookupError, TypeError, AttributeError, struct.error, MQTTException):
        return None
    if not getattr(properties, "SessionExpiryInterval", 0):
        return None
    changed = bytearray(body)
    changed[_FLAGS_AT] ^= CLEAN_START
    return NewSession(client_id, bytes(changed))
