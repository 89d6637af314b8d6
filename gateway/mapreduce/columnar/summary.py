"""Aggregates and checks a chunk's `Relation` in one query, so that its rows stay inside DuckDB.

The query groups rows by the cells that name their series, and by an interval of time that fits in a window.
Python then interprets names, hours and the selection once for each group. A group is *clean* if

- its times are valid, and strictly rise or fall, so that no instant occurs twice;
- its first and last time are in the same windows, on the same day in UTC, and both selected or both not;
- each value is missing, or a plain number that the digits of an exact sum hold.

The rows of any other group are left to `Readings`. So a bad row slows down only its own group.

A *chunk* is a bounded number of rows in DuckDB (`chunks`). A *wide* table has a column for each kind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from math import gcd
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.columnar.batch import WHOLE_LIMIT, Doubles, Integers, Mask, Texts
from gateway.mapreduce.columnar.cells import constant, or_nan, text_of
from gateway.mapreduce.columnar.chunks import Chunk, reading_errors
from gateway.mapreduce.columnar.panes import panes_of
from gateway.mapreduce.columnar.readings import VALUE, BatchSpec, aliased_kinds, selected, sources_of
from gateway.mapreduce.columnar.relation import Relation
from gateway.mapreduce.columnar.states import DIGIT_BITS
from gateway.mapreduce.columnar.times import clock_of
from gateway.tables.layout import Field

DAY_S = 86_400
DIGITS = {"digit0": 0, "digit1": -1, "digit2": -2, "digit3": -3}
"""The columns that hold the digits of an exact sum, and the position of each digit.

Together they hold all bits of any number that is at least 2**-44.
"""
GROUP_ROWS_MIN = 8
"""If the average group is smaller, processing the groups is slower than processing their rows."""
CLEAN_SHARE_MIN = 0.5
"""The least share of clean rows at which summarizing saves time. All other rows are read twice."""
_TRIAL_ROWS = 1 << 15
_KINDS_MAX = 16
"""Each selected column of a wide table adds a dozen aggregates to the query."""


class Summary(NamedTuple):
    """Clean groups of selected records. Each column has one entry for each group."""

    device: Texts
    kind: Texts
    file: Integers
    figures: dict[str, NDArray[Any]]
    """`first_s`, `last_s`, the counts `readings`, `numbers` and `zeros`, `min`, `max` and the `DIGITS`."""


class Summarized(NamedTuple):
    """The result of summarizing a chunk: its clean groups, and the rows that must still be read."""

    summaries: list[Summary]
    unselected: int
    left: Mask
    """The rows that are in no clean group."""
    rest: Chunk
    """The same rows. Only the columns that the job reads have cells."""


class Summarizer:
    """Summarizes the chunks of a task.

    Summarizing saves no time if the rows are in random order, or if a window has few rows. It is therefore
    tried on a chunk's first rows only, until it succeeds. After consecutive failures, 1, 4, 16, ... chunks
    are skipped before the next trial.
    """

    def __init__(self, database: Any, wanted: BatchSpec, windows: Windows | None) -> None:
        self._database = database
        self._wanted = wanted
        self._windows = windows
        self._is_paying = False
        """Whether the last attempt succeeded, so that the next chunk needs no trial."""
        self._failures = self._chunks_to_skip = 0

    @property
    def wants_large_chunks(self) -> bool:
        return self._is_paying

    def summarize(self, chunk: Chunk) -> Summarized | None:
        """Aggregate a chunk inside DuckDB. None if all rows are left to `Readings`. Raises BadFile."""
        if not chunk.size or not _is_supported(chunk, self._wanted):
            return None
        if self._chunks_to_skip:
            self._chunks_to_skip -= 1
            return None
        if not self._is_paying and chunk.size > _TRIAL_ROWS:
            head = chunk.part(chunk.rows.limit(_TRIAL_ROWS), np.arange(chunk.size) < _TRIAL_ROWS)
            if not self._query(head):
                return None
        summarized = self._query(chunk)
        if summarized:
            self._is_paying = True
            self._failures = 0
        return summarized

    def _new_query(self, chunk: Chunk) -> GroupQuery:
        return GroupQuery(self._database, chunk, self._wanted, self._windows)

    def _query(self, chunk: Chunk) -> Summarized | None:
        from duckdb import OutOfMemoryException  # noqa: PLC0415 - the row path must work without DuckDB

        summarized = None
        self._database.execute("drop table if exists chunk_rest")
        with reading_errors(chunk.tables[0]), suppress(OutOfMemoryException):
            summarized = self._new_query(chunk).run()
        self._database.execute("drop table if exists chunk_groups")
        if summarized is None:
            self._is_paying = False
            self._chunks_to_skip = 4**self._failures
            self._failures += 1
        return summarized


def _is_supported(chunk: Chunk, wanted: BatchSpec) -> bool:
    """Whether the chunk can be summarized: each record must be one number that needs no conversion."""
    layouts = [stretch.table.layout for stretch in chunk.stretches]
    if layouts[0].units or layouts[0].column_units or layouts[0].shape != "readings":
        return False
    if any(layout.copies for layout in layouts):
        return False
    sources = sources_of(layouts[0], wanted)
    for kind, fields in sources:
        value = kind or fields[VALUE]
        if value is None or value.text or any(field != value for field in fields.values()):
            return False
    return 0 < len(sources) <= _KINDS_MAX


class Groups(NamedTuple):
    """The groups of a chunk. An invalid time is NaN."""

    columns: dict[str, NDArray[Any]]
    texts: dict[str, Texts]
    device: Texts
    kind: Texts
    in_seconds: Callable[[Doubles], Doubles]
    first_s: Doubles
    last_s: Doubles


class GroupQuery:
    """Creates and interprets the table `chunk_groups`. `sql.kept_rows` extends it."""

    digits: tuple[str, ...] = tuple(DIGITS)
    """The digits of the exact sums. Without any, there are no sums."""
    may_leave_rows = True
    """Whether the clean groups are summarized although others are not."""

    def __init__(self, database: Any, chunk: Chunk, wanted: BatchSpec, windows: Windows | None) -> None:
        self._database = database
        self._chunk = chunk
        self._selection = wanted.selection
        self._windows = windows
        self._layout = layout = chunk.layout
        self._tables = chunk.tables
        self._relation = Relation(database, chunk._replace(rows=self._rows_with_tables()))
        self._cells = self._relation.cells
        self._clock = clock_of(self._cells, layout)
        value_fields = [fields[VALUE] for _, fields in sources_of(layout, wanted)]
        self._fields = [field for field in value_fields if field]
        self._values: dict[Field, str] = {}
        """The name of each field's number in `Cells.query`. It is NULL if the value is missing."""
        self._texts = {f"name{at}": self._cells.named(text_of(at)) for at in self._relation.name_places}
        self._texts |= {f"hour{n}": name for n, name in enumerate(self._clock.hour)}
        interval = f"floor({self._clock.ticks} / {_interval_s(windows) * self._clock.per_second})"
        self._keys = [*self._texts.values(), self._cells.named(interval)]
        self._source = "0"
        """SQL for a row's index in `_tables`."""
        if len(self._tables) > 1:
            self._source = self._cells.named(f"#{len(self._cells.types)}")
            self._keys.append(self._source)
        slow_keys = []
        if self._clock.hour:
            slow_keys = [*self._clock.hour[1:], self._cells.named(interval)]
        fast_keys = [key for key in self._keys if key not in slow_keys]
        self._family = f"hash({', '.join(fast_keys)})"
        """SQL for a hash of the group's key, without the parts that are slow to parse.

        If one group is left to `Readings`, so is its whole family. Its rows can then be found again without
        parsing their minutes.
        """

    def run(self) -> Summarized | None:
        """Run the query. None if the groups are too many, or the clean ones too few."""
        [(count,)] = self._database.execute(self._sql()).fetchall()
        if count * GROUP_ROWS_MIN > self._chunk.size:
            return None
        groups = self._fetch()
        sizes = groups.columns["size"]
        assert sizes.sum() == self._chunk.size, "DuckDB must read the rows that were counted"
        valid = self._valid(groups)
        is_selected = selected(
            self._selection, self._layout, groups.device, groups.kind, groups.first_s, groups.last_s
        )
        # A group need not be read again if it is clean, or if it is valid and outside the selection.
        is_settled = self._clean(groups, valid & is_selected) | (valid & ~is_selected)
        families = groups.columns["family"]
        is_left = np.isin(families, families[~is_settled])
        if is_left.any() and not self.may_leave_rows:
            return None
        if sizes[~is_left].sum() < CLEAN_SHARE_MIN * self._chunk.size:
            return None
        left, rest = self._rows_of(families[is_left])
        assert rest.size == sizes[is_left].sum(), "every row counts once"
        summaries = list(self._summaries(groups, is_selected & ~is_left))
        unselected = int(sizes[~is_selected & ~is_left].sum())
        return Summarized(summaries, unselected, left, rest)

    def _rows_with_tables(self) -> Any:
        """The chunk's rows as a relation.

        If there are several tables, a last column has each row's index in `_tables`.
        """
        rows = self._chunk.rows
        if len(self._tables) == 1:
            return rows
        self._database.register("sources", {"n": self._chunk.sources})
        rows.create_view("whole_chunk")
        return self._database.sql("from whole_chunk positional join sources")

    def _sql(self) -> str:
        clock = self._clock
        keys = ", ".join(self._keys)
        columns = {name: f"coalesce({text}, '')" for name, text in self._texts.items()}
        times = f"list({clock.ticks})"
        rising = f"if({times}[1] > {times}[-1], list_reverse({times}), {times})"
        # After one step that does not rise, the result stays infinite.
        last = f"list_reduce({rising}, lambda a, b: if(a < b, b, 'inf'::double))"
        columns |= {
            "size": "count(*)",
            "source": self._source,
            "family": self._family,
            "earliest": or_nan(f"min({clock.ticks})"),
            "latest": or_nan(f"max({clock.ticks})"),
            "is_ordered": f"coalesce(isfinite({last}), false)",
            "is_odd": f"bool_or({self._relation.has_odd_numbering()}) is true",
        }
        for field in self._fields:
            columns |= {f"v{field.at}_{name}": sql for name, sql in self._figures_sql(field).items()}
        results = ", ".join([keys, *(f"{sql} as {name}" for name, sql in columns.items())])
        return f"""
            create temp table chunk_groups as
            select {results} from {self._rows_for(results)} group by {keys}
        """

    def _rows_for(self, sql: str) -> str:
        """SQL for the chunk's rows, with at least the named expressions that occur in `sql`."""
        return self._cells.query()

    def _figures_sql(self, field: Field) -> dict[str, str]:
        layout, named = self._layout, self._cells.named
        cell = self._relation.numbers(field)
        is_text = named(cell.is_text)
        value = self._values[field] = named(f"if({is_text}, null, {cell.number})")
        figures = {
            "numbers": f"count({value})",
            "zeros": f"coalesce(count_if({value} = 0), 0)::bigint",
            "min": f"coalesce(min({value}), 'inf'::double)",
            "max": f"coalesce(max({value}), '-inf'::double)",
        }
        if layout.wide:  # an empty cell is no record
            ticks = f"if({value} is null, null, {self._clock.ticks})"
            figures |= {"earliest": or_nan(f"min({ticks})"), "latest": or_nan(f"max({ticks})")}
        rest = value
        for name in self.digits:  # each step is exact, and so are sums of whole doubles below WHOLE_LIMIT
            digit = named(f"trunc({rest})")
            figures[name] = f"coalesce(sum({digit}), 0)"
            rest = named(f"({rest} - {digit}) * {1 << DIGIT_BITS}")
        # A cell is odd if it is text that does not mean "missing", or if it has bits below the last digit.
        has_rest = f"{rest} != 0" if self.digits else "false"
        is_odd = named(f"if({is_text}, not {self._relation.is_missing(field)}, {has_rest})")
        # The group is also odd if the sum of one digit could be too large for a double to hold exactly.
        greatest = f"greatest(-min({value}), max({value}), {1 << DIGIT_BITS})"
        figures["is_odd"] = f"(bool_or({is_odd}) or {greatest} >= {WHOLE_LIMIT} / count(*)) is true"
        return figures

    def _fetch(self) -> Groups:
        query = f"select * exclude ({', '.join(self._keys)}) from chunk_groups"
        columns = self._database.execute(query).fetchnumpy()
        texts = {name: Texts.of(columns[name]) for name in self._texts}
        device, kind = self._relation.series(columns["source"], lambda at: texts[f"name{at}"])
        kind = aliased_kinds(self._layout, kind)
        hour_columns = [texts[f"hour{n}"] for n in range(len(self._clock.hour))]
        in_seconds = self._clock.converter(hour_columns)
        first_s = in_seconds(columns["earliest"])
        last_s = in_seconds(columns["latest"])
        return Groups(columns, texts, device, kind, in_seconds, first_s, last_s)

    def _valid(self, groups: Groups) -> Mask:
        """The groups without a bad row."""
        valid: Mask = self._relation.is_plausible(groups.first_s, groups.last_s) & ~groups.columns["is_odd"]
        for cells in groups.texts.values():
            valid &= ~cells.test(lambda cell: "\r" in cell)  # the row reader changes line ends
        return valid

    def _clean(self, groups: Groups, candidates: Mask) -> Mask:
        first_s, last_s = groups.first_s, groups.last_s
        clean = candidates & (self._selection.since_s <= first_s) & (last_s < self._selection.until_s)
        clean &= groups.columns["is_ordered"] & (first_s // DAY_S == last_s // DAY_S)
        for field in self._fields:
            clean &= ~groups.columns[f"v{field.at}_is_odd"]
        if self._windows:
            _, panes = panes_of(np.concatenate([first_s[clean], last_s[clean]]), self._windows)
            first_panes, last_panes = np.split(panes, 2)
            clean[np.flatnonzero(clean)] = first_panes == last_panes
        return clean

    def _summaries(self, groups: Groups, clean: Mask) -> Iterator[Summary]:
        columns, kind = groups.columns, groups.kind
        files = np.array([table.number for table in self._tables])[columns["source"]]
        for field in self._fields:
            prefix = f"v{field.at}_"
            figures = {
                name.removeprefix(prefix): columns[name] for name in columns if name.startswith(prefix)
            }
            figures |= {"readings": columns["size"], "first_s": groups.first_s, "last_s": groups.last_s}
            if self._layout.wide:
                kind = Texts([field.name], constant(0, len(files)))
                figures["readings"] = figures["numbers"]
                figures["first_s"] = groups.in_seconds(figures["earliest"])
                figures["last_s"] = groups.in_seconds(figures["latest"])
            kept = clean & (figures["readings"] > 0)
            if kept.any():
                figures = {name: column[kept] for name, column in figures.items()}
                yield Summary(groups.device.take(kept), kind.take(kept), files[kept], figures)

    def _rows_of(self, families: NDArray[np.uint64]) -> tuple[Mask, Chunk]:
        """Read the rows of these families again, and return them as a mask and as a chunk.

        The first query could list each group's rows, but that would slow down every clean chunk.
        """
        layout = self._layout
        cells = self._cells
        marked = np.zeros(self._chunk.size, bool)
        if not len(families):
            return marked, Chunk(None, [])
        used_places = [*self._relation.name_places, *layout.time, layout.sequence, layout.t_gen]
        used_places += [field.at for field in self._fields]
        columns = ["null"] * len(layout.names)
        for at in range(len(columns)):
            if at in used_places:
                columns[at] = cells.named(f"#{at + 1}")
        place = cells.named("row_number() over () - 1")
        self._database.register("left_families", {"family": families})
        cells.run(f"""
            create temp table chunk_rest as select {", ".join(columns)}, {place} as place
            from {cells.query()} where {self._family} in (from left_families) order by place
        """)
        marked[cells.array("place", "chunk_rest")] = True
        return marked, self._chunk.part(self._database.table("chunk_rest"), marked)


def _interval_s(windows: Windows | None) -> int:
    """Choose the time interval for grouping, so that a group rarely crosses the edge of a window.

    This is only a guess. `GroupQuery._clean` checks each group.
    """
    if windows is None:
        return DAY_S
    if windows.zone:
        # Take the edges of one example window, in November 2023, to learn the zone's offset.
        recent_start_s = windows.starts(1.7e9)[0]
        return gcd(3600, int(recent_start_s), int(windows.end(recent_start_s)))
    return gcd(DAY_S, int(windows.size_s), int(windows.slide_s))
