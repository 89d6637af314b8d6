"""Prints the parity table of docs/design/validation.md.

Run `python -m tests.parity.table FOLDER [ROW ...]` as root.

Each row is one run on each fabric, with the same seed, and the bands are those of `birdhouse diff`. The runs
stay in FOLDER, and valid ones are not repeated. Use a new folder after a change to the product.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import zlib
from collections.abc import Sequence
from fnmatch import fnmatchcase
from itertools import combinations
from math import inf
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import topologies
from tests.parity.rows import ROWS, Row
from topologies.metrics import Summary
from topologies.metrics.across_runs.difference import within_band
from underlay.errors import RunFailed, Unavailable

AGREEING_RATIO_MIN = 0.9


class Column(NamedTuple):
    title: str
    scale: float


COLUMNS = {
    "delivery_ratio": Column("Delivery, %", 100),
    "latency_p50_s": Column("Median latency, ms", 1000),
    "bytes_on_air": Column("Traffic, kB", 0.001),
}

Figures = dict[str, float | None]
"""By the keys of COLUMNS. None is an infinite latency, and a figure that does not apply is left out."""


class Result(NamedTuple):
    row: Row
    simulated: Figures
    emulated: Figures | None
    """None without a valid run."""
    dilation: float = 1

    def within_band(self, figure: str) -> bool:
        if self.emulated is None:
            return False
        return bool(within_band(figure, self.simulated[figure], self.emulated[figure]))

    @property
    def agrees(self) -> bool:
        return all(self.within_band(figure) for figure in self.simulated)


def measure(row: Row, folder: Path) -> Result:
    simulated = figures(row, run(row, "simulation", folder))
    try:
        emulated = run(row, "mininet", folder)
    except RunFailed as error:
        print(f"{row.name} failed: {error}", file=sys.stderr)
        return Result(row, simulated, None)
    if emulated.run.validity != "valid":
        print(f"{row.name} is {emulated.run.validity}: {emulated.run.reason}", file=sys.stderr)
        return Result(row, simulated, None)
    return Result(row, simulated, figures(row, emulated), emulated.run.dilation)


def run(row: Row, fabric: str, folder: Path) -> Summary:
    """Run a row, unless the folder has a valid run of the same spec."""
    checksum = zlib.crc32(repr(row.spec).encode())
    out = folder / f"{row.scenario}-{row.architecture}-{checksum:08x}-{fabric}"
    if out.exists():
        kept = topologies.load(out).summary
        if kept.run.simulated or kept.run.validity == "valid":
            return kept
        shutil.rmtree(out)
    spec = row.spec | {"architectures": [row.architecture]}
    return topologies.run(spec, fabric=fabric, out=out, report=False).summary


def figures(row: Row, summary: Summary) -> Figures:
    if row.subject == "store":
        values = summary.tier.kept_ratio, summary.tier.p50_s, summary.tier.bytes_on_air
    elif row.subject == "viewers":
        # The age stands for the latency, because a local answer takes no time in the simulation.
        values = summary.viewers.fresh_ratio, summary.viewers.age_mean_s, summary.traffic.bytes_on_air
    elif row.subject == "flows":
        flows = [flow for flow in summary.flows.each if flow.protocol == "udp"]
        if not flows:
            # TCP keeps the air full even if it only retransmits, so compare the bytes that arrive.
            kilobits = sum(flow.goodput_kbps * (flow.stop_s - flow.start_s) for flow in summary.flows.each)
            return {"bytes_on_air": kilobits * 1000 / 8}
        delays_s = [flow.delay_p50_s for flow in flows]
        delay_s = None if None in delays_s else fmean(delays_s)
        values = 1 - summary.flows.loss_ratio_max, delay_s, summary.traffic.bytes_on_air
    else:
        values = summary.delivery.ratio, summary.delivery.p50_s, summary.traffic.bytes_on_air
    return dict(zip(COLUMNS, values, strict=True))


def rankings(results: Sequence[Result]) -> dict[str, bool]:
    """Whether the fabrics agree on each clear ranking of two architectures.

    A ranking is clear if the two are more than the figure's band apart on either fabric.
    """
    holds = {}
    for a, b in combinations(results, 2):
        if a.row.scenario != b.row.scenario or a.emulated is None or b.emulated is None:
            continue
        for figure in a.simulated:
            simulated = a.simulated[figure], b.simulated[figure]
            emulated = a.emulated[figure], b.emulated[figure]
            if not (within_band(figure, *simulated) and within_band(figure, *emulated)):
                name = f"{figure} of {a.row.name} and {b.row.name}"
                holds[name] = _order(*simulated) * _order(*emulated) >= 0
    return holds


def meets_aim(results: Sequence[Result]) -> bool:
    return fmean(result.agrees for result in results) >= AGREEING_RATIO_MIN and all(
        rankings(results).values()
    )


def line(result: Result) -> str:
    """A row of the Markdown table. Figures outside their band are bold."""
    if result.emulated is None:
        return _cells(f"`{result.row.name}`", *["–"] * len(COLUMNS), "**no valid run**")
    cells = [_pair(result, figure) for figure in COLUMNS]
    return _cells(f"`{result.row.name}`", *cells, f"{result.dilation:g}")


def conclusion(results: Sequence[Result]) -> str:
    holds = rankings(results)
    agreeing = sum(result.agrees for result in results)
    lines = [
        f"{agreeing} of {len(results)} rows are within the bands, "
        f"and {sum(holds.values())} of {len(holds)} clear rankings hold."
    ]
    return "\n".join(lines + [f"Reversed: {name}." for name in holds if not holds[name]])


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.parity.table")
    parser.add_argument("folder", type=Path, help="where the runs are kept")
    parser.add_argument("rows", nargs="*", default=["*"], help="names or patterns, such as '3MB/*'")
    options = parser.parse_args(arguments)
    for pattern in options.rows:
        if not any(fnmatchcase(row.name, pattern) for row in ROWS):
            parser.error(f"no row matches {pattern!r}; the rows are {', '.join(row.name for row in ROWS)}")
    rows = [row for row in ROWS if any(fnmatchcase(row.name, pattern) for pattern in options.rows)]
    titles = ["Simulation / Mininet", *(column.title for column in COLUMNS.values()), "Dilation"]
    print(_cells(*titles), "|---" * len(titles) + "|", sep="\n", flush=True)
    results = []
    for row in rows:
        try:
            results.append(measure(row, options.folder))
        except Unavailable as error:
            parser.error(str(error))
        print(line(results[-1]), flush=True)
    print(f"\n{conclusion(results)}")
    return 0 if meets_aim(results) else 1


def _order(a: float | None, b: float | None) -> int:
    first, second = (inf if value is None else value for value in (a, b))
    return (first > second) - (first < second)


def _pair(result: Result, figure: str) -> str:
    if figure not in result.simulated:
        return "–"
    values = result.simulated[figure], result.emulated[figure]
    text = " / ".join("∞" if value is None else f"{value * COLUMNS[figure].scale:,.1f}" for value in values)
    return text if result.within_band(figure) else f"**{text}**"


def _cells(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
