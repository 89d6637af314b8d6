"""Assembles `exported`, the rows behind the view `readings`, in the order in which they are read.

Its *parts* are tables of loaded batches, and queries for the rows that have stayed in DuckDB (`kept_rows`).
Without the latter it is a single table. Otherwise it is a view that unites the parts. A view must not contain
a join, which would let the query's threads reorder its rows.
"""

from __future__ import annotations

from itertools import count
from typing import Any

from gateway.mapreduce.columnar.scan import Piece
from gateway.mapreduce.output.parquet import literal
from gateway.observations.validation import UNNUMBERED, UNNUMBERED_MIN
from gateway.sql.source import united
from gateway.tables.layout import Layout

COLUMNS = {
    "device": "VARCHAR", "kind": "VARCHAR", "value": "DOUBLE", "text": "VARCHAR", "sequence": "HUGEINT",
    "t_event": "DOUBLE", "t_gen": "DOUBLE", "fields": "JSON", "iso_times": "JSON",
}  # fmt: skip
_DEFINITIONS = ", ".join(f"{name} {sql_type}" for name, sql_type in COLUMNS.items())


class ExportedParts:
    """Collects the parts. `table_names` yields unused names."""

    def __init__(self, database: Any) -> None:
        self._database = database
        self.table_names = (f"exported_{n}" for n in count())
        self._selects: list[str] = []
        self._last_table = ""
        """The last part, if that is a table to which rows can be added."""

    def add_kept(self, selects: list[str]) -> None:
        self._selects += selects
        self._last_table = ""

    def add_batch(self, piece: Piece) -> None:
        if not len(piece.batch):
            return
        table = self.last_table()
        with piece.batch.relation(self._database) as batch:
            self._database.execute(f"INSERT INTO {table} SELECT {_cells_of_batch(piece)} FROM {batch}")

    def last_table(self) -> str:
        """A table with `COLUMNS`, whose rows follow all that have been added."""
        if not self._last_table:
            self._last_table = next(self.table_names)
            create_table(self._database, self._last_table)
            self._selects.append(f"FROM {self._last_table}")
        return self._last_table

    def finish(self) -> None:
        """Create `exported`."""
        table = self.last_table()
        if len(self._selects) == 1:
            self._database.execute(f"ALTER TABLE {table} RENAME TO exported")
        else:
            columns = ", ".join(COLUMNS)
            self._database.execute(f"CREATE VIEW exported AS SELECT {columns} FROM ({united(self._selects)})")


def create_table(database: Any, name: str) -> None:
    database.execute(f"CREATE TABLE {name} ({_DEFINITIONS})")


def make_table(database: Any) -> None:
    """Make `exported` a table if it is a view, so that it can be changed, and needs no files."""
    if database.sql("FROM duckdb_views() WHERE view_name = 'exported'").fetchall():
        database.execute("""
            CREATE TABLE exported_whole AS FROM exported;
            DROP VIEW exported;
            ALTER TABLE exported_whole RENAME TO exported
        """)


def field_names(layout: Layout) -> list[str]:
    """The names for the JSON column `fields`. As in `json_line`, a lone field `value` is omitted."""
    names = [field.name for field in layout.fields]
    if layout.wide or names == ["value"]:
        return []
    return names


def _cells_of_batch(piece: Piece) -> str:
    """SQL for `COLUMNS` from the columns of `Batch.relation`."""
    entries = []
    for name in field_names(piece.layout):
        column = f"f{list(piece.batch.fields).index(name)}"
        number = f"if({column}_int, to_json({column}::BIGINT), to_json({column}))"
        entries.append(f"{literal(name)}, coalesce({number}, to_json({column}_text))")
    fields = f"json_object({', '.join(entries)})" if entries else "NULL"
    numbered = f"{piece.layout.sequence >= 0} AND sequence NOT BETWEEN {UNNUMBERED_MIN} AND {UNNUMBERED}"
    return f"device, kind, value, value_text, if({numbered}, sequence, NULL), t_event, t_gen, {fields}, NULL"
