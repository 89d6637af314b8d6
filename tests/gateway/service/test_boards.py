"""A real service, with the TLS libraries and the messages of small boards."""

import asyncio
import json
import socket
import ssl
import subprocess
import time
from base64 import b64decode
from pathlib import Path

import pytest

from edge.mqtt.client_packets import packet, string
from gateway.cluster.folder import identity_in
from tests.gateway.observations.formats.exif_pictures import taken_at
from tests.gateway.service.mqtt_clients import picture, publish_to, stored
from tests.gateway.service.served import served
from tests.needs import skip_or_fail
from tests.underlay.security.authorities import issued
from tests.waiting import PATIENCE_S
from underlay.hosting.secure_listener import SecureListener
from underlay.security.access import Access
from underlay.security.credentials import Credentials

pytestmark = pytest.mark.needs("mosquitto")
NOT_TRUSTED = b"error 62"
HANDSHAKE_FAILURE = b"error 296"
"""BearSSL adds 256 to an alert that it has received."""


def run(*argv, sent=None):
    return subprocess.run(argv, input=sent, stdout=subprocess.PIPE, timeout=PATIENCE_S, check=True).stdout


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("boards") / "data", "--replicas", "1") as running:
        yield running


@pytest.fixture(scope="module")
def exchange(service):
    if not all(Path("/usr/include", name).exists() for name in ("bearssl.h", "mbedtls")):
        skip_or_fail("libbearssl-dev and libmbedtls-dev")
    program, ca = service.folder.with_name("client"), service.folder.with_name("ca.der")
    source = Path(__file__).with_name("board_client.c")
    run("gcc", source, "-o", program, "-lbearssl", "-lmbedtls", "-lmbedx509", "-lmbedcrypto")
    ca.write_bytes(ssl.PEM_cert_to_DER_cert((service.folder / "ca.pem").read_text()))

    def send(library, port, request=b"?", name="127.0.0.1"):
        return run(program, library, str(port), ca, name, sent=request)

    return send


@pytest.mark.parametrize("library", ["bearssl", "mbedtls"])
def test_a_board_connects_by_address(service, exchange, library):
    head = f"POST /api/v1/topics/birdhouse/{library}/bird HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 5"
    token = service.token("ingest")
    head += f"\r\nAuthorization: Bearer {token}"
    assert exchange(library, service.port("http"), f"{head}\r\n\r\nrobin".encode()).startswith(
        b"HTTP/1.1 200"
    )
    assert stored(service, f"{library}/bird") == [{"value": "robin"}]
    login = string(b"board") + string(token.encode())
    connect = packet(0x10, b"\0\4MQTT\4\xc2\0\0" + string(library.encode()) + login)
    assert exchange(library, service.port("mqtt"), connect) == b"\x20\2\0\0"


class Greeter(asyncio.Protocol):
    def connection_made(self, transport):
        transport.write(b"hello")


def test_an_address_as_the_server_name_gets_the_clusters_certificate(service, exchange, tmp_path):
    own = issued(tmp_path, "browsers")
    access = Access(Credentials({}), identity_in(service.folder), (own.certificate, own.key))

    async def connect():
        listening = socket.create_server(("127.0.0.1", 0))
        listener = SecureListener(listening, access, lambda _: Greeter())
        port = listening.getsockname()[1]
        assert await asyncio.to_thread(exchange, "bearssl", port) == b"hello"
        assert await asyncio.to_thread(exchange, "bearssl", port, name="localhost") == NOT_TRUSTED
        listener.close()
        await listener.wait_closed()

    asyncio.run(connect())


@pytest.mark.parametrize("protocol", ["http", "mqtt"])
def test_a_failed_handshake_gets_an_alert_and_is_logged_once(service, exchange, protocol):
    port = service.port(protocol)
    line = f"port {port}: TLS handshake with 127.0.0.1 failed: "
    for _ in range(3):
        assert exchange("bearssl-rsa", port) == HANDSHAKE_FAILURE
    for library in ("bearssl", "mbedtls"):
        assert exchange(library, port, name="127.0.0.2").startswith(b"error")
    service.until(line + "the client closed the connection")
    service.until(line + "SSLV3_ALERT_BAD_CERTIFICATE")
    assert service.said().count(line + "NO_SHARED_CIPHER") == 1


@pytest.mark.parametrize(
    ("entity", "message", "kind", "value"),
    [
        ("sensor/temperature", "21.5", "temperature", 21.5),
        ("sensor/bird", "robin", "bird", {"value": "robin"}),
        ("binary_sensor/bird", "ON", "binary_bird", True),
        ("switch/lamp", "OFF", "switch_lamp", False),
    ],
)
def test_esphome_needs_no_source(service, entity, message, kind, value):
    assert publish_to(service, f"porch/{entity}/state", "-r", "-m", message).returncode == 0
    assert stored(service, f"porch/{kind}") == [value]


@pytest.mark.needs("curl")
@pytest.mark.parametrize("origin", ["exif", "query", "field"])
def test_two_pictures_of_one_second_are_each_stored_once(service, origin):
    time_s = int(time.time()) - 86_400
    url = f"{service.url}/api/v1/topics/birdhouse/{origin}/photograph"
    header, *options = {
        "exif": (taken_at(time.strftime("%Y:%m:%d %H:%M:%S", time.gmtime(time_s)), "+00:00"), url),
        "query": (b"", f"{url}?captured_at={time_s}"),
        "field": (b"", url, "-F", f"captured_at={time_s}"),
    }[origin]
    pictures = [header + picture(size_bytes) for size_bytes in (200_000, 200_001)]
    for jpeg in pictures * 2:
        run(
            "curl",
            "-sSf",
            "--noproxy",
            "*",
            "-u",
            f"cam:{service.token()}",
            "-F",
            "image=@-",
            *options,
            sent=jpeg,
        )
    rows = json.loads(service.patiently(f"/api/v1/devices/{origin}/photograph/observations"))["observations"]
    assert [row["t_event"] for row in rows] == [time_s, time_s]
    assert sorted(b64decode(row["payload"]) for row in rows) == sorted(pictures)
