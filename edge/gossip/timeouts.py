"""A timeout that follows measured delays."""

from __future__ import annotations

_GRANULARITY_S = 0.05


class TimeoutEstimator:
    """Derives the timeout `limit_s` from the smoothed mean and deviation of a delay (RFC 6298 §2)."""

    __slots__ = ("_ceiling_s", "_deviation", "_deviations", "_first", "_floor_s", "_mean", "limit_s")

    def __init__(self, first_s: float, floor_s: float, ceiling_s: float, deviations: float = 4.0) -> None:
        self.limit_s = max(first_s, floor_s)
        self._deviations = deviations
        self._floor_s = floor_s
        self._ceiling_s = max(ceiling_s, 4 * floor_s)
        self._mean = self._deviation = 0.0
        self._first = True

    def add(self, sample_s: float) -> None:
        if self._first:
            self._mean, self._deviation = sample_s, sample_s / 2
            self._first = False
        else:
            self._deviation += (abs(sample_s - self._mean) - self._deviation) / 4
            self._mean += (sample_s - self._mean) / 8
        self.limit_s = min(
            self._ceiling_s,
            max(self._floor_s, self._mean + max(_GRANULARITY_S, self._deviations * self._deviation)),
        )

    def back_off(self) -> None:
        """Double the timeout after it has expired (RFC 6298 §5.5)."""
        self.limit_s = min(self._ceiling_s, 2 * self.limit_s)
