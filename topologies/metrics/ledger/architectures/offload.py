"""Explains the delays of `offload`: the wait for a worker, the work, and the route of the result."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from math import inf

from edge.offload.queues import work_time_s
from topologies.metrics.ledger.architectures.base import NOT_HANDED_OVER, Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.routes import Host, Leg

_WORKER_KEYS = "offload.work_s", "offload.at"
_QUEUED_RATIO_MIN = 0.1
"""A shorter wait for a worker, as a share of the work, may be the lag of an emulation's timers."""


class Offload(Architecture):
    """An observation goes over TCP to its worker, waits there, and goes on as a result."""

    retries = True
    relayed = False

    def ends(self, case: Case) -> tuple[str, ...]:
        worker, result_to = self.trace.schedule.work_routes[case.source]
        return (result_to if case.id in self.trace.worked_s else worker,)

    def legs(self, case: Case) -> tuple[Leg, ...]:
        """The way to the worker, or the result's way if that took longer."""
        to_worker, *onward = self.all_legs(case)
        result_s = case.arrived_s - self.trace.worked_s.get(case.id, inf)
        return (*onward,) if onward and result_s > self._taken_s(case) - case.made_s else (to_worker,)

    def all_legs(self, case: Case) -> tuple[Leg, ...]:
        worker, result_to = map(Host, self.trace.schedule.work_routes[case.source])
        to_worker = Leg(Host(case.source), worker)
        return (to_worker,) if result_to == worker else (to_worker, Leg(worker, result_to))

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        case, route, until_s = wait
        worker, result_to = self.trace.schedule.work_routes[case.source]
        work_s = work_time_s(self.options["work_s"], case.kind)
        taken_s, worked_s = self._taken_s(case), self.trace.worked_s.get(case.id, inf)
        at_worker_s = min(worked_s, until_s) - max(taken_s, case.made_s)
        # If the work alone would have missed the deadline, only a longer wait before it is the queue's fault.
        queued_ratio_min = _QUEUED_RATIO_MIN if work_s < case.deadline_s else 1.0
        if worked_s - work_s - taken_s > queued_ratio_min * work_s:
            yield DelayClaim(at_worker_s, Finding("worker", worker, keys=_WORKER_KEYS, kinds=self._kinds))
        else:
            yield DelayClaim(at_worker_s, Finding("work", worker, keys=_WORKER_KEYS))
        if route.slowest_hop and result_to != worker:
            yield DelayClaim(route.round_trip_s, on_hop("slow-answers", route.slowest_hop))

    @cached_property
    def _kinds(self) -> tuple[str, ...]:
        """The kinds that take the workers' time, the costliest first. Empty if the run has only one kind."""
        totals_s = defaultdict[str, float](float)
        for made in self.trace.made.values():
            totals_s[made.kind] += work_time_s(self.options["work_s"], made.kind)
        if len(totals_s) == 1:
            return ()
        return tuple(sorted(filter(totals_s.get, totals_s), key=lambda kind: -totals_s[kind]))

    def _taken_s(self, case: Case) -> float:
        """When the worker had the observation."""
        if self.trace.schedule.work_routes[case.source][0] == case.source:
            made = self.trace.made.get(case.id)
            return made.t_s if made else inf
        taken_s, _ = self.trace.sightings.copies.get(case.id, [NOT_HANDED_OVER])[0]
        return taken_s
