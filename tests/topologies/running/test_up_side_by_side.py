"""Two gateways on Mininet: when one is killed, every acknowledged observation is stored exactly once."""

from __future__ import annotations

import subprocess
import threading
from collections import Counter
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest

from edge.observation import Observation, ObservationId
from tests.topologies.running.live_system import PATIENCE_S, SPEC, Up, await_, output, up
from underlay.emulation.run import control
from underlay.faults import Crash, Restart

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

TWO = SPEC.replace("replicas = 3", "replicas = 3\ngateways = 2")
BATCH = 20


class Poster(threading.Thread):
    """A client that posts observations in batches, to the other gateway whenever one does not answer; each
    batch until it is acknowledged."""

    def __init__(self, bases: list[str], device: str) -> None:
        super().__init__()
        self._bases = bases
        self._device = device
        self._ended = threading.Event()
        self.acknowledged = 0
        """All numbers below it are."""
        self.by_gateway: Counter[int] = Counter()

    def run(self) -> None:
        at = 0
        with httpx.Client(timeout=20.0) as http:
            while not self._ended.is_set():
                batch = [self._observation(self.acknowledged + n) for n in range(BATCH)]
                try:
                    answer = http.post(f"{self._bases[at]}/api/v1/observations", json=batch)
                    done = answer.status_code < 300
                except httpx.HTTPError:
                    done = False
                if done:
                    self.acknowledged += BATCH
                    self.by_gateway[at] += BATCH
                else:
                    at = (at + 1) % len(self._bases)

    def end(self) -> None:
        self._ended.set()
        self.join()

    def _observation(self, sequence: int) -> dict[str, Any]:
        payload = {"h": 2150, "u": "Cel"}
        return {
            "device": self._device,
            "sequence": sequence,
            "kind": "temperature",
            "t_event": 1_000_000_000.0 + sequence,
            "t_gen": 0.0,
            "payload": payload,
        }


def publish(system: Up, device: str, numbers: Iterable[int]) -> None:
    """To the star's broker, as any client of MQTT can."""
    payload = msgspec.msgpack.encode({"h": 2150, "u": "Cel"})
    to = ("-p", str(system.port("mqtt")), "-t", f"birdhouse/{device}/temperature", "-q", "1")
    for n in numbers:
        seen = Observation(ObservationId(device, n), "temperature", 1e9 + n, 0.0, payload).encode()
        subprocess.run(["mosquitto_pub", *to, "-s"], input=seen, check=True, timeout=PATIENCE_S)


def base(system: Up, way: str) -> str:
    return f"http://127.0.0.1:{system.port(way)}"


def stored(http: httpx.Client, device: str) -> list[int]:
    """Numbers of the device's readings in the store, in its order."""
    address = f"/api/v1/devices/{device}/temperature/observations?format=ndjson"
    lines = http.get(address).raise_for_status().text.splitlines()
    return [int(msgspec.json.decode(line)["sequence"]) for line in lines]


def ready(http: httpx.Client) -> bool:
    try:
        return http.get("/readyz").status_code == 200
    except httpx.HTTPError:
        return False


def dig(system: Up, way: str, name: str) -> list[str]:
    return output("dig", "+short", "@127.0.0.1", "-p", str(system.port(way)), name).split()


def generated(folder: Path, cam: str) -> list[int]:
    """Numbers of its readings, as its trace has them."""
    files = sorted(folder.glob(f"runs/*/shards/*-{cam}.*jsonl*"))
    assert files
    lines = [line for file in files for line in file.read_bytes().splitlines(keepends=True)]
    records = [msgspec.json.decode(line) for line in lines if line.endswith(b"\n")]
    return [
        ObservationId.parse(record["id"]).sequence
        for record in records
        if record["event"] == "generated" and record["kind"] == "temperature"
    ]


def is_complete(http: httpx.Client, folder: Path, cam: str, last: int) -> bool:
    """Whether the store has exactly the readings that the camera made, up to number `last`."""
    return [n for n in stored(http, cam) if n <= last] == [n for n in generated(folder, cam) if n <= last]


def devices(http: httpx.Client) -> dict[str, dict[str, Any]]:
    return {device["name"]: device for device in http.get("/api/v1/devices").raise_for_status().json()}


@pytest.mark.timeout(180)
@pytest.mark.needs("mosquitto", "mosquitto_pub", "dig")
@pytest.mark.slow
def test_one_of_two_gateways_is_killed_under_load_and_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    with up(tmp_path, "-a", "star", spec=TWO) as system:
        first, second = base(system, "http"), base(system, "http-sink2")
        with (
            httpx.Client(base_url=first, timeout=20.0) as one,
            httpx.Client(base_url=second, timeout=20.0) as two,
        ):
            await_(lambda: ready(one) and ready(two))
            await_(lambda: len(devices(one)) == len(devices(two)) == 4)
            assert output(
                "dig", "+short", "@127.0.0.1", "-p", str(system.port("dns")), "gateway.birdhouse.test"
            )
            poster = Poster([first, second], "phone")
            poster.start()
            try:
                await_(lambda: poster.by_gateway[0] >= 400)
                publish(system, "watch", range(20))
                control.inject(Crash("sink"), system.run)
                publish(system, "watch", range(20, 40))
                await_(lambda: poster.by_gateway[1] >= 400)
                # Who publishes went over too: each of them is heard by the one that is left.
                await_(lambda: len(devices(two)) == 6)
                heard = {name: row["kept"] for name, row in devices(two).items() if name.startswith("cam")}
                await_(lambda: all(devices(two)[name]["kept"] > kept for name, kept in heard.items()))
                job = two.post("/api/v1/jobs", json={"name": "devices"})
                assert job.status_code == 503
                assert "coordinator on sink does not answer" in job.json()["problem"]
                address = control.status(system.run)["devices"]["cam1"]["ip"]
                await_(lambda: dig(system, "dns-sink2", "cam1.birdhouse.test") == [address])
                control.inject(Restart("sink"), system.run)
                await_(lambda: ready(one))
                publish(system, "watch", range(40, 60))
            finally:
                poster.end()
            assert poster.acknowledged >= 800
            await_(lambda: len(stored(two, "watch")) >= 60)
            await_(lambda: all(row["waiting"] == 0 for row in one.get("/api/v1/destinations").json()))
            await_(lambda: set(stored(two, "phone")) >= set(range(poster.acknowledged)))
            for http in (one, two):
                numbers = stored(http, "phone")
                # What was under way when the poster was ended may be there beyond what it was told of.
                assert numbers[: poster.acknowledged] == list(range(poster.acknowledged))
                assert len(numbers) == len(set(numbers)) <= poster.acknowledged + BATCH
                assert stored(http, "watch") == list(range(60))
            for cam in ("cam1", "cam2", "cam3", "cam4"):
                numbers = stored(two, cam)
                assert numbers == sorted(set(numbers))
                await_(partial(is_complete, two, tmp_path, cam, numbers[-1]))
            submitted = two.post("/api/v1/jobs", json={"name": "devices"}).raise_for_status().json()
            await_(lambda: two.get(f"/api/v1/jobs/{submitted['id']}").json()["state"] == "done")
            assert one.get(f"/api/v1/jobs/{submitted['id']}").json()["state"] == "done"
