"""The records of the edge network: observations, their arrivals, cache answers and sessions."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from topologies.metrics.records import Topic, reads
from topologies.metrics.records.observations import GeneratedObservation
from underlay.tracing.trace import Record


class CacheResponse(NamedTuple):
    """A cache's answer to a request."""

    outcome: str
    age_s: float
    max_age_s: float


@dataclass(repr=False)
class DeliveryRecords(Topic):
    """Records when observations were generated and arrived, by id. Several gateways count as one sink."""

    made: dict[str, GeneratedObservation] = field(default_factory=dict)
    """Every observation, whether it counts or not."""
    arrived: defaultdict[str, dict[str, float]] = field(default_factory=lambda: defaultdict(dict))
    """The time of the first arrival at each device. A dead letter has not arrived at the sink."""
    last_arrival: dict[str, tuple[str, float]] = field(default_factory=dict)
    """The gateway and time of the last arrival at the sink."""
    hops: dict[str, int] = field(default_factory=dict)
    """The longest path to any receiver."""
    discarded: Counter[str] = field(default_factory=Counter)
    """The number of observations that devices dropped, by reason."""
    answers: list[CacheResponse] = field(default_factory=list)
    """The answers of all caches after the set-up."""
    overdue: list[Record] = field(default_factory=list)
    """The records of those answers that were older than their Max-Age."""
    origin_requests: int = 0
    disconnects: int = 0
    associations: dict[str, list[Record]] = field(default_factory=dict)
    """The `associated` and `leaving` records of each roaming station."""

    @reads("generated")
    def _on_generated(self, record: Record) -> None:
        observation = GeneratedObservation(
            record["t"], record["device"], record["kind"], record["size_bytes"]
        )
        self.made[record["id"]] = observation
        if not self.counting:
            self.counting = self.manifest.warmup_s <= observation.t_s < self.manifest.stop_s

    @reads("delivered")
    def _on_delivered(self, record: Record) -> None:
        id_ = record["id"]
        device = record["device"]
        if device in self._sinks:
            self.last_arrival[id_] = device, record["t"]
            device = self.manifest.sink
        self.arrived[id_].setdefault(device, record["t"])
        hops = record.get("hops", 0)
        if hops > self.hops.get(id_, 0):
            self.hops[id_] = hops

    @reads("discarded")
    def _on_discarded(self, record: Record) -> None:
        self.discarded[record["reason"]] += 1

    @reads("served")
    def _on_served(self, record: Record) -> None:
        if self.counting:
            self.answers.append(CacheResponse(record["outcome"], record["age_s"], record["max_age_s"]))
            if record["age_s"] > record["max_age_s"] and record["outcome"] != "error":
                self.overdue.append(record)

    @reads("origin-served")
    def _on_origin_served(self, record: Record) -> None:
        if self.counting:
            self.origin_requests += 1

    @reads("session-changed")
    def _on_session_changed(self, record: Record) -> None:
        if record["state"] == "disconnected":
            self.disconnects += 1

    @reads("associated", "leaving")
    def _on_association(self, record: Record) -> None:
        station = record["station"] if record["event"] == "associated" else record["device"]
        self.associations.setdefault(station, []).append(record)
