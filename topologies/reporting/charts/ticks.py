"""Labels and places for the ticks of an axis. A label is exact, so no two ticks have the same one."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, floor, log10

Units = Mapping[str, float]
"""The size of each unit, the smallest first."""

SECONDS: Units = {"µs": 1e-6, "ms": 1e-3, "s": 1}
BYTES: Units = {"B": 1, "kB": 1e3, "MB": 1e6, "GB": 1e9}
JOULES: Units = {"µJ": 1e-6, "mJ": 1e-3, "J": 1, "kJ": 1e3}
LOG_TICKS_MAX = 5


def tick_text(value: float, units: Units) -> str:
    """
    >>> [tick_text(value, SECONDS) for value in (0, 0.00025, 0.1 + 0.2, 12.5)]
    ['0', '250 µs', '300 ms', '12.5 s']
    """
    fitting = [unit for unit, size in units.items() if abs(value) >= size * (1 - 1e-9)]
    unit = fitting[-1] if fitting else next(iter(units))
    return f"{value / units[unit]:g} {unit}" if value else "0"


def log_ticks(low: float, high: float) -> list[float]:
    """Round values from `low` to `high`, for a logarithmic axis.

    >>> log_ticks(0.3, 8), log_ticks(0.5, 2000)
    ([0.5, 1.0, 2.0, 5.0], [1.0, 10.0, 100.0, 1000.0])
    """
    powers = range(floor(log10(low)), ceil(log10(high)) + 1)
    ticks: list[float] = []
    for digits in ((1, 2, 5), (1, 3), (1,)):
        ticks = [tick for power in powers for digit in digits if low <= (tick := digit * 10.0**power) <= high]
        if len(ticks) <= LOG_TICKS_MAX:
            break
    return ticks[:: ceil(len(ticks) / LOG_TICKS_MAX) or 1]
