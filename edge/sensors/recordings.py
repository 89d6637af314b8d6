"""Replays a user's table of readings as the track of a sensor."""

from __future__ import annotations

from functools import cached_property

import msgspec

from edge.sensors.datasets import REPLAY_START_S, RegularTrack, Sample
from edge.sensors.values import number_payload

Points = list[tuple[float, float]]
"""Times and values, in the order of time."""


class Recording:
    """A file of readings. The plan supplies a subclass that can read it."""

    __slots__ = ()
    path: str

    def points(self, kind: str, device: str) -> Points:
        """The numbers of one series. Raises InputError."""
        raise NotImplementedError

    def converted(self, value: float, unit: str, new_unit: str) -> float:
        raise NotImplementedError


class RecordedSeries(msgspec.Struct, frozen=True):
    """One series of a recording, by the names in the file."""

    recording: Recording
    kind: str
    device: str
    unit: str = ""
    sent_unit: str = ""
    """If it is set, the values are converted from `unit`, and the payloads state it."""
    is_state: bool = False
    """Whether the file has words such as `open` and `closed`, which are sent as 1 and 0."""
    has_times: bool = True
    """Without times, the readings are one step apart."""


class RecordedTrack(RegularTrack):
    """One reading per step, with its own time. After the last one, the series repeats with later times."""

    def __init__(self, series: RecordedSeries) -> None:
        self._series = series

    def sample(self, k: int, step_s: float) -> Sample:
        points = self._points
        lap, index = divmod(k, len(points))
        first_s, _ = points[0]
        last_s, _ = points[-1]
        span_s = last_s - first_s
        # One mean gap separates the last reading from the first of the next lap.
        mean_gap_s = span_s / (len(points) - 1) if span_s else step_s
        lap_s = span_s + mean_gap_s
        time_s, value = points[index]
        sent_unit = self._series.sent_unit
        if sent_unit:
            value = self._series.recording.converted(value, self._series.unit, sent_unit)
        t_event = time_s + lap * lap_s if self._series.has_times else REPLAY_START_S + k * step_s
        return Sample(t_event, number_payload(value, sent_unit), is_large=False)

    @cached_property
    def _points(self) -> Points:
        # Loaded late: a resumed network counts the samples of earlier sensors, whose files may be gone.
        return self._series.recording.points(self._series.kind, self._series.device)
