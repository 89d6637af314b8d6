"""Years of readings in `birdhouse serve --pack`, beside InfluxDB 1.6: `python -m bench.series [READINGS]`.

Each store runs alone, in a fresh folder. It imports a file, settles, and then answers `hourly` and charts.
CPU time is that of all processes, clients included. The benchmark fails if the answers differ.
docs/design/performance.md describes the method.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator
from math import isclose, sin, tau
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.programs import require
from bench.series_stores import Birdhouse, Influx, Interval, Reading
from bench.serve import DEVICES, HOUR_READINGS, START_S, measure
from underlay.hosting.disks.rocks.garbage import QUIET_S

NAMES = [f"box{number:02}" for number in range(DEVICES)]
DAY_S = 86_400
SETTLE_S = 2.5 * QUIET_S
"""A replica compacts after its first whole quiet interval, which ends at most two intervals after a write."""


class Figures(NamedTuple):
    import_s: float
    import_wall_s: float
    settling_s: float
    reading_bytes: float
    hourly_s: float
    hourly_wall_s: float
    chart_ms: float
    peak_mb: float


TITLES_AND_AIMS = {
    "import_s": ("import, CPU s", "ratio 2.5"),
    "import_wall_s": ("import, elapsed s", ""),
    "settling_s": ("settling, CPU s", ""),
    "reading_bytes": ("bytes per reading and replica", "ratio 1"),
    "hourly_s": ("hourly, CPU s", "ratio 1"),
    "hourly_wall_s": ("hourly, elapsed s", ""),
    "chart_ms": ("chart, CPU ms", "ratio 1"),
    "peak_mb": ("largest process, MB", "512 MB"),
}


def readings(count: int, *, noisy: bool) -> Iterator[Reading]:
    """One temperature per device and minute: a daily cycle with Gaussian noise.

    Regular readings come on the minute and have two decimals. Noisy ones come at a random millisecond of
    their minute and use all digits of a float, which is the worst case for compression.
    """
    rng = Random(0)
    for number in range(count):
        minute, device = divmod(number, DEVICES)
        time_s = START_S + 60 * minute
        value = 10 + device / 2 + 5 * sin(tau * time_s / DAY_S)
        if noisy:
            yield NAMES[device], 1000 * time_s + rng.randrange(60_000), rng.gauss(value, 1)
        else:
            yield NAMES[device], 1000 * time_s, round(rng.gauss(value, 0.1), 2)


def run(store: Birdhouse | Influx, data: str, options: argparse.Namespace) -> tuple[Figures, list[Interval]]:
    """Return a store's figures, and the intervals of all its charts."""
    store.write_input(readings(options.readings, noisy=data == "noisy"))
    span_s = min(365 * DAY_S, options.readings // HOUR_READINGS * 3600)
    intervals: list[Interval] = []

    def chart_each_series() -> None:
        for device in NAMES:
            intervals.extend(store.chart(device, START_S, START_S + span_s))

    with store.running():
        load = measure(store.load)
        settling = measure(lambda: time.sleep(options.settle_s))
        replica_bytes = store.replica_bytes()
        jobs = [measure(store.hourly) for _ in range(options.rounds)]
        charts = [measure(chart_each_series) for _ in range(options.rounds)]
    figures = Figures(
        import_s=load.cpu_s,
        import_wall_s=load.wall_s,
        settling_s=settling.cpu_s,
        reading_bytes=replica_bytes / options.readings,
        hourly_s=median(cost.cpu_s for cost in jobs),
        hourly_wall_s=median(cost.wall_s for cost in jobs),
        chart_ms=median(cost.cpu_s for cost in charts) * 1000 / DEVICES,
        peak_mb=max(cost.peak_mb for cost in (load, settling, *jobs, *charts)),
    )
    return figures, intervals


def agree(ours: Interval, theirs: Interval) -> bool:
    """Only the means may differ, in their last digits, because InfluxDB rounds after each addition."""
    return isclose(ours.mean, theirs.mean, rel_tol=1e-12) and ours._replace(mean=theirs.mean) == theirs


def compare(folder: Path, data: str, options: argparse.Namespace) -> None:
    birdhouse = Birdhouse(folder, pack=options.pack)
    our_figures, our_charts = run(birdhouse, data, options)
    influx = Influx(folder, birdhouse.chart_interval_s)
    their_figures, their_charts = run(influx, data, options)
    print_table(f"{options.readings:,} {data} readings", our_figures, their_figures)

    counted = 0
    for (*our_key, ours), (*their_key, theirs) in zip(birdhouse.hours(), influx.hours(), strict=True):
        if our_key != their_key or not agree(ours, theirs):
            sys.exit(f"hourly differs: Birdhouse has {our_key} {ours}, InfluxDB {their_key} {theirs}")
        counted += ours.readings
    if counted != options.readings:
        sys.exit(f"hourly counts only {counted:,} readings")
    for ours, theirs in zip(our_charts, their_charts, strict=True):
        if not agree(ours, theirs):
            sys.exit(f"a chart differs: Birdhouse has {ours}, InfluxDB {theirs}")
    print("Both give the same answers.\n", flush=True)


def print_table(heading: str, ours: Figures, theirs: Figures) -> None:
    print(f"{heading:30} {'Birdhouse':>10} {'InfluxDB':>10} {'ratio':>7}  aim, at most")
    for field, our_value, their_value in zip(Figures._fields, ours, theirs, strict=True):
        title, aim = TITLES_AND_AIMS[field]
        ratio = f"{our_value / their_value:.2f}" if their_value >= 0.01 else ""
        print(f"{title:30} {our_value:10.2f} {their_value:10.2f} {ratio:>7}  {aim}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("readings", type=int, nargs="?", default=20_000_000)
    parser.add_argument("--data", choices=("regular", "noisy"), help="default: both")
    parser.add_argument("--no-pack", dest="pack", action="store_false", help="serve without --pack")
    parser.add_argument("--rounds", type=int, default=3, help="repetitions of each query")
    parser.add_argument("--settle-s", type=float, default=SETTLE_S, help="idle time after each import")
    options = parser.parse_args()
    if options.readings < HOUR_READINGS or options.rounds < 1 or options.settle_s < 0:
        parser.error(f"needs at least {HOUR_READINGS} readings and one round, and --settle-s >= 0")
    require("series")
    # An installed package has its bytecode, so commands may keep it even where that is turned off.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for data in [options.data] if options.data else ["regular", "noisy"]:
        with TemporaryDirectory(prefix="birdhouse-bench-") as folder:
            compare(Path(folder), data, options)


if __name__ == "__main__":
    main()
