"""Makes a map task's report of the units that it has read. `inputs.units` decides what follows from it."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

import msgspec
import numpy as np

from gateway.mapreduce.aggregates import (
    Count,
    First,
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
    takes_numbers,
)
from gateway.mapreduce.aggregates.direction import MeanOfRadians
from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.compute.key_watch import KeyWatch, Purpose, column_units
from gateway.mapreduce.compute.profiling import series_of
from gateway.mapreduce.compute.radians import marked_readings, marked_rows
from gateway.mapreduce.compute.restart import RestartWithJob
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.records import AnyRecord, Record
from gateway.mapreduce.inputs.payload_units import stated_unit
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.inputs.units import (
    Conversion,
    Conversions,
    Separation,
    Targets,
    UnitReport,
    Watch,
    units_question,
)
from gateway.mapreduce.jobs import is_ready_made
from gateway.mapreduce.loading.job_text import has_attribute, may_read_other_cells
from gateway.mapreduce.loading.usage import named_by, wanted_of
from gateway.mapreduce.model.directions import expects_radians, for_radians, is_direction, names_radians
from gateway.mapreduce.model.getters import Export, may_read_payloads
from gateway.mapreduce.model.grouping import Column, Field, Grouping
from gateway.mapreduce.model.job import Job, JobSource, unit_rule
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.operators import Collector, Functions
from gateway.mapreduce.model.query import ATTRIBUTES, TIMED, VALUE
from gateway.meaning import names_a_unit
from gateway.tables.checking.units import heading_unit, units_as_read
from gateway.tables.layout import Layout

_REPORT_BYTES_MAX = 768 * 1024
"""The size limit for the names of kinds and units, so that the report fits in a value of the store."""
_UNIT_LENGTH_MAX = 20
KEEP_THE_UNIT = (
    First,
    Increase,
    Last,
    Max,
    Mean,
    MeanDirection,
    MeanOfRadians,
    Min,
    Quantile,
    Sum,
    TimeWeightedMean,
)


class UnitWatch:
    """Notes the units of the values that a job uses."""

    def __init__(self, source: JobSource, job: Job, targets: Targets = ()) -> None:
        self._job = job
        self._wanted = wanted_of(source, job)
        self._keeps_units = "keep" in (job.units, unit_rule(source.parameters))
        self._may_read_fields = isinstance(job.does, Export) or may_read_other_cells(source, job)
        self._grouping = grouping = job.operator if isinstance(job.operator, Grouping) else None
        self._names_values = "value" in self._wanted.attributes
        self._mentions_value = has_attribute(source, "value") or "value" in named_by(job).attributes
        self._has_code = may_read_payloads(job.does)
        join = job.mapper
        if isinstance(join, NearestJoin) and not self._wanted.has_code:
            getters = (join.left.value, join.right.value)
            self._has_code = not all(getter is VALUE or isinstance(getter, Field) for getter in getters)
        self._is_needed = (
            grouping is None or self._names_values or any(map(_may_use_values, grouping.columns))
        )
        self._view = StoredView(self._wanted)
        self._readings = defaultdict[str, Counter[str]](Counter)
        self._field_units = defaultdict[str, set[str]](set)
        """The units of the fields that the job aggregates."""
        self._column_units = defaultdict[str, set[str]](set)
        """By kind, the units of the columns that the job names."""
        self._name = source.name
        self._watches = {kind: target for kind, target in targets if isinstance(target, Watch)}
        self._purpose = self._watch_purpose(source)
        self._keys = KeyWatch(job, list(self._watches), self._purpose)
        self.watches_keys = bool(self._watches)
        """Whether a `KeyWatch` is active. Every record must then go through `collector`."""

    @property
    def needs_single_records(self) -> bool:
        """Whether each record must be seen by itself, because its own unit matters."""
        return self.watches_keys or expects_radians(self._job)

    def marked(self, records: Iterator[AnyRecord], layout: Layout | None = None) -> Iterator[AnyRecord]:
        """Tell each record what its aggregate must know of its unit. Stored readings have no `layout`."""
        if not expects_radians(self._job):
            return records
        if layout is None:
            return marked_readings(records)
        return marked_rows(records, layout, self._wanted.aggregated)

    def collector(self, collector: Collector) -> Collector:
        if self.watches_keys:
            return self._keys.watching(collector)
        return collector

    def begin_file(self, file: FileSplit) -> None:
        self._keys.begin_file(file.layout, self._wanted.columns)

    def watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        """Yield the records, and note the unit of each one afterwards if the job has decoded its payload."""
        # Both attributes are cached on first use, so `__dict__` shows whether they have been read.
        cached_attribute = "fields" if self._may_read_fields else "value"
        for record in records:
            yield record
            if self._is_needed and isinstance(record, Record) and cached_attribute in record.__dict__:
                self._add_record(record)

    def add(self, batch: Batch, unit: str) -> None:
        """Add stored readings that have one unit, and no fields beside their value."""
        if not self._is_needed:
            return
        series, codes = series_of(batch)
        for (_, kind), readings in zip(series, np.bincount(codes), strict=True):
            self._readings[kind][unit[:_UNIT_LENGTH_MAX]] += int(readings)

    def report(self, files: Sequence[FileSplit], converted: Conversions = ()) -> UnitReport | None:
        """The report about the records so far, and the tables among `files`. Raises JobFailed."""
        if not self._is_needed:
            return None
        tables = defaultdict[str, set[str]](set)
        for file in files:
            if file.layout and not file.layout.has_payloads:
                self._add_table(file.layout, tables)
        value_units = [(kind, unit) for kind, units in self._readings.items() for unit in units]
        for kind, unit in value_units:
            for name in self._view.operands(kind):
                self._field_units[name].add(unit)
        value_units += [(kind, unit) for kind, units in tables.items() for unit in sorted(units)]
        for kind, units in self._column_units.items():
            tables[kind] |= units
        self._check_degrees(value_units)
        if not value_units and not tables and not self._field_units:
            return None
        imported: tuple[str, ...] = ()
        if self._job.units != "keep":
            imported = tuple(filter(self._job.imported.is_converted, self._readings))
        is_converted = bool(imported) or any(
            file.layout.units or file.layout.column_units for file in files if file.layout
        )
        is_query = isinstance(self._job.does, Export)  # it sets `keep` for its own purposes
        uses = self._keys.report()
        for kind, by_unit in uses.items():
            if by_unit and self._purpose == "user code":
                raise units_question(self._name, kind, self._watches[kind].units)
        return UnitReport(
            payloads=self._bounded_readings(),
            tables={kind: tuple(sorted(units)) for kind, units in tables.items()},
            columns=dict(self._result_units(value_units)),
            integrals=self._integral_units(value_units),
            converted=converted,
            separates=self._separation(),
            converts=self._conversion(),
            uses=uses,
            imported=imported,
            converts_despite_keep=self._keeps_units and is_converted and not is_query,
        )

    def _check_degrees(self, value_units: list[tuple[str, str]]) -> None:
        """Check that `MeanDirection` has got no radians.

        A ready-made job has only assumed degrees, so its task restarts with a variant that accepts radians.
        Any other job fails with JobFailed.
        """
        for column in self._grouping.columns if self._grouping else ():
            if not isinstance(column.aggregate, MeanDirection) or isinstance(column.aggregate, MeanOfRadians):
                continue
            named_units = value_units if column.value is VALUE else []
            if isinstance(column.value, Field):
                named_units = [
                    (column.value.name, unit) for unit in sorted(self._field_units[column.value.name])
                ]
            if column.assumes_degrees and any(names_radians(unit) for _, unit in named_units):
                raise RestartWithJob(for_radians(self._job))
            for name, unit in named_units:
                if names_radians(unit) or (is_direction(name) and names_radians(name)):
                    raise JobFailed(
                        f"{name} is in radians, but a mean direction needs degrees; in a job file, use "
                        ".value(lambda record: math.degrees(record.value)).aggregate(mean=MeanDirection())"
                    )

    def _add_record(self, record: Record) -> None:
        unit = stated_unit(record)
        if unit is None:
            return
        self._readings[record.kind][unit[:_UNIT_LENGTH_MAX]] += 1
        if self.watches_keys and record.added_fields:
            self._keys.add(record)  # it may reach the collector only as a cell of an imported row

    def _add_table(self, layout: Layout, tables: dict[str, set[str]]) -> None:
        """Record the units of what the job reads from a table. `tables` collects them by kind."""
        is_converted = bool(layout.units) or layout.unit >= 0
        for field in (*layout.fields, *layout.named):
            if field.name in self._wanted.aggregated:
                field_unit = "" if is_converted else heading_unit(layout, field)
                self._field_units[field.name].add(field_unit)
        for _, kind, unit in column_units(layout, self._wanted.columns):
            self._column_units[kind].add(unit)
        if self._may_read_values(layout):
            self._add_value_units(layout, tables)

    def _may_read_values(self, layout: Layout) -> bool:
        if self._wanted.has_code and self._wanted.rows:  # a row's value is only its first number
            return self._mentions_value
        if self._names_values or (self._has_code and not self._wanted.columns):
            return True
        return layout.value is not None and layout.value.name in self._wanted.columns

    def _add_value_units(self, layout: Layout, tables: dict[str, set[str]]) -> None:
        selection = self._job.source
        series = list(units_as_read(layout))
        if self._job.mapper is not None:  # it skips the kinds that it has not declared
            named = [(device, kind, unit) for device, kind, unit in series if kind in self._job.kinds]
            series = named or series
        for device, kind, unit in series:
            if _is_selected(device, selection.device) and _is_selected(kind, selection.kind):
                kind = kind or selection.kind
                tables[kind].add(unit)

    def _bounded_readings(self) -> dict[str, dict[str, int]]:
        """Return the counts by kind and unit, within the size limit. Raises JobFailed.

        If they are too large, the kinds without a unit are left out, because those need no conversion.
        """
        readings = {kind: dict(units) for kind, units in self._readings.items()}
        if len(msgspec.msgpack.encode(readings)) > _REPORT_BYTES_MAX:
            readings = {kind: units for kind, units in readings.items() if any(units)}
        if len(msgspec.msgpack.encode(readings)) > _REPORT_BYTES_MAX:
            raise JobFailed("a task has too many different kinds and units to compare; select fewer kinds")
        return readings

    def _integral_units(self, value_units: list[tuple[str, str]]) -> dict[str, str]:
        columns = self._grouping.columns if self._grouping else ()
        integrals = [column.aggregate for column in columns if type(column.aggregate) is Integral]
        if len(integrals) != 1:
            return {}
        return {unit: integrals[0].unit_of(unit or "(unit of the values)") for _, unit in value_units}

    def _result_units(self, value_units: list[tuple[str, str]]) -> Iterator[tuple[str, str]]:
        """The units of the result's columns, given the kinds and units of the values."""
        join = self._job.mapper
        if isinstance(join, NearestJoin):
            for side in (join.left, join.right):
                units = {unit for kind, unit in value_units if _is_selected(kind, side.selection.kind)}
                if units and side.value is VALUE:
                    yield side.name, _only(units)
        if not self._grouping:
            return
        for column in self._grouping.columns:
            units = set()
            if column.value in (VALUE, TIMED):
                units = {unit for _, unit in value_units}
            elif isinstance(column.value, Field):
                units = self._field_units[column.value.name]
            if not units:
                continue
            unit = _only(units)
            if isinstance(column.aggregate, TimeOn):
                yield column.name, column.aggregate.unit_of(unit)
            elif isinstance(column.aggregate, Integral):
                integral_unit = column.aggregate.unit_of(unit) if unit else ""
                yield column.name, integral_unit
            elif type(column.aggregate) in KEEP_THE_UNIT:
                yield column.name, unit

    def _conversion(self) -> Conversion:
        if self._keeps_units:
            return "never"
        if self._job.units == "convert":
            return "stated" if self._has_code else "always"
        if self._has_code or any(map(names_a_unit, self._wanted.columns)):
            return "if-alike"
        return "always"

    def _watch_purpose(self, source: JobSource) -> Purpose:
        if self._conversion() != "if-alike":
            return "clashes"
        if not self._has_code:
            return "units in keys"
        # No ready-made job converts units itself. But a coordinator of 0.11.0, whose watches name no
        # units, would leave them unconverted without a trial of the code.
        if is_ready_made(source) and all(watch.units for watch in self._watches.values()):
            return "units in keys"
        return "user code"

    def _separation(self) -> Separation:
        operator = self._job.does
        if self._keeps_units or isinstance(self._job.mapper, NearestJoin):
            return "units"
        if isinstance(operator, Grouping):
            value_columns = [column for column in operator.columns if _may_use_values(column)]
            if not any(takes_numbers(column.aggregate) for column in value_columns):
                return "units"
            if ATTRIBUTES["device"] in operator.key_parts:
                return "devices"
        elif not isinstance(operator, Functions):  # SQL's export; the query is checked instead
            return "units"
        if self._wanted.has_code or "device" in self._wanted.attributes or self._wanted.columns:
            return "unknown"
        return "nothing"


def _may_use_values(column: Column) -> bool:
    if type(column.aggregate) is Count:
        return False
    return column.value is VALUE or column.value not in ATTRIBUTES.values()


def _is_selected(name: str, pattern: str) -> bool:
    """Whether `pattern` selects a name. The empty name stands for all names, and always matches."""
    return name in ("", pattern) or fnmatchcase(name, pattern)


def _only(units: set[str]) -> str:
    """The only unit of the set, or an empty string if it has several."""
    if len(units) != 1:
        return ""
    return min(units)[:_UNIT_LENGTH_MAX]
