"""Gives the processes of an experiment priority over other work on this machine.

They share one control group with a large CPU weight. Niceness would not do. It counts only within a session
or control group, and the other work is usually in another one. It also adds up, so that a hundred busy nodes
would stall the desktop. The group's weight is the same for any number of nodes, and ends with the run.

The calling process plans the runs and writes the reports. It must outlive the group, so it gets niceness.

Source: sched(7), on group scheduling; Linux Documentation/admin-guide/cgroup-v2.rst, on `cpu.weight`.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from underlay.emulation.run.machine import Machine
from underlay.kernel import cgroups
from underlay.kernel.cgroups import has_cpu_quota

WEIGHT = 10
"""When the cores are contended, a run gets as much CPU time as this many ordinary processes or sessions."""
NICENESS = -10
"""About the same weight, for one process."""


@contextmanager
def caller_priority() -> Iterator[None]:
    """Prioritise this thread within the block, unless that is forbidden or the user chose a limit."""
    if os.nice(0) != 0 or has_cpu_quota():
        yield
        return
    with suppress(OSError):
        os.nice(NICENESS)
    try:
        yield
    finally:
        # Threads that libraries have started meanwhile inherited it.
        for thread in map(int, os.listdir("/proc/self/task")):
            with suppress(OSError):
                if os.getpriority(os.PRIO_PROCESS, thread) == NICENESS:
                    os.setpriority(os.PRIO_PROCESS, thread, 0)


def raise_priority(run: str, machines: Iterable[Machine], record: Callable[[Path], None]) -> None:
    """Prioritise this process, its future children and the machines' programs, if that is permitted.

    Call this after the links are probed: some kernels refuse real-time priority inside a new control group.
    """
    if os.nice(0) > 0 or has_cpu_quota():
        return  # The user wants this command to leave time for others.
    with suppress(OSError):
        cgroups.enter_weighted(run, WEIGHT, record)
        for machine in machines:
            if machine.programs:  # They already run, so they do not inherit the group.
                machine.processor.prepare(machine.host.namespace)
