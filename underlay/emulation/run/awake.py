"""Keeps the cores of a small virtual machine from halting during a measured run.

An idle virtual core halts, and the host gives the real core to other work. Getting the core back can take
several milliseconds, but a frame may be at most 1 ms late. So an idle virtual machine keeps time worse than a
busy one. Each core therefore gets a *spinner*: a busy loop at a priority that any other work preempts. This
has the effect of the boot option `idle=poll`, and changes no setting of the system.

A priority counts only within a scheduling group, so the spinners' group gets the lowest weight too.

Source: sched(7), on SCHED_IDLE and autogroups; Linux Documentation/admin-guide/cgroup-v2.rst, on `cpu.idle`.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from math import inf
from pathlib import Path

from underlay.kernel import cgroups

CORES_MAX = 8
"""On a larger machine, most of the spinning would be wasted."""
PROC = Path("/proc")
_NICENESS = 19
_AUTOGROUP_TRIES = 20
_AUTOGROUP_PAUSE_S = 0.1
"""The kernel lets ordinary users change only one autogroup every 0.1 s, so a change may need retries."""


def cores_to_keep_awake() -> list[int]:
    """The cores that need a spinner.

    Real hardware needs none, because it wakes in time. Under a CPU quota there are none either, because
    spinners would use up the quota.
    """
    cores = sorted(os.sched_getaffinity(0))
    is_virtual = "hypervisor" in (PROC / "cpuinfo").read_text().split()
    if is_virtual and len(cores) <= CORES_MAX and not has_cpu_quota():
        return cores
    return []


@contextmanager
def kept_awake(cores: Sequence[int], run: str, record: Callable[[Path], None]) -> Iterator[list[int]]:
    """Spin on these cores within the block, and yield the process ids. `record` is as in `cgroups.limit`."""
    with ExitStack() as stack:
        pids = []
        for core in cores:
            spinner = subprocess.Popen(["/bin/sh", "-c", "while :; do :; done"], start_new_session=True)
            stack.callback(spinner.wait)
            stack.callback(spinner.kill)
            os.sched_setaffinity(spinner.pid, {core})
            os.setpriority(os.PRIO_PROCESS, spinner.pid, _NICENESS)  # `CpuMonitor` counts niced work as idle.
            os.sched_setscheduler(spinner.pid, os.SCHED_IDLE, os.sched_param(0))
            pids.append(spinner.pid)
        idle_file = None
        if pids:
            idle_file = _move_to_idle_group(pids, run, record)
        if idle_file:
            # Restore the weight at the end. Otherwise the spinners get no CPU time to exit on a busy machine.
            stack.callback(idle_file.write_text, "0")
        else:
            for pid in pids:
                _lower_autogroup(pid)
        yield pids


def _move_to_idle_group(pids: Sequence[int], run: str, record: Callable[[Path], None]) -> Path | None:
    """Move the processes to an idle control group, and return the path of its `cpu.idle` file.

    Returns None without root, or before Linux 5.15.
    """
    created: list[Path] = []

    def note(directory: Path) -> None:
        record(directory)
        created.append(directory)

    group = cgroups.limit(f"{run}-awake", "spinners", inf, None, note)
    if group is None:
        return None
    idle_file = created[0] / "cpu.idle"
    if not idle_file.exists():
        return None
    idle_file.write_text("1")
    for pid in pids:
        group.add(pid)
    return idle_file


def _lower_autogroup(pid: int) -> None:
    for _ in range(_AUTOGROUP_TRIES):
        try:
            (PROC / str(pid) / "autogroup").write_text(str(_NICENESS))
        except BlockingIOError:
            time.sleep(_AUTOGROUP_PAUSE_S)
            continue
        except OSError:  # This kernel has no autogroups.
            pass
        return


def has_cpu_quota() -> bool:
    """Whether this process's control group, or one above it, limits CPU time."""
    listing = PROC / "self" / "cgroup"
    if not listing.exists():
        return False
    for line in listing.read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        # Only cgroup v1 names its controllers. "No limit" is -1 there, and `max` in v2.
        file_name = "cpu.cfs_quota_us" if controllers else "cpu.max"
        process_group = Path(path.lstrip("/"))
        for group in (process_group, *process_group.parents):
            file = cgroups.ROOT / controllers / group / file_name
            with suppress(OSError):
                quota = file.read_text().split()[0]
                if quota not in ("max", "-1"):
                    return True
    return False
