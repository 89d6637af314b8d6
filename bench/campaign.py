"""A campaign over the quickstart's star: its duration on two cores, the gain over one, and its memory.

    python -m bench.campaign [--runs 1000] [--runs-on-one 200]

The real command runs, report included. Memory is the resident size of all its processes, sampled every second
while runs finish. The gain compares runs per second, so the campaign on one core may be shorter.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import psutil

from topologies import Campaign


def measure(runs: int, workers: int) -> float:
    """Print the figures of one campaign and return its runs per second."""
    with tempfile.TemporaryDirectory() as name:
        out = Path(name, "campaign")
        command = [sys.executable, "-c", "from birdhouse.cli import main; main()", "campaign", "-a", "star"]
        command += [f"--seeds={runs}", f"--workers={workers}", "--shrink=0", f"--out={out}"]
        memory_mb = []
        start_s = time.perf_counter()
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            parent = psutil.Process(process.pid)
            while process.poll() is None:
                with suppress(psutil.NoSuchProcess, subprocess.TimeoutExpired):
                    if (out / "runs.jsonl").exists() and not (out / "summary.csv").exists():
                        memory_mb.append(sum(p.memory_info().rss for p in (parent, *parent.children())) / 1e6)
                    process.wait(1)
        took_s = time.perf_counter() - start_s
        counts = Campaign(out).counts
        if counts["runs"] != runs or counts["error"]:
            raise SystemExit(f"not every run finished: {counts}")
        disk_kb = sum(path.stat().st_size for path in out.iterdir()) / 1000
    samples = len(memory_mb)
    peaks = (max(memory_mb[samples * n // 4 : samples * (n + 1) // 4], default=0) for n in range(4))
    print(f"{runs} runs, {workers} at a time: {took_s:.0f} s, {disk_kb / runs:.1f} kB of disk each; {counts}")
    print(f"  peak memory in each quarter: {', '.join(f'{peak:.0f}' for peak in peaks)} MB", flush=True)
    return runs / took_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=1000)
    parser.add_argument("--runs-on-one", type=int, default=200)
    arguments = parser.parse_args()
    two, one = measure(arguments.runs, 2), measure(arguments.runs_on_one, 1)
    print(f"minutes per 1,000 runs on two cores: {1000 / two / 60:.1f} (target: 12)")
    print(f"gain over one core: {two / one:.2f} (target: 1.8)")


if __name__ == "__main__":
    main()
