"""A user's programs: the trace shows what they read and printed, and nothing of what they did in between.

So an observation that was read and never printed counts as lost, unless something shows that it may still
be waiting. The network is blamed only as far as its own records go.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from math import inf

from edge.program.events import ALTERED, NOT_RUNNING
from topologies.metrics.ledger.architectures.unconfirmed import UnconfirmedJourneys
from topologies.metrics.ledger.causes import UNKNOWN, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.journeys import PATIENCE_S, Journeys, Place
from topologies.metrics.ledger.suspects import CUTS, stops
from topologies.metrics.ledger.ways import Host, Leg, Way, Ways
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData
from topologies.spec.architectures.program import RELAY, SINK, SOURCE
from underlay.trace import NODES

_FLIGHT_S = 0.25
"""How long after its making an observation is taken to be in the hands of a program that ends."""


def _in_doubt(finding: Finding) -> Finding:
    """Nothing tells when a program sent an observation, or in which frames."""
    return finding._replace(cause="air-perhaps") if finding.cause == "air" else finding


class ProgramJourneys(UnconfirmedJourneys):
    patience_s = PATIENCE_S

    def __init__(self, trace: TraceData, ways: Ways) -> None:
        super().__init__(trace, ways)
        self.relayed = bool(self.options.get(RELAY))
        self._blamed_on_air: Counter[tuple[str, str]] = Counter()

    def legs(self, case: Case) -> tuple[Leg, ...]:
        return tuple(
            leg._replace(start=Host(case.source, SOURCE), end=leg.end._replace(process=SINK))
            for leg in Journeys.legs(self, case)
        )

    def discarded(self, case: Case, device: str, t_s: float, reason: str) -> Place:
        if reason == ALTERED:
            return Place(device, t_s, Finding("altered", device))
        if reason != NOT_RUNNING:
            return super().discarded(case, device, t_s, reason)
        outage = self._stopped(device, SOURCE, case.made_s, t_s + _FLIGHT_S)
        return Place(device, case.made_s, by_fault(outage) if outage else Finding("not-read", device))

    def kept_at(self, case: Case) -> Place:
        _, read_s = self.trace.programs.unread.get(case.id, (0.0, 0.0))
        if read_s == inf:
            ended = self.ways.suspects.memory_losses(case.source, SOURCE).first_after(case.made_s)
            return self.forgotten(case, ended) if ended else Place(case.source)
        if self._holds_observations and case.flow.overtaken_s(case.made_s) == inf:
            return self.in_memory(case)
        sent_s = max(read_s, case.made_s)
        place = super().kept_at(case)
        if place.loss is None:
            return place
        if not place.loss.faults and (outage := self._elsewhere_stopped(case, sent_s, sent_s + _FLIGHT_S)):
            return place._replace(loss=by_fault(outage))
        if place.loss is UNKNOWN or not self._has_evidence(case, place.loss):
            return place._replace(loss=self._after_outage(case) or self._not_printed(case))
        return place._replace(loss=_in_doubt(place.loss))

    def findings(
        self, case: Case, legs: tuple[Leg, ...], way: Way, until_s: float
    ) -> Iterator[Finding | None]:
        _, read_s = self.trace.programs.unread.get(case.id, (0.0, 0.0))
        overflowed = (case.id, case.source) in self.trace.sightings.discards
        if overflowed or read_s - case.made_s >= self.least_s:
            paused = self._stopped(case.source, SOURCE, case.made_s, min(read_s, until_s))
            yield by_fault(paused) if paused and paused.kind == "pause" else Finding("not-read", case.source)
        for finding in super().findings(case, legs, way, until_s):
            yield None if finding and finding.cause == "machine" else finding and _in_doubt(finding)
        yield Finding("in-program", case.source)

    def own_findings(self, case: Case, way: Way, until_s: float) -> Iterator[Finding]:
        if outage := self._elsewhere_stopped(case, case.made_s, until_s):
            yield by_fault(outage)

    @cached_property
    def _holds_observations(self) -> bool:
        """Whether any observation outlasted a cut or a crash on its way, as a datagram cannot."""
        trace, sink = self.trace, self.trace.manifest.sink
        for id_, made in trace.made.items():
            arrived_s = trace.arrived.get(id_, {}).get(sink, inf)
            if made.t_s + self.least_s < arrived_s < inf and id_ not in trace.programs.unread:
                way = self.ways.at((Leg(Host(made.source), Host(sink)),), made.t_s)
                during = (each for line in way.timelines for each in line.during(made.t_s, made.t_s))
                if any(
                    (each.kind == "crash" or each.kind in CUTS) and each.until(inf) < arrived_s
                    for each in during
                ):
                    return True
        return False

    @cached_property
    def _heard(self) -> set[tuple[str, str]]:
        """The sources and receivers between which anything arrived."""
        made = self.trace.made
        return {(made[id_].source, to) for id_, at in self.trace.arrived.items() if id_ in made for to in at}

    def _has_evidence(self, case: Case, loss: Finding) -> bool:
        """A link explains no more pairs than it lost frames, and no flow that it would often let through."""
        if loss.cause != "air":
            return True
        source, target = loss.place.split(" → ")
        lost = sum(self.trace.series.lost[source, target].values())
        if (case.source, case.receiver) not in self._heard:
            medium = self.ways.reachability.media[source, target]
            sender = medium.name, source, "*" if medium.channel else target
            if 2 * lost < self.trace.usage[sender].frames and case.size_bytes <= medium.mtu_bytes:
                return False
        self._blamed_on_air[loss.place, case.receiver] += 1
        return self._blamed_on_air[loss.place, case.receiver] <= lost

    def _after_outage(self, case: Case) -> Finding | None:
        """An outage since which the flow has been silent."""
        legs, until_s = self.legs(case), case.made_s + self.deadline_s
        way = self.ways.at(legs, case.made_s, until_s)
        blockage = self.obstacles.blockage(case, legs, way, case.made_s + _FLIGHT_S)
        if blockage is None or (case.source, case.receiver) not in self._heard:
            return None
        return self._blamed(case, blockage, way)

    def _not_printed(self, case: Case) -> Finding:
        heard = (case.source, case.receiver) in self._heard
        return Finding("not-printed" if heard else "none-printed", case.receiver if heard else case.source)

    def _stopped(self, device: str, process: str, start_s: float, end_s: float) -> Outage | None:
        outages = self.ways.suspects.at(device).during(start_s, end_s)
        return next((each for each in outages if stops(each, process)), None)

    def _elsewhere_stopped(self, case: Case, start_s: float, end_s: float) -> Outage | None:
        """The nodes that take the sink program's lines, or a relay program. That may be off the route."""
        for target in self.targets(case.receiver):
            if outage := self._stopped(target, NODES, start_s, end_s):
                return outage
        outages = self.ways.suspects.all.during(start_s, end_s)
        return next((each for each in outages if each.detail == RELAY), None)
