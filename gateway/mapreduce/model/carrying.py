"""Computes the time-weighted columns of one series, whose values hold from one window into the next.

A reducer's row has only a summary of its window's readings in such a column. `CarriedColumns` is shown the
windows in order, and replaces each summary by the result.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import tee
from operator import itemgetter
from typing import Any

from gateway.mapreduce.aggregates.increase import Increase
from gateway.mapreduce.aggregates.time_weighted import Coverage, Incident, Period, TimeWeighted, carrier_of
from gateway.mapreduce.aggregates.windows import Windows

Row = dict[str, Any]
Rows = Iterator[tuple[float, Row]]
"""The rows of a series, each with the start of its window."""


class CarriedColumns:
    """The state of each time-weighted column after the windows so far."""

    def __init__(self, columns: Sequence[tuple[str, TimeWeighted]], windows: Windows) -> None:
        self._carriers = {name: carrier_of(aggregate, windows.gap_max_s) for name, aggregate in columns}
        self._coverages = [name for name, aggregate in columns if isinstance(aggregate, Coverage)]
        self._counters = [name for name, aggregate in columns if isinstance(aggregate, Increase)]
        others = len(columns) - len(self._counters) - len(self._coverages)
        self._has_only_counters = bool(self._counters) and not others
        self._holds_last_value = not (self._has_only_counters or windows.interval_s)

    def looking_ahead(self, rows: Rows) -> Rows:
        """Pass on the rows. A counter also reads them in advance, because a step may end in a later one."""
        for name in self._counters:
            rows, ahead = tee(rows)
            self._carriers[name].look_ahead(map(itemgetter(name), (row for _, row in ahead)))
        return rows

    def advance(self, period: Period, row: Row) -> Row:
        """Take the next window's row, and return it with the results."""
        carriers = self._carriers
        results = {name: carrier.advance(period, row[name]) for name, carrier in carriers.items()}
        if self._has_only_counters:  # a count does not hold as other values do
            counted_share = max(carriers[name].coverage for name in self._counters)
            results |= {name: min(carriers[name].coverage, counted_share) for name in self._coverages}
        return row | results

    def incidents(self, start: float, period: Period, *, is_last: bool) -> Iterator[Incident]:
        """What the user should know about the window of the latest `advance`."""
        carriers = self._carriers.values()
        for carrier in carriers:
            yield from carrier.incidents
        coverage = min(carrier.coverage for carrier in carriers)
        if coverage < 1:
            yield Incident("partial", start, f"{int(100 * coverage)} %")
        elif is_last and self._holds_last_value:
            last_s = min(carrier.last_s for carrier in carriers)
            if period.end_s - last_s > period.window_s / 2:
                yield Incident("partial", start, "last value held")
