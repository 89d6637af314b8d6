"""Jobs: ten million readings beside DuckDB and Dask, thin links, stragglers and lost workers, memory.

1. Group-by over a CSV file: see `mapreduce_files`.
2. All links 1 Mbit/s (virtual time): a job where the data are, beside the same job with its only worker on
   the gateway's device, to which every record is shipped. Bytes are of records, pairs and rows between hosts.
3. Eight workers (virtual time): one is ten times slower; one is killed; beside eight that are well.
4. Memory of a map task's process over an input twenty times its budget.

    `python -m bench.mapreduce [--readings N] [--only PART ...]`
"""

from __future__ import annotations

import argparse
import gc
import os
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.mapreduce_files import RAW, group_by, write_readings
from gateway.mapreduce import JobSource


def thin_links() -> None:
    """Part 2."""
    from bench.mapreduce_simulated import thin

    near, far = thin(near=True), thin(near=False)
    print(f"  where the data are: {near.seconds:.1f} s, {near.bytes / 1e3:.0f} kB between hosts")
    print(f"  shipped to the gateway: {far.seconds:.1f} s, {far.bytes / 1e3:.0f} kB")
    fewer, sooner = far.bytes / near.bytes, far.seconds / near.seconds
    print(f"{fewer:.1f} times fewer bytes (asked: 10), {sooner:.1f} times sooner (asked: 5)")


def stragglers() -> None:
    """Part 3."""
    from bench.mapreduce_simulated import eight

    plain = eight()
    for told, took_s in (
        ("one of eight ten times slower", eight(slow=True)),
        ("the same without backups", eight(slow=True, backups=False)),
        ("one of eight killed", eight(kill=True)),
    ):
        print(
            f"  {told}: {took_s:.1f} s, {took_s / plain:.2f} times the {plain:.1f} s of eight that are well"
        )
    print("(asked: at most 1.3 times, with backups)")


def memory() -> None:
    """Part 4."""
    budget_mb = 8
    with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as name:
        path = Path(name, "readings.csv")
        write_readings(path, 20 * (budget_mb << 20) // 32)
        size_mb = path.stat().st_size / (1 << 20)
        for what, text in (
            ("raw, no combiner", RAW.replace("reducer, reducer,", "reducer,")),
            ("raw, combined", RAW),
        ):
            read_end, write_end = os.pipe()
            pid = os.fork()
            if pid == 0:
                os.write(write_end, f"{_grown_mb(path, text, budget_mb, Path(name)):.1f}".encode())
                os._exit(0)
            os.close(write_end)
            with os.fdopen(read_end) as pipe:
                grown_mb = float(pipe.read())
            os.waitpid(pid, 0)
            told = f"{size_mb:.0f} MB of input, a budget of {budget_mb} MB"
            print(f"  {what}: {told}: the process grew by {grown_mb:.0f} MB")


def _grown_mb(path: Path, text: str, budget_mb: int, folder: Path) -> float:
    from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
    from gateway.mapreduce.compute.scratch import DiskScratch
    from gateway.mapreduce.compute.tasks import map_task, reduce_task
    from gateway.mapreduce.inputs.splits import split_files

    source = JobSource("memory", "memory.py", text)
    scratch = DiskScratch(folder / "scratch", isolated=False)
    gc.collect()
    Path("/proc/self/clear_refs").write_text("5")  # the peak begins here
    before_mb = _status_mb("VmRSS")
    order = MapRequest(source, split_files([path], 1 << 40)[0], "m", budget_bytes=budget_mb << 20)
    mapped = map_task(order, scratch)
    assert not mapped.failure, mapped.failure
    reduce_task(ReduceRequest(source, ("m.0",), "r"), scratch)
    return _status_mb("VmHWM") - before_mb


def _status_mb(field: str) -> float:
    lines = Path("/proc/self/status").read_text().splitlines()
    (line,) = [line for line in lines if line.startswith(f"{field}:")]
    return int(line.split()[1]) / 1024


PARTS: dict[str, Callable[[], None]] = {"links": thin_links, "stragglers": stragglers, "memory": memory}


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--readings", type=int, default=10_000_000)
    parser.add_argument("--only", nargs="*", default=["group", *PARTS])
    arguments = parser.parse_args()
    for part in arguments.only:
        print(f"\n{part}")
        if part == "group":
            group_by(arguments.readings)
        else:
            PARTS[part]()


if __name__ == "__main__":
    main()
