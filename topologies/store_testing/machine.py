"""Decides how many more clusters can run, by watching the first one in Linux's /proc.

Two clusters have the same node ids and working directory. They would clash over a port, or a file such as
`n1.json`. So a store gets more clusters only if it holds no socket and no writable file outside its data
folders, and if its output and the growth of those folders account for every byte that it wrote.

Linux's count of written bytes includes the eventfd wake-ups of runtimes such as Ruby and Node.js. It does not
tell them from a short write to a file that was closed again, so such a store may get only one cluster too.
"""

from __future__ import annotations

import os
import stat
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from topologies.store_testing.cluster import Cluster

_PROC = Path("/proc")
_CGROUP = Path("/sys/fs/cgroup")
_CLUSTERS_MAX = 6
_NODES_MAX = 60
"""Keeps the number of descriptors within the limit of `select`."""
_USED_RATIO = 0.6
"""The share of the free cores and memory that may be planned for."""


class Usage(NamedTuple):
    """Counters at one instant."""

    real_s: float
    idle_s: float
    own_cpu_s: float
    nodes_cpu_s: float
    memory_bytes: int
    unexplained_bytes: tuple[int, int]
    """Bounds on what the nodes wrote to unknown places. They go on writing while this is measured."""


def measure(cluster: Cluster) -> Usage | None:
    """Read the counters. None if the nodes share something, or if the system does not tell."""
    data = (cluster.folder / "data").resolve()

    def explained_bytes() -> int:
        printed = sum(server.process.printed_bytes() for server in cluster.servers.values())
        return printed + sum(path.stat().st_size for path in data.rglob("*") if path.is_file())

    try:
        processes = _descendants([server.process.keeper_pid for server in cluster.servers.values()])
        if not processes or any(_shares(process, data) for process in processes):
            return None
        before = explained_bytes()
        written = sum(_field(process / "io", "wchar") for process in processes)
        after = explained_bytes()
        ticks = sum(int(field) for process in processes for field in _status(process)[11:15])
        return Usage(
            real_s=time.monotonic(),
            idle_s=idle_s(),
            own_cpu_s=time.process_time(),
            nodes_cpu_s=ticks / os.sysconf("SC_CLK_TCK"),
            memory_bytes=sum(1024 * _field(process / "status", "VmRSS") for process in processes),
            unexplained_bytes=(written - after, written - before),
        )
    except (OSError, IndexError):
        return None


def is_self_contained(before: Usage, after: Usage) -> bool:
    return after.unexplained_bytes[0] <= before.unexplained_bytes[1]


def spare_clusters(before: Usage, after: Usage, node_count: int) -> int:
    """How many clusters fit beside the one that was measured."""
    real_s = after.real_s - before.real_s
    own_s = after.own_cpu_s - before.own_cpu_s
    cost_s = own_s + after.nodes_cpu_s - before.nodes_cpu_s
    limits = [
        _CLUSTERS_MAX - 1,
        _NODES_MAX // node_count - 1,
        _USED_RATIO * (after.idle_s - before.idle_s) / cost_s,
        _USED_RATIO * real_s / own_s - 1,  # All clusters share one Python interpreter.
        _USED_RATIO * 1024 * _field(_PROC / "meminfo", "MemAvailable") / (2 * after.memory_bytes),
    ]
    # A container may have less than its machine. Without a limit, these files read "max".
    with suppress(OSError, ValueError):
        quota, period = map(int, (_CGROUP / "cpu.max").read_text().split())
        limits.append(_USED_RATIO * real_s * quota / period / cost_s - 1)
    with suppress(OSError, ValueError):
        limit, used = (int((_CGROUP / name).read_text()) for name in ("memory.max", "memory.current"))
        limits.append(_USED_RATIO * (limit - used) / (2 * after.memory_bytes))
    return max(0, int(min(limits)))


def idle_s() -> float:
    """The total idle time of the cores that this process may use."""
    rows = [line.split() for line in (_PROC / "stat").read_text().splitlines()]
    cores = [f"cpu{number}" for number in os.sched_getaffinity(0)]
    return sum(int(row[4]) for row in rows if row[0] in cores) / os.sysconf("SC_CLK_TCK")


def _shares(process: Path, data: Path) -> bool:
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            target = descriptor.readlink()
            is_written_file = descriptor.is_file() and descriptor.lstat().st_mode & stat.S_IWUSR
            if descriptor.is_socket() or (is_written_file and not target.is_relative_to(data)):
                return True
    mappings = (process / "maps").read_bytes().splitlines()
    return any(b" rw-s " in line and bytes(data) not in line for line in mappings)


def _descendants(pids: list[int]) -> list[Path]:
    children = defaultdict(list)
    for process in _PROC.glob("[0-9]*"):
        with suppress(OSError, IndexError):  # the process has ended
            children[int(_status(process)[1])].append(process)
    processes = [child for pid in pids for child in children[pid]]
    for process in processes:
        processes += children[int(process.name)]
    return processes


def _status(process: Path) -> list[bytes]:
    """The fields of `stat` after the name: the parent is at index 1, and the CPU times are at 11 to 14."""
    return (process / "stat").read_bytes().rpartition(b")")[2].split()


def _field(path: Path, name: str) -> int:
    return int(path.read_text(errors="replace").partition(f"{name}:")[2].split()[0])
