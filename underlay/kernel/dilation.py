"""The clock of an emulation, which may run slower than real time.

With a *factor* of 4, one second of the experiment takes four real seconds. Every delay and timer is four
times as long, and every rate a quarter. The machine then has four times as long for the same work, and a
wake-up that is 2 ms late is only 0.5 ms late in the experiment.

The factor belongs to the process. A run's supervisor sets it once, before it forks the ether and the devices,
so they all read the same clock. All their times are the experiment's, and only the calls that hand a time to
the kernel or to a library convert it, with `real_s`. Outside a dilated run, this is the ordinary clock.
"""

from __future__ import annotations

import time
from collections.abc import Callable

_factor = 1.0
_real_monotonic = time.monotonic
_since_unix_s = 0.0


def dilate(factor: float) -> None:
    """Slow down the clock of this process and its future children. Earlier readings become meaningless."""
    global _factor, _since_unix_s
    _factor, _since_unix_s = factor, time.time()


def factor() -> float:
    return _factor


def monotonic() -> float:
    """Like `time.monotonic`, in the experiment's seconds."""
    return _real_monotonic() / _factor


def uptime_s() -> float:
    """Like `monotonic`, but on Linux it also counts the time for which the machine was suspended."""
    if hasattr(time, "CLOCK_BOOTTIME"):
        return time.clock_gettime(time.CLOCK_BOOTTIME) / _factor
    return monotonic()


def read_with_monotonic(clock: Callable[[], float]) -> tuple[float, float]:
    """A reading of another clock, and the `monotonic` time of that reading.

    On a busy machine, the process may lose the processor between two readings. So this tries three times, and
    returns the quickest attempt.
    """
    attempts = []
    for _ in range(3):
        before_s, reading_s, after_s = monotonic(), clock(), monotonic()
        attempts.append((after_s - before_s, reading_s, after_s))
    _, reading_s, monotonic_s = min(attempts)
    return reading_s, monotonic_s


def unix_s() -> float:
    """Unix time on the slowed clock. It equals the real time at the moment when `dilate` is called."""
    return _since_unix_s + (time.time() - _since_unix_s) / _factor


def real_s(seconds: float) -> float:
    """A duration, or a reading of `monotonic`, in real seconds."""
    return seconds * _factor
