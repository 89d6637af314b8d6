"""Whole jobs on four Dask workers: `python -m bench.mapreduce_dask [--mb N ...] [--rows N ...]`.

The input is in SeaweedFS on loopback, in eight files that follow each other in time. The workers share no
folder. Each process reaches S3 through a proxy of its own, which counts the bytes.

- `--mb` runs weekly statistics over that much CSV, and over as much Parquet.
- `--rows` writes a result of that many rows with `--out`, for the peak memory of the client.

DuckDB checks the number of readings in each result.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO

import httpx

from tests.s3_server import Meter, s3_server
from tests.waiting import until

WORKERS = 4
FILES = 8
ROW_BYTES = {"csv": 31.6, "parquet": 7.6}
_PROGRAMS = Path(sys.executable).parent
_LOOPBACK = ("--host", "127.0.0.1", "--dashboard-address", "127.0.0.1:0", "--no-dashboard")
Put = Callable[[str, BinaryIO], object]


def duckdb_value(query: str) -> int:
    """Run a query in another process, because a child's peak memory includes that of its parent."""
    code = "import duckdb, sys; print(); print(duckdb.execute(sys.argv[1]).fetchone()[0])"
    return int(subprocess.check_output([sys.executable, "-c", code, query]).split()[-1])


def upload(put: Put, folder: Path, name: str, form: str, rows: int, step_s: int) -> int:
    """Store readings of 100 devices under a prefix, and return their size."""
    time_cell = f"timestamp '2000-01-01' + to_seconds(i // 100 * {step_s})"
    value = "(hash(i) % 30000000)::int / 1e6"  # many digits, or 600 MB of Parquet would be 400 million rows
    if form == "csv":
        time_cell = f"strftime({time_cell}, '%Y-%m-%dT%H:%M:%SZ')"
        value = f"round({value}, 1)"
    file = folder / f"part.{form}"
    size_bytes = 0
    for n in range(FILES):
        duckdb_value(f"""copy (select 'box' || i % 100 as device, {time_cell} as time, {value} as temperature
            from range({rows * n // FILES}, {rows * (n + 1) // FILES}) t(i)) to '{file}'""")
        size_bytes += file.stat().st_size
        _put_patiently(put, f"birds/{name}/part{n}.{form}", file)
    return size_bytes


def _put_patiently(put: Put, key: str, file: Path) -> None:
    """SeaweedFS refuses large objects in its first seconds."""
    for attempts_left in reversed(range(30)):
        try:
            with file.open("rb") as content:
                put(key, content)
            return
        except httpx.HTTPError:
            if not attempts_left:
                raise
            time.sleep(2)


@contextmanager
def cluster(folder: Path) -> Iterator[tuple[str, list[Meter]]]:
    """Start a scheduler and its workers. Yield its address and their meters."""
    with ExitStack() as stack:

        def start(name: str, *arguments: str, **settings: str) -> Path:
            home = folder / name
            home.mkdir()
            log = stack.enter_context((home / "log").open("w"))
            command = [str(_PROGRAMS / "dask"), *arguments, *_LOOPBACK]
            environment = {**os.environ, "TMPDIR": str(home), **settings}
            process = stack.enter_context(subprocess.Popen(command, cwd=home, env=environment, stderr=log))
            stack.callback(process.terminate)
            return home

        file = start("scheduler", "scheduler", "--port", "0", "--scheduler-file", "address") / "address"
        until(lambda: file.exists() and file.read_text())
        address = json.loads(file.read_text())["address"]
        meters = [stack.enter_context(Meter()) for _ in range(WORKERS)]
        flags = ("--nthreads", "1", "--no-nanny", "--memory-limit", "2GB")
        homes = [
            start(f"worker{n}", "worker", address, *flags, AWS_ENDPOINT_URL=meter.url)
            for n, meter in enumerate(meters)
        ]
        until(lambda: all("Registered to" in (home / "log").read_text() for home in homes))
        yield address, meters


def run_job(address: str, name: str, window: str, out: Path) -> tuple[float, float, int]:
    """Return the command's seconds, its peak memory in MB, and the bytes that it fetched itself."""
    command = [str(_PROGRAMS / "birdhouse"), "job", "run", "hourly", "--set", f"window={window}"]
    command += ["--input", f"s3://birds/{name}", "--scheduler", address, "--out", str(out)]
    began_s = time.perf_counter()
    with Meter() as meter:
        environment = {**os.environ, "AWS_ENDPOINT_URL": meter.url}
        with subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        ) as job:
            assert job.stdout
            output = job.stdout.read()
            _, status, usage = os.wait4(job.pid, 0)
    assert status == 0, output.decode()
    return time.perf_counter() - began_s, usage.ru_maxrss * 1024 / 1e6, meter.fetched_bytes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mb", type=int, nargs="*", default=[60, 600])
    parser.add_argument("--rows", type=int, nargs="*", default=[1_000_000, 10_000_000])
    options = parser.parse_args()
    cases = [(form, round(mb * 1e6 / ROW_BYTES[form]), 300, "7d") for mb in options.mb for form in ROW_BYTES]
    cases += [("csv", rows, 3600, "1h") for rows in options.rows]
    print(
        "| Input | Result rows | Fetched, times the input | Busiest worker | Client's memory, MB | Time, s |"
    )
    print("|---|---|---|---|---|---|")
    with TemporaryDirectory() as name, s3_server(Path(name)) as put, cluster(Path(name)) as (address, meters):
        for number, (form, rows, step_s, window) in enumerate(cases):
            size_bytes = upload(put, Path(name), f"case{number}", form, rows, step_s)
            for meter in meters:
                meter.fetched_bytes = 0
            out = Path(name, f"out{number}.csv")
            time_s, peak_mb, client_bytes = run_job(address, f"case{number}", window, out)
            assert duckdb_value(f"select sum(#4) from '{out}'") == rows
            result_rows = duckdb_value(f"select count(*) from '{out}'")
            fetched = [client_bytes, *(meter.fetched_bytes for meter in meters)]
            print(
                f"| {size_bytes / 1e6:.0f} MB of {form} | {result_rows:,} | {sum(fetched) / size_bytes:.2f} "
                f"| {100 * max(fetched) / sum(fetched):.0f} % | {peak_mb:.0f} | {time_s:.0f} |",
                flush=True,
            )


if __name__ == "__main__":
    main()
