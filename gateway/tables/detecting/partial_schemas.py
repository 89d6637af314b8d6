"""Matches a partial schema with a table. It states what some columns mean, and the rest is detected.

Known formats are partial schemas, and so is what the store remembers of an import. In `roles`, the matched
columns come after the user's options and before any guess.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import heading_of
from gateway.tables.layout import Layout, SkipRule
from gateway.tables.options import TableOptions, mismatch
from gateway.tables.parsing.cells import name_of
from gateway.tables.schema import OPTIONAL_ROLES, Column, Schema

Columns = dict[int, Column]
"""A schema's columns by their indexes in a file. Parts of the device or time are in joining order."""
Rows = Sequence[list[str]]


def fits(schema: Schema, names: Sequence[str], rows: Rows = ()) -> bool:
    """Whether a table has the columns that a partial schema requires."""
    _, absent = _match(schema, names, rows)
    return not absent


def matched(schema: Schema, names: Sequence[str], rows: Rows = ()) -> Columns:
    """The columns that a schema lists, under the table's own headings. Raises InputError."""
    columns, absent = _match(schema, names, rows)
    if absent:
        raise mismatch(f"missing column {absent[0].heading!r:.60}")
    joining_order = sorted(columns, key=lambda at: columns[at].part)
    return {at: columns[at] for at in joining_order}


def options_with(schema: Schema, options: TableOptions) -> TableOptions:
    """Add a schema's shape, and its notation of times unless the user has chosen other columns for them."""
    defaults = TableOptions(shape=schema.shape)
    if "t_event" not in options.column_map():
        defaults = replace(defaults, time_format=schema.time_format, timezone=schema.timezone)
    return defaults.updated(options)


def skip_rules_of(columns: Columns) -> tuple[SkipRule, ...]:
    """The rules for skipping rows that the columns state."""
    return tuple(SkipRule(at, column.skip) for at, column in columns.items() if column.skip)


def labelled(layout: Layout, schema: Schema, options: TableOptions) -> Layout:
    """Name the format, and the kind of a table that has only one."""
    layout = replace(layout, format_name=schema.name)
    if not schema.kind or options.kind or layout.kind_name in ("", EVENT_KIND):
        return layout
    for at, column in matched(schema, layout.names).items():
        if column.role == "value" and layout.value and layout.value.at != at:
            return layout  # the user has chosen another column
    return replace(layout, kind_name=schema.kind)


def _match(schema: Schema, names: Sequence[str], rows: Rows) -> tuple[Columns, list[Column]]:
    """The columns that were found, and the required ones that were not. An earlier entry wins.

    A pattern takes all columns that match if its role allows any number, and else the first.
    """
    columns: Columns = {}
    absent = []
    for column in schema.columns:
        is_found = False
        places = list(range(len(names)))
        if column.role == "tag":  # a device's name must not depend on the order of the columns
            places.sort(key=lambda at: names[at].casefold())
        for at in places:
            name = names[at]
            groups = _groups(column, name_of(name))
            if at in columns or groups is None or not _has_cells(column, rows, at):
                continue
            kind, heading_unit = heading_of(groups.get("name", ""))
            unit = column.unit or groups.get("unit") or heading_unit
            columns[at] = replace(column, heading=name, name=column.name or kind, unit=unit)
            is_found = True
            if not column.pattern or column.role not in OPTIONAL_ROLES:
                break
        if not is_found and not column.optional:
            absent.append(column)
    return columns, absent


def _groups(column: Column, name: str) -> dict[str, str] | None:
    """The named groups of the column's pattern, or None if the name is not the column's."""
    if not column.pattern:
        return {} if name == name_of(column.heading) else None
    match = re.fullmatch(column.heading, name, re.IGNORECASE)
    return match.groupdict("") if match else None


def _has_cells(column: Column, rows: Rows, at: int) -> bool:
    """Whether at least half of the cells match the column's pattern for cells, if it has one."""
    if not column.cells:
        return True
    matching_rows = [row for row in rows if re.fullmatch(column.cells, row[at].strip())]
    return len(matching_rows) >= len(rows) / 2
