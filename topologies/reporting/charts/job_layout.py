"""Decides what the plot of a job's result shows: which columns, over which axis, in which panels.

A result is any table, so the roles of its columns are inferred. Take the columns `kind, device, window, n,
mean`, of which the first three are keys. `window` is the time axis. `mean` is drawn, because a mean or median
is preferred, and a count is the last choice. Each `kind` gets a panel, because kinds differ in their units,
and so does each column that the user asks for. `device` is left to name the lines.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import tzinfo
from itertools import product, takewhile
from math import isfinite
from re import match
from typing import Any

from gateway.mapreduce.output.results import Table
from gateway.times import parse_iso
from underlay.errors import InputError, suggestion

_RANKS = {
    "mean": 0,
    "p50": 1,
    "median": 1,
    "mean_s": 1,
    "numbers.missing": 1,
    "n": 3,
    "count": 3,
    "rows": 3,
    "t_event": 4,
}
"""The column with the lowest rank is drawn."""
_DEFAULT_RANK = 2
TRUE = "true_"
"""Starts the name of a column that `--truth` adds."""
RUN = "run"
"""The first column of `--truth` over a comparison."""

Row = Sequence[Any]


class Layout:
    """The roles of a table's columns, which are given by position.

    Raises InputError if a column in `asked` has no numbers.

    Attributes:
        time: the time axis, or None for bars.
        labels: the columns that tell the rows of one time apart.
        varying: those of `labels` that name a line or bar, because they differ within a panel.
        truths: for each column, the one with its true values. Empty without `with_truth`.
        drawn: the columns to plot. Empty if the table has no numbers.
        rows: by subject, which is a run and a kind of data, or "" if all share their panels.
        runs, kinds: the run and the kind of each subject, or "".
        panels: the subject and the column of each.
    """

    def __init__(
        self, table: Table, window_s: float, zone: tzinfo, asked: Sequence[str], *, with_truth: bool = False
    ) -> None:
        self.table = table
        self.window_s = window_s
        self.zone = zone
        self.time = table.keys - 1 if window_s else _time_column(table, zone)
        self.labels = _label_columns(table, self.time)
        self.truths: dict[int, int] = {}
        if with_truth:  # After the keys, each column is followed by its true values.
            self.truths = {column: column + 1 for column in range(table.keys, len(table.columns), 2)}
        self.drawn = _drawn(table, asked, [*self.labels, *self.truths.values()])
        kind_column = self._kind_column()
        run_column = 0 if with_truth and table.columns[:1] == (RUN,) else None
        panel_columns = [column for column in (run_column, kind_column) if column is not None]
        self.runs: dict[str, str] = {}
        self.kinds: dict[str, str] = {}
        self.varying = [
            column for column in self.labels if column not in panel_columns and _varies(table, column)
        ]
        self.rows: dict[str, list[Row]] = {}
        for row in table.rows:
            subject = ": ".join(str(row[column]) for column in panel_columns)
            self.runs[subject] = "" if run_column is None else str(row[run_column])
            self.kinds[subject] = "" if kind_column is None else str(row[kind_column])
            self.rows.setdefault(subject, []).append(row)
        self.panels = [
            (kind, column)
            for kind, column in product(self.rows, self.drawn)
            if _has_numbers(self.rows[kind], column)
            or _has_numbers(self.rows[kind], self.truths.get(column, column))
        ]

    @property
    def title(self) -> str:
        """A title such as `mean by kind, device, window`."""
        names = self.table.columns
        values = ", ".join(names[column] for column in self.drawn)
        keys = ", ".join(names[column] for column in (*self.labels, self.time) if column is not None)
        return f"{values} by {keys}" if keys else values

    @property
    def has_counts(self) -> bool:
        """Whether the result has only counts and sums, so that a key's windows add up to a total."""
        key_columns = (*self.labels, self.time)
        value_names = [name for column, name in enumerate(self.table.columns) if column not in key_columns]
        return all(name in ("n", "rows", "count", "sum") for name in value_names)

    def _kind_column(self) -> int | None:
        if self.time is None and len(self.labels) == 1 and len(self.table.rows) > 1:
            return None  # the bars compare the kinds
        for column in self.labels:
            if self.table.columns[column] == "kind":
                return column
        return None


def time_s(cell: Any, zone: tzinfo) -> float:
    if is_number(cell):
        return float(cell)
    return parse_iso(str(cell), zone).timestamp()


def is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and isfinite(value)


def _varies(table: Table, column: int) -> bool:
    return len({str(row[column]) for row in table.rows}) > 1


def _has_numbers(rows: Sequence[Row], column: int) -> bool:
    return any(is_number(row[column]) for row in rows)


def _drawn(table: Table, asked: Sequence[str], labels: Sequence[int]) -> list[int]:
    """Choose the columns to plot."""
    numeric = {
        name: column
        for column, name in enumerate(table.columns)
        if column >= table.keys and column not in labels and _has_numbers(table.rows, column)
    }
    if not numeric:
        return []
    if not asked:
        preferred_name = min(numeric, key=lambda name: _RANKS.get(name, _DEFAULT_RANK))
        return [numeric[preferred_name]]
    for name in asked:
        if name not in numeric:
            hint = suggestion(name, numeric)
            raise InputError(f"the result has no column of numbers {name!r}", key="--plot-column", hint=hint)
    return [numeric[name] for name in asked]


def _time_column(table: Table, zone: tzinfo) -> int | None:
    """Find the column of times. Columns outside the key are tried only if some rows have equal keys."""
    candidates: list[int] = list(reversed(range(table.keys)))
    distinct_keys = {str(row[: table.keys]) for row in table.rows}
    if len(distinct_keys) < len(table.rows):
        candidates += range(table.keys, len(table.columns))
    for column in candidates:
        cells = [row[column] for row in table.rows if row[column] is not None]
        if table.columns[column] == "t_event" or all(match(r"\d{4}-\d\d-\d\d", str(cell)) for cell in cells):
            with suppress(ValueError):
                # A time axis needs at least two different times.
                if len({time_s(cell, zone) for cell in cells}) > 1:
                    return column
    return None


def _label_columns(table: Table, time: int | None) -> list[int]:
    """The columns that name a line or bar. A result of SQL has no key, so its leading text is used."""
    if table.keys:
        return [column for column in range(table.keys) if column != time]
    others = [column for column in range(len(table.columns)) if column != time]
    text_columns = [column for column in others if _has_text(table.rows, column)]
    if text_columns:
        leading_text_columns = list(takewhile(lambda column: column in text_columns, others))
        return leading_text_columns or text_columns
    # Without text or a time axis, the first column names the bars if another is left to draw.
    if time is None and len(others) > 1 and len(table.rows) > 1:
        return [others[0]]
    return []


def _has_text(rows: Sequence[Row], column: int) -> bool:
    return any(isinstance(row[column], str | bool) for row in rows)
