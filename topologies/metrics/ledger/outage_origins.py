"""Finds the faults behind an outage.

The outage of a lasting fault has that fault's number. Damage to a disk does not last, so it is matched by
device and time instead.

For example, a disk rots at 10 s, its device crashes at 20 s, and at the restart a process ends on the damaged
file. That process's outage is due to both faults: the rot did the damage, and the crash made it show.
"""

from __future__ import annotations

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.outage_index import OutageIndex
from topologies.metrics.records.faults import BegunFault
from underlay.faults import RotDisk

_RESTARTS = ("crash", "stop-service")


def numbers_behind(outage: Outage, index: OutageIndex) -> tuple[int, ...]:
    """The numbers of an outage's lasting faults. If a damaged disk ended a process, those of the restart."""
    if outage.numbers or outage.cause != "disk-damaged":
        return outage.numbers
    for earlier in index.at(outage.subject).during(0.0, outage.start_s):
        if earlier.numbers and earlier.kind in _RESTARTS:
            return earlier.numbers
    return ()


def is_due_to_damage(outage: Outage, damage: BegunFault) -> bool:
    """Whether an outage is this loss or rot of a disk, or the end of a process that later found the rot."""
    if outage.numbers or damage.fault.subject != outage.subject or damage.t_s > outage.start_s:
        return False
    if (damage.fault.kind, damage.t_s) == (outage.kind, outage.start_s):
        return True
    return isinstance(damage.fault, RotDisk) and outage.cause == "disk-damaged"
