"""Invents the values of a quantity for which there is no data set. They model nothing physical.

A value is a weighted mean of smooth random curves between 0 and 1 ("value noise"), scaled to the range. Some
curves are the site's and some the device's, so neighbours are similar but not equal. The curves advance with
the number of the reading, so they are equally smooth at any period. They use only basic arithmetic, which
gives the same values on every machine.

A counter rises at such a smooth rate, and a state switches at random readings. No value depends on earlier
ones, so a device that restarts after months finds its value at once.
"""

from __future__ import annotations

from functools import lru_cache
from math import floor, log10
from typing import Literal

import msgspec

from edge.sensors.datasets import HOUR_S, REPLAY_START_S, RegularTrack, Sample, Track
from edge.sensors.values import number_payload
from underlay.radio.draws import draw

Curve = Literal["smooth", "on-off", "counter"]

_SITE_CURVES = {90: 0.62, 25: 0.18}
_DEVICE_CURVES = {400: 0.16, 8: 0.04}
"""The weight of each curve, by the number of readings between its random points. The weights add up to 1."""
_DIGITS = 4
"""The range is resolved into at least 10,000 steps."""
_COUNTER_DECIMALS_MAX = 15
_STATE_READINGS = 10
"""How long a state lasts on average."""
_draw = lru_cache(maxsize=8192)(draw)


class Quantity(msgspec.Struct, frozen=True, omit_defaults=True):
    """The range, the unit and the curve of invented values. A counter's range is its increase per hour."""

    low: float
    high: float
    unit: str
    curve: Curve = "smooth"
    decimals: int = 0
    """A counter's decimal places. They are stored with a run, so that it keeps its values."""

    def rounded(self, count: float) -> float:
        """The nearest value that a counter can show."""
        steps: int = 10**self.decimals
        return round(count * steps) / steps


def with_fractions(quantity: Quantity) -> Quantity:
    """Give a counter with a unit at least 100 steps in an hour at its highest rate.

    A counter without a unit counts things, so it stays whole.
    """
    if quantity.curve != "counter" or not quantity.unit or not quantity.high:
        return quantity
    decimals = min(max(0, 2 - floor(log10(quantity.high))), _COUNTER_DECIMALS_MAX)
    return msgspec.structs.replace(quantity, decimals=decimals)


class InventedTrack(RegularTrack):
    def __init__(self, quantity: Quantity, seed: int, kind: str, device: str) -> None:
        self._quantity = quantity
        self._curves = _curves_of(seed, kind, device)
        span = quantity.high - quantity.low
        self._decimals = _DIGITS - floor(log10(span)) if span else 0

    def sample(self, k: int, step_s: float) -> Sample:
        level = 0.0
        for key, curves in self._curves.items():
            for spacing, weight in curves.items():
                level += weight * _curve(key, spacing, k)
        low, high = self._quantity.low, self._quantity.high
        value = min(max(round(low + level * (high - low), self._decimals), low), high)
        return Sample(REPLAY_START_S + k * step_s, number_payload(value, self._quantity.unit), is_large=False)


class OnOffTrack(RegularTrack):
    """0 or 1. It switches at a random reading in each block of ten, so a state lasts 1 to 19 readings."""

    def __init__(self, unit: str, seed: int, kind: str, device: str) -> None:
        self._unit = unit
        self._key = f"{seed}/{kind}/{device}/on-off"
        # Devices differ in their first state, and in where their blocks begin.
        self._shift = floor(2 * _STATE_READINGS * draw(self._key))

    def sample(self, k: int, step_s: float) -> Sample:
        block, place = divmod(k + self._shift, _STATE_READINGS)
        switches = block
        if place >= floor(_STATE_READINGS * _draw(self._key, block)):
            switches += 1
        payload = number_payload(float(switches % 2), self._unit)
        return Sample(REPLAY_START_S + k * step_s, payload, is_large=False)


class CounterTrack:
    """Numbers that begin at 0 and never fall, at the times of the track `timing`.

    Adding up random increases would take longer with every reading. So the count is a straight line at the
    middle rate, plus smooth curves that are too flat to take the rate out of its range. It depends on the
    true time that has passed, so the rate also holds between irregular readings, and if the clock that times
    them runs `clock_rate` times as fast.
    """

    def __init__(
        self, timing: Track, quantity: Quantity, seed: int, kind: str, device: str, clock_rate: float = 1.0
    ) -> None:
        self._timing = timing
        self._clock_rate = clock_rate
        self._quantity = quantity
        self._curves = _curves_of(seed, kind, device)
        self._first_lead = self._lead(0)

    def sample(self, k: int, step_s: float) -> Sample:
        elapsed_s = self.elapsed_s(k, step_s) / self._clock_rate
        lead_s = (self._lead(elapsed_s / step_s) - self._first_lead) * step_s
        low, high = self._quantity.low, self._quantity.high
        count = ((low + high) / 2 * elapsed_s + (high - low) * lead_s) / HOUR_S
        steps = 10**self._quantity.decimals
        payload = number_payload(floor(count * steps) / steps, self._quantity.unit)
        return Sample(REPLAY_START_S + elapsed_s, payload, is_large=False)

    def elapsed_s(self, k: int, step_s: float) -> float:
        return self._timing.elapsed_s(k, step_s)

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return self._timing.first_due(elapsed_s, step_s)

    def _lead(self, steps: float) -> float:
        """The distance from the straight line. It changes by less than 1/2 in a step.

        That is because a curve's slope is below 1.5 / spacing, and the weights add up to 1.
        """
        lead = 0.0
        for key, curves in self._curves.items():
            for spacing, weight in curves.items():
                lead += weight * spacing / 3 * _curve(key, spacing, steps)
        return lead


def _curves_of(seed: int, kind: str, device: str) -> dict[str, dict[int, float]]:
    return {f"{seed}/{kind}": _SITE_CURVES, f"{seed}/{kind}/{device}": _DEVICE_CURVES}


def _curve(key: str, spacing: int, k: float) -> float:
    """Ease from one random point to the next. The shift keeps the curves from being flat together."""
    point, share = divmod(k / spacing + 2 * _draw(key, spacing), 1)
    before, after = _point(key, spacing, int(point)), _point(key, spacing, int(point) + 1)
    return before + (after - before) * share * share * (3 - 2 * share)


@lru_cache(maxsize=8192)
def _point(key: str, spacing: int, number: int) -> float:
    """Points are in the lowest and the highest third in turn, so that the values use most of their range."""
    return (2 * (number % 2) + draw(key, spacing, number)) / 3
