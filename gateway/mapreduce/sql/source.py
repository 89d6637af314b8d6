"""The view `source`: the rows of files under their own headings, or the store's records with their fields."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec
import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.chunks import Stretch, Table, parquet_chunks, reading_errors, text_chunks
from gateway.mapreduce.model.inputs import (
    BadFile,
    ExpectedInput,
    InputPlan,
    Selection,
    as_bad_file,
    plan_inputs,
)
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.mapreduce.sql.column_types import TypedColumns
from gateway.mapreduce.sql.database import distinct_names
from gateway.mapreduce.sql.readings import field_columns
from gateway.rules import BAD_RECORDS
from underlay.data import rules
from underlay.data.tables.blocks import blocks
from underlay.data.tables.cells import QUANTITY
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.rows import aligned_cells, fitted, is_filler
from underlay.data.tables.sniffing import outline
from underlay.data.tables.times import is_date
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.wording import counted

FILE_COLUMN = "filename"
_CHUNK_BYTES = 64 << 20
_ABOUT_SERIES = (rules.COLUMN_GUESSED, rules.SINGLE_DEVICE, rules.MIXED_SERIES, rules.SIMILAR_NAMES)
"""`source` has no devices, kinds or values."""


class _AnyTable(ExpectedInput, frozen=True):
    """Accepts a table whose columns have no clear roles, such as one without times."""

    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        try:
            return ExpectedInput.layouts_of(self, paths)
        except BadFile:
            if self.options.schema or self.options.columns:
                raise
        if len(paths) > 1:
            return [self.layouts_of([path])[0] for path in paths]
        with as_bad_file():
            layout = _outline(paths[0], self.options)
        return [
            replace(layout, missing=tuple(map(str, self.options.missing)), timezone=self.options.timezone)
        ]


def _outline(path: Path, options: TableOptions) -> Layout:
    """Without times, any row of words looks like a header. So the first row of full width is taken."""
    if options.header_line:
        return outline(path, options)
    numbered = outline(path, replace(options, columns="t_event=1", header_line=0))
    if numbered.container not in ("text", "workbook") or options.header_line == 0:
        return numbered
    if numbered.separator == " " and not options.separator and ".csv" in path.suffixes:
        return _outline(path, replace(options, separator=","))  # one column, such as of species
    width = len(numbered.names)
    for line, cells in aligned_cells(next(blocks(path, numbered)), numbered):
        filled = list(filter(str.strip, cells))
        is_full = 2 * len(filled) > width or (filled and len(cells) == width == 2)
        if is_full and not filled[0].startswith("# "):
            is_data = any(map(is_date, filled)) or all(map(QUANTITY.fullmatch, filled))
            if is_data:
                return replace(numbered, first_line=line)
            return outline(path, replace(options, header_line=line))
    return numbered


def plan_source(paths: Sequence[Path], options: TableOptions) -> InputPlan:
    """Plan the input of a query that does not use `readings`. Raises BadFile."""
    return plan_inputs(paths, _AnyTable(options, records=True, missed_keys="leave"))


def source_of_store(database: Any, timezone: str) -> None:
    """Create `source` from `readings`. A field keeps its name, even if that is `device`."""
    rows = "(SELECT * REPLACE (coalesce(fields, json_object('value', value)) AS fields) FROM readings)"
    fields = field_columns(database, rows)
    names = distinct_names([*fields, "device", "kind", "t_event"])
    cells = ", ".join(
        f"{each} AS c{at}" for at, each in enumerate([*fields.values(), "device", "kind", "time"])
    )
    database.execute(f"CREATE TABLE source_cells AS SELECT {cells}, false AS later FROM {rows}")
    layout = Layout(container="parquet", names=tuple(names), timezone=timezone)
    database.execute(
        f"CREATE VIEW source AS {TypedColumns(database, 'source_cells', layout, TableOptions()).select()}"
    )


def source_of_files(
    database: Any, plan: InputPlan, options: TableOptions, selection: Selection, *, names_files: bool
) -> list[Diagnostic]:
    """Create `source`, with the columns of several files united by name. Raises InputError."""
    found: list[Diagnostic] = []
    groups: dict[object, list[Table]] = {}
    for number, split in enumerate(plan.files):
        if layout := split.layout:
            notation = layout.separator, layout.decimal, layout.time, layout.time_format, layout.timezone
            own = number if layout.container == "parquet" else -1  # its types may differ from the others'
            groups.setdefault((layout.names, notation, own), []).append(Table(number, split, layout))
            kept = (
                each for each in layout.diagnostics if all(each.code != rule.code for rule in _ABOUT_SERIES)
            )
            found += (replace(each, subjects=(split.name,)) for each in kept)
    if not groups:
        raise BadFile("is empty", file=plan.paths[0])
    headings = dict.fromkeys(name for tables in groups.values() for name in tables[0].layout.names)
    file_column = quoted(distinct_names([*headings, FILE_COLUMN])[-1])
    selects = []
    for n, tables in enumerate(groups.values()):
        name, layout = f"source_cells{n}", tables[0].layout
        if bad := _load_cells(database, name, tables):
            found.append(
                BAD_RECORDS(f"skipped {counted(len(bad), 'row')}, such as:\n  " + "\n  ".join(bad[:3]))
            )
        typed, condition = TypedColumns(database, name, layout, options), "true"
        if selection != Selection():
            if not layout.time:
                hint = "name one with --columns t_event=NAME, or filter with WHERE"
                raise InputError(
                    "since and until need a column of times", file=tables[0].split.name, hint=hint
                )
            time_s = typed.row_time()
            condition = f"{time_s} >= '{selection.since_s}' AND {time_s} < '{selection.until_s}'"
        files = f"[{', '.join(literal(each.split.name) for each in tables)}][file + 1] AS {file_column}"
        selects.append(f"{typed.select(files) if names_files else typed.select()} WHERE {condition}")
        found += typed.diagnostics
    database.execute(f"CREATE VIEW source AS {_united(selects)}")
    return found


def _united(selects: list[str]) -> str:
    """A balanced tree, because DuckDB limits the depth of a query."""
    half = len(selects) // 2
    return (
        f"({_united(selects[:half])}) UNION ALL BY NAME ({_united(selects[half:])})" if half else selects[0]
    )


def _load_cells(database: Any, name: str, tables: list[Table]) -> list[str]:
    """Create the table that `TypedColumns` takes, in the order of the files. Returns the bad rows."""
    layout, bad = tables[0].layout, list[str]()
    cells = [f"c{at}" for at in range(len(layout.names))]
    # Short rows may be comments, so they are left to `_irregular_rows`.
    strict = [Table(n, each.split, replace(each.layout, strict_width=True)) for n, each in enumerate(tables)]
    if layout.container == "parquet":
        chunks, is_data = parquet_chunks(database, strict[0], _CHUNK_BYTES), "true"
    else:
        chunks = text_chunks(database, strict, _CHUNK_BYTES, _CHUNK_BYTES)
        header = (
            f"coalesce(trim({c}), '') = {literal(each)}" for c, each in zip(cells, layout.names, strict=True)
        )
        is_data = rf"""NOT regexp_matches(concat({", ".join(cells)}), '^\s*($|#group|#datatype|#default)')
            AND NOT ({" AND ".join(header)})"""
    database.execute(f"CREATE TABLE {name} ({' VARCHAR, '.join(cells)} VARCHAR, file INTEGER, line BIGINT)")
    irregular: list[list[Any]] = []
    for n, (rows, stretches) in enumerate(chunks):
        lines = [each.lines for each in stretches]
        files = np.repeat([each.table.number for each in stretches], list(map(len, lines)))
        database.register("chunk_places", {"file": files, "line": np.concatenate(lines)})
        rows.create_view("chunk_rows")
        with reading_errors(tables[0]):
            database.execute(f"""{f"INSERT INTO {name}" if n else f"CREATE OR REPLACE TABLE {name} AS"}
                FROM chunk_rows AS t({", ".join(cells)}) POSITIONAL JOIN chunk_places WHERE {is_data}""")
        for each in (each for each in stretches if not each.is_complete):
            irregular += _irregular_rows(each, tables[each.table.number].layout, bad)
    if irregular:
        parts = ", ".join(f"cells[{at + 1}]" for at in range(len(cells) + 2))
        listed = """(SELECT unnest(from_json(?, '[["VARCHAR"]]')) AS cells)"""
        database.execute(
            f"INSERT INTO {name} SELECT {parts} FROM {listed}", [msgspec.json.encode(irregular).decode()]
        )
        database.execute(f"CREATE OR REPLACE TABLE {name} AS FROM {name} ORDER BY file, line")
    database.execute(f"ALTER TABLE {name} ADD later BOOLEAN DEFAULT false")
    for number, _, each_layout in strict:
        for first, last in each_layout.second_pass:
            database.execute(
                f"UPDATE {name} SET later = true WHERE file = {number} AND line BETWEEN {first} AND {last}"
            )
    return bad


def _irregular_rows(stretch: Stretch, layout: Layout, bad: list[str]) -> Iterator[list[Any]]:
    """The cells, file and line of the rows that DuckDB did not get."""

    def on_bad(line: int, why: str) -> None:
        bad.append(f"{stretch.table.split.name} line {line}: {why}")

    taken = set(stretch.lines.tolist())
    for block in stretch.blocks(np.zeros(len(taken), bool)):
        for line, cells in aligned_cells(block, layout, on_bad):
            try:
                if line not in taken and not is_filler(cells, layout):
                    "".join(cells).encode()
                    yield [*(cell or None for cell in fitted(cells, layout)), stretch.table.number, line]
            except UnicodeError:
                on_bad(line, "it is not in the encoding of the lines above; use --encoding")
            except ValueError as error:
                on_bad(line, str(error))
