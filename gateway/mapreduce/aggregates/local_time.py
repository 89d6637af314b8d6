"""The bounds of windows that follow the clock and the calendar of a time zone.

A window of up to an hour never spans a clock change, so a repeated hour gives two windows. A longer window
starts when the clock first reaches its boundary, so a day has 23 to 25 hours. Weeks start on Monday.

All times are whole Unix seconds. A *wall time* is a Unix time plus the zone's offset.
"""

from __future__ import annotations

from bisect import bisect_left
from calendar import timegm
from datetime import UTC, datetime
from functools import lru_cache

from gateway.times import zone_of

WEEK_S = 7 * 86_400
_FIRST_MONDAY_S = 4 * 86_400


def bounds(zone: str, size_s: int, months: int, t_s: int, shift_s: int = 0) -> tuple[int, int]:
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
    return 0 if size_s % WEEK_S else _FIRST_MONDAY_S


def _clock_change(zone: str, before_s: int, after_s: int) -> int:
    """The first second that has the offset of `after_s`."""
    offset_s = _offset_s(zone, after_s)
    seconds = range(before_s, after_s)
    return before_s + bisect_left(seconds, True, key=lambda t_s: _offset_s(zone, t_s) == offset_s)


def _offset_s(zone: str, t_s: int) -> int:
    offset = datetime.fromtimestamp(t_s, zone_of(zone)).utcoffset()
    assert offset is not None
    return int(offset.total_seconds())
