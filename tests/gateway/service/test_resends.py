"""A real service tells a state that returns from a retry, over HTTP and MQTT and beside imports."""

import json
import os
import signal
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import count

import paho.mqtt.client as mqtt
import pytest

from birdhouse import import_files, undo_import
from tests.gateway.service.served import served
from tests.launcher import invoke
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.integration, pytest.mark.linux, pytest.mark.needs("mosquitto")]

TIME_S = 1_748_736_000
DEVICES = (f"cellar{number}" for number in count())


@pytest.fixture(scope="module", params=[(), ("--pack",)], ids=["loose", "packed"])
def service(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("resends") / "data"
    with served(folder, "--replicas", "1", *request.param) as running:
        yield running


class Sensor:
    """A device of its own, whose clock stands still."""

    def __init__(self, service, folder):
        self.service, self.name, self._folder = service, next(DEVICES), folder
        self.topic = f"birdhouse/{self.name}/leak"

    def post(self, *values):
        for value in values:
            self.service.patiently(f"/api/v1/topics/{self.topic}", body(value))

    def load(self, *values, replace=False):
        file = self._folder / "card.csv"
        file.write_text("time,device,leak\n" + "".join(f"{TIME_S},{self.name},{value}\n" for value in values))
        return import_files(file, self.service.folder, replace=replace)

    def stored(self):
        lines = self.service.patiently(f"/api/v1/devices/{self.name}/leak/observations?format=ndjson")
        payloads = (json.loads(line)["payload"] for line in lines.splitlines())
        return sorted(payload["value"] if isinstance(payload, dict) else payload for payload in payloads)

    @contextmanager
    def connected(self):
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, reconnect_on_failure=False)
        client.username_pw_set("sensor", self.service.token("ingest"))
        client.connect("127.0.0.1", self.service.port("mqtt"))
        client.loop_start()
        try:
            until(client.is_connected)
            yield client
        finally:
            client.disconnect()
            client.loop_stop()

    def publish(self, *values):
        """Publish without waiting in between."""
        with self.connected() as client:
            for sent in [client.publish(self.topic, body(value), qos=1) for value in values]:
                sent.wait_for_publish(PATIENCE_S)
                assert sent.is_published()


def body(value):
    return json.dumps({"time": TIME_S, "value": value}).encode()


def spooled(service):
    """How many readings wait for the store, once the gateway has handled all that reached it before."""
    answers = [service.patiently("/api/v1/routes") for _ in range(3)]
    return sum(route["waiting"] for route in json.loads(answers[-1]))


@contextmanager
def stalled_store(service):
    store = service.pid("store1")
    os.kill(store, signal.SIGSTOP)
    try:
        yield
        spooled(service)
    finally:
        os.kill(store, signal.SIGCONT)


@pytest.fixture
def sensor(service, tmp_path):
    return Sensor(service, tmp_path)


def test_requests_that_were_given_up_are_retried(sensor):
    headers = sensor.service.bearer("ingest")
    with stalled_store(sensor.service):
        for value in (1, 0):
            with closing(HTTPConnection("127.0.0.1", sensor.service.port("http"))) as connection:
                connection.request("POST", f"/api/v1/topics/{sensor.topic}", body(value), headers)
                spooled(sensor.service)
    until(lambda: not spooled(sensor.service))
    sensor.post(1, 0)
    assert sensor.stored() == [0, 1]
    sensor.post(1)
    assert sensor.stored() == [0, 1, 1]


def test_a_state_returns_within_an_mqtt_session_and_in_the_next(sensor):
    sensor.publish(1, 0, 1)
    sensor.publish(0)
    assert sensor.stored() == [0, 0, 1, 1]


def test_a_new_mqtt_session_resends_what_was_not_acknowledged(sensor):
    with stalled_store(sensor.service), sensor.connected() as client:
        for value in (1, 0):
            client.publish(sensor.topic, body(value), qos=1)
        until(lambda: not client.want_write())
    sensor.publish(1, 0)
    assert sensor.stored() == [0, 1]


def test_measurements_that_are_published_again_count_once(sensor):
    sensor.publish(*(5, 6, 7, 8) * 2)
    sensor.post(8, 6)
    assert sensor.stored() == [5, 6, 7, 8]


@pytest.mark.parametrize("values", [(1, 0, 1), (0, 1, 0, 1, 0)])
def test_an_import_has_the_states_that_came_live(sensor, values):
    sensor.post(*values[:3])
    assert sensor.load(*values).new == len(values) - 3
    assert sensor.load(*values).new == 0
    assert sensor.stored() == sorted(values)


@pytest.mark.parametrize("values", [(0,), (1, 0), (1, 0, 1)])
def test_a_correction_replaces_the_states_that_returned(sensor, values):
    sensor.post(1, 0, 1)
    assert sensor.load(*values, replace=True).replaced == 3 - len(values)
    assert sensor.stored() == sorted(values)


@pytest.mark.parametrize(("values", "hours"), [((1, 0), 0), ((0, 1), 4), ((0, 1, 0), 0), ((1, 0, 1), 4)])
def test_the_last_state_of_a_second_holds_in_a_job(sensor, values, hours):
    sensor.post(*values)
    later = json.dumps({"time": TIME_S + 4 * 3600, "value": 0}).encode()
    sensor.service.patiently(f"/api/v1/topics/{sensor.topic}", later)
    settings = (
        f"--set={setting}" for setting in (f"device={sensor.name}", "kind=leak", "window=1d", "how=time_on")
    )
    result = invoke(
        ["job", "run", "resample", *settings, "--dir", sensor.service.folder, "--format", "jsonl"]
    )
    assert json.loads(result.stdout)["value"] == pytest.approx(hours, abs=1e-6), result.output


def test_live_states_repeat_an_import_and_outlast_its_undo(sensor):
    imported = sensor.load(1, 0, 1)
    sensor.post(1, 0, 1)
    assert sensor.stored() == [0, 1, 1]
    assert undo_import(imported.id, sensor.service.folder) == 0
    sensor.post(0)
    assert sensor.stored() == [0, 0, 1, 1]
