"""Measures the dashboard's load time and the CPU time that it costs the gateway.

`birdhouse up` runs 60 birdhouses on Mininet, each observing twice a second. Headless Chromium opens the page
through the forwarded port with an empty cache, and the page times its first paint and its first complete map.
Then the CPU time of the gateway's process is compared over equal periods with the page closed and open. That
process runs the gateway's nodes, its servers and the event feed.

Needs root and Chromium.

    python -m bench.dashboard [--devices N] [--seconds S] [--rounds N]
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from bench.programs import require
from tests.gateway.dashboard.devtools import Browser

GATEWAY = "bh-sink"
"""The name of the gateway's process."""
PERIOD_S = 0.5
LOADS = 5
SETTLE_S = 5.0
"""Delay between opening or closing the page and measuring."""
PATIENCE_S = 90.0
SPEC = """
name = "sixty"
architectures = ["star"]

[network]
shape = "grid"
birdhouses = {devices}

[links.radio]
profile = "wifi-good"

[links.backhaul]
profile = "ethernet-100m"

[storage]
kind = "sharded"
hosts = 3
groups = 2
replicas = 3

[[sensor]]
kind = "temperature"
period_s = {period_s}
"""
WHEN_DRAWN = """
new MutationObserver((_, observer) => {{
    if (document.querySelectorAll("#map .device").length < {devices}) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => {{ window.drawn = performance.now(); }}));
}}).observe(document, {{ childList: true, subtree: true }});
"""
"""Records when the map is first drawn completely."""


@contextmanager
def up(folder: Path, devices: int) -> Iterator[tuple[str, int]]:
    """Start a network. Yields the gateway's HTTP address and process id."""
    (folder / "sixty.toml").write_text(SPEC.format(devices=devices, period_s=PERIOD_S))
    command = [sys.executable, "-c", "from birdhouse.cli import main; main()", "up", "sixty.toml", "--json"]
    output_path = folder / "said"
    with output_path.open("wb") as out:
        process = subprocess.Popen(command, stdout=out, cwd=folder)
    try:
        _await(lambda: output_path.read_text().rstrip().endswith("]"), process)
        (http,) = [way for way in json.loads(output_path.read_text()) if way["name"] == "http"]
        (gateway,) = [pid for pid in _descendants(process.pid) if _name(pid) == GATEWAY]
        yield f"http://127.0.0.1:{http['local_port']}", gateway
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait()


class Loaded:
    """The page's own timings, in milliseconds since the request."""

    def __init__(self, browser: Browser, address: str) -> None:
        browser.call("Network.clearBrowserCache")
        browser.open(f"{address}/dashboard/")
        browser.wait("window.drawn", PATIENCE_S)
        paints = browser.value(
            "Object.fromEntries(performance.getEntriesByType('paint').map((e) => [e.name, e.startTime]))"
        )
        self.first_ms: float = paints["first-paint"]
        self.contentful_ms: float = paints["first-contentful-paint"]
        self.map_ms: float = browser.value("window.drawn")


class Share:
    """Measures the share of one core that some processes use."""

    def __init__(self, pids: Callable[[], list[int]]) -> None:
        self._pids = pids
        self._began_s, self._used_s = time.perf_counter(), self._cpu_s()

    def percent(self) -> float:
        return (self._cpu_s() - self._used_s) / (time.perf_counter() - self._began_s) * 100

    def _cpu_s(self) -> float:
        return sum(map(_cpu_s, self._pids()))


def observations(address: str) -> int:
    """Return how many observations the gateway has accepted."""
    with urllib.request.urlopen(f"{address}/api/v1/devices", timeout=20) as answer:
        return sum(device["kept"] for device in json.loads(answer.read()))


def _await(true: Callable[[], bool], process: subprocess.Popen[bytes]) -> None:
    end_s = time.monotonic() + PATIENCE_S
    while not true():
        if process.poll() is not None or time.monotonic() > end_s:
            sys.exit("the system does not come up")
        time.sleep(0.2)


def _descendants(pid: int) -> list[int]:
    """Processes under one, as long as their parents live."""
    try:
        children = map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())
    except OSError:
        return []
    return [descendant for child in children for descendant in (child, *_descendants(child))]


def _name(pid: int) -> str:
    return Path(f"/proc/{pid}/comm").read_text().strip()


def _cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Run:
    """One browser, looking at one gateway."""

    def __init__(self, browser: Browser, address: str, gateway: int, devices: int) -> None:
        self._browser, self._address, self._gateway = browser, address, gateway
        script = WHEN_DRAWN.format(devices=devices)
        browser.call("Page.addScriptToEvaluateOnNewDocument", source=script)

    def load(self) -> Loaded:
        return Loaded(self._browser, self._address)

    def stretch(self, seconds: float) -> tuple[float, float, float]:
        """Percent of a core of the gateway and of the browser, and observations a second."""
        time.sleep(SETTLE_S)
        began_s, before = time.perf_counter(), observations(self._address)
        gateway = Share(lambda: [self._gateway])
        page = Share(lambda: [self._browser.pid, *_descendants(self._browser.pid)])
        time.sleep(seconds)
        shares = gateway.percent(), page.percent()
        kept = observations(self._address) - before
        return *shares, kept / (time.perf_counter() - began_s)

    def leave(self) -> None:
        """Close the page."""
        self._browser.open("about:blank")


def main() -> None:
    options = argparse.ArgumentParser(prog="python -m bench.dashboard")
    options.add_argument("--devices", type=int, default=60)
    options.add_argument("--seconds", type=float, default=30.0)
    options.add_argument("--rounds", type=int, default=2)
    arguments = options.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        with up(folder, arguments.devices) as (address, gateway):
            browser = Browser(folder)
            try:
                run = Run(browser, address, gateway, arguments.devices)
                time.sleep(SETTLE_S)
                loads = [run.load() for _ in range(LOADS)]
                shut, watched = [], []
                for _ in range(arguments.rounds):
                    run.leave()
                    shut.append(run.stretch(arguments.seconds))
                    run.load()
                    watched.append(run.stretch(arguments.seconds))
                complaints = list(browser.complaints)
            finally:
                browser.close()
    print(f"| {arguments.devices} devices at {1 / PERIOD_S:g} Hz, {LOADS} loads | asked | median | worst |")
    print("|---|---|---|---|")
    for what, name in (
        ("first paint, ms", "first_ms"),
        ("first contentful paint, ms", "contentful_ms"),
        ("the whole map drawn, ms", "map_ms"),
    ):
        figures = [getattr(load, name) for load in loads]
        asked = "" if name == "map_ms" else "1,000"
        print(f"| {what} | {asked} | {median(figures):.0f} | {max(figures):.0f} |")
    print()
    print(f"| {arguments.rounds} stretches of {arguments.seconds:g} s | page closed | page open |")
    print("|---|---|---|")
    rows = (
        ("observations a second that the gateway kept", 2),
        ("gateway's process, % of a core (asked: 20)", 0),
    )
    for what, n in (*rows, ("the browser's processes, % of a core", 1)):
        closed, open_ = ([stretch[n] for stretch in stretches] for stretches in (shut, watched))
        print(f"| {what} | {_each(closed)} | {_each(open_)} |")
    print(f"\nthe page's complaints: {complaints or 'none'}")


def _each(figures: list[float]) -> str:
    return f"{median(figures):.1f} ({', '.join(f'{figure:.1f}' for figure in figures)})"


if __name__ == "__main__":
    require("dashboard")
    main()
