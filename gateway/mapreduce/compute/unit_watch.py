"""Makes a map task's report of the units that it has read. `model.units` decides what follows from it."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

import msgspec
import numpy as np

from gateway.mapreduce.aggregates import (
    Count,
    First,
    Integral,
    Last,
    Max,
    Mean,
    Min,
    Quantile,
    Sum,
    TimeWeightedMean,
    takes_numbers,
)
from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.compute.key_watch import KeyWatch
from gateway.mapreduce.compute.profiling import series_of
from gateway.mapreduce.model.errors import JobFailed
from gateway.mapreduce.model.inputs import FileSplit
from gateway.mapreduce.model.job import KEEP_UNITS_PARAMETER, Job, JobSource, wanted_of
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.operators import Collector, Column, Field, Functions, Grouping
from gateway.mapreduce.model.payload_units import stated_unit, unit_in_name
from gateway.mapreduce.model.query import ATTRIBUTES, TIMED, VALUE
from gateway.mapreduce.model.records import AnyRecord, Record
from gateway.mapreduce.model.stored_view import StoredView
from gateway.mapreduce.model.units import Separation, Targets, UnitReport
from gateway.mapreduce.model.usage import DeclaresUsage, find_usage
from underlay.data.meaning import base_unit, names_a_unit, unit_name
from underlay.data.tables.layout import Layout
from underlay.data.tables.units import units_as_read

_REPORT_BYTES_MAX = 768 * 1024
"""For the names of kinds and units, so that the report fits in a value of the store."""
_UNIT_LENGTH_MAX = 20
_MIXED_KINDS_MAX = 32
KEEP_THE_UNIT = (First, Last, Max, Mean, Min, Quantile, Sum, TimeWeightedMean)


class UnitWatch:
    """Notes the units of the values that a job uses."""

    def __init__(self, source: JobSource, job: Job) -> None:
        self._job = job
        self._wanted = wanted_of(source, job)
        usage = find_usage(job.does, source.text)
        self._reads_units = (
            KEEP_UNITS_PARAMETER in source.parameters
            or any(map(names_a_unit, (*self._wanted.columns, *self._wanted.words)))
            or ("fields" in usage.attributes and any(map(unit_in_name, sorted(usage.strings))))
        )
        self._reads_fields = "fields" in usage.attributes
        self._reads_device = "device" in usage.attributes | usage.declared
        self._grouping = grouping = job.operator if isinstance(job.operator, Grouping) else None
        self._names_values = "value" in self._wanted.attributes
        self._key_fields: list[Field] = []
        self._is_needed = True
        if grouping is not None:
            self._key_fields = [part for part in grouping.key_parts if isinstance(part, Field)]
            self._is_needed = self._names_values or any(map(_may_use_values, grouping.columns))
        self._readings = defaultdict[str, Counter[str]](Counter)
        self._first_units: dict[tuple[str, ...], str] = {}
        """By kind, device and the fields by which the job groups."""
        self._mixed_series: dict[str, str] = {}
        self._field_units = defaultdict[str, set[str]](set)
        """The units of the fields that the job aggregates."""
        self._keys: KeyWatch | None = None

    def collector(self) -> Collector:
        """The job's collector. If only a mapper's keys can show that it mixes units, they are watched."""
        operator = self._job.does
        if not isinstance(operator, Functions) or isinstance(operator.mapper, NearestJoin):
            return operator.collector()
        if not self._names_values or self._separation() == "nothing":
            return operator.collector()
        self._keys = KeyWatch(operator.mapper)
        return Functions(self._keys.map, operator.reducer, operator.combiner).collector()

    def begin_file(self, file: FileSplit) -> None:
        if self._keys:
            self._keys.begin_file(file.layout)

    def watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        """Yield records with payloads. Each is looked at after the job, and only if that has decoded it."""
        decoded = "fields" if self._reads_fields else "value"
        for record in records:
            yield record
            if self._is_needed and isinstance(record, Record) and decoded in record.__dict__:
                self._add_record(record)

    def add(self, batch: Batch, unit: str) -> None:
        """Add stored readings that have one unit, and no fields beside their value."""
        if not self._is_needed:
            return
        series, codes = series_of(batch)
        for (device, kind), readings in zip(series, np.bincount(codes), strict=True):
            self._readings[kind][unit[:_UNIT_LENGTH_MAX]] += int(readings)
            self._compare((kind, device, *["None"] * len(self._key_fields)), unit)

    def end_piece(self, following: Iterable[Record]) -> None:
        """Look at the first record of a slot's next piece: a series may change its unit at the cut."""
        for record in following:
            self._compare(self._series_of(record), stated_unit(record) or "")

    def report(self, files: Sequence[FileSplit], converted: Targets = ()) -> UnitReport | None:
        """The report about the records so far, and the tables among `files`. Raises JobFailed."""
        if not self._is_needed:
            return None
        tables = defaultdict[str, set[str]](set)
        for file in files:
            if file.layout and not file.layout.has_payloads:
                self._add_table(file.layout, tables)
        value_units = [(kind, unit) for kind, units in self._readings.items() for unit in units]
        view = StoredView(self._wanted)
        for kind, unit in value_units:
            for name in view.operands(kind):
                self._field_units[name].add(unit)
        value_units += [(kind, unit) for kind, units in tables.items() for unit in sorted(units)]
        if not value_units and not self._field_units:
            return None
        return UnitReport(
            payloads=self._bounded_readings(),
            tables={kind: tuple(sorted(units)) for kind, units in tables.items()},
            columns=dict(self._result_units(value_units)),
            converted=converted,
            mixed_series=dict(list(self._mixed_series.items())[:_MIXED_KINDS_MAX]),
            separates=self._separation(),
            reads_units=self._reads_units,
            keys=self._keys.samples() if self._keys else {},
        )

    def _add_record(self, record: Record) -> None:
        unit = stated_unit(record)
        if unit is None:
            return
        self._readings[record.kind][unit[:_UNIT_LENGTH_MAX]] += 1
        if unit:
            self._compare(self._series_of(record), unit)

    def _series_of(self, record: Record) -> tuple[str, ...]:
        return (record.kind, record.device, *[repr(field(record)) for field in self._key_fields])

    def _compare(self, series: tuple[str, ...], unit: str) -> None:
        if not unit:
            return
        first = self._first_units.setdefault(series, unit)
        if first != unit and base_unit(first) != base_unit(unit):
            self._mixed_series.setdefault(series[0], series[1])

    def _add_table(self, layout: Layout, tables: dict[str, set[str]]) -> None:
        selection = self._job.source
        for field in (*layout.fields, *layout.named):
            if field.name in self._wanted.aggregated:
                is_converted = bool(layout.units) or layout.unit >= 0
                self._field_units[field.name].add("" if is_converted else unit_name(field.unit))
        if not self._names_values:
            return
        found = list(units_as_read(layout))
        if self._job.mapper is not None and "kind" in self._wanted.attributes:  # it may skip other kinds
            found = [entry for entry in found if entry[1] in self._wanted.strings] or found
        for device, kind, unit in found:
            if _is_selected(device, selection.device) and _is_selected(kind, selection.kind):
                tables[kind or selection.kind].add(unit)

    def _bounded_readings(self) -> dict[str, dict[str, int]]:
        """Of too many kinds, those without any unit are left out. They need no conversion."""
        readings = {kind: dict(units) for kind, units in self._readings.items()}
        if len(msgspec.msgpack.encode(readings)) > _REPORT_BYTES_MAX:
            readings = {kind: units for kind, units in readings.items() if any(units)}
        if len(msgspec.msgpack.encode(readings)) > _REPORT_BYTES_MAX:
            raise JobFailed("a task has too many different kinds and units to compare; select fewer kinds")
        return readings

    def _result_units(self, value_units: list[tuple[str, str]]) -> Iterator[tuple[str, str]]:
        """The units of the result's columns, given the kinds and units of the values."""
        join = self._job.mapper
        for side in (join.left, join.right) if isinstance(join, NearestJoin) else ():
            units = {unit for kind, unit in value_units if _is_selected(kind, side.selection.kind)}
            if units and side.value is VALUE:
                yield side.name, _only(units)
        for column in self._grouping.columns if self._grouping else ():
            units = set()
            if column.value in (VALUE, TIMED):
                units = {unit for _, unit in value_units}
            elif isinstance(column.value, Field):
                units = self._field_units[column.value.name]
            if not units:
                continue
            unit = _only(units)
            if isinstance(column.aggregate, Integral):
                yield column.name, column.aggregate.unit_of(unit) if unit else ""
            elif type(column.aggregate) in KEEP_THE_UNIT:
                yield column.name, unit

    def _separation(self) -> Separation:
        """A job fails only if it certainly computes across units. In doubt, it gets a warning."""
        wanted, grouping = self._wanted, self._grouping
        if isinstance(self._job.does, DeclaresUsage):  # SQL's export; the query is checked instead
            return "units"
        if any(map(names_a_unit, (*wanted.columns, *wanted.words))):
            return "units"
        if grouping is None:
            if wanted.columns or not self._names_values or isinstance(self._job.mapper, NearestJoin):
                return "units"
            return "series" if self._reads_device else "nothing"
        if not any(takes_numbers(column.aggregate) for column in filter(_may_use_values, grouping.columns)):
            return "units"
        if self._reads_device or self._key_fields or self._reads_fields:
            return "series"
        return "nothing"


def _may_use_values(column: Column) -> bool:
    if type(column.aggregate) is Count:
        return False
    return column.value is VALUE or column.value not in ATTRIBUTES.values()


def _is_selected(name: str, pattern: str) -> bool:
    """The empty name stands for all."""
    return name in ("", pattern) or fnmatchcase(name, pattern)


def _only(units: set[str]) -> str:
    return min(units)[:_UNIT_LENGTH_MAX] if len(units) == 1 else ""
