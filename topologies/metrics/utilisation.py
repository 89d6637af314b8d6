"""Finds the busiest of several links or devices from their periodic usage records."""

from __future__ import annotations

from collections import defaultdict
from math import ceil

from topologies.metrics.verdict import Bottleneck

WINDOW_S = 5


class BusyTimes:
    """Busy seconds in the counted time, which is rounded because usage is recorded once a second."""

    def __init__(self, start_s: float, stop_s: float) -> None:
        self._start_s = int(start_s)
        self._span_s = ceil(stop_s) - self._start_s
        self._busy_s: defaultdict[str, defaultdict[int, float]] = defaultdict(lambda: defaultdict(float))

    def add(self, name: str, t_s: float, busy_s: float) -> None:
        """Add a record that covers the second before `t_s`."""
        since_s = round(t_s) - 1 - self._start_s
        if busy_s and 0 <= since_s < self._span_s:
            self._busy_s[name][since_s - since_s % WINDOW_S] += busy_s

    def busiest(self) -> Bottleneck | None:
        """None if nothing was busy. Work is recorded when it is queued, so shares are capped at 1."""
        if not self._busy_s:
            return None
        name, windows = max(self._busy_s.items(), key=lambda item: sum(item[1].values()))
        shares = {at: min(1.0, busy_s / min(WINDOW_S, self._span_s - at)) for at, busy_s in windows.items()}
        peak = max(shares, key=shares.__getitem__)
        mean = min(1.0, sum(windows.values()) / self._span_s)
        return Bottleneck(name, round(mean, 6), round(shares[peak], 6), float(self._start_s + peak))
