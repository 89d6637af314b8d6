"""Separates the observations that a protocol finished early from those that had to travel.

A filter finishes most observations before the network can fail them. Its on-time rate is then high even if
no alarm arrives, so the others get a rate of their own.
"""

from __future__ import annotations

from collections.abc import Set

import msgspec
import numpy as np

from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import Pairs, delivery


class Finishing(msgspec.Struct, frozen=True, kw_only=True):
    """What became of one kind of data in a run that finished observations."""

    finished_share: float | None
    """The share of the arrived observations that was finished. None if none arrived."""
    travelling_ratio: float | None
    """The on-time rate without those finished early. None if there are none, or if nothing was sent."""


def finishing_by_kind(trace: TraceData, pairs: Pairs) -> dict[str, Finishing]:
    """`pairs` has the run's counted observations. Empty unless the run finished some."""
    if not trace.finished:
        return {}
    by_kind = {}
    for kind, kind_pairs in pairs.by_kind().items():
        ids = [id_ for id_, made in trace.counted.made.items() if made.kind == kind]
        finished = np.array([id_ in trace.finished for id_ in ids], dtype=bool)
        arrived = finished | np.isfinite(kind_pairs.arrived_s).any(axis=1)
        addressees = [_addressees(trace, id_) for id_ in ids]
        # A filter on the hub sends every observation, but only some to the sink.
        sent = np.array([not devices.isdisjoint(trace.manifest.sinks) for devices in addressees])
        if not sent.any():
            sent = np.array([bool(devices) for devices in addressees])
        finished_early = finished & ~sent
        travelling_ratio = None
        if finished_early.any() and sent.any():
            travelling_ratio = delivery(kind_pairs.where(~finished_early), quantiles=False).ratio
        by_kind[kind] = Finishing(
            finished_share=float(finished.sum() / arrived.sum()) if arrived.any() else None,
            travelling_ratio=travelling_ratio,
        )
    return by_kind


def has_left_source(trace: TraceData, id_: str) -> bool:
    """Whether a finished observation was itself sent to another device. Its result does not count."""
    source = trace.made[id_].source
    if source in trace.schedule.work_routes:
        worker, _ = trace.schedule.work_routes[source]
        return worker != source
    return bool(_addressees(trace, id_))


def _addressees(trace: TraceData, id_: str) -> Set[str]:
    """The devices to which the protocol sent an observation, whether it arrived or not."""
    track = trace.sightings.tracks.get(id_)
    return track.came.keys() | track.unanswered.keys() if track else set()
