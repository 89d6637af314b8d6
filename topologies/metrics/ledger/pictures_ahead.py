"""Finds the readings that were late because pictures were ahead of them.

A *picture* is any observation that is too large to be urgent. Its mere presence proves nothing. The pictures
ahead of a reading must have needed one link of its route for at least half of its wait.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from functools import cache

from edge.queues.device_queue import READING_BYTES_MAX
from topologies.metrics.ledger.causes import FRAME_LOSSES, Finding, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.reachability import spec_of
from topologies.metrics.ledger.routes import Route
from topologies.metrics.records.observations import GeneratedObservation
from underlay.faults.verb import Pair

_WAIT_RATIO_MIN = 0.5
_SYMPTOMS = ("link", "channel", "duty-cycle", "link-queue", "window", "slow-start", "delay", "unknown")
"""The causes that a wait behind pictures may be mistaken for, besides lost frames."""


class PicturesAhead:
    """Refines the findings of star and caching. Gossip sends small items first anyway."""

    def __init__(self, journeys: Journeys) -> None:
        self._journeys = journeys
        self._trace = journeys.trace
        self._arrivals = cache(self._find_arrivals)

    def refined(self, case: Case, finding: Finding) -> Finding:
        """Blame the pictures ahead of a waiting pair, unless it has a cause that they do not explain."""
        manifest = self._trace.manifest
        is_urgent = case.kind in manifest.urgent_kinds
        architectures = ("star",) if is_urgent else ("star", "caching")
        if self._trace.schedule.architecture not in architectures or self._is_picture(case):
            return finding
        if finding.faults or finding.cause not in (*_SYMPTOMS, *FRAME_LOSSES):
            return finding
        route = self._route(case)
        transit_s, _ = route.transit(case.size_bytes)
        if transit_s > case.deadline_s:
            return finding  # It would be late on an idle route too.
        wait_s = min(case.arrived_s, manifest.duration_s) - case.made_s
        copied_s = min((t_s for t_s, _ in self._trace.sightings.copies.get(case.id, ())), default=case.made_s)
        if copied_s - case.made_s > _WAIT_RATIO_MIN * wait_s:  # It waited before the broker had it.
            route = self._journeys.routes.at(self._journeys.architecture.legs(case), case.made_s)
        busy_s = self._busy_s(case, route, is_urgent=is_urgent)
        if not busy_s:
            return finding
        hop = max(busy_s, key=busy_s.__getitem__)
        # A queue that is full of pictures also drops the reading, and TCP's timeout then adds to the wait.
        was_dropped = is_urgent and finding.cause == "link-queue" and finding.place == hop[0]
        if busy_s[hop] < _WAIT_RATIO_MIN * wait_s and not was_dropped:
            return finding
        key = "tcp.window_segments" if is_urgent else "sensor.urgent"
        # Other saturated places, such as a radio before a slow uplink, did not hold the reading up.
        resources = self._journeys.routes.resources.of_hop(route.forward[hop], *hop)
        is_bottleneck = any(
            (finding.cause, finding.place) == (resource.kind, resource.name) for resource in resources
        )
        return on_hop("behind-pictures", hop, key)._replace(behind=finding if is_bottleneck else None)

    def _busy_s(self, case: Case, route: Route, *, is_urgent: bool) -> dict[Pair, float]:
        """How long each hop of a reading's route needs for the pictures ahead of it."""
        source_bytes = Counter[str]()
        for picture in self._ahead(case, is_urgent=is_urgent):
            source_bytes[picture.source] += picture.size_bytes
        hop_bytes = Counter[Pair]()
        for source, size_bytes in source_bytes.items():
            hop_bytes.update(dict.fromkeys(self._route(case._replace(source=source)).forward, size_bytes))
        busy_s = {}
        for hop, medium in route.forward.items():
            spec = spec_of(medium)
            size_bytes = hop_bytes[hop]
            if is_urgent:  # It has its own connection, so only the link's queue is ahead of it.
                size_bytes = min(size_bytes, spec.queue_bytes)
            if size_bytes:
                busy_s[hop] = spec.airtime_s(size_bytes) / spec.pacing_ratio
        return busy_s

    def _ahead(self, case: Case, *, is_urgent: bool) -> Iterator[GeneratedObservation]:
        """The older pictures that arrived during a reading's wait. An urgent reading overtakes them."""
        arrivals = self._arrivals(case.receiver)
        has_shared_queue = self._trace.schedule.architecture == "star"  # Caching has a log for each source.
        for index in range(bisect_right(arrivals, case.made_s, key=lambda pair: pair[0]), len(arrivals)):
            arrived_s, picture = arrivals[index]
            if arrived_s > case.arrived_s and not is_urgent:
                return
            if picture.t_s <= case.made_s and (has_shared_queue or picture.source == case.source):
                yield picture

    def _find_arrivals(self, receiver: str) -> list[tuple[float, GeneratedObservation]]:
        """The pictures that reached a subscriber, in that order, with their arrival times."""
        trace = self._trace
        return sorted(
            (trace.arrived[id_][receiver], made)
            for id_, made in trace.made.items()
            if self._is_picture(made) and receiver in trace.arrived.get(id_, ())
        )

    def _is_picture(self, observation: Case | GeneratedObservation) -> bool:
        is_urgent = observation.kind in self._trace.manifest.urgent_kinds
        return observation.size_bytes > READING_BYTES_MAX and not is_urgent

    def _route(self, case: Case) -> Route:
        return self._journeys.routes.at(self._journeys.architecture.all_legs(case), case.made_s)
