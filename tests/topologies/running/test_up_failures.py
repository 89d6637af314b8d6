"""A network that is up loses nothing acknowledged: not when processes die, nor from one `up` to the next."""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pytest

from tests.topologies.running.live_system import (
    COMMAND,
    PATIENCE_S,
    PAXOS_SPEC,
    await_,
    await_newer,
    await_stored_once,
    descendants,
    output,
    up,
)
from underlay.emulation.run import control

pytestmark = [pytest.mark.emulation, pytest.mark.patient]


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_sixty_birdhouses_lose_the_gateway_and_five_cameras_and_no_reading(tmp_path):
    cameras = [f"cam{n}" for n in range(1, 61)]
    victims = cameras[5::12]
    with up(tmp_path, spec=PAXOS_SPEC.format(birdhouses=60, period_s=2)) as system, system.http() as http:
        with load(system) as acknowledged:
            before = await_newer(http, dict.fromkeys(cameras, 0))
            await_(lambda: len(acknowledged) >= 100)
            for device in victims:
                kill(system, device)
            await_(lambda: failed(http) == set(victims))
            kill(system, "sink")
            await_(lambda: all(f"birdhouse: {name}: " in system.errors() for name in ("sink", *victims)))

            output(*COMMAND, "fault", "restart", "sink", "--run", system.run)
            count = len(acknowledged)
            await_(lambda: len(acknowledged) >= count + 100)
            for device in victims:
                http.post("/api/v1/faults", json={"fault": "restart", "device": device}).raise_for_status()
            after = await_newer(http, dict.fromkeys(cameras, control.status(system.run)["t_s"] / 2))
        assert failed(http) == set()
        await_stored_once(http, "phone", acknowledged)
        # Two kinds of gap were never acknowledged by the gateway: a dead camera observes nothing, and the
        # broker's queue overflows if a slow machine takes very long to restart the gateway.
        overflowed = any("being dropped" in log.read_text() for log in control.logs("hub", system.run))
        for camera in cameras:
            first = await_stored_once(http, camera, [before[camera], after[camera]])[0]
            last = before[camera] if overflowed or camera in victims else after[camera]
            await_stored_once(http, camera, range(first, last))
        assert system.process.poll() is None


@pytest.mark.timeout(600)
@pytest.mark.needs("redis-cli")
@pytest.mark.slow
def test_data_outlives_a_failure_a_kill_and_a_changed_spec(tmp_path):
    spec, keep = PAXOS_SPEC.format(birdhouses=2, period_s=0.2), ("--dir", "runs/small-up-1.failed")
    expiry = str(int(time.time()) + 86_400)
    with up(tmp_path, spec=spec) as system, system.http() as http, load(system) as first:
        await_(lambda: redis(system, "SET", "tomorrow", "v", "EXAT", expiry) == "OK")
        await_(lambda: redis(system, "SET", "past", "v", "EXAT", str(int(time.time()) - 60)) == "OK")
        await_(lambda: redis(system, "EXISTS", "past") == "0")
        newest = await_newer(http, {"cam1": 5})
        await_(lambda: len(first) >= 20)
        os.kill(descendants(system.process.pid)[0], signal.SIGKILL)  # the supervisor
        assert system.process.wait(PATIENCE_S) == 1
        assert " ".join(keep) in system.errors()

    with up(tmp_path, *keep, spec=spec) as system, system.http() as http, load(system, 10**6) as second:
        newer = await_newer(http, newest)
        await_(lambda: len(second) >= 20)
        system.process.kill()
        system.process.wait(PATIENCE_S)

    with (
        up(tmp_path, *keep, spec=PAXOS_SPEC.format(birdhouses=3, period_s=1)) as system,
        system.http() as http,
    ):
        subprocess.run([*COMMAND, "clean"], check=True, cwd=tmp_path)
        last = await_newer(http, {**newer, "cam3": 0})
        await_stored_once(http, "phone", first + second)
        await_stored_once(http, "cam1", [newest["cam1"], newer["cam1"], last["cam1"]])
        await_(lambda: redis(system, "EXPIRETIME", "tomorrow") == expiry)
        check_faults_by_http(http)
        system.process.send_signal(signal.SIGHUP)
        assert system.process.wait(PATIENCE_S) == 130
    assert (tmp_path / keep[1] / "devices" / "store1").is_dir()


def check_faults_by_http(http):
    def post(**keys):
        return http.post("/api/v1/faults", json=keys)

    assert post(fault="crash", device="cam1", four_s=1).status_code == 400
    assert post(fault="slow-disk", device="cam1", factor=-2).status_code == 400
    assert post(fault="resume", device="cam1").json()["warning"]
    cut = post(kind="link-down", between=["store1", "store2"]).json()
    assert cut["done"] == {"fault": "link-down", "a": "store1", "b": "store2"}
    assert post(fault="crash", device="cam1", for_s=0.2).json()["for_s"] == 0.2
    await_(lambda: [row["fault"] for row in http.get("/api/v1/network").json()["faults"]] == [cut["done"]])
    assert all(device["up"] for device in http.get("/api/v1/network").json()["devices"])


@contextmanager
def load(system, first=0):
    """Post readings of `phone`, each batch until it is acknowledged; yields their growing list of numbers."""
    acknowledged, stop = [], threading.Event()

    def post():
        with system.http() as http:
            for start in itertools.count(first, 10):
                numbers = range(start, start + 10)
                reading = {"device": "phone", "kind": "temperature", "payload": {"h": 2150, "u": "Cel"}}
                batch = [{**reading, "sequence": n, "t_event": 1.7e9 + n} for n in numbers]
                answer = None
                while answer is None or answer.status_code in (429, 503):
                    if stop.wait(0.1):
                        return
                    with suppress(httpx.TransportError):
                        answer = http.post("/api/v1/observations", json=batch)
                assert {verdict["outcome"] for verdict in answer.json()["verdicts"]} <= {"kept", "duplicate"}
                acknowledged.extend(numbers)

    with ThreadPoolExecutor(1) as pool:
        posting = pool.submit(post)
        try:
            yield acknowledged
        finally:
            stop.set()
            posting.result()


def kill(system, device):
    """SIGKILL a device's nodes. The status gives their process id inside the run's PID namespace."""
    inside = str(control.status(system.run)["devices"][device]["nodes"])
    for pid in descendants(system.process.pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            lines = Path(f"/proc/{pid}/status").read_text().splitlines()
            if next(line for line in lines if line.startswith("NSpid:")).split()[-1] == inside:
                os.kill(pid, signal.SIGKILL)
                return
    raise AssertionError(f"{device} has no process {inside}")


def failed(http):
    return {device["name"] for device in http.get("/api/v1/network").json()["devices"] if device["failed"]}


def redis(system, *words):
    return output("redis-cli", "-c", "-p", str(system.port("redis-store1")), *words).strip()
