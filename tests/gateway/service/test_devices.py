"""`birdhouse device` with a real service, and what a device's token can do on HTTP, CoAP and Redis."""

import json
import re
import shlex
import subprocess
from contextlib import suppress

import cbor2
import httpx
import pytest

from edge.observation import Observation, ObservationId
from gateway.cluster.folder import ensure_local
from gateway.cluster.text import with_value
from gateway.service.ports import chosen_ports
from tests.gateway.service.coap_client import coap
from tests.gateway.service.served import served
from tests.launcher import invoke
from tests.ports import free_port
from tests.underlay.security.ports import PATIENCE_S, connect, read_to_end

pytestmark = pytest.mark.integration

JPEG = b"\xff\xd8\xff\xe0picture\xff\xd9"
FORM = b'--x\r\nContent-Disposition: form-data; name="f"; filename="a.jpg"\r\n\r\n' + JPEG + b"\r\n--x--\r\n"
CONTENT_FORMATS = {"json": 50, "msgpack": 42, "senml+json": 110, "senml+cbor": 112}


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    folder = tmp_path_factory.mktemp("devices") / "data"
    ensure_local(folder, replicas=1, **chosen_ports(free_port(), {}))
    file = folder / "cluster.toml"
    text = with_value(file.read_text(), "ingest", "shared_token", False)
    file.write_text(
        text + '[[gateway.source]]\nformat = "zigbee2mqtt"\n[[gateway.source]]\nformat = "tasmota"\n'
    )
    with served(folder) as service:
        yield service


@pytest.fixture(scope="module")
def token(service):
    return add(service, "own")["token"]


def device(service, *words, code=0):
    result = invoke(["device", *words, "--dir", str(service.folder)])
    assert result.exit_code == code, (result.output, result.exception)
    return result.output


def add(service, name):
    return json.loads(device(service, "add", name, "--json"))


def post(service, token, path, body, media_type="text/plain"):
    headers = {"Authorization": f"Bearer {token}", "Content-Type": media_type}
    url = f"{service.url}/api/v1/{path}"
    return httpx.post(
        url, content=body, headers=headers, timeout=PATIENCE_S, trust_env=False, verify=False
    ).status_code


def messages(name):
    """Each way to name a device, as path, body and format."""
    batch = [
        {"device": device, "sequence": 1, "kind": "level", "t_event": 1, "payload": 1}
        for device in ("own", name)
    ]
    pack = json.dumps([{"bn": f"{name}/", "n": "level", "v": 1}]).encode()
    return [
        ("observations", json.dumps(batch).encode(), "json"),
        ("observations", Observation(ObservationId(name, 2), "level", 1.0, 1.0, b"\1").encode(), "msgpack"),
        ("observations", pack, "senml+json"),
        ("observations", cbor2.dumps([{-2: f"{name}/", 0: "level", 2: 1}]), "senml+cbor"),
        (f"topics/birdhouse/{name}/level", b"1", "json"),
        (f"topics/birdhouse/{name}/photograph", JPEG, "json"),
        (f"topics/zigbee2mqtt/{name}", b'{"battery": 87}', "json"),
        (f"topics/tele/{name}/SENSOR", b'{"AM2301": {"Humidity": 40}}', "json"),
    ]


@pytest.mark.parametrize(("name", "status", "code"), [("own", 200, "2.04"), ("owner", 403, "4.03")])
def test_a_token_writes_only_as_its_device(service, token, name, status, code):
    for path, body, form in messages(name):
        assert post(service, token, path, body, f"application/{form}") == status, body
        assert coap(service, token, path, body, CONTENT_FORMATS[form]) == code, body
    path = f"topics/birdhouse/{name}/photograph"
    assert post(service, token, path, FORM, "multipart/form-data; boundary=x") == status
    assert post(service, token, f"{path}?captured_at=1700000000", JPEG) == status
    assert "owner" not in [device["name"] for device in json.loads(service.request("/api/v1/devices"))]
    senders = {letter["device"] for letter in json.loads(service.request("/api/v1/dead-letters"))}
    assert senders == ({"own"} if status == 403 else set())


def test_redis_refuses_the_token_and_no_file_has_it(service, token):
    with connect(service.port("redis")) as client:
        client.sendall(f"AUTH {token}\r\n".encode())
        assert client.recv(100).startswith(b"-WRONGPASS")
    for file in service.folder.rglob("*"):
        with suppress(FileNotFoundError):  # The running service renames and deletes files.
            assert not file.is_file() or token.encode() not in file.read_bytes()


def test_the_shared_token_is_off(service):
    shared = (service.folder / "tokens/ingest.token").read_text().strip()
    assert post(service, shared, "topics/birdhouse/any/level", b"1") == 401
    assert coap(service, shared, "topics/birdhouse/any/level", b"1") == "4.01"


@pytest.mark.needs("curl")
def test_the_printed_command_works(service):
    assert b"kept" in subprocess.check_output(
        [*shlex.split(add(service, "shed")["command"]), "--noproxy", "*"]
    )


def test_a_revocation_ends_an_upload_and_shows_in_the_list(service):
    token, path = add(service, "pond")["token"], "topics/zigbee2mqtt/pond"
    assert "pond active - -" in " ".join(device(service, "list").split())
    assert post(service, token, path, b'{"battery": 64}') == 200
    with connect(service.port("http")) as upload:
        headers = f"Host: x\r\nAuthorization: Bearer {token}\r\nContent-Length: 9\r\nExpect: 100-continue"
        upload.sendall(f"POST /api/v1/{path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        assert b"100 Continue" in upload.recv(100)
        device(service, "revoke", "pond")
        assert read_to_end(upload) == b""
    assert (post(service, token, path, b"{}"), coap(service, token, path, b"{}")) == (401, "4.01")
    assert re.search(r"pond +revoked +0:\S+ ago +64 %", device(service, "list"))


@pytest.mark.parametrize("words", ["add own", "add own.left", "add a/b", "revoke nobody"])
def test_a_wrong_name_is_an_input_error(service, token, words):
    device(service, *words.split(), code=2)
