"""Webhooks against a loopback server, and the metrics and example rules against promtool."""

from __future__ import annotations

import json
import re
import socket
import ssl
import subprocess
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import repeat
from pathlib import Path
from threading import Thread

import pytest

import birdhouse
from gateway.cluster.config import parse
from gateway.cluster.folder import ensure_local
from gateway.delivery.destinations import final_response
from gateway.delivery.destinations.webhook import Post
from gateway.delivery.destinations.webhook_binding import REDIRECTS_MAX, post, redirect_target
from gateway.service.ports import chosen_ports
from tests.gateway.service.served import served
from tests.ports import free_port
from tests.waiting import until
from underlay.errors import InputError

pytestmark = pytest.mark.integration

EXAMPLES = Path(__file__).parents[3] / "examples/prometheus"
SETTINGS = """
[ingest]
silent_after_s = 1
[[gateway.route]]
where = {{ celsius = {{ above = 30 }} }}
to = "phone"
on_change = true
[gateway.destination.phone]
type = "webhook"
url = "{url}"
report_silence = true
"""
CLUSTER = 'id = "x"\nstorage.replicas = 1\nhosts.pi.address = "127.0.0.1"\n'


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.status
        status, location = self.server.redirects.get(self.path.partition("?")[0], (status, "/other"))
        self.server.requests.append((self.path, self.headers["Authorization"]))
        if status == 200:
            self.server.texts.append(body["text"])
        with suppress(ConnectionError):  # The client has given up.
            for interim in self.server.interim:
                self.wfile.write(b"HTTP/1.1 %d Wait\r\nRetry-After: 9\r\n\r\n" % interim)
            self.wfile.write(f"HTTP/1.0 {status} {self.path}\r\nLocation: {location}\r\n\r\n".encode())


@contextmanager
def webhook(status, tls=None, interim=()):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.status, server.requests, server.texts = status, [], []
        server.interim, server.redirects = interim, {}
        scheme = "https" if tls else "http"
        server.url = f"{scheme}://me:SECRET@127.0.0.1:{server.server_port}/SECRET?key=SECRET"
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


def promtool(*arguments, given=b""):
    subprocess.run(["promtool", *arguments], cwd=EXAMPLES, input=given, check=True)


def complete_metrics(service):
    """The metrics, if they have all that the example rules use. Some wait for the host's report."""
    metrics = service.request("/metrics")
    names = re.findall(rb"birdhouse_\w+", (EXAMPLES / "rules.yml").read_bytes())
    return metrics if all(re.search(rb"\n%b\b" % name, metrics) for name in names) else None


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("alerts") / "data"
    ensure_local(folder, replicas=1, **chosen_ports(free_port(), {}))
    return folder


@pytest.mark.parametrize("interim", [(), (103,), (100, 102, 103, 199, 100)], ids=str)
@pytest.mark.parametrize(
    ("status", "outcome", "failure"),
    [
        (204, "written", None),
        (400, "refused", None),
        *((status, "again", "redirect") for status in (301, 302, 303)),
        *((status, "again", "error") for status in (404, 503, "junk")),
    ],
)
def test_the_final_status_decides_and_no_error_has_the_url(status, outcome, failure, interim):
    with webhook(status, interim=interim) as server:
        result = post(server.url, Post(1, "phone", b"{}"))
    assert server.requests == [("/SECRET?key=SECRET", "Basic bWU6U0VDUkVU")]
    assert (result.outcome, result.is_limited) == (outcome, False)
    assert outcome != "again" or result.failure == failure
    assert "SECRET" not in result.problem


@pytest.mark.parametrize("status", [307, 308])
def test_a_redirect_within_the_host_gets_the_same_message_and_credentials(status):
    with webhook(404) as old, webhook(200) as new:
        old.redirects = {
            "/SECRET": (status, "moved"),
            "/moved": (status, f"//127.0.0.1:{new.server_port}/a?b"),
        }
        result = post(old.url, Post(1, "phone", b'{"text": "hot"}'))
    assert (result.outcome, new.texts) == ("written", ["hot"])
    assert new.requests == [("/a?b", "Basic bWU6U0VDUkVU")]


@pytest.mark.parametrize(
    ("location", "requests"),
    [("/SECRET", 1 + REDIRECTS_MAX), ("http://localhost:{port}/SECRET2", 1), ("", 1)],
)
def test_a_redirect_that_loops_or_leaves_the_host_is_an_error_answer(location, requests):
    with webhook(200) as server:
        server.redirects = {"/SECRET": (307, location.format(port=server.server_port))}
        result = post(server.url, Post(1, "phone", b'{"text": "hot"}'))
    assert (result.outcome, result.failure, len(server.requests)) == ("again", "error", requests)
    assert "SECRET" not in result.problem


@pytest.mark.parametrize(
    ("url", "location", "target"),
    [
        ("http://a.test/hook", "hook/", "http://a.test/hook/"),
        ("http://a.test/hook", "https://A.test/hook", "https://A.test/hook"),
        ("https://a.test/hook", "http://a.test/hook", None),
        ("https://a.test/hook", "//www.a.test/hook", None),
        ("https://a.test/hook", "https://a.test@b.test/", None),
        ("https://a.test/hook", "ftp://a.test/", None),
        ("https://a.test/hook", "https://a.test:port/", None),
        ("https://a.test/hook", "https://[a.test/", None),
    ],
)
def test_where_a_redirect_leads(url, location, target):
    assert redirect_target(url, location) == target


@pytest.mark.parametrize("interim", [100, 102])
def test_endless_interim_answers_are_a_failed_attempt(interim, monkeypatch):
    monkeypatch.setattr(final_response, "ANSWER_S_MAX", 0.1)
    with webhook(200, interim=repeat(interim)) as server:
        result = post(server.url, Post(1, "phone", b"{}"))
    assert (result.outcome, result.failure) == ("again", "error")


def test_a_refused_connection_is_no_failure_of_the_message():
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        result = post(f"http://127.0.0.1:{closed_port.getsockname()[1]}/", Post(1, "phone", b"{}"))
    assert (result.outcome, result.failure) == ("again", "unreachable")


def test_https_needs_a_trusted_certificate(folder, monkeypatch):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "host.pem", folder / "host.key")
    with webhook(204, tls) as server:
        assert "CERTIFICATE_VERIFY_FAILED" in post(server.url, Post(1, "phone", b"{}")).problem
        monkeypatch.setenv("SSL_CERT_FILE", str(folder / "ca.pem"))
        assert post(server.url, Post(1, "phone", b"{}")).outcome == "written"


@pytest.mark.parametrize(
    "url",
    ["SECRET", "http:///SECRET", "http://127.0.0.1:SECRET", "http://127.0.0.1/ SECRET", 'http://"SECRET'],
)
def test_a_bad_url_is_refused_but_not_quoted(url):
    with pytest.raises(InputError, match="url") as refusal:
        parse(CLUSTER + SETTINGS.format(url=url))
    assert "SECRET" not in str(refusal.value)


@pytest.mark.parametrize("key", ["unmatched", "dead_letter"])
def test_a_webhook_cannot_be_the_only_keeper_of_data(key):
    with pytest.raises(InputError, match="phone is a webhook"):
        parse(f'{CLUSTER}gateway.{key} = "phone"' + SETTINGS.format(url="http://127.0.0.1"))


def test_a_spec_cannot_have_a_webhook():
    destination = {"phone": {"type": "webhook", "url": "http://127.0.0.1"}}
    with pytest.raises(InputError, match="only under `birdhouse serve`"):
        birdhouse.check({"storage": {"kind": "paxos"}, "gateway": {"destination": destination}})


@pytest.mark.needs("promtool")
def test_the_example_rules_pass_promtool():
    promtool("check", "config", "--syntax-only", "prometheus.yml")
    promtool("check", "rules", "rules.yml")
    promtool("test", "rules", "rules_test.yml")


@pytest.mark.needs("promtool")
def test_a_service_alerts_and_keeps_the_url_secret(folder):
    topic = "/api/v1/topics/birdhouse/nest/temperature"
    recovery = {"nest: temperature 20 (resolved: celsius above 30)", "nest is back"}
    with webhook(503) as server:
        with (folder / "cluster.toml").open("a") as file:
            file.write(SETTINGS.format(url=server.url))
        with served(folder) as service:
            service.request(topic, b"45")
            until(lambda: b"status 503" in service.request("/api/v1/destinations"), 0.1)
            for path in ("/api/v1/destinations", "/api/v1/routes", "/api/v1/state", "/metrics"):
                assert b"SECRET" not in service.request(path)
            server.status = 200
            until(lambda: len(server.texts) == 2)
            metrics = until(lambda: complete_metrics(service), 0.1)
            service.request(topic, b"20")
            until(lambda: recovery <= set(server.texts))

    assert set(server.texts[:2]) == {"nest: temperature 45 (alert: celsius above 30)", "nest has gone silent"}
    # The device goes silent again a second later, and that notice may overtake the reading's.
    assert sorted(text for text in server.texts[2:] if text != "nest has gone silent") == sorted(recovery)
    assert "SECRET" not in service.said()
    assert b'birdhouse_device_silent{device="nest"} 1\n' in metrics
    promtool("check", "metrics", given=metrics)
