"""The dashboard of a live network, in a browser: its controls inject and end real faults."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import ACTION, ELECTIONS, LEADERS, LINES, LIVE, THUMBNAILS
from tests.topologies.running.live_system import await_, up

pytestmark = [pytest.mark.emulation, pytest.mark.patient, pytest.mark.timeout(180)]

CAM = '.device[aria-label^="cam2,"]'


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    instance = Browser(tmp_path)
    try:
        yield instance
    finally:
        instance.close()


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_the_dashboard_injects_and_ends_real_faults(tmp_path: Path, browser: Browser) -> None:
    with up(tmp_path, "-a", "star") as system, system.http() as http:
        await_(lambda: len(http.get("/api/v1/devices").json()) == 4)
        browser.open(f"http://127.0.0.1:{system.port('http')}/")
        browser.wait(LIVE, 40)
        browser.value('document.getElementById("tiles").scrollIntoView()')
        browser.wait(f"{THUMBNAILS}.length === 4", 40)
        browser.click("#tiles a")
        browser.wait(f'{THUMBNAILS}.some((one) => one.closest("#pictures"))')
        browser.click("#device > a")
        browser.wait('document.getElementById("map").checkVisibility()')
        _crash_and_restart(browser, http)
        _cut_and_heal(browser, http)
        told = [line.partition(" s ")[2] for line in reversed(browser.value(LINES))]
        assert [line for line in told if "cam2" in line] == [
            "cam2 is down, injected",
            "cam2 is up, injected",
            "Link cam2 – hub is cut, injected",
            "Link cam2 – hub is restored, injected",
        ]
        _depose_a_leader(browser, http)
        assert browser.value("document.title") == "small · star · Birdhouse"
        assert browser.complaints == []


def _depose_a_leader(browser: Browser, http: httpx.Client) -> None:
    await_(lambda: http.get("/api/v1/state").json()["leaders"].get("g1"))
    old = http.get("/api/v1/state").json()["leaders"]["g1"]
    http.post("/api/v1/faults", json={"kind": "crash", "device": old}).raise_for_status()
    browser.wait(f"{ELECTIONS}.some((line) => line.includes('leader of g1, after {old}'))", 25)
    browser.wait(f"{LEADERS}.some((said) => said.includes('g1') && !said.startsWith('{old},'))")
    assert not any(label.startswith(f"{old},") for label in browser.value(LEADERS))


def _crash_and_restart(browser: Browser, http: httpx.Client) -> None:
    browser.click(CAM)
    browser.wait(f"""document.querySelector('{ACTION}').textContent === "Crash cam2" """)
    browser.click(ACTION)
    browser.click(ACTION)
    browser.wait(f"document.querySelector('{CAM}').dataset.state === 'down'")
    document = http.get("/api/v1/state").json()
    assert [device["name"] for device in document["devices"] if not device["up"]] == ["cam2"]
    assert not any(link["up"] for link in document["links"] if "cam2" in (link["a"], link["b"]))
    assert not any(link["cut"] for link in document["links"])
    kept = _device(document, "cam2")["kept"]
    browser.wait(f"""document.querySelector('{ACTION}').textContent === "Restart cam2" """)
    browser.click(ACTION)
    browser.wait(f"document.querySelector('{CAM}').dataset.state === 'up'")
    await_(lambda: _device(http.get("/api/v1/state").json(), "cam2")["kept"] > kept)


def _cut_and_heal(browser: Browser, http: httpx.Client) -> None:
    link = '.link[aria-label^="Link cam2 to hub,"]'
    browser.value(f"document.querySelector('{link}').focus()")
    browser.press("Enter")
    browser.wait(f"""document.querySelector('{ACTION}').textContent === "Cut the link" """)
    browser.click(ACTION)
    browser.click(ACTION)
    browser.wait(f"document.querySelector('{link}').dataset.state === 'cut'")
    assert _cut(http) == [("cam2", "hub")]
    browser.wait(f"""document.querySelector('{ACTION}').textContent === "Heal the link" """)
    browser.click(ACTION)
    browser.wait(f"!['cut', 'dead'].includes(document.querySelector('{link}').dataset.state)")
    assert _cut(http) == []


def _cut(http: httpx.Client) -> list[tuple[str, str]]:
    links = http.get("/api/v1/network").json()["links"]
    return [(link["a"], link["b"]) for link in links if link["cut"]]


def _device(document: dict[str, Any], name: str) -> dict[str, Any]:
    state: dict[str, Any] = next(device for device in document["devices"] if device["name"] == name)
    return state
