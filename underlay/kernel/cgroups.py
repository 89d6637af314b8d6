"""Limits a device's CPU share and memory with control groups, version 1 or 2.

Source: cgroups(7), Linux Documentation/admin-guide/cgroup-v1 and cgroup-v2.rst.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from math import inf
from pathlib import Path

from underlay.errors import Unavailable
from underlay.kernel import dilation
from underlay.kernel.system import is_root

ROOT = Path("/sys/fs/cgroup")
CPU_PERIOD_S = 0.1
"""Linux's scheduler averages a CPU share over this time. Shorter bursts run at full speed."""
PERIOD_US = round(CPU_PERIOD_S * 1e6)
_QUOTA_US_MIN, _PERIOD_US_MAX = 1000, 1_000_000
"""The kernel's limits."""
SHARE_MIN = _QUOTA_US_MIN / _PERIOD_US_MAX
_SWAP_FILES = ("memory.swap.max", "memory.memsw.limit_in_bytes")
"""These files are missing if the kernel has no swap accounting."""


def needs_root(what: str, key: str) -> Unavailable:
    """Return the error for a limit that only root can enforce."""
    problem = f"{what} needs a control group on Mininet, and control groups need root"
    return Unavailable(problem, key=key, hint="run it with sudo, or remove it")


class Cgroup:
    """One device's groups, one directory in each hierarchy it needs."""

    def __init__(self, directories: list[Path]) -> None:
        self._directories = directories

    def add(self, pid: int) -> None:
        """Move a process into the groups. Its future children inherit them."""
        for directory in self._directories:
            with suppress(ProcessLookupError):
                (directory / "cgroup.procs").write_text(str(pid))


def limit(
    run: str, device: str, cpu_share: float | None, memory_mb: int | None, record: Callable[[Path], None]
) -> Cgroup | None:
    """Create `<hierarchy>/birdhouse-<run>/<device>` with these limits, or return None if that fails.

    An existing group gets the new limits. An infinite share lifts the CPU limit.
    `record` is called with each directory before it is created, parents first.
    """
    by_controller: dict[str, dict[str, str]] = {}
    is_version_2 = (ROOT / "cgroup.controllers").exists()
    if cpu_share is not None:
        by_controller["cpu"] = _cpu_settings(cpu_share, is_version_2)
    if memory_mb is not None:
        by_controller["memory"] = _memory_settings(memory_mb << 20, is_version_2)
    directories: list[Path] = []
    try:
        for controller, settings in by_controller.items():
            hierarchy = ROOT if is_version_2 else ROOT / controller
            if not hierarchy.is_dir():
                return None
            parent = hierarchy / f"birdhouse-{run}"
            _make(parent, record)
            if is_version_2:
                for ancestor in (hierarchy, parent):
                    (ancestor / "cgroup.subtree_control").write_text(f"+{controller}")
            directory = parent / device
            _make(directory, record)
            for name, value in settings.items():
                if name not in _SWAP_FILES or (directory / name).exists():
                    (directory / name).write_text(value)
            if directory not in directories:
                directories.append(directory)
    except OSError:
        return None
    return Cgroup(directories) if directories else None


def enter_run(run: str, record: Callable[[Path], None]) -> Path:
    """Move this process below the run's group of version 2, and return that group. Raises OSError."""
    is_version_2 = (ROOT / "cgroup.controllers").exists()
    hierarchy = ROOT if is_version_2 else ROOT / "unified"
    return _enter(hierarchy, run, record)


def enter_weighted(run: str, weight: int, record: Callable[[Path], None]) -> None:
    """Move this process below the run's group, and give that `weight` times the default CPU weight.

    Raises OSError without root or without the CPU controller. Enabling that would outlast the run.
    """
    is_version_2 = (ROOT / "cgroup.controllers").exists()
    if not is_version_2:
        (_enter(ROOT / "cpu", run, record) / "cpu.shares").write_text(str(1024 * weight))
    elif "cpu" in (ROOT / "cgroup.subtree_control").read_text().split():
        (_enter(ROOT, run, record) / "cpu.weight").write_text(str(100 * weight))
    else:
        raise OSError(errno.EOPNOTSUPP, "the CPU controller is not enabled")


def has_cpu_quota() -> bool:
    """Whether this process's control group, or one above it, limits CPU time."""
    listing = Path("/proc/self/cgroup")
    if not listing.exists():
        return False
    for line in listing.read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        # Only cgroup v1 names its controllers. "No limit" is -1 there, and `max` in v2.
        file_name = "cpu.cfs_quota_us" if controllers else "cpu.max"
        process_group = Path(path.lstrip("/"))
        for group in (process_group, *process_group.parents):
            file = ROOT / controllers / group / file_name
            with suppress(OSError):
                quota = file.read_text().split()[0]
                if quota not in ("max", "-1"):
                    return True
    return False


def _enter(hierarchy: Path, run: str, record: Callable[[Path], None]) -> Path:
    parent = hierarchy / f"birdhouse-{run}"
    leaf = parent / ".supervisor"  # A group with limited children may hold no process itself.
    for directory in (parent, leaf):
        _make(directory, record)
    # Process id 0 means the process that writes.
    (leaf / "cgroup.procs").write_text("0")
    return parent


def _cpu_settings(share: float, is_version_2: bool) -> dict[str, str]:
    """The control files and values that limit a group to this CPU share.

    `share` refers to the experiment's time. Dilation makes the period longer and keeps the quota.
    """
    share /= dilation.factor()
    period_us = round(dilation.real_s(PERIOD_US))
    # A small share needs a longer period, so that its quota reaches the kernel's minimum.
    period_us = max(period_us, round(_QUOTA_US_MIN / share))
    period_us = min(period_us, _PERIOD_US_MAX)
    if share == inf:  # no limit
        quota = "max" if is_version_2 else "-1"
    else:
        quota = str(max(_QUOTA_US_MIN, round(share * period_us)))
    if is_version_2:
        return {"cpu.max": f"{quota} {period_us}"}
    return {"cpu.cfs_period_us": str(period_us), "cpu.cfs_quota_us": quota}


def _memory_settings(size_bytes: int, is_version_2: bool) -> dict[str, str]:
    """The control files that limit memory and forbid swap.

    With swap, a device over its limit would slow down and live on. Version 1 limits the sum of both.
    """
    if is_version_2:
        return {"memory.max": str(size_bytes), "memory.swap.max": "0"}
    return {"memory.limit_in_bytes": str(size_bytes), "memory.memsw.limit_in_bytes": str(size_bytes)}


def _make(directory: Path, record: Callable[[Path], None]) -> None:
    if not is_root():
        raise PermissionError(errno.EPERM, "control groups need root")
    if not directory.exists():
        record(directory)
        os.mkdir(directory)
