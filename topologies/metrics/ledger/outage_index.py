"""Looks up the outages of a device or a hop by time, and says which processes each of them stops."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from math import inf

from msgspec.structs import replace

from edge.mqtt.packets import BROKER
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.reachability import Reachability
from topologies.metrics.network.roaming import Roaming
from topologies.metrics.records.trace_data import TraceData
from underlay.faults import KINDS, AnyFault, LoseDisk, RotDisk
from underlay.faults.services import WORKER
from underlay.faults.verb import Pair
from underlay.support.intervals import gaps
from underlay.tracing.trace import NODES

CUTTING_FAULTS = tuple(name for name, kind in KINDS.items() if kind.cuts)
CUTS = (*CUTTING_FAULTS, "out-of-range")
"""The kinds of outage that close a hop."""
NOT_FAULTS = ("out-of-range", "handover")
"""The kinds of outage that come from motion."""
_PROCESSES = {"broker": BROKER, "gateway": NODES}
"""The process behind each service whose name differs."""


class Timeline:
    """Some outages, searchable by time."""

    def __init__(self, outages: Iterable[Outage]) -> None:
        self.outages = sorted(outages, key=lambda outage: outage.start_s)
        self._starts_s = [outage.start_s for outage in self.outages]
        # Entry i is the latest end among the outages up to i. It tells `during` when to stop searching.
        self._reach_s = list(accumulate((outage.until(inf) for outage in self.outages), max))

    def during(self, start_s: float, end_s: float) -> Iterator[Outage]:
        """The outages that touch a period, the latest first."""
        for index in reversed(range(bisect_right(self._starts_s, end_s))):
            if self._reach_s[index] < start_s:
                return
            if self.outages[index].until(inf) >= start_s:
                yield self.outages[index]

    def first_after(self, t_s: float) -> Outage | None:
        index = bisect_right(self._starts_s, t_s)
        return self.outages[index] if index < len(self.outages) else None


class OutageIndex:
    """The outages of a run, with motion and handovers as outages of the kinds `out-of-range` and `handover`.

    A failing disk has no effect until a commit fails. Its outage therefore starts when the nodes' process
    dies.
    """

    def __init__(
        self, trace: TraceData, outages: Sequence[Outage], roaming: Roaming, reachability: Reachability
    ) -> None:
        self._verbs = {applied.number: applied.fault for applied in trace.faults}
        by_place: defaultdict[str | Pair, list[Outage]] = defaultdict(list)
        effective = [*_effective(trace, outages), *_motion(trace, roaming)]
        for outage in effective:
            names = outage.devices
            verb = self.verb(outage)
            places: Sequence[str | Pair]
            if verb is None and len(names) == 1:
                places = names
            elif verb is None:  # Motion closes both directions of a hop.
                a, b, *_ = names
                places = [(a, b), (b, a)]
            elif verb.cuts:
                places = verb.hops(reachability.network)
            else:
                places = verb.hops(None) or names
            for place in places:
                by_place[place].append(outage)
        self.all = Timeline(effective)
        self.disk_losses = Timeline(
            Outage(fault.kind, fault.device, t_s, t_s)
            for t_s, fault, *_ in trace.faults
            if isinstance(fault, LoseDisk | RotDisk)
        )
        self.stations = frozenset(roaming.stations)
        self._by_place = by_place
        self._timelines: dict[str | Pair, Timeline] = {}
        self._restarts: dict[tuple[str, str], Timeline] = {}

    def at(self, place: str | Pair) -> Timeline:
        """The outages of a device, or of a hop from one device to the next."""
        if place not in self._timelines:
            self._timelines[place] = Timeline(self._by_place.get(place, ()))
        return self._timelines[place]

    def memory_losses(self, device: str, process: str = NODES) -> Timeline:
        """The outages that end a process, and with it all that it has not written to disk."""
        if (device, process) not in self._restarts:
            ending = (
                outage
                for outage in self.at(device).outages
                if outage.kind != "pause" and stops(outage, process)
            )
            self._restarts[device, process] = Timeline(ending)
        return self._restarts[device, process]

    def slow_clock(self, device: str, t_s: float) -> Outage | None:
        """The latest fault by that time that slowed a device's timers."""
        for outage in self.at(device).during(0.0, t_s):
            if getattr(self.verb(outage), "drift_ppm", 0) < 0:
                return outage
        return None

    def verb(self, outage: Outage) -> AnyFault | None:
        """The fault with its parameters."""
        return self._verbs.get(outage.numbers[0]) if outage.numbers else None


def stops(outage: Outage, process: str) -> bool:
    """Whether an outage of a device keeps one of its processes from running."""
    if outage.kind in ("stop-service", "process-ended"):
        return _PROCESSES.get(outage.detail, outage.detail) == process
    if outage.kind == "fail-disk":
        return process == NODES
    return outage.kind in ("crash", "pause")


def is_stopped_worker(outage: Outage) -> bool:
    """Such an outage concerns only jobs: no observation and no call to the store passes through a worker."""
    return outage.kind == "stop-service" and outage.detail == WORKER


def _effective(trace: TraceData, outages: Sequence[Outage]) -> Iterator[Outage]:
    failed_s: defaultdict[str, list[float]] = defaultdict(list)
    for death in trace.deaths:
        if death.cause == "disk-failed":
            failed_s[death.device].append(death.t_s)
    for outage in outages:
        if is_stopped_worker(outage):
            continue
        if outage.kind != "fail-disk":
            yield outage
            continue
        died_s = [t_s for t_s in failed_s[outage.subject] if outage.start_s <= t_s < outage.until(inf)]
        if died_s:
            yield replace(outage, start_s=died_s[0])


def _motion(trace: TraceData, roaming: Roaming) -> Iterator[Outage]:
    duration_s = trace.manifest.duration_s
    for a, b, near in trace.schedule.contacts:
        for start_s, end_s in gaps(near, 0.0, duration_s):
            returned_s = end_s if end_s < duration_s else None
            yield Outage("out-of-range", f"{a} – {b}", start_s, returned_s)
    for station, journey in roaming.stations.items():
        for handover in journey.handovers:
            yield Outage("handover", station, handover.start_s, handover.start_s + handover.silence_s)
