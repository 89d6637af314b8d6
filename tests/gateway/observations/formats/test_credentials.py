"""Every format masks a credential unless it is asked to keep it, and ordinary values stay."""

import json
from base64 import b64encode
from random import Random
from urllib.parse import urlencode

import cbor2
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.observation import Observation, ObservationId
from gateway.delivery.reading_values import main_value
from gateway.ingest.cbor import cbor_to_json
from gateway.observations.formats.decoder import JSON, MSGPACK, SENML_CBOR, SENML_JSON, Decoder
from gateway.observations.formats.redaction import with_hidden_credentials
from gateway.observations.formats.source import ESPHOME, READY_MADE, Source
from gateway.observations.readings import decode_reading
from tests.gateway.observations.formats.decoding import NOON

SECRET, PIN = "tulip4711", 47114711
CREDENTIALS = [
    {"token": SECRET},
    {"API-Key": "tulip"},
    {"password": PIN},
    {"pin_code": "4711"},
    {"action_code": "4711"},
    {"wifiPass": "tulip"},
    {"user": "me", "pass": "tulip"},
    {"master_pin": "4711"},
    {"APIKEY": "tulip"},
    {"AppSKey": "tulip"},
    {"Password1": "tulip"},
    {"wifi_password_5g": "tulip"},
    {"psk": "tulip"},
    {"auth": "Bearer tulip"},
    {"stream": "rtsp://admin:tulip@cam.example/h264"},
    {"stream": "rtsp://me@example.org:a/tulip@cam:554"},
    {"snapshot": "http://cam/jpg?size=2&password=tulip"},
    {"headers": {"Authorization": "Basic tulip"}},
    {"wifi": {"networks": [{"rssi": -60, "password": SECRET}]}},
    {"credentials": {"user": "tulip", "codes": [PIN, [SECRET]]}},
    {"token": {"id": SECRET, "value": "tulip"}},
    {"auth": [SECRET]},
    {"wifi_ap": {"ssid": "x", "key": "tulipgarden"}},
]
ORDINARY = [
    {"key": "blue"},
    {"key": "KEY_VOLUMEUP"},
    {"key": "button_12"},
    {"key": 1234},
    {"key": "A1234"},
    {"appid": "garden"},
    {"pass": True},
    {"pass": 3},
    {"pass": 1200},
    {"pass": 87.5},
    {"pass": "FAIL"},
    {"note": "lot=7&pass=FAIL"},
    {"key": "9f86d081884c7d659a2feaa0c55ad"},
    {"transaction_code": "TX-1042"},
    {"extraction_code": "EX-77"},
    {"bypass_code": 3},
    {"spin_code": 1200},
    {"thread_key": "M8"},
    {"ms_per_token": 41},
    {"token_count": 41},
    {"pwd22": 1800},
    {"relay_pin": 4},
    {"page": "http://cam:8080/@me?size=2"},
    {"has_password": False},
    {"passengers": 12},
    {"low_pass": 1000},
    {"keyboard": "qwerty123"},
    {"note": "the token is lost"},
]
READERS = {
    "source": ("in/shed", {}),
    "event": ("in/shed", {"event": True}),
    "own topic": ("birdhouse/shed/level", {}),
    "Zigbee2MQTT": ("zigbee2mqtt/shed", {}),
    "Home Assistant": ("homeassistant/sensor/shed/state", {}),
}
in_each_reader = pytest.mark.parametrize(("topic", "settings"), READERS.values(), ids=READERS)


def decode(message, topic="in/shed", **settings):
    body = message if isinstance(message, bytes) else json.dumps(message).encode()
    return Decoder([Source("in/+", **settings), *READY_MADE]).by_topic(topic, body, NOON, NOON)


def contents(observations):
    return [(row.id.device, row.kind, decode_reading(row.kind, row.payload)) for row in observations]


def has_secret(kept):
    return "tulip" in str(kept) or "4711" in str(kept)


@in_each_reader
@pytest.mark.parametrize("fields", CREDENTIALS, ids=json.dumps)
def test_a_credential_is_masked_and_the_reading_is_stored(fields, topic, settings):
    message = fields | {"level": 21.5}
    batch = [message | {"time": NOON - age_s} for age_s in (60, 120)]
    for body in message, batch, cbor_to_json(cbor2.dumps(message), topic):
        stored = contents(decode(body, topic, **settings))
        assert "21.5" in str(stored)
        assert "***" in str(stored)
        assert not has_secret(stored)


@pytest.mark.parametrize("fields", CREDENTIALS, ids=json.dumps)
def test_platforms_and_whole_observations_follow_the_rule(fields):
    message = fields | {"level": 21.5}
    document = json.dumps({"device": "shed", "sequence": 1, "kind": "level", "payload": message}).encode()
    payload = msgspec.msgpack.encode(message)
    in_base64 = json.dumps(json.loads(document) | {"payload": b64encode(payload).decode()}).encode()
    in_msgpack = Observation(ObservationId("shed", 1), "level", NOON, NOON, payload).encode()
    for observations in (
        Decoder().by_media_type(JSON, in_base64, NOON, NOON),
        Decoder().by_media_type(MSGPACK, in_msgpack, NOON, NOON),
        decode({"Probe": message}, "tele/shed/SENSOR"),
        decode({"uplink_message": {"decoded_payload": message}}, "v3/app/devices/shed/up"),
        decode({"object": message}, "application/1/device/shed/event/up"),
        decode(document, "birdhouse/shed/level"),
        Decoder().by_media_type(JSON, document, NOON, NOON),
    ):
        assert "21.5" in str(contents(observations))
        assert not has_secret(contents(observations))


@pytest.mark.parametrize("fields", ORDINARY, ids=json.dumps)
def test_an_ordinary_value_stays(fields):
    message = fields | {"level": 21.5}
    assert contents(decode(message, event=True)) == [("shed", "event", message)]
    assert contents(decode(message, "birdhouse/shed/level")) == [("shed", "level", message)]
    assert {row.kind for row in decode(message)} == set(message)
    in_json = json.dumps(message).encode()
    for body in in_json, in_json[:-1], urlencode({"data": in_json}).encode(), cbor2.dumps(message):
        assert with_hidden_credentials(body) == body


@pytest.mark.parametrize(
    ("settings", "stored"),
    [
        ({"fields": {"card": "token"}}, ("shed", "card", {"value": "t1"})),
        ({"fields": {"card": "auth.token.1"}}, ("shed", "card", {"value": "t3"})),
        ({"fields": {"card": "token"}, "event": True}, ("shed", "event", {"card": "t1"})),
        ({"kind": "token"}, ("shed", "token", {"value": "t1"})),
        (
            {"kind": "token", "event": True},
            ("shed", "token", {"level": 3, "token": "***", "auth.token.0": "***", "auth.token.1": "***"}),
        ),
        ({"device": "{token}", "kind": "level"}, ("t1", "level", 3)),
    ],
)
def test_a_source_stores_only_the_credential_that_it_names(settings, stored):
    message = {"token": "t1", "auth": {"token": ["t2", "t3"]}, "level": 3}
    assert contents(decode(message, **settings)) == [stored]


def test_the_kind_of_an_own_topic_names_its_field():
    stored = contents(decode({"Token": 7, "password": SECRET}, "birdhouse/shed/token"))
    assert stored == [("shed", "token", {"Token": 7, "password": "***"})]


@pytest.mark.parametrize(
    "topic",
    [
        "homeassistant/input_text/wifi_password/state",
        "shed/sensor/api_key/state",
        "birdhouse/shed/token",
        "in/masterPin",
    ],
)
@pytest.mark.parametrize(
    "body", [b"tulip", b"4711", b'"tulip"', b"tulip=", b"a=4711&b=2", b'{"value": 4711}']
)
def test_a_topic_names_its_bare_value(topic, body):
    observations = Decoder([Source("in/+"), *READY_MADE, *ESPHOME]).by_topic(topic, body, NOON, NOON)
    assert [value for _, _, value in contents(observations)] == [{"value": "***"}]
    assert with_hidden_credentials(body, topic) in (b"***", b'{"value":"***"}')


@pytest.mark.parametrize(
    ("topic", "body"),
    [
        ("birdhouse/secret/state", b"open"),
        ("zigbee2mqtt/token", b'{"battery": 97}'),
        ("shed/sensor/ms_per_token/state", b"41"),
        ("shed/binary_sensor/wrong_password/state", b"ON"),
    ],
)
def test_a_topic_masks_nothing_else(topic, body):
    observations = Decoder([*READY_MADE, *ESPHOME]).by_topic(topic, body, NOON, NOON)
    assert len(observations) == 1
    assert "***" not in str(contents(observations))
    assert with_hidden_credentials(body, topic) == body


def test_a_source_keeps_a_bare_value_by_naming_its_kind():
    assert contents(decode(b"t1", "in/token", device="door", kind="token")) == [
        ("door", "token", {"value": "t1"})
    ]


@pytest.mark.parametrize(
    ("fields", "value"),
    [({"mm": 3}, 3), ({"state": "open"}, "open"), ({"battery": 97, "state": "open"}, "open")],
)
def test_a_mask_does_not_change_which_field_is_the_value(fields, value):
    for message in {"token": PIN} | fields, fields | {"token": SECRET}:
        (row,) = decode(message, "birdhouse/shed/rain")
        assert main_value(row.kind, row.payload).value == value


def test_a_mask_is_not_the_value_of_an_object():
    (row,) = decode({"token": SECRET}, "birdhouse/shed/rain")
    assert main_value(row.kind, row.payload).value is None


def test_a_credential_does_not_become_the_label_of_a_series():
    decoder = Decoder([Source("in/+", fields={"level": "level"})])
    for secret in "first", SECRET:
        body = json.dumps({"level": 3, "token": {"id": secret}}).encode()
        assert contents(decoder.by_topic("in/shed", body, NOON, NOON)) == [("shed", "level", 3)]


def test_a_senml_record_is_judged_by_its_name():
    records = [("token", SECRET), ("key", "blue")]
    in_json = json.dumps([{"n": f"shed/{name}", "vs": text} for name, text in records]).encode()
    in_cbor = cbor2.dumps([{0: f"shed/{name}", 3: text} for name, text in records])
    for media_type, body in (SENML_JSON, in_json), (SENML_CBOR, in_cbor):
        stored = contents(Decoder().by_media_type(media_type, body, NOON, NOON))
        assert stored == [("shed", "token", {"value": "***"}), ("shed", "key", {"value": "blue"})]
        assert not has_secret(with_hidden_credentials(body))
    assert [row.kind for row in decode(in_json, "birdhouse/shed/token")] == ["token", "key"]


@pytest.mark.parametrize("encode", [msgspec.json.encode, cbor2.dumps, msgspec.msgpack.encode])
@pytest.mark.parametrize("fields", CREDENTIALS, ids=json.dumps)
def test_a_dead_letter_has_no_credential_wherever_it_is_cut_off(fields, encode):
    body = encode({"level": 3} | fields | {"battery": 97})
    for length in range(len(body) + 1):
        assert not has_secret(with_hidden_credentials(body[:length]))
    assert b"level" in with_hidden_credentials(body)


@pytest.mark.parametrize(
    ("body", "kept"),
    [
        (b'{"token" : "a\\"b,c}", "level": 3,5}', b'{"token" : "***", "level": 3,5}'),
        (b"{'password': 'a,b', 'level': 3}", b"{'password': \"***\", 'level': 3}"),
        (b"{level: 3, api_key: abc}", b'{level: 3, api_key: "***"}'),
        (b'{"\\u0074oken":"abc","t":nan}', b'{"\\u0074oken":"***","t":nan}'),
        (b'\xef\xbb\xbf{"unit":"\xb0C","pwd":"\xe4"}', b'\xef\xbb\xbf{"unit":"\xb0C","pwd":"***"}'),
        (b'{"secret":{"a":["]}"]},"level":3', b'{"secret":"***","level":3'),
        (b'[{"vs":"a}b","n":"token"},{"n":"t","v":3}]', b'[{"vs":"***","n":"token"},{"n":"t","v":3}]'),
        (b'[{"bn":"shed/token"},{"vs":"abc"}]', b'[{"bn":"shed/token"},{"vs":"***"}]'),
        (b'{"kind":"token","payload":4711}', b'{"kind":"token","payload":"***"}'),
        (b'{"url":"rtsp:\\/\\/me:abc@cam",', b'{"url":"rtsp:\\/\\/me:***@cam",'),
        (b"user=bob password=abc", b"user=bob password=***"),
        (b"key=abc&field1=3,5", b"key=***&field1=3,5"),
        (b"data=%7B%22token%22%3A+%22abc%22%7D&t=3,5", b"data=%7B%22token%22%3A+%22***%22%7D&t=3,5"),
    ],
)
def test_a_dead_letter_keeps_all_but_the_credential(body, kept):
    assert with_hidden_credentials(body) == kept


@pytest.mark.parametrize(
    "body",
    [
        b"\xff\xd8 \x63key token",
        b"\x89PNG" + Random(1).randbytes(1_000_000),
        b"the token: is lost",
    ],
    ids=["a photograph", "random bytes", "a sentence"],
)
def test_other_dead_letters_stay_whole(body):
    assert with_hidden_credentials(body) == body


PIECES = [
    b"token",
    b"key",
    b'"n"',
    b"v",
    b"\\u",
    b"\x95",
    b"\xff",
    *(bytes([byte]) for byte in b"{}[]\"':,=&\\ 1"),
]


@given(st.lists(st.sampled_from(PIECES)).map(b"".join))
def test_any_input_can_be_searched(body):
    kept = with_hidden_credentials(body)
    assert kept == body or b"token" in body or b"key" in body


@pytest.mark.parametrize(
    ("body", "hidden"),
    [
        (b"rtsp://cam/user=admin_password=tulip_channel=1", b"rtsp://cam/user=admin_password=***"),
        (b'{"url":"rtsp://me:tu@#lip@cam/a"}', b'{"url":"rtsp://me:***@cam/a"}'),
        (b"password: tulip\nfps: 5", b'password: "***"\nfps: 5'),
        (
            b"mqtt:\n  user: me\n  password: tulip\n  port: 1",
            b'mqtt:\n  user: me\n  password: "***"\n  port: 1',
        ),
        (b"[C][wifi:443]:   Password: 'tulip'", b'[C][wifi:443]:   Password: "***"'),
        (b"tokens left: 5\nstatus: key found", b"tokens left: 5\nstatus: key found"),
    ],
)
def test_names_count_in_addresses_in_yaml_and_in_logs(body, hidden):
    assert with_hidden_credentials(body) == hidden
