"""`birdhouse up` with standard clients, injected faults and shutdown."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx
import pytest
from redis.cluster import RedisCluster
from redis.exceptions import RedisError

from tests.processes import is_alive
from tests.topologies.running.live_system import (
    COMMAND,
    PATIENCE_S,
    SPEC,
    Up,
    await_,
    descendants,
    output,
    up,
)
from underlay.emulation.run import control
from underlay.emulation.run.cleanup import state_directory
from underlay.faults import Crash, Restart

pytestmark = [pytest.mark.emulation, pytest.mark.patient]


def await_output(wanted: str, *command: str) -> None:
    await_(lambda: output(*command).strip() == wanted)


@pytest.mark.timeout(180)
@pytest.mark.needs("mosquitto_sub", "dig", "redis-cli", "curl")
def test_a_live_star_serves_standard_clients_through_crashes(tmp_path: Path) -> None:
    """The checks share one network, because it is slow to start."""
    with up(tmp_path, "-a", "star") as system:
        with system.http() as http:
            _check_http(http)
            _check_mqtt(system)
            _check_dns(system)
            _check_redis_survives_a_crash(system, http)
            _check_a_restarted_camera_delivers(system, http)
        system.process.send_signal(signal.SIGINT)
        assert system.process.wait(PATIENCE_S) == 130
    assert not (state_directory() / system.run).exists()
    assert not (tmp_path / "runs").exists()


def _check_http(http: httpx.Client) -> None:
    await_(lambda: http.get("/readyz").status_code == 200)
    await_(lambda: len(http.get("/api/v1/devices").json()) == 4)
    await_(lambda: http.get("/api/v1/devices/cam1/photograph/latest.jpg").status_code == 200)
    shown = json.loads(output("curl", "-sSf", f"{http.base_url}/api/v1/state"))
    assert {device["name"] for device in shown["devices"]} >= {"cam1", "hub", "sink", "store1"}
    await_(lambda: any(link["bytes_per_s"] for link in http.get("/api/v1/network").json()["links"]))


def _check_mqtt(system: Up) -> None:
    line = output(
        "mosquitto_sub", "-p", str(system.port("mqtt")), "-t", "birdhouse/+/+", "-C", "1", "-F", "%t"
    )
    assert re.fullmatch(r"birdhouse/cam\d/\w+\n", line)


def _check_dns(system: Up) -> None:
    for transport in ("+notcp", "+tcp"):
        ip = control.status(system.run)["devices"]["cam1"]["ip"]
        server = ("@127.0.0.1", "-p", str(system.port("dns")))
        await_output(ip, "dig", "+short", transport, *server, "cam1.birdhouse.test")


def _check_redis_survives_a_crash(system: Up, http: httpx.Client) -> None:
    for n in range(20):
        host = f"redis-store{1 + n % 3}"
        await_output("OK", "redis-cli", "-c", "-p", str(system.port(host)), "SET", f"k{n}", str(n))

    with RedisCluster(host="127.0.0.1", port=system.port("redis-store1")) as redis:
        assert [redis.get(f"k{n}") for n in range(20)] == [b"%d" % n for n in range(20)]
        assert {node.host for node in redis.get_nodes()} == {"127.0.0.1"}
        http.post("/api/v1/faults", json={"fault": "crash", "device": "store3"}).raise_for_status()
        await_(lambda: not _state(http, "store3")["up"])
        await_(lambda: _served(redis))
        assert http.post("/api/v1/faults", json={"fault": "crash", "device": "x"}).status_code == 409


def _check_a_restarted_camera_delivers(system: Up, http: httpx.Client) -> None:
    control.inject(Crash("cam2"), system.run)
    await_(lambda: not _state(http, "cam2")["up"])
    before = _state(http, "cam2")["kept"]
    control.inject(Restart("cam2"), system.run)
    await_(lambda: _state(http, "cam2")["kept"] > before)
    shards = Path(control.status(system.run)["folder"]) / "shards"
    assert [shard.name for shard in shards.glob("2-cam2.*")] == ["2-cam2.jsonl"], "one, and bounded"


@pytest.mark.timeout(120)
@pytest.mark.needs("coap-client-notls")
@pytest.mark.slow
def test_coap_reaches_the_caches_and_a_killed_system_is_cleaned_up(tmp_path: Path) -> None:
    with up(tmp_path, "-a", "caching") as system, system.http() as http:
        address = f"coap://127.0.0.1:{system.port('coap')}/cam1/temperature"
        await_(lambda: _coap(address) != b"")
        await_(lambda: http.get("/readyz").status_code == 200)  # A cache answers before the store is ready.
        door = f"coap://127.0.0.1:{system.port('coap-ingest')}/observations"
        seen = '{"device": "phone", "sequence": 1, "kind": "temperature", "payload": {"h": 2150, "u": "Cel"}}'
        post = ("coap-client-notls", "-m", "post", "-t", "50", "-e", seen, door)
        assert _said(post) == b"", "it is kept"
        assert _said(post) == b"duplicate"
        children = descendants(system.process.pid)
        system.process.kill()
        system.process.wait(PATIENCE_S)
        await_(lambda: not any(is_alive(pid) for pid in children))
        subprocess.run([*COMMAND, "clean"], check=True, cwd=tmp_path, timeout=PATIENCE_S)
        assert not (state_directory() / system.run).exists()
        assert not (tmp_path / "runs").exists()


@pytest.mark.timeout(180)
def test_without_storage_it_says_what_is_missing_and_a_hangup_leaves_nothing(tmp_path: Path) -> None:
    with up(tmp_path, "--set", "storage.kind=sink") as system:
        assert "no HTTP API and no dashboard" in system.errors()
        system.process.send_signal(signal.SIGHUP)
        assert system.process.wait(PATIENCE_S) == 130
    assert not (state_directory() / system.run).exists()
    assert not (tmp_path / "runs").exists()


@pytest.mark.timeout(60)
def test_a_port_that_is_not_to_be_had_is_one_line_and_nothing_is_built(tmp_path: Path) -> None:
    (tmp_path / "small.toml").write_text(SPEC)
    for option, words in (("gopher=70", "no endpoint 'gopher'"), ("http", "expected NAME=PORT")):
        done = subprocess.run(
            [*COMMAND, "up", "small.toml", "--port", option],
            capture_output=True,
            check=False,
            text=True,
            cwd=tmp_path,
        )
        assert (done.returncode, len(done.stderr.strip().splitlines())) == (2, 1), done.stderr
        assert words in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["small.toml"]


def _state(http: httpx.Client, device: str) -> dict[str, Any]:
    devices = http.get("/api/v1/state").json()["devices"]
    state: dict[str, Any] = next(entry for entry in devices if entry["name"] == device)
    return state


def _served(redis: RedisCluster) -> bool:
    try:
        return all(redis.set(f"again{n}", n) for n in range(10))
    except RedisError:
        return False


def _coap(address: str) -> bytes:
    return _said(("coap-client-notls", "-m", "get", "-B", "3", address))


def _said(command: Sequence[str]) -> bytes:
    process = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE_S, check=False
    )
    return process.stdout.strip()
