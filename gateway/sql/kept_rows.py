"""Leaves the clean rows of large tables inside DuckDB, instead of passing them through NumPy.

A job's summary (`columnar.summary`) checks groups of rows in one query. SQL uses the same query, but only for
its checks: what they find gives the warnings, and the clean rows stay where they are. For Parquet that is the
file itself. Text is parsed once, into a table. The other rows of the chunk become batches as usual, and are
merged back by their lines. So `readings` has the same rows in the same order on both paths.

For example, one of a chunk's 100,000 rows has `ERR` for its value. The rows of that device and day form a
group that is not clean, so they become a batch. All other rows are kept.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import isfinite
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Mask
from gateway.mapreduce.columnar.cells import combinations, names_in
from gateway.mapreduce.columnar.chunks import Chunk
from gateway.mapreduce.columnar.readings import Wanted
from gateway.mapreduce.columnar.summary import GroupQuery, Groups, Summarized, Summarizer
from gateway.mapreduce.columnar.times import has_other_notations
from gateway.mapreduce.output.parquet import literal
from gateway.tables.opening.s3 import S3Path

ROWS_MIN = 1 << 16
"""A smaller chunk is loaded faster than its query is planned."""


class Kept(NamedTuple):
    """The clean rows of a chunk."""

    selects: dict[str, str]
    """A query for each kind of a wide table, or one for a long table, whose key is empty.

    Its columns are `device`, `kind`, `value` and `t_event`. With `is_partial`, `file` and `line` follow.
    """
    is_partial: bool
    """Whether other rows of the chunk follow as batches."""
    release: Callable[[], None]
    """Frees what the queries read. Call it if their rows have been copied."""


class Keeper(Summarizer):
    """Checks the chunks of one split. `tables` yields unused names."""

    def __init__(self, database: Any, wanted: Wanted, tables: Iterator[str]) -> None:
        super().__init__(database, wanted, windows=None)
        self._tables = tables
        self._last_query: _KeepingQuery | None = None
        self._table = ""

    @property
    def wants_large_chunks(self) -> bool:
        return False  # A wide table is read kind by kind within a chunk, so the size decides the order.

    def summarize(self, chunk: Chunk) -> Summarized | None:
        layout = chunk.stretches[0].table.layout
        # A kept row has only a device, a kind, a value and a time.
        has_numbering = layout.sequence >= 0 or layout.t_gen >= 0
        has_more_cells = self._wanted.fields or layout.gaps or has_numbering
        if has_more_cells or chunk.size < ROWS_MIN:
            return None
        self._table = next(self._tables)
        summarized = super().summarize(chunk)
        if summarized is None:
            self._database.execute(f"DROP TABLE IF EXISTS {self._table}")
        return summarized

    def kept(self) -> Kept:
        """The clean rows of the chunk that has just been summarized."""
        assert self._last_query is not None
        return self._last_query.kept()

    def _new_query(self, chunk: Chunk) -> GroupQuery:
        self._last_query = _KeepingQuery(self._database, chunk, self._wanted, self._table)
        return self._last_query


class _KeepingQuery(GroupQuery):
    """The summary's query, which also remembers how to select the clean rows again."""

    digits = ()
    """The user's query does its own sums, so the checks need none."""

    def __init__(self, database: Any, chunk: Chunk, wanted: Wanted, table: str) -> None:
        super().__init__(database, chunk, wanted, None)
        self._table = table
        self._rows = ""
        """SQL for the chunk's rows, which stays valid until the user's query has run."""
        self._kinds: set[str] = set()
        """The cells of the column of kinds that occur in clean rows."""
        self._left: Mask = np.zeros(0, bool)

    def run(self) -> Summarized | None:
        if self._clock.hour:  # only Python can turn such times into seconds
            return None
        summarized = super().run()
        # A valid time in another notation, such as a bare date, either keeps its place or moves to the end of
        # `readings`. That depends on the other times of its batch, so such a chunk must stay whole.
        if summarized and summarized.rest.size and has_other_notations(summarized.rest.rows, self._layout):
            return None
        return summarized

    def kept(self) -> Kept:
        rows = self._rows
        is_partial = bool(self._left.any())
        places = ""
        if is_partial:
            stretches = self._chunk.stretches
            lines = [stretch.lines for stretch in stretches]
            files = np.repeat([stretch.table.number for stretch in stretches], list(map(len, lines)))
            columns = {"file": files, "line": np.concatenate(lines), "is_left": self._left}
            self._database.register(f"{self._table}_places", columns)
            rows = f"(FROM {rows} POSITIONAL JOIN {self._table}_places WHERE NOT is_left)"
            places = ", file, line"
        selects = {}
        for field, value in self._values.items():
            kind = field.name if self._layout.wide else ""
            selects[kind] = f"""
                SELECT {self._device_sql()} AS device, {self._kind_sql(kind)} AS kind, {value} AS value,
                    {self._clock.ticks} AS t_event{places}
                FROM {rows} WHERE {self._is_selected(value)}
            """
        if self._rows == self._table:
            self._drop_columns_except(names_in(" ".join(selects.values())))
        return Kept(selects, is_partial, self._release)

    def _release(self) -> None:
        self._database.unregister(f"{self._table}_places")
        self._database.execute(f"DROP TABLE IF EXISTS {self._table}")

    def _rows_for(self, selected: str) -> str:
        split = self._tables[0].split
        is_parquet = self._layout.container == "parquet" and not self._layout.packing
        if is_parquet and not isinstance(split.file, S3Path):
            self._rows = self._cells.query(f"({self._chunk.rows.sql_query()})")
        else:
            columns = ", ".join(names_in(selected))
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

    def _rows_of(self, families: NDArray[np.uint64]) -> tuple[Mask, Chunk]:
        """Also note which rows are in the groups that are not clean. `families` are their hashes."""
        self._left, rest = super()._rows_of(families)
        return self._left, rest

    def _device_sql(self) -> str:
        layout = self._layout
        if layout.device >= 0:
            return " || '/' || ".join(self._texts[f"name{at}"] for at in (layout.device, *layout.tags))
        names = [literal(table.layout.device_name) for table in self._tables]
        return names[0] if len(names) == 1 else f"[{', '.join(names)}][{self._source} + 1]"

    def _kind_sql(self, kind_of_column: str) -> str:
        if len(self._kinds) == 1:  # a constant takes no memory
            return literal(*self._kinds)
        if self._layout.kind >= 0:
            return self._texts[f"name{self._layout.kind}"]
        return literal(kind_of_column or self._layout.kind_name)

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
