"""Finds the link settings that explain a log.

Mean loss is taken from the log, and durations are fitted by maximum likelihood. Fades and outages are used
only if they improve the Bayesian information criterion, so independent loss is recognised as such.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from itertools import product
from typing import NamedTuple

import numpy as np

from topologies.calibration.likelihood import GapLikelihood, Recurrence, recurrence
from topologies.calibration.log import Flags, Log, Reals
from underlay.link import LINK_KEYS, LinkSpec
from underlay.loss import remaining_ratio

Settings = dict[str, float]

_OUTAGES = ("outage_ratio", "outage_s", "outage_shape")
_CANDIDATES = ((), ("fade_s",), _OUTAGES, ("fade_s", *_OUTAGES))
_QUARTILE_RANGE_PER_JITTER = 4 * (1 - math.sqrt(0.5))
"""Of a round trip: the sum of two uniform delays has a triangular distribution."""


class Fit(NamedTuple):
    links: dict[str, Settings]
    """The link keys of each receiver. Its `loss_ratio` includes the common loss."""
    common: Settings
    """Empty if the receivers share no loss."""


def spec_of(settings: Settings, common: Settings | None = None) -> LinkSpec:
    """The loss process of these settings, without the common loss."""
    own_ratio = remaining_ratio(settings.get("loss_ratio", 0.0), (common or {}).get("loss_ratio", 0.0))
    return LinkSpec().changed({**settings, "loss_ratio": own_ratio})


def independent(log: Log) -> Fit:
    """The baseline: the same mean loss, decided anew for each frame and receiver."""
    ratios = 1.0 - log.heard.mean(axis=1) ** (1 / log.directions)
    links = {name: {"loss_ratio": _rounded(each)} for name, each in zip(log.receivers, ratios, strict=True)}
    return Fit(links, {})


def fit(log: Log) -> Fit:
    """The common loss and each receiver's own loss depend on each other, so they are fitted in turn."""
    links, common_ratio = independent(log).links, _common_ratio(log)
    common = {"loss_ratio": common_ratio} if common_ratio else {}
    for _ in range(2 if common else 1):
        if common:
            own = [spec_of(each, common) for each in links.values()]
            common = _best(log, log.combined, common_ratio, partial(_recurrence_of_any, own))
        for name, heard in zip(log.receivers, log.heard, strict=True):
            total = links[name]["loss_ratio"]
            own_ratio = remaining_ratio(total, common_ratio)
            found = _best(log, heard, own_ratio, partial(recurrence, spec_of(common)))
            links[name] = found | {"loss_ratio": total} if common else found
    return Fit({name: each | _delays(log) for name, each in links.items()}, common)


def _common_ratio(log: Log) -> float:
    """The shared loss that gives the measured combined delivery. It is 0 if chance explains that."""
    deliveries, missed = log.heard.mean(axis=1), 1.0 - float(log.combined.mean())
    by_chance = float(np.prod(1.0 - deliveries))
    if missed <= by_chance + 2 * math.sqrt(by_chance * (1.0 - by_chance) / len(log.times_s)):
        return 0.0
    low, high = 0.0, missed
    for _ in range(40):
        ratio = (low + high) / 2
        predicted = ratio + (1.0 - ratio) * np.prod(1.0 - deliveries / (1.0 - ratio))
        low, high = (ratio, high) if predicted < missed else (low, ratio)
    return _rounded(low)


def _recurrence_of_any(specs: Sequence[LinkSpec], lags_s: Reals) -> Reals:
    """The function u of independent receivers together. Their gaps are only approximately independent."""
    once = math.prod(each.loss_ratio for each in specs)
    twice = math.prod(1.0 - (1.0 - each.loss_ratio) * (2.0 - recurrence(each, lags_s)) for each in specs)
    return np.asarray((1.0 - 2.0 * once + twice) / (1.0 - once))


def _best(log: Log, heard: Flags, loss_ratio: float, others: Recurrence) -> Settings:
    if not 0.0 < loss_ratio < 1.0:
        return {"loss_ratio": loss_ratio, "fade_s": 0.0}
    likelihood = GapLikelihood(log, heard, others)
    ranges = {
        "fade_s": _durations_s("fade_s", log),
        "outage_s": _durations_s("outage_s", log),
        "outage_ratio": (0.005, 1.0),
        "outage_shape": (1.1, 6.0),
        "loss_ratio": (loss_ratio / 2, 0.999),
    }
    # A sender that waits after a loss sends less during outages, so it understates their share of the time.
    always = ("loss_ratio",) if log.timeout_s else ()
    penalty = math.log(max(len(log.gaps(heard)), 20)) / 2
    rated = []
    for keys in _CANDIDATES:
        free = {key: ranges[key] for key in (*keys, *always)} if keys else {}
        score, settings = _maximum(likelihood, {"loss_ratio": loss_ratio, "fade_s": 0.0}, free)
        rated.append((score - penalty * len(keys), settings))
    return {key: _rounded(value) for key, value in max(rated, key=lambda each: each[0])[1].items()}


def _durations_s(key: str, log: Log) -> tuple[float, float]:
    """The durations that the log can reveal and a spec accepts."""
    low_s, high_s = np.clip([log.period_s / 5, log.period_s * len(log.times_s)], 1e-3, LINK_KEYS[key].high)
    return float(low_s), float(high_s)


def _maximum(
    likelihood: GapLikelihood, fixed: Settings, ranges: dict[str, tuple[float, float]]
) -> tuple[float, Settings]:
    """Search a logarithmic grid, and then around its best points in ever smaller steps."""
    scores: dict[tuple[float, ...], float] = {}

    def settings(point: tuple[float, ...]) -> Settings:
        places = zip(ranges.items(), point, strict=True)
        return fixed | {key: min(low * (high / low) ** at, high) for (key, (low, high)), at in places}

    def score(point: tuple[float, ...]) -> float:
        if point not in scores:
            spec = spec_of(settings(point))
            swapped = spec.outage_ratio > 0 and spec.fade_s > spec.outage_s  # fits as well, but misleads
            scores[point] = -math.inf if swapped else likelihood(spec)
        return scores[point]

    for point in sorted(product((1 / 8, 1 / 2, 7 / 8), repeat=len(ranges)), key=score)[-2:]:
        step = 1 / 8
        while step > 1 / 1000:
            near = [
                (*point[:n], min(max(at + move, 0.0), 1.0), *point[n + 1 :])
                for n, at in enumerate(point)
                for move in (-step, step)
            ]
            better = max([point, *near], key=score)
            point, step = better, step if score(better) > score(point) + 0.01 else step / 2
    best = max(scores, key=score)
    return scores[best], settings(best)


def _delays(log: Log) -> Settings:
    if not log.round_trips_ms:
        return {}
    lower, middle, upper = np.quantile(log.round_trips_ms, [0.25, 0.5, 0.75])
    delay_ms = min(middle / 2, LINK_KEYS["delay_ms"].high)
    jitter_ms = min((upper - lower) / _QUARTILE_RANGE_PER_JITTER, delay_ms)
    return {"delay_ms": _rounded(delay_ms), "jitter_ms": _rounded(jitter_ms)}


def _rounded(value: float) -> float:
    """Three significant digits. Near 1, those of the remainder, so that a poor link does not become dead."""
    if 0.9 < value < 1.0:
        return round(1.0 - float(f"{1.0 - value:.3g}"), 12)
    return float(f"{value:.3g}")
