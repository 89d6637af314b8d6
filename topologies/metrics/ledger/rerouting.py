"""Finds the outages that sent a miss along the detour on which it was held up or lost.

A backup link that is too slow is the reason for its misses, but they are a cost of the outage too. Two
conditions keep out the misses that the usual route would have had as well. The reason's place must be on the
detour and not on the route that it replaced. And the flow must miss more than twice as often during such
outages as while its usual route is intact, which leaves out a detour that is just as lossy as that route.

A *flow* is all observations from the same source to the same subscriber (`flows`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache, partial
from math import inf

from edge.mqtt.packets import BROKER
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.detours import find_detour
from topologies.metrics.ledger.flows import Case, Flow
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.routes import Leg, Route
from underlay.faults.verb import Pair
from underlay.support.intervals import Period, gaps, union

_ROUND_TRIPS = (
    "round-trips",
    "windows",
    "slow-start",
    "tcp-window",
    "window",
    "no-connection",
    "tcp-handshake",
)
"""These causes name an end of the route, but their place is the route's slowest hop."""
_CROWDING = ("channel", "channel-traffic", "collisions", "busy-channel", "hidden-terminals")
WORSE_FACTOR = 2
"""A fault is blamed for another reason's misses only if it makes them this many times as frequent."""


class Rerouting:
    """Adds `Finding.rerouted_by` to the findings of one run."""

    def __init__(self, journeys: Journeys) -> None:
        self._journeys = journeys
        self._routes = journeys.routes
        self._usual = cache(self._find_usual)
        self._detour = cache(partial(find_detour, self._routes))
        self._is_worse = cache(self._find_is_worse)

    def added_to(self, case: Case, finding: Finding) -> Finding:
        if finding.faults or not self._routes.outage_index.all.outages:
            return finding
        legs = self._journeys.architecture.all_legs(case)
        usual = self._usual(legs)
        period = case.made_s - self._journeys.obstacles.aftermath_s, case.made_s + case.deadline_s
        outages = [
            outage
            for outage, before, detour in self._detours(legs, usual, period)
            if _lies_on_detour(finding, before, detour)
            and self._is_worse(case.flow, usual, before, outage.subject)
        ]
        # The aftermath of an outage explains a detour only if no outage in force does.
        outages = [outage for outage in outages if outage.until(inf) > case.made_s] or outages
        return finding._replace(rerouted_by=tuple(outages)) if outages else finding

    def _detours(
        self, legs: tuple[Leg, ...], usual: Route, period: Period
    ) -> Iterator[tuple[Outage, Route, Route]]:
        """Each outage that broke the usual route or a detour, with that route and its replacement."""
        routes = [usual]
        seen: set[Outage] = set()
        for route in routes:  # The list grows.
            for outage in route.outages(*period):
                detour = None if outage in seen else self._detour(legs, route, outage)
                if detour:
                    seen.add(outage)
                    routes.append(detour)
                    yield outage, route, detour

    def _find_usual(self, legs: tuple[Leg, ...]) -> Route:
        """The route without faults, which does not pass a standby broker."""
        standby = {(device, BROKER) for device in self._journeys.architecture.brokers[1:]}
        used = (leg for leg in legs if standby.isdisjoint((leg.start[:2], leg.end[:2])))
        return self._routes.at(tuple(used), -inf)

    def _find_is_worse(self, flow: Flow, usual: Route, broken: Route, subject: str) -> bool:
        """Compare with the time before the last such outage if possible, because recovery can take long."""
        alike = _periods(other for other in broken.outages(-inf, inf) if other.subject == subject)
        disturbed = _periods(usual.outages(-inf, inf))
        last_start_s, _ = alike[-1]
        usual_ratio = flow.miss_ratio(gaps(disturbed, 0.0, last_start_s))
        if usual_ratio is None:
            usual_ratio = flow.miss_ratio(gaps(disturbed, 0.0, inf)) or 0.0
        detour_ratio = flow.miss_ratio(alike)
        return detour_ratio is not None and detour_ratio > WORSE_FACTOR * usual_ratio


def _periods(outages: Iterable[Outage]) -> list[Period]:
    return union((outage.start_s, outage.until(inf)) for outage in outages)


def _lies_on_detour(finding: Finding, before: Route, detour: Route) -> bool:
    """Whether a finding is about a device, hop or saturated resource that only the detour needs."""
    if finding.behind and _lies_on_detour(finding.behind, before, detour):
        return True
    if finding.cause in _CROWDING and _channels(detour) <= _channels(before):
        return False  # Neighbours share the air, so the usual route may have been as crowded.
    place: str | tuple[str, ...] | None = finding.devices if len(finding.devices) == 2 else finding.place
    if finding.cause in _ROUND_TRIPS:
        place = detour.slowest_hop
    if place in _saturated(detour) and place not in _saturated(before):
        return True
    return place in _places(detour) and place not in _places(before)


def _places(route: Route) -> set[str | Pair]:
    """The devices and hops of a route. A hop counts in both directions."""
    return {place for a, b in route.hops for place in (a, b, (a, b), (b, a))}


def _saturated(route: Route) -> set[str]:
    return {resource.name for resource in route.limits}


def _channels(route: Route) -> set[str]:
    return {medium.name for medium in route.hops.values() if medium.channel}
