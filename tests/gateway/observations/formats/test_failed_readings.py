"""In every format, a failed reading has no value: neither its own, nor that of another field."""

import json
from math import inf, nan

import cbor2
import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.reading_values import main_value
from gateway.devices.values import has_value
from gateway.ingest.cbor import cbor_to_json
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.markers import has_no_value
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import ESPHOME, READY_MADE, Source
from gateway.observations.readings import GAP_PAYLOAD
from tests.gateway.observations.formats.decoding import NOON, OWN, TASMOTA, ZIGBEE

SOURCES = (Source("in/+"), Source("one/+", kind="level"), Source("log/+", event=True), *READY_MADE, *ESPHOME)
BARE = ["nan", "NaN", "-nan", "inf", "-Infinity", "ovf"]
IN_JSON = [*BARE, *map(json.dumps, [*BARE, "unavailable", "N/A"])]


def decode(topic, text):
    body = text if isinstance(text, bytes) else text.encode()
    return Decoder(SOURCES).by_topic(topic, body, NOON, NOON)


def assert_has_failed(observation):
    assert not has_value(observation)
    assert main_value(observation.kind, observation.payload).value is None
    assert has_no_value(Record.of(observation))


@pytest.mark.parametrize("failed", [*IN_JSON, "null", '""'])
@pytest.mark.parametrize(
    "message",
    [
        '{"value":%s,"unit":"°C"}',
        '{"temperature":8,"level":%s}',
        '{"temperature":8,"cm":%s}',
        '{"data":{"level":%s,"t":8}}',
    ],
)
def test_an_object_has_no_value(message, failed):
    assert_has_failed(*decode(OWN, message % failed))


@pytest.mark.parametrize("failed", [*BARE, "", "unavailable"])
@pytest.mark.parametrize("form", ["level=%s&temperature=8", "temperature=8&cm=%s", "value=%s&a=8", "%s"])
def test_a_form_or_a_bare_value_has_none(form, failed):
    assert_has_failed(*decode(OWN, form % failed))


def test_a_text_in_the_field_of_the_kind_is_not_replaced_by_a_number():
    (observation,) = decode(OWN, "level=error&temperature=8")
    assert main_value("level", observation.payload).value == "error"


@pytest.mark.parametrize("message", ['{"temperature":%s,"humidity":55}', "temperature=%s&humidity=55"])
def test_one_of_several_candidates_has_failed(message):
    assert has_value(*decode("birdhouse/shed/air", message % "21.5"))
    assert not has_value(*decode("birdhouse/shed/air", message % "NaN"))


@pytest.mark.parametrize(
    ("message", "value"),
    [
        ('{"cm":41,"ssid":"N/A"}', 41),
        ('{"cm":41,"battery":NaN}', 41),
        ('{"temperature":8,"alarm":"none"}', 8),
        ('{"value":"a\\":nan,b","battery":nan}', 'a":nan,b'),
        ("cm=41&note=", 41),
        ("temperature=8&unit=&measured_at=", 8),
        ('{"level_text":"high","ssid":"N/A"}', "high"),
        ("temperature=8&debug", 8),
        ("level=3&temperature=nan", 3),
        ("unknown", "unknown"),
        ("INFO", "INFO"),
    ],
)
def test_another_failed_field_leaves_the_value_alone(message, value):
    (observation,) = decode(OWN, message)
    assert has_value(observation)
    assert main_value("level", observation.payload).value == value


@pytest.mark.parametrize("failed", IN_JSON)
@pytest.mark.parametrize(
    ("topic", "message"),
    [
        ("in/shed", '{"level":%s}'),
        ("in/shed", '{"level":[%s]}'),
        ("one/shed", '{"temperature":8,"level":%s}'),
        ("one/shed", "%s"),
        (ZIGBEE, '{"temperature":%s}'),
        (TASMOTA, '{"Probe":{"Temperature":%s}}'),
        ("v3/app/devices/shed/up", '{"uplink_message":{"decoded_payload":{"level":%s}}}'),
    ],
)
def test_a_source_stores_a_marker(topic, message, failed):
    assert [observation.payload for observation in decode(topic, message % failed)] == [GAP_PAYLOAD]


@pytest.mark.parametrize(
    "topic", ["one/shed", "shed/sensor/level/state", "homeassistant/sensor/shed_power/state"]
)
def test_an_empty_message_under_the_topic_of_one_series_is_a_marker(topic):
    assert [observation.payload for observation in decode(topic, "")] == [GAP_PAYLOAD]


@pytest.mark.parametrize("number", [nan, inf, None])
def test_senml_and_cbor_have_failed_readings(number):
    pack = json.dumps([{"bv": 5, "n": "level", "v": number}, {"n": "battery", "v": 92}])
    for body in pack, cbor2.dumps([{-5: 5, 0: "level", 2: number}, {0: "battery", 2: 92}]):
        level, battery = decode(OWN, body)
        assert_has_failed(level)
        assert main_value("battery", battery.payload).value == 97
    assert_has_failed(*decode(OWN, cbor_to_json(cbor2.dumps({"temperature": 8, "level": number}))))


@pytest.mark.parametrize(
    "payload", [nan, {"cm": nan}, {"temperature": 8, "level": "nan"}, {"cm": None, "rssi": -70}]
)
def test_a_complete_observation_has_failed(payload):
    observation = Observation(ObservationId("shed", 1), "level", NOON, NOON, msgspec.msgpack.encode(payload))
    assert not has_value(observation)
    assert main_value("level", observation.payload).value != 8


@pytest.mark.parametrize("message", ['{"level":nan,"t":8}', "level=nan&t=8"])
def test_the_next_cell_does_not_become_the_value_of_an_event(message):
    assert Record.of(*decode("log/shed", message)).value is None


@pytest.mark.parametrize(
    ("topic", "body", "kinds"),
    [
        (ZIGBEE, b'{"temperature":null,"action_duration":null,"battery":97}', ["temperature"]),
        ("in/shed", b"level=&temperature=8", ["level"]),
        ("in/shed", b'{"level":"","temperature":8}', ["level"]),
    ],
)
def test_the_gateway_hears_of_a_null_that_is_not_stored(topic, body, kinds):
    assert [null.kind for null in Decoder(SOURCES).nulls(topic, body, NOON)] == kinds
