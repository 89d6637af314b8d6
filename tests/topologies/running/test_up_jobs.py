"""Jobs on a live network give the local executor's result despite misbehaving jobs and a crashed host."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model.job import JobSource
from tests.topologies.running.live_system import COMMAND, PATIENCE_S, Up, await_, up

pytestmark = [pytest.mark.emulation, pytest.mark.patient, pytest.mark.timeout(400)]

AS_CSV = ("--format", "csv")
SLOW = """
import time

from gateway.mapreduce import Job, Observations, count

def job(until: float = 0.0) -> Job:
    def mapper(record):
        time.sleep(0.01)
        count("seen")
        yield (record.device, record.kind), record.sequence

    def reducer(key, sequences):
        numbers = list(sequences)
        return [len(numbers), sum(numbers)]

    return Observations("temperature", until=until).map(mapper, reducer)
"""

HARMFUL = """
import os
import signal

from gateway.mapreduce import Job, Observations

def job(how: str = "") -> Job:
    def mapper(record):
        if record.device == "cam2" and record.sequence == 3:
            if how == "exit":
                os._exit(3)
            elif how == "signal":
                os.kill(os.getpid(), signal.SIGSEGV)
            elif how == "memory":
                bytearray(4 << 30)
            elif how == "endless":
                while True:
                    pass
        yield record.device, 1

    def reducer(device, ones):
        while how in ("endless reducer", "endless combiner"):
            pass
        return sum(ones)

    combiner = None if how == "endless reducer" else reducer
    options = {"deadline_s": 1.5} if how.startswith("endless") else {}
    return Observations("temperature").map(mapper, reducer, combiner, **options)
"""


@pytest.mark.slow
def test_jobs_on_a_network_that_is_up(tmp_path: Path) -> None:
    slow, harmful = tmp_path / "slow.py", tmp_path / "harmful.py"
    slow.write_text(SLOW)
    harmful.write_text(HARMFUL)
    with up(tmp_path, "-a", "star") as system, system.http() as http:
        await_(lambda: http.get("/readyz").status_code == 200)
        await_(lambda: _kept(http, "cam2") > 30)

        for how in ("exit", "signal", "memory", "endless"):
            state, rows = _run(system, tmp_path, str(harmful), "--set", f"how={how}")
            assert state["bad_records"] == 1, how
            assert state["bad"][0][1] == "cam2:3"
            assert rows
            # `/readyz` is no proof of harm: on a busy machine it times out after a second.
            assert not any(device["failed"] for device in http.get("/api/v1/network").json()["devices"])

        # What never ends and is of no single record is tried a few times, and no record is blamed.
        for how, task in (("endless reducer", "reduce"), ("endless combiner", "map")):
            endless = _command(system, tmp_path, "run", str(harmful), "--set", f"how={how}")
            assert endless.returncode == 1
            assert f"{task} task" in endless.stderr
            assert "failed 4 times: it took longer than its deadline" in endless.stderr
            assert _jobs(system)[0]["bad_records"] == 0

        # How a job would run: of the whole store, and of the one slot that a named device is in.
        whole = _explained(system, tmp_path, "--set", "kind=*")
        one = _explained(system, tmp_path, "--set", "kind=*", "--set", "device=cam2")
        assert whole["key"] == ["device", "kind", "window"]
        assert len(whole["splits"]) > len(one["splits"]) == 1
        assert sum(split["size"] for split in whole["splits"]) > one["splits"][0]["size"] > 30
        for split in (*whole["splits"], *one["splits"]):
            assert set(split["read_by"].split(" or ")) == {"store1", "store2", "store3"}
        told = http.get("/api/v1/splits", params={"first": 0, "last": 16_383}).json()
        assert sum(split["keys"] for split in told) >= sum(split["size"] for split in whole["splits"])

        # A storage host dies in the middle; the answer is that over the export of the same stretch.
        settled_s = 3000.0  # in the data set: five seconds here
        until = -settled_s + min(
            latest["t_event"]
            for device in http.get("/api/v1/devices").json()
            for latest in device["latest"]
            if latest["kind"] == "temperature"
        )
        await_(lambda: all(row["waiting"] == 0 for row in http.get("/api/v1/destinations").json()))
        export = tmp_path / "export.ndjson"
        lines = [
            http.get(
                f"/api/v1/devices/{device}/temperature/observations",
                params={"format": "ndjson", "until": until},
            ).text
            for device in ("cam1", "cam2", "cam3", "cam4")
        ]
        export.write_text("".join(lines))
        parameters = {"until": until}
        alone = run_local(JobSource("slow", "slow.py", SLOW, dict(parameters)), [export])
        assert alone.records > 60
        query = "select device, sequence, time, celsius from readings where kind = 'temperature' order by all"
        stored = _command(system, tmp_path, "sql", query, "--until", str(until), *AS_CSV)
        assert len(stored.stdout.splitlines()) == 1 + alone.records, stored.stderr
        assert (
            stored.stdout == _command(system, tmp_path, "sql", query, "--input", str(export), *AS_CSV).stdout
        )
        job = subprocess.Popen(
            [
                *COMMAND,
                "job",
                "run",
                str(slow),
                "--at",
                _at(system),
                "--set",
                f"until={until}",
                "--format",
                "csv",
            ],
            cwd=tmp_path,
            stdout=subprocess.PIPE,
            text=True,
        )
        await_(
            lambda: any(
                listed["name"] == "slow" and listed["state"] in ("running", "done")
                for listed in _jobs(system)
            )
        )
        http.post("/api/v1/faults", json={"fault": "crash", "device": "store2"}).raise_for_status()
        out, _ = job.communicate(timeout=90.0)
        assert job.returncode == 0
        assert out == alone.table().csv().replace("\r\n", "\n")
        newest = _jobs(system)[0]
        assert newest["counters"] == {"seen": alone.records}
        assert newest["maps"] == newest["local_maps"] or newest["read_far_bytes"] > 0

        # What is no job is one line, and cancelling is at once.
        (tmp_path / "typo.py").write_text(SLOW.replace("record.kind", "record.knd"))
        failed = _command(system, tmp_path, "run", "typo.py", "--set", f"until={until}")
        assert failed.returncode == 1
        assert "typo.py:10: AttributeError" in failed.stderr
        stuck = SLOW.replace("sleep(0.01)", "sleep(3600)")  # it cannot finish before it is cancelled
        id_ = http.post("/api/v1/jobs", json={"source": stuck, "parameters": {"until": 9e9}}).json()["id"]
        assert _command(system, tmp_path, "cancel", id_).stdout == f"job {id_} is cancelled\n"
        assert http.get(f"/api/v1/jobs/{id_}/result").status_code == 409


def _run(system: Up, folder: Path, *arguments: str) -> tuple[dict[str, Any], list[str]]:
    """Run a job to its end: its state, and the lines of its result."""
    done = _command(system, folder, "run", *arguments, *AS_CSV)
    assert done.returncode == 0, done.stderr
    return _jobs(system)[0], done.stdout.splitlines()[1:]


def _explained(system: Up, folder: Path, *options: str) -> dict[str, Any]:
    done = _command(system, folder, "explain", "hourly", "--json", *options)
    assert done.returncode == 0, done.stderr
    explanation: dict[str, Any] = json.loads(done.stdout)
    return explanation


def _jobs(system: Up) -> list[dict[str, Any]]:
    with system.http() as http:
        jobs: list[dict[str, Any]] = http.get("/api/v1/jobs").json()["jobs"]
    return jobs


def _command(system: Up, folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*COMMAND, "job", *arguments, "--at", _at(system)],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=2 * PATIENCE_S,
        check=False,
    )


def _at(system: Up) -> str:
    return f"http://127.0.0.1:{system.port('http')}"


def _kept(http: Any, device: str) -> int:
    kept = {entry["name"]: entry["kept"] for entry in http.get("/api/v1/devices").json()}
    return int(kept.get(device, 0))


def test_a_gateway_that_is_not_there_is_one_line(tmp_path: Path) -> None:
    done = subprocess.run(
        [*COMMAND, "job", "run", "hourly", "--at", "http://127.0.0.1:9"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, len(done.stderr.splitlines())) == (1, 1)
    assert "birdhouse up" in done.stderr
