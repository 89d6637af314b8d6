"""Gives the processes of an experiment priority over other work, within the limits of its caller.

They share one control group with a large CPU weight, which counts against the groups and processes next to
it (`kernel.cgroups`). Niceness would not do. It counts only within a session or control group, and the other
work is usually in another one. It also adds up, so that a hundred busy nodes would stall the desktop. The
group's weight is the same for any number of nodes, and ends with the run.

The calling process plans the runs and writes the reports. It must outlive the group, so it gets niceness,
which its children do not inherit.

Source: sched(7), on group scheduling and SCHED_RESET_ON_FORK; Linux Documentation/admin-guide/cgroup-v2.rst,
on `cpu.weight`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from underlay.kernel.cgroups import RunGroups

WEIGHT = 10
"""When the cores are contended, a run gets as much CPU time as this many ordinary processes or sessions."""
NICENESS = -10
"""About the same weight, for one process."""


@contextmanager
def caller_priority() -> Iterator[None]:
    """Prioritise this thread within the block, unless that is forbidden or the user chose its priority."""
    if os.nice(0) != 0 or os.sched_getscheduler(0) != os.SCHED_OTHER:
        yield
        return
    try:
        with suppress(OSError):
            # In this order, because only root can clear the flag again.
            os.nice(NICENESS)
            os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        yield
    finally:
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, 0, 0)
            os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def raise_priority(groups: RunGroups) -> None:
    """Prioritise the run's present and future processes, if that is permitted.

    Call this after the links are probed: some kernels refuse real-time priority inside a new control group.
    """
    if os.nice(0) > 0:
        return  # The user wants this command to leave time for others.
    with suppress(OSError):
        groups.enter_weighted(WEIGHT)
