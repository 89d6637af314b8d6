"""Finds the rows that may have an error code or another sentinel, without parsing the others."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.checking.profile import SENTINELS
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import (
    BLOCK_BYTES,
    Block,
    blocks,
    of_json_lines,
    parquet_blocks,
    text_blocks,
)
from gateway.tables.opening.containers import parquet_rows
from gateway.tables.parsing.cells import QUANTITY, name_of, number_of
from gateway.tables.parsing.rows import cells_of

_PUNCTUATION = r"[.,' \x80-\xff]{0,3}"
"""What may stand between two digits, as in `-9,999` or `-9.999e3`."""
_FIRST_DIGITS = [_PUNCTUATION.join(digits) for digits in ("99", "699", "799", "327", "127", "200", "888")]
_PATTERNS = [
    re.compile(pattern.encode())
    for pattern in (
        rf"-(?<!\d-)0*(?:{'|'.join(_FIRST_DIGITS)})",
        r"999(?<![\d.]{2}999)",
        r"32767(?!\d)",
        r"65535(?!\d)",
        r"85(?<![\d.]85)(?!\d|\.0*[1-9])",
    )
]
"""Together they match all `SENTINELS`. Each begins with a literal, which makes the search 20 times faster."""
_NEGATIVE = re.compile(rb"-(?<!\d-)")


class SentinelSearch:
    """Finds `Layout.sentinel_cells` in the pass of `sniffing.search`, which saves reading the text again.

    That pass gives lines, not rows. If they may differ, the search gives up and `suspect_rows` is needed.
    """

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._cells: set[tuple[int, str, str]] = set()
        self._last_byte = b""
        self._is_sure = layout.container == "text"

    def add(self, chunk: bytes) -> None:
        """Examine the next lines."""
        if not self._is_sure:
            return
        layout = self._layout
        splits_line = self._last_byte not in (b"", b"\n")
        self._last_byte = chunk[-1:] or b"\n"
        if not chunk.isascii():
            chunk = chunk.decode(layout.encoding, "surrogateescape").encode(errors="surrogateescape")
        lines = matching_lines(chunk.removeprefix(BOM_UTF8) + b"\n")
        rows = [cells for _, cells in cells_of((1, b"".join(lines)), layout.separator)] if lines else []
        has_open_quote = any(line.count(b'"') % 2 for line in lines)
        are_complete = all(len(row) == len(layout.names) for row in rows)
        self._is_sure = are_complete and not splits_line and not has_open_quote
        if not self._is_sure or not rows:
            return
        columns = list(zip(*rows, strict=True))
        kinds = columns[layout.kind] if layout.kind >= 0 else [""] * len(rows)
        for at, column in enumerate(columns):
            if at not in layout.time:
                found = {cell for cell in set(column) if _is_sentinel(cell, layout.decimal)}
                pairs = zip(kinds, column, strict=True)
                self._cells |= {(at, kind, cell) for kind, cell in pairs if cell in found}

    def finish(self, layout: Layout) -> Layout:
        """Note the result in the file's layout."""
        omits_rows = layout.total_lines or any(rule.applies for rule in layout.skip_rules)
        reads_otherwise = layout.sections or layout.comma_in_time or layout.encoding != self._layout.encoding
        if not self._last_byte or not self._is_sure or reads_otherwise or (omits_rows and self._cells):
            return replace(layout, sentinel_cells=None)
        return replace(layout, sentinel_cells=tuple(sorted(self._cells)))


def _is_sentinel(cell: str, decimal: str) -> bool:
    """Whether a cell begins with a sentinel. A unit may follow."""
    if quantity := QUANTITY.match(name_of(cell).replace("．", ".")):
        with suppress(ValueError):
            return number_of(quantity[1], decimal) in SENTINELS
    return False


def suspect_rows(path: Path, layout: Layout, places: Collection[int]) -> Iterator[Block]:
    """Yield at least the rows with a sentinel in one of these columns. Their line numbers may be wrong."""
    if layout.container == "parquet":
        yield from _parquet_rows(path, layout, places)
    elif layout.container == "jsonl":
        for first, data in text_blocks(path, layout):
            if lines := matching_lines(data):
                yield of_json_lines(layout, (first, b"".join(lines)))
    else:
        narrowed = (_narrowed(block, layout, _PATTERNS) for block in blocks(path, layout))
        yield from ((first, data) for first, data in narrowed if data)


def negative_rows(block: Block, layout: Layout) -> Block:
    """At least the rows of a block that have a negative number."""
    return _narrowed(block, layout, [_NEGATIVE])


def matching_lines(data: bytes, patterns: Sequence[re.Pattern[bytes]] = _PATTERNS) -> list[bytes]:
    if not data.isascii():
        data = data.replace("−".encode(), b"-")
    matches = (match for pattern in patterns for match in pattern.finditer(data))
    starts = {data.rfind(b"\n", 0, match.start()) + 1 for match in matches}
    return [data[start : data.find(b"\n", start) + 1] for start in sorted(starts)]


def _narrowed(block: Block, layout: Layout, patterns: Sequence[re.Pattern[bytes]]) -> Block:
    """The matching lines, or the whole block if they cannot be read without the lines around them."""
    first, data = block
    lines = matching_lines(data, patterns)
    has_open_quote = b'"' in data and any(line.count(b'"') % 2 for line in lines)
    if has_open_quote or (lines and (layout.sections or layout.total_lines)):
        return block
    return first, b"".join(lines)


def _parquet_rows(path: Path, layout: Layout, places: Collection[int]) -> Iterator[Block]:
    listed = ", ".join(f"{number}::FLOAT" for number in SENTINELS)
    condition = " OR ".join(f"try_cast(#{at + 1} AS FLOAT) IN ({listed})" for at in places)
    with parquet_rows(path, layout.packing) as rows:
        yield from parquet_blocks(rows._replace(whole=rows.whole.filter(condition)), BLOCK_BYTES)
