"""Lets a job refer to imported data by the original column headings. `tables.views` does that for files.

An import turns the column `Water Temp, °C` into the kind `water_temp`, or into a field of an event under its
whole heading. A job may call either `Water Temp`. The catalogue says which kind a heading has become.
Imports by 0.3.0 are not in it, so their kinds are derived from the heading, as that release did.

`Wanted` lists the kinds and columns that the job names. A *remainder* is a record with the cells of an
imported row that its readings do not hold (`gateway.storage.import_records.tables`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Any, BinaryIO, NamedTuple

from edge.observation import Observation
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.declarations import check_skipped
from gateway.mapreduce.inputs.payload_units import Converter
from gateway.mapreduce.inputs.split_file import observations_in
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedKind, ImportedNames
from gateway.meaning import convert, key_of, plain_names, unit_name
from gateway.observations.formats.reading import CELSIUS_DIGITS, Reading, kind_name, stored_pattern
from gateway.observations.readings import GAP_PAYLOAD, is_event
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.tables.columns.headings import heading_of, kind_and_unit, plain_kind
from gateway.tables.columns.views import Wanted, columns_called, needs_rows
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import number_of, value_parser

_parse_number = value_parser(Layout(wide=True), Field("value", 0))
"""Parses an event's text field as a value. Events store cells such as `045` and `NA` as text."""


def stored_kind(pattern: str) -> str:
    """The kind under which an import stores a heading. A name without a space is already a kind.

    >>> stored_kind("Water Temp, °C"), stored_kind("T")
    ('water_temp', 'T')
    """
    is_heading = " " in pattern and not _is_converted(pattern)
    if not is_heading:
        return pattern
    return stored_pattern(plain_kind(pattern), kind_name)


def _is_converted(heading: str) -> bool:
    """Whether an import converts this column to °C. A job that names `Temp (°F)` must not get °C."""
    kind, unit = kind_and_unit(heading)
    return unit_name(unit) != "°C" and "celsius" in Reading("", kind, 0, unit).with_unit()


def _is_wanted(alias: ImportedKind, wanted: Wanted) -> bool:
    """Whether the job selects this name as a kind, or aggregates it as a column of readings."""
    if alias.name in wanted.kind_names:
        return True
    return alias.name in wanted.aggregated and not alias.field


class Naming(NamedTuple):
    """How a job sees a stored series."""

    kind: str
    unit: str = ""
    """°F or K, if the job names a heading with that unit."""
    field: str = ""
    """As in `ImportedKind`."""


class StoredView:
    """Gives stored records the kinds and fields that one job names."""

    def __init__(
        self,
        wanted: Wanted,
        convert: Converter | None = None,
        *,
        counts_rows: bool = False,
        groups_by_heading: bool = False,
        remainders: bool = False,
        imported: ImportedNames | None = None,
    ) -> None:
        imported = imported or ImportedNames()
        self._convert = convert or Converter()
        self._wanted = wanted
        headings = set(imported.headings) - {"unit"}
        names_heading = not headings.isdisjoint(wanted.columns)
        reads_rows = names_heading and needs_rows("readings", wanted, names_columns=True)
        counts_by_column = counts_rows and bool(wanted.columns)
        self.needs_columns = groups_by_heading or reads_rows or counts_by_column
        """Whether records are skipped if they have none of the columns that the job names."""
        self._remainders = remainders
        self._long_tables = imported.long_tables
        self.operands = lru_cache(maxsize=1024)(self._find_operands)
        self._imported = [alias for alias in imported.kinds if _is_wanted(alias, wanted)]
        self._event_kinds = {alias.name for alias in self._imported if alias.field}
        self._kinds = dict(imported.full_kinds)
        """The job's name for each stored kind that it does not name directly."""
        for name in wanted.kind_names:
            kind = stored_kind(name)
            if kind not in wanted.kind_names and not self._has_label(name):
                self._kinds[kind] = name
        self.naming = lru_cache(maxsize=1024)(self._find_naming)
        self._sources = lru_cache(maxsize=1024)(self._find_sources)

    def records(self, file: BinaryIO, selection: Selection) -> Iterator[Record]:
        """The selected records in a file of `SplitReader`."""
        return self.selected(observations_in(file), selection.takes())

    def selected(
        self, observations: Iterable[Observation], takes: Callable[[Record], bool]
    ) -> Iterator[Record]:
        for record in map(self.record, observations):
            if takes(record) and not self.is_foreign(record):
                yield self.with_columns(record)

    def record(self, observation: Observation, file_unit: str = "") -> Record:
        """The record with the job's spelling of its kind, and its value in the job's unit or `file_unit`."""
        kind, unit, field = self.naming(observation.id.device, observation.kind)
        if file_unit in ("°F", "K"):
            unit = file_unit
        record = Record.of(observation)
        record.kind = kind
        if field:
            cell = record.fields.get(field)
            record.fields["value"] = _parse_number(cell) if isinstance(cell, str) else cell
        # The import converted this temperature to °C. Convert it back to the unit of the file.
        if unit and isinstance(record.fields.get("celsius"), int | float):
            value = round(convert(record.fields.pop("celsius"), "°C", unit), CELSIUS_DIGITS - 1)
            record.fields = {"value": value, "unit": unit} | record.fields
        if observation.payload == GAP_PAYLOAD:  # in a long table, it stands for all values of a row
            for table in self._long_tables:
                if table.covers(observation.id.device, observation.kind):
                    record.fields |= {name: None for name in self._wanted.aggregated if name in table.columns}
        return self._convert(record)

    def changes(self, observation: Observation) -> bool:
        """Whether the job gets other fields than the stored ones, as after a conversion."""
        job_record = self.record(observation)
        stored_record = Record.of(observation)
        stored_record.kind = job_record.kind
        return job_record.fields != stored_record.fields

    def with_columns(self, record: Record) -> Record:
        """Add the fields that the job names."""
        if not self._wanted.columns:
            return record
        fields = record.fields
        from_event_log = is_event(record.payload)
        if self.operands(record.kind):
            _ = record.value  # `StoredSeries` checks the records whose value was read
        for name, source in self._sources(record.kind, tuple(fields), from_event_log=from_event_log).items():
            cell = fields[source]
            if from_event_log and name in self._wanted.numbers and isinstance(cell, str):
                with suppress(ValueError):  # digits such as `045` are stored as text
                    cell = number_of(cell, ".")
            if name == source:
                fields[name] = cell
            else:
                record.add_field(name, cell)
        return record

    def is_foreign(self, record: Record, headings: tuple[str, ...] = ()) -> bool:
        """Whether a record is a row's remainder, or lacks the columns that the job groups by or selects.

        `headings` are those of its table. Raises BadFile if it has a column that the job may need as well.
        """
        if record.kind == REMAINDER_KIND:
            return not self._remainders
        if record.payload == GAP_PAYLOAD:
            return not self._wanted.gaps
        # The job reads one field of these events as a kind, and this event lacks that field.
        if record.kind in self._event_kinds and is_event(record.payload) and record.value is None:
            return True
        if not self.needs_columns or self.with_columns(record).fields.keys() & self._wanted.columns:
            return False
        if self._wanted.mentions:
            check_skipped((*headings, *record.fields), self._wanted.mentions)
        return True

    def _has_label(self, name: str) -> bool:
        """Whether a name is an imported heading such as `Temp (inside)`, which must not select `temp` too."""
        kind, _ = kind_and_unit(name)
        return kind != heading_of(name)[0] and any(alias.name == name for alias in self._imported)

    def _find_naming(self, device: str, kind: str) -> Naming:
        for imported in self._imported:
            if imported.covers(device, kind) and kind not in self._wanted.kind_names:
                unit = ""
                if _is_converted(imported.name):
                    _, heading_unit = kind_and_unit(imported.name)
                    unit = unit_name(heading_unit)
                name = imported.name if imported.name in self._wanted.kind_names else kind
                return Naming(name, unit, imported.field)
        return Naming(self._kinds.get(kind, kind))

    def _find_operands(self, kind: str) -> list[str]:
        """The names of the job's aggregated fields that refer to this kind."""
        operands = []
        for name in self._wanted.aggregated:
            derived_kind = kind_and_unit(name)[0] if self._has_label(name) else plain_kind(name)
            is_imported = any((imported.name, imported.kind) == (name, kind) for imported in self._imported)
            if is_imported or kind_name(derived_kind) == kind or columns_called(derived_kind, [kind]):
                operands.append(name)
        return operands

    def _find_sources(self, kind: str, stored: tuple[Any, ...], *, from_event_log: bool) -> dict[str, Any]:
        """Map each column that the job names to a stored field.

        In a payload from a live device, only the value's field can be found under another name.
        """
        headings = list(map(str, stored))
        imported_fields = [field for field in ("value", "celsius", "percent") if field in stored]
        value_fields = imported_fields
        if not value_fields:
            value_fields = [heading for heading in headings if key_of(heading) in plain_names(kind) - {""}]

        sources: dict[str, Any] = {}
        for name in self._wanted.columns:
            # Prefer the only field of that name.
            if from_event_log or imported_fields or name in stored:
                places = columns_called(name, headings)
                if len(places) == 1:
                    sources[name] = stored[places[0]]
                    continue
            # A name for the kind means the reading's value, unless it says °F or K and the value is in °C.
            if value_fields and name in self.operands(kind):
                value_field = value_fields[0]
                if value_field == "value" or not _is_converted(name):
                    sources[name] = value_field
        return sources
