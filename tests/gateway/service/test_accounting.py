"""A real service accounts for each message, and says which device is broken."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from contextlib import suppress

import pytest

from tests.gateway.service.coap_client import coap
from tests.gateway.service.mqtt_clients import command, publish_to
from tests.gateway.service.served import served
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.integration, pytest.mark.needs("mosquitto")]

TOPICS = "/api/v1/topics/"


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    folder = tmp_path_factory.mktemp("accounting") / "data"
    with served(folder), (folder / "cluster.toml").open("a") as settings:
        settings.write('\n[[gateway.source]]\ntopic = "+/events/rpc"\n')
    with served(folder) as running:
        yield running


def post(service, topic, body, token=None):
    """Return the status."""
    token = token or (service.folder / "tokens/admin.token").read_text().strip()
    request = urllib.request.Request(service.url + TOPICS + topic, body, {"Authorization": f"Bearer {token}"})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.status
    except urllib.request.HTTPError as error:
        with error:
            return error.code


def send(service, topic, message, *options):
    assert publish_to(service, topic, "-m", message, *options).returncode == 0


def devices(service):
    return {device["name"]: device for device in json.loads(service.request("/api/v1/devices"))}


def letters(service, topic):
    return [each for each in json.loads(service.request("/api/v1/dead-letters")) if each["topic"] == topic]


@pytest.mark.parametrize(
    ("topic", "body", "status", "device", "message"),
    [
        (
            "birdhouse/cut/level",
            b'{"api_key":"tulip","value":21.',
            400,
            "cut",
            '{"api_key":"***","value":21.',
        ),
        ("birdhouse/empty/level", b"", 400, "empty", ""),
        ("birdhouse/unit/level?unit=C", b"21", 400, "unit", "21"),
        ("birdhouse/lost", b"21", 404, "lost", "21"),
        ("birdhouse/negative/level", b'{"sequence":-1,"payload":21}', 200, "negative", "21"),
    ],
)
def test_an_http_refusal_names_its_device(service, topic, body, status, device, message):
    assert post(service, topic, body) == status
    listed = devices(service)[device]
    assert (listed["state"], listed["problems"][0]["message"]) == ("refused", message)
    shown = until(
        lambda: [
            each
            for each in json.loads(service.request("/api/v1/state"))["dead_letters"]
            if each["device"] == device
        ]
    )
    assert [each["message"] for each in shown] == [message]


def test_a_token_answers_for_what_it_sends_under_another_name(service):
    token = json.loads(service.request("/api/v1/device-tokens/stray", b""))["token"]
    assert post(service, "birdhouse/victim/level", b"1") == 200
    assert [post(service, "birdhouse/victim/level", body, token) for body in (b"{", b"2")] == [400, 403]
    listed = devices(service)
    assert (listed["victim"]["state"], listed["stray"]["state"]) == ("working", "refused")
    assert "cannot write as 'victim'" in listed["stray"]["reason"]


def test_an_oversized_mqtt_message_names_its_device(service, tmp_path):
    (tmp_path / "large").write_bytes(bytes(30 * 2**20))
    with suppress(subprocess.TimeoutExpired):
        publish_to(service, "birdhouse/camera/photograph", "-f", tmp_path / "large")
    assert "the limit is" in until(lambda: devices(service).get("camera"))["reason"]


def test_a_failed_sensor_sends_no_value_until_it_recovers(service):
    seen = []
    for message in ("18.5", "nan", "18.6"):
        send(service, "esp/sensor/temperature/state", message)
        device = devices(service)["esp"]
        seen.append((device["state"], [problem["message"] for problem in device["problems"]]))
    assert seen == [("working", []), ("no-value", ["nan"]), ("working", [])]


def test_a_message_without_a_reading_is_a_dead_letter_and_a_fault_until_readings_come(service):
    topic, idle = "zigbee2mqtt/remote", '{"action":null,"battery":null}'
    send(service, topic, idle)
    (verdict,) = json.loads(service.request(TOPICS + topic, idle.encode()))["verdicts"]
    assert (verdict["outcome"], devices(service)["remote"]["state"]) == ("dead-letter", "no-value")
    assert [each["door"] for each in letters(service, topic)] == ["http", "mqtt"]
    send(service, topic, '{"action":"single","battery":90}')
    send(service, topic, idle)
    assert devices(service)["remote"]["state"] == "working"


def test_a_failed_sensor_of_tasmota_is_named_beside_a_working_meter(service):
    seen = []
    for temperature in (21.4, None, 21.5):
        message = {"AM2301": {"Temperature": temperature}, "ENERGY": {"Power": 12, "ExportActive": None}}
        send(service, "tele/dht/SENSOR", json.dumps(message | {"TempUnit": "C"}))
        seen.append([devices(service)[name]["state"] for name in ("dht", "dht.AM2301")])
    assert seen == [["working", "working"], ["working", "no-value"], ["working", "working"]]


@pytest.mark.parametrize("protocol", ["mqtt", "http", "coap"])
def test_null_after_a_number_is_a_failed_reading_under_a_source_of_ones_own(service, protocol):
    name, seen = f"shelly-{protocol}", []
    for celsius, alarm in ((None, "hot"), (21.4, None), (None, None), (21.5, None)):
        body = json.dumps({"probe": {"id": 100, "tC": celsius}, "alarm": alarm, "error": None})
        if protocol == "mqtt":
            send(service, f"{name}/events/rpc", body)
        elif protocol == "http":
            assert post(service, f"{name}/events/rpc", body.encode()) == 200
        else:
            token = (service.folder / "tokens/ingest.token").read_text().strip()
            assert coap(service, token, f"topics/{name}/events/rpc", body.encode()) == "2.04"
        device = devices(service)[name]
        seen.append(
            (device["state"], [(each["kind"], each["message"] == body) for each in device["problems"]])
        )
    assert seen == [("working", []), ("working", []), ("no-value", [("probe.tc", True)]), ("working", [])]


@pytest.mark.parametrize(
    ("name", "levels", "state"),
    [
        ("mended", {1: 5, 2: None, 3: 6}, "working"),
        ("backlog", {3: 5, 2: None}, "working"),
        ("broken", {1: 5, 2: None}, "no-value"),
    ],
)
def test_only_the_newest_null_counts(service, name, levels, state):
    batch = [{"time": 1_748_779_200 + second, "level": level, "volts": 3} for second, level in levels.items()]
    assert post(service, f"{name}/events/rpc", json.dumps(batch).encode()) == 200
    assert devices(service)[name]["state"] == state


def test_the_null_that_follows_an_action_of_zigbee2mqtt_is_no_fault(service):
    for duration in (1200, None):
        send(service, "zigbee2mqtt/dimmer", json.dumps({"action_duration": duration, "battery": 90}))
    assert devices(service)["dimmer"]["state"] == "working"


@pytest.mark.parametrize("session", [("-V", "mqttv311"), ("-V", "mqttv5", "-x", "600")], ids=["3", "5"])
def test_an_unknown_topic_is_a_dead_letter_unless_somebody_subscribes(service, session):
    topic = f"garden/{session[1]}"
    subscribe = command("mosquitto_sub", service.port("mqtt"), topic, "-i", topic, *service.login(), "-E")
    subprocess.run(subscribe, check=True, timeout=PATIENCE_S)
    send(service, topic, "its subscriber has left")
    subprocess.run([*subscribe, "-c", *session], check=True, timeout=PATIENCE_S)
    send(service, topic, "for a sleeping subscriber")
    assert [each["message"] for each in letters(service, topic)] == ["its subscriber has left"]


def test_ordinary_status_messages_do_not_make_a_device_look_broken(service):
    readings = {
        "node/sensor/rssi/state": "-60",
        "birdhouse/node/rain": '{"interval":60,"mm":0.2}',
        "zigbee2mqtt/door": '{"contact":true,"battery":90,"action":null}',
        "zigbee2mqtt/door/battery": "90",
    }
    for_others = {
        "zigbee2mqtt/bridge/state": '{"state":"online"}',
        "zigbee2mqtt/door/availability": '{"state":"online"}',
        "zigbee2mqtt/door/set": '{"state":"ON"}',
        "homeassistant/sensor/node/rssi/config": '{"name":"RSSI"}',
        "tasmota/discovery/A4CF12/config": '{"ip":"10.0.0.9"}',
        "birdhouse/node/command/led": "on",
    }
    unknown = {"node/status": "online", "tele/node/LWT": "Online", "shellyplus1-a8/online": "true"}
    before = devices(service).keys()
    for topic, message in (readings | for_others | unknown).items():
        send(service, topic, message)
    new = {name: device["state"] for name, device in devices(service).items() if name not in before}
    assert new == {"node": "working", "door": "working"}
    assert [topic for topic in for_others | unknown if letters(service, topic)] == list(unknown)
