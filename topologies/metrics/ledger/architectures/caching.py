"""Caching: an observation stays in its source's log, which is in memory, until a subscriber fetches it."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, inf

from edge.caching.log import INLINE_BYTES_MAX
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.journeys import Journeys, Place
from topologies.metrics.ledger.ways import Way

BLOCK_BYTES = 1024


class CachingJourneys(Journeys):
    def kept_at(self, case: Case) -> Place:
        place, evicted_s = self.in_memory(case), self.trace.sightings.evicted_s.get(case.id, inf)
        if evicted_s >= place.lost_s:
            return place
        finding = Finding("evicted", case.source, keys=("sensor.period_s",), behind=self.held_back(case))
        return Place(case.source, evicted_s, finding)

    def own_findings(self, case: Case, way: Way, until_s: float) -> Iterator[Finding]:
        if case.size_bytes > INLINE_BYTES_MAX:
            block_s = way.transit(BLOCK_BYTES)[0] + way.round_trip_s / 2
            if ceil(case.size_bytes / BLOCK_BYTES) * block_s >= self.least_s:
                yield Finding("round-trips", case.source, keys=("sensor.pictures", *self.delay_keys(way)))
        if not self.options.get("observe", True):
            yield Finding("polling", case.receiver, keys=("caching.observe", "caching.max_age_s"))

    def waits_for(self, kind: str, name: str) -> bool:
        """A sink fetches no more while too much waits for its disk."""
        return kind != "disk" or name in self.trace.manifest.sinks
