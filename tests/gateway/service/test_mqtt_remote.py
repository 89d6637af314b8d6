"""A real service that reads a real mosquitto, which requires TLS, a certificate and a password."""

import asyncio
import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest.mock import Mock

import paho.mqtt.client as paho
import pytest
from msgspec.structs import replace

from edge.mqtt.messages import Connect
from edge.mqtt.remote import RemoteBinding
from gateway.cluster.folder import ensure_local
from gateway.ingest.mqtt.endpoint import find_mosquitto, remote_broker
from gateway.service.ports import chosen_ports
from tests.gateway.service.mqtt_clients import dead_letters, picture, publish, stored, stored_pictures
from tests.gateway.service.served import Served, served
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until, until_async
from underlay.errors import InputError
from underlay.security.certificates import Authority
from underlay.security.tls import Identity

pytestmark = pytest.mark.needs("mosquitto")
SECRET = "swordfish"


@pytest.fixture
def broker(tmp_path):
    authority = Authority(tmp_path / "authority.pem", tmp_path / "authority.key")
    authority.create()
    own = Identity(tmp_path / "ca.pem", tmp_path / "own.pem", tmp_path / "own.key")
    authority.issue(own, "broker", ["127.0.0.1"])
    (tmp_path / "password").write_text(f"{SECRET}\n")
    subprocess.run(["mosquitto_passwd", "-c", "-b", tmp_path / "users", "ann", SECRET], check=True)
    port = free_port()
    (tmp_path / "conf").write_text(
        f"listener {port} 127.0.0.1\nuser root\npassword_file users\n"
        "cafile ca.pem\ncertfile own.pem\nkeyfile own.key\nrequire_certificate true\nmax_queued_messages 0\n"
    )
    files = {
        "password_file": tmp_path / "password",
        "ca": own.ca,
        "certificate": own.certificate,
        "key": own.key,
    }
    remote = remote_broker(f"mqtts://ann@127.0.0.1:{port}", **files)
    with subprocess.Popen([find_mosquitto(), "-c", "conf"], cwd=tmp_path) as process:
        try:
            until(lambda: send(remote, "ready", "-n").returncode == 0)
            yield remote
        finally:
            process.kill()


def send(broker, topic, *options, lines=None):
    login = (
        "--cafile",
        broker.ca,
        "--cert",
        broker.certificate,
        "--key",
        broker.key,
        "-u",
        "ann",
        "-P",
        SECRET,
    )
    return publish(broker.port, topic, *login, *options, lines=lines)


def options_of(broker):
    return (
        *("--mqtt", f"mqtts://ann@127.0.0.1:{broker.port}", "--mqtt-password-file", broker.password_file),
        *("--mqtt-ca", broker.ca, "--mqtt-cert", broker.certificate, "--mqtt-key", broker.key),
    )


def test_each_reading_is_stored_once_although_the_gateway_is_killed(broker, tmp_path):
    send(broker, "birdhouse/stale/level", "-r", "-m", "1")
    send(broker, "birdhouse/dated/level", "-r", "-m", '{"value": 2, "time": 1700000000}')
    with served(tmp_path / "data", *options_of(broker)) as service:
        service.until("subscribed")
        send(broker, "tele/plug/SENSOR", "-q", "0", "-m", '{"ENERGY": {"Power": 40}}')
        until(lambda: b"plug" in service.request("/api/v1/devices"))
        gateway = service.pid("store1-gateway")
        os.kill(gateway, signal.SIGSTOP)
        send(broker, "birdhouse/pond/n", "-l", lines="".join(f"{n}\n" for n in range(800)))
        os.kill(gateway, signal.SIGCONT)
        until(lambda: stored(service, "pond/n"))
        os.kill(gateway, signal.SIGKILL)
        send(broker, "birdhouse/pond/n", "-m", "800")
        until(lambda: len(set(stored(service, "pond/n"))) == 801, 0.1)
        assert sorted(stored(service, "pond/n")) == list(range(801))
        assert (len(stored(service, "stale/level")), len(stored(service, "dated/level"))) == (0, 1)
        assert SECRET not in service.said()


def add_sources(folder, settings, *topics):
    tables = "".join(f'\n[[gateway.source]]\ntopic = "{topic}"\ndevice = "bed"\n' for topic in topics)
    (folder / "cluster.toml").write_text(settings + tables)


@contextmanager
def publishing(broker, topic):
    """Send the value 1 every 10 ms. Yields a list with an entry for each message."""
    client = paho.Client(paho.CallbackAPIVersion.VERSION2)
    client.tls_set_context(broker.context())
    client.username_pw_set("ann", SECRET)
    client.connect("127.0.0.1", broker.port)
    sent, stopped = [], threading.Event()

    def run():
        while not stopped.wait(0.01):
            sent.append(client.publish(topic, "1", qos=1))
            while not sent[-1].is_published():
                assert client.loop() == paho.MQTT_ERR_SUCCESS

    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield sent
        finally:
            stopped.set()
            running.result()
            client.disconnect()


def test_a_change_of_sources_loses_and_repeats_nothing(broker, tmp_path):
    folder = tmp_path / "data"
    ensure_local(folder, **chosen_ports(free_port(), {}))
    settings = (folder / "cluster.toml").read_text()
    add_sources(folder, settings, "garden/+/air", "garden/bed/+", "shed/+")
    with served(folder, *options_of(broker)) as service:
        service.until("subscribed")
        flush(broker, service, "before")
    send(broker, "shed/door", "-m", "queued")
    add_sources(folder, settings, "+/+/air", "garden/+/+")
    with Served(folder, *options_of(broker)) as service:
        service.until("connecting")
        with publishing(broker, "garden/bed/air") as sent:
            service.until("subscribed")
            flush(broker, service, "during")
        send(broker, "shed/door", "-m", "unsubscribed")
        send(broker, "garden/bed/air", "-m", "2")
        until(lambda: 2 in stored(service, "bed/air"), 0.1)
        assert len(stored(service, "bed/air")) == len(sent) + 1
        assert dead_letters(service, 1) == [("shed/door", b"queued")]


def flush(broker, service, kind):
    send(broker, f"birdhouse/bed/{kind}", "-m", "0")
    until(lambda: stored(service, f"bed/{kind}"), 0.1)


def test_no_large_or_misaddressed_message_vanishes(broker, tmp_path):
    with served(limited_folder(tmp_path / "data", 100_000), *options_of(broker)) as service:
        service.until("subscribed")
        for payload in (bytes(90_000_000), picture(4_300_000), picture(100_000), picture(100_000)):
            (tmp_path / "a.jpg").write_bytes(payload)
            send(broker, "birdhouse/bed/photograph", "-f", tmp_path / "a.jpg")
        send(broker, "birdhouse/bed/sensor/level", "-m", "1")
        letters = dead_letters(service, 3)
        assert [data for _, data in letters] == [b"", picture(4_300_000), b"1"]
        flush(broker, service, "end")
        assert until(lambda: stored_pictures(service, "bed/photograph"), 0.1) == [picture(100_000)]
        service.until("refused and not kept: a message has 90000000 bytes")


def limited_folder(folder, payload_bytes):
    ensure_local(folder, **chosen_ports(free_port(), {}))
    with (folder / "cluster.toml").open("a") as settings:
        settings.write(f"\n[ingest]\npayload_bytes = {payload_bytes}\n")
    return folder


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"user": "bob"}, "refused the login: Not authorized"),
        ({"ca": None}, "its certificate was rejected"),
        ({"host": "localhost"}, "Hostname mismatch"),
        ({"certificate": None}, "--mqtt-cert"),
        ({"tls": False}, "mqtts://"),
    ],
)
def test_a_failed_connection_is_explained(broker, change, words):
    async def problem():
        binding, host = RemoteBinding(replace(broker, **change)), Mock()
        await binding.start(host)
        binding.send("node", Connect("broker", "id", False, 60, 0, PATIENCE_S))
        call = await until_async(lambda: host.deliver.call_args)
        await binding.close()
        return call.args[1].problem

    assert words in asyncio.run(problem())


@pytest.mark.parametrize(
    ("url", "file", "words"),
    [
        (f"mqtt://ann:{SECRET}@host", "", "--mqtt-password-file"),
        (f"mqtt://ann:{SECRET}/@host", "", "expected mqtt://"),
        ("host:1883", "", "expected mqtt://"),
        ("mqtt://a..b", "", "expected mqtt://"),
        ("mqtt://host", "ca", "use mqtts://"),
        ("mqtt://host", "password_file", "needs a user"),
        ("mqtt://ann@host", "password_file", "cannot be read"),
        ("mqtts://host", "key", "needs --mqtt-cert"),
        ("mqtts://host", "certificate", "cannot load"),
    ],
)
def test_bad_options_are_refused_without_showing_a_password(tmp_path, url, file, words):
    with pytest.raises(InputError, match=words) as caught:
        remote_broker(url, **({file: tmp_path / "missing"} if file else {}))
    assert SECRET not in str(caught.value)
