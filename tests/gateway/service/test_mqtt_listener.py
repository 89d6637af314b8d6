"""The MQTT port of a real service, with mosquitto and its clients."""

import asyncio
import os
import signal
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from edge.mqtt.client_packets import packet, string
from gateway.service.mqtt_listener import Listener, ListenerBinding
from tests.gateway.service.mqtt_clients import command, publish, stored
from tests.gateway.service.served import free_port, served
from tests.waiting import PATIENCE_S, until
from underlay.security.access import Access
from underlay.security.credentials import Credentials
from underlay.security.tls import Identity

pytestmark = pytest.mark.needs("mosquitto")
PING, PONG = b"\xc0\0", b"\xd0\0"


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    """Its folder's path is too long for a Unix socket."""
    with served(tmp_path_factory.mktemp("mqtt") / ("long name " * 12).strip()) as running:
        yield running


def login(service, role):
    token = (service.folder / f"tokens/{role}.token").read_text().strip()
    return "--cafile", service.folder / "ca.pem", "-u", "anybody", "-P", token


@contextmanager
def connected(service, client_id):
    with socket.create_connection(("127.0.0.1", service.port("mqtt")), PATIENCE_S) as client:
        client.sendall(packet(0x10, b"\0\4MQTT\4\0\0\0" + string(client_id)))
        assert client.recv(4)[::3] == b"\x20\0"
        yield client


@pytest.mark.parametrize("version", ["mqttv31", "mqttv311", "mqttv5"])
@pytest.mark.parametrize("qos", "12")
def test_an_acknowledged_reading_is_in_the_store(service, version, qos):
    options = "-V", version, "-q", qos, "-i", "same", "--will-topic", "gone", *login(service, "ingest")
    for _ in range(2):
        done = publish(service.port("mqtt"), f"birdhouse/{version}-{qos}/level", "-m", "7", *options)
        assert (done.returncode, done.stderr) == (0, "")
    assert stored(service, f"{version}-{qos}/level") == [7, 7]


def test_a_burst_with_qos_0_is_stored_in_order_after_its_sender_has_left(service):
    lines = "".join(f"{n}\n" for n in range(900))
    publish(
        service.port("mqtt"), "birdhouse/burst/n", "-q", "0", "-l", *login(service, "ingest"), lines=lines
    )
    until(lambda: stored(service, "burst/n") == list(range(900)), 0.1)


def test_the_owner_publishes_a_real_sensors_message_without_a_token(service):
    publish(service.port("mqtt"), "zigbee2mqtt/porch", "-m", '{"temperature": 21.5}')
    assert len(stored(service, "porch/temperature")) == 1


def test_an_unreadable_message_becomes_a_dead_letter(service):
    assert publish(service.port("mqtt"), "birdhouse/odd/level", "-m", "warm").returncode == 0
    assert b"birdhouse/odd/level" in service.request("/api/v1/dead-letters")


@pytest.mark.parametrize("version", ["mqttv311", "mqttv5"])
def test_a_wrong_token_and_the_read_token_cannot_publish(service, version):
    for options in ((*login(service, "read")[:-1], "wrong"), login(service, "read")):
        assert publish(service.port("mqtt"), "birdhouse/no/level", "-m", "1", "-V", version, *options).stderr
    assert stored(service, "no/level") == []


def test_only_the_read_token_receives_messages(service):
    port = service.port("mqtt")
    publish(port, "notes/door", "-r", "-m", "open", *login(service, "ingest"))

    def received(role, wait_s):
        argv = command("mosquitto_sub", port, "notes/#", "-C", "1", "-W", wait_s, *login(service, role))
        return subprocess.run(argv, capture_output=True, check=False).stdout

    assert (received("read", "60"), received("ingest", "1")) == (b"open\n", b"")


def test_another_role_cannot_take_over_a_session(service):
    with connected(service, b"mine") as client:
        done = publish(service.port("mqtt"), "x", "-n", "-i", "mine", *login(service, "ingest"))
        client.sendall(PING)
        assert (done.returncode, client.recv(2)) == (0, PONG)


@pytest.mark.parametrize(
    "data", [b"\x32\1\0", b"\x36\5\0\1a\0\1", b"\x30\3\0\1\xff", b"\x30\xff\xff\xff\x7f"]
)
def test_a_malformed_or_oversized_message_ends_the_connection(service, data):
    with connected(service, b"broken") as client:
        client.sendall(data)
        assert client.recv(1) == b""
    assert "Traceback" not in service.said()


def test_the_acknowledgement_waits_for_the_majority_and_a_resend_is_stored_once(service):
    body = string(b"birdhouse/held/level") + b"\0\1" + b"3"
    majority = [service.pid("store2"), service.pid("store3")]
    try:
        for pid in majority:
            os.kill(pid, signal.SIGSTOP)
        with connected(service, b"held") as client:
            client.sendall(packet(0x32, body))
            for _ in range(50):
                client.sendall(PING)
                assert client.recv(2) == PONG
        with connected(service, b"held") as client:
            client.sendall(packet(0x3A, body) + PING)
            assert client.recv(2) == PONG
            os.kill(majority[0], signal.SIGCONT)
            assert client.recv(4) == b"\x40\2\0\1"
    finally:
        for pid in majority:
            os.kill(pid, signal.SIGCONT)
    assert stored(service, "held/level") == [3]


def test_mosquitto_has_no_port_and_is_restarted(service):
    pid = service.pid("mosquitto")
    tcp = {f"socket:[{line.split()[9]}]" for line in Path("/proc/net/tcp").read_text().splitlines()}
    assert tcp.isdisjoint(Path(os.path.realpath(each)).name for each in Path(f"/proc/{pid}/fd").iterdir())
    os.kill(pid, signal.SIGKILL)
    service.until("mosquitto is running again")
    assert publish(service.port("mqtt"), "birdhouse/again/level", "-m", "1").returncode == 0


def test_a_client_other_than_the_owner_needs_a_token(service, tmp_path, monkeypatch):
    monkeypatch.setattr("underlay.hosting.secure_listener.from_owner", lambda peer, own: False)
    identity = Identity(*(service.folder / name for name in ("ca.pem", "host.pem", "host.key")))
    config = Listener("127.0.0.1", free_port(), Access(Credentials.load(service.folder / "tokens"), identity))

    async def attempt():
        binding = ListenerBinding(config, print)
        await binding.start(Mock(folder=tmp_path))
        try:
            return await asyncio.to_thread(publish, config.port, "x", "-n", "-q", "0", "-u", "admin")
        finally:
            await binding.close()

    assert "not authorised" in asyncio.run(attempt()).stderr
