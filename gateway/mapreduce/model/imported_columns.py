"""Lets a job use the columns of an imported table of readings, or refuses it.

A task sees each stored reading without the rest of its row. It has the reading's own column. The catalogue
adds the columns that form its device and kind, and text that never changes for a device. A job that needs
one record for each row gets the readings of a column without gaps. Anything else needs the rows to be joined
again, which only SQL's `source` does.

The gateway never executes a job, so it describes every column that the job may name (`named_tables`). A task
knows what the job reads, and decides for each series (`RowAccess`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from gateway.imported_tables import REMAINDER_KIND, ImportedTable
from underlay.data.meaning import unit_name
from underlay.data.tables.cells import Value, value_parser
from underlay.data.tables.views import Wanted, column_called, needs_rows

_BYTES_MAX = 12 * 1024
_KINDS_MAX = 200
"""A job has to fit in one message."""


class NamedColumn(msgspec.Struct, frozen=True, array_like=True):
    """A column that a job calls `name`."""

    name: str
    heading: str
    role: Literal["series", "value", "unit", "other"]
    kind: str = ""
    """The kind of its values, if the table has a column for each kind."""
    unit: str = ""


class NamedTable(msgspec.Struct, frozen=True, array_like=True):
    """What a task needs to know about an imported table."""

    columns: tuple[NamedColumn, ...]
    is_wide: bool
    gapless_kinds: tuple[str, ...]
    devices: dict[str, dict[str, Value]]
    """The cells that each stored device stands for, by name. An empty dict covers all devices."""
    kinds: dict[str, dict[str, Value]]
    """Likewise."""

    def covers(self, device: str, kind: str) -> bool:
        if self.devices and device not in self.devices:
            return False
        if kind == REMAINDER_KIND:
            return self.is_wide
        return not self.kinds or kind in self.kinds


class SeriesColumns(NamedTuple):
    """The columns that a job gets with the records of one series."""

    cells: tuple[tuple[str, Value], ...] = ()
    own: tuple[NamedColumn, ...] = ()
    """Those that hold a record's value or unit."""
    absent: tuple[str, ...] = ()
    """Reading one of these names ends the job."""
    row_kind: str = ""
    """If set, the records of this kind stand for their rows, and those of other kinds are left out."""
    lacks_rows: bool = False
    """Whether the job needs a record for each row, and no kind can stand for the rows."""


class NeedsRows(Exception):
    """A job reads the columns `names`, which it cannot get together. `headings` has each name's heading."""

    def __init__(self, names: list[str], headings: dict[str, str]) -> None:
        listed = ", ".join(repr(headings[name]) for name in names)
        super().__init__(f"it needs whole rows for {listed}, but the import stored each reading by itself")
        self.names, self.headings = names, headings


def named_tables(tables: Iterable[ImportedTable], names: Sequence[str]) -> list[NamedTable]:
    """Describe the tables of readings that have a column with one of the names."""
    described = [_described(table, names) for table in tables if table.layout.shape == "readings"]
    described = [table for table in described if table.columns]
    if len(msgspec.json.encode(described)) > _BYTES_MAX:
        return _without_devices(described)
    return described


class RowAccess:
    """Decides which columns one job gets. Over files, `tables.views.view` does that."""

    def __init__(self, tables: Sequence[NamedTable], wanted: Wanted) -> None:
        self._wanted = wanted
        self._tables = [table for table in tables if self._named(table)]

    def of_series(self, device: str, kind: str) -> SeriesColumns | None:
        """None if the job names no column of the series' tables."""
        choices = [self._in_table(each, device, kind) for each in self._tables if each.covers(device, kind)]
        if not choices:
            return None
        # A record does not tell which table it came from, so the tables must agree.
        strictest = max(choices, key=lambda choice: (choice.lacks_rows, len(choice.absent)))
        if len({(choice.row_kind in ("", kind), choice.cells) for choice in choices}) > 1:
            return strictest._replace(lacks_rows=True)
        return strictest

    def refusal(self, device: str, kind: str) -> NeedsRows:
        tables = [table for table in self._tables if table.covers(device, kind)]
        names = dict.fromkeys(column.name for table in tables for column in self._named(table))
        headings = {column.name: column.heading for table in tables for column in table.columns}
        return NeedsRows(list(names), headings)

    def _named(self, table: NamedTable) -> list[NamedColumn]:
        names, words = self._wanted.columns, self._wanted.words
        return [
            column
            for column in table.columns
            if column.name in names or (column.name == column.heading and column.name in words)
        ]

    def _in_table(self, table: NamedTable, device: str, kind: str) -> SeriesColumns:
        wanted, columns = self._wanted, self._named(table)
        values = [column for column in columns if column.role == "value"]
        by_row = table.is_wide and needs_rows("readings", wanted, names_columns=True)
        # Aggregates of single columns do not depend on which readings share a row.
        is_separable = bool(wanted.separable) and all(column.name in wanted.separable for column in values)
        needs_row_kind = by_row and not is_separable
        row_kind = ""
        if needs_row_kind and "value" not in wanted.attributes:
            suitable = (each for each in table.gapless_kinds if all(column.kind == each for column in values))
            row_kind = next(suitable, "")

        series_cells = table.devices.get(device, {}) | table.kinds.get(kind, {})
        cells, own, absent = [], [], []
        for column in columns:
            if column.name in series_cells:
                cells.append((column.name, series_cells[column.name]))
            elif column.role in ("value", "unit") and column.kind in ("", row_kind or kind):
                own.append(column)
            elif not (by_row and column.role == "value"):
                absent.append(column.name)
        return SeriesColumns(
            cells=tuple(cells),
            own=tuple(own),
            absent=tuple(absent),
            row_kind=row_kind,
            lacks_rows=needs_row_kind and not row_kind,
        )


def _described(table: ImportedTable, names: Sequence[str]) -> NamedTable:
    layout, headings = table.layout, table.headings()
    kinds = {field.at: kind for kind, field in table.value_columns().items()}
    units = {field.at: unit_name(field.unit) for field in layout.fields}
    columns, series_fields = [], []
    for name in names:
        field = column_called(layout, name)
        if field is None:
            continue
        heading = headings[field.at]
        if field.at in kinds:
            kind = kinds[field.at] if layout.wide else ""
            columns.append(NamedColumn(name, heading, "value", kind=kind, unit=units[field.at]))
        elif field.at == layout.unit and len(kinds) == 1:
            columns.append(NamedColumn(name, heading, "unit"))
        elif field.at in (layout.device, layout.kind, *layout.tags, *table.constants):
            columns.append(NamedColumn(name, heading, "series"))
            series_fields.append((name, field.at, value_parser(layout, field)))
        else:
            columns.append(NamedColumn(name, heading, "other"))

    def parsed(cells: dict[int, str]) -> dict[str, Value]:
        return {name: parse(cells[at]) for name, at, parse in series_fields if at in cells}

    devices = {}
    for device, spelling in table.devices.items():
        constants = {at: cells[device] for at, cells in table.constants.items()}
        devices[device] = parsed(spelling.cells | constants)
    return NamedTable(
        columns=tuple(columns),
        is_wide=layout.wide,
        gapless_kinds=table.gapless_kinds,
        devices=devices,
        kinds={kind: parsed(spelling.cells) for kind, spelling in table.kinds.items()},
    )


def _without_devices(tables: list[NamedTable]) -> list[NamedTable]:
    """A short description, with which a job gets only each reading's own column."""
    kinds: dict[tuple[tuple[NamedColumn, ...], bool], dict[str, dict[str, Value]]] = {}
    for table in tables:
        columns = tuple(replace(column, heading=column.name) for column in table.columns)
        kinds.setdefault((columns, table.is_wide), {}).update({kind: {} for kind in table.kinds})
    return [
        NamedTable(
            columns, is_wide, gapless_kinds=(), devices={}, kinds=own if len(own) <= _KINDS_MAX else {}
        )
        for (columns, is_wide), own in kinds.items()
    ]
