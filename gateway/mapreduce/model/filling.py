"""Adds rows for windows without readings, and passes all windows through `carrying`.

A *series* is a key without its window. All windows of a series go to one reducer, which sees them in order.
The added rows are therefore part of the result and of its checksum.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, groupby
from math import inf, isfinite, nan
from typing import Any, NamedTuple
from zlib import crc32

from gateway.mapreduce.aggregates.direction import direction_between
from gateway.mapreduce.aggregates.increase import Increase
from gateway.mapreduce.aggregates.time_weighted import Incident, Period, Span, TimeWeighted
from gateway.mapreduce.aggregates.windows import EARLIER, LATER, Windows
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.facts import Tally
from gateway.mapreduce.model.carrying import CarriedColumns, Row, Rows
from gateway.mapreduce.model.grouping import IN_RADIANS, LAST_READINGS
from gateway.mapreduce.model.operators import BadValue, pack_value, unpack_value

METHODS = ("empty", "previous", "last", "linear")
GAP_WINDOWS_MAX = 1_000_000
"""A longer gap usually comes from a wrong time, such as 1970, and would fill the disk."""
_NOTES = (LAST_READINGS, IN_RADIANS)
"""The cells that `Grouping` adds to a row only for this module."""
_NAME_MAX = 100
"""The most characters of a series' name in a report, which must fit in a message."""


class _Window(NamedTuple):
    start: float
    row: Row
    continues: bool
    """Whether the series has records after this window."""
    incidents: tuple[Incident, ...] = ()


class _Edge(NamedTuple):
    """One end of a gap: a window with readings, or a bound of the job."""

    time_s: float
    row: Row | None = None
    in_radians: Sequence[str] = ()
    """The columns of directions that the row has in radians."""


class _Series:
    """Separates the windows of a series from what lies outside the job's bounds.

    A time-weighted job also reads the readings before `since` and after `until`. They reach the reducer
    as a first and a last row, with the starts `EARLIER` and `LATER`.
    """

    def __init__(self, rows: Rows) -> None:
        start, row = first = next(rows)
        self.earlier = row if start == EARLIER else None
        self.has_later = False
        """It is known once `windows` has ended."""
        self._rows = rows if start == EARLIER else chain([first], rows)

    def windows(self) -> Rows:
        for start, row in self._rows:
            if start == LATER:
                self.has_later = True
            else:
                yield start, row


def fill_method(given: str | float) -> str | float:
    """Return one of `METHODS` or a number, which may be given as text. Raises ValueError."""
    if given in METHODS:
        return given
    try:
        number = float(given)
    except ValueError:
        number = nan
    if isinstance(given, bool) or not isfinite(number):
        raise ValueError(f"fill must be {', '.join(METHODS)} or a number, not {given!r}")
    return number


def partition_by_series(key: Any, reduces: int) -> int:
    """Choose the reducer from the key without its last component, which is the window."""
    return crc32(keys.pack(key[:-1])) % reduces


@dataclass(frozen=True)
class Filling:
    """Fills each series from its first to its last window, or from `since_s` to `until_s` if finite.

    Args:
        counts: the columns that are 0 in an added row, whatever the method.
        time_weighted: the columns in which the latest value holds, whatever the method.
        directions: the columns of angles, which `linear` fills along the shorter arc.
    """

    windows: Windows
    method: str | float
    since_s: float = -inf
    until_s: float = inf
    counts: tuple[str, ...] = ()
    time_weighted: tuple[tuple[str, TimeWeighted], ...] = ()
    directions: tuple[str, ...] = ()

    @property
    def reads_counters(self) -> bool:
        return any(isinstance(aggregate, Increase) for _, aggregate in self.time_weighted)

    @property
    def first_needed_s(self) -> float:
        """The time of the earliest reading on which the time-weighted columns depend."""
        if self.reads_counters:  # a counter's first step may begin at any time
            return -inf
        return self.since_s - self.windows.gap_max_s

    @property
    def needed_until_s(self) -> float:
        """The time from which readings do not affect the time-weighted columns."""
        # Later readings end a counter's step or show a stray count, and close windows that wait for records.
        if self.reads_counters or self.windows.lateness_s is not None:
            return inf
        return self.until_s + self.windows.lag_s

    def apply(self, rows: Iterable[Pair], watermark_s: float, tallies: dict[str, Tally]) -> Iterator[Pair]:
        """Yield a reducer's sorted rows and the added ones. Raises BadValue for too long a gap.

        The incidents of the time-weighted columns are added to `tallies`.
        """
        unpacked: Iterator[tuple[Any, Row]] = ((keys.unpack(key), unpack_value(row)) for key, row in rows)
        for key, keyed_rows in groupby(unpacked, _series_of):
            own_rows = ((full_key[-1], row) for full_key, row in keyed_rows)
            if self.time_weighted:
                windows = self._weighted_windows(key, own_rows, watermark_s)
            else:
                windows = self._all_windows(key, _Series(own_rows), watermark_s)
            name = " ".join(map(str, key))[:_NAME_MAX]
            for window in windows:
                for what, time_s, detail in window.incidents:
                    tallies[what] = tallies.get(what, Tally()) + Tally(1, ((float(time_s), name, detail),))
                yield keys.pack((*key, window.start)), pack_value(window.row)

    def _all_windows(self, key: tuple[Any, ...], series: _Series, watermark_s: float) -> Iterator[_Window]:
        """The windows with readings, and those before, between and after them."""
        left = _Edge(self.since_s)
        windows = series.windows()
        following = next(windows, None)
        while following:
            (start, row), following = following, next(windows, None)
            last_readings, in_radians = row.pop(LAST_READINGS, {}), row.pop(IN_RADIANS, ())
            for added in self._gap(key, left, _Edge(start, row, in_radians), watermark_s):
                yield _Window(*added, continues=True)
            yield _Window(start, row, continues=following is not None or series.has_later)
            left = _Edge(start, row | last_readings, in_radians)
        if left.row:
            right = _Edge(self._end_s(left.row))
        elif series.earlier:  # only this row tells which columns there are
            columns = {name: cell for name, cell in series.earlier.items() if name not in _NOTES}
            right = _Edge(self._end_s(columns), columns)
        else:
            return
        for added in self._gap(key, left, right, watermark_s):
            yield _Window(*added, continues=series.has_later)

    def _end_s(self, last_row: Row) -> float:
        """Up to when rows are added after a series' last one. Its last interval may span several windows."""
        if self.until_s < inf or not self.windows.interval_s:
            return self.until_s
        times_s = [Span(*last_row[name]).last_s for name, _ in self.time_weighted if last_row[name]]
        return max(times_s, default=inf) - self.windows.lag_s + self.windows.interval_s

    def _weighted_windows(self, key: tuple[Any, ...], rows: Rows, watermark_s: float) -> Iterator[_Window]:
        """`_all_windows` with the results of the time-weighted columns, until one waits for late records."""
        windows = self.windows
        columns = CarriedColumns(self.time_weighted, windows)
        series = _Series(columns.looking_ahead(rows))
        if series.earlier:  # this sets the values that hold at `since_s`
            columns.advance(
                Period(self.since_s, self.since_s, windows.size_s, ends_data=False), series.earlier
            )
        for start, row, continues, _ in self._all_windows(key, series, watermark_s):
            if windows.is_open(start, watermark_s):
                return
            end_s = windows.end(start)
            period = Period(
                start_s=max(start, self.since_s) + windows.lag_s,
                end_s=min(end_s, self.until_s) + windows.lag_s,
                window_s=end_s - start,
                ends_data=not continues and self.until_s == inf and not windows.interval_s,
                spreads_steps=self.method == "linear",
            )
            results = columns.advance(period, row)
            yield _Window(
                start, results, continues, tuple(columns.incidents(start, period, is_last=not continues))
            )

    def _gap(self, key: tuple[Any, ...], left: _Edge, right: _Edge, watermark_s: float) -> Rows:
        """Yield the added rows between two edges."""
        # Without `since` or `until`, nothing is added before the first row or after the last.
        if not isfinite(right.time_s - left.time_s):
            return
        windows = self.windows
        if left.row is None:
            start = windows.starts(left.time_s + windows.lag_s)[-1]  # the earliest window with `since_s`
        else:
            start = windows.next_start(left.time_s)
        missing = (right.time_s - start) / windows.slide_s
        if missing > GAP_WINDOWS_MAX:
            raise BadValue(
                f"{key} has a gap of {missing:,.0f} windows after t_event {left.time_s:.0f} (at most "
                f"{GAP_WINDOWS_MAX:,} are filled); use longer windows, or set since and until"
            )
        method = self.method if right.time_s - start <= windows.gap_max_s else "empty"
        unfilled: Row = dict.fromkeys(self.counts, 0) | {name: None for name, _ in self.time_weighted}
        while start < right.time_s and not windows.is_open(start, watermark_s):
            share = 0.0
            if left.row and right.row:
                share = (start - left.time_s) / (right.time_s - left.time_s)
            row = _filled(method, left.row, right.row, share) | unfilled
            for name in self.directions:
                if method == "linear" and row[name] is not None:
                    row[name] = _filled_direction(name, left, right, share)
            yield start, row
            start = windows.next_start(start)


def _series_of(keyed_row: tuple[Any, Row]) -> Any:
    key, _ = keyed_row
    return key[:-1]


def _filled_direction(name: str, left: _Edge, right: _Edge, share: float) -> float | None:
    """Interpolate a column of directions. None if a row is missing, or the rows have different units."""
    in_radians = name in left.in_radians
    if not left.row or not right.row or in_radians != (name in right.in_radians):
        return None
    return direction_between(left.row[name], right.row[name], share, in_radians=in_radians)


def _filled(method: str | float, left: Any, right: Any, share: float) -> Any:
    """The value at `share` of the way from `left` to `right`, either of which may be None."""
    if isinstance(left, dict) or isinstance(right, dict):
        left = left if isinstance(left, dict) else {}
        right = right if isinstance(right, dict) else {}
        return {name: _filled(method, left.get(name), right.get(name), share) for name in left | right}
    if method in ("previous", "last"):
        return left
    numeric = [type(side) in (int, float) for side in (left, right)]
    if method == "linear" and all(numeric):
        if isfinite(right - left):
            return left + (right - left) * share
        return left * (1 - share) + right * share  # This rounds more often, but does not overflow.
    fills_with_number = not isinstance(method, str)
    if fills_with_number and any(numeric):
        return method
    return None
