"""Measures how far sensors with random gaps ran ahead of their mean rate.

A camera that motion triggers every 10 s on average may take seven photographs in 40 s. That is the data of
70 s, so it has a *lead* of 30 s. A link that just carries the mean rate falls behind by these 30 s, and
catches up later. Only a link that falls behind by more is overloaded.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection

from topologies.schedule import RunSchedule

_Series = tuple[str, str]
"""A device and a kind of observation."""


class Bunching:
    """The leads of one run's sensors."""

    def __init__(self, schedule: RunSchedule) -> None:
        self._per_s: defaultdict[_Series, float] = defaultdict(float)
        self._bytes_per_s: defaultdict[_Series, float] = defaultdict(float)
        self._random_times_s: dict[_Series, list[float]] = {}
        for sensor in schedule.sensors:
            series = sensor.device, sensor.kind
            self._per_s[series] += 1 / sensor.period_s
            self._bytes_per_s[series] += sensor.size_bytes / sensor.period_s
            if not sensor.regular:
                due = schedule.due.get(sensor.device, ())
                self._random_times_s[series] = sorted(t_s for t_s, kind in due if kind == sensor.kind)

    def lead_s(self, sources: Collection[str], start_s: float, end_s: float) -> float:
        """The lead that these sources gained in a period, or that of all sources if it is larger.

        The bottleneck is not known yet. It may be the sources' own, or one that all share.
        """
        own = [(device, kind) for device, kind in self._per_s if device in sources]
        return max(self._lead_of(own, start_s, end_s), self._lead_of(self._per_s, start_s, end_s))

    def _lead_of(self, group: Collection[_Series], start_s: float, end_s: float) -> float:
        """The time in which a group produces, on average, what it produced in excess in a period."""
        excess_bytes = 0.0
        for series in group:
            times_s = self._random_times_s.get(series)
            if times_s is not None:
                count = bisect_right(times_s, end_s) - bisect_right(times_s, start_s)
                lead_s = count / self._per_s[series] - (end_s - start_s)
                excess_bytes += lead_s * self._bytes_per_s[series]
        if excess_bytes <= 0:
            return 0.0
        return excess_bytes / sum(self._bytes_per_s[series] for series in group)
