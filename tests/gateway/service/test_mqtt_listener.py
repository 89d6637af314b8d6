"""The MQTT port of a real service, with mosquitto and its clients."""

import asyncio
import os
import re
import signal
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from edge.mqtt.client_packets import packet, string
from edge.mqtt.mosquitto import find_mosquitto
from gateway.ingest.mqtt.listener import Listener, ListenerBinding
from tests.gateway.service.mqtt_clients import command, picture, publish, publish_to, stored, stored_pictures
from tests.gateway.service.served import served
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until
from underlay.security.access import Access
from underlay.security.credentials import Credentials
from underlay.security.tls import Identity

pytestmark = pytest.mark.needs("mosquitto")
PING, PONG = b"\xc0\0", b"\xd0\0"
USER_AND_PASSWORD = 0xC0


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    """Its folder's path is too long for a Unix socket."""
    with served(tmp_path_factory.mktemp("mqtt") / ("long name " * 12).strip()) as running:
        yield running


def login(service, role):
    return "--cafile", service.folder / "ca.pem", *service.login(role)


def connect_packet(service, client_id, *, version=4, clean=False, keepalive_s=0):
    session_expiry = b"\5\x11\0\0\1\0" if version == 5 else b""
    settings = bytes((version, USER_AND_PASSWORD | clean << 1, 0, keepalive_s)) + session_expiry
    credentials = string(b"anybody") + string(service.token().encode())
    return packet(0x10, b"\0\4MQTT" + settings + string(client_id) + credentials)


def dial(service):
    return socket.create_connection(("127.0.0.1", service.port("mqtt")), PATIENCE_S)


def reply(client):
    """The next short packet that is not a ping's response, or nothing at the connection's end."""
    while (header := client.recv(2)) == PONG:
        pass
    return header and header + client.recv(header[1])


@contextmanager
def connected(service, client_id, **settings):
    with dial(service) as client:
        client.sendall(connect_packet(service, client_id, **settings))
        assert reply(client)[:4:3] == b"\x20\0"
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


def test_a_real_sensors_message_is_stored(service):
    publish_to(service, "zigbee2mqtt/porch", "-m", '{"temperature": 21.5}')
    assert len(stored(service, "porch/temperature")) == 1


def test_an_unreadable_message_becomes_a_dead_letter(service):
    assert publish_to(service, "birdhouse/odd/level", "-m", "{broken").returncode == 0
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


def test_a_malformed_topic_is_a_dead_letter(service):
    assert publish_to(service, "birdhouse/cam1/sensor/level", "-m", "1").returncode == 0
    assert b"birdhouse/cam1/sensor/level" in service.request("/api/v1/dead-letters")


def test_a_large_photograph_and_its_retry_are_stored_once(service, tmp_path):
    (tmp_path / "a.jpg").write_bytes(picture(4_300_000))
    for _ in range(2):
        assert publish_to(service, "birdhouse/big/photograph", "-f", tmp_path / "a.jpg").stderr == ""
    assert stored_pictures(service, "big/photograph") == [picture(4_300_000)]


def test_an_upload_outlasts_its_keepalive_and_blocks_nobody(service):
    data = packet(0x32, string(b"birdhouse/slow/photograph") + b"\0\1" + picture(200_000))
    with connected(service, b"slow", keepalive_s=3) as client:
        client.sendall(data[:100_000])
        with connected(service, b"silent", keepalive_s=3) as silent, connected(service, b"fast") as fast:
            fast.sendall(data.replace(b"/slow/", b"/fast/"))
            assert reply(fast) == b"\x40\2\0\1"
            assert silent.recv(1) == b""
        assert client.recv(2) == PONG
        client.sendall(data[100_000:])
        assert reply(client) == b"\x40\2\0\1"
    assert stored_pictures(service, "slow/photograph") == [picture(200_000)]


@pytest.mark.parametrize(
    ("version", "size_bytes", "failure"),
    [(4, 2**24 + 1, b""), (5, 23_000_000, b"\xe0\2\x95\0")],
)
def test_a_photograph_above_the_limit_is_refused_and_logged(service, version, size_bytes, failure):
    properties = b"\0" if version == 5 else b""
    reading = packet(0x32, string(b"birdhouse/huge/level") + b"\0\1" + properties + b"1")
    huge = packet(0x32, string(b"birdhouse/huge/photograph") + b"\0\2" + properties + picture(size_bytes))
    with connected(service, b"%d" % size_bytes, version=version) as client:
        client.sendall(reading + huge)
        assert (reply(client)[2:4], reply(client)) == (b"\0\1", failure)
    until(lambda: re.search(f"'{size_bytes}' is disconnected: .* the limit is 16777216", service.said()))
    assert stored(service, "huge/photograph") == []


def test_mosquitto_pub_reports_an_oversized_photograph(service, tmp_path):
    (tmp_path / "a.jpg").write_bytes(bytes(23_000_000))
    options = "-V", "mqttv5", "-f", tmp_path / "a.jpg"
    assert publish_to(service, "birdhouse/huge/photograph", *options).returncode


def test_an_assigned_client_id_resumes_its_session(service):
    with dial(service) as client:
        client.sendall(connect_packet(service, b"", version=5, clean=True))
        assigned = re.search(rb"auto-[\w-]+", reply(client))[0]
    with dial(service) as client:
        client.sendall(connect_packet(service, assigned, version=5))
        assert reply(client)[2:4] == b"\1\0"


@pytest.mark.parametrize("version", ["mqttv311", "mqttv50"])
def test_a_bridges_live_readings_count_and_its_replays_do_not(service, tmp_path, version):
    port = free_port()
    (tmp_path / "conf").write_text(
        f"user root\nlistener {port} 127.0.0.1\nallow_anonymous true\npersistence true\n"
        f"connection {version}\naddress 127.0.0.1:{service.port('mqtt')}\ntopic # out 1\n"
        f"bridge_protocol_version {version}\nremote_username bridge\nremote_password {service.token()}\n"
    )

    def is_up():
        argv = command("mosquitto_sub", port, "$SYS/broker/connection/+/state", "-C", "1")
        return subprocess.run(argv, capture_output=True, timeout=PATIENCE_S, check=False).stdout == b"1\n"

    def flush(start):
        """The bridge sends the last of these only when all before them are acknowledged."""
        publish(port, f"birdhouse/{version}/flush{start}", "-l", lines="0\n" * 30)
        until(lambda: len(stored(service, f"{version}/flush{start}")) == 30)

    for start in range(2):
        with subprocess.Popen([find_mosquitto(), "-c", "conf"], cwd=tmp_path) as bridge:
            try:
                until(is_up)
                publish(port, f"birdhouse/{version}/level", "-r", "-l", lines="7\n7\n")
                flush(start)
            finally:
                bridge.terminate()
    assert stored(service, f"{version}/level") == [7] * 4


def test_mosquitto_has_no_port_and_is_restarted(service):
    pid = service.pid("mosquitto")
    tcp = {f"socket:[{line.split()[9]}]" for line in Path("/proc/net/tcp").read_text().splitlines()}
    assert tcp.isdisjoint(
        Path(os.path.realpath(descriptor)).name for descriptor in Path(f"/proc/{pid}/fd").iterdir()
    )
    os.kill(pid, signal.SIGKILL)
    service.until("mosquitto is running again")
    assert publish_to(service, "birdhouse/again/level", "-m", "1").returncode == 0


def against_port(service, folder, client):
    """Return `client(port)`, for a port in this process that has no gateway behind it."""
    identity = Identity(*(service.folder / name for name in ("ca.pem", "host.pem", "host.key")))
    config = Listener("127.0.0.1", free_port(), Access(Credentials.load(service.folder / "tokens"), identity))

    async def attempt():
        binding = ListenerBinding(config, print)
        await binding.start(Mock(folder=folder))
        try:
            return await asyncio.to_thread(client, config.port)
        finally:
            await binding.close()

    return asyncio.run(attempt())


def test_a_stall_within_a_small_packet_times_out_and_idleness_does_not(service, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.ingest.mqtt.relay.STALL_S", 0.01, raising=False)

    def stall(port):
        listener = Mock(port=lambda _: port, token=service.token)
        with connected(listener, b"idle") as idle:
            for beginning in (b"\x32", b"\x32\x80", b"\x32\x10\0\1a"):
                with connected(listener, b"stalled") as client:
                    client.sendall(beginning)
                    assert client.recv(1) == b""
            idle.sendall(PING)
            assert idle.recv(2) == PONG

    against_port(service, tmp_path, stall)
