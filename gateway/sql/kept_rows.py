"""Leaves the clean rows of large tables inside DuckDB, instead of passing them through NumPy.

A job's summary (`columnar.summary`) checks groups of rows in one query. SQL uses the same query, but only for
its checks: what they find gives the warnings. If all groups of a chunk are clean, its rows are *kept*:
`readings` selects them from the chunk's relation. For Parquet that is the file itself. Text is parsed once,
into a table.

Any other chunk becomes batches, as does one with `ERR` for a value. `readings` has the same rows in the same
order on both paths.
"""

from __future__ import annotations

from math import isfinite
from typing import Any

import numpy as np

from gateway.mapreduce.columnar.batch import Mask
from gateway.mapreduce.columnar.cells import combinations, names_in
from gateway.mapreduce.columnar.chunks import Chunk
from gateway.mapreduce.columnar.readings import BatchSpec
from gateway.mapreduce.columnar.summary import GroupQuery, Groups, Summarized, Summarizer
from gateway.mapreduce.output.parquet import literal
from gateway.sql.exported_parts import ExportedParts
from gateway.tables.layout import Field
from gateway.tables.opening.s3 import S3Path

ROWS_MIN = 1 << 16
"""A smaller chunk is loaded faster than its query is planned."""


class Keeper(Summarizer):
    """Checks the chunks of one split. It adds the kept rows to `parts`."""

    def __init__(self, database: Any, wanted: BatchSpec, parts: ExportedParts) -> None:
        super().__init__(database, wanted, windows=None)
        self._parts = parts
        self._last_query: _KeepingQuery | None = None
        self._table = ""

    @property
    def wants_large_chunks(self) -> bool:
        return False  # A wide table is read kind by kind within a chunk, so the size decides the order.

    def summarize(self, chunk: Chunk) -> Summarized | None:
        layout = chunk.layout
        # A kept row has only a device, a kind, a value and a time.
        has_numbering = layout.sequence >= 0 or layout.t_gen >= 0
        has_more_cells = self._wanted.fields or layout.gaps or has_numbering
        if has_more_cells or chunk.size < ROWS_MIN:
            return None
        self._table = next(self._parts.table_names)
        summarized = super().summarize(chunk)
        if summarized and summarized.summaries:
            assert self._last_query is not None
            self._parts.add_kept(self._last_query.selects())
        else:
            self._database.execute(f"DROP TABLE IF EXISTS {self._table}")
        return summarized

    def _new_query(self, chunk: Chunk) -> GroupQuery:
        self._last_query = _KeepingQuery(self._database, chunk, self._wanted, self._table)
        return self._last_query


class _KeepingQuery(GroupQuery):
    """The summary's query, which also remembers how to select the clean rows again."""

    digits = ()
    """The user's query does its own sums, so the checks need none."""
    may_leave_rows = False
    """Merging them with the kept rows, in the order of their lines, takes as long as loading all rows."""

    def __init__(self, database: Any, chunk: Chunk, wanted: BatchSpec, table: str) -> None:
        super().__init__(database, chunk, wanted, None)
        self._table = table
        self._rows = ""
        """SQL for the chunk's rows, which stays valid until the user's query has run."""
        self._kinds: set[str] = set()
        """The cells of the column of kinds that occur in clean rows."""

    def run(self) -> Summarized | None:
        if self._clock.hour:  # only Python can turn such times into seconds
            return None
        return super().run()

    def selects(self) -> list[str]:
        """Queries for `device`, `kind`, `value` and `t_event`. A wide table has one for each kind."""
        selects = []
        for field, value in self._values.items():
            selects.append(f"""
                SELECT {self._device_sql()} AS device, {self._kind_sql(field)} AS kind, {value} AS value,
                    {self._clock.ticks} AS t_event
                FROM {self._rows} WHERE {self._is_selected(value)}
            """)
        if self._rows == self._table:
            self._drop_columns_except(names_in(" ".join(selects)))
        return selects

    def _rows_for(self, sql: str) -> str:
        split = self._tables[0].split
        is_parquet = self._layout.container == "parquet" and not self._layout.packing
        if is_parquet and not isinstance(split.file, S3Path):
            self._rows = self._cells.query(f"({self._chunk.rows.sql_query()})")
        else:
            columns = ", ".join(names_in(sql))
            self._cells.run(
                f"CREATE OR REPLACE TABLE {self._table} AS SELECT {columns} FROM {self._cells.query()}"
            )
            self._rows = self._table
        return self._rows

    def _clean(self, groups: Groups, candidates: Mask) -> Mask:
        """Also leave a group whose names SQL would spell differently, as with a blank around a cell."""
        clean = super()._clean(groups, candidates)
        layout = self._layout
        if layout.device >= 0:
            parts, codes = combinations([groups.texts[f"name{at}"] for at in (layout.device, *layout.tags)])
            spelled = np.array(["/".join(cells) if all(cells) else None for cells in parts], object)[codes]
            clean &= spelled == np.array(groups.device.values, object)[groups.device.codes]
        if layout.kind >= 0:
            cells = groups.columns[f"name{layout.kind}"]
            clean &= (cells != "") & (cells == np.array(groups.kind.values, object)[groups.kind.codes])
            self._kinds = set(cells[clean].tolist())
        return clean

    def _device_sql(self) -> str:
        layout = self._layout
        if layout.device >= 0:
            return " || '/' || ".join(self._texts[f"name{at}"] for at in (layout.device, *layout.tags))
        names = [literal(table.layout.device_name) for table in self._tables]
        return names[0] if len(names) == 1 else f"[{', '.join(names)}][{self._source} + 1]"

    def _kind_sql(self, field: Field) -> str:
        if len(self._kinds) == 1:  # a constant takes no memory
            return literal(*self._kinds)
        if self._layout.kind >= 0:
            return self._texts[f"name{self._layout.kind}"]
        return literal(field.name if self._layout.wide else self._layout.kind_name)

    def _is_selected(self, value: str) -> str:
        """SQL for whether a row gives a record. In a wide table, an empty cell does not."""
        conditions = [f"{value} IS NOT NULL" if self._layout.wide else "true"]
        for sign, bound_s in ((">=", self._selection.since_s), ("<", self._selection.until_s)):
            if isfinite(bound_s):
                conditions.append(f"{self._clock.ticks} {sign} '{bound_s!r}'::DOUBLE")
        return " AND ".join(conditions)

    def _drop_columns_except(self, needed: list[str]) -> None:
        """Free the memory of the columns that only the checks have used."""
        for column in self._database.table(self._table).columns:
            if column not in needed:
                self._database.execute(f"ALTER TABLE {self._table} DROP {column}")
