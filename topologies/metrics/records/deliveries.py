"""The records of the edge network: observations, their arrivals, cache answers and sessions."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from edge.caching.feeds import source_of
from edge.caching.log import INLINE_BYTES_MAX
from edge.coap.messages import VALID, code_text
from edge.observation import Observation, ObservationId
from topologies.metrics.records import Topic, reads
from topologies.metrics.records.observations import GeneratedObservation
from underlay.tracing.trace import Record

FORWARDED = ("miss", "validated")
"""The outcomes of a request that a cache passed on to its parent."""


class CacheResponse(NamedTuple):
    """An answer to a CoAP request."""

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
    finished: dict[str, tuple[str, float]] = field(default_factory=dict)
    """Where and when a protocol finished each observation that had not reached the sink by then."""
    worked_s: dict[str, float] = field(default_factory=dict)
    """When the worker of `offload`, or a sleeper's own protocol, had first worked on each observation."""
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
    read_answers: list[CacheResponse] = field(default_factory=list)
    """The answer to each read in the measurement window, from the cache or origin that supplied it."""
    disconnects: int = 0
    misread: list[tuple[str, str]] = field(default_factory=list)
    """The id and the mode of each observation with a wrong value."""
    associations: dict[str, list[Record]] = field(default_factory=dict)
    """The `associated` and `leaving` records of each roaming station."""
    _latest_ids: dict[tuple[str, str], str] = field(default_factory=dict)
    """The latest observation, by source and kind."""
    _supplied: dict[str, list[tuple[float, CacheResponse]]] = field(default_factory=dict)
    """By resource, the responses that no viewer's request has been matched with, and their times."""
    _asked_s: dict[tuple[str, int], float] = field(default_factory=dict)

    @reads("generated")
    def _on_generated(self, record: Record) -> None:
        observation = GeneratedObservation(
            record["t"], record["device"], record["kind"], record["size_bytes"]
        )
        self.made[record["id"]] = observation
        self._latest_ids[observation.source, observation.kind] = record["id"]
        if not self.counting:
            self.counting = self.manifest.warmup_s <= observation.t_s < self.manifest.stop_s

    @reads("misread")
    def _on_misread(self, record: Record) -> None:
        self.misread.append((record["id"], record["mode"]))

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

    @reads("finished")
    def _on_finished(self, record: Record) -> None:
        """Count it as an arrival at every subscriber that still lacks the observation."""
        manifest = self.manifest
        arrivals_s = self.arrived[record["id"]]
        if manifest.sink not in arrivals_s:
            self.finished[record["id"]] = record["device"], record["t"]
        for subscriber in (manifest.sink, *(manifest.birdhouses if manifest.subscribers == "all" else ())):
            arrivals_s.setdefault(subscriber, record["t"])

    @reads("worked")
    def _on_worked(self, record: Record) -> None:
        self.worked_s.setdefault(record["id"], record["t"])

    @property
    def is_finishing(self) -> bool:
        """Whether the architecture finishes observations, so that they need not reach the sink."""
        return bool(self.finished or self.schedule.work_routes)

    def reached_sink_s(self, id_: str) -> float | None:
        """When the observation itself arrived at the sink, if it ever did."""
        if id_ in self.finished:
            return self.last_arrival[id_][1] if id_ in self.last_arrival else None
        return self.arrived.get(id_, {}).get(self.manifest.sink)

    @reads("discarded")
    def _on_discarded(self, record: Record) -> None:
        self.discarded[record["reason"]] += 1

    @reads("served")
    def _on_served(self, record: Record) -> None:
        if self.counting:
            self.answers.append(CacheResponse(record["outcome"], record["age_s"], record["max_age_s"]))
            if record["age_s"] > record["max_age_s"] and record["outcome"] != "error":
                self.overdue.append(record)
        # A forwarded request counts at the cache or origin where it ends.
        if record["outcome"] not in FORWARDED:
            self._on_supplied(record, CacheResponse(record["outcome"], record["age_s"], record["max_age_s"]))

    @reads("origin-served")
    def _on_origin_served(self, record: Record) -> None:
        outcome = "validated" if record["code"] == code_text(VALID) else "miss"
        self._on_supplied(record, CacheResponse(outcome, age_s=0.0, max_age_s=0.0))

    def _on_supplied(self, record: Record, response: CacheResponse) -> None:
        if not self.schedule.requests:
            if self._is_measured_read(record):
                self.read_answers.append(response)
        elif response.outcome != "error":
            self._supplied.setdefault(record["resource"], []).append((record["t"], response))

    @reads("viewer-asked")
    def _on_viewer_asked(self, record: Record) -> None:
        self._asked_s[record["device"], record["number"]] = record["t"]

    @reads("viewer-answered")
    def _on_viewer_answered(self, record: Record) -> None:
        """Take the first response for the resource since the request. Without one, it shared a transfer."""
        asked_s = self._asked_s.pop((record["device"], record["number"]), 0.0)
        resource = record.get("resource")
        if not resource:
            return
        supplied = self._supplied.get(resource, [])
        index = bisect_left(supplied, asked_s, key=lambda item: item[0])
        response = supplied.pop(index)[1] if index < len(supplied) else CacheResponse("joined", 0.0, 0.0)
        feed, _, _ = resource.partition("/")
        is_mirrored = feed != source_of(feed)
        if response.outcome in FORWARDED and (is_mirrored or feed == record["device"]):
            response = response._replace(outcome="hit")  # The birdhouse sent nothing.
        self.read_answers.append(response)

    def _is_measured_read(self, record: Record) -> bool:
        """Whether a request asked for data, within the measurement window."""
        match record["resource"].split("/"):
            case [_, "log"] if self.schedule.options.get("observe", True):
                return False  # It starts or renews a subscription.
            case [feed, "latest", kind] if self._latest_is_large(source_of(feed), kind):
                return False  # The answer is only a position. The request for that entry counts.
        t_s: float = record["t"]
        return self.manifest.warmup_s <= t_s < self.manifest.stop_s

    def _latest_is_large(self, source: str, kind: str) -> bool:
        id_ = self._latest_ids.get((source, kind))
        if id_ is None:
            return False
        # The limit applies to the payload, but the trace has the size of the encoded observation.
        _, _, sequence = id_.rpartition(":")
        at_limit = Observation(ObservationId(source, int(sequence)), kind, 0.0, 0.0, bytes(INLINE_BYTES_MAX))
        return self.made[id_].size_bytes > len(at_limit.encode())

    @reads("session-changed")
    def _on_session_changed(self, record: Record) -> None:
        if record["state"] == "disconnected":
            self.disconnects += 1

    @reads("associated", "leaving")
    def _on_association(self, record: Record) -> None:
        station = record["station"] if record["event"] == "associated" else record["device"]
        self.associations.setdefault(station, []).append(record)
