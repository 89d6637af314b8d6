"""Keeps a state that returns within one tick of its sender's clock.

A leak sensor with a clock of whole seconds says wet, dry and wet again, all with the same time. The third
message equals the first, so it would count as a retry (`duplicates`), and the sensor would stay dry. But a
sender that has gone on to another value does not retry the earlier one.

A *run* is the consecutive readings of one series that have the same time. From the first value that returns,
each change in a run is dated one millisecond after the reading before it. So it gets a key of its own, and
everything that sorts by time sees the order of arrival.

Retries get the same times again. A reading that equals the one before it gets that one's time. A message with
several readings of a series is retried as a whole, so it starts a new run.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from hashlib import blake2b

from msgspec.structs import replace

from edge.observation import Observation
from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.readings import JPEG_START, is_event
from gateway.observations.validation import UNNUMBERED
from underlay.support.bounded import BoundedMap

_SERIES_MAX = 10_000
_VALUES_MAX = 32
"""How many earlier values of a run are remembered."""


@dataclass(slots=True)
class _Run:
    t_event: float
    heard_s: float
    values: deque[bytes] = field(default_factory=lambda: deque(maxlen=_VALUES_MAX))
    """The hashes of its payloads, the latest last."""
    delay_ms: int = 0

    def add(self, value: bytes) -> None:
        if self.values and self.values[-1] == value:
            return
        if self.delay_ms or value in self.values:
            self.delay_ms += 1
        self.values.append(value)


class Returns:
    """The present run of each series that one endpoint has heard."""

    def __init__(self) -> None:
        self._runs = BoundedMap[tuple[str, str], _Run](_SERIES_MAX)

    def in_order(self, message: list[Observation], now: float) -> list[Observation]:
        """Return the observations of one message, with later times where a state has returned."""
        heard = set()
        for observation in message:
            series = observation.id.device, observation.kind
            if series in heard:
                self._runs.pop(series, None)
            heard.add(series)
        return [self._dated(each, now) if _is_timed_state(each) else each for each in message]

    def _dated(self, reading: Observation, now: float) -> Observation:
        series = reading.id.device, reading.kind
        run = self._runs.get(series)
        if run is None or run.t_event != reading.t_event or now - run.heard_s > RETRY_WINDOW_S:
            run = _Run(reading.t_event, now)
            self._runs.put(series, run)
        run.heard_s = now
        run.add(blake2b(reading.payload, digest_size=8).digest())
        if not run.delay_ms:
            return reading
        delay_s = run.delay_ms / 1000
        return replace(reading, t_event=reading.t_event + delay_s, t_gen=reading.t_gen + delay_s)


def _is_timed_state(observation: Observation) -> bool:
    """Whether only its time and its value identify it. An event or a picture is no state."""
    if type(observation) is not Observation or observation.id.sequence != UNNUMBERED:
        return False
    return not (is_event(observation.payload) or observation.payload.startswith(JPEG_START))
