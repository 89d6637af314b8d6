"""A declarative builder for jobs.

    job = Observations("temperature").key("device").window("1h").aggregate(mean=Mean(), p95=Quantile(0.95))

`aggregate`, `join` and `map` return a `Job`. The other methods return a new query.
"""

from __future__ import annotations

import csv
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from math import inf
from operator import attrgetter
from typing import Any

from msgspec import structs

from gateway.mapreduce.aggregates import (
    Aggregate,
    Count,
    Distinct,
    First,
    Gaps,
    Last,
    Max,
    Mean,
    Min,
    Quantile,
    Sum,
    Variance,
)
from gateway.mapreduce.aggregates.gaps import SharedGaps
from gateway.mapreduce.aggregates.windows import Windows, duration_s
from gateway.mapreduce.model.bounds import parse_time
from gateway.mapreduce.model.counters import MISUSE, count
from gateway.mapreduce.model.filling import Filling, fill_method, partition_by_series
from gateway.mapreduce.model.inputs import Selection
from gateway.mapreduce.model.job import REDUCES, Job
from gateway.mapreduce.model.joining import DIRECTIONS, NearestJoin, Side
from gateway.mapreduce.model.operators import Column, Combiner, Field, Grouping, Mapper, Reducer, key_getter
from underlay.data.tables.options import TableOptions

Getter = Callable[[Any], Any]


class Observations:
    """A query over observations. Invalid arguments raise ValueError or TypeError immediately.

    Args:
        kind, device: glob patterns.
        since, until: bounds on `t_event`, as Unix seconds or ISO 8601. A time without an offset is in
            the zone of the windows, by default UTC.
        table: how to read input files, such as which column is which.
    """

    def __init__(
        self,
        kind: str = "*",
        device: str = "*",
        *,
        since: float | str | None = None,
        until: float | str | None = None,
        table: TableOptions | None = None,
    ) -> None:
        self._table = table or TableOptions()
        self.selection = select(kind, device, since, until)
        self._span = since, until
        self._keys: tuple[tuple[str, Getter], ...] = ()
        self._where: Getter | None = None
        self._value: Getter = VALUE
        self._windows: Windows | None = None
        self._filling: Filling | None = None
        self._in_zone: Callable[[Job, str], Job] | None = None

    def key(self, *parts: str | Getter, **named: str | Getter) -> Observations:
        """Group by attribute names, field names, a table's headings, or functions of a record."""
        unnamed = [(part if isinstance(part, str) else part.__name__, part) for part in parts]
        found = [(name, _getter(part)) for name, part in (*unnamed, *named.items())]
        return self._with(_keys=(*self._keys, *found))

    def where(self, test: Callable[[Any], bool]) -> Observations:
        """Keep only records that pass `test` and all earlier filters."""
        before = self._where
        both = test if before is None else lambda record: before(record) and test(record)
        return self._with(_where=both)

    def value(self, value: str | Getter) -> Observations:
        """Choose the attribute, field or function to aggregate. The default is `record.value`."""
        return self._with(_value=_getter(value))

    def window(
        self,
        size: str | float,
        slide: str | float | None = None,
        *,
        lateness: str | float | None = None,
        timezone: str = "",
        fill: str | float | None = None,
        gap_max: str | float | None = None,
        offset: str | float = 0,
    ) -> Observations:
        """Also group by windows of `t_event`.

        Args:
            size: the length, such as `"15min"`, `"1h"`, `"1d"`, `"1w"`, `"1mo"`, `"1y"` or seconds.
            slide: the interval between window starts. The default is `size`.
            lateness: emit a window only if the latest event is this far past its end. `"0s"` requires any
                event after its end. By default, every window is emitted.
            timezone: follow the clock of this zone, such as `"Europe/Berlin"`, instead of UTC.
            fill: give windows without readings a row: `"empty"`, `"previous"`, `"linear"` or a number.
            gap_max: the windows of a longer gap stay empty.
            offset: start the windows this much later. With `"12h"`, days run from noon to noon.
        """
        windows = Windows.of(size, slide, lateness, timezone, offset)
        selection = select(self.selection.kind, self.selection.device, *self._span, timezone)
        filling = None
        if fill is not None:
            gap_max_s = inf if gap_max is None else duration_s(gap_max)
            filling = Filling(windows, fill_method(fill), gap_max_s, selection.since_s, selection.until_s)
        elif gap_max is not None:
            raise TypeError('gap_max needs fill, such as fill="linear"')
        can_move = not timezone and windows.slide_s == windows.size_s and windows.size_s.is_integer()
        in_zone = partial(_in_zone, self._span) if can_move else None
        return self._with(selection=selection, _windows=windows, _filling=filling, _in_zone=in_zone)

    def aggregate(self, *, reduces: int = REDUCES, **columns: Any) -> Job:
        """Build a job with one row per key. Each column is an aggregate or a (value, aggregate) pair."""
        if not columns:
            raise TypeError("aggregate() needs at least one column, such as mean=Mean()")
        getters = [getter for _, getter in self._keys]
        names = tuple(name for name, _ in self._keys)
        made = [self._column(*each) for each in columns.items()]
        types = {column.name: _TYPES.get(type(column.aggregate), "") for column in made}
        counts = tuple(column.name for column in made if isinstance(column.aggregate, Count | Distinct))
        of_sequence = [
            isinstance(each.aggregate, Gaps | SharedGaps) and each.value is SEQUENCE for each in made
        ]
        by_kind = self.selection.kind != "*" or self._where or set(getters) - {ATTRIBUTES["device"]}
        return Job(
            operator=Grouping(getters, made, self._where, self._windows),
            source=self.selection,
            key_names=names if self._windows is None else (*names, "window"),
            window_s=0.0 if self._windows is None else self._windows.size_s,
            reduces=reduces,
            timezone="" if self._windows is None else self._windows.zone,
            column_types=types,
            table=self._table,
            filling=replace(self._filling, counts=counts) if self._filling else None,
            partition=partition_by_series if self._filling else None,
            needs_sequence=any(of_sequence),
            counts_rows=all(of_sequence) and any(of_sequence) and not by_kind,
            in_zone=self._in_zone,
        )

    def join(
        self,
        other: Observations,
        *,
        direction: str = "nearest",
        within: str | float | None = None,
        names: tuple[str, str] | None = None,
        **options: Any,
    ) -> Job:
        """Build a job that pairs each record with the record of `other` that is nearest in time.

        Records match only if their keys are equal. `other` uses this query's key unless it has its own. A row
        has the key, `time`, both values, and `offset_s`, by which the match is later.

        Args:
            direction: `"nearest"`, `"backward"` (at or before the record) or `"forward"` (at or after it).
            within: the largest distance in time. Without a match, the row's last two cells are empty.
            names: the two value columns. The default is the two kinds, or else `left` and `right`.
            options: passed to `Job`.
        """
        if direction not in DIRECTIONS:
            raise ValueError(f"direction must be one of {', '.join(DIRECTIONS)}, not {direction!r}")
        if self._windows or other._windows:
            raise TypeError("join() cannot be combined with window()")
        if len(other._keys) not in (0, len(self._keys)):
            raise TypeError("the keys of both sides of a join must have the same number of parts")
        key_names = tuple(name for name, _ in self._keys)
        taken = {*key_names, "time", "offset_s", ""}
        left, right = names or (self.selection.kind.strip("*"), other.selection.kind.strip("*"))
        if len({left, right} - taken) < 2:
            if names:
                raise ValueError(f"the names {names} must differ from each other and from the other columns")
            left, right = "left", "right"
        join = NearestJoin(
            self._side(left),
            other._with(_keys=other._keys or self._keys)._side(right),
            direction,
            inf if within is None else duration_s(within),
        )
        types = {"time": "TIMESTAMP", left: "DOUBLE", right: "DOUBLE", "offset_s": "DOUBLE"}
        options.setdefault("table", other._table.updated(self._table))
        return Job(join, join.reducer, key_names=key_names, column_types=types, **options)

    def map(self, mapper: Mapper, reducer: Reducer, combiner: Combiner | None = None, **options: Any) -> Job:
        """Build a job with a custom mapper and reducer. `options` are passed to `Job`.

        The selection and `where` apply. `key`, `window` and `value` do not, and give a warning.
        """
        options.setdefault("table", self._table)
        where, ignores = self._where, bool(self._keys or self._windows) or self._value is not VALUE
        if where is None and not ignores:
            return Job(mapper, reducer, combiner, source=self.selection, **options)

        def of_some(record: Any) -> Any:
            if ignores:
                count(f"{MISUSE}.map() ignores .key(), .window() and .value(); the mapper must do that")
            return mapper(record) if where is None or where(record) else None

        return Job(of_some, reducer, combiner, source=self.selection, **options)

    def _side(self, name: str) -> Side:
        selected, where = self.selection.takes(), self._where
        takes = selected if where is None else lambda record: selected(record) and where(record)
        return Side(
            name, self.selection, takes, key_getter([getter for _, getter in self._keys]), self._value
        )

    def _column(self, name: str, given: Any) -> Column:
        value = ONE if isinstance(given, Count) else self._value
        if isinstance(given, tuple) and len(given) == 2:
            value, given = _getter(given[0]), given[1]
        if isinstance(given, type) or not isinstance(given, Aggregate):
            raise TypeError(f"{name} must be an aggregate such as Mean(), not {given!r}")
        if name in dict(self._keys) or name == "window":
            raise TypeError(f"the column name {name!r} is reserved for the key; choose another")
        if isinstance(given, First | Last):
            value = TIMED if value is VALUE else _timed(value)
        if type(given) is Gaps and value is SEQUENCE:
            given = SharedGaps(given)
        return Column(name, given, value)

    def _with(self, **changes: Any) -> Observations:
        changed = object.__new__(Observations)
        changed.__dict__.update(self.__dict__ | changes)
        return changed


def select(
    kind: str, device: str, since: float | str | None, until: float | str | None, timezone: str = ""
) -> Selection:
    """Build a selection from times as users write them. Raises ValueError."""
    return Selection(kind, device, parse_time(since, -inf, timezone), parse_time(until, inf, timezone))


def column_list(names: str) -> list[str]:
    """Split a job's parameter into headings. One that contains a comma is quoted, as in CSV.

    >>> column_list('Common name, "Temp, °C"')
    ['Common name', 'Temp, °C']
    """
    return [name.strip() for name in next(csv.reader([str(names)], skipinitialspace=True)) if name.strip()]


def series(query: Observations, by: str, value: str) -> Observations:
    """Apply the parameters `by` and `value` of a ready-made job. Kinds always stay apart."""
    return query.key(*dict.fromkeys([*column_list(by), "kind"])).value(value or "value")


def _in_zone(span: tuple[float | str | None, float | str | None], job: Job, zone: str) -> Job:
    """The job as if `window` had been given the zone. `span` has its bounds as they were written."""
    old, source = job.operator, job.source
    if not isinstance(old, Grouping) or not old.windows:
        return job
    if source == select(source.kind, source.device, *span):
        source = select(source.kind, source.device, *span, zone)
    windows = structs.replace(old.windows, zone=zone)
    filling = job.filling and replace(
        job.filling, windows=windows, since_s=source.since_s, until_s=source.until_s
    )
    operator = Grouping(old.key_parts, old.columns, old.where, windows)
    return replace(job, operator=operator, source=source, timezone=zone, filling=filling)


def _getter(part: str | Getter) -> Getter:
    if not isinstance(part, str):
        if not callable(part):
            raise TypeError(f"{part!r} is neither the name of a field nor a function")
        return part
    return ATTRIBUTES.get(part) or Field(part)


def _timed(getter: Getter) -> Getter:
    """Pair a value with its `t_event` for `First` and `Last`, unless the job supplies such pairs itself."""

    def pair(record: Any) -> Any:
        value = getter(record)
        paired = isinstance(value, tuple | list) and len(value) == 2
        return value if value is None or paired else (record.t_event, value)

    return pair


def _one(_: Any) -> int:
    """Make `Count` count every record, including those without a value."""
    return 1


def reading(record: Any) -> Any:
    """Make `Count` skip missing values, but count records that have no fields, such as photographs."""
    return record.value if record.fields else 1


def has_reading(record: Any) -> bool:
    """A filter that leaves out empty values. Unlike other functions, it does not slow a job down."""
    return reading(record) is not None


# The vectorized path recognizes these getters by identity.
ATTRIBUTES: dict[str, Getter] = {
    name: attrgetter(name)
    for name in ("device", "kind", "sequence", "t_event", "t_gen", "value", "text", "file", "offset")
}
SEQUENCE = ATTRIBUTES["sequence"]
VALUE = ATTRIBUTES["value"]
ONE: Getter = _one
TIMED = _timed(VALUE)

_TYPES: dict[type, str] = {
    **dict.fromkeys((Count, Distinct), "BIGINT"),
    **dict.fromkeys((Sum, Mean, Variance, Min, Max, Quantile, First, Last), "DOUBLE"),
}
