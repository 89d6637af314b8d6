"""A real browser on another host logs in to a service: by the printed link, or at the prompt.

Both hosts are network namespaces, and nothing connects them to the namespace of the test.
"""

import os
import re
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import LIVE, enter_token, shows, text_of
from tests.gateway.service.machines.network import Machine
from tests.gateway.service.tcp_relay import tcp_relay
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.linux, pytest.mark.needs(*CHROMIUM), pytest.mark.needs("curl")]

NO_PROXY = "export no_proxy='*'; "


class Site(NamedTuple):
    server: Machine
    laptop: Machine
    url: str
    """As the laptop reaches the service."""

    def token(self, role):
        return self.server.run(f"cat birdhouse-data/tokens/{role}.token").strip()


@pytest.fixture(scope="module", params=["on the network", "through a relay"])
def site(request):
    """A cluster of one machine with TLS, or a loopback service behind a relay that root runs."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        folder.chmod(0o755)
        server = stack.enter_context(closing(Machine(folder, 1)))
        laptop = stack.enter_context(closing(Machine(folder, 2, server)))
        if request.param == "on the network":
            server.run(f"birdhouse cluster init home pi={server.ip} && cp -rp home/pi birdhouse-data")
            server.start("birdhouse serve --host pi")
            url = f"https://{server.ip}:8080"
        else:
            server.start("birdhouse serve --replicas 1")
            port = stack.enter_context(tcp_relay(8080, server.ip, server.namespace.inside))
            url = f"http://{server.ip}:{port}"
        until(lambda: server.pid and "ready; " in server.log.read_text())
        yield Site(server, laptop, url)


@pytest.fixture
def browser(site, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with site.laptop.namespace.inside():
        chromium = Browser(tmp_path)
    with closing(chromium):
        chromium.call("Security.setIgnoreCertificateErrors", ignore=True)
        yield chromium


def test_the_printed_link_leads_to_a_first_reading(site, browser):
    (command,) = re.findall(r"echo .*#token=.*", site.server.log.read_text())
    link = re.sub(r"^\w+://[^/]+", site.url, site.server.run(command).strip())
    browser.open(link)
    browser.wait(shows("#first-reading", "No readings yet"))
    assert browser.value("location.href") == f"{site.url}/dashboard/"
    assert "birdhouse_" not in browser.value("document.body.innerHTML")
    site.server.run(NO_PROXY + browser.value(text_of("#example-curl pre")))
    browser.wait(shows("#tiles", "21.5 °C"))
    browser.value("void (window.isOldPage = true)")
    browser.call("Page.reload")
    browser.wait(f"!window.isOldPage && {LIVE}")


def test_a_visitor_is_asked_for_a_token_and_the_read_token_only_reads(site, browser):
    browser.open(site.url)
    browser.wait(shows("#token-form", "tokens/read.token"))
    assert browser.value('document.querySelectorAll("#tiles > li").length') == 0
    site.laptop.run(f"{NO_PROXY} curl -sk {site.url}/api/v1/topics/birdhouse/pond/level -d 1")
    enter_token(browser, site.token("read"))
    browser.wait(shows("#refused-senders", "birdhouse/pond/level"))
    browser.value('document.getElementById("jobs").scrollIntoView()')
    browser.click("#jobs summary")
    browser.wait(shows("#jobs", "this needs the admin token"))
