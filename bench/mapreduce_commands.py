"""Whole commands beside DuckDB's whole command on two cores: `python -m bench.mapreduce_commands`.

Both start an interpreter, read the same file, and write the same hourly figures as CSV. They run in turns,
and the ratio of their CPU times, over all processes, is the median of these pairs. Memory is the peak of the
summed resident sets of a command's processes. The results must agree.
"""

from __future__ import annotations

import argparse
import csv
import os
import resource
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from math import isclose
from pathlib import Path
from statistics import median
from typing import NamedTuple

import duckdb
import psutil

MEMORY_MB_MAX = 1000
ROWS, LARGE_ROWS = 3_000_000, 30_000_000
LARGE_TARGETS = {"plain": 2.3, "parquet": 4, "sql": 3, "sql-parquet": 4.5}
_DAILY_ROWS = 1500
_HOURS = 175
_START_S = 1_729_800_000
"""The hours include the end of summer time in Berlin."""
_FIGURES = "count({0}) as n, avg({0}) as mean, min({0}) as min, max({0}) as max"
_LONG = "device, 'temperature' as kind, {} as time, value"
_UTC = "make_timestamp(us)"
_DUCKDB = "import duckdb, sys; duckdb.connect(config={'threads': 2}).execute(sys.argv[1])"


@dataclass(frozen=True)
class Case:
    """A file, as SQL over `device`, `us` and `value`, and how each side reads it."""

    target: float = 3
    columns: str = _LONG.format("us // 1000000")
    device: str = "device"
    hour: str = "time // 3600"
    value: str = "value"
    suffix: str = "csv"
    writing: str = ""
    devices: int = 200
    step_s: float = 0
    """The time between a device's readings. By default they fill `_HOURS`."""
    command: tuple[str, ...] = ("run", "hourly")
    daily: bool = False
    """Whether the rows are divided among files of `_DAILY_ROWS`."""


class Cost(NamedTuple):
    cpu_s: float
    wall_s: float
    peak_mb: float


_SQL = f"select device, floor(t_event / 3600), {_FIGURES.format('value')} from readings group by all"
_ISO = _LONG.format(f"strftime({_UTC}, '%Y-%m-%dT%H:%M:%SZ')")
_ISO_HOUR = "epoch_us(time) // 3600000000"
CASES = {
    "plain": Case(),
    "iso": Case(2.6, _ISO, hour=_ISO_HOUR),
    "yearless": Case(
        columns=_LONG.format(f"strftime({_UTC}, '%b %d %H:%M:%S')"),
        hour="date_trunc('hour', strptime('2024 ' || time, '%Y %b %d %H:%M:%S'))",
        command=("run", "hourly", "--time-format", "%b %d %H:%M:%S from 2024-10"),
    ),
    "nanoseconds": Case(columns=_LONG.format("us * 1000 + i % 200 * 1009"), hour="time // 3600000000000"),
    "quoted": Case(writing="(force_quote *)"),
    "wide": Case(
        columns="device, us // 1000000 as time, value as temperature, i % 90 as humidity, i % 7 as light",
        value="temperature",
    ),
    "local": Case(
        columns=_LONG.format("timezone('Europe/Berlin', to_timestamp(us // 1000000))"),
        hour="date_trunc('hour', time)",
        command=("run", "hourly", "--timezone", "Europe/Berlin"),
    ),
    "gzip": Case(suffix="csv.gz"),
    "jsonl": Case(suffix="jsonl"),
    "decimals": Case(
        columns="device, 'temperature' as kind, us // 1000000 as time, hash(i) % 45000000 / 1e6 as value"
    ),
    "composed": Case(
        columns="'site' || i % 200 // 2 as station, if(i % 2, 'air', 'soil') as sensor, "
        "us // 1000000 as time, value as temperature",
        device="station, sensor",
        value="temperature",
    ),
    "units": Case(
        columns=_LONG.format("us // 1000000") + ", if(i % 2, '°F', '°C') as unit",
        value="if(unit = '°F', (value - 32) / 1.8, value)",
    ),
    "daily": Case(devices=1, step_s=86_400 / _DAILY_ROWS, daily=True),
    "parquet": Case(4, _LONG.format(_UTC), hour="date_trunc('hour', time)", suffix="parquet"),
    "devices": Case(devices=100_000, step_s=60),
    "sql": Case(columns=_ISO, hour=_ISO_HOUR, command=("sql", _SQL)),
    "sql-parquet": Case(
        4.5, _LONG.format(_UTC), hour="date_trunc('hour', time)", suffix="parquet", command=("sql", _SQL)
    ),
}


def write_file(case: Case, rows: int, path: Path) -> None:
    """Write readings in time order."""
    step_us = int(1e6 * (case.step_s or max(1, _HOURS * 3600 * case.devices // rows)))
    with duckdb.connect() as connection:
        connection.execute(f"""
            set enable_progress_bar = false;
            copy (select {case.columns} from (
                select i, 'cam' || i % {case.devices} as device, (hash(i) % 4500)::int / 100 as value,
                    {_START_S * 10**6} + i // {case.devices} * {step_us} as us from range({rows}) t(i)
            )) to '{path}' {case.writing}
        """)


def divide(path: Path) -> Path:
    """Write a file's rows to daily files beside it, and return their glob."""
    with path.open() as file:
        header = next(file)
        for day, rows in enumerate(iter(lambda: "".join(islice(file, _DAILY_ROWS)), "")):
            path.with_name(f"day{day:05}.csv").write_text(header + rows)
    return path.with_name("day*.csv")


def compare(name: str, rows: int, pairs: int, folder: Path) -> None:
    """Print one line for a case."""
    case = CASES[name]
    path, ours, theirs = folder / f"readings.{case.suffix}", folder / "ours.csv", folder / "theirs.csv"
    write_file(case, rows, path)
    if case.daily:
        path = divide(path)
    program = str(Path(sys.executable).with_name("birdhouse"))
    query = f"select {case.device}, {case.hour}, {_FIGURES.format(case.value)} from '{path}'"
    commands = (
        [program, "job", *case.command, "--input", str(path), "--out", str(ours)],
        [sys.executable, "-c", _DUCKDB, f"copy ({query} group by all order by all) to '{theirs}'"],
    )
    runs = [[_measure(command) for command in commands] for _ in range(pairs)]
    if not all(map(isclose, _totals(ours), _totals(theirs))):
        raise RuntimeError(f"{name}: the results differ")
    ratio = median(own.cpu_s / other.cpu_s for own, other in runs)
    own, other = map(_typical, zip(*runs, strict=True))
    target = LARGE_TARGETS.get(name, case.target) if rows >= LARGE_ROWS else case.target
    verdict = "met" if ratio <= target and own.peak_mb < MEMORY_MB_MAX else "MISSED"
    costs = "".join(f"{cost.cpu_s:9.2f}{cost.wall_s:9.2f}{cost.peak_mb:6.0f}" for cost in (own, other))
    print(f"{name:12}{costs}{ratio:7.1f}{target:8g}  {verdict}", flush=True)


def _typical(costs: tuple[Cost, ...]) -> Cost:
    cpus_s, walls_s, peaks_mb = zip(*costs, strict=True)
    return Cost(median(cpus_s), median(walls_s), max(peaks_mb))


def _measure(command: list[str]) -> Cost:
    before_s, began_s, peak_bytes = _children_cpu_s(), time.perf_counter(), 0
    with psutil.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        while process.poll() is None:
            with suppress(psutil.NoSuchProcess):
                family = (process, *process.children(recursive=True))
                peak_bytes = max(peak_bytes, sum(member.memory_info().rss for member in family))
            with suppress(psutil.TimeoutExpired):
                process.wait(0.03)
        took_s = time.perf_counter() - began_s
        if process.returncode:
            raise RuntimeError(process.stderr.read().decode())
    return Cost(_children_cpu_s() - before_s, took_s, peak_bytes / 1e6)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _totals(path: Path) -> tuple[float, float]:
    """The number of readings in a result, and their sum."""
    with path.open() as file:
        rows = [(int(row["n"]), float(row["mean"])) for row in csv.DictReader(file)]
    return sum(n for n, _ in rows), sum(n * mean for n, mean in rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--rows", type=int, nargs="+", default=[ROWS, LARGE_ROWS])
    parser.add_argument(
        "--cases", nargs="+", choices=CASES, help="default: all, or four from 30 million rows on"
    )
    parser.add_argument("--pairs", type=int, default=3)
    arguments = parser.parse_args()
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    for rows in arguments.rows:
        print(f"{rows:,} rows; the target also asks for less than {MEMORY_MB_MAX} MB")
        print(f"{'':12}{'Birdhouse':>24}{'DuckDB':>24}")
        print(f"{'':12}{'   CPU, s  wall, s    MB' * 2}{'ratio':>7}{'target':>8}")
        for name in arguments.cases or (LARGE_TARGETS if rows >= LARGE_ROWS else CASES):
            with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as folder:
                compare(name, rows, arguments.pairs, Path(folder))


if __name__ == "__main__":
    main()
