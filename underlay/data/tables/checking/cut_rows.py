"""Detects truncated rows, and rows that stray quotes have joined.

After a power cut, `21.5` may read as `2`. But some programs leave out the empty cells at the end of a row,
and an editor may leave out the last line end. So a row that ends early is bad only if its last number breaks
the notation of its column. Any other such row is used, with a warning.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.checking.series_rules import Rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import BLOCK_BYTES, blocks
from underlay.data.tables.opening.last_rows import has_cut_number
from underlay.data.tables.parsing.rows import cells_of, fitted
from underlay.diagnostics import Diagnostic

_ROW_CHARACTERS_MAX = 80
_NUMBERS_PER_CUT_MIN = 20
"""So many numbers with decimals outweigh one without."""
_COMPARED_CELLS = 20_000
_COMPARED_ROWS_MIN = 100
_NUMBER = re.compile(r" *[-+]?(?P<whole>\d+)(?:[.,](?P<decimals>\d*))?")
_OTHER_BYTES = bytes(byte for byte in range(256) if byte not in b'"\n')


def with_cut_digits(layout: Layout, rows: Rows, *, whole: bool) -> Layout:
    """Note the columns in which a number without decimals must have been cut off.

    `whole` says that the sample `rows` is the whole file.
    """
    if layout.container != "text" or not rows:
        return layout
    places = {field.at for field in layout.fields if field.numeric}
    if whole:  # only the columns in which a row may end early matter
        places &= {len(row) - 1 for row in rows if len(row) < len(layout.names) or row is rows[-1]}
    else:
        row_count = max(_COMPARED_ROWS_MIN, _COMPARED_CELLS // len(layout.names))
        rows = [*rows[: -1 : len(rows) // row_count + 1], rows[-1]]
    digits_max = {at: _cut_digits_max(rows, at, layout) for at in sorted(places)}
    return replace(layout, cut_digits_max={at: digits for at, digits in digits_max.items() if digits})


def cut_rows(path: Path, layout: Layout, rows: Rows, *, more_quotes: bool) -> Iterator[Diagnostic]:
    """Warn about joined rows, and about rows that are used although they may be truncated.

    `more_quotes` says that the file may have quotes outside the sample `rows`.
    """
    if layout.container != "text" or not rows:
        return
    searched_rows: Iterable[list[str]] = rows
    if more_quotes:
        searched_rows = chain(rows, _rarely_quoted(path, layout))
    yield from _swallowed(layout, searched_rows)
    numeric = {field.at for field in layout.fields if field.numeric}
    suspects = []
    for row in rows:
        # A short row that ends in a numeric column may have been cut inside that number.
        is_short = len(row) < len(layout.names)
        last_at = len(row) - 1
        if is_short and last_at in numeric and row[last_at].strip():
            with suppress(ValueError):  # such a row is left out and counted
                fitted(row, layout)
                suspects.append(row)
    # If half of the rows or more are short, the program writes them that way.
    if 2 * len(suspects) >= len(rows):
        return
    ends_in_number = len(rows[-1]) - 1 in numeric
    is_used = not has_cut_number(rows[-1], layout)
    if not suspects and ends_in_number and is_used and _ends_early(path, layout, rows):
        suspects = [rows[-1]]
    if suspects:
        shown = layout.separator.join(suspects[0])[-_ROW_CHARACTERS_MAX:]
        more = f", like {len(suspects) - 1:,} more," if len(suspects) > 1 else ""
        hint = "Remove it if its last value is truncated."
        yield rules.MALFORMED_ROW(f"the row {shown!r}{more} ends early but is used", hint)


def _cut_digits_max(rows: Rows, at: int, layout: Layout) -> int:
    """The most digits of a number that has lost its decimals, or 0 if the column cannot show that.

    All numbers that do not end a row early must have decimals. If one has a final zero, as in `22.0`, the
    program never writes `22`. Otherwise it may, and only a number with fewer digits than any other is cut.
    """
    digit_counts = []
    keeps_zeros = False
    suspect_count = 0
    for row in rows:
        number = _NUMBER.fullmatch(row[at]) if at < len(row) else None
        if not number:
            continue
        if number["decimals"] and layout.decimal in number[0]:
            digit_counts.append(len(number["whole"]))
            keeps_zeros = keeps_zeros or number["decimals"].endswith("0")
        elif at == len(row) - 1 and (len(row) < len(layout.names) or row is rows[-1]):
            suspect_count += 1
        else:
            return 0
    if len(digit_counts) < _NUMBERS_PER_CUT_MIN * max(suspect_count, 1):
        return 0
    return max(digit_counts) if keeps_zeros else min(digit_counts) - 1


def _rarely_quoted(path: Path, layout: Layout) -> Iterator[list[str]]:
    """Yield the rows of blocks in which a quote is still open at the end of a line.

    Yield nothing if the file seems to have quotes in every row.
    """
    for n, block in enumerate(blocks(path, layout)):
        _, data = block
        if n == 0 and data.count(b'"') >= data.count(b"\n"):
            return
        if _has_open_quote(data):
            yield from (cells for _, cells in cells_of(block, layout.separator))


def _has_open_quote(data: bytes) -> bool:
    """Whether some line has an odd number of quotes."""
    if b'"' not in data:
        return False
    quotes_and_line_feeds = data.translate(None, _OTHER_BYTES)
    return b'"' in quotes_and_line_feeds.replace(b'""', b"")


def _swallowed(layout: Layout, rows: Iterable[list[str]]) -> Iterator[Diagnostic]:
    """Warn if a row lies inside a quoted cell. Two stray quotes, as in `6" pipe`, have that effect."""
    multiline_cells = (cell for cell in chain.from_iterable(rows) if "\n" in cell)
    for cell in multiline_cells:
        for line in cell.split("\n")[1:]:
            if line.count(layout.separator) != len(layout.names) - 1:
                continue
            if line:
                hint = "If it is a row, remove the quotes."
                yield rules.MALFORMED_ROW(f"{line[:_ROW_CHARACTERS_MAX]!r} is inside a quoted cell", hint)
            return


def _ends_early(path: Path, layout: Layout, rows: Rows) -> bool:
    """Whether the file stops without a line end, in a cell that is shorter than all others of its column."""
    *earlier_rows, last_row = rows
    cells_above = [row[-1] for row in earlier_rows if len(row) == len(last_row)]
    lengths = [len(cell) for cell in cells_above if cell.strip()]
    if not layout.in_place or len(lengths) < 2:
        return False
    last_cell = last_row[-1]
    if not last_cell or len(last_cell) >= min(lengths):
        return False
    return _last_byte(path) not in b"\r\n"


def _last_byte(path: Path) -> bytes:
    """The last byte of a file before its padding."""
    with path.open("rb") as file:
        for end in range(file.seek(0, os.SEEK_END), 0, -BLOCK_BYTES):
            start = file.seek(max(0, end - BLOCK_BYTES))
            data = file.read(end - start)
            if data != bytes(len(data)):
                return data.rstrip(b"\0")[-1:]
    return b""
