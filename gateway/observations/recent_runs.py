"""The runs (`returns`) that one gateway keeps in memory. `gateway.delivery.shared_runs` has a cluster's."""

from __future__ import annotations

from collections.abc import Sequence

from edge.observation import Observation
from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.returns import Runs, Series, put_in_order, timed_readings
from underlay.support.bounded import BoundedMap

SERIES_MAX = 10_000


class RecentRuns:
    """The runs of the series that were heard within `RETRY_WINDOW_S`."""

    def __init__(self) -> None:
        self._runs = BoundedMap[Series, tuple[float, Runs]](SERIES_MAX)

    def of(self, message: Sequence[Observation], now: float) -> dict[Series, Runs]:
        recent = {}
        for series in timed_readings(message):
            heard_s, runs = self._runs.get(series, (now, ()))
            recent[series] = runs if now - heard_s <= RETRY_WINDOW_S else ()
        return recent

    def update(self, runs: dict[Series, Runs], now: float) -> None:
        for series, later in runs.items():
            self._runs.put(series, (now, later))

    def add(
        self, message: Sequence[Observation], now: float, *, may_return: bool = True
    ) -> list[Observation]:
        """Add a message that its sender will not retry to the runs, and return its dated readings."""
        runs = self.of(message, now)
        dated = put_in_order(message, runs, may_return=may_return)
        self.update(runs, now)
        return dated
