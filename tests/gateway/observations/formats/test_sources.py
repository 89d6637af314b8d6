"""What a source makes of pictures, events, forms and the times in a message."""

import json

import pytest

from gateway.delivery.undated import needs_shared_date
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import Source
from gateway.observations.readings import decode_reading, is_event
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.observations.formats.exif_pictures import taken_at
from underlay.errors import InputError

ARRIVAL, BERLIN, LOCAL = NOON + 600, {"timezone": "Europe/Berlin"}, "2024-07-01 14:00:00"
MASKED = {"value": "***"}
FORM = b"PASSKEY=AAAA&dateutc=2024-07-01+12:00:00&tempf=41.0&humidity=99&model=GW1100"


def decode(message, topic="in/shed", **settings):
    source = Source("in/+", **settings)
    source.check("source")
    body = message if isinstance(message, bytes) else json.dumps(message).encode()
    return Decoder([source]).by_topic(topic, body, ARRIVAL, ARRIVAL)


def rows(message, **settings):
    return [
        (row.kind, row.t_event, decode_reading(row.kind, row.payload)) for row in decode(message, **settings)
    ]


def test_a_jpeg_of_any_size_is_a_picture_with_the_usual_times():
    jpeg = taken_at("2024:07:01 14:00:00") + bytes(70_000)
    for settings, kind, time_s in [
        ({}, "photograph", ARRIVAL),
        (BERLIN | {"kind": "snapshot"}, "snapshot", NOON),
        (BERLIN | {"time": "arrival"}, "photograph", ARRIVAL),
    ]:
        (picture,) = decode(jpeg, **settings)
        assert (picture.id.device, picture.kind, picture.t_event, picture.payload) == (
            "shed",
            kind,
            time_s,
            jpeg,
        )
        assert needs_shared_date(picture)
    (stated,) = Decoder([Source("in/+")]).captured_at(str(NOON - 5), "in/shed", jpeg, ARRIVAL, ARRIVAL)
    assert (stated.id.device, stated.t_event) == ("shed", NOON - 5)


def test_a_message_has_the_same_time_with_or_without_fields_and_as_an_event():
    for message, field, settings, expected in [
        ({"time": LOCAL, "x": 1}, "x", BERLIN, NOON),
        ({"time": LOCAL, "ts": NOON + 5, "x": 1}, "x", BERLIN, NOON + 5),
        ({"time": "Mon, 1 Jul 2024 12:00:00 GMT", "x": 1}, "x", {"time": "time"}, NOON),
        ({"time": LOCAL, "x": 1}, "x", {}, ARRIVAL),
        ({"time": "1970-01-01 01:00:09", "x": 1}, "x", BERLIN, ARRIVAL),
        ({"date": "2024-07-01", "time": "14:00:00", "x": 1}, "x", BERLIN, ARRIVAL),
        ({"time_utc": "2024-07-01 12:00:00", "x": 1}, "x", BERLIN, NOON),
        ({"params": {"ts": NOON, "t:0": {"x": 1}}}, "params.t:0.x", {}, NOON),
        ({"ts": NOON + 5, "data": {"time": LOCAL, "x": 1}}, "data.x", BERLIN, NOON),
        ({"at": NOON + 5, "data": {"ts": NOON, "x": 1}}, "data.x", {"time": "at"}, NOON + 5),
        ({"other": {"ts": NOON}, "x": 1}, "x", {}, ARRIVAL),
        ({"object": {"ts": NOON, "x": 1}, "time": NOON + 5}, "object.x", {"format": "chirpstack"}, NOON),
    ]:
        chosen = {"fields": {"x": field}}
        for further in {}, chosen, chosen | {"event": True}:
            assert rows(message, **settings, **further)[-1][1] == expected, (message, further)


def test_a_radios_counter_is_not_the_time_of_its_signal_strength():
    message = {"time": NOON, "rxInfo": [{"timestamp": 2_000_000_000, "rssi": -90}]}
    assert rows(message, format="chirpstack", fields={"rssi": "rxInfo.0.rssi"}) == [("rssi", NOON, -90)]


def test_a_detected_local_time_in_a_repeated_hour_is_the_one_near_its_arrival():
    second_s = 1_792_886_400 + 90 * 60
    for body in b'{"time": "2026-10-25 02:30", "x": 1}', b'{"a": {"time": "2026-10-25 02:30", "x": 1}}':
        (reading,) = Decoder([Source("in/+", **BERLIN)]).by_topic("in/shed", body, 0, second_s + 5)
        assert reading.t_event == second_s


def test_an_event_keeps_the_fields_of_a_message_together():
    birds = [{"Begin": NOON, "Name": name, "p": {"score": "0.8"}} for name in ("Robin", "Wren")]
    chosen = {"kind": "detection", "fields": {"species": "Name", "confidence": "p.score", "absent": "a"}}
    assert rows(birds, event=True, time="Begin", **chosen) == [
        ("detection", NOON, {"species": name, "confidence": 0.8}) for name in ("Robin", "Wren")
    ]
    assert rows(birds[0], event=True, time="Begin") == [("event", NOON, {"Name": "Robin", "p.score": 0.8})]
    assert is_event(decode(birds[0], event=True)[0].payload)
    with pytest.raises(Malformed, match="64 bits"):
        decode({"x": 2**70}, event=True)
    with pytest.raises(InputError, match="no effect on an event"):
        decode(birds, event=True, units={"x": "m"})


def test_a_form_gives_its_numbers_and_only_the_texts_that_are_asked_for():
    assert rows(FORM) == [("tempf", NOON, 41.0), ("humidity", NOON, 99), ("passkey", NOON, MASKED)]
    assert rows(FORM, event=True) == [("event", NOON, {"tempf": 41.0, "humidity": 99, "PASSKEY": "***"})]
    assert rows(FORM, fields={"temperature": "tempf", "model": "model"}, units={"temperature": "°F"}) == [
        ("temperature", NOON, {"celsius": 5.0}),
        ("model", NOON, {"value": "GW1100"}),
    ]
    assert decode(FORM, device="{model}")[0].id.device == "GW1100"
    assert rows(FORM, topic="birdhouse/shed/humidity") == [
        ("humidity", NOON, {"humidity": 99, "tempf": 41.0, "time": NOON, "PASSKEY": "***"})
    ]


@pytest.mark.parametrize("name", ["PASSWORD", "api_key", "siteAuthenticationKey", "token", "wifi%5Bpwd%5D"])
def test_a_credential_in_a_form_is_masked(name):
    form = f"{name}=123456&passengers=3".encode()
    assert [value for _, _, value in rows(form)] == [3, MASKED]
    assert [list(cells.values()) for _, _, cells in rows(form, event=True)] == [[3, "***"]]
    assert "123456" not in str(rows(form, topic="birdhouse/shed/passengers"))
    with pytest.raises(Malformed, match="no number or state"):
        rows(f"{name}=123456".encode())


def test_a_source_can_name_a_credential():
    form = b"PASSKEY=123456&level=3"
    assert rows(form, fields={"station": "PASSKEY"}) == [("station", ARRIVAL, 123456)]
    assert [(row.id.device, row.kind) for row in decode(form, device="{PASSKEY}")] == [("123456", "level")]


def test_a_text_with_an_equals_sign_stays_a_text():
    for text, settings in (
        ("mode=auto", {}),
        ("QUJD==", {}),
        ("http://a/?b=1", {}),
        ("x=3", {"kind": "state"}),
    ):
        assert rows(text.encode(), **settings)[0][2] == {"value": text}


REGISTERED = "2024-03-01T10:00:00Z"


def test_nested_times_that_say_when_a_value_was_measured_are_kept():
    history = [{"created_at": NOON - 60, "x": 1}, {"created_at": NOON, "x": 2}]
    for message, expected in [
        ({"ts": NOON + 5, "meter": {"time": NOON, "x": 1}}, [("meter.x", NOON, 1)]),
        ({"ts": NOON + 5, "meter": {"date": NOON, "x": 1}}, [("meter.x", NOON, 1)]),
        ({"record": {"created_at": NOON, "x": 1}}, [("record.x", NOON, 1)]),
        ({"ts": NOON + 5, "feeds": history}, [("feeds.x", NOON - 60, 1), ("feeds.x", NOON, 2)]),
    ]:
        assert rows(message) == expected


@pytest.mark.parametrize("name", ["created_at", "createdAt"])
def test_a_nested_creation_time_never_outranks_the_time_around_it(name):
    meter = {"watts": 40, name: REGISTERED}
    for message, field, settings in [
        ({"ts": NOON, "meter": meter}, "meter.watts", {}),
        ({name: NOON, "meter": meter}, "meter.watts", {}),
        ({"time": LOCAL, "meter": meter}, "meter.watts", BERLIN),
        ({"meta": {"timestamp": NOON}, "meter": meter}, "meter.watts", {}),
        ({"data": {"ts": NOON, "meter": meter}}, "data.meter.watts", {}),
        ({"ts": NOON + 5, "meter": meter | {"time": LOCAL}}, "meter.watts", BERLIN),
        ({"ts": NOON, "meters": [meter | {"id": "a"}]}, "meters.0.watts", {}),
        ({"ts": NOON, "meters": [meter | {"id": "a"}, meter | {"id": "b"}]}, "meters.1.watts", {}),
        ({"time": NOON, "object": meter}, "object.watts", {"format": "chirpstack"}),
        ({"last_seen": NOON, "meter": meter}, "meter.watts", {"format": "zigbee2mqtt"}),
    ]:
        chosen = {"fields": {"power": field}}
        for further in {}, chosen, {"event": True}, chosen | {"event": True}:
            times = {time_s for _, time_s, _ in rows(message, **settings, **further)}
            assert times == {NOON}, (message, further)


def test_a_device_that_was_created_earlier_does_not_date_the_events_in_it():
    device = {"created_at": REGISTERED, "data": {"power": 40, "created_at": NOON}}
    for settings in {}, {"fields": {"power": "data.power"}}, {"topic": "birdhouse/pump/power"}:
        assert [time_s for _, time_s, _ in rows(device, **settings)] == [NOON]


def test_an_outranked_creation_time_changes_no_series():
    meter = {"watts": 40, "created_at": REGISTERED}
    assert rows({"ts": NOON, "meter": meter}) == [("meter.watts", NOON, 40)]
    assert rows({"ts": NOON, "feeds": [meter]}, time="ts") == [("feeds.watts", NOON, 40)]


def test_list_items_that_fields_choose_by_position_are_no_history():
    meters = [{"watts": 40, "created_at": REGISTERED}, {"watts": 7, "created_at": NOON - 86_400}]
    chosen = {"pump": "meters.0.watts", "fan": "meters.1.watts"}
    assert rows({"ts": NOON, "meters": meters}, fields=chosen) == [("pump", NOON, 40), ("fan", NOON, 7)]


@pytest.mark.parametrize("name", ["ts", "date", "created_at"])
def test_a_wrapped_creation_time_does_not_date_an_object_under_our_own_topic(name):
    message = {name: NOON, "data": {"power": 40, "created_at": REGISTERED}}
    assert rows(message, topic="birdhouse/pump/power")[0][1] == NOON


@pytest.mark.parametrize(
    "text",
    [
        "https://example.org/?a=1&b=2",
        "/update?a=1&b=2",
        "reset reason=4",
        "R&D room temp=21",
        "t=21.5 h=40",
        "mode=abc user=bob",
        "a=1&b=2\na=3&b=4",
        "mode=auto&fan=low",
    ],
)
def test_a_text_that_no_encoder_of_forms_writes_stays_a_text(text):
    assert rows(text.encode()) == [("shed", ARRIVAL, {"value": text})]


@pytest.mark.parametrize(
    "rest",
    ["password=tulip&debug", "password=tu=lip", "a*b=&password=tulip", "my password=tulip", "&key=tulip&"],
)
def test_every_form_of_the_url_standard_gives_its_numbers_and_no_credential(rest):
    for form in f"temperature=21.5&humidity=40&{rest}", f"?{rest}&temperature=21.5&humidity=40":
        numbers = {"temperature": 21.5, "humidity": 40}
        assert {kind: value for kind, _, value in rows(form.encode()) if value != MASKED} == numbers
        assert rows(form.encode(), kind="humidity") == [("humidity", ARRIVAL, 40)]
        for settings in {}, {"event": True}, {"topic": "birdhouse/shed/air"}:
            stored = str(rows(form.encode(), **settings))
            assert ("21.5" in stored, "***" in stored, "lip" in stored) == (True, True, False)


def test_names_in_a_form_may_have_spaces_and_stars():
    assert rows(b"air temp=21.5&rel hum=40") == [("air_temp", ARRIVAL, 21.5), ("rel_hum", ARRIVAL, 40)]
    assert rows(b"t*10=215", fields={"tenths": "t*10"}) == [("tenths", ARRIVAL, 215)]


@pytest.mark.parametrize(
    "text", ["key=blue", "pass=ok", "key=5", "row=2&seat=5", "state=open", "state=open&by=key", "a=1&a=2"]
)
def test_a_body_without_a_value_for_the_named_kind_is_a_text(text):
    assert rows(text.encode(), kind="state") == [("state", ARRIVAL, {"value": text})]


def test_a_form_gives_the_text_of_the_named_kind():
    assert rows(b"state=open&rssi=-60", kind="state") == [("state", ARRIVAL, {"value": "open"})]


def test_a_lone_field_that_is_named_like_a_credential_is_the_text_of_a_named_event():
    assert rows(b"key=blue", kind="press", event=True) == [("press", ARRIVAL, {"value": "key=blue"})]


def test_several_fields_with_a_credential_are_never_a_text():
    assert rows(b"state=open&password=tulip", kind="state") == [("state", ARRIVAL, {"value": "open"})]
    for form in b"row=2&password=tulip", b"password=tu=lip&debug":
        with pytest.raises(Malformed, match="no field value") as refusal:
            rows(form, kind="state")
        assert "lip" not in str(refusal.value)
