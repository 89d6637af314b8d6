"""Synthetic hourly sunlight and temperature.

Sunlight is the radiation above the atmosphere (Duffie and Beckman, *Solar Engineering of Thermal Processes*,
§1.10) times the day's clearness. Clearness and temperature vary in spells of some days, whose sizes are
assumptions. All devices share the weather, so their batteries run out together.
"""

from __future__ import annotations

from itertools import accumulate
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from topologies.spec.lifetime import LifetimeSettings

Floats = NDArray[np.float64]

SOLAR_KW_PER_M2 = 1.367
PERFORMANCE_RATIO = 0.75
"""Share of a panel's nominal yield that reaches the battery."""
OVERCAST, MEAN_CLEARNESS, CLEAR = 0.2, 0.5, 0.75
_CLEARNESS_SD = 0.17
_SPELL_SD_C = 3.5
_DAILY_SWING_C = 3.5


class Weather(NamedTuple):
    """Arrays of shape (days, 24)."""

    sun: Floats
    """Watts per watt of a panel's peak power."""
    celsius: Floats


def draw_weather(settings: LifetimeSettings, days: int, rng: np.random.Generator) -> Weather:
    day, hour = np.arange(1, days + 1)[:, None], np.arange(24) + 0.5
    clearness = np.clip(MEAN_CLEARNESS + _CLEARNESS_SD * _spells(days, 0.3, rng), OVERCAST, CLEAR)
    january = (1 + np.cos(2 * np.pi * (day - 15) / 365)) / 2
    celsius = (
        january * settings.january_c
        + (1 - january) * settings.july_c
        + _SPELL_SD_C * _spells(days, 0.8, rng)
        + _DAILY_SWING_C * np.cos(2 * np.pi * (hour - 15) / 24)
    )
    declination = np.radians(23.45) * np.sin(2 * np.pi * (284 + day) / 365)
    latitude, hour_angle = np.radians(settings.latitude), 2 * np.pi * (hour - 12) / 24
    cos_zenith = np.sin(latitude) * np.sin(declination)
    cos_zenith = cos_zenith + np.cos(latitude) * np.cos(declination) * np.cos(hour_angle)
    above = SOLAR_KW_PER_M2 * (1 + 0.033 * np.cos(2 * np.pi * day / 365)) * np.maximum(cos_zenith, 0)
    return Weather(above * clearness * PERFORMANCE_RATIO, celsius)


def _spells(days: int, correlation: float, rng: np.random.Generator) -> Floats:
    """A column of standard normal values, each correlated with that of the day before."""
    fresh = (1 - correlation**2) ** 0.5
    values = accumulate(rng.standard_normal(days), lambda last, noise: correlation * last + fresh * noise)
    return np.fromiter(values, float)[:, None]
