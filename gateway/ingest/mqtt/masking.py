"""Masks the credentials in what mosquitto sends to a client with the read token.

The masking happens on the way out, so it covers retained messages, queued messages and last wills. mosquitto
keeps the originals for the administrator and for the device that a command is for.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from io import BytesIO

from edge.mqtt import client_packets as packets
from edge.mqtt.client_packets import Publication
from edge.mqtt.durable_broker import read_header
from edge.mqtt.packets import MQTT_5
from gateway.observations.formats.credentials import MASK, is_credential_name, masked_text
from gateway.observations.formats.redaction import PICTURE_STARTS, with_hidden_credentials

_CHUNK_BYTES = 1 << 16
_USER_PROPERTY = b"\x26"
_SUBSCRIPTION_ID = b"\x0b"
_NUMBER_BYTES = {b"\x01": 1, b"\x02": 4, b"\x23": 2}
"""The sizes of the other numbers among a PUBLISH's properties. The rest are strings (MQTT 5, 3.3.2.3)."""


async def masked_packets(broker: asyncio.StreamReader, version: int) -> AsyncIterator[bytes]:
    """Yield the broker's packets in parts, until it closes. Raises OSError or EOFError."""
    while True:
        header, length = await read_header(broker)
        body = await broker.readexactly(min(length, _CHUNK_BYTES))
        first_byte = header[0]
        if first_byte >> 4 == packets.PUBLISH and not _starts_a_picture(first_byte, body, version):
            body += await broker.readexactly(length - len(body))
            packet = packets.packet(first_byte, _masked_publish(first_byte, body, version))
            for start in range(0, len(packet), _CHUNK_BYTES):
                yield packet[start : start + _CHUNK_BYTES]
        else:  # A picture is streamed, so that each subscriber does not hold a copy of it.
            yield header + body
            for start in range(len(body), length, _CHUNK_BYTES):
                yield await broker.readexactly(min(length - start, _CHUNK_BYTES))


def _starts_a_picture(first_byte: int, start: bytes, version: int) -> bool:
    try:
        return Publication.parse(first_byte, start, version).payload.startswith(PICTURE_STARTS)
    except ValueError:  # Its topic and properties are longer than `start`.
        return False


def _masked_publish(first_byte: int, body: bytes, version: int) -> bytes:
    publication = Publication.parse(first_byte, body, version)
    head = body[: len(body) - len(publication.payload)]
    if version == MQTT_5:
        topic_and_id_bytes = 2 + int.from_bytes(body[:2]) + (2 if publication.qos else 0)
        head = head[:topic_and_id_bytes] + _masked_properties(head[topic_and_id_bytes:])
    return head + with_hidden_credentials(publication.payload, publication.topic)


def _masked_properties(encoded: bytes) -> bytes:
    """Mask the user properties, which are pairs of a name and a text."""
    stream = BytesIO(encoded)
    _read_integer(stream)
    properties = bytearray()
    while identifier := stream.read(1):
        properties += identifier
        if identifier == _USER_PROPERTY:
            name, value = _read_string(stream), _read_string(stream)
            text = MASK if is_credential_name(name.decode()) else masked_text(value.decode())
            properties += packets.string(name) + packets.string(text.encode())
        elif identifier == _SUBSCRIPTION_ID:
            properties += _read_integer(stream)
        elif identifier in _NUMBER_BYTES:
            properties += stream.read(_NUMBER_BYTES[identifier])
        else:
            properties += packets.string(_read_string(stream))
    return packets.packet(0, bytes(properties))[1:]  # Their length is encoded like that of a packet.


def _read_string(stream: BytesIO) -> bytes:
    return stream.read(int.from_bytes(stream.read(2)))


def _read_integer(stream: BytesIO) -> bytes:
    """Return a Variable Byte Integer as it is encoded."""
    encoded = stream.read(1)
    while encoded[-1] & 0x80:
        encoded += stream.read(1)
    return encoded
