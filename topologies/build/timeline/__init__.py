"""The fault timeline: the faults that are known before a run, numbered and sorted by time.

`schedule` expands the spec's tables, and `underlay.network_state` decides a fault's effect.
"""

from __future__ import annotations

from collections.abc import Iterable

from topologies.build.timeline.schedule import Schedule, Span
from topologies.build.topology import Topology
from topologies.spec.model import Spec
from underlay.fault_requests import VERBS
from underlay.faults import Restart, RotDisk, TimedFault, inverse_of
from underlay.network_state import NetworkState

__all__ = ["VERBS", "timeline", "timeline_warnings"]


def timeline(spec: Spec, topology: Topology, *, unending: bool = False) -> tuple[TimedFault, ...]:
    """All faults in order of time; raises InputError for an invalid one.

    They are numbered from 1 in the order of their tables. `unending` keeps what lies after `duration_s`.
    """
    schedule = Schedule(spec, topology, unending)
    return _timed(list(schedule.planned()), schedule.end_s)


def timeline_warnings(spec: Spec, topology: Topology) -> list[str]:
    """A sentence for each `[[fault]]` that will have no effect."""
    state = NetworkState(topology.network)
    spans = list(Schedule(spec, topology).planned())
    has_triggers = spec.has_triggers
    rotten: set[str] = set()
    warnings: dict[str, str] = {}
    for timed in _timed(spans, spec.duration_s):
        fault, number = timed.fault, timed.number
        warning = state.apply(fault, number, timed.ends).warning
        if isinstance(fault, RotDisk):
            rotten.add(fault.device)
        if (isinstance(fault, Restart) and fault.device in rotten) or (
            has_triggers and not inverse_of(fault)
        ):
            continue  # Only the run shows whether there is something to undo.
        if warning and number is not None and (key := spans[number - 1].key).startswith("fault"):
            warnings.setdefault(key, f"{key} at {timed.at_s:g} s: {warning}")
    return list(warnings.values())


def _timed(spans: Iterable[Span], end_s: float) -> tuple[TimedFault, ...]:
    verbs = (timed for number, span in enumerate(spans, 1) for timed in span.timed(number, end_s))
    return tuple(sorted(verbs, key=lambda timed: timed.at_s))
