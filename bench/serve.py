"""The aims of `birdhouse serve`: `python -m bench.serve [SMALL LARGE] [--rounds N]`, with sizes in readings.

Each load goes into a fresh service on loopback, with the processes that `birdhouse serve` runs. The readings
are those of 20 devices, one a minute. An import is the whole command, with its start and its checks. HTTP
batches are JSON of 1000 readings, encoded beforehand and posted over four connections until all are stored.
Without TLS, neither the client nor the nodes use it; only this benchmark can turn it off.

CPU time is that of all processes. Loads of the small size take turns, and the median of the rounds counts.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from statistics import median
from typing import NamedTuple

import msgspec
import psutil

from gateway.api_client import ApiClient, ApiError
from gateway.cluster.client import client_of
from gateway.cluster.folder import ensure_local, open_machine
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from gateway.mapreduce.jobs import ready_made
from gateway.service.options import Options
from gateway.service.plan import site_of
from gateway.service.ports import chosen_ports
from tests.launcher import BIRDHOUSE
from tests.ports import free_port
from underlay.hosting.loopback import LocalDevices
from underlay.security.credentials import Role, token_file

DEVICES = 20
START_S = 1_704_067_200
HOUR_READINGS = 60 * DEVICES
PATIENCE_S = 120.0


class Cost(NamedTuple):
    wall_s: float
    cpu_s: float
    peak_mb: float
    """The most memory that any one process has had."""


class Service(NamedTuple):
    client: ApiClient
    options: tuple[str, ...]
    """What directs a command to it."""


def readings(count: int) -> Iterator[tuple[str, int, float]]:
    for n in range(count):
        yield f"box{n % DEVICES}", START_S + n // DEVICES * 60, n * 7919 % 3001 / 100


def write_table(path: Path, count: int) -> Path:
    with path.open("w") as file:
        file.write("device,kind,t_event,value\n")
        file.writelines(f"{device},temperature,{at},{value}\n" for device, at, value in readings(count))
    return path


def json_batches(count: int) -> Iterator[bytes]:
    documents = (
        {"device": device, "sequence": n // DEVICES, "kind": "temperature", "t_event": at, "payload": value}
        for n, (device, at, value) in enumerate(readings(count))
    )
    while batch := list(islice(documents, 1000)):
        yield msgspec.json.encode(batch)


@contextmanager
def serving(*, tls: bool) -> Iterator[Service]:
    with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as parent:
        folder = Path(parent, "data")
        ensure_local(folder, lambda _: None, pack=False, **chosen_ports(free_port(), {}))
        machine = open_machine(folder)
        site, url = site_of(machine, Options()), machine.cluster.urls[0]
        service = Service(client_of(folder, Role.ADMIN), ("--dir", str(folder)))
        if not tls:
            # Without certificates, nodes recognise each other by their addresses.
            network = site.addresses["store1"].rpartition(".")[0]
            addresses = {**site.addresses, machine.cluster.gateways[0]: f"{network}.4"}
            site = msgspec.structs.replace(site, identity=None, addresses=addresses)
            options = "--at", url, "--token-file", str(token_file(machine.tokens, Role.ADMIN))
            service = Service(ApiClient([url], machine.credentials.tokens[Role.ADMIN]), options)
        with machine.claim(), LocalDevices(site) as devices:
            devices.start()
            request(service, "GET", "/readyz")
            yield service


def request(service: Service, method: str, path: str, body: bytes | None = None) -> None:
    deadline_s = time.monotonic() + PATIENCE_S
    while True:
        try:
            answer = service.client.request(method, path, body, {"Content-Type": "application/json"})
        except ApiError as error:
            if error.status not in (0, 429, 503) or time.monotonic() > deadline_s:
                raise
            time.sleep(0.1)
        else:
            assert b"dead-letter" not in answer, answer[:200]
            return


def post(service: Service, batches: list[bytes]) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(partial(request, service, "POST", "/api/v1/observations"), batches))


def load(service: Service, table: Path) -> None:
    command("import", str(table), *service.options)


def command(*arguments: str) -> None:
    done = subprocess.run([*BIRDHOUSE, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def hourly(service: Service, records: int, **bounds: int) -> None:
    _, result = run_deployed(JobApiClient(service.client), ready_made("hourly", {**bounds}))
    assert result.records == records, result.records


def measure(work: Callable[[], None]) -> Cost:
    def timed() -> float:
        began_s = time.perf_counter()
        work()
        return time.perf_counter() - began_s

    before_s, sampling_s, peak_mb = cpu_s(), time.thread_time(), 0.0
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(timed)
        while not running.done():
            with suppress(TimeoutError):
                running.result(0.25)
            peak_mb = max(peak_mb, *peaks_mb())
    return Cost(running.result(), cpu_s() - before_s - (time.thread_time() - sampling_s), peak_mb)


def cpu_s() -> float:
    total_s = 0.0
    for process in (psutil.Process(), *psutil.Process().children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            total_s += sum(process.cpu_times()[:4])  # with the children that have ended
    return total_s


def peaks_mb() -> Iterator[float]:
    for process in psutil.Process().children(recursive=True):
        with suppress(OSError):
            for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                if line.startswith("VmHWM:"):
                    yield int(line.split()[1]) * 1024 / 1e6


def http_batches(count: int, *, tls: bool) -> Cost:
    with serving(tls=tls) as service:
        return measure(partial(post, service, list(json_batches(count))))


def measurements(folder: Path, small: int, large: int, rounds: int) -> Iterator[tuple[str, int, Cost]]:
    table = write_table(folder / "readings.csv", small)
    for _ in range(rounds):
        for tls, suffix in ((True, ""), (False, ", no TLS")):
            yield f"HTTP batches{suffix}", small, http_batches(small, tls=tls)
            with serving(tls=tls) as service:
                yield f"import{suffix}", small, measure(partial(load, service, table))
    for count in (small, large):
        write_table(table, count)
        with serving(tls=True) as service:
            yield "import", count, measure(partial(load, service, table))
            yield "import again", count, measure(partial(load, service, table))
            yield from whole_jobs(service, table, count, rounds if count == small else 1)
            since = START_S + count // HOUR_READINGS // 2 * 3600
            one_hour = partial(hourly, service, HOUR_READINGS, since=since, until=since + 3600)
            for _ in range(5):
                yield "one-hour job", count, measure(one_hour)


def whole_jobs(service: Service, table: Path, count: int, rounds: int) -> Iterator[tuple[str, int, Cost]]:
    """Run the same command over the store and over the imported file, in turns."""
    stored, filed = table.with_name("stored.csv"), table.with_name("filed.csv")
    job = partial(command, "job", "run", "hourly", "--out")
    for _ in range(rounds):
        yield "job over the store", count, measure(partial(job, str(stored), *service.options))
        before_s = sum(os.times()[2:4])
        cost = measure(partial(job, str(filed), "--input", str(table)))
        yield "job over the file", count, cost._replace(cpu_s=sum(os.times()[2:4]) - before_s)  # no service
    assert stored.read_bytes() == filed.read_bytes()


def print_aims(costs: dict[tuple[str, int], Cost], small: int, large: int) -> None:
    aims = (
        ("import's rate / HTTP batches'", "at least 2", ("HTTP batches", small), ("import", small), 1),
        ("import per reading, large / small", "about 1", ("import", large), ("import", small), small / large),
        ("one-hour job, large / small", "at most 1.5", ("one-hour job", large), ("one-hour job", small), 1),
        *(
            (f"job, store / file, {n:,}", "at most 5", ("job over the store", n), ("job over the file", n), 1)
            for n in (small, large)
        ),
        *(
            (f"rate with / without TLS, {way}", "at least 0.75", (f"{way}, no TLS", small), (way, small), 1)
            for way in ("HTTP batches", "import")
        ),
    )
    print(f"\n{'ratio':40} {'wall':>6} {'CPU':>6}  aim")
    for name, aim, above, below, scale in aims:
        wall, cpu = (scale * costs[above][n] / costs[below][n] for n in (0, 1))
        print(f"{name:40} {wall:6.2f} {cpu:6.2f}  {aim}")
    print(f"{'largest process, MB':40} {max(cost.peak_mb for cost in costs.values()):13.0f}  under 512")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("small", type=int, nargs="?", default=200_000)
    parser.add_argument("large", type=int, nargs="?", default=2_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only-http", action="store_true", help="only HTTP batches of the small size")
    args = parser.parse_args()
    if not HOUR_READINGS <= args.small < args.large or args.rounds < 1:
        parser.error(f"needs {HOUR_READINGS} <= small < large, and at least one round")
    if args.only_http:
        for _ in range(args.rounds):
            cost = http_batches(args.small, tls=True)
            print(f"HTTP batches, {args.small:,}: wall {cost.wall_s:.2f} s, CPU {cost.cpu_s:.2f} s")
        return
    runs: dict[tuple[str, int], list[Cost]] = {}
    with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as folder:
        for name, count, cost in measurements(Path(folder), args.small, args.large, args.rounds):
            print(f"{name}, {count:,}: {cost.wall_s:.2f} s", file=sys.stderr, flush=True)
            runs.setdefault((name, count), []).append(cost)
    costs = {}
    print(f"{'':22} {'readings':>10} {'wall, s':>8} {'CPU, s':>8} {'peak, MB':>9}")
    for (name, count), samples in runs.items():
        walls_s, cpus_s, peaks = zip(*samples, strict=True)
        cost = costs[name, count] = Cost(median(walls_s), median(cpus_s), max(peaks))
        print(f"{name:22} {count:10,} {cost.wall_s:8.2f} {cost.cpu_s:8.2f} {cost.peak_mb:9.0f}")
    print_aims(costs, args.small, args.large)


if __name__ == "__main__":
    main()
