"""Starts `birdhouse up` in a child process, and waits for what it serves."""

from __future__ import annotations

import json
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import httpx

from tests.launcher import BIRDHOUSE
from underlay.emulation.run import control

COMMAND = [*BIRDHOUSE]
PATIENCE_S = 120.0
SPEC = """
name = "small"
architectures = ["star", "caching"]

[network]
shape = "grid"
birdhouses = 4
relays = 1

[storage]
kind = "sharded"
hosts = 3
groups = 2
replicas = 3

[[sensor]]
kind = "temperature"
period_s = 0.5

[[sensor]]
kind = "photograph"
period_s = 5.0
"""


class Up:
    """A system that is up."""

    def __init__(
        self, process: subprocess.Popen[bytes], ways: dict[str, dict[str, Any]], errors: Path
    ) -> None:
        self.process = process
        self.ways = ways
        self.errors = errors.read_text
        (self.run,) = (run for run in control.runs() if run.startswith(f"{process.pid}-"))

    def port(self, way: str) -> int:
        port: int = self.ways[way]["local_port"]
        return port

    def http(self) -> httpx.Client:
        # By default, httpx and uvicorn both close an idle connection after 5 s, so a request may be lost.
        limits = httpx.Limits(keepalive_expiry=1.0)
        return httpx.Client(base_url=f"http://127.0.0.1:{self.port('http')}", timeout=20.0, limits=limits)


@contextmanager
def up(tmp_path: Path, *options: str, spec: str = SPEC) -> Iterator[Up]:
    """Bring it up; whatever happens it is down at the end."""
    (tmp_path / "small.toml").write_text(spec)
    stdout_path, errors = tmp_path / "said", tmp_path / "errors"
    with stdout_path.open("wb") as out, errors.open("wb") as err:
        process = subprocess.Popen(
            [*COMMAND, "up", "small.toml", "--json", *options], stdout=out, stderr=err, cwd=tmp_path
        )
    try:
        await_(lambda: stdout_path.read_text().rstrip().endswith("]"), process, errors)
        yield Up(process, {way["name"]: way for way in json.loads(stdout_path.read_text())}, errors)
    finally:
        if process.poll() is None:
            process.send_signal(signal.SIGTERM)
            process.wait(PATIENCE_S)


def await_(
    true: Callable[[], bool], process: subprocess.Popen[bytes] | None = None, log: Path = Path()
) -> None:
    """Until it is true, while the process lives."""
    end_s = time.monotonic() + PATIENCE_S
    while not true():
        assert process is None or process.poll() is None, log.read_text()
        assert time.monotonic() < end_s
        time.sleep(0.1)


def output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=True).stdout


def descendants(pid: int) -> list[int]:
    pids = [pid]
    for parent in pids:
        with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
            for task in Path(f"/proc/{parent}/task").iterdir():
                pids += [int(child) for child in (task / "children").read_text().split()]
    return pids[1:]


PAXOS_SPEC = """
name = "small"
duration_s = 60
warmup_s = 1
architectures = ["star"]
network = {{ shape = "grid", birdhouses = {birdhouses}, relays = 1 }}
links.radio = {{ profile = "wifi-good" }}
storage = {{ kind = "paxos", hosts = 3 }}
sensor = [{{ kind = "temperature", period_s = {period_s} }}]
"""


def await_newer(http, numbers):
    """Wait until the gateway has acknowledged a higher number of each device; returns the newest ones."""
    newest = {}

    def reached():
        with suppress(httpx.HTTPError):
            for device in http.get("/api/v1/devices").raise_for_status().json():
                if device["name"] in numbers and device["latest"]:
                    newest[device["name"]] = int(device["latest"][0]["id"].partition(":")[2])
        return all(newest.get(name, -1) > number for name, number in numbers.items())

    await_(reached)
    return newest


def await_stored_once(http, device, numbers):
    """Wait until the store holds these readings, and check that it holds none twice; returns all numbers."""
    stored = []

    def complete():
        with suppress(httpx.HTTPError):
            answer = http.get(f"/api/v1/devices/{device}/temperature/observations?format=ndjson")
            rows = map(json.loads, answer.raise_for_status().text.splitlines())
            stored[:] = [row["sequence"] for row in rows]
        return set(numbers) <= set(stored)

    await_(complete)
    assert len(stored) == len(set(stored))
    return sorted(stored)
