"""Resolves the kind and column names in a job or query, using the store's catalogue of imported tables.

A name matches by the same rules as when the job reads the original files.

An import stores each reading of a row as a separate record. A job that needs several cells of a row gets
*rebuilt* rows (`imported_rows`). A *wide* table has a column for each kind.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

import msgspec

from gateway.mapreduce.inputs.intervals import ends_intervals, selects
from gateway.mapreduce.inputs.levels import level_column
from gateway.mapreduce.inputs.row_kinds import differ_in_label, stored_kinds_called
from gateway.meaning import key_of
from gateway.storage.import_records.tables import REMAINDER_KIND, ImportedTable
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import kind_and_unit
from gateway.tables.columns.views import Wanted, column_called, kinds_called

_DEVICES_MAX = 200
"""The most devices that are listed for a name, because a job has to fit in one message.

With more devices, the name applies to every device that has the kind.
"""
_KINDS_MAX = 100


class ImportedKind(msgspec.Struct, frozen=True, array_like=True):
    """Imported series that a job calls `name`, such as `Water Temp` or `temperature` for the kind `temp`."""

    name: str
    kind: str
    devices: tuple[str, ...]
    """Empty for all."""
    field: str = ""
    """For events, the field that becomes the value."""

    def covers(self, device: str, kind: str) -> bool:
        if kind != self.kind:
            return False
        return not self.devices or device in self.devices


class IntervalTable(msgspec.Struct, frozen=True, array_like=True):
    """An imported table whose times end intervals."""

    kinds: tuple[str, ...]
    devices: tuple[str, ...]
    """Empty for all."""
    has_dates: bool = False
    implied_s: float | None = None
    """See `ImportedTable.implied_interval_s`."""


class LongTable(msgspec.Struct, frozen=True, array_like=True):
    """An imported table with one reading in a row, and those of its columns that a job names."""

    columns: tuple[str, ...]
    kinds: tuple[str, ...]
    devices: tuple[str, ...]
    """Empty for all, and likewise `kinds`."""

    def covers(self, device: str, kind: str) -> bool:
        return (not self.devices or device in self.devices) and (not self.kinds or kind in self.kinds)


class ImportedNames(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the catalogue says about the names in one job."""

    kinds: tuple[ImportedKind, ...] = ()
    headings: tuple[str, ...] = ()
    """The names that mean a column of any imported table, including event logs."""
    kind_columns: tuple[str, ...] = ()
    """The `headings` whose cells are stored as a kind of their own."""
    row_columns: tuple[str, ...] = ()
    """The other `headings` that are not a field of a stored reading, and so need rebuilt rows."""
    row_kinds: tuple[str, ...] = ()
    """Patterns for the kinds from which rows with these columns are rebuilt."""
    has_wide_tables: bool = False
    long_tables: tuple[LongTable, ...] = ()
    intervals: tuple[IntervalTable, ...] = ()
    level_kinds: tuple[str, ...] = ()
    """The stored kinds of the tables that have observation levels (`levels`)."""
    converted_kinds: tuple[str, ...] = ()
    """The kinds in columns whose unit an import has converted."""
    full_kinds: dict[str, str] = {}
    """The names under which the job sees long kinds, by stored name (`long_kinds`)."""

    @classmethod
    def of(
        cls, tables: Sequence[ImportedTable], kinds: Sequence[str], columns: Sequence[str]
    ) -> ImportedNames:
        """Look up the strings that a job may use as names of kinds, and as names of columns."""
        headings: set[str] = set()
        kind_columns: set[str] = set()
        row_columns: set[str] = set()
        row_kinds: set[str] = set()
        level_kinds: set[str] = set()
        long_tables = []
        for table in tables:
            layout = table.layout
            if level_column(layout.names):
                level_kinds.update(table.kinds, [EVENT_KIND])
            named = {name: field for name in columns if (field := column_called(layout, name))}
            if named and layout.shape == "readings" and not layout.wide:
                long_tables.append(LongTable(tuple(named), _listed(table.kinds), _listed(table.devices)))
            for field in named.values():
                headings.add(field.name)
                is_field = any(other.at == field.at for other in layout.fields)
                is_value = layout.value is not None and layout.value.at == field.at
                is_stored_with_reading = field in layout.fields and not layout.wide and not is_value
                if layout.shape == "events" or is_stored_with_reading:
                    continue  # a field of the stored record needs no rebuilt rows
                row_kinds.update(table.kinds, [REMAINDER_KIND])
                if layout.wide and is_field:
                    kind_columns.add(field.name)
                else:
                    row_columns.add(field.name)
        converted = {
            kind
            for table in tables
            for kind, field in table.value_columns().items()
            if field.at in table.is_whole
        }
        return cls(
            converted_kinds=tuple(sorted(converted)[:_KINDS_MAX]),
            kinds=tuple(imported_kinds(tables, kinds)),
            headings=tuple(sorted(headings)),
            kind_columns=tuple(sorted(kind_columns)),
            row_columns=tuple(sorted(row_columns)),
            row_kinds=tuple(sorted(row_kinds)) if len(row_kinds) <= _KINDS_MAX else ("*",),
            level_kinds=tuple(sorted(level_kinds)),
            long_tables=tuple(long_tables),
            has_wide_tables=any(table.layout.wide for table in tables),
            intervals=tuple(
                IntervalTable(
                    tuple(table.kinds),
                    _listed(table.devices),
                    has_dates=table.time_type == "date",
                    implied_s=table.implied_interval_s,
                )
                for table in tables
                if ends_intervals(table.layout) or table.implied_interval_s is not None
            ),
        )

    def with_intervals(self, series: Iterable[tuple[str, str]]) -> ImportedNames:
        """Add devices and kinds whose times end intervals."""
        by_kind: dict[str, list[str]] = {}
        for device, kind in series:
            by_kind.setdefault(kind, []).append(device)
        added = [IntervalTable((kind,), _listed(devices)) for kind, devices in by_kind.items()]
        return msgspec.structs.replace(self, intervals=(*self.intervals, *added))

    def selects(self, wanted: Wanted, kinds: Sequence[str], devices: Sequence[str]) -> bool:
        """Whether a job selects any of these stored series."""
        return selects(wanted, [(alias.name, alias.kind) for alias in self.kinds], kinds, devices)

    def selected_intervals(self, wanted: Wanted) -> list[IntervalTable]:
        return [table for table in self.intervals if self.selects(wanted, table.kinds, table.devices)]

    def ends_intervals(self, device: str, kind: str) -> bool:
        """Whether the times of a stored series end intervals."""
        tables = (table for table in self.intervals if kind in table.kinds)
        return any(device in table.devices or not table.devices for table in tables)

    def is_converted(self, name: str) -> bool:
        """Whether an import has converted values of the kind that the job calls `name`."""
        kinds = {name, *(alias.kind for alias in self.kinds if alias.name == name)}
        return not kinds.isdisjoint(self.converted_kinds)

    def needs_rows(self, wanted: Wanted) -> bool:
        """Whether the job needs rebuilt rows. Aggregates of single columns do not need them."""
        # Only a row shows whether a job must state its records.
        may_be_asked = wanted.has_open_records and (wanted.has_code or bool(self.kind_columns))
        if (wanted.rows or may_be_asked) and self.has_wide_tables:
            return True
        for name in wanted.columns:
            if name in self.row_columns:
                return True
            # A gap record gets its key from the row before it.
            is_label = wanted.gaps and name not in wanted.aggregated
            if is_label and any(name in table.columns for table in self.long_tables):
                return True
            if name in self.kind_columns and name not in wanted.separable:
                return True
        return False


def imported_kinds(tables: Iterable[ImportedTable], names: Sequence[str]) -> list[ImportedKind]:
    """The series that each name would select from the files, if they are stored under another kind."""
    # The keys are (the job's name, the stored kind, the event's field).
    devices: dict[tuple[str, str, str], set[str]] = {}
    headings: dict[tuple[str, str], set[str]] = {}
    for table in tables:
        for name in names:
            kinds = _kinds_called(name, table)
            # Skip a name that is unknown, ambiguous, or already a stored kind.
            if len(kinds) != 1 or name in table.kinds:
                continue
            field = table.event_kinds.get(kinds[0], "")
            kind = EVENT_KIND if field else kinds[0]
            devices.setdefault((name, kind, field), set()).update(table.devices)
            column = table.value_columns().get(kind)
            if column:
                for device in table.devices:
                    headings.setdefault((name, device), set()).add(table.layout.names[column.at])
    ambiguous = {name for (name, _), of_device in headings.items() if differ_in_label(of_device)}

    aliases: list[ImportedKind] = []
    for (name, kind, field), device_names in devices.items():
        if name in ambiguous:
            continue
        listed_devices = tuple(sorted(device_names)) if len(device_names) <= _DEVICES_MAX else ()
        aliases.append(ImportedKind(name, kind, listed_devices, field))
    return aliases


def _listed(devices: Collection[str]) -> tuple[str, ...]:
    return tuple(devices) if len(devices) <= _DEVICES_MAX else ()


def live_kinds(
    tables: Sequence[ImportedTable], names: Sequence[str], stored: Sequence[str]
) -> list[ImportedKind]:
    """The kinds outside the catalogue that these names mean, among all `stored` kinds."""
    imported = {kind for table in tables for kind in table.kinds}
    aliases = []
    for name in names:
        _, unit = kind_and_unit(name)
        if unit or name in ("value", *stored) or not key_of(name):  # a live series' unit is not known here
            continue
        kinds = stored_kinds_called(name, stored)
        if len(kinds) == 1 and kinds[0] not in imported:
            aliases.append(ImportedKind(name, kinds[0], devices=()))
    return aliases


def _kinds_called(name: str, table: ImportedTable) -> list[str]:
    kinds = [kind for kind, spelling in table.kinds.items() if spelling.name == name]
    if kinds or name == "value":
        return kinds
    # If a column states each row's kind, the headings are not names of kinds.
    if table.layout.kind >= 0:
        return kinds_called(name, {kind: spelling.name for kind, spelling in table.kinds.items()})
    headings = {kind: table.layout.names[column.at] for kind, column in table.value_columns().items()}
    return kinds_called(name, headings | table.event_kinds)
