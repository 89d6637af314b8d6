"""Tracks *flows*: a flow is the sequence of one source's observations to one subscriber.

The other observations of a flow help to explain a miss. For example, they show when delivery resumed.

A *pair* is one observation and one subscriber. A *miss* is a pair that is not on time.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable
from math import inf
from statistics import median_low
from typing import NamedTuple

import numpy as np

from topologies.metrics.timeliness.delivery import Pairs
from underlay.support.intervals import Period

_RECENT = 5
"""How many observations give a flow's usual latency. Their median ignores one or two lost frames."""


class Case(NamedTuple):
    """A pair that was made and is not on time."""

    id: str
    source: str
    kind: str
    size_bytes: int
    receiver: str
    made_s: float
    arrived_s: float
    """inf if it never arrived."""
    flow: Flow
    deadline_s: float
    """That of its kind."""


class Flow:
    """The counted observations of a source, and when each reached a subscriber."""

    def __init__(self, made_s: list[float], arrived_s: list[float], deadlines_s: list[float]) -> None:
        self.made_s = made_s
        self.arrived_s = arrived_s
        self.deadlines_s = deadlines_s
        self._on_time = [
            end_s <= start_s + deadline_s
            for start_s, end_s, deadline_s in zip(made_s, arrived_s, deadlines_s, strict=True)
        ]
        self.ever_on_time = any(self._on_time)
        # Entry i is the earliest arrival among observation i and all later ones, so the list is sorted.
        minima_from_end_s = np.minimum.accumulate(arrived_s[::-1]).tolist()
        self._first_s = [*reversed(minima_from_end_s), inf]

    def resumed_s(self, t_s: float) -> float:
        """The first arrival of an observation that was made from `t_s` on; inf if there is none."""
        return float(self._first_s[bisect_left(self.made_s, t_s)])

    def overtaken_s(self, made_s: float) -> float:
        """The first arrival of an observation that was made later."""
        return float(self._first_s[bisect_right(self.made_s, made_s)])

    def idle_s(self, made_s: float) -> float:
        """The time since the previous observation; inf for the first."""
        index = bisect_left(self.made_s, made_s)
        return made_s - self.made_s[index - 1] if index else inf

    def stalled_since_s(self, t_s: float) -> float:
        """When the first observation was made that has neither arrived nor been overtaken by `t_s`."""
        index = bisect_right(self._first_s, t_s)
        return self.made_s[index] if index < len(self.made_s) else inf

    def slowdown_s(self, since_s: float, made_s: float) -> float:
        """How much the usual latency grew from just before `since_s` to the observation made at `made_s`.

        Latencies are capped at the deadline. That of a period without observations is 0.
        """
        first = bisect_left(self.made_s, since_s)
        end = bisect_right(self.made_s, made_s)
        return self._usual_latency_s(range(first, end)) - self._usual_latency_s(range(first))

    def latency_before_s(self, t_s: float) -> float:
        """The usual latency just before `t_s`, capped at the deadline. 0 if nothing was made before."""
        return self._usual_latency_s(range(bisect_left(self.made_s, t_s)))

    def _usual_latency_s(self, indices: range) -> float:
        latencies_s = [
            min(self.arrived_s[index] - self.made_s[index], self.deadlines_s[index])
            for index in indices[-_RECENT:]
        ]
        return median_low(latencies_s or [0.0])

    def miss_ratio(self, periods: Iterable[Period]) -> float | None:
        """The share of misses among the observations made in some disjoint periods, if there are any."""
        on_time: list[bool] = []
        for start_s, end_s in periods:
            on_time += self._on_time[bisect_left(self.made_s, start_s) : bisect_left(self.made_s, end_s)]
        return on_time.count(False) / len(on_time) if on_time else None

    def was_healthy(self, t_s: float) -> bool:
        """Whether the flow was on time just before `t_s`.

        The last observation whose deadline had passed decides. If there is none, any on-time observation
        counts.
        """
        for index in reversed(range(bisect_right(self.made_s, t_s))):
            if self.made_s[index] <= t_s - self.deadlines_s[index]:
                return self._on_time[index]
        return self.ever_on_time


class Flows:
    """Builds each flow on first use, because a run without misses needs none."""

    def __init__(self, pairs: Pairs) -> None:
        self._pairs = pairs
        self._rows: defaultdict[str, list[int]] = defaultdict(list)
        self._flows: dict[tuple[str, int], Flow] = {}
        for row, made in enumerate(pairs.made):
            self._rows[made.source].append(row)

    def of(self, source: str, column: int) -> Flow:
        if (source, column) not in self._flows:
            rows = self._rows[source]
            made_s = self._pairs.made_s[rows].tolist()
            arrived_s = self._pairs.arrived_s[rows, column].tolist()
            self._flows[source, column] = Flow(made_s, arrived_s, self._pairs.deadlines_s[rows].tolist())
        return self._flows[source, column]
