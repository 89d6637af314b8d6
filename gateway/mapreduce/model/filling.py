"""Adds rows for windows without readings, and carries time-weighted values from window to window.

A *series* is a key without its window. All windows of a series go to one reducer, which sees them in order.
The added rows are therefore part of the result and of its checksum.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, groupby, pairwise, tee
from math import inf, isfinite, nan
from operator import itemgetter
from typing import Any, NamedTuple
from zlib import crc32

from gateway.mapreduce.aggregates.direction import direction_between
from gateway.mapreduce.aggregates.increase import Increase
from gateway.mapreduce.aggregates.time_weighted import (
    Coverage,
    Incident,
    Period,
    Span,
    TimeWeighted,
    carrier_of,
)
from gateway.mapreduce.aggregates.windows import EARLIER, LATER, Windows
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.facts import Tally
from gateway.mapreduce.model.grouping import IN_RADIANS, LAST_READINGS
from gateway.mapreduce.model.operators import BadValue, pack_value, unpack_value

METHODS = ("empty", "previous", "last", "linear")
GAP_WINDOWS_MAX = 1_000_000
"""A longer gap usually comes from a wrong time, such as 1970, and would fill the disk."""
_NAME_MAX = 100
"""The most characters of a series' name in a report, which must fit in a message."""

Row = dict[str, Any]


class _Window(NamedTuple):
    start: float
    row: Row
    continues: bool
    """Whether the series has records after this window."""
    incidents: tuple[Incident, ...] = ()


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

    def apply(
        self, rows: Iterable[Pair], watermark_s: float, tallies: dict[str, Tally] | None = None
    ) -> Iterator[Pair]:
        """Yield a reducer's sorted rows and the added ones. Raises BadValue for too long a gap.

        The incidents of the time-weighted columns are added to `tallies`.
        """
        if tallies is None:
            tallies = {}
        unpacked: Iterator[tuple[Any, Row]] = ((keys.unpack(key), unpack_value(row)) for key, row in rows)
        for series, keyed_rows in groupby(unpacked, _series_of):
            windows = self._all_windows(series, keyed_rows, watermark_s)
            if self.time_weighted:
                windows = self._weighted(windows, watermark_s)
            name = " ".join(map(str, series))[:_NAME_MAX]
            for window in windows:
                for what, time_s, detail in window.incidents:
                    tallies[what] = tallies.get(what, Tally()) + Tally(1, ((float(time_s), name, detail),))
                yield keys.pack((*series, window.start)), pack_value(window.row)

    def _all_windows(
        self, series: tuple[Any, ...], keyed_rows: Iterable[tuple[Any, Row]], watermark_s: float
    ) -> Iterator[_Window]:
        before: tuple[float, Row | None] = (self.since_s, None)
        rows = ((key[-1], row) for key, row in keyed_rows)
        end: tuple[float, Row] = (LATER, {})
        for (start, row), (next_start, next_row) in pairwise(chain(rows, [end])):
            # The rows at `EARLIER` and `LATER` hold readings from outside the bounds. They are not windows.
            if start == LATER:
                yield _Window(start, row, continues=False)
                return
            last_readings = row.pop(LAST_READINGS, {})
            units = {IN_RADIANS: row.pop(IN_RADIANS)} if IN_RADIANS in row else {}
            if start != EARLIER:
                for added in self._gap(series, before, (start, row | units), watermark_s):
                    yield _Window(*added, continues=True)
                before = start, row | last_readings | units
            end_s = self._end_s(row)
            continues = bool(next_row)
            yield _Window(start, row, continues)
            if next_start == LATER:
                # If all readings are earlier than `since_s`, only their row tells which columns there are.
                template = row if start == EARLIER else None
                for added in self._gap(series, before, (end_s, template), watermark_s):
                    yield _Window(*added, continues=continues)

    def _end_s(self, last_row: Row) -> float:
        """Up to when rows are added after a series' last one. Its last interval may span several windows."""
        if self.until_s < inf or not self.windows.interval_s:
            return self.until_s
        times_s = [Span(*last_row[name]).last_s for name, _ in self.time_weighted if last_row[name]]
        return max(times_s, default=inf) - self.windows.lag_s + self.windows.interval_s

    def _weighted(self, windows: Iterable[_Window], watermark_s: float) -> Iterator[_Window]:
        """Replace the summaries in the rows of one series by their results."""
        carriers = {
            name: carrier_of(aggregate, self.windows.gap_max_s) for name, aggregate in self.time_weighted
        }
        lag_s = self.windows.lag_s
        if self.reads_counters:
            for name, carrier in carriers.items():
                windows, ahead = tee(windows)
                carrier.look_ahead(map(itemgetter(name), (window.row for window in ahead)))
                del ahead  # a copy that nobody reads would keep all rows in memory
        coverages = [name for name, aggregate in self.time_weighted if isinstance(aggregate, Coverage)]
        counters = [name for name, aggregate in self.time_weighted if isinstance(aggregate, Increase)]
        has_only_counters = bool(counters) and len(counters) + len(coverages) == len(carriers)
        for start, row, continues, _ in windows:
            if start == LATER or self.windows.is_open(start, watermark_s):
                return
            if start == EARLIER:
                period = Period(self.since_s, self.since_s, self.windows.size_s, ends_data=False)
            else:
                end_s = self.windows.end(start)
                period = Period(
                    start_s=max(start, self.since_s) + lag_s,
                    end_s=min(end_s, self.until_s) + lag_s,
                    window_s=end_s - start,
                    ends_data=not continues and self.until_s == inf and not self.windows.interval_s,
                    spreads_steps=self.method == "linear",
                )
            results = {name: carrier.advance(period, row[name]) for name, carrier in carriers.items()}
            if start == EARLIER:
                continue
            if has_only_counters:  # a count does not hold as other values do
                counted_share = max(carriers[name].coverage for name in counters)
                results |= {name: min(carriers[name].coverage, counted_share) for name in coverages}
            incidents = [incident for carrier in carriers.values() for incident in carrier.incidents]
            coverage = min(carrier.coverage for carrier in carriers.values())
            if coverage < 1:
                incidents.append(Incident("partial", start, f"{int(100 * coverage)} %"))
            elif not (continues or has_only_counters or self.windows.interval_s):
                last_s = min(carrier.last_s for carrier in carriers.values())
                if period.end_s - last_s > period.window_s / 2:
                    incidents.append(Incident("partial", start, "last value held"))
            yield _Window(start, row | results, continues, tuple(incidents))

    def _gap(
        self,
        series: tuple[Any, ...],
        before: tuple[float, Row | None],
        after: tuple[float, Row | None],
        watermark_s: float,
    ) -> Iterator[tuple[float, Row]]:
        """Yield the added rows between two (time, row) pairs. At a bound, the row may be None."""
        left_s, left = before
        right_s, right = after
        # Without `since` or `until`, nothing is added before the first row or after the last.
        if not isfinite(right_s - left_s):
            return
        windows = self.windows
        if left is None:
            start = windows.starts(left_s + windows.lag_s)[-1]  # the earliest window that contains `since_s`
        else:
            start = windows.next_start(left_s)
        missing = (right_s - start) / windows.slide_s
        if missing > GAP_WINDOWS_MAX:
            raise BadValue(
                f"{series} has a gap of {missing:,.0f} windows after t_event {left_s:.0f} (at most "
                f"{GAP_WINDOWS_MAX:,} are filled); use longer windows, or set since and until"
            )
        method = self.method if right_s - start <= windows.gap_max_s else "empty"
        unfilled: Row = dict.fromkeys(self.counts, 0) | {name: None for name, _ in self.time_weighted}
        while start < right_s and not windows.is_open(start, watermark_s):
            share = 0.0
            if left and right:
                share = (start - left_s) / (right_s - left_s)
            row = _filled(method, left, right, share) | unfilled
            row.pop(IN_RADIANS, None)
            for name in self.directions:
                if method == "linear" and left and right and row[name] is not None:
                    row[name] = _filled_direction(name, left, right, share)
            yield start, row
            start = windows.next_start(start)


def _series_of(keyed_row: tuple[Any, Row]) -> Any:
    key, _ = keyed_row
    return key[:-1]


def _filled_direction(name: str, left: Row, right: Row, share: float) -> float | None:
    """Interpolate a column of directions. None if the rows have different units."""
    in_radians = name in left.get(IN_RADIANS, ())
    if in_radians != (name in right.get(IN_RADIANS, ())):
        return None
    return direction_between(left[name], right[name], share, in_radians=in_radians)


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
