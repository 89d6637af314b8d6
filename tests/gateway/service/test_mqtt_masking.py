"""On the MQTT port, the read token gets every message but no credential. The administrator gets both."""

import json
import subprocess

import pytest

from tests.gateway.service.mqtt_clients import command, picture, publish_to
from tests.gateway.service.served import served
from tests.waiting import PATIENCE_S

pytestmark = pytest.mark.needs("mosquitto")


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("masking")) as running:
        yield running


def retained(service, role, topic, *options):
    argv = command(
        "mosquitto_sub", service.port("mqtt"), topic, "-C", "1", "-N", *service.login(role), *options
    )
    return subprocess.run(argv, capture_output=True, timeout=PATIENCE_S, check=True).stdout


@pytest.mark.parametrize("version", ["mqttv311", "mqttv5"])
@pytest.mark.parametrize(
    ("topic", "sent", "masked"),
    [
        (
            "zigbee2mqtt/keypad",
            '{"action":"disarm","action_code":"735102"}',
            '{"action":"disarm","action_code":"***"}',
        ),
        ("shed/sensor/api_key/state", "tulip", "***"),
        ("cmnd/shed/Password1", "tulip", "***"),
        ("notes/cam", "rtsp://admin:tulip@cam/h264", "rtsp://admin:***@cam/h264"),
        ("notes/test", '{"pass": "FAIL",  "spin_code": 1200}', '{"pass": "FAIL",  "spin_code": 1200}'),
    ],
)
def test_only_the_read_token_gets_the_mask(service, version, topic, sent, masked):
    publish_to(service, topic, "-r", "-m", sent)
    assert retained(service, "read", topic, "-V", version).decode() == masked
    assert retained(service, "admin", topic, "-V", version).decode() == sent


def test_a_last_will_is_masked(service):
    will = "--will-topic", "notes/will", "--will-retain", "--will-payload", '{"token":"tulip"}'
    argv = command("mosquitto_sub", service.port("mqtt"), "notes/ready", *service.login(), *will)
    publish_to(service, "notes/ready", "-r", "-m", "1")
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as client:
        client.stdout.readline()
        client.kill()
    assert retained(service, "read", "notes/will") == b'{"token":"***"}'


def test_a_user_property_is_masked_and_the_others_stay(service):
    properties = [
        ("message-expiry-interval", "3600"),
        ("content-type", "text/plain"),
        ("user-property", "password", "tulip"),
        ("user-property", "room", "shed"),
    ]
    options = [word for words in properties for word in ("-D", "publish", *words)]
    publish_to(service, "notes/properties", "-r", "-m", "open", "-V", "5", *options)
    identified = "-D", "subscribe", "subscription-identifier", "300"
    received = retained(service, "read", "notes/properties", "-V", "5", "-F", "%C %S %P %p", *identified)
    assert received.split() == [b"text/plain", b"300", b"password:***", b"room:shed", b"open"]


def test_long_messages_arrive_whole(service, tmp_path):
    long_json = json.dumps({"note": "x" * 200_000, "token": "tulip"}, separators=(",", ":")).encode()
    for body in picture(300_000), long_json:
        (tmp_path / "body").write_bytes(body)
        publish_to(service, "notes/long", "-r", "-f", tmp_path / "body")
        assert retained(service, "read", "notes/long") == body.replace(b"tulip", b"***")
