"""Dates the states that return (`gateway.observations.returns`) on the service's MQTT port.

MQTT delivers the messages of a session in order, and marks its own retries. So a state may return while the
session's previous message still waits for its acknowledgement. A new session may resend whatever was not
acknowledged, so it continues only the acknowledged values.
"""

from __future__ import annotations

from collections.abc import Sequence

from edge.observation import Observation
from gateway.observations.recent_runs import SERIES_MAX, RecentRuns
from gateway.observations.returns import Runs, Series, put_in_order
from underlay.support.bounded import BoundedMap

Exchange = tuple[bytes, int]
"""A client and a packet identifier."""


class SessionRuns:
    def __init__(self) -> None:
        self._acknowledged = RecentRuns()
        self._sent = RecentRuns()
        """Includes what the latest session of each series has sent without an acknowledgement."""
        self._sessions = BoundedMap[Series, int](SERIES_MAX)
        self._waiting = BoundedMap[Exchange, dict[Series, Runs]](SERIES_MAX)
        """The runs after each message that is not acknowledged yet."""

    def date(
        self, message: Sequence[Observation], session: int, exchange: Exchange, now: float
    ) -> list[Observation]:
        runs = self._acknowledged.of(message, now)
        for series, sent in self._sent.of(message, now).items():
            if self._sessions.get(series) == session:
                runs[series] = sent
            self._sessions.put(series, session)
        dated = put_in_order(message, runs)
        self._sent.update(runs, now)
        self._waiting.put(exchange, runs)
        return dated

    def acknowledge(self, exchange: Exchange, now: float) -> None:
        self._acknowledged.update(self._waiting.pop(exchange, {}), now)
