"""Every port of a service needs a token, even through a relay that the service's owner runs."""

import json
import socket

import aiocoap
import httpx
import paho.mqtt.client as paho
import pytest

from tests.gateway.dashboard.stand_in import PHOTOGRAPH
from tests.gateway.service.administration import birdhouse
from tests.gateway.service.coap_client import coap
from tests.gateway.service.mqtt_clients import publish, stored
from tests.gateway.service.served import served
from tests.gateway.service.tcp_relay import tcp_relay
from tests.underlay.security.ports import IP, connect
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.integration, pytest.mark.linux, pytest.mark.needs("mosquitto")]


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("relayed") / "birdhouse-data") as running:
        yield running


def refused(service, protocol):
    """The name and the reason of each sender that the dashboard lists."""
    senders = json.loads(service.request("/api/v1/state"))["refused_senders"]
    return [(sender["name"], sender["reason"]) for sender in senders if sender["protocol"] == protocol]


def test_http(service):
    topic = "/api/v1/topics/birdhouse/http/level"
    with (
        tcp_relay(service.port("http")) as port,
        httpx.Client(base_url=f"http://{IP}:{port}", trust_env=False, timeout=PATIENCE_S) as visitor,
    ):
        refusals = [visitor.get(path) for path in ("/api/v1/access", "/api/v1/state", "/metrics")]
        refusals += [visitor.post("/api/v1/jobs", json={"name": "devices"}), visitor.post(topic, content="1")]
        for response in refusals:
            assert response.status_code == 401
            assert " tokens/" in response.text
            assert str(service.folder) not in response.text
        assert [visitor.get(path).json() for path in ("/healthz", "/readyz")] == [{"status": "ok"}] * 2
        until(lambda: refused(service, "http") == [(topic, "no token")])
        assert visitor.post(topic, content="2", headers=service.bearer("ingest")).is_success
    assert stored(service, "http/level") == [2]
    until(lambda: refused(service, "http") == [])


@pytest.mark.needs("mosquitto_pub")
def test_mqtt(service):
    message = "birdhouse/mqtt/level", "-i", "pond", "-m"
    with tcp_relay(service.port("mqtt")) as port:
        assert "not authorised" in publish(port, *message, "1", "-u", "admin").stderr
        until(lambda: refused(service, "mqtt") == [("pond", "no token")])
        assert publish(port, *message, "1", "-u", "admin", "-P", "guess").returncode
        until(lambda: refused(service, "mqtt") == [("pond", "wrong token")])
        publish(port, *message, "2", *service.login("ingest")).check_returncode()
    assert stored(service, "mqtt/level") == [2]
    until(lambda: refused(service, "mqtt") == [])


def test_an_mqtt_5_client_reads_where_the_token_is(service):
    reasons = []
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, "pond", protocol=paho.MQTTv5)
    client.on_connect = lambda *arguments: reasons.append(arguments[-1].ReasonString)
    client.connect(IP, service.port("mqtt"))
    with client.socket():
        until(lambda: (client.loop(0.05), reasons)[1])
    assert "tokens/ingest.token" in reasons[0]


@pytest.mark.parametrize("host", range(3))
def test_redis(service, host):
    with tcp_relay(service.port("redis") + host) as port, connect(port) as visitor:
        visitor.sendall(b"DBSIZE\r\n")
        assert visitor.recv(4096).startswith(b"-NOAUTH")
        visitor.sendall(f"AUTH {service.token('read')}\r\n".encode())
        assert visitor.recv(4096) == b"+OK\r\n"


def test_coap(service):
    """A relay's datagram is that of any other socket of the owner."""
    path = "topics/birdhouse/coap/level"
    request = aiocoap.Message(code=aiocoap.POST, uri_path=path.split("/"), payload=b"1")
    request.mtype, request.mid = aiocoap.NON, 1
    with socket.socket(type=socket.SOCK_DGRAM) as relay:
        relay.settimeout(PATIENCE_S)
        relay.connect((IP, service.port("coap")))
        relay.send(request.encode())
        assert aiocoap.Message.decode(relay.recv(1024)).code == aiocoap.UNAUTHORIZED
    until(lambda: refused(service, "coap") == [(f"/{path}", "no token")])
    assert coap(service, service.token("ingest"), path, b"2") == "2.04"
    assert stored(service, "coap/level") == [2]
    until(lambda: refused(service, "coap") == [])


@pytest.mark.parametrize("is_default", [True, False], ids=["the default folder", "--dir"])
def test_the_commands_read_the_token_from_the_folder(service, tmp_path, monkeypatch, is_default):
    monkeypatch.chdir(service.folder.parent if is_default else tmp_path)
    options = () if is_default else ("--dir", service.folder)
    device = "near" if is_default else "far"
    (tmp_path / "old.csv").write_text(f"time,device,temperature\n1750000000,{device},4\n")
    (tmp_path / "card").mkdir()
    (tmp_path / "card/bird.jpg").write_bytes(PHOTOGRAPH.read_bytes())
    for *command, expected in [
        ("device", "add", device, "birdhouse_"),
        ("import", tmp_path / "old.csv", "1 reading"),
        ("imports", "list", "old.csv"),
        ("send", tmp_path / "card", "--device", device, "1"),
        ("export", tmp_path / "saved", "saved 1 photograph"),
        ("kv", "status", "store1"),
        ("delete", device, "--yes", "deleted"),
    ]:
        assert expected in birdhouse(*command, *options)
