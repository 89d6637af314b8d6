"""Reads any table as blocks of delimited UTF-8 text. A block holds whole rows and ends with a line feed."""

from __future__ import annotations

import codecs
import csv
import re
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from io import StringIO
from itertools import islice, pairwise
from pathlib import Path
from typing import IO, Any

from gateway.tables.layout import Layout
from gateway.tables.opening import containers
from gateway.tables.opening.json_lines import BrokenJson, decode_json, objects_in, plain_text
from gateway.tables.opening.last_rows import CUT_LINE, is_short, omits_cells
from gateway.tables.opening.lines import LINE_BYTES_MAX, LONG_LINE, TOO_LONG, Lines, whole_lines
from gateway.tables.opening.row_repairs import repaired
from underlay.errors import InputError
from underlay.support.text import is_wide

Block = tuple[int, bytes]
"""The number of the first line, and the text."""

BLOCK_BYTES = 1 << 18
_OPEN_QUOTE_BYTES_MAX = 1 << 20
"""If a quote stays open for more bytes, the line that opened it is malformed."""
BROKEN_LINE = "\0broken line: "
"""Begins the only cell of a row that stands for a broken line of JSON. The reason follows."""
END = sys.maxsize
_PARQUET_ROW_BYTES = 32
"""A row of Parquet is as much work as this much text, however well it is compressed."""
_TYPICAL_ROW_BYTES = 48
_COMPARED_ROWS = 1000


def blocks(
    path: Path, layout: Layout, start: int = 0, end: int = END, line: int = 1, size_bytes: int = BLOCK_BYTES
) -> Iterator[Block]:
    """Yield the rows below the header, of a whole file or one of its `parts`. Raises InputError."""
    raw_blocks: Iterable[Block]
    match layout.container:
        case "text":
            raw_blocks = text_blocks(path, layout, start, end, line, size_bytes, marks_cut_row=True)
        case "workbook":
            raw_blocks = _delimited(containers.sheet_rows(path, layout.packing, layout.sheet), 1, size_bytes)
        case "parquet":
            raw_blocks = _parquet_part(path, layout, start, end, size_bytes)
        case "jsonl":
            lines = text_blocks(path, layout, start, end, line, size_bytes)
            raw_blocks = (of_json_lines(layout, block) for block in lines)
        case _:
            rows = (map(row.get, layout.names) for row in json_objects(path, layout))
            raw_blocks = _numbered_by_row(_delimited(rows, line, size_bytes), line)
    for first, data in raw_blocks:
        # Cut off the header and any lines above it.
        lines_above = layout.first_line - first
        if lines_above > 0:
            pieces = data.split(b"\n", lines_above)
            if len(pieces) <= lines_above:  # The whole block lies above the first row.
                continue
            first = layout.first_line
            data = pieces[-1]
        if data:
            yield first, repaired(first, data, layout)


def parts(path: Path, layout: Layout, part_bytes: int) -> list[tuple[int, int, int]]:
    """Divide a table into parts that can be read independently: start, end and first line of each."""
    size_bytes = path.stat().st_size
    count = max(1, round(size_bytes / part_bytes))
    if layout.container == "parquet" and not layout.packing:
        if size_bytes > BLOCK_BYTES:
            with containers.parquet_rows(path, "") as rows:
                work_bytes = len(rows.span) * _PARQUET_ROW_BYTES
                count = max(count, round(work_bytes / part_bytes))
                count = min(count, size_bytes)
        bounds = [size_bytes * n // count for n in range(count + 1)]
        return [(start, end, 1) for start, end in pairwise(bounds)]
    starts = [(0, 1)]  # the offset and the first line of each part
    offset = 0
    if layout.in_place and count > 1:
        with containers.unpacked(path, "") as file:
            chunks = _chunks(file, layout, END, min(BLOCK_BYTES, part_bytes // 8 + 1))
            for line, (data, dropped_bytes) in _whole_rows(whole_lines(chunks), _quoting(layout), 1):
                part_is_full = offset * count >= size_bytes * len(starts)
                is_below_header = line > layout.first_line
                if part_is_full and is_below_header:
                    starts.append((offset, line))
                    if len(starts) == count:
                        break
                offset += len(data) + dropped_bytes
    ends = [start for start, _ in starts[1:]] + [size_bytes]
    return [(start, end, line) for (start, line), end in zip(starts, ends, strict=True)]


def parts_key(layout: Layout) -> Hashable:
    """All that `parts` uses of a layout."""
    return (
        layout.container,
        layout.packing,
        layout.in_place,
        layout.line_end,
        layout.separator,
        layout.first_line,
    )


def parquet_blocks(rows: containers.ParquetRows, size_bytes: int) -> Iterator[Block]:
    """Yield rows of Parquet as text, for the row reader."""
    for first, file in containers.parquet_text(rows):
        chunks = iter(partial(file.read, size_bytes), b"")
        whole_rows = _whole_rows(whole_lines(chunks, END), separator=",", line=first)
        yield from _numbered_by_row(((line, lines.text) for line, lines in whole_rows), first)


def text_blocks(
    path: Path,
    layout: Layout,
    start: int = 0,
    end: int = END,
    line: int = 1,
    size_bytes: int = BLOCK_BYTES,
    *,
    marks_cut_row: bool = False,
) -> Iterator[Block]:
    """Yield the lines of a text file, unpacked and converted to UTF-8. Raises InputError."""
    with containers.unpacked(path, layout.packing) as file:
        file.seek(start)
        limit_bytes = end - start if layout.in_place else END
        chunks = _chunks(file, layout, limit_bytes, size_bytes)
        # A JSON document is read whole, and often has a single line.
        lines = whole_lines(chunks, END if layout.container == "json" else LINE_BYTES_MAX)
        if marks_cut_row:
            lines = (Lines(CUT_LINE) if _is_cut(piece.text, path, layout) else piece for piece in lines)
        for first, (data, _) in _whole_rows(lines, _quoting(layout), line):
            if first == 1 and data.startswith(LONG_LINE):  # without it, another line would be the header
                raise InputError(f"line 1 is {TOO_LONG}", file=path, hint="write one row in each line")
            if not layout.encoding.startswith("utf-") and not data.isascii():
                data = data.decode(layout.encoding, "surrogateescape").encode(errors="surrogateescape")
            if first == 1:
                data = data.removeprefix(codecs.BOM_UTF8)
            yield first, data


def json_objects(path: Path, layout: Layout) -> Iterator[dict[str, Any]]:
    """Yield the flattened objects of JSON or JSON lines. Raises InputError, but skips a broken line."""
    if layout.container == "jsonl":
        for _, data in text_blocks(path, layout):
            yield from (containers.flattened(row) for row in objects_in(data) if isinstance(row, dict))
        return
    text = b"".join(data for _, data in text_blocks(path, layout))
    try:
        rows = containers.json_rows(decode_json(text))
    except BrokenJson as error:
        raise InputError(f"line {error.line} is {error}", file=path) from error
    except ValueError as error:
        raise InputError(str(error), file=path) from error
    for number, row in enumerate(rows, 1):
        if not isinstance(row, dict):
            raise InputError(f"entry {number} is not a JSON object: {row!r:.40}", file=path)
        yield containers.flattened(row)


def counting_lines(found: Iterable[Block], on_lines: Callable[[int], None]) -> Iterator[Block]:
    """Pass blocks on, and report how many lines each has."""
    for first, data in found:
        on_lines(count_lines(data))
        yield first, data


def rough_line_count(path: Path, layout: Layout) -> int | None:
    """About how many lines `blocks` yields. None if only parsing the file would tell, or if it is damaged."""
    with suppress(InputError):
        if layout.container in ("text", "jsonl"):
            return sum(count_lines(data) for _, data in text_blocks(path, layout))
        if layout.container == "parquet":
            with containers.parquet_rows(path, layout.packing) as rows:
                return len(rows.span)
    return None


def count_lines(data: bytes) -> int:
    """Count line feeds. For large blocks, numpy is several times faster than `bytes.count`."""
    import numpy as np  # devices without a file do not need it

    return int(np.count_nonzero(np.frombuffer(data, np.uint8) == ord("\n")))


def _is_cut(text: bytes, path: Path, layout: Layout) -> bool:
    """Whether a piece of `whole_lines` is a last row that was cut off. See `last_rows`."""
    if text.endswith(b"\n") or not is_short(text, layout):
        return False
    # The start of the file decides, so that the answer does not depend on how the file is divided.
    lines = (line for _, data in text_blocks(path, layout) for line in data.split(b"\n")[:-1])
    first_at = layout.first_line - 1
    first_rows = list(islice(lines, first_at, first_at + _COMPARED_ROWS))
    return not omits_cells(first_rows[:-1], layout)  # in a small file, the last one is the row in question


def _parquet_part(path: Path, layout: Layout, start: int, end: int, size_bytes: int) -> Iterator[Block]:
    with containers.parquet_rows(path, layout.packing, start, end) as rows:
        yield from parquet_blocks(rows, size_bytes)


def of_json_lines(layout: Layout, block: Block) -> Block:
    """Convert JSON lines to delimited text."""
    first, data = block
    text = plain_text(data, layout)
    if text:
        return first, text
    rows: list[Iterable[Any]] = []
    for row in objects_in(data):
        if isinstance(row, BrokenJson):
            rows.append([f"{BROKEN_LINE}it is {row}"])
        else:
            rows.append(map(containers.flattened(row).get, layout.names))
    return first, _as_csv(rows)


def _numbered_by_row(raw_blocks: Iterable[Block], line: int) -> Iterator[Block]:
    """Number blocks of generated CSV by row. A line feed inside a cell does not count as a line."""
    for _, data in raw_blocks:
        yield line, data
        # After a split at the quotes, every second piece lies outside them.
        line += count_lines(b"".join(data.split(b'"')[::2]))


def _chunks(file: IO[bytes], layout: Layout, left_bytes: int, size_bytes: int) -> Iterator[bytes]:
    """Read pieces in which ASCII characters are single bytes and lines end with a line feed."""
    wide = is_wide(layout.encoding)
    decoder = codecs.getincrementaldecoder(layout.encoding)("replace")
    while chunk := file.read(min(size_bytes, left_bytes)):
        left_bytes -= len(chunk)
        if wide:
            chunk = decoder.decode(chunk).encode()
        if layout.line_end == "\r":
            chunk = chunk.replace(b"\r", b"\n")
        yield chunk


def _quoting(layout: Layout) -> str:
    """The separator between cells that may be quoted. Empty if the format has no such cells."""
    return layout.separator if layout.container == "text" else ""


def _whole_rows(pieces: Iterable[Lines], separator: str, line: int) -> Iterator[tuple[int, Lines]]:
    """Regroup lines into blocks of rows. With a separator, line ends in quoted cells do not count."""
    open_row = b""
    for text, dropped_bytes in pieces:
        data = open_row + text
        complete_bytes = len(data)
        if not data.endswith(b"\n"):  # the file ends here
            data += b"\n"
            complete_bytes += 1
        elif separator and not dropped_bytes and b'"' in data:
            complete_bytes = _closed_bytes(data, separator)
        data, open_row = data[:complete_bytes], data[complete_bytes:]
        if data:
            yield line, Lines(data, dropped_bytes)
            line += count_lines(data)
    if open_row:
        yield line, Lines(open_row)


def _closed_bytes(data: bytes, separator: str) -> int:
    """The length of the complete rows, up to the first row whose quoted cell is still open."""
    last_quote = data.rfind(b'"')
    # An opening quote follows a separator, blank, line end or byte order mark. After another quote, it may be
    # inside a cell.
    if last_quote and data[last_quote - 1] not in b' "\r\n\xbf' + separator.encode():
        return len(data)  # the last quote cannot open a cell
    # A cell is either quoted and closed, or does not begin with a quote.
    cell = rb'(?: *+"(?:[^"]++|"")*+"|(?! *"))[^%b\n]*+' % re.escape(separator.encode())
    row = re.compile(rb"%b(?:%b%b)*+\n" % (cell, re.escape(separator.encode()), cell))
    at = 0
    while match := row.match(data, at):
        at = match.end()
    return at if len(data) - at <= _OPEN_QUOTE_BYTES_MAX else len(data)


def _delimited(rows: Iterator[Iterable[Any]], line: int, size_bytes: int) -> Iterator[Block]:
    rows_per_block = size_bytes // _TYPICAL_ROW_BYTES + 1
    while batch := list(islice(rows, rows_per_block)):
        data = _as_csv(batch)
        yield line, data
        line += count_lines(data)


def _as_csv(rows: Iterable[Iterable[Any]]) -> bytes:
    text = StringIO()
    csv.writer(text).writerows(rows)
    return text.getvalue().encode(errors="replace")
