"""What lateness does to the demo's figures: `python -m bench.late_runs [CONDITION ...]`, as root.

Each condition disturbs the whole machine, and runs the three architectures in real time. A line gives a run's
worst delay, and its figures beside those of the simulation with the same seed. A condition takes three
minutes for each of its seeds.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import birdhouse
from underlay.kernel.processes import die_with_parent, fork, wait_for_exit


class Condition(NamedTuple):
    seeds: tuple[int, ...]
    pause_s: float = 0.0
    interval_s: float = 1.5
    """From the start of one pause to that of the next."""
    busy_processes: int = 0
    """The run competes with them without its usual priority."""


CONDITIONS = {
    "pauses": Condition(seeds=(1, 2), pause_s=0.1),
    "long-pauses": Condition(seeds=(3,), pause_s=0.4, interval_s=4.0),
    "busy": Condition(seeds=(1, 2), busy_processes=4),
    "very-busy": Condition(seeds=(3, 4), busy_processes=16),
    "slow": Condition(seeds=(5,), pause_s=0.006, interval_s=0.01),
}


def _pause(core: int, condition: Condition) -> None:
    """Imitate a host that stops this core. All cores stop together, since they share the clock."""
    os.sched_setaffinity(0, {core})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(99))
    while True:
        time.sleep(-time.monotonic() % condition.interval_s)
        end_s = time.monotonic() + condition.pause_s
        while time.monotonic() < end_s:
            pass


def _spin() -> None:
    while True:
        pass


@contextmanager
def disturbed(condition: Condition) -> Iterator[None]:
    loops: list[Callable[[], None]] = [_spin] * condition.busy_processes
    if condition.pause_s:
        loops += [partial(_pause, core, condition) for core in os.sched_getaffinity(0)]

    def run(loop: Callable[[], None]) -> None:
        die_with_parent()
        loop()

    with ExitStack() as stack:
        for loop in loops:
            pid = fork(partial(run, loop))
            stack.callback(wait_for_exit, pid)
            stack.callback(os.kill, pid, 9)
        yield


def emulate(condition: Condition, seed: int, out: Path) -> birdhouse.Comparison:
    command = [sys.executable, "-c", "from birdhouse.cli import main; main()", "compare", "--out", str(out)]
    command += ["--seed", str(seed), "--fabric", "mininet", "--dilation", "1", "--no-repeat-late"]
    if condition.busy_processes:
        command = ["nice", "-n", "1", *command]
    with disturbed(condition):
        subprocess.run(command, check=True, capture_output=True)
    return birdhouse.Comparison(out)


def describe(emulated: birdhouse.Run, simulated: birdhouse.Run) -> str:
    manifest = emulated.manifest
    state = "unreliable" if manifest.is_unreliable else "counts"
    late_ms = manifest.verdict.health.get("late_max_ms")
    parts = [f"{manifest.architecture}: {manifest.verdict.validity}, {state}, worst delay {late_ms} ms"]
    columns = ("scheduled_ratio", "latency_p50_s", "tier_unavailable_s")
    parts += (f"{name} {emulated.summary.row[name]} ({simulated.summary.row[name]})" for name in columns)
    return "; ".join(parts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("conditions", nargs="*", metavar="CONDITION", help=", ".join(CONDITIONS))
    parser.add_argument("--out", type=Path, help="keep the runs in this folder")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        for name in options.conditions or CONDITIONS:
            if name not in CONDITIONS:
                parser.error(f"no such condition: {name}")
            for seed in CONDITIONS[name].seeds:
                folder = Path(options.out or scratch, f"{name}-{seed}")
                emulated = emulate(CONDITIONS[name], seed, folder / "mininet")
                simulated = birdhouse.compare(fabric="simulation", seed=seed, out=folder / "simulation")
                print(f"{name}, seed {seed}: {emulated.answer[0]}")
                for runs in zip(emulated.runs, simulated.runs, strict=True):
                    print(f"  {describe(*runs)}", flush=True)


if __name__ == "__main__":
    main()
