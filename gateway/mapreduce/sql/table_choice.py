"""Decides which of the store's tables `source` means in a query.

An import must not change the answer to a query about other data. So a table qualifies only if it has all the
columns that the query reads. If several do, the query must name one, as in `source.hive`, or select or
separate the rows itself. DuckDB's binder says which names are columns, so aliases and subqueries need no
rules here.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from gateway.mapreduce.output.parquet import quoted
from gateway.mapreduce.sql.database import distinct_names
from gateway.mapreduce.sql.source import united
from gateway.mapreduce.sql.usage import QueryUsage
from gateway.storage.import_records.tables import ImportedTable
from underlay.data.tables.ambiguity import Ambiguous, Choice
from underlay.errors import InputError, unknown

ALL = "all"
LIVE = "live"
"""The table of the records that belong to no import."""


class SourceTable(NamedTuple):
    """Related imports, or the live records."""

    name: str
    selects: list[str]
    columns: set[str]
    """In lower case."""


class KeyColumns(NamedTuple):
    """The names, in lower case, of the columns that say where and when a row was recorded."""

    devices: set[str]
    times: set[str]

    @classmethod
    def of(cls, tables: Sequence[ImportedTable]) -> KeyColumns:
        keys = cls({"device"}, {"t_event"})
        for table in tables:
            for at, heading in enumerate(table.headings()):
                if at in table.layout.time:
                    keys.times.add(heading.lower())
                elif at == table.layout.device:
                    keys.devices.add(heading.lower())
        return keys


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
    database: Any, selects: dict[str, list[str]], usage: QueryUsage, keys: KeyColumns
) -> list[SourceTable]:
    """Create `source` and the query's `source.NAME` views. Return the tables in them, or raise InputError."""
    tables = [
        SourceTable(name, parts, {column.lower() for column in database.sql(united(parts)).columns})
        for name, parts in selects.items()
    ]
    used = []
    references = usage.source_tables()
    database.execute("CREATE SCHEMA source")
    for name in filter(None, references):
        named = [table for table in tables if name in (table.name, ALL)]
        if not named:
            raise unknown("table", name, [*selects, ALL], "source")
        database.execute(f"CREATE VIEW source.{quoted(name)} AS {_union(named)}")
        used += named
    if "" in references or not references:
        chosen = _choose(database, tables, usage, keys)
        database.execute(f"CREATE OR REPLACE VIEW source AS {_union(chosen)}")
        used += chosen
    return used


def tells_apart(database: Any, usage: QueryUsage, columns: set[str]) -> bool:
    """Whether the query filters, groups or labels its rows by one of these columns."""
    (text,) = database.execute("SELECT json_serialize_sql(?)", [usage.query]).fetchone()
    tree = json.loads(text)
    if tree["error"]:  # only a plain SELECT has a syntax tree
        return any(map(usage.refers_to, sorted(columns)))
    (statement, *_) = reversed(tree["statements"])
    expressions = list(statement["node"].get("select_list", ()))
    for node in _nodes(statement):
        expressions += _nodes([node.get("where_clause"), node.get("filter"), node.get("group_expressions")])
        if node.get("group_expressions") or node.get("aggregate_handling") == "FORCE_AGGREGATES":
            expressions += node["select_list"]  # for GROUP BY 1 and GROUP BY ALL
    return any(
        node["column_names"][-1].lower() in columns
        for node in expressions
        if node.get("type") == "COLUMN_REF"
    )


def question(usage: QueryUsage, names: Sequence[str], together: str = f"source.{ALL}") -> InputError:
    """The error that offers the query for each table, and for all of them together."""
    choices = [_choice(f"only {name}", usage, f"source.{name}") for name in names]
    choices.append(_choice("all tables", usage, together))
    return Ambiguous("`source` could mean several unrelated tables", choices)


def _choice(description: str, usage: QueryUsage, view: str) -> Choice:
    return Choice(description, replaces_job=(usage.written, usage.with_source(view)))


def _choose(
    database: Any, tables: list[SourceTable], usage: QueryUsage, keys: KeyColumns
) -> list[SourceTable]:
    if len(tables) == 1 or usage.first in ("describe", "desc", "show"):
        return tables
    everything = _union(tables)
    named = {column for table in tables for column in table.columns if usage.refers_to(column)}
    if not _binds(database, usage, everything):
        # A column has different types in two tables. Or the query is wrong, which running it reports.
        qualified = [table for table in tables if _binds(database, usage, _union([table]))]
        if not qualified:
            return tables
    else:
        read = [column for column in sorted(named) if _reads(database, usage, everything, column)]
        qualified = [_with_values(table, read) for table in tables if table.columns.issuperset(read)]
        if not qualified:
            shared = set(read) if tells_apart(database, usage, keys.devices) else keys.devices | keys.times
            return _owners(tables, read, shared, usage)
    if len(qualified) > 1 and not tells_apart(database, usage, keys.devices):
        raise question(usage, [table.name for table in qualified])
    return qualified


def _owners(
    tables: list[SourceTable], columns: list[str], shared: set[str], usage: QueryUsage
) -> list[SourceTable]:
    """The tables of a query that spans several: those that alone have one of its columns.

    Only the columns in `shared` may come from several of them.
    """
    having = [[table for table in tables if column in table.columns] for column in columns]
    owners = [table for table in tables if [table] in having]
    counts = {column: sum(column in table.columns for table in owners) for column in columns}
    if any(count == 0 or (count > 1 and column not in shared) for column, count in counts.items()):
        names = ", ".join(f"source.{table.name}" for table in tables if table.columns & set(columns))
        choice = _choice(f"all tables (or write one of {names} for each `source`)", usage, f"source.{ALL}")
        raise Ambiguous(f"no table has all of the columns {', '.join(columns)}", [choice])
    return [_with_values(table, columns) for table in owners]


def _with_values(table: SourceTable, columns: list[str]) -> SourceTable:
    """Leave out the live records that have none of the fields that the query reads."""
    fields = sorted(table.columns.intersection(columns) - {"device", "kind", "t_event"})
    if table.name != LIVE or not fields:
        return table
    has_value = " OR ".join(f"{quoted(name)} IS NOT NULL" for name in fields)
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


def _nodes(tree: Any) -> Iterator[dict[str, Any]]:
    """The nodes of a syntax tree, without the tests for NULL, which choose no table."""
    if isinstance(tree, dict):
        if tree.get("type") in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"):
            return
        yield tree
        tree = list(tree.values())
    if isinstance(tree, list):
        for child in tree:
            yield from _nodes(child)
