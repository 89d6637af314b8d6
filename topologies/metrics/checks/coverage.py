"""Checks that the measurement window stands for the whole workload.

It does not if it lacks a sensor or a fault, or if a backlog had not drained by its end.
"""

from __future__ import annotations

from collections import defaultdict

from topologies.formats import run_time
from topologies.metrics.ledger.backlog import Backlog
from topologies.metrics.ledger.reasons import clause
from topologies.metrics.verdict import Check, Evidence
from topologies.schedule import PlacedSensor, RunSchedule
from underlay.wording import abridged_list


def overloaded(backlog: Backlog) -> Check:
    """Report a growing backlog."""
    detail = f"the backlog grew by at least {run_time(backlog.growth_s, 1)}"
    evidence = Evidence(backlog.finding.place or "the network", backlog.start_s, backlog.end_s, detail)
    return Check("degraded", f"The system is overloaded: {bottleneck(backlog)}.", 1, (evidence,))


def bottleneck(backlog: Backlog) -> str:
    """A clause that says why a backlog grows."""
    if backlog.finding.cause == "unknown":
        return "latency rose throughout the run"
    return clause([backlog.finding])


def unmeasured(schedule: RunSchedule, *, is_recovering: bool) -> Check | None:
    """Report the sensors that had no observation due in the window, or an unfinished recovery."""
    sensors = _unmeasured_sensors(schedule)
    if sensors:
        return Check("unknown", f"No observation was due in the measurement window for {'; '.join(sensors)}.")
    if is_recovering:
        return Check("unknown", "The measurement window ended before the backlog after a fault had drained.")
    return None


def not_measured(schedule: RunSchedule, *, is_recovering: bool) -> str:
    """The sensors and faults that the window lacks, in words. Empty if it has all."""
    parts = _unmeasured_sensors(schedule)
    if schedule.unmeasured_faults:
        parts.append(abridged_list(schedule.unmeasured_faults, 2))
    if is_recovering:
        parts.append("whether the backlog after the faults drains")
    return "; ".join(parts)


def _unmeasured_sensors(schedule: RunSchedule) -> list[str]:
    """A phrase for each kind of data, such as `the photograph sensor of cam4`."""
    measured = {(sensor.device, sensor.kind) for sensor in schedule.sensors if sensor.measured}
    by_kind: defaultdict[str, list[PlacedSensor]] = defaultdict(list)
    for sensor in schedule.sensors:
        if not sensor.measured:
            by_kind[sensor.kind].append(sensor)
    phrases = []
    for kind, sensors in by_kind.items():
        devices = list(dict.fromkeys(sensor.device for sensor in sensors))
        article = "one" if any((device, kind) in measured for device in devices) else "the"
        where = devices[0] if len(devices) == 1 else f"{len(devices)} devices"
        phrases.append(f"{article} {kind} sensor of {where}")
    return phrases
