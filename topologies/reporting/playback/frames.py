"""Samples one run's trace at the playback's frames. The result is small, however long the run is."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from topologies.manifest import Manifest
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData
from topologies.reporting.playback.axis import Axis
from topologies.reporting.playback.backlog import Backlog
from topologies.reporting.playback.model import Pane
from topologies.reporting.playback.traffic import Traffic, window_edges_s
from underlay.faults.verb import Pair

if TYPE_CHECKING:
    from numpy.typing import NDArray

MAPPED_DEVICES_MAX = 200


class Sampling:
    """The frames and the windows of traffic, which all runs of a playback share."""

    def __init__(self, manifest: Manifest, outages: Iterable[Outage]) -> None:
        end_s = manifest.duration_s
        self.axis = Axis(end_s, ((outage.start_s, outage.until(end_s)) for outage in outages))
        mapped = {device.name for device in manifest.devices if device.role != "storage"}
        self.has_map = len(mapped) <= MAPPED_DEVICES_MAX
        moves = self.has_map and any(len(way.points) > 1 for way in manifest.ways if way.device in mapped)
        period_s = max(
            (min(periods_s) for periods_s in manifest.periods_s.values() if periods_s), default=0.0
        )
        # Traffic is drawn between the present positions, so its window must be short if devices move.
        self.edges_s = np.array(window_edges_s(self.axis, 0.0 if moves else period_s))

    def matches(self, other: Sampling) -> bool:
        return (
            self.has_map == other.has_map
            and np.array_equal(self.axis.times_s, other.axis.times_s)
            and np.array_equal(self.edges_s, other.edges_s)
        )


class Frames(NamedTuple):
    """What the playback takes from one trace."""

    sampling: Sampling
    pane: Pane
    """Without what the summary and the other runs add: its name, faults, notes, labels and flows."""
    harm: NDArray[np.int64]
    storage_harm: NDArray[np.int64]
    rates: dict[Pair, NDArray[np.float64]]
    """By hop, the bytes per second in each window."""


def frames_of(analysis: DeliveryAnalysis, traffic: Traffic, sampling: Sampling) -> Frames:
    trace, axis = analysis.trace, sampling.axis
    backlog = Backlog(analysis, axis)
    piles = backlog.piles()
    asleep = {}
    for name in trace.schedule.sleepers if sampling.has_map else ():
        connections = trace.sleep.connections.get(name, [])
        awake = axis.count([each.woke_s for each in connections], [each.slept_s for each in connections])
        asleep[name] = (awake == 0).astype(int).tolist()
    pane = Pane(
        name="",
        marks=_marks(trace),
        faults=[],
        notes=[],
        on_time=backlog.on_time.tolist(),
        decided=backlog.decided.tolist(),
        why=list(backlog.sentences()),
        piles=piles if sampling.has_map else {"": np.sum(list(piles.values()), axis=0).tolist()},
        unstored={trace.manifest.sink: backlog.unstored()},
        asleep=asleep,
    )
    rates = traffic.rates(trace, sampling.edges_s) if sampling.has_map else {}
    return Frames(sampling, pane, backlog.harm, backlog.storage_harm, rates)


def _marks(trace: TraceData) -> dict[str, str]:
    schedule, manifest = trace.schedule, trace.manifest
    if schedule.architecture == "star":
        return dict.fromkeys(schedule.star_brokers(manifest), "broker")
    if schedule.architecture == "caching":
        return {
            each.name: "cache" for each in manifest.devices if each.role in ("hub", "relay") and each.forwards
        }
    return {worker: "worker" for worker, _ in schedule.work_routes.values()}
