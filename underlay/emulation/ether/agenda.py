"""The timers of channels with collisions.

They run in model time: a late ether decides the same, because each call sees the time at which it was due.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count
from math import inf
from typing import Any

Call = Callable[[Any, Any], object]


class EtherAgenda:
    """Pending calls, in seconds of the run."""

    def __init__(self) -> None:
        self.now = 0.0
        self._heap: list[tuple[float, int, Call, Any, Any]] = []
        self._sequence = count()

    @property
    def next_s(self) -> float:
        return self._heap[0][0] if self._heap else inf

    def at(self, t_s: float, call: Call, a: Any, b: Any) -> None:
        heappush(self._heap, (t_s, next(self._sequence), call, a, b))

    def run_until(self, t_s: float) -> None:
        while self.next_s <= t_s:
            self.now, _, call, a, b = heappop(self._heap)
            call(a, b)
        self.now = t_s
