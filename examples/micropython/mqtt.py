"""A minimal MQTT 3.1.1 publisher for MicroPython: QoS 1, with one message in flight."""

import socket
import struct

CONNECT, PUBLISH_QOS_1 = 0x10, 0x32
CONNECT_HEADER = b"\x00\x04MQTT\x04\x02\x00\x00"  # version 3.1.1, clean session, no keep-alive
CONNACK_ACCEPTED = b"\x20\x02\x00\x00"
PACKET_ID = b"\x00\x01"  # free again after each acknowledgement or new session
PUBACK = b"\x40\x02" + PACKET_ID


class Publisher:
    def __init__(self, client_id: str, host: str, port: int = 1883, timeout_s: float = 1) -> None:
        self._client_id = client_id
        self._address = socket.getaddrinfo(host, port, socket.AF_INET)[0][-1]
        self._timeout_s = timeout_s
        self._socket = None

    def publish(self, topic: str, message: str) -> None:
        """Connect if necessary, and return when the broker has acknowledged. Otherwise raise OSError."""
        try:
            if self._socket is None:
                self._socket = socket.socket()
                self._socket.settimeout(self._timeout_s)
                self._socket.connect(self._address)
                self._request(CONNECT, CONNECT_HEADER + _string(self._client_id), CONNACK_ACCEPTED)
            self._request(PUBLISH_QOS_1, _string(topic) + PACKET_ID + message.encode(), PUBACK)
        except OSError:
            if self._socket is not None:
                self._socket.close()
            self._socket = None
            raise

    def _request(self, kind: int, body: bytes, reply: bytes) -> None:
        self._socket.write(bytes([kind]) + _varint(len(body)) + body)
        if self._socket.read(len(reply)) != reply:
            raise OSError("no acknowledgement")


def _string(text: str) -> bytes:
    encoded = text.encode()
    return struct.pack("!H", len(encoded)) + encoded


def _varint(number: int) -> bytes:
    if number < 128:
        return bytes([number])
    return bytes([128 + number % 128]) + _varint(number // 128)
