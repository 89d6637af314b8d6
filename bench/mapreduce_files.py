"""A group-by over a CSV file on two cores, beside DuckDB and Dask. Prints each target as met or missed.

The file is in time order and has 35,000 keys at every size. Times run from the call to the result in memory,
without imports or the start of a cluster. Typed aggregates and DuckDB get the best of three runs. The engine
has two workers on loopback and stores its result. Dask runs the same functions through `bag` and `foldby`.
Memory is the peak of the summed resident sets of all processes of `birdhouse job run`.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

import psutil

from gateway.ingest.http.server import http_binding
from gateway.mapreduce import JobSource
from gateway.mapreduce.engine.coordinator import CoordinatorConfig
from gateway.mapreduce.engine.deployment import jobs_plan
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.output.results import Result
from gateway.messages import NODE
from gateway.node import Gateway
from kv.client import Client
from kv.tiers import Tier, tier
from underlay.hosting.loopback import LocalDevices, Site, loopback_addresses
from underlay.node import Context
from underlay.plan import DevicePlan, NodePlan

DEVICES, HOURS = 200, 175
TYPED = """
from gateway.mapreduce import Count, Job, Max, Mean, Min, Observations

job = Observations().key("device").window("1h").aggregate(n=Count(), mean=Mean(), min=Min(), max=Max())
"""
RAW = """
from gateway.mapreduce import Job

def mapper(record):
    yield (record.device, int(record.t_event) // 3600), (1, round(record.value * 100))

def reducer(key, values):
    count = total = 0
    for n, value in values:
        count += n
        total += value
    return count, total

job = Job(mapper, reducer, reducer, key_names=("device", "hour"))
"""
_TYPED, _RAW = JobSource("typed", "typed.py", TYPED), JobSource("raw", "raw.py", RAW)
DASK = """
import sys
import time
from distributed import Client, LocalCluster
import dask.bag as bag
from gateway.mapreduce.data.records import Row
from raw import mapper, reducer

def parse(line):
    device, kind, t_event, value = line.rstrip().split(",")
    return Row(device, 0, kind, float(t_event), 0.0, {"value": float(value)})

def first(pair):
    return pair[0]

def add(total, pair):
    return reducer(None, (pair[1],)) if total is None else reducer(None, (total, pair[1]))

def combine(a, b):
    return b if a is None else a if b is None else reducer(None, (a, b))

if __name__ == "__main__":
    options = {"n_workers": 2, "threads_per_worker": 1, "dashboard_address": None, "host": "127.0.0.1"}
    with LocalCluster(**options) as cluster, Client(cluster):
        began_s = time.perf_counter()
        lines = bag.read_text(sys.argv[1], blocksize=16 << 20)
        readings = lines.filter(lambda line: not line.startswith("device,")).map(parse)
        pairs = readings.map(mapper).flatten()
        found = pairs.foldby(first, add, None, combine, None, split_every=8).compute()
        print(time.perf_counter() - began_s, len(found), sum(n for _, (n, _) in found))
"""
DUCKDB = """
import sys
import time
import duckdb

with duckdb.connect(config={"threads": 2}) as connection:
    connection.execute("set enable_progress_bar = false")
    began_s = time.perf_counter()
    found = connection.execute(
        "select device, t_event // 3600 as hour, count(*), avg(value), min(value), max(value) "
        f"from read_csv('{sys.argv[1]}') group by all"
    ).fetchall()
    print(time.perf_counter() - began_s, len(found), sum(row[2] for row in found))
"""


def write_readings(path: Path, count: int) -> None:
    """Write a CSV file of readings in time order."""
    rng = Random(1)
    step_s = HOURS * 3600 / (count / DEVICES)
    rounds = [
        "".join(f"cam{n},temperature,@,{rng.randint(-1000, 3500) / 100}\n" for n in range(DEVICES))
        for _ in range(2000)
    ]
    with path.open("w") as file:
        file.write("device,kind,t_event,value\n")
        for n in range(count // DEVICES):
            file.write(rng.choice(rounds).replace("@", str(1_356_998_400 + int(n * step_s))))
        file.flush()
        os.fsync(file.fileno())  # or the disk would be busy during the measurement


class Place:
    """A store of one host, a gateway, and two workers, on loopback."""

    def __init__(self, folder: Path, budget_bytes: int) -> None:
        from gateway.mapreduce.engine.worker import WorkerConfig

        store_tier = tier("paxos", ("sink",), 1, 1)
        connect = partial(_client, store_tier)
        workers = ("worker1", "worker2")
        addresses = loopback_addresses(("sink", *workers), "127.89.0.1")
        engine = jobs_plan(
            "sink",
            workers,
            connect,
            config=CoordinatorConfig(()),
            worker=WorkerConfig("", budget_bytes=budget_bytes),
        )
        devices = dict(engine)
        node = NodePlan(NODE, partial(Gateway, connect), 7000)
        own = engine["sink"]
        devices["sink"] = DevicePlan(
            (*store_tier.nodes()["sink"], node, *own.nodes), (*own.bindings, http_binding())
        )
        self.hosts = LocalDevices(Site(folder, devices, addresses))
        self.url = f"http://{addresses['sink']}:8080"

    def await_ready(self) -> None:
        """Wait until the store and both workers answer."""
        while True:
            try:
                with urllib.request.urlopen(f"{self.url}/api/v1/jobs", timeout=5) as answer:
                    workers = json.loads(answer.read())["workers"]
                with urllib.request.urlopen(f"{self.url}/readyz", timeout=5):
                    if all(doing == "idle" for doing in workers.values()):
                        return
            except OSError:
                pass
            time.sleep(0.1)


def _client(made: Tier, lanes: int) -> Client[Context]:
    return Client(made.directory(), lanes=lanes)


def group_by(count: int) -> None:
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as name:
        path = Path(name, "readings.csv")
        write_readings(path, count)
        print(f"{count:,} readings of {DEVICES} devices in {HOURS} hours, {path.stat().st_size / 1e6:.0f} MB")
        local_s = _beside_peers(path)
        _verdict("memory", _peak_mb(path), "MB", 1000)
        _scaling(path, count, local_s)
        _forms(path, count // 5)


def _beside_peers(path: Path) -> float:
    """Returns the time of typed aggregates on the local executor."""
    duckdb_s = min(_other(path.parent, "duckdb", DUCKDB, path) for _ in range(3))
    local_s, local = _best("local, typed", partial(run_local, _TYPED, [path]))
    local_raw_s, local_raw = _best("local, raw", partial(run_local, _RAW, [path]), 1)
    place = Place(path.parent, 64 << 20)
    with place.hosts:
        place.hosts.start("sink", "worker1", "worker2")
        place.await_ready()
        api = JobApiClient(place.url)
        engine_s, engine = _best("engine, typed", lambda: run_deployed(api, _TYPED, [path])[1])
        engine_raw_s, engine_raw = _best("engine, raw", lambda: run_deployed(api, _RAW, [path])[1], 1)
    if (local.digest, local_raw.digest) != (engine.digest, engine_raw.digest):
        raise RuntimeError("the executors give different bytes")
    dask_s = _other(path.parent, "dask", DASK, path)
    _verdict("typed aggregates, local", local_s / duckdb_s, "times DuckDB's time", 2)
    _verdict("typed aggregates, engine", engine_s / duckdb_s, "times DuckDB's time", 4)
    _verdict("raw functions, local", local_raw_s / dask_s, "times Dask's time", 1)
    _verdict("raw functions, engine", engine_raw_s / dask_s, "times Dask's time", 1)
    return local_s


def _scaling(path: Path, count: int, took_s: float) -> None:
    row_s = {count: took_s / count}
    for rows in (count // 10, 3 * count):
        write_readings(path, rows)
        row_s[rows] = _best("local, typed", partial(run_local, _TYPED, [path]))[0] / rows
    growth = max(row_s[count] / row_s[count // 10], row_s[3 * count] / row_s[count])
    _verdict(f"linear from {count // 10:,} to {3 * count:,} rows", growth, "times the time per row", 1.2)
    _verdict(f"memory at {3 * count:,} rows", _peak_mb(path), "MB", 1000)


def _forms(path: Path, count: int) -> None:
    write_readings(path, count)
    text = path.read_text()
    plain_s, plain = _best("plain", partial(run_local, _TYPED, [path]))
    for form, old, new, encoding in (
        ("one quoted name", "cam7,", '"cam7",', "utf-8"),
        ("Windows-1252", "temperature", "température", "cp1252"),
        ("UTF-16", "\n", "\r\n", "utf-16"),
    ):
        path.write_text(text.replace(old, new), encoding)
        took_s, result = _best(form, partial(run_local, _TYPED, [path]))
        if result.digest != plain.digest:
            raise RuntimeError(f"{form} changes the result")
        _verdict(form, took_s / plain_s, "times the plain file's time", 3)


def _verdict(what: str, figure: float, unit: str, target: float) -> None:
    print(
        f"{what}: {figure:.2f} {unit} (target: at most {target}): {'met' if figure <= target else 'MISSED'}"
    )


def _best(name: str, run: Callable[[], Result], repeats: int = 3) -> tuple[float, Result]:
    times_s, results = [], []
    for _ in range(repeats):
        began_s = time.perf_counter()
        results.append(run())
        times_s.append(time.perf_counter() - began_s)
    result = results[0]
    print(f"  {name}: {min(times_s):.2f} s, {result.records:,} records", *result.facts.slow_reads, sep="; ")
    return min(times_s), result


def _peak_mb(path: Path) -> float:
    program = Path(sys.executable).with_name("birdhouse")
    command = [program, "job", "run", "hourly", "--input", path, "--format", "csv"]
    began_s, peak_bytes = time.perf_counter(), 0
    with psutil.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        while process.poll() is None:
            with suppress(psutil.NoSuchProcess):
                family = (process, *process.children(recursive=True))
                peak_bytes = max(peak_bytes, sum(member.memory_info().rss for member in family))
            time.sleep(0.03)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, str(command))
    print(f"  the whole command, with imports and CSV output: {time.perf_counter() - began_s:.2f} s")
    return peak_bytes / 1e6


def _other(folder: Path, name: str, text: str, path: Path) -> float:
    script = folder / f"{name}_job.py"
    script.write_text(text)
    (folder / "raw.py").write_text(RAW)
    environment = {**os.environ, "PYTHONPATH": f"{folder}:{Path.cwd()}"}
    command = [sys.executable, str(script), str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, env=environment)
    if done.returncode:
        raise RuntimeError(done.stderr)
    took_s, keys, records = done.stdout.split()[-3:]
    print(f"  {name}: {float(took_s):.2f} s, {int(keys):,} keys, {int(records):,} records")
    return float(took_s)
