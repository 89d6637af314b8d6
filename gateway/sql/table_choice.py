"""Decides which of the store's tables `source` means in a query.

It unites the tables that have any of the columns that the query reads. `source.NAME` is a single table.
DuckDB's binder says which names are columns, so aliases and subqueries need no rules here.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from gateway import rules
from gateway.mapreduce.inputs.stored.imported_rows import VALUE_FIELDS
from gateway.mapreduce.output.parquet import quoted
from gateway.sql.database import distinct_names
from gateway.sql.source import united
from gateway.sql.usage import QueryUsage
from gateway.storage.import_records.tables import ImportedTable
from underlay.diagnostics import Diagnostic
from underlay.errors import unknown

ALL = "all"
LIVE = "live"
"""The table of the records that belong to no import."""
_RECORD_COLUMNS = {"device", "kind", "t_event", *VALUE_FIELDS}
"""Any stored reading may have these, so they choose no table."""


class SourceTable(NamedTuple):
    """Related imports, or the live records."""

    name: str
    selects: list[str]
    columns: set[str]
    """In lower case."""


def related(tables: Sequence[ImportedTable]) -> dict[str, list[int]]:
    """Group the numbers of tables with equal headings or a common series, under their first device's name."""
    groups: list[list[int]] = []
    for number, table in enumerate(tables):
        joined = [group for group in groups if any(_are_related(table, tables[other]) for other in group)]
        groups = [group for group in groups if group not in joined]
        groups.append([*sorted(other for group in joined for other in group), number])
    groups.sort()
    devices = (next(iter(tables[group[0]].devices), "table") for group in groups)
    _, _, *names = distinct_names([ALL, LIVE, *(_identifier(device) for device in devices)])
    return dict(zip(names, groups, strict=True))


def create_source(
    database: Any, selects: dict[str, list[str]], usage: QueryUsage, imports: Sequence[ImportedTable]
) -> tuple[list[SourceTable], list[Diagnostic]]:
    """Create `source` and the query's `source.NAME` views. Return their tables, and any warning."""
    tables = [
        SourceTable(name, parts, {column.lower() for column in database.sql(united(parts)).columns})
        for name, parts in selects.items()
    ]
    used = []
    chosen = []
    references = usage.source_tables()
    database.execute("CREATE SCHEMA source")
    for name in filter(None, references):
        named = [table for table in tables if name in (table.name, ALL)]
        if not named:
            raise unknown("table", name, [*selects, ALL], "source")
        database.execute(f"CREATE VIEW source.{quoted(name)} AS {_union(named)}")
        used += named
    if "" in references or not references:
        chosen = _choose(database, tables, usage, imports)
        database.execute(f"CREATE OR REPLACE VIEW source AS {_union(chosen)}")
    return used + chosen, about_union([table.name for table in chosen])


def about_union(names: Sequence[str]) -> list[Diagnostic]:
    if len(names) < 2:
        return []
    views = ", ".join(f"source.{name}" for name in names)
    hint = f"Select from one of them, or from source.{ALL} for all tables."
    return [rules.TABLES_UNITED(f"`source` unites tables with different columns: {views}", hint)]


def _choose(
    database: Any, tables: list[SourceTable], usage: QueryUsage, imports: Sequence[ImportedTable]
) -> list[SourceTable]:
    if len(tables) == 1:
        return tables
    everything = _union(tables)
    named = {column for table in tables for column in table.columns if usage.refers_to(column)}
    read = {column for column in named - _RECORD_COLUMNS if _reads(database, usage, everything, column)}
    columns = _distinctive(read, imports)
    chosen = [_with_values(table, columns) for table in tables if table.columns & columns]
    return chosen if chosen and _binds(database, usage, _union(chosen)) else tables


def _distinctive(columns: set[str], imports: Sequence[ImportedTable]) -> set[str]:
    """Unrelated tables share the headings of times and devices, so other columns take precedence."""
    times = set()
    devices = set()
    for table in imports:
        for at, heading in enumerate(table.headings()):
            if at in table.layout.time:
                times.add(heading.lower())
            elif at == table.layout.device:
                devices.add(heading.lower())
    return (columns - times - devices) or (columns - times) or columns


def _with_values(table: SourceTable, columns: set[str]) -> SourceTable:
    """Leave out the live records that have none of these fields."""
    if table.name != LIVE:
        return table
    has_value = " OR ".join(f"{quoted(name)} IS NOT NULL" for name in sorted(table.columns & columns))
    return table._replace(selects=[f"SELECT * FROM ({_union([table])}) WHERE {has_value}"])


def _reads(database: Any, usage: QueryUsage, select: str, column: str) -> bool:
    """A name such as `count` or `date` may also be a function, a type or an alias."""
    if len(database.extract_statements(usage.query)) > 1:  # these cannot be bound without running them
        return not usage.calls(column)
    return not _binds(database, usage, f"SELECT * EXCLUDE ({quoted(column)}) FROM ({select})")


def _binds(database: Any, usage: QueryUsage, select: str) -> bool:
    database.execute(f"CREATE OR REPLACE VIEW source AS {select}")
    return not usage.fails_to_bind(database)


def _union(tables: list[SourceTable]) -> str:
    return united([select for table in tables for select in table.selects])


def _are_related(one: ImportedTable, other: ImportedTable) -> bool:
    if sorted(map(str.lower, one.headings())) == sorted(map(str.lower, other.headings())):
        return True
    shares_device = not one.devices.keys().isdisjoint(other.devices)
    return shares_device and not one.value_columns().keys().isdisjoint(other.value_columns())


def _identifier(device: str) -> str:
    """A name that needs no quotes.

    >>> _identifier("Site-1"), _identifier("007")
    ('site_1', '_007')
    """
    return re.sub(r"\W|^(?=\d)", "_", device.lower())
