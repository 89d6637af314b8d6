"""Wrappers that reschedule a track's samples: to random times, by a drifting timer, or to daylight only.

`DatedTrack` gives them the resulting times. `LoggedTrack` takes its times from a log.

All depend only on their arguments, so the run's schedule knows every time and a restart keeps it.
"""

from __future__ import annotations

from bisect import bisect_left
from math import inf, log1p

from edge.sensors.datasets import Sample, Track
from underlay.power.sun import DAY_S, Sun
from underlay.radio.draws import draw

_YEAR_DAYS = 366
LogRows = tuple[tuple[float, int], ...]
"""The time and the size in bytes of each observation, in the order of time."""


class LoggedTrack:
    """The rows of a log, each once. Their times are true seconds, so `clock_rate` does not move them."""

    def __init__(self, rows: LogRows, clock_rate: float) -> None:
        self._rows = rows
        self._clock_rate = clock_rate

    def sample(self, k: int, step_s: float) -> Sample:
        elapsed_s, size_bytes = self._rows[k]
        return Sample(elapsed_s, bytes(size_bytes), is_large=False)

    def elapsed_s(self, k: int, step_s: float) -> float:
        return self._rows[k][0] * self._clock_rate if k < len(self._rows) else inf

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return _first_due(self, elapsed_s, step_s)


class PoissonTrack:
    """The samples of a regular track with exponential gaps, whose mean is one step."""

    def __init__(self, regular: Track, key: str) -> None:
        self._regular = regular
        self._key = key
        self._steps: list[float] = []

    def sample(self, k: int, step_s: float) -> Sample:
        # With the mean gap so far as the step, the sample has the data-set time of its event.
        mean_gap_s = self.elapsed_s(k, step_s) / (k + 1)
        return self._regular.sample(k + 1, mean_gap_s)

    def elapsed_s(self, k: int, step_s: float) -> float:
        steps = self._steps
        while len(steps) <= k:
            # For a uniform u, -log(1 - u) is an exponential gap with a mean of 1.
            gap = -log1p(-draw(self._key, len(steps)))
            previous = steps[-1] if steps else 0.0
            steps.append(previous + gap)
        return steps[k] * step_s

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return _first_due(self, elapsed_s, step_s)


class DriftingTrack:
    """The samples of a track, timed by a crystal that runs `drift_ppm` fast."""

    def __init__(self, track: Track, drift_ppm: float) -> None:
        self._track = track
        self._speed = 1 + drift_ppm * 1e-6

    def sample(self, k: int, step_s: float) -> Sample:
        return self._track.sample(k, step_s)

    def elapsed_s(self, k: int, step_s: float) -> float:
        return self._track.elapsed_s(k, step_s) / self._speed

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return self._track.first_due(elapsed_s * self._speed, step_s)


class DatedTrack:
    """The samples of a track, each with the true time at which it is due.

    The track begins at `start_s`, and is timed by a clock that runs `clock_rate` times as fast as true time.
    """

    def __init__(self, track: Track, start_s: float, clock_rate: float = 1.0) -> None:
        self._track = track
        self._clock_rate = clock_rate
        self._start_s = start_s

    def sample(self, k: int, step_s: float) -> Sample:
        t_event = round(self._start_s + self.elapsed_s(k, step_s) / self._clock_rate, 3)
        return self._track.sample(k, step_s)._replace(t_event=t_event)

    def elapsed_s(self, k: int, step_s: float) -> float:
        return self._track.elapsed_s(k, step_s)

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return self._track.first_due(elapsed_s, step_s)


class DaylightTrack:
    """Skips the samples that are due at night, and numbers the others without gaps.

    `sun`, `start_s` and `stop_s` are on the device's clock. A sample that never comes is due at infinity.
    """

    def __init__(self, track: Track, sun: Sun, start_s: float, stop_s: float, replay_speed: float) -> None:
        self._track = track
        self._sun = sun
        self._start_s, self._stop_s = start_s, stop_s
        self._speed = replay_speed
        self._kept: list[int] = []
        """The numbers that the daylight samples have in the wrapped track."""

    def sample(self, k: int, step_s: float) -> Sample:
        # This call extends `_kept` up to sample k.
        self.elapsed_s(k, step_s)
        return self._track.sample(self._kept[k], step_s)

    def elapsed_s(self, k: int, step_s: float) -> float:
        while len(self._kept) <= k:
            first_candidate = self._kept[-1] + 1 if self._kept else 0
            number = self._next_in_daylight(first_candidate, step_s)
            if number is None:
                return inf
            self._kept.append(number)
        return self._track.elapsed_s(self._kept[k], step_s)

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        return _first_due(self, elapsed_s, step_s)

    def _next_in_daylight(self, number: int, step_s: float) -> int | None:
        for _ in range(_YEAR_DAYS):  # A sensor with a period of one day can miss every day.
            at_s = self._start_s + self._track.elapsed_s(number, step_s) / self._speed
            if self._sun.is_up(at_s):
                return number
            search_end_s = min(self._stop_s, at_s + _YEAR_DAYS * DAY_S)
            next_day = next(self._sun.daylight(at_s, search_end_s), None)
            if next_day is None:
                break
            sunrise_s, _sunset_s = next_day
            first_after_sunrise = self._track.first_due((sunrise_s - self._start_s) * self._speed, step_s)
            number = max(number + 1, first_after_sunrise)
        return None


def _first_due(track: Track, elapsed_s: float, step_s: float) -> int:
    """Find the first sample due at or after `elapsed_s`: double an upper bound, and then bisect."""
    upper_bound = 1
    while track.elapsed_s(upper_bound, step_s) < elapsed_s:
        upper_bound *= 2
    return bisect_left(range(upper_bound), elapsed_s, key=lambda k: track.elapsed_s(k, step_s))
