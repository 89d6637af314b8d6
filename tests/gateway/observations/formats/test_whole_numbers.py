"""Some senders write the integer 2 as 2.0."""

import json

import pytest

from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import READY_MADE
from tests.gateway.observations.formats.decoding import NOW, decode, values

TTN, CHIRPSTACK = "v3/app@ttn/devices/bed/up", "application/1/device/bed/event/up"


def stored(topic, messages):
    decoder = Decoder(READY_MADE)
    return [decoder.by_topic(topic, json.dumps(message).encode(), 5.0, NOW) for message in messages]


@pytest.mark.parametrize(
    "payloads",
    [
        [
            {"probes": [{"channel": 1, "t": 4.5}, {"channel": 2, "t": 9}]},
            {"probes": [{"channel": 2, "t": 8}]},
        ],
        [{"channel": 1, "t": 4.5}, {"channel": 2, "t": 9.5}],
        [{"soil": [{"depth": 30, "moisture": 0.2}]}],
        [{"messages": [{"measurementId": 4097, "measurementValue": 1e30}]}],
    ],
)
def test_chirpstack_stores_what_the_things_network_stores(payloads):
    doubles = json.loads(json.dumps(payloads), parse_int=float)
    expected = stored(TTN, [{"uplink_message": {"decoded_payload": payload}} for payload in payloads])
    assert all(expected)
    assert stored(CHIRPSTACK, [{"object": payload} for payload in doubles]) == expected


def test_plain_json_has_whole_channels_and_measured_depths():
    assert values("home/a/x", {"wells": [{"channel": 2.0, "depth": 3.0}]}) == {"a 2.depth": 3.0}


@pytest.mark.parametrize(("port", "data"), [(0, ""), (0, "Ag=="), (1, "")])
def test_an_uplink_without_application_data_needs_no_formatter(port, data):
    assert decode(CHIRPSTACK, {"fPort": port, "data": data}) == []
