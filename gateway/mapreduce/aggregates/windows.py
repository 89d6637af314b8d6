"""Tumbling and sliding time windows.

A window covers `start <= t < start + size`. Starts are multiples of the slide from the Unix epoch, so all
workers agree on them. Terms follow Akidau et al., "The Dataflow Model" (VLDB 2015), §2.2 (which calls
tumbling windows fixed) and §2.3 (watermarks).

Windows in a time zone follow its clock and calendar. A window of up to an hour never spans a clock change, so
a repeated hour gives two windows. A longer window starts when the clock first reaches its boundary, so a day
has 23 to 25 hours. Weeks start on Monday. A *wall time* is a Unix time plus the zone's offset.
"""

from __future__ import annotations

from bisect import bisect_left
from calendar import timegm
from datetime import UTC, datetime
from functools import lru_cache
from math import floor, inf
from re import fullmatch
from typing import Literal

import msgspec

from gateway.times import zone_of
from underlay.durations import duration_s

UNITS_S = {"ms": 0.001, "s": 1.0, "min": 60.0, "h": 3600.0, "d": 86_400.0, "w": 604_800.0}
_MONTH_S = 365.25 / 12 * 86_400
_MONTHS_PER_UNIT = {"w": 0, "mo": 1, "y": 12}
_OVERLAP_MAX = 1000
EARLIER = -(1 << 52)
"""The start of the window of all times before `Windows.since_s`. It has no row in the result."""
LATER = 1 << 52
"""Likewise for all times from `Windows.until_s` on."""
_WEEK_S = 7 * 86_400
_FIRST_MONDAY_S = 4 * 86_400


class Windows(msgspec.Struct, frozen=True, repr_omit_defaults=True):
    """Assigns times, in seconds, to windows."""

    size_s: float
    slide_s: float
    """Time between window starts. Equals `size_s` for tumbling windows."""
    lateness_s: float | None = None
    """A window is complete once the watermark is this far past its end. None: always complete."""
    zone: str = ""
    """The time zone whose calendar the windows follow. `size_s` is then only their usual length."""
    months: int = 0
    """The length in calendar months, or 0."""
    offset_s: int = 0
    """How much later the windows start on the zone's clock."""
    gap_max_s: float = inf
    """The longest gap that is filled, and the longest time for which a time-weighted value holds."""
    since_s: float = -inf
    """Earlier times share the window `EARLIER`, which tells a time-weighted job the value that holds."""
    until_s: float = inf
    """Times from here on share the window `LATER`, which tells such a job how a counter continues."""
    interval_s: float = 0
    """The length of the interval that each reading describes, or 0 if it holds until the next one."""
    lag_s: float = 0
    """How long after the start of that interval a reading is stamped."""
    interval_source: Literal["", "job", "input"] = ""
    """What has said that the readings describe intervals, if anything."""

    @classmethod
    def of(
        cls,
        size: str | float,
        slide: str | float | None = None,
        lateness: str | float | None = None,
        zone: str = "",
        offset: str | float = 0,
    ) -> Windows:
        """Create windows from durations such as "15min". The size may also be months ("3mo") or years ("1y").

        Raises ValueError.

        >>> Windows.of("1h", "15min")
        Windows(size_s=3600.0, slide_s=900.0)
        """
        months = 0
        calendar = fullmatch(r"\s*(\d+)\s*(w|mo|y)\s*", str(size))
        if calendar:
            count, unit = calendar.groups()
            months = int(count) * _MONTHS_PER_UNIT[unit]
            zone = zone or "UTC"
        try:
            size_s = months * _MONTH_S if months else duration_s(size)
        except ValueError as error:
            raise ValueError(f'{error}, or months or years such as "1mo" or "1y"') from None
        slide_s = size_s if slide is None else duration_s(slide)
        if size_s <= 0 or slide_s <= 0:
            raise ValueError(f"window size and slide must be positive, got {size_s:g} s and {slide_s:g} s")
        if slide_s > size_s:
            raise ValueError(f"window slide ({slide}) must not exceed the window size ({size})")
        overlap = size_s / slide_s
        if overlap > _OVERLAP_MAX:
            raise ValueError(
                f"{overlap:.0f} windows would overlap (at most {_OVERLAP_MAX}); use a longer slide"
            )

        offset_s = duration_s(offset)
        if offset_s:
            zone = zone or "UTC"
            if not (0 < offset_s < size_s and offset_s.is_integer()):
                raise ValueError(f"window offset ({offset}) must be whole seconds from 0 to below {size}")
        if zone:
            zone_of(zone)  # raises ValueError for an unknown zone
            if slide_s != size_s:
                raise ValueError(
                    "a sliding window cannot have a time zone, an offset, or a size in w, mo or y"
                )
            if not size_s.is_integer():
                raise ValueError(f"a window in a time zone must be whole seconds long, not {size}")
        lateness_s = None if lateness is None else duration_s(lateness)
        return cls(size_s, slide_s, lateness_s, zone, months, int(offset_s))

    def starts(self, t_s: float) -> tuple[float, ...]:
        """Return the starts of the windows that contain `t_s`, latest first. Whole seconds are ints.

        >>> Windows.of("1h").starts(7199.9), Windows.of(10, 5).starts(12)
        ((3600,), (10, 5))
        """
        t_s -= self.lag_s
        if t_s >= self.until_s:
            return (LATER,)
        if t_s < self.since_s:
            return (EARLIER,)
        if self.zone:
            start_s, _ = _local_bounds(self.zone, int(self.size_s), self.months, floor(t_s), self.offset_s)
            return (start_s,)
        index = floor(t_s / self.slide_s)
        while index * self.slide_s > t_s:  # the division may have rounded up
            index -= 1
        starts_s: list[float] = []
        start = index * self.slide_s
        while start + self.size_s > t_s:
            if start == int(start):
                start = int(start)
            starts_s.append(start)
            index -= 1
            start = index * self.slide_s
        return tuple(starts_s)

    def end(self, start_s: float) -> float:
        """The end of the window that starts at `start_s`."""
        if start_s == EARLIER:
            return self.since_s
        if start_s == LATER:
            return inf
        if self.zone:
            _, end_s = _local_bounds(self.zone, int(self.size_s), self.months, floor(start_s), self.offset_s)
            return end_s
        return start_s + self.size_s

    def next_start(self, start_s: float) -> float:
        """The start of the following window."""
        if self.zone or start_s in (EARLIER, LATER):
            return self.end(start_s)
        return (round(start_s / self.slide_s) + 1) * self.slide_s

    def is_open(self, start_s: float, watermark_s: float) -> bool:
        """Whether the window can still get events. `watermark_s` is the time of the newest event."""
        if self.lateness_s is None or start_s == LATER:
            return False
        return watermark_s < self.end(start_s) + self.lateness_s


def _local_bounds(zone: str, size_s: int, months: int, t_s: int, shift_s: int = 0) -> tuple[int, int]:
    """The start and end of the window that contains `t_s`. `months`, if not 0, replaces `size_s`.

    `shift_s` moves every boundary to a later wall time.
    """
    offset_s = _offset_s(zone, t_s)
    wall_s = t_s + offset_s - shift_s
    if size_s <= 3600:
        start = t_s - wall_s % size_s
        end = start + size_s
        # If the offset changes within the window, cut the window at that change.
        if _offset_s(zone, start) != offset_s:
            start = _clock_change(zone, start, t_s)
        if _offset_s(zone, end) != offset_s:
            end = _clock_change(zone, t_s, end)
        return start, end
    if months:
        wall = datetime.fromtimestamp(wall_s, UTC)
        index = (wall.year * 12 + wall.month - 1) // months
    else:
        index = (wall_s - _origin_s(size_s)) // size_s
    end = _start(zone, size_s, months, index + 1, shift_s)
    while end <= t_s:  # the clock went back over a boundary
        index += 1
        end = _start(zone, size_s, months, index + 1, shift_s)
    return _start(zone, size_s, months, index, shift_s), end


@lru_cache(maxsize=4096)
def _start(zone: str, size_s: int, months: int, index: int, shift_s: int) -> int:
    """The Unix time at which window number `index` starts."""
    if months:
        year, month = divmod(index * months, 12)
        wall_s = timegm((year, month + 1, 1, 0, 0, 0))
    else:
        wall_s = _origin_s(size_s) + index * size_s
    wall = datetime.fromtimestamp(wall_s + shift_s, UTC).replace(tzinfo=zone_of(zone))
    first_s = int(wall.timestamp())
    second_s = int(wall.replace(fold=1).timestamp())
    if first_s > second_s:  # the two are reversed for a wall time that the clock skips (PEP 495)
        return _clock_change(zone, second_s, first_s)
    return first_s


def _origin_s(size_s: int) -> int:
    # Unix time begins on a Thursday, so windows of whole weeks count from the first Monday.
    return 0 if size_s % _WEEK_S else _FIRST_MONDAY_S


def _clock_change(zone: str, before_s: int, after_s: int) -> int:
    """The first second that has the offset of `after_s`."""
    offset_s = _offset_s(zone, after_s)
    seconds = range(before_s, after_s)
    return before_s + bisect_left(seconds, True, key=lambda t_s: _offset_s(zone, t_s) == offset_s)


def _offset_s(zone: str, t_s: int) -> int:
    offset = datetime.fromtimestamp(t_s, zone_of(zone)).utcoffset()
    assert offset is not None
    return int(offset.total_seconds())
