"""Storage tier metrics: durability, latency and availability.

An observation is `given` to the tier when it first reaches the sink, unless it is routed elsewhere. It is
`kept` once the tier acknowledges it as durable. `losses` determines which were lost afterwards.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import inf

import msgspec

from topologies.manifest import Manifest
from topologies.metrics.delivery import percentile
from topologies.metrics.losses import lost_observations
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData

UNAVAILABLE_AFTER_S = 1.0
"""The tier counts as unavailable while an observation has waited longer than this."""


class TierEffect(msgspec.Struct, frozen=True):
    """The effect of one storage outage."""

    outage: Outage
    given: int
    """Observations that reached the sink during the outage."""
    unavailable_s: float
    """Counted only within the outage."""
    longest_s: float | None
    """The longest wait of these observations for an acknowledgement. None means infinite."""


class Tier(msgspec.Struct, frozen=True, kw_only=True):
    """Storage metrics over all observations of a run, including the warm-up."""

    kind: str
    """`sink`, `primary-backup`, `paxos`, `sharded`."""
    given: int
    kept: int
    lost: int | None
    """Observations that were acknowledged and then missing or destroyed. None if not checked."""
    p50_s: float | None
    """Latency from arrival at the sink to the acknowledgement. None means infinite."""
    p99_s: float | None
    unavailable_s: float
    longest_s: float
    """The longest continuous unavailability."""
    bytes_on_air: int
    """Traffic on the tier's own links. No other metric includes it."""
    effects: tuple[TierEffect, ...] = ()
    held: int | None = None
    """Observations in storage at the end of the run."""

    @property
    def held_ratio(self) -> float | None:
        """held / given, or None if nothing reached the sink."""
        return self.held / self.given if self.given and self.held is not None else None

    @property
    def kept_ratio(self) -> float | None:
        """kept / given, or None if nothing reached the sink."""
        return self.kept / self.given if self.given else None


def storage_outages(found: Iterable[Outage], manifest: Manifest) -> tuple[Outage, ...]:
    """Select the outages that affect only storage hosts or their links."""
    hosts = {device.name for device in manifest.devices if device.role == "storage"}
    sinks = {device.name for device in manifest.devices if device.role == "sink"}
    return tuple(
        outage
        for outage in found
        if hosts.intersection(outage.devices) and hosts.issuperset({*outage.devices} - sinks)
    )


def tier(trace: TraceData, found: Sequence[Outage] = ()) -> Tier:
    """Compute the storage metrics. `found` holds the storage tier's outages."""
    manifest = trace.manifest
    given = _given(trace)
    waits = {id_: trace.stored.get(id_, inf) - t_s for id_, t_s in given.items()}
    in_order = sorted(waits.values())
    lost = lost_observations(trace)
    lost_s = lost or {}
    periods = unavailable_periods(trace)
    return Tier(
        kind=manifest.storage,
        given=len(given),
        kept=sum(1 for id_ in given if id_ in trace.stored),
        lost=None if lost is None else len(lost),
        held=sum(1 for id_ in given if id_ in trace.stored and id_ not in lost_s),
        p50_s=percentile(in_order, 0.5),
        p99_s=percentile(in_order, 0.99),
        unavailable_s=round(sum(end - start for start, end in periods), 6),
        longest_s=round(max((end - start for start, end in periods), default=0.0), 6),
        bytes_on_air=sum(usage.bytes_on_air for usage in trace.tier_usage.values()),
        effects=tuple(
            _effect(
                outage,
                outage.until(manifest.duration_s),
                [(t_s, waits[id_]) for id_, t_s in given.items()],
                periods,
            )
            for outage in found
        ),
    )


def unavailable_periods(trace: TraceData) -> list[tuple[float, float]]:
    """The periods in which an observation had waited for storage longer than `UNAVAILABLE_AFTER_S`."""
    manifest, given, lost_s = trace.manifest, _given(trace), lost_observations(trace) or {}

    def waited_until_s(id_: str) -> float:
        """A wait also ends when the observation is lost or the sink restarts without it."""
        forgotten_s = trace.next_start_s(manifest.sink, given[id_]) if manifest.storage == "sink" else inf
        return min(trace.stored.get(id_, inf), lost_s.get(id_, inf), forgotten_s, manifest.duration_s)

    return union([(t_s + UNAVAILABLE_AFTER_S, waited_until_s(id_)) for id_, t_s in given.items()])


def _given(trace: TraceData) -> dict[str, float]:
    manifest = trace.manifest
    return {
        id_: arrivals[manifest.sink]
        for id_, arrivals in trace.arrived.items()
        if manifest.sink in arrivals and id_ not in trace.elsewhere
    }


def _effect(
    outage: Outage, end_s: float, waits: list[tuple[float, float]], periods: list[tuple[float, float]]
) -> TierEffect:
    """`waits` holds (arrival time, wait for the acknowledgement) for each observation."""
    start_s = outage.start_s
    meanwhile = [wait_s for t_s, wait_s in waits if start_s <= t_s < end_s]
    longest_s = max(meanwhile, default=0.0)
    unavailable_s = sum(max(0.0, min(last, end_s) - max(first, start_s)) for first, last in periods)
    return TierEffect(
        outage,
        len(meanwhile),
        round(unavailable_s, 6),
        None if longest_s == inf else round(longest_s, 6),
    )


def union(intervals: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """Return the sorted union of (start, end) intervals, ignoring empty ones.

    >>> union([(1.0, 3.0), (2.0, 4.0), (6.0, 5.0), (7.0, 8.0)])
    [(1.0, 4.0), (7.0, 8.0)]
    """
    periods: list[tuple[float, float]] = []
    for start, end in sorted(interval for interval in intervals if interval[0] < interval[1]):
        if periods and start <= periods[-1][1]:
            periods[-1] = periods[-1][0], max(periods[-1][1], end)
        else:
            periods.append((start, end))
    return periods
