"""Storage tier metrics: durability, latency and availability.

An observation is `given` to the tier when it first reaches the sink, unless it is routed elsewhere. It is
`kept` once the tier acknowledges it as durable. `losses` determines which were lost afterwards.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from math import inf

import msgspec

from topologies.manifest import Manifest
from topologies.metrics.failures.losses import lost_observations
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import percentile
from underlay.support.intervals import length, within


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
    """Within the measurement window. See `stalls`."""
    longest_s: float
    """The longest continuous unavailability."""
    bytes_on_air: int
    """Traffic on the tier's own links. No other metric includes it."""
    effects: tuple[TierEffect, ...] = ()
    held: int | None = None
    """Observations in storage at the end of the run."""
    availability: float | None = None
    """1 - `unavailable_s` / the measurement window."""
    stall_s: float | None = None
    """A wait counts as a stall if no write succeeds for this long."""

    @property
    def held_ratio(self) -> float | None:
        """held / given, or None if nothing reached the sink."""
        if self.given and self.held is not None:
            return self.held / self.given
        return None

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
        # The outage must name a storage host, and otherwise only sinks.
        if hosts.intersection(outage.devices) and hosts.issuperset({*outage.devices} - sinks)
    )


def tier(trace: TraceData, stalls: Stalls, found: Sequence[Outage]) -> Tier:
    """Compute the storage metrics. `found` holds the storage tier's outages."""
    manifest = trace.manifest
    submitted_s = stalls.given_s
    waits = {id_: trace.stored.get(id_, inf) - t_s for id_, t_s in submitted_s.items()}
    in_order = sorted(waits.values())
    lost = lost_observations(trace)
    lost_s = lost or {}
    periods = stalls.measured
    arrivals = sorted((t_s, waits[id_]) for id_, t_s in submitted_s.items())
    return Tier(
        kind=manifest.storage,
        given=len(submitted_s),
        kept=sum(1 for id_ in submitted_s if id_ in trace.stored),
        lost=None if lost is None else len(lost),
        held=sum(1 for id_ in submitted_s if id_ in trace.stored and id_ not in lost_s),
        p50_s=percentile(in_order, 0.5),
        p99_s=percentile(in_order, 0.99),
        unavailable_s=round(length(periods), 6),
        availability=round(1 - length(periods) / (manifest.stop_s - manifest.warmup_s), 6),
        stall_s=round(stalls.stall_s, 6),
        longest_s=round(max((end - start for start, end in periods), default=0.0), 6),
        bytes_on_air=sum(usage.bytes_on_air for usage in trace.tier_usage.values()),
        effects=tuple(
            _effect(outage, outage.until(manifest.duration_s), arrivals, periods) for outage in found
        ),
    )


def _effect(
    outage: Outage, end_s: float, waits: list[tuple[float, float]], periods: list[tuple[float, float]]
) -> TierEffect:
    """Measure an outage's effect on storage.

    `waits` holds (arrival time, wait for the acknowledgement) for each observation, sorted.
    """
    start_s = outage.start_s
    first = bisect_left(waits, (start_s,))
    last = bisect_left(waits, (end_s,))
    meanwhile = [wait_s for _, wait_s in waits[first:last]]
    longest_s = max(meanwhile, default=0.0)
    unavailable_s = length(within(periods, start_s, end_s))
    return TierEffect(
        outage,
        given=len(meanwhile),
        unavailable_s=round(unavailable_s, 6),
        longest_s=None if longest_s == inf else round(longest_s, 6),
    )
