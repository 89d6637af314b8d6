"""Labels and places for the ticks of an axis. A label is exact, so no two ticks have the same one."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, floor, log10
from typing import TYPE_CHECKING

from topologies.formats import SECONDS_MAX

if TYPE_CHECKING:
    from matplotlib.axis import Axis

Units = Mapping[str, float]
"""The size of each unit, the smallest first."""

SECONDS: Units = {"µs": 1e-6, "ms": 1e-3, "s": 1}
BYTES: Units = {"B": 1, "kB": 1e3, "MB": 1e6, "GB": 1e9}
JOULES: Units = {"µJ": 1e-6, "mJ": 1e-3, "J": 1, "kJ": 1e3}
LOG_TICKS_MAX = 5
_LONG_TIMES: Units = {"min": 60, "h": 3600, "d": 86_400}
_CLOCK_STEPS_S = (
    *(1, 2, 5, 10, 30),
    *(60 * minutes for minutes in (1, 2, 5, 10, 15, 30)),
    *(3600 * hours for hours in (1, 2, 3, 6, 12)),
    *(86_400 * days * 10**power for power in range(6) for days in (1, 2, 5)),
)


def time_axis(axis: Axis, low_s: float, high_s: float, steps_max: int) -> None:
    """Put ticks on a linear axis of time, in the unit that suits its length."""
    from matplotlib.ticker import MaxNLocator, MultipleLocator

    if high_s <= SECONDS_MAX:
        axis.set_major_locator(MaxNLocator(steps_max, steps=[1, 2, 5, 10]))
        axis.set_major_formatter(lambda value, _: f"{value:.10g} s")
        return
    step_s, size_s, unit = _clock_step(high_s - low_s, steps_max)
    axis.set_major_locator(MultipleLocator(step_s))
    axis.set_major_formatter(lambda value, _: f"{value / size_s:.10g} {unit}")


def clock_labels(high_s: float, steps_max: int) -> dict[float, str]:
    """Ticks with their labels, from 0 to at least `high_s`.

    >>> list(clock_labels(90_000, 5).values())
    ['0', '6 h', '12 h', '18 h', '24 h', '30 h']
    """
    step_s, size_s, unit = _clock_step(high_s, steps_max)
    ticks = [number * step_s for number in range(ceil(high_s / step_s) + 1)]
    return {tick: f"{tick / size_s:.10g} {unit}" if tick else "0" for tick in ticks}


def _clock_step(length_s: float, steps_max: int) -> tuple[float, float, str]:
    """The finest step that needs at most `steps_max` steps, and the size and name of its largest unit."""
    step_s = next(step_s for step_s in _CLOCK_STEPS_S if step_s * steps_max >= length_s)
    fitting_units = [(size_s, unit) for unit, size_s in _LONG_TIMES.items() if size_s <= step_s]
    size_s, unit = max(fitting_units, default=(1, "s"))
    return step_s, size_s, unit


def log_labels(low: float, high: float, units: Units) -> dict[float, str]:
    """The ticks of a logarithmic axis with their labels.

    >>> list(log_labels(0.5, 5000, SECONDS).values())
    ['1 s', '10 s', '1 min', '10 min', '1 h']
    """
    if units is SECONDS and high > SECONDS_MAX:
        round_s = (
            0.001,
            0.01,
            0.1,
            1,
            10,
            60,
            600,
            3600,
            21_600,
            *(86_400 * 10**power for power in range(5)),
        )
        ticks = [tick for tick in round_s if low <= tick <= high]
        if len(ticks) > 1:
            shown = _thinned(ticks, LOG_TICKS_MAX + 1)
            return {tick: tick_text(tick, {**SECONDS, **_LONG_TIMES}) for tick in shown}
    return {tick: tick_text(tick, units) for tick in log_ticks(low, high)}


def tick_text(value: float, units: Units) -> str:
    """Format a value in the largest unit that fits into it.

    >>> [tick_text(value, SECONDS) for value in (0, 0.00025, 0.1 + 0.2, 12.5)]
    ['0', '250 µs', '300 ms', '12.5 s']
    """
    # The tolerance lets a value that was rounded to just below 1 s still count in seconds.
    fitting = [unit for unit, size in units.items() if abs(value) >= size * (1 - 1e-9)]
    smallest_unit = next(iter(units))
    unit = fitting[-1] if fitting else smallest_unit
    return f"{value / units[unit]:g} {unit}" if value else "0"


def log_ticks(low: float, high: float) -> list[float]:
    """Round values from `low` to `high`, for a logarithmic axis.

    >>> log_ticks(0.3, 8), log_ticks(0.5, 2000)
    ([0.5, 1.0, 2.0, 5.0], [1.0, 10.0, 100.0, 1000.0])
    """
    powers = range(floor(log10(low)), ceil(log10(high)) + 1)
    ticks: list[float] = []
    # Try three, two and then one tick per decade. If there are still too many, skip decades.
    for digits in ((1, 2, 5), (1, 3), (1,)):
        candidates = [digit * 10.0**power for power in powers for digit in digits]
        ticks = [tick for tick in candidates if low <= tick <= high]
        if len(ticks) <= LOG_TICKS_MAX:
            break
    return _thinned(ticks, LOG_TICKS_MAX)


def _thinned(ticks: list[float], count_max: int) -> list[float]:
    """Keep every n-th tick, so that at most `count_max` remain."""
    stride = max(1, ceil(len(ticks) / count_max))
    return ticks[::stride]
