"""Finds the distinct cells of a few columns in a whole table. DuckDB condenses large blocks first.

`places`, `needed` and `time` are indexes of columns, from 0.
"""

from __future__ import annotations

import glob
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from operator import itemgetter
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.columns.column_types import values_in
from gateway.tables.database import connect, has_duckdb
from gateway.tables.detecting.headers import SAMPLE_ROWS, with_sections
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import reads_file
from gateway.tables.parsing.rows import aligned_cells
from underlay.errors import InputError

_BLOCK_BYTES = 16 << 20
_CONDENSED_BYTES_MIN = 2 << 20
"""Smaller blocks are read in Python, which finishes them before DuckDB would have started."""
_VALUES_MIN = 5
"""How many distinct values decide a column's type. Fewer may all be the error words of a failing sensor."""


@reads_file
def distinct_rows(
    path: Path, layout: Layout, places: Sequence[int], needed: int, rows_max: float = float("inf")
) -> list[list[str]]:
    """One row for each combination of cells at `places`, among the rows with a cell at `needed`.

    Its other cells may be blank. The search ends once it has more than `rows_max`.
    """
    key_of = itemgetter(*places)
    last_at = max(*places, needed)
    by_key: dict[object, list[str]] = {}
    for block in blocks(path, layout, size_bytes=_BLOCK_BYTES):
        _, data = block
        rows = _condensed(data, layout, places, needed) or map(itemgetter(1), aligned_cells(block, layout))
        by_key |= {key_of(row): row for row in rows if len(row) > last_at and row[needed].strip()}
        if len(by_key) > rows_max:
            break
    # Leave out repeated headers.
    return [row for row in by_key.values() if row[needed] != layout.names[needed]]


def later_values(
    files: Sequence[tuple[Path, Layout]], missing: Sequence[object], time: int, places: list[int]
) -> dict[int, list[str]]:
    """Search files until each column has shown enough different values to give it a type."""
    by_column: dict[int, list[str]] = {at: [] for at in places}
    for path, layout in files:
        if places and layout.container in ("text", "workbook"):
            with suppress(InputError):  # it is raised again when this file's layout is completed
                layout = with_sections(path, replace(layout, time=(time,)))
        # A search ends early once it has enough rows. Repeat it for the columns that still lack values, until
        # it covers the file or settles no further column.
        while places:
            searched_places = places
            rows = distinct_rows(path, layout, places, needed=time, rows_max=SAMPLE_ROWS)
            timed_rows = [row for row in rows if any(map(str.isdecimal, row[time]))]
            for at in places:
                cells = by_column[at] + [row[at] for row in timed_rows]
                by_column[at] = sorted(values_in(dict.fromkeys(cells), missing))
            places = [at for at in places if len(by_column[at]) < _VALUES_MIN]
            if len(rows) < SAMPLE_ROWS or places == searched_places:
                break
    return by_column


def _condensed(data: bytes, layout: Layout, places: Sequence[int], needed: int) -> list[list[str]] | None:
    """Have DuckDB find a block's distinct rows. None if the block is left to the row reader."""
    has_fixed_columns = not layout.sections and layout.separator != " "
    if len(data) < _CONDENSED_BYTES_MIN or not has_fixed_columns or not has_duckdb():
        return None
    if b'"' in data and b' "' in data:  # DuckDB treats blanks before a quote differently
        return None
    columns = {f"c{at}": "varchar" for at in range(len(layout.names))}
    cells = {needed: f"any_value(c{needed})"} | {at: f"c{at}" for at in places}
    selected = ", ".join(cells.get(at, "''") for at in range(len(columns)))
    with tempfile.TemporaryDirectory(prefix="birdhouse-table-") as folder, connect() as database:
        import duckdb  # noqa: PLC0415 - it may be missing

        file = Path(folder, "block.csv")
        file.write_bytes(data)
        name = glob.escape(str(file)).replace("'", "''")
        separator = layout.separator.replace("'", "''")
        query = f"""
            select {selected} from read_csv('{name}', columns = {columns}, delim = '{separator}', quote = '"',
                escape = '"', header = false, auto_detect = false, buffer_size = {4 << 20})
            where if(c{needed} >= '!', true, regexp_matches(c{needed}, '\\S')) group by all"""
        try:
            return [[cell or "" for cell in row] for row in database.sql(query).fetchall()]
        except duckdb.InvalidInputException:  # a malformed row
            return None
