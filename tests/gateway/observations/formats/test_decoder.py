"""What each message format becomes, and why a bad message or source is refused."""

from contextlib import suppress
from decimal import Decimal
from itertools import product

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

import birdhouse
from edge.mqtt.messages import topic_matches
from gateway.observations.formats.decoder import JSON, Decoder
from gateway.observations.formats.filters import disjoint
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.source import MALFORMED_TOPICS, subscriptions
from gateway.observations.validation import KIND, NAME
from gateway.tables.parsing.cells import GAP_FIELDS
from tests.gateway.observations.formats.decoding import (
    NOON,
    NOW,
    OWN,
    SOURCES,
    TASMOTA,
    ZIGBEE,
    decode,
    values,
)
from topologies.planning.gateways import sources_of
from topologies.spec.reader import parse_spec
from underlay.errors import InputError

CELSIUS = {"celsius": 21.5}


@pytest.mark.parametrize(
    ("topic", "message", "expected"),
    [
        (OWN, b" +21.50\r\n", {"shed level": 21.5}),
        (OWN, b"7\0", {"shed level": 7}),
        ("birdhouse/a/temperature", {"temp_f": 70.7, "": 1}, {"a temperature": CELSIUS | {"": 1}}),
        (OWN, b"OFF", {"shed level": False}),
        (OWN, b'\xef\xbb\xbf{"cm": 3}', {"shed level": {"cm": 3}}),
        (OWN, b"\xff\xd8\xff", {"shed level": "/9j/"}),
        (OWN, {"device": "shed", "sequence": 1, "kind": "level", "payload": 2}, {"shed level": 2}),
        (OWN, [{"sequence": 1, "payload": 2}], {"shed level": 2}),
        ("air/a", {"bme": {"t": ["70.7"]}, "rssi": 1}, {"a temperature": CELSIUS}),
        (
            "uplink",
            [{"ids": {"name": n}, "at": NOON, "x": n} for n in (1, 2)],
            {"lora-1 x": 1, "lora-2 x": 2},
        ),
        ("esp/a/Rain/state", b"0.2", {"a rain": 0.2}),
        ("esp/a/rain/state", b"nan", {"a rain": {"value": None, "$gap": True}}),
        ("home/a/door", b"open", {"a door": {"value": "open"}}),
        ("packs/a", [{"n": "rain", "v": 1}], {"a rain": 1}),
        ("tele/pool/SENSOR", {"DS18B20": {"Temperature": 70.7}, "TempUnit": "F"}, {"pool water": CELSIUS}),
        (TASMOTA, {"BMP280": {"Temperature": 70.7}}, {"shed.BMP280 temperature": 70.7}),
        (TASMOTA, b"", {}),
        (
            ZIGBEE,
            {"temperature": 21.5, "action": "", "update": {"state": "idle"}},
            {"shed temperature": CELSIUS},
        ),
        (f"{ZIGBEE}/back door", {"state": "ON"}, {"shed.back_door state": True}),
        (f"{ZIGBEE}/set", {"state": "ON"}, {}),
        (f"{ZIGBEE}/availability", b"online", {}),
        ("zigbee2mqtt/bridge/state", {"state": "online"}, {}),
        ("homeassistant/sensor/old_shed_humidity/state", b"40", {"old_shed humidity": 40}),
        (
            "homeassistant/sensor/shed_humidity/state",
            b"unavailable",
            {"shed humidity": {"value": None, "$gap": True}},
        ),
        ("homeassistant/light/porch/state", b'"on"', {"porch light": True}),
        ("homeassistant/sensor/shed/state", {"rain": 1}, {"shed rain": 1}),
    ],
)
def test_messages(topic, message, expected):
    assert values(topic, message) == expected


@pytest.mark.parametrize(
    ("sensors", "expected"),
    [
        ({"Temperature": 21.5, "Switch1": "ON"}, {"shed temperature": CELSIUS, "shed switch1": True}),
        ({"DS18B20-1": {"Id": "1234", "Temperature": 21.5}}, {"shed.DS18B20-1234 temperature": CELSIUS}),
        (
            {"DHT11": {"Temperature": None}, "SHT3X": {"Temperature": 21.5}},
            {"shed.DHT11 temperature": GAP_FIELDS, "shed.SHT3X temperature": CELSIUS},
        ),
        (
            {"ESP32": {"Temperature": 50}, "SHT3X": {"Temperature": 21.5}},
            {"shed.ESP32 temperature": {"celsius": 50}, "shed.SHT3X temperature": CELSIUS},
        ),
        ({"PMS5003": {"PM2.5": 4}}, {"shed.PMS5003 pm2.5": 4}),
        (
            {"ENERGY": {"TotalStartTime": "2024-01-01", "Power": [5]}},
            {"shed power.0": {"value": 5, "unit": "W"}},
        ),
        (
            {"ZbReceived": {"0x12": {"Name": "hall", "Temperature": 21.5, "Endpoint": 1}}},
            {"hall temperature": CELSIUS},
        ),
    ],
)
def test_tasmota(sensors, expected):
    assert values(TASMOTA, {"Time": "2027-01-15T09:00:00", **sensors, "TempUnit": "C"}) == expected


@pytest.mark.parametrize(
    ("pack", "expected"),
    [
        ([{"n": "urn:dev:mac:01", "u": "K", "v": 294.65}], {"urn-dev-mac-01 temperature": CELSIUS}),
        ([{"bn": "urn:dev:mac:01:", "n": "open", "vb": False}], {"urn-dev-mac-01 open": False}),
        (
            [{"bn": "a/", "bv": 10}, {"n": "x", "v": 1}, {"bn": "b/", "n": "x", "v": 2}],
            {"a x": 11, "b x": 12},
        ),
        ([{"bn": "/3303/0/", "n": "5700", "bu": "Cel", "v": 21.5}], {"shed 3303.0.5700": CELSIUS}),
        ([{"n": "x", "vs": "12"}, {"n": "y", "vd": "_9g"}], {"shed x": {"value": "12"}, "shed y": "/9g="}),
        ([{"n": "x", "bs": 5, "s": 1, "other": 0}], {"shed x.sum": 6}),
        ([{"n": "x", "u": "%", "v": 0.5}], {"shed x": {"value": 0.5, "unit": "/"}}),
        (
            cbor2.dumps([{-2: "a/", 0: "x", 1: "Cel", 2: Decimal("21.5")}, {0: "y", 8: b"\xff\xd8"}]),
            {"a x": CELSIUS, "a y": "/9g="},
        ),
    ],
)
def test_senml(pack, expected):
    assert values(OWN, pack) == expected


def test_senml_is_recognised_when_it_is_sent_as_plain_json():
    (observation,) = Decoder().by_media_type(JSON, b'[{"n": "a/x", "v": 1}]', 5.0, NOW)
    assert (observation.id.device, observation.kind) == ("a", "x")


@pytest.mark.parametrize(
    ("topic", "message", "t_event"),
    [
        (TASMOTA, {"Time": "2027-01-15T09:00:00", "x": 1}, NOW),
        (TASMOTA, {"Time": "2024-07-01T14:00:00+02:00", "x": 1}, NOON),
        ("berlin/a", {"Time": "2024.07.01 14:00:00", "x": 1}, NOON),
        ("berlin/a", {"Time": "1970-01-01T00:00:09", "x": 1}, NOW),
        (ZIGBEE, {"last_seen": NOON * 1000, "x": 1}, NOON),
        (ZIGBEE, {"last_seen": "2024-07-01T12:00:00.250Z", "x": 1}, NOON + 0.25),
        (OWN, [{"bt": NOON, "t": -5, "v": 1}], NOON - 5),
        (OWN, [{"t": -5, "v": 1}], NOW - 5),
    ],
)
def test_times(topic, message, t_event):
    assert [observation.t_event for observation in decode(topic, message)] == [t_event]


def test_equal_values_that_arrive_together_stay_apart_and_in_order():
    decoder = Decoder()
    keys = [decoder.by_topic(OWN, b"1", 5.0, NOW)[0].key() for _ in range(100)]
    assert keys == sorted(set(keys))


@pytest.mark.parametrize(
    ("topic", "message", "problem"),
    [
        (OWN, b"21,5", "decimal comma: send 21.5"),
        (OWN, b"1,234", "send 1.234 or 1234"),
        (OWN, b"21.5;40", "such as 21.5"),
        ("birdhouse/a/temperature", b"ERR", "'ERR' is not a number: send one such as 21.5, or nan"),
        (OWN, b"\x89PNG\r\n\x1a\n" + bytes(9), "PNG, and only JPEG"),
        ("home/a/cam", b"\x89PNG\r\n\x1a\n" + bytes(9), "PNG, and only JPEG"),
        ("esp/a/level/state", b"distance=31&battery=97", "it has distance, battery; .* `fields`"),
        ("home/a/status", b"api_key=X&status=door+opened", "no number or state: .* `fields`"),
        (OWN, b"1e999", "must be finite"),
        (OWN, {"device": "other", "sequence": 1, "payload": 1}, "does not match the topic"),
        (OWN, [{"v": 1}, {"v": "1"}], r"\[1\].v"),
        (OWN, [{"v": 1, "vb": True}], "one of v"),
        (OWN, [{"v": 1, "scale_": 2}], "mandatory"),
        (OWN, [{"v": 1, "bver": 11}], "version"),
        (OWN, [{"v": 10**400, "bv": 0.5}], "too large|out of range"),
        (TASMOTA, b"Online", "expected a JSON object"),
        (TASMOTA, {"Time": "noon"}, "not a time"),
        (TASMOTA, b"[" * 20 + b"]" * 20, "nested"),
        (TASMOTA, {"x": [1] * 1001}, "1000 fields"),
        ("air/a", {"bme": {"temp": 1}}, "no field bme.t.0: it has bme.temp"),
        ("uplink", {"x": 1}, "no field ids.name"),
    ],
)
def test_bad_messages(topic, message, problem):
    with pytest.raises(Malformed, match=problem):
        decode(topic, message)


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [
        ("humidity", "55%", {"value": 55, "unit": "%"}),
        ("temperature", "21.5 °C", CELSIUS),
        ("temperature", "70,7F", CELSIUS),
        ("level", "-3 m3", {"value": -3, "unit": "m3"}),
    ],
)
def test_a_number_with_a_unit_is_refused_with_a_form_that_works(kind, text, expected):
    topic = f"birdhouse/a/{kind}"
    with pytest.raises(Malformed, match="has a unit") as refusal:
        decode(topic, text.encode())
    _, _, form = str(refusal.value).partition("send ")
    assert values(topic, form.encode()) == {f"a {kind}": expected}


def test_zigbee2mqtt_s_attribute_messages_are_repeats_only_after_their_object():
    decoder = Decoder(SOURCES)
    attribute = f"{ZIGBEE}/temperature"
    with pytest.raises(Malformed, match="set its `output` to json"):
        decoder.by_topic(attribute, b"4", NOW, NOW)
    assert decoder.by_topic(ZIGBEE, b'{"temperature": 4}', NOW, NOW)
    assert decoder.by_topic(attribute, b"4", NOW, NOW) == []
    assert decoder.is_repeat(attribute, b"4")
    (other,) = decoder.by_topic(f"{ZIGBEE}/door", b'{"contact": true}', NOW, NOW)
    assert other.id.device == "shed.door"


def test_an_empty_decoded_payload_does_not_ask_for_a_formatter():
    uplink = {"uplink_message": {"f_port": 2, "frm_payload": "AQ==", "decoded_payload": {}}}
    with pytest.raises(Malformed, match="the payload formatter returned no fields"):
        decode("v3/app/devices/bed/up", uplink)


def test_zigbee2mqtt_s_pressure_has_no_unit():
    assert values(ZIGBEE, {"pressure": 101.3}) == {"shed pressure": 101.3}


KEYS = st.sampled_from(
    ["", "Time", "Temperature", "TempUnit", "ZbReceived", "payload", "bn", "vd", *"nvuts", 0, 2, 6]
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.sampled_from(["F", 10**400]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=4),
    max_leaves=8,
)


@given(VALUES, st.binary())
@pytest.mark.slow
def test_no_message_crashes_the_decoder(value, noise):
    topics = [OWN, *(source.filter.replace("+", "a").replace("#", "a") for source in SOURCES)]
    for topic, message in product(topics, (value, [value], cbor2.dumps([value]), noise, b"\x81\xa1" + noise)):
        with suppress(Malformed):
            decode(topic, message)


@given(st.text(min_size=1).filter(str.strip))
def test_any_text_gives_valid_names(text):
    assert NAME.match(device_name(text))
    assert KIND.match(kind_name(text))


def test_a_wanted_topic_matches_exactly_one_subscription():
    topics = ["/".join(levels) for length in (1, 2, 3) for levels in product("ab", repeat=length)]
    for filters in product(["a", "+", "a/#", "a/+", "+/b", "b/a", "+/a/#", "b/+/a"], repeat=3):
        for topic in topics:
            if any(topic_matches(topic_filter, topic) for topic_filter in filters):
                assert sum(topic_matches(topic_filter, topic) for topic_filter in disjoint(filters)) == 1


@pytest.mark.parametrize("rest", ["", "/", "/cam1", "/cam1/level/", "/cam1/sensor/level", "/a/b/c/d"])
def test_a_malformed_topic_under_our_prefix_is_subscribed_and_rejected(rest):
    topic = f"birdhouse{rest}"
    assert sum(topic_matches(pattern, topic) for pattern in subscriptions(SOURCES, MALFORMED_TOPICS)) == 1
    with pytest.raises(Malformed, match="birdhouse/DEVICE/KIND"):
        decode(topic, 21.5)


def test_arrival_times_follow_a_clock_that_is_set_back():
    decoder = Decoder()
    clock_s = [NOW + 3600, NOW, NOW + 10]
    assert [decoder.by_topic(OWN, b"1", 5.0, unix_s)[0].t_event for unix_s in clock_s] == clock_s


PUBLISHING = """
storage.kind = "paxos"
gateway.destination.out = { type = "mqtt", topic = "homeassistant/sensor/{device}_{kind}/state" }
"""


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        ("", "topic is required"),
        ('topic = "a/b+"', "invalid topic filter"),
        ('topic = "birdhouse/+/air"', "cannot be mapped"),
        ('topic = "a"', "no wildcard"),
        ('topic = "a/+", kind = "{2}"', "no wildcard 2"),
        ('topic = "a/+", fields = { Temp = "t" }', "invalid kind"),
        ('format = "tasmota", timezone = "Berlin"', "unknown time zone"),
        ('format = "home-assistant"', "loop"),
        ('format = "tasmota", repeats = "drop"', "only supported by `birdhouse serve`"),
    ],
)
def test_bad_sources(source, problem, tmp_path):
    (tmp_path / "s.toml").write_text(f"{PUBLISHING}gateway.source = [{{ {source} }}]")
    with pytest.raises(InputError, match=problem) as error:
        birdhouse.check(tmp_path / "s.toml")
    assert error.value.key.startswith("gateway.source[0].")


def test_a_ready_made_source_does_not_read_what_the_gateway_publishes():
    sources = sources_of(parse_spec(PUBLISHING, file="s.toml"), live=True)
    assert [source.filter for source in sources] == [
        "tele/+/SENSOR",
        "zigbee2mqtt/#",
        "v3/+/devices/+/up",
        "application/+/device/+/event/up",
    ]
