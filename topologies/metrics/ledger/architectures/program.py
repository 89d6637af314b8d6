"""Explains the delays of a user's programs: outages of their processes, and unread input."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from topologies.metrics.ledger.architectures.base import Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.routes import Host, Leg, Routes
from topologies.metrics.records.trace_data import TraceData
from topologies.spec.architectures.program import RELAY, SINK, SOURCE
from underlay.tracing.trace import NODES


class Program(Architecture):
    """A user's programs. The trace shows only what they read and printed."""

    subscriber = SINK

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        super().__init__(trace, routes)
        self.relayed = bool(self.options.get(RELAY))

    def legs(self, case: Case) -> tuple[Leg, ...]:
        return self._onward(Host(case.source, SOURCE), case)

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        case, _, until_s = wait
        ends = case.source, *self.targets(case.receiver)
        for outage in self.routes.outage_index.all.during(case.made_s, until_s):
            stops_an_end = outage.subject in ends and stops(outage, NODES)
            if outage.detail == RELAY or stops_an_end:
                yield DelayClaim(outage.until(until_s) - max(outage.start_s, case.made_s), by_fault(outage))
        _, read_s = self.trace.programs.unread.get(case.id, (0.0, 0.0))
        yield DelayClaim(read_s - case.made_s, Finding("not-read", case.source))

    def unexplained(self, case: Case) -> Finding:
        cause = "in-program" if case.arrived_s < inf else "not-printed"
        return Finding(cause, case.source)
