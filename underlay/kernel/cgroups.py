"""The control groups of a run, in version 1 or 2: its CPU weight, and its devices' CPU and memory limits.

A run's group is made below the caller's own group, so that the caller's limits hold for the run too. It has
a child for each device with a limit, and the child `.supervisor` for the run's other processes.

Version 2 adds an obstacle: a group that holds processes cannot pass controllers on to its children, and the
caller's group holds at least the caller. A run that uses a controller must therefore be *beside* that group.
If the caller's group has no limits of its own, as in a login session, that costs nothing. If it has some, the
run stays below it and goes without controllers. Only a device's limit makes it move, and then its group gets
a copy of the caller's limits.

A device's limit may also need a controller that the groups above have not enabled. The run enables it, and
leaves an empty group there as a *marker*. The last run that uses the controller disables it (`release`).

Source: cgroups(7), Linux Documentation/admin-guide/cgroup-v1 and cgroup-v2.rst.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Literal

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
_UNLIMITED = {
    "cpu.max": "max",
    "cpu.weight": "100",
    "cpuset.cpus": "",
    "cpuset.mems": "",
    "io.max": "",
    "memory.high": "max",
    "memory.max": "max",
    "memory.swap.max": "max",
    "pids.max": "max",
}
"""The files that restrict a group of version 2, each with its first word if it restricts nothing."""
_MARKER_PREFIX = "birdhouse-enabled-"

Record = Callable[[Literal["cgroup", "controller"], Path], None]
"""Is told of a group before it is created, or of a marker that must be given to `release` after the run."""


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


class RunGroups:
    """Creates the groups of one run as they are needed. It removes nothing.

    It belongs to the run's supervisor, which is process 1 of the run's PID namespace.
    """

    def __init__(self, run: str, record: Record) -> None:
        self._name = f"birdhouse-{run}"
        self._record = record
        self._is_version_2 = _is_version_2()
        self._callers: dict[Path, Path] = {}
        """The caller's group in each hierarchy."""
        self._entered: dict[Path, Path] = {}
        """By hierarchy, the run's group that this process has moved to."""
        self._controlled: dict[str, Path] = {}
        """By controller, the run's group whose children have it."""
        self._attachments: list[Callable[[Path], None]] = []

    def limit(
        self, device: str, cpu_share: float | None, memory_mb: int | None, *, required: bool = True
    ) -> Cgroup | None:
        """Create a device's group with these limits, or return None if that fails.

        An existing group gets the new limits. An infinite share lifts the CPU limit. A group that is not
        `required` is created only if the run need not leave a limited group or enable a controller for it.
        """
        directories: list[Path] = []
        try:
            if cpu_share is not None:
                directories.append(self._make(self._group_with("cpu", required) / device))
                _limit_cpu(directories[-1], cpu_share, self._is_version_2)
            if memory_mb is not None:
                directories.append(self._make(self._group_with("memory", required) / device))
                _limit_memory(directories[-1], memory_mb << 20, self._is_version_2)
        except OSError:
            return None
        return Cgroup(list(dict.fromkeys(directories))) if directories else None

    def enter_with(self, attach: Callable[[Path], None]) -> None:
        """Move the run to its group of version 2, after calling `attach` with that group. Raises OSError.

        `attach` is called again if the run has to move later.
        """
        hierarchy = ROOT if self._is_version_2 else ROOT / "unified"
        parent = self._caller(hierarchy)
        if self._is_version_2:
            with suppress(OSError):
                free_parent, limits = _place_for_controllers(parent)
                if not limits:
                    parent = free_parent
        group = self._make(parent / self._name)
        attach(group)
        self._attachments.append(attach)
        self._enter(hierarchy, group)

    def adopt(self, pids: Iterable[int]) -> None:
        """Move processes that came from outside to the group of `enter_with`."""
        hierarchy = ROOT if self._is_version_2 else ROOT / "unified"
        group = self._entered[hierarchy]
        members = {pid for directory, _, _ in os.walk(group) for pid in _members(Path(directory))}
        for pid in pids:
            if pid not in members:
                with suppress(OSError):  # as in `_enter`
                    (group / ".supervisor" / "cgroup.procs").write_text(str(pid))

    def enter_weighted(self, weight: int) -> None:
        """Move the run to its group, and give that `weight` times the default CPU weight.

        Raises OSError without root or the CPU controller, or if the run would leave a limited group.
        """
        if self._is_version_2:
            _, limits = _place_for_controllers(self._caller(ROOT))
            if limits:
                raise OSError(errno.EBUSY, "the caller's control group has limits")
        group = self._group_with("cpu", required=False)
        if self._is_version_2:
            (group / "cpu.weight").write_text(str(100 * weight))
        else:
            (group / "cpu.shares").write_text(str(1024 * weight))
        self._enter(self._hierarchy("cpu"), group)

    def _hierarchy(self, controller: str) -> Path:
        return ROOT if self._is_version_2 else ROOT / controller

    def _caller(self, hierarchy: Path) -> Path:
        if not is_root():
            raise PermissionError(errno.EPERM, "control groups need root")
        if hierarchy not in self._callers:
            self._callers[hierarchy] = group_of(os.getpid(), hierarchy)
        return self._callers[hierarchy]

    def _group_with(self, controller: str, required: bool) -> Path:
        """Return the run's group whose children have this controller. Raises OSError."""
        if controller not in self._controlled:
            caller = self._caller(self._hierarchy(controller))
            if self._is_version_2:
                self._controlled[controller] = self._make_beside(caller, controller, required)
            else:
                self._controlled[controller] = self._make(caller / self._name)
        return self._controlled[controller]

    def _make_beside(self, caller: Path, controller: str, required: bool) -> Path:
        """Create the run's group of version 2 where it can pass on the controller. Raises OSError."""
        parent, limits = _place_for_controllers(caller)
        group = parent / self._name
        is_outside = self._entered.get(ROOT) != group
        if not required and ((limits and is_outside) or not _passes_on(parent, controller)):
            raise OSError(errno.EBUSY, f"the controller {controller} is not available to the caller")
        self._make(group)
        try:
            self._enable(controller, group)
        except FileNotFoundError:  # Another run has ended meanwhile, and disabled the controller above.
            self._enable(controller, group)
        if limits and is_outside:
            for name, lines in limits.items():
                for line in lines:
                    (group / name).write_text(line)
            for attach in self._attachments:
                attach(group)
            # All processes move, so that the run does not have the caller's limits twice.
            self._enter(ROOT, group)
        return group

    def _enable(self, controller: str, group: Path) -> None:
        """Make all groups from the top down to the run's pass on the controller."""
        for ancestor in _groups_down_to(group.parent):
            # Recorded in any case: another run may have enabled the controller, and may end before this one.
            marker = ancestor / f"{_MARKER_PREFIX}{controller}"
            self._record("controller", marker)
            if not _passes_on(ancestor, controller):
                marker.mkdir(exist_ok=True)
                (ancestor / "cgroup.subtree_control").write_text(f"+{controller}")
        (group / "cgroup.subtree_control").write_text(f"+{controller}")

    def _enter(self, hierarchy: Path, group: Path) -> None:
        """Move the run's processes below `group`, except those that are in a device's group."""
        if self._entered.get(hierarchy) == group:
            return
        if hierarchy in self._entered:
            source = self._entered[hierarchy] / ".supervisor"
        else:
            source = self._caller(hierarchy)
        members = self._make(group / ".supervisor") / "cgroup.procs"
        members.write_text(str(os.getpid()))
        self._entered[hierarchy] = group
        if os.getpid() != 1:
            return  # Outside the run's PID namespace, the list below would include the caller's processes.
        tried = {0}  # Version 2 lists the processes of other PID namespaces as 0.
        while pids := _members(source) - tried:  # A process may fork before it is moved.
            tried |= pids
            for pid in sorted(pids):
                # It may have ended. Some kernels also refuse to move a real-time process.
                with suppress(OSError):
                    members.write_text(str(pid))

    def _make(self, directory: Path) -> Path:
        if not directory.exists():
            self._record("cgroup", directory)
            directory.mkdir()
        return directory


def release(marker: Path) -> bool:
    """Disable the controller that a run has enabled, unless it is in use. Returns whether it was disabled."""
    if not marker.exists():
        return False
    controller = marker.name.removeprefix(_MARKER_PREFIX)
    try:
        # Another program may have set a limit since then, which would vanish with the controller.
        for child in marker.parent.iterdir():
            if any(name.startswith(f"{controller}.") for name in _limits(child)):
                return False
        # The kernel refuses this while a child passes the controller on, as the group of a run does.
        (marker.parent / "cgroup.subtree_control").write_text(f"-{controller}")
        marker.rmdir()
    except OSError:
        return False
    return True


def obstacle() -> str:
    """Why root cannot limit devices here, or an empty string."""
    hierarchies = [ROOT] if _is_version_2() else [ROOT / "cpu", ROOT / "memory"]
    if not all(os.access(hierarchy, os.W_OK) for hierarchy in hierarchies):
        return "control groups are missing or read-only here"
    if _is_version_2() and _is_occupied(ROOT):
        return "this container's top control group holds processes"
    return ""


def group_of(pid: int, hierarchy: Path) -> Path:
    """Return the group that holds a process. Raises OSError.

    This searches the hierarchy, because in a container the path in /proc/PID/cgroup may start at another
    group than the mount does.
    """
    for directory, _, _ in os.walk(hierarchy):
        with suppress(OSError):  # The group may have been removed.
            if pid in _members(Path(directory)):
                return Path(directory)
    raise FileNotFoundError(errno.ENOENT, f"no control group in {hierarchy} holds the process")


def _is_version_2() -> bool:
    return (ROOT / "cgroup.controllers").exists()


def _members(group: Path) -> set[int]:
    return {int(pid) for pid in (group / "cgroup.procs").read_text().split()}


def _passes_on(group: Path, controller: str) -> bool:
    return controller in (group / "cgroup.subtree_control").read_text().split()


def _groups_down_to(group: Path) -> list[Path]:
    """The groups of version 2 from the top to this one."""
    return [path for path in (*reversed(group.parents), group) if path.is_relative_to(ROOT)]


def _is_occupied(group: Path) -> bool:
    """Whether its processes keep a group of version 2 from passing on controllers.

    The kernel would accept the CPU controller, but the group would turn "domain threaded" and its children
    unusable. The machine's root group is exempt. It has no `cgroup.type`, unlike the top of a container.
    """
    return (group / "cgroup.type").exists() and bool(_members(group))


def _place_for_controllers(caller: Path) -> tuple[Path, dict[str, list[str]]]:
    """The nearest group of version 2 that can pass on controllers, and the limits that do not apply in it.

    Those are the limits of the first occupied group on the way down to the caller. The groups below that
    one have no controllers, and so no limits. Raises OSError if the top is occupied.
    """
    for group in _groups_down_to(caller):
        if _is_occupied(group):
            if group == ROOT:
                raise OSError(errno.EBUSY, "the top control group holds processes")
            return group.parent, _limits(group)
    return caller, {}


def _limits(group: Path) -> dict[str, list[str]]:
    """The lines of the files that restrict a group of version 2."""
    limits = {}
    for name, unlimited in _UNLIMITED.items():
        if (group / name).exists():
            text = (group / name).read_text().strip()
            if name == "cpu.weight" and text == "0":
                text = "1"  # An idle group shows a weight below the least that can be set.
            if text.partition(" ")[0] != unlimited:
                limits[name] = text.splitlines()
    return limits


def _limit_cpu(group: Path, share: float, is_version_2: bool) -> None:
    """Limit a group to this CPU share.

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
        (group / "cpu.max").write_text(f"{quota} {period_us}")
        return
    # Version 1 refuses a share above that of an ancestor, also between the writes of period and quota.
    (group / "cpu.cfs_quota_us").write_text("-1")
    (group / "cpu.cfs_period_us").write_text(str(period_us))
    try:
        (group / "cpu.cfs_quota_us").write_text(quota)
    except OSError as error:
        if error.errno != errno.EINVAL:  # With EINVAL, the caller's smaller quota limits the device.
            raise


def _limit_memory(group: Path, size_bytes: int, is_version_2: bool) -> None:
    """Limit a group's memory, and forbid swap.

    With swap, a device over its limit would slow down and live on. Version 1 limits the sum of both.
    """
    if is_version_2:
        settings = {"memory.max": size_bytes, "memory.swap.max": 0}
    else:
        settings = {"memory.limit_in_bytes": size_bytes, "memory.memsw.limit_in_bytes": size_bytes}
    for name, value in settings.items():
        if name not in _SWAP_FILES or (group / name).exists():
            (group / name).write_text(str(value))
