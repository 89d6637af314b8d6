"""Devices' tokens on the MQTT port of a real service, with paho in the part of their firmware."""

import json
import os
import signal
import subprocess
from contextlib import contextmanager

import paho.mqtt.client as paho
import pytest

from gateway.ingest.mqtt.topics import DeviceTopics
from gateway.observations.formats.source import Source
from tests.gateway.service.mqtt_clients import publish, stored
from tests.gateway.service.served import served
from tests.launcher import BIRDHOUSE
from tests.waiting import until

pytestmark = pytest.mark.needs("mosquitto")


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("mqtt") / "data") as running:
        yield running


def add(service, device):
    return json.loads(service.patiently(f"/api/v1/device-tokens/{device}", b""))["token"]


class Board(paho.Client):
    """All boards have the same client identifier."""

    def __init__(self):
        super().__init__(paho.CallbackAPIVersion.VERSION2, "same", clean_session=False)
        self.topics = []
        self.on_message = lambda client, _, message: client.topics.append(message.topic)

    def wait(self, condition):
        def step():
            assert self.loop(0.05) == paho.MQTT_ERR_SUCCESS
            return condition()

        until(step)

    def say(self, topic, payload="1"):
        self.wait(self.publish(topic, payload, qos=1, retain=True).is_published)

    def heard_before(self, marker):
        """The topics that arrive until the echo of a new message."""
        self.publish(marker, qos=1)
        self.wait(lambda: marker in self.topics)
        topics, self.topics = self.topics, []
        return sorted(topics[: topics.index(marker)])


@contextmanager
def connected(service, token, *, will=None):
    board = Board()
    board.username_pw_set("admin", token)
    if will:
        board.will_set(will, "offline", qos=1, retain=True)
    board.connect("127.0.0.1", service.port("mqtt"))
    try:
        board.wait(board.is_connected)
        yield board
    finally:
        board.disconnect()


def test_stock_firmware_stays_connected_and_reaches_only_its_own_topics(service):
    with (
        connected(service, service.token()) as owner,
        connected(service, add(service, "plug"), will="tele/plug/LWT") as tasmota,
        connected(service, add(service, "porch"), will="porch/status") as esphome,
    ):
        tasmota.subscribe([("cmnd/plug/#", 1), ("cmnd/tasmotas/#", 1), ("cmnd/DVES_0A0B0C_fb/#", 1)])
        tasmota.say("tasmota/discovery/0A0B0C/config", "{}")
        tasmota.say("tele/plug/SENSOR", '{"AM2301": {"Humidity": 40}}')
        tasmota.say("porch/switch/lamp/command")
        esphome.say("homeassistant/sensor/porch/level/config", "{}")
        esphome.say("porch/sensor/level/state", "7")
        for topic in ("cmnd/plug/POWER", "cmnd/tasmotas/POWER", "birdhouse/porch/command/snap"):
            owner.say(topic)
        esphome.subscribe([("#", 1), ("$SYS/#", 1)])
        owner.subscribe([("homeassistant/#", 1), ("tasmota/#", 1), ("tele/#", 1)])

        assert tasmota.heard_before("cmnd/plug/end") == ["cmnd/plug/POWER"]
        assert esphome.heard_before("porch/end") == [
            "birdhouse/porch/command/snap",
            "porch/sensor/level/state",
        ]
        assert owner.heard_before("tele/end") == ["tele/plug/SENSOR"]
    assert (len(stored(service, "plug.AM2301/humidity")), stored(service, "porch/level")) == (1, [7])
    assert stored(service, "porch/command") == []
    letters = json.loads(service.request("/api/v1/dead-letters"))
    commands = [(letter["device"], letter["topic"]) for letter in letters if "command" in letter["topic"]]
    assert commands == [("plug", "porch/switch/lamp/command")]  # It was acknowledged, and reached nobody.


def test_a_device_named_like_a_role_writes_only_as_itself(service):
    token = add(service, "admin")
    for version in ("mqttv311", "mqttv5"):
        options = "-V", version, "-u", "x", "-P", token, "-m", "1"
        assert publish(service.port("mqtt"), "birdhouse/admin/level", *options).returncode == 0
        assert publish(service.port("mqtt"), "birdhouse/other/level", *options).returncode != 0
    assert (stored(service, "admin/level"), stored(service, "other/level")) == ([1, 1], [])


def test_revocation_closes_the_connection_and_a_foreign_will_is_dropped(service):
    token = add(service, "stolen")
    with connected(service, token, will="cmnd/door/POWER") as board:
        subprocess.run([*BIRDHOUSE, "device", "revoke", "stolen", "--dir", service.folder], check=True)
        until(lambda: board.loop(0.05) != paho.MQTT_ERR_SUCCESS)
    assert "bad user name" in publish(service.port("mqtt"), "stolen/x", "-n", "-u", "x", "-P", token).stderr
    with connected(service, add(service, "door")) as door:
        door.subscribe("#", 1)
        assert door.heard_before("door/end") == []


def test_a_command_waits_for_a_sleeping_device_after_mosquittos_restart(service):
    token = add(service, "sleeper")
    with connected(service, token) as board:
        board.subscribe("#", 1)
        board.heard_before("sleeper/awake")
    os.kill(service.pid("mosquitto"), signal.SIGTERM)
    service.until("mosquitto is running again")
    with connected(service, add(service, "newcomer")):  # This reloads the access list.
        publish(service.port("mqtt"), "birdhouse/sleeper/command/snap", "-n", *service.login())
    with connected(service, token) as board:
        assert "birdhouse/sleeper/command/snap" in board.heard_before("sleeper/end")


@pytest.mark.parametrize(
    ("source", "device", "filters"),
    [
        (Source("garden/+/air"), "bed", "garden/bed/air bed/#"),
        (Source("garden/+/air"), "garden", "garden/garden/air"),
        (Source("garden/+/+", device="{2}.{1}"), "bed", "garden/+/bed bed/#"),
        (Source("garden/+", device="{id}"), "bed", "bed/#"),
        (Source("garden/+", device="pond"), "bed", "bed/#"),
        (Source("bed/air", device="bed"), "bed", "bed/#"),
        (Source("tele/a/SENSOR", device="bed"), "bed", "tele/a/+ stat/a/+ cmnd/a/+ bed/#"),
        (Source(format="the-things-network"), "bed", "v3/+/devices/bed/up bed/#"),
        (Source("+/+/air"), "birdhouse", ""),
        (Source("birdhouse/pond/+", repeats="drop"), "bed", "bed/#"),
    ],
)
def test_a_device_gets_only_its_part_of_a_source(source, device, filters):
    assert DeviceTopics([source]).filters(device) == (f"birdhouse/{device}/#", *filters.split())
