"""Idle CPU and disk writes of `birdhouse serve`: `python -m bench.small_computer FOLDER [OPTIONS OF SERVE]`.

Writes are counted by the block device, so they include the file system's journal. FOLDER must therefore be
on a partition or a loop device to which nothing else writes. Thirty cameras take turns, one request at a
time, so no two readings share a commit. Each load ends with a pause and a sync, to count cached writes.
Later flushes and compactions of the store are not counted, unless a larger `--count` causes them.
CPU time is that of all processes and threads, including mosquitto.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from gateway.cluster.config import read_text
from gateway.cluster.folder import save_text
from gateway.cluster.text import with_value
from tests.gateway.service.served import Served, descendants, served

CAMERAS = 30
SETTLE_S = 3.0
CATCH_UP_S = 12.0
"""The gateway still counts and verifies new series for some seconds, which is not idle work."""
IDLE_S = 60.0
"""Long enough to include the gateway's visit to every series, which happens once a minute."""
SECTOR_BYTES = 512


def written_bytes(folder: Path) -> int:
    subprocess.run(["sync", "--file-system", folder], check=True)
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
    return int(counters[6]) * SECTOR_BYTES


def cpu_s(pid: int) -> float:
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def print_idle(service: Served) -> None:
    time.sleep(CATCH_UP_S)
    names = {service.process.pid: "supervisor", **descendants(service.process.pid)}
    before_s = {pid: cpu_s(pid) for pid in names}
    time.sleep(IDLE_S)
    shares = {pid: (cpu_s(pid) - before_s[pid]) / IDLE_S for pid in names}
    print(f"idle: {sum(shares.values()):.2%} of a core")
    for pid, name in names.items():
        print(f"  {name}: {shares[pid]:.2%}")


def send(service: Served, kind: str, bodies: Iterable[bytes], pause_s: float) -> int:
    """Return the bytes written."""
    before_bytes = written_bytes(service.folder)
    for number, body in enumerate(bodies):
        service.request(f"/api/v1/topics/birdhouse/camera{number % CAMERAS}/{kind}", body)
        time.sleep(pause_s)
    time.sleep(SETTLE_S)
    return written_bytes(service.folder) - before_bytes


def folder_with_limits(parent: Path, options: list[str]) -> Path:
    """Create a service's folder, with limits of retention that delete nothing during the benchmark."""
    folder = parent / "data"
    with served(folder, *options):
        text = read_text(folder)
    text = with_value(text, "storage", "keep_days", 730)
    save_text(folder, with_value(text, "storage", "keep_bytes", 20_000_000_000))
    return folder


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--count", type=int, default=60, help="messages of each kind")
    parser.add_argument("--only-idle", action="store_true", help="measure no writes")
    given, options = parser.parse_known_args()
    with (
        tempfile.TemporaryDirectory(dir=given.folder) as parent,
        served(folder_with_limits(Path(parent), options), *options) as service,
    ):
        for kind in ("temperature", "humidity"):  # registers the cameras, with two series each
            send(service, kind, [b"20.5"] * CAMERAS, pause_s=0.0)
        print_idle(service)
        if given.only_idle:
            return
        total_bytes = send(service, "temperature", [b"21.5"] * given.count, pause_s=0.6)
        print(f"reading: {total_bytes / given.count / 1000:.1f} kB written")
        for size_bytes in (100_000, 2_000_000):
            bodies = (b"\xff\xd8\xff" + os.urandom(size_bytes - 5) + b"\xff\xd9" for _ in range(given.count))
            total_bytes = send(service, "photograph", bodies, pause_s=0.1)
            ratio = total_bytes / given.count / size_bytes
            print(f"photograph of {size_bytes:,} bytes: {ratio:.2f} times its size")


if __name__ == "__main__":
    main()
