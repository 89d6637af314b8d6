"""`birdhouse serve` behind the manual's nginx configuration. nginx runs as the owner: the worst case."""

import getpass
import socket
import subprocess
from pathlib import Path

import httpx
import pytest

from tests.docs.manual import blocks
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import LIVE
from tests.gateway.service.served import served
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until
from underlay.kernel.system import find_program
from underlay.security.tls import client_context

pytestmark = [pytest.mark.integration, pytest.mark.linux, pytest.mark.needs("nginx")]

TOPIC = "/api/v1/topics/birdhouse/pond/level"


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("proxied") / "data", "--replicas", "1") as running:
        yield running


@pytest.fixture(scope="module")
def url(service):
    """The proxy's address. Only the ports and the certificate differ from the manual."""
    (server,) = [block.text for block in blocks("docs/data/access.md") if "proxy_pass" in block.text]
    port = free_port()
    for shown, own in {
        "listen 443": f"listen 127.0.0.1:{port}",
        "http://127.0.0.1:8080": service.url,
        "/etc/ssl/farm.pem": service.folder / "host.pem",
        "/etc/ssl/private/farm.key": service.folder / "host.key",
    }.items():
        assert shown in server
        server = server.replace(shown, str(own))
    home = service.folder.parent
    folders = "".join(
        f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    settings = f"daemon off; user {getpass.getuser()}; pid nginx.pid; error_log stderr; events {{}}"
    (home / "nginx.conf").write_text(f"{settings} http {{ access_log off; {folders} {server} }}")
    with subprocess.Popen([find_program("nginx"), "-p", home, "-c", "nginx.conf"]) as nginx:
        try:
            until(lambda: nginx.poll() is not None or is_listening(port))
            yield f"https://127.0.0.1:{port}"
        finally:
            nginx.terminate()


@pytest.fixture
def visitor(service, url):
    verify = client_context(service.folder / "ca.pem")
    with httpx.Client(base_url=url, verify=verify, trust_env=False, timeout=PATIENCE_S) as client:
        yield client


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_a_visitor_needs_a_token(service, visitor):
    for headers in ({}, {"Host": "localhost"}):
        assert visitor.get("/api/v1/access", headers=headers).status_code == 401
    assert visitor.post("/api/v1/jobs", json={"name": "devices"}).status_code == 401
    assert visitor.get("/api/v1/access", headers=service.bearer("read")).json() == {"role": "read"}


def test_redirects_stay_with_the_proxy(visitor, url):
    assert visitor.get("/dashboard", follow_redirects=True).url == f"{url}/dashboard/"


def test_a_photograph_above_the_default_limit_of_nginx_is_stored(service, visitor):
    photograph = min((Path(__file__).parents[3] / "edge/data/photographs").glob("*.jpg")).read_bytes()
    headers = service.bearer("ingest") | {"Content-Type": "image/jpeg"}
    large = photograph + bytes(2 << 20)
    response = visitor.post("/api/v1/topics/birdhouse/cam/photograph", content=large, headers=headers)
    assert response.is_success, response.text


@pytest.mark.needs("curl")
def test_a_client_that_waits_for_the_challenge_sends_its_password(service, url):
    curl = ["curl", "-sSf", "--noproxy", "*", "--cacert", service.folder / "ca.pem", "--anyauth"]
    subprocess.run([*curl, "-u", f"pond:{service.token('ingest')}", "-d", "1", url + TOPIC], check=True)


@pytest.mark.needs(*CHROMIUM)
def test_the_dashboard_asks_for_a_token_and_is_live(service, url, tmp_path):
    service.patiently(TOPIC, b"17")
    browser = Browser(tmp_path)
    try:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        browser.open(url)
        browser.wait('document.getElementById("token-form")?.checkVisibility()')
        browser.value(f'void (document.getElementById("token").value = "{service.token("read")}")')
        browser.click("#token-form button")
        browser.wait(LIVE)
        service.patiently("/api/v1/topics/birdhouse/latecomer/level", b"42")
        browser.wait(f'document.getElementById("tiles").innerText.includes("latecomer") && {LIVE}')
    finally:
        browser.close()
