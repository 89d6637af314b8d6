"""Survivability: delivery among survivors as a function of k permanent failures.

Each point is a weighted mean over runs with a confidence interval. The sampling unit is the run, because
the observations of one run share its failures.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from math import sqrt
from statistics import NormalDist, fmean

import msgspec

from topologies.metrics.summary import Summary
from topologies.metrics.survivors import Survivors

CONFIDENCE = 0.95


class SurvivalPoint(msgspec.Struct, frozen=True):
    """Mean over runs, with its interval."""

    k: int
    ratios: tuple[float, ...]
    """One ratio per run."""
    ratio: float
    low: float
    high: float
    reachable_ratio: float = 1.0
    """Mean share that still had a path to its receiver: the upper bound of `ratio`."""
    weights: tuple[float, ...] = ()
    """The sampling weight of each of `ratios`."""


class SurvivalCurve(msgspec.Struct, frozen=True):
    """survivability(k) of one architecture."""

    architecture: str
    points: tuple[SurvivalPoint, ...]
    area: float | None
    """Area under the curve divided by the range of k; 1 means no loss. None with fewer than two points."""


def survivability(summaries: Iterable[Summary]) -> tuple[SurvivalCurve, ...]:
    """Compute the curve of each architecture. Runs without a surviving source are ignored."""
    runs: defaultdict[str, defaultdict[int, list[Survivors]]] = defaultdict(lambda: defaultdict(list))
    for summary in summaries:
        if summary.survivors.ratio is not None:
            runs[summary.run.architecture][summary.survivors.k].append(summary.survivors)
    curves = []
    for architecture, by_k in runs.items():
        points = tuple(_point(k, by_k[k]) for k in sorted(by_k))
        curves.append(SurvivalCurve(architecture, points, _area(points)))
    return tuple(curves)


def interval(values: Sequence[float], confidence: float = CONFIDENCE) -> tuple[float, float]:
    """Wilson's score interval for the mean of shares, with one trial for each value.

    A share with mean p has a variance of at most p(1 - p), so the interval allows for runs that deliver
    everything or nothing, even if the sample has not met both kinds.

    >>> [round(bound, 4) for bound in interval([1.0] * 10)]
    [0.7225, 1.0]
    """
    return wilson(fmean(values), len(values), confidence)


def wilson(mean: float, trials: float, confidence: float = CONFIDENCE) -> tuple[float, float]:
    """Wilson's score interval. For a weighted mean, `trials` is Kish's effective size, (Σw)² / Σw²."""
    mean = min(mean, 1.0)  # rounding
    weight = NormalDist().inv_cdf((1 + confidence) / 2) ** 2 / trials
    centre = (mean + weight / 2) / (1 + weight)
    half = sqrt(weight * mean * (1 - mean) + weight**2 / 4) / (1 + weight)
    return max(0.0, round(centre - half, 12)), min(1.0, round(centre + half, 12))


def _point(k: int, runs: Sequence[Survivors]) -> SurvivalPoint:
    ratios = tuple(run.ratio or 0.0 for run in runs)
    weights = tuple(run.weight for run in runs)
    reachable = fmean([run.reachable_ratio or 0.0 for run in runs], weights)
    mean, trials = fmean(ratios, weights), sum(weights) ** 2 / sum(weight**2 for weight in weights)
    return SurvivalPoint(k, ratios, mean, *wilson(mean, trials), reachable, weights)


def shared_reachability(curves: Sequence[SurvivalCurve]) -> dict[str, dict[int, float]]:
    """The reachable share by label and k: one row if the curves agree to 1 point, else one for each."""
    rows = {c.architecture: {point.k: point.reachable_ratio for point in c.points} for c in curves}
    merged = dict(sorted(item for row in rows.values() for item in row.items()))
    if all(merged[k] - ratio < 0.01 for row in rows.values() for k, ratio in row.items()):
        return {"reachable at all": merged} if merged else {}
    return {f"reachable, {name}": row for name, row in rows.items()}


def _area(points: Sequence[SurvivalPoint]) -> float | None:
    """Trapezoids over k, divided by the range of k."""
    if len(points) < 2:
        return None
    area = sum((b.k - a.k) * (a.ratio + b.ratio) / 2 for a, b in pairwise(points))
    return area / (points[-1].k - points[0].k)
