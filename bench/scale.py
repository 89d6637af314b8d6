"""Whether the cost of a simulated run grows as its work does, by shape and size.

Usage: `python -m bench.scale [SHAPE ...] [--architectures NAME ...] [--birdhouses N ...] [--stores KIND ...]`

Each row is a whole `birdhouse run --no-report` in a new process: its processor time and peak memory.

Gossip's work is to bring each item to each device. The network makes ten items a second at any size, and a
run lasts until there are about `PAIRS` of item and device. The messages for each pair show whether the
protocol itself does more.

Under star and caching each birdhouse makes one reading. The growth is the time for a birdhouse, over that in
the smallest run. The frames show whether the network itself does more, as on a grid, whose routes get longer.

The links are private. Contention on a channel depends on the number of devices, so runs of different sizes
would not do comparable work.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from underlay.tracing.trace import read_trace

SHAPES = ("tree", "grid", "star")
ARCHITECTURES = ("gossip", "star", "caching")
STORES = ("sink", "sharded")
GOSSIP_SIZES, SIZES = (25, 100, 300, 1_000), (2_500, 10_000)
PAIRS, ITEMS_PER_S = 200_000, 10
PAIR_MS_MAX = 0.06
GROWTH_MAX, PEAK_MB_MAX = 1.25, 2048
"""Up to this growth, the cost counts as linear."""
_COMMAND = (sys.executable, "-c", "from birdhouse.cli import main; main()", "run", "--no-report")


class Cost(NamedTuple):
    """What a run took, and what it did."""

    cpu_s: float
    peak_mb: float
    devices: int
    items: int
    messages: int
    frames: int


def measure(architecture: str, spec: str) -> Cost:
    """Run the command on the text of a spec."""
    with TemporaryDirectory() as folder:
        path, out = Path(folder, "spec.toml"), Path(folder, "run")
        path.write_text(spec, encoding="utf-8")
        command = (*_COMMAND, str(path), "-a", architecture, "--fabric", "simulation", "--out", str(out))
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
            assert run.stdout is not None
            output = run.stdout.read()
            _, status, usage = os.wait4(run.pid, 0)
        if status:
            raise SystemExit(output)
        total = Counter[str]()
        for record in read_trace(out / "trace.jsonl"):
            total[record["event"]] += record.get("count", 1) * record.get("frames", 1)
        devices = len(json.loads((out / "manifest.json").read_bytes())["devices"])
    work = total["generated"], total["messages-sent"], total["link-usage"]
    return Cost(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024, devices, *work)


def spec_of(
    shape: str, birdhouses: int, relays: int, period_s: float, duration_s: float, store: str = "sink"
) -> str:
    return f"""
        duration_s = {duration_s}
        warmup_s = 2
        deadline_s = 5
        network = {{ shape = "{shape}", birdhouses = {birdhouses}, relays = {relays} }}
        links.radio = {{ shared = false, loss_ratio = 0.1 }}
        sensor = [{{ kind = "temperature", period_s = {period_s} }}]
        storage.kind = "{store}"
    """


def gossip_rows(shape: str, sizes: Sequence[int]) -> Iterator[str]:
    for size in sizes:
        relays = size // 10 if shape == "tree" else 0
        duration_s = 5 + PAIRS // (ITEMS_PER_S * (size + relays))
        cost = measure("gossip", spec_of(shape, size, relays, size / ITEMS_PER_S, duration_s))
        pairs = cost.items * cost.devices
        pair_ms = 1e3 * cost.cpu_s / pairs
        yield (
            f"{_row(size, cost)}  {pair_ms:.3f} ms and {cost.messages / pairs:.2f} messages "
            f"an item and device{'' if pair_ms <= PAIR_MS_MAX else '  MISSED'}"
        )


def linear_rows(architecture: str, shape: str, store: str, sizes: Sequence[int]) -> Iterator[str]:
    first_ms = 0.0
    for size in sorted(sizes):
        cost = measure(architecture, spec_of(shape, size, size // 100, 20, 25, store))
        each_ms = 1e3 * cost.cpu_s / size
        first_ms = first_ms or each_ms
        met = each_ms <= GROWTH_MAX * first_ms and cost.peak_mb <= PEAK_MB_MAX
        yield (
            f"{_row(size, cost)}  {each_ms:.1f} ms and {cost.frames / size:.0f} frames a birdhouse, "
            f"growth {each_ms / first_ms:.2f}{'' if met else '  MISSED'}"
        )


def _row(size: int, cost: Cost) -> str:
    return f"{size:6,} {cost.cpu_s:6.1f} s {cost.peak_mb:5.0f} MB"


def main() -> None:
    """Print the results beside their targets."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("shapes", nargs="*", default=SHAPES, metavar="SHAPE")
    parser.add_argument("--architectures", nargs="+", default=ARCHITECTURES, choices=ARCHITECTURES)
    parser.add_argument("--birdhouses", nargs="+", type=int, metavar="N")
    parser.add_argument("--stores", nargs="+", default=STORES, metavar="KIND", help="for star and caching")
    options = parser.parse_args()
    for architecture in options.architectures:
        if architecture == "gossip":
            print(f"gossip. Asked: at most {PAIR_MS_MAX} ms an item and device.")
            for shape in options.shapes:
                for row in gossip_rows(shape, options.birdhouses or GOSSIP_SIZES):
                    print(f"  {shape:14}{row}", flush=True)
            continue
        print(f"{architecture}. Asked: a growth of at most {GROWTH_MAX}, within {PEAK_MB_MAX} MB.")
        for shape in options.shapes:
            for store in options.stores:
                for row in linear_rows(architecture, shape, store, options.birdhouses or SIZES):
                    print(f"  {shape:5} {store:8}{row}", flush=True)


if __name__ == "__main__":
    main()
