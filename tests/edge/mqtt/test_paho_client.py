"""The shortcut for PUBLISH packets, against paho's own decoder."""

import paho.mqtt.client as paho
import pytest
from paho.mqtt._packet import decode_publish

from edge.mqtt.paho_client import _plain_publish


@pytest.mark.parametrize("header", [0x30, 0x31, 0x32, 0x34, 0x3A, 0x3D])
@pytest.mark.parametrize("payload", [b"", b"\0\1reading"])
def test_a_publish_without_properties_is_decoded_as_paho_does(header, payload):
    packet = bytearray(b"\1\4" + b"t" * 260 + (b"\2\7" if header & 6 else b"") + b"\0" + payload)
    ours, theirs = _plain_publish(header, packet), decode_publish(header, packet, paho.MQTTv5)
    assert ours is not None
    assert ours.topic.encode() == theirs.topic
    for field in ("mid", "dup", "qos", "retain", "payload"):
        assert getattr(ours, field) == getattr(theirs, field)


@pytest.mark.parametrize(
    ("header", "packet"),
    [(0x32, b"\0\1t\0\7\2\1\1text"), (0x36, b"\0\1t\0\7\0"), (0x32, b"\0\1t\0\7"), (0x30, b"\0")],
    ids=["properties", "QoS 3", "no property length", "no topic length"],
)
def test_any_other_publish_is_left_to_paho(header, packet):
    assert _plain_publish(header, bytearray(packet)) is None
