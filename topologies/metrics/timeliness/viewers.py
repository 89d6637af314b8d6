"""What viewers got, and what the birdhouses sent meanwhile (docs/failures/viewers.md)."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil, inf
from statistics import fmean

import msgspec

from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.source_load import source_loads_kbps


class Viewing(msgspec.Struct, frozen=True, kw_only=True):
    """`topologies.figures.Viewers` defines these. Without requests, only the load has a value."""

    requests: int
    answered: int
    fresh: int
    answered_ratio: float | None
    fresh_ratio: float | None
    wait_mean_s: float | None
    wait_p50_s: float | None
    wait_p99_s: float | None
    age_mean_s: float | None
    source_load_kbps: float | None
    source_load_max_kbps: float | None
    unserved: str


def viewing(trace: TraceData) -> Viewing | None:
    """None if the spec has no `[[viewer]]`."""
    if trace.schedule.requests is None:
        return None
    records = trace.viewers
    deadline_s = trace.manifest.deadline_s
    superseded_s = _superseded_s(trace)
    waits_s: list[float] = []
    ages_s: list[float] = []
    answered = fresh = 0
    for device, requests in trace.schedule.requests.items():
        shown_s: dict[tuple[str, str], float] = {}  # when the last answer of each series was generated
        for number, (due_s, series) in enumerate(requests):
            # A paused device asks late, which is part of the wait. A clock that runs fast asks early.
            asked_s = min(due_s, records.asked_s.get((device, number), inf))
            answered_s, id_ = records.answers.get((device, number), (inf, ""))
            wait_s = min(answered_s - asked_s, deadline_s)
            if answered_s - asked_s <= deadline_s and id_ in trace.made:
                answered += 1
                shown_s[series] = trace.made[id_].t_s
                if answered_s <= superseded_s.get(id_, inf) + deadline_s:
                    fresh += 1
            waits_s.append(wait_s)
            ages_s.append(asked_s + wait_s - shown_s.get(series, 0.0))
    loads_kbps = source_loads_kbps(trace)
    return Viewing(
        requests=len(waits_s),
        answered=answered,
        fresh=fresh,
        answered_ratio=answered / len(waits_s) if waits_s else None,
        fresh_ratio=fresh / len(waits_s) if waits_s else None,
        wait_mean_s=_mean(waits_s),
        wait_p50_s=_quantile(waits_s, 0.5),
        wait_p99_s=_quantile(waits_s, 0.99),
        age_mean_s=_mean(ages_s) if answered else None,
        source_load_kbps=_mean(loads_kbps),
        source_load_max_kbps=_quantile(loads_kbps, 1.0),
        unserved=trace.schedule.viewers_unserved if waits_s else "",
    )


def _superseded_s(trace: TraceData) -> dict[str, float]:
    """By id, when the next observation of the same birdhouse and kind was due."""
    superseded_s = {}
    latest: dict[tuple[str, str], str] = {}
    for source, due in trace.schedule.due.items():
        for number, (due_s, kind) in enumerate(due):
            if (source, kind) in latest:
                superseded_s[latest[source, kind]] = due_s
            latest[source, kind] = f"{source}:{number}"
    return superseded_s


def _mean(values: Sequence[float]) -> float | None:
    return round(fmean(values), 6) if values else None


def _quantile(values: Sequence[float], share: float) -> float | None:
    return round(sorted(values)[ceil(share * len(values)) - 1], 6) if values else None
