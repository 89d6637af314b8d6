"""A message gives the right field, time and unit, under a name that its other fields do not change."""

import json
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.mqtt.messages import Received
from edge.observation import Arrived
from edge.star.config import SubscribeConfig
from edge.star.subscriber import Subscriber
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.records import GUESSED, Record
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import READY_MADE
from gateway.observations.readings import value_candidates
from gateway.tables.parsing.cells import GAP_FIELDS
from tests.gateway.observations.formats.decoding import NOON, NOW, OWN, TASMOTA, ZIGBEE, decode, values

TEMPERATURE, ISO = "birdhouse/a/temperature", "2024-07-01T12:00:00.000000001Z"
TTN, CHIRPSTACK = "v3/app@ttn/devices/bed/up", "application/1/device/0a0b/event/up"


@pytest.mark.parametrize(
    ("topic", "message", "device", "t_event"),
    [
        (TEMPERATURE, {"battery": 97, "temperature": 21.5}, "a", NOW),
        (TEMPERATURE, {"ts": NOON, "Temperature": "21.5", "value": 1}, "a", NOON),
        (TEMPERATURE, {"humidity": 60, "celsius": 21.5, "time": 12}, "a", NOW),
        (TEMPERATURE, {"value": 70.7, "unit": "°F"}, "a", NOW),
        (TEMPERATURE, {"heap": 23000, "tempF": 70.7}, "a", NOW),
        (TEMPERATURE, {"attempts": 3, "mv": 3300, "air_temp": 21.5}, "a", NOW),
        (TEMPERATURE, {"hum": 40, "temp": 21.5}, "a", NOW),
        (TEMPERATURE, {"measuredAt": ISO, "temp": 21.5}, "a", NOON),
        (TEMPERATURE, {"meta": {"timestamp_ms": NOON * 1000}, "data": {"temp": 21.5}}, "a", NOON),
        (TEMPERATURE, {"boot_time": NOON, "temp": 21.5}, "a", NOW),
        ("air/a", {"bme": {"t": [21.5], "t.0_unit": "C"}}, "a", NOW),
        ("air/a", {"bme": {"t": [21.5]}, "unit": "C"}, "a", NOW),
        (
            CHIRPSTACK,
            {"time": "2025-01-01T00:00:00Z", "object": {"temperature": 21.5, "timestamp": NOON}},
            "0a0b",
            NOON,
        ),
        (TEMPERATURE, {"date": "2024-07-01T00:00Z", "ts": NOON, "temp": 21.5}, "a", NOON),
        ("home/a/x", {"ts": NOON, "created_at": NOON - 9, "temperature": 21.5}, "a", NOON),
        ("home/a/x", {"created_at": NOON - 9, "ts": NOON, "temperature": 21.5}, "a", NOON),
        *(
            (TEMPERATURE, {"time": time, "temp": 21.5}, "a", NOON)
            for time in (
                "Mon, 01 Jul 2024 14:00:00 +0200",
                "2024-07-01 12:00:00 UTC",
                "2024-07-01T14:00+02:00[Europe/Berlin]",
                "Mon Jul 01 2024 14:00:00 GMT+0200 (Central European Summer Time)",
            )
        ),
        (TEMPERATURE, {"id": 0, "tF": 70.7, "tC": 21.5}, "a", NOW),
        (TEMPERATURE, {"ts": NOON, "values": {"humidity": 50, "temperature": 21.5}}, "a", NOON),
        (TEMPERATURE, {"humidity": {"value": 5}, "temperature": {"value": 70.7, "unit": "F"}}, "a", NOW),
        (TEMPERATURE, b'{"humidity": nan, "temperature": 21.5}', "a", NOW),
        ("esp/a/temperature/state", {"rssi": 1, "temperature": 70.7, "unit": "F", "ts": NOON}, "a", NOON),
        (TASMOTA, {"Time": "2024-07-01T13:00:00", "Epoch": NOON, "Temperature": 21.5}, "shed", NOON),
        (
            TTN,
            {"received_at": ISO, "uplink_message": {"f_cnt": 1, "decoded_payload": {"temperature": 21.5}}},
            "bed",
            NOON,
        ),
        (CHIRPSTACK, {"time": ISO, "object": {"temperature": 70.7, "unit": "F"}}, "0a0b", NOON),
        (CHIRPSTACK, {"time": ISO, "fCnt": 1, "object": {"temperature": 21.5}}, "0a0b", NOON),
    ],
)
def test_a_job_sees_the_temperature(topic, message, device, t_event):
    (record,) = map(Record.of, decode(topic, message))
    assert (record.device, record.kind, record.t_event, record.value) == (
        device,
        "temperature",
        t_event,
        21.5,
    )


@pytest.mark.parametrize(
    ("topic", "message", "problem"),
    [
        (TEMPERATURE, {"battery": 97}, "no field is clearly"),
        (TEMPERATURE, {"dt": NOON, "main": {"temp": 20}}, "got dt"),
        (TEMPERATURE, {"lux": 300}, "no field is clearly"),
        ("birdhouse/a/humidity", {"celsius": 21.5}, "no field is clearly"),
        (TEMPERATURE, {"error": 2}, "no field is clearly"),
        (TEMPERATURE, {"status": "boot", "heap": 23000}, "got heap"),
        (OWN, [{"n": "x", "u": "Cel", "v": 35}, {"n": "x", "u": "%RH", "v": 60}], "'Cel' and in '%RH'"),
        (ZIGBEE, {"T": 21, "t": 5000}, "would be one kind"),
        (ZIGBEE, [{"sensor": "in", "temp": 21}, {"sensor": "out", "temp": 2}], "several devices"),
        (CHIRPSTACK, {"data": "AQ=="}, "payload formatter"),
    ],
)
def test_doubt_is_refused(topic, message, problem):
    with pytest.raises(Malformed, match=problem):
        decode(topic, message)


def test_what_describes_the_device_is_not_its_reading():
    (record,) = map(Record.of, decode("birdhouse/a/soil", {"dt": NOON, "battery": 3.7, "level": 41}))
    assert record.value == 41


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        ("temperature", {"hum": 40, "temp": None}),
        ("temperature", {"h": 40, "t": "nan"}),
        ("level", {"temp": 21.5, "distance": None}),
        ("tilt", {"x": None, "y": 2}),
    ],
)
def test_no_other_field_takes_the_place_of_a_failed_reading(kind, message):
    (record,) = map(Record.of, decode(f"birdhouse/a/{kind}", message))
    assert record.value is None


@pytest.mark.parametrize(
    ("message", "value"),
    [
        ({"distance_cm": 40, "level_pct": 75}, 75),
        ({"dateTime": f"{NOON}.0", "usUnits": "16", "level_cm": "0.2"}, 0.2),
        ({"id": 7, "rssi": -70, "cm": 41}, 41),
        ({"battery": 97, "name": "gate", "state": "open"}, "open"),
        ({"received_at": ISO, "species": "robin"}, "robin"),
        ({"ts": NOON, "rssi": -70}, -70),
        ({"id": 7, "rssi": -70}, None),
    ],
)
def test_the_only_candidate_is_the_value(message, value):
    (record,) = map(Record.of, decode(OWN, message))
    assert record.value == value
    assert not value_candidates(record.payload)


@pytest.mark.parametrize(
    ("kind", "message", "candidates"),
    [
        ("rain", {"interval": 60, "mm": 0.2}, {"interval": 60, "mm": 0.2}),
        ("rain", {"interval": 60, "mm": "0.2", "rssi": -70}, {"interval": 60, "mm": 0.2}),
        ("rain", b"interval=60&mm=0.2", {"interval": 60, "mm": 0.2}),
        ("temperature", {"inside": 20, "outside": 5}, {"inside": 20, "outside": 5}),
        ("pm25", {"wifi": -52, "pm01": 3, "pm02": 7}, {"pm01": 3, "pm02": 7}),
        ("bird", {"species": "robin", "call": "song"}, {"species": "robin", "call": "song"}),
    ],
)
def test_an_object_with_several_candidates_is_kept_without_a_value(kind, message, candidates):
    (record,) = map(Record.of, decode(f"birdhouse/a/{kind}", message))
    assert record.value is None
    assert {name: record.fields[name] for name in value_candidates(record.payload)} == candidates


@pytest.mark.parametrize("order", [1, -1])
def test_labelled_items_keep_their_names_in_any_position(order):
    items = [
        {"measurementId": 4097, "measurementValue": 21.5, "type": "Air Temperature"},
        {"measurementId": 4098, "measurementValue": 60, "type": "report_telemetry"},
        {"name": "depth", "value": 3, "unit": "m"},
    ]
    assert values(TTN, {"uplink_message": {"decoded_payload": {"messages": items[::order]}}}) == {
        "bed air_temperature": 21.5,
        "bed report_telemetry.4098": 60,
        "bed depth": {"value": 3, "unit": "m"},
    }


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ({"temperature": 68, "hum": 4, "temperature_unit": "F"}, "temperature"),
        ({"temp": {"value": 68, "unit": "F"}, "hum": 4}, "temp.value"),
        ({"temperature": 68, "hum": 4, "TempUnit": "F"}, "temperature"),
        ({"temperature": 68, "hum": 4, "temp_units": "F"}, "temperature"),
        ({"temperature": 68, "p": 4, "units": {"temperature": "F", "p": "hPa"}}, "temperature"),
        ({"bme": {"temp": 68, "p": 4, "unit": "F"}}, "bme.temp"),
    ],
)
def test_a_source_finds_the_unit_of_each_field(message, kind):
    assert values("home/a/json", message)[f"a {kind}"] == {"celsius": 20}


def test_a_nested_history_is_one_series_with_its_own_times():
    records = map(Record.of, decode("home/a/json", {"log": [{"ts": NOON + n, "t": n} for n in (1, 2)]}))
    assert [(record.kind, record.t_event - NOON, record.value) for record in records] == [
        ("log.t", 1, 1),
        ("log.t", 2, 2),
    ]


def test_a_number_of_another_name_is_a_guess_at_a_temperature():
    (record,) = map(Record.of, decode(TEMPERATURE, {"error": "timeout", "retries": 3}))
    with Counters() as counted:
        assert record.value == 3
    assert counted.now == {GUESSED: 1}


def test_a_list_of_timed_objects_is_a_batch():
    records = map(Record.of, decode(TEMPERATURE, [{"ts": NOON + n, "value": n} for n in (1, 2)]))
    assert [(record.t_event - NOON, record.value) for record in records] == [(1, 1), (2, 2)]


SENSORS = {
    "AM2301": {"Temperature": 1},
    "DS18B20_1": {"Id": "01", "Temperature": 2},
    "DS18B20_2": {"Id": "02", "Temperature": 3},
    "0x1A2B": {"Device": "0x1A2B", "Name": "attic", "Temperature": 4},
}


@given(st.sets(st.sampled_from(list(SENSORS)), min_size=1))
def test_a_series_has_one_name_whichever_sensors_report(names):
    readings = values(TASMOTA, {name: SENSORS[name] for name in sorted(names)})
    assert len(readings) == len(names)
    assert readings.items() <= values(TASMOTA, SENSORS).items()


@pytest.mark.parametrize(
    ("topic", "message", "expected"),
    [
        (TASMOTA, {"IBEACON": {"MAC": "AA", "RSSI": -5}}, {"shed.IBEACON-AA rssi": -5}),
        (
            TASMOTA,
            {"ZbReceived": {"0x1": {"Name": "strip", "Power": 1, "Endpoint": 2}}},
            {"strip power.2": 1},
        ),
        (TASMOTA, b'{"A":{"X":nan,"Y":1}}', {"shed.A x": GAP_FIELDS, "shed.A y": 1}),
        ("zigbee2mqtt/garden/bridge/north", {"x": 1}, {"garden.bridge.north x": 1}),
        (
            ZIGBEE,
            {"temp": 70.7, "x": 40, "unit": "F"},
            {"shed temp": {"celsius": 21.5}, "shed x": 40},
        ),
        (ZIGBEE, {"action": "on"}, {"shed action": {"value": "on"}}),
        ("homeassistant/binary_sensor/shed_battery/state", b"off", {"shed binary_battery": False}),
        ("homeassistant/sensor/track/state", b"[Live] x", {"track sensor": {"value": "[Live] x"}}),
        (OWN, [{"n": "x", "bs": 9, "v": 1}], {"shed x": 1, "shed x.sum": 9}),
        (OWN, [{"n": "x", "bv": 20}, {"n": "y", "vlo": "3:0"}], {"shed x": 20, "shed y": {"value": "3:0"}}),
        (OWN, [{"bn": "aa:bb:cc:dd:ee:01", "n": "x", "v": 1}], {"aa-bb-cc-dd-ee-01 x": 1}),
    ],
)
def test_platforms(topic, message, expected):
    assert values(topic, message) == expected


@pytest.mark.parametrize(
    ("topic", "message", "kept"),
    [
        (ZIGBEE, {"x": 1}, 0),
        (TASMOTA, {"Time": "2024-07-01T14:00:00", "x": 1}, 0),
        (OWN, 1, 0),
        (OWN, [{"t": -5, "v": 1}], 0),
        (ZIGBEE, {"x": 1, "last_seen": ISO}, 1),
        (OWN, {"sequence": 1, "payload": 2}, 1),
    ],
)
def test_a_retained_message_needs_its_own_time_or_number(topic, message, kept):
    decoder, ctx = Decoder(READY_MADE), Mock(now=1.0, unix_now=NOW, device="sink")
    subscriber = Subscriber(
        SubscribeConfig(deliver_to="g"), decode=decoder.by_topic, retained=decoder.retained
    )
    body = json.dumps(message).encode()
    subscriber.on_message(ctx, Received("hub", 1, topic, body, 1, retain=True, duplicate=False))
    assert sum(isinstance(call.args[1], Arrived) for call in ctx.send.call_args_list) == kept


@pytest.mark.parametrize(
    "unit", [{"temperature_unit": "F"}, {"temp_units": "F"}, {"units": {"temperature": "°F"}}, {"unit": "F"}]
)
def test_a_stated_unit_also_holds_under_the_topic_of_a_kind(unit):
    (observation,) = decode("birdhouse/a/temperature", {"temperature": 68} | unit)
    assert Record.of(observation).value == 20
