"""A declarative builder for jobs.

    job = Observations("temperature").key("device").window("1h").aggregate(mean=Mean(), p95=Quantile(0.95))

`aggregate`, `join` and `map` return a `Job`. The other methods return a new query.
"""

from __future__ import annotations

import csv
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from operator import attrgetter
from typing import Any

from msgspec import structs

from gateway.mapreduce.aggregates import (
    Aggregate,
    Count,
    Coverage,
    Distinct,
    First,
    Gaps,
    Increase,
    Integral,
    Last,
    Max,
    Mean,
    MeanDirection,
    Min,
    Quantile,
    Sum,
    TimeOn,
    TimeWeightedMean,
    Variance,
)
from gateway.mapreduce.aggregates.direction import MeanOfRadians
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted
from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.data.arrival_order import ordered_s
from gateway.mapreduce.data.counters import report_misuse
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.model.directions import is_direction, names_radians
from gateway.mapreduce.model.filling import Filling, fill_method, partition_by_series
from gateway.mapreduce.model.grouping import Column, Field, Grouping, key_getter
from gateway.mapreduce.model.job import REDUCES, Job, stated_selection, with_bounds, with_windows
from gateway.mapreduce.model.joining import DIRECTIONS, NearestJoin, Side
from gateway.mapreduce.model.operators import Combiner, Mapper, Reducer
from gateway.meaning import STATES
from gateway.observations.readings import value_candidates
from gateway.tables.options import TableOptions
from gateway.times import parse_bound
from underlay.durations import duration_s

Getter = Callable[[Any], Any]


class Observations:
    """A query over observations. Invalid arguments raise ValueError or TypeError immediately.

    Args:
        kind, device: glob patterns.
        since, until: bounds on `t_event`, as Unix seconds or ISO 8601. A time without an offset is in
            the zone of the windows.
        table: how to read input files, such as which column is which.
        units, records, kinds, columns: what the job's functions read, as in `Job`.
    """

    def __init__(
        self,
        kind: str = "*",
        device: str = "*",
        *,
        since: float | str | None = None,
        until: float | str | None = None,
        table: TableOptions | None = None,
        units: str = "",
        records: str = "",
        kinds: Sequence[str] = (),
        columns: Sequence[str] = (),
    ) -> None:
        self._declared: dict[str, Any] = {
            "units": units,
            "records": records,
            "kinds": kinds,
            "columns": columns,
        }
        self._table = table or TableOptions()
        self.selection = select(kind, device, since, until)
        self._span = since, until
        self._keys: tuple[tuple[str, Getter], ...] = ()
        self._where: Getter | None = None
        self._value: Getter = VALUE
        self._windows: Windows | None = None
        self._fill: str | float | None = None
        self._in_zone: Callable[[Job, str], Job] | None = partial(_in_zone, self._span)
        self._quantity: str | None = None
        """The kind or column that the user of a ready-made job has selected."""

    def key(self, *parts: str | Getter, **named: str | Getter) -> Observations:
        """Group by attribute names, field names, a table's headings, or functions of a record."""
        unnamed = [(_key_name(part), part) for part in parts]
        getters = [(name, _getter(part)) for name, part in (*unnamed, *named.items())]
        return self._with(_keys=(*self._keys, *getters))

    def where(self, test: Callable[[Any], bool]) -> Observations:
        """Keep only records that pass `test` and all earlier filters."""
        earlier_test = self._where
        if earlier_test is None:
            return self._with(_where=test)
        return self._with(_where=lambda record: earlier_test(record) and test(record))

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
        interval_start: str | float | None = None,
        interval_end: str | float | None = None,
    ) -> Observations:
        """Also group by windows of `t_event`.

        Args:
            size: the length, such as `"15min"`, `"1h"`, `"1d"`, `"1w"`, `"1mo"`, `"1y"` or seconds.
                With `""`, there are no windows.
            slide: the interval between window starts. The default is `size`.
            lateness: emit a window only if the latest event is this far past its end. `"0s"` requires any
                event after its end. By default, every window is emitted.
            timezone: follow the clock of this zone, such as `"Europe/Berlin"`. The default is the zone that
                all times of the input files have, or else UTC.
            fill: give windows without readings a row: `"empty"`, the `"previous"` row, the `"last"` reading,
                `"linear"` or a number.
            gap_max: the windows of a longer gap stay empty. A time-weighted value holds at most this long.
            offset: start the windows this much later. With `"12h"`, days run from noon to noon.
            interval_start, interval_end: each time is the start, or the end, of an interval of this length.
                A reading counts where its interval starts. A time-weighted value holds for that interval.
        """
        selection = select(self.selection.kind, self.selection.device, *self._span, timezone)
        in_zone = None if timezone else self._in_zone
        if size == "":
            if (
                slide
                or lateness
                or gap_max
                or interval_start
                or interval_end
                or fill
                or offset not in (0, "0h")
            ):
                raise ValueError("fill, offset and similar options need a window, such as window=1d")
            return self._with(selection=selection, _in_zone=in_zone)
        windows = Windows.of(size, slide, lateness, timezone, offset)
        if fill is not None:
            fill = fill_method(fill)
        if gap_max is not None:
            windows = structs.replace(windows, gap_max_s=duration_s(gap_max))
        interval = interval_start if interval_end is None else interval_end
        if interval is not None:
            if sum(option is not None for option in (gap_max, interval_start, interval_end)) > 1:
                raise ValueError("set only one of gap_max, interval_start and interval_end")
            length_s = duration_s(interval)
            if not 0 < length_s < inf:
                raise ValueError(f"an interval must be a positive duration such as 30min, not {interval!r}")
            lag_s = 0 if interval_end is None else length_s
            windows = structs.replace(
                windows, gap_max_s=length_s, interval_s=length_s, lag_s=lag_s, interval_source="job"
            )
        return self._with(selection=selection, _windows=windows, _fill=fill, _in_zone=in_zone)

    def aggregate(self, *, reduces: int = REDUCES, **columns: Any) -> Job:
        """Build a job with one row per key. Each column is an aggregate or a (value, aggregate) pair."""
        if not columns:
            raise TypeError("aggregate() needs at least one column, such as mean=Mean()")
        getters = [getter for _, getter in self._keys]
        names = tuple(name for name, _ in self._keys)
        result_columns = [self._column(name, definition) for name, definition in columns.items()]
        types = {column.name: _TYPES.get(type(column.aggregate), "") for column in result_columns}
        windows = self._windows
        is_weighted = any(isinstance(column.aggregate, TimeWeighted) for column in result_columns)
        if windows and windows.interval_s and not is_weighted:  # the interval only decides the window
            windows = structs.replace(windows, gap_max_s=inf, interval_s=0)
        grouping = Grouping(getters, result_columns, self._where, windows)
        filling = self._filling(grouping)
        # A job that only finds gaps in each device's sequence numbers reads a row as one record.
        finds_gaps = [
            isinstance(column.aggregate, Gaps | SharedGaps) and column.value is SEQUENCE
            for column in result_columns
        ]
        keys_besides_device = set(getters) - {ATTRIBUTES["device"]}
        may_use_kinds = self.selection.kind != "*" or self._where or keys_besides_device
        job = Job(
            operator=grouping,
            source=self.selection,
            key_names=names if self._windows is None else (*names, "window"),
            window_s=0.0 if self._windows is None else self._windows.size_s,
            reduces=reduces,
            timezone="" if self._windows is None else self._windows.zone,
            column_types=types,
            table=self._table,
            filling=filling,
            partition=partition_by_series if filling else None,
            needs_sequence=any(finds_gaps),
            counts_rows=all(finds_gaps) and not may_use_kinds,
            in_zone=self._in_zone,
            **self._declared,
        )
        return with_bounds(job, self.selection)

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
        if left == right or left in taken or right in taken:
            if names:
                raise ValueError(f"the names {names} must differ from each other and from the other columns")
            left, right = "left", "right"
        keyed_other = other._with(_keys=other._keys or self._keys)
        join = NearestJoin(
            left=self._side(left),
            right=keyed_other._side(right),
            direction=direction,
            within_s=inf if within is None else duration_s(within),
        )
        types = {"time": "TIMESTAMP", left: "DOUBLE", right: "DOUBLE", "offset_s": "DOUBLE"}
        options.setdefault("table", other._table.updated(self._table))
        for name, own in self._declared.items():
            others = other._declared[name]
            options.setdefault(name, [*own, *others] if isinstance(own, list | tuple) else own or others)
        options.setdefault("in_zone", partial(_join_in_zone, self, keyed_other))
        return Job(join, join.reducer, key_names=key_names, column_types=types, **options)

    def map(self, mapper: Mapper, reducer: Reducer, combiner: Combiner | None = None, **options: Any) -> Job:
        """Build a job with a custom mapper and reducer. `options` are passed to `Job`.

        The selection and `where` apply. `key`, `window` and `value` do not, and give a warning.
        """
        options = {"table": self._table, "in_zone": self._in_zone, **self._declared, **options}
        where = self._where
        has_ignored_steps = bool(self._keys or self._windows) or self._value is not VALUE
        if where is None and not has_ignored_steps:
            return Job(mapper, reducer, combiner, source=self.selection, **options)

        def filtered_mapper(record: Any) -> Any:
            if has_ignored_steps:
                report_misuse(".map() ignores .key(), .window() and .value(); the mapper must do that")
            if where is None or where(record):
                return mapper(record)
            return None

        return Job(filtered_mapper, reducer, combiner, source=self.selection, **options)

    def _side(self, name: str, zone: str = "") -> Side:
        selection = self.selection
        if zone and self._in_zone:
            selection = select(selection.kind, selection.device, *self._span, zone)
        selected = selection.takes()
        where = self._where
        key = key_getter([getter for _, getter in self._keys])
        if where is None:
            return Side(name, selection, selected, key, self._value)
        return Side(name, selection, lambda record: selected(record) and where(record), key, self._value)

    def _column(self, name: str, definition: Any) -> Column:
        value = ONE if isinstance(definition, Count) else self._value
        if isinstance(definition, tuple) and len(definition) == 2:
            value_source, definition = definition
            value = _getter(value_source)
        if isinstance(definition, type) or not isinstance(definition, Aggregate):
            raise TypeError(f"{name} must be an aggregate such as Mean(), not {definition!r}")
        if name in dict(self._keys) or name == "window":
            raise TypeError(f"the column name {name!r} is reserved for the key; choose another")
        quantity = self._quantity or ""
        if type(definition) is Mean and is_direction(quantity):
            return Column(
                name,
                MeanOfRadians() if names_radians(quantity) else MeanDirection(),
                value,
                carries_last=self._fill == "last",
                assumes_degrees=True,
                marks_radians=self._fill == "linear",
                in_radians=names_radians(quantity),
            )
        skips_directions = self._quantity is not None and isinstance(
            definition, Mean | TimeWeightedMean | Quantile
        )
        if isinstance(definition, TimeWeighted):
            self._check_time_weighted(name)
            return Column(name, definition, value, takes_times=True, skips_directions=skips_directions)
        carries_last = self._fill == "last" and not isinstance(definition, Count | Distinct | Last)
        if carries_last and not isinstance(definition, Mean | MeanDirection | Min | Max | First | Quantile):
            raise TypeError(f'fill="last" cannot fill {name}, which is not a reading; use "previous" or 0')
        if isinstance(definition, First | Last):
            if carries_last:
                return Column(name, definition, value, takes_times=True, carries_last=True)
            value = TIMED if value is VALUE else _timed(value)
        if type(definition) is Gaps and value is SEQUENCE:
            definition = SharedGaps(definition)
        return Column(name, definition, value, carries_last=carries_last, skips_directions=skips_directions)

    def _check_time_weighted(self, name: str) -> None:
        """Raise TypeError if the grouping does not suit a time-weighted aggregate.

        Each key must be one series. Otherwise a reading of one sensor would end the value of another.
        """
        if self._windows is None or self._windows.slide_s != self._windows.size_s:
            raise TypeError(f'{name} is weighted by time, so it needs windows without a slide: .window("1d")')
        if not self._windows.gap_max_s > 0:
            raise ValueError(f"{name} is weighted by time, so gap_max must be above 0")
        getters = [getter for _, getter in self._keys]
        for part, pattern in (("device", self.selection.device), ("kind", self.selection.kind)):
            if ATTRIBUTES[part] not in getters and any(sign in pattern for sign in "*?["):
                raise TypeError(f"{name} is weighted by time, so group by {part!r} or select one {part}")

    def _filling(self, grouping: Grouping) -> Filling | None:
        windows = grouping.windows
        if windows is None:
            return None
        if windows.interval_s and Increase in map(type, grouping.time_weighted.values()):
            raise TypeError("a counter is read at an instant, so its increase takes no interval")
        if self._fill is None and not grouping.time_weighted:
            if windows.gap_max_s < inf:
                raise TypeError('gap_max needs fill, such as fill="linear"')
            return None
        counts = [
            column.name for column in grouping.columns if isinstance(column.aggregate, Count | Distinct)
        ]
        return Filling(
            windows,
            method="empty" if self._fill is None else self._fill,
            counts=tuple(counts),
            time_weighted=tuple(grouping.time_weighted.items()),
            directions=tuple(
                column.name for column in grouping.columns if isinstance(column.aggregate, MeanDirection)
            ),
        )

    def _with(self, **changes: Any) -> Observations:
        changed = object.__new__(Observations)
        changed.__dict__.update(self.__dict__ | changes)
        return changed


def select(
    kind: str, device: str, since: float | str | None, until: float | str | None, timezone: str = ""
) -> Selection:
    """Build a selection from times as users write them. Raises ValueError."""
    return Selection(
        kind, device, parse_bound("since", since, timezone), parse_bound("until", until, timezone)
    )


def column_list(names: str) -> list[str]:
    """Split a job's parameter into headings. One that contains a comma is quoted, as in CSV.

    >>> column_list('Common name, "Temp, °C"')
    ['Common name', 'Temp, °C']
    """
    cells = next(csv.reader([str(names)], skipinitialspace=True))
    return [cell.strip() for cell in cells if cell.strip()]


def series(query: Observations, by: str, value: str) -> Observations:
    """Apply the parameters `by` and `value` of a ready-made job. Kinds always stay apart."""
    distinct_keys = dict.fromkeys([*column_list(by), "kind"])
    return query.key(*distinct_keys).value(value or "value")._with(_quantity=value or query.selection.kind)


def _in_zone(span: tuple[float | str | None, float | str | None], job: Job, zone: str) -> Job:
    """The job as if `window` had been given the zone. `span` has its bounds as they were written."""
    source = stated_selection(job)
    # If the bounds are still those that were written, read them again in the new zone.
    if source == select(source.kind, source.device, *span):
        source = select(source.kind, source.device, *span, zone)
    windows = job.operator.windows if isinstance(job.operator, Grouping) else None
    if not windows:
        return with_bounds(job, source)
    if windows.slide_s != windows.size_s or not windows.size_s.is_integer():  # these cannot have a zone
        return with_windows(job, windows, source)
    return with_windows(replace(job, timezone=zone), structs.replace(windows, zone=zone), source)


def _join_in_zone(left: Observations, right: Observations, job: Job, zone: str) -> Job:
    """The join with the bounds of both sides read in the zone."""
    join = job.mapper
    if not isinstance(join, NearestJoin):
        return job
    join = replace(join, left=left._side(join.left.name, zone), right=right._side(join.right.name, zone))
    return replace(job, mapper=join)


def _key_name(part: str | Getter) -> str:
    return part if isinstance(part, str) else part.__name__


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
        is_pair = isinstance(value, tuple | list) and len(value) == 2
        if value is None or is_pair:
            return value
        return ordered_s(record), value

    return pair


def _one(_: Any) -> int:
    """Make `Count` count every record, including those without a value."""
    return 1


def reading(record: Any) -> Any:
    """Make `Count` skip missing values, but count records that need none, such as photographs."""
    if not record.fields or value_candidates(record.payload):
        return 1
    return record.value


def has_reading(record: Any) -> bool:
    """A filter that leaves out empty values. Unlike other functions, it does not slow a job down."""
    return reading(record) is not None


def event(record: Any) -> Any:
    """Like `reading`, but `Count` also skips 0 and states such as `off`: nothing happened then."""
    value = reading(record)
    return None if is_off(value) else value


def is_event(record: Any) -> bool:
    """The filter for `event`. Like `has_reading`, it does not slow a job down."""
    return event(record) is not None


def is_off(value: object) -> bool:
    if isinstance(value, str):
        return STATES.get(value.casefold()) == 0
    return value == 0


# The vectorized path recognizes these getters by identity.
ATTRIBUTES: dict[str, Getter] = {
    name: attrgetter(name)
    for name in ("device", "kind", "sequence", "t_event", "t_gen", "value", "text", "file", "offset")
}
SEQUENCE = ATTRIBUTES["sequence"]
VALUE = ATTRIBUTES["value"]
ONE: Getter = _one
TIMED = _timed(VALUE)
FILTERED: dict[Getter, Getter] = {has_reading: reading, is_event: event}
"""The built-in filters. Each keeps the records for which its getter gives a value."""

_TYPES: dict[type, str] = {
    **dict.fromkeys((Count, Distinct), "BIGINT"),
    **dict.fromkeys((Sum, Mean, Variance, Min, Max, Quantile, First, Last), "DOUBLE"),
    **dict.fromkeys((TimeWeightedMean, Integral, TimeOn, Increase, Coverage, MeanDirection), "DOUBLE"),
}
