"""Presents the rows of files to DuckDB in chunks of bounded size, and keeps each row's line number.

DuckDB cannot read a range of bytes, does not number lines, and has its own rules for quotes and short rows.
So text is copied to a temporary file as *regular* CSV, which DuckDB and the row reader parse alike. Most
blocks are regular already. The others are divided into cells by the row reader, and written again.

The *row reader* (`gateway.tables.parsing.rows`) is the slower path, which defines what a row means. A
*block* is the number of a line, and the text of some rows from that line on.
"""

from __future__ import annotations

import csv
import glob
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, partial
from io import BytesIO, StringIO
from itertools import chain, compress
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.columnar.batch import Integers, Mask
from gateway.mapreduce.inputs.splits import FileSplit, as_bad_file
from gateway.tables.copies import WHOLE_ROW
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, Block, blocks, count_lines, parquet_blocks
from gateway.tables.opening.containers import ParquetRows, parquet_errors, parquet_rows
from gateway.tables.parsing.rows import aligned_cells, fitted
from underlay.kernel.temporary import temporary_folder

_TEXT_BYTES_MAX = 1 << 22
"""DuckDB's buffer must hold a row. A block that is longer than this goes to the row reader."""
_REGULAR_SHARE_MIN = 0.9
"""With fewer regular lines, writing a block again is faster than leaving the others to the row reader."""
_UNREADABLE = re.compile("[\0\r\udc80-\udcff]")


class Table(NamedTuple):
    """A split of one file, and its place among those of a task."""

    number: int
    split: FileSplit
    layout: Layout


class Stretch(NamedTuple):
    """Consecutive rows of one table."""

    table: Table
    lines: Integers
    """The line numbers of the rows that DuckDB gets."""
    is_complete: bool
    """Whether DuckDB gets all rows of the stretch."""
    blocks: Callable[[Mask], Iterable[Block]]
    """Returns text for the row reader, with at least the marked rows and those that DuckDB does not get."""
    line_count: int
    """All its lines, including those that DuckDB does not get."""


class Chunk(NamedTuple):
    """Rows of tables with the same columns. A chunk is valid until the next one is read."""

    rows: Any
    """A relation of DuckDB, in the order of `stretches`."""
    stretches: list[Stretch]

    @property
    def size(self) -> int:
        return sum(len(stretch.lines) for stretch in self.stretches)

    @property
    def layout(self) -> Layout:
        return self.stretches[0].table.layout

    @property
    def tables(self) -> list[Table]:
        return list({stretch.table.number: stretch.table for stretch in self.stretches}.values())

    @property
    def lines(self) -> Integers:
        return np.concatenate([stretch.lines for stretch in self.stretches])

    @property
    def files(self) -> Integers:
        """The number of each row's table."""
        numbers = np.array([stretch.table.number for stretch in self.stretches], np.int32)
        return numbers.repeat([len(stretch.lines) for stretch in self.stretches])

    @property
    def sources(self) -> Integers:
        """Each row's index in `tables`."""
        _, indexes = np.unique([stretch.table.number for stretch in self.stretches], return_inverse=True)
        return indexes.astype(np.int32).repeat([len(stretch.lines) for stretch in self.stretches])

    def copies(self, column: int = WHOLE_ROW) -> Mask:
        """Which rows are copies, or which readings in one column of a wide table."""
        masks = []
        for table, lines, *_ in self.stretches:
            copies = table.layout.copies
            masks.append(copies.mask(lines, column) if copies else np.zeros(len(lines), bool))
        return np.concatenate(masks)

    def in_second_pass(self) -> Mask:
        """Which rows are in the second occurrence of an hour that repeats when the clocks go back."""
        masks = []
        for table, lines, *_ in self.stretches:
            is_second = np.zeros(len(lines), bool)
            for first, last in table.layout.second_pass:
                is_second[lines.searchsorted(first) : lines.searchsorted(last, "right")] = True
            masks.append(is_second)
        return np.concatenate(masks)

    def unread(self, taken: Mask) -> Iterator[tuple[Table, list[Block], set[int]]]:
        """Yield text for the row reader, with its table and the lines that the reader must skip.

        It has the rows that are not `taken`, and those that DuckDB did not get.
        """
        for table, lines, is_complete, blocks_with, _ in self.stretches:
            is_taken, taken = np.split(taken, [len(lines)])  # cuts off this stretch's part
            if not (is_complete and is_taken.all()):
                taken_lines = lines[is_taken]
                for block in blocks_with(~is_taken):
                    yield table, *_without_lines(block, taken_lines)

    def part(self, rows: Any, marked: Mask) -> Chunk:
        """Return a chunk of the `marked` rows, which the relation `rows` holds. Do not call its `blocks`."""
        stretches = []
        for stretch in self.stretches:
            stretch_mask, marked = np.split(marked, [len(stretch.lines)])
            stretches.append(stretch._replace(lines=stretch.lines[stretch_mask]))
        return Chunk(rows, stretches)


class _RegularText(NamedTuple):
    """The rows of a block that DuckDB gets."""

    text: bytes
    lines: Integers
    is_complete: bool
    """Whether the block has no other rows."""


def text_chunks(
    database: Any, tables: Sequence[Table], rows_max: Callable[[], int], bytes_max: int
) -> Iterator[Chunk]:
    """Read tables other than Parquet. Raises BadFile."""
    layout = tables[0].layout
    separator = layout.separator if layout.separator in ",;\t|" else ","
    columns = {f"c{at}": "varchar" for at in range(len(layout.names))}
    table_blocks = ((table, block) for table in tables for block in _blocks_of(table))
    # Both loops take from one iterator. The outer loop starts a chunk, and the inner loop fills it.
    for first in table_blocks:
        with temporary_folder("birdhouse-chunk-") as folder, open(f"{folder}/chunk.csv", "wb") as file:
            file.write(separator.join(columns).encode() + b"\n")
            stretches = []
            rows = size_bytes = 0
            for table, block in chain([first], table_blocks):
                text, lines, is_complete = _as_regular(block, table.layout, separator)
                file.write(text)
                _, block_data = block
                line_count = count_lines(block_data)
                stretches.append(Stretch(table, lines, is_complete, partial(_whole_block, block), line_count))
                rows += len(lines)
                size_bytes += len(block_data)
                if rows >= rows_max() or size_bytes >= bytes_max:
                    break
            file.flush()
            database.execute("set variable chunk_file = ?", [glob.escape(file.name)]).fetchall()
            relation = database.sql(f"""
                from read_csv(getvariable('chunk_file'), columns={columns}, auto_detect=false, header=true,
                    delim='{separator}', quote='"', escape='"', new_line='\\n', hive_partitioning=false,
                    max_line_size={_TEXT_BYTES_MAX}, buffer_size={2 * _TEXT_BYTES_MAX})
            """)
            yield Chunk(relation, stretches)


def parquet_chunks(database: Any, table: Table, rows_max: Callable[[], int]) -> Iterator[Chunk]:
    """Read Parquet in place. Raises BadFile."""
    split = table.split
    with (
        as_bad_file(),
        parquet_rows(split.file, table.layout.packing, split.start, split.end, database) as all_rows,
    ):
        unread_span = all_rows.span
        while unread_span:
            rows = all_rows._replace(span=unread_span[: rows_max()])
            unread_span = unread_span[len(rows.span) :]
            lines = np.arange(rows.span.start + 1, rows.span.stop + 1)
            text = partial(_parquet_text, table, rows)
            stretch = Stretch(table, lines, is_complete=True, blocks=text, line_count=len(lines))
            yield Chunk(rows.table(), [stretch])


@contextmanager
def reading_errors(table: Table) -> Iterator[None]:
    """Report a damaged Parquet file. DuckDB sees other files only as our copy, so they are never at fault."""
    if table.layout.container == "parquet":
        with as_bad_file(), parquet_errors(table.split.file):
            yield
    else:
        yield


def _blocks_of(table: Table) -> Iterator[Block]:
    split = table.split
    with as_bad_file():
        yield from blocks(split.file, table.layout, split.start, split.end, split.line)


def _without_lines(block: Block, taken: Integers) -> tuple[list[Block], set[int]]:
    """The text for the row reader, and the lines that it must skip.

    A block with quotes stays whole, because the lines around a row decide where its quotes end.
    """
    first, data = block
    texts = BytesIO(data).readlines()
    start, end = np.searchsorted(taken, [first, first + len(texts)])
    taken = taken[start:end]
    if b'"' in data or 2 * len(taken) < len(texts):
        return [block], set(taken.tolist())
    # At least half of the lines are taken, so pass each of the others as a block of its own.
    remaining_offsets = np.delete(np.arange(len(texts)), taken - first).tolist()
    line_blocks = [(first + offset, texts[offset]) for offset in remaining_offsets]
    return line_blocks, set()


def _whole_block(block: Block, _: Mask) -> list[Block]:
    return [block]


def _parquet_text(table: Table, rows: ParquetRows, marked: Mask) -> Iterator[Block]:
    places = np.flatnonzero(marked)
    with reading_errors(table):
        marked_span = rows.span[places[0] : places[-1] + 1]
        yield from parquet_blocks(rows._replace(span=marked_span), BLOCK_BYTES)


def _as_regular(block: Block, layout: Layout, separator: str) -> _RegularText:
    regular = None
    if separator == layout.separator and not layout.sections:
        regular = _regular_lines(block, separator.encode(), len(layout.names))
    regular = regular or _rewritten(block, layout, separator)
    if len(regular.text) < _TEXT_BYTES_MAX:
        return regular
    return _RegularText(b"", lines=np.arange(0), is_complete=False)


def _regular_lines(block: Block, separator: bytes, width: int) -> _RegularText | None:
    """Pick the lines that are rows of full width. None if many are not, or if a quote is inside a cell."""
    first_line, data = block
    text = data.replace(b"\r\n", b"\n") if b"\r" in data else data
    if not text.isascii():
        try:
            text.decode()
        except UnicodeDecodeError:
            return None
    plain_bytes, quoted_rows = _syntax(separator, width)
    if b'"' in text:
        if not quoted_rows.fullmatch(text):
            return None
        return _RegularText(text, first_line + np.arange(count_lines(text)), is_complete=True)
    # Delete all ordinary bytes. What remains of a regular row is its separators and a line end.
    skeleton = text.translate(None, plain_bytes)
    row_skeleton = separator * (width - 1) + b"\n"
    rows = len(skeleton) // width
    if skeleton == row_skeleton * rows:
        return _RegularText(text, first_line + np.arange(rows), is_complete=True)
    are_rows = list(map(row_skeleton.__eq__, BytesIO(skeleton)))
    if sum(are_rows) < _REGULAR_SHARE_MIN * len(are_rows):
        return None
    regular_rows = b"".join(compress(BytesIO(text), are_rows))
    return _RegularText(regular_rows, first_line + np.flatnonzero(are_rows), is_complete=False)


@cache
def _syntax(separator: bytes, width: int) -> tuple[bytes, re.Pattern[bytes]]:
    """The bytes without a meaning in CSV, and a pattern for regular rows."""
    delimiter = re.escape(separator)
    # A cell is either quoted, with any inner quotes doubled, or has no quotes and no leading space.
    cell = rb'(?:(?:"[^"\0\r\n]*+")++|(?! )[^"\0\r\n%b]*+)' % delimiter
    rows = re.compile(rb"(?:%b(?:%b%b){%d}+\n)*+" % (cell, delimiter, cell, width - 1))
    return bytes(range(256)).translate(None, b"\0\r\n" + separator), rows


def _rewritten(block: Block, layout: Layout, separator: str) -> _RegularText:
    text = StringIO()
    width = len(layout.names)
    write = csv.writer(text, delimiter=separator, lineterminator="\n").writerow
    lines, skipped_lines = [], []
    for line, cells in aligned_cells(block, layout, lambda line, _: skipped_lines.append(line)):
        if len(cells) != width:
            with suppress(ValueError):
                cells = fitted(cells, layout)
        if len(cells) == width and not _UNREADABLE.search("".join(cells)):
            write(cells)
            lines.append(line)
        else:
            skipped_lines.append(line)
    return _RegularText(text.getvalue().encode(), np.array(lines, np.int64), is_complete=not skipped_lines)
