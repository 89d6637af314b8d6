"""Warns of rows that stray quotes have joined. Two cells such as `6" pipe` can hide the rows between them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path

from gateway.tables import rules
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.parsing.rows import cells_of
from underlay.diagnostics import Diagnostic

_ROW_CHARACTERS_MAX = 80
_OTHER_BYTES = bytes(byte for byte in range(256) if byte not in b'"\n')


def about_stray_quotes(
    path: Path, layout: Layout, rows: Iterable[list[str]], *, more_quotes: bool
) -> Iterator[Diagnostic]:
    """Warn if a row lies inside a quoted cell.

    `more_quotes` says that the file may have quotes outside the sample `rows`.
    """
    if layout.container != "text":
        return
    if more_quotes:
        rows = chain(rows, _rarely_quoted(path, layout))
    multiline_cells = (cell for cell in chain.from_iterable(rows) if "\n" in cell)
    for cell in multiline_cells:
        for line in cell.split("\n")[1:]:
            if line.count(layout.separator) != len(layout.names) - 1:
                continue
            if line:
                hint = "If it is a row, remove the quotes."
                yield rules.MALFORMED_ROW(f"{line[:_ROW_CHARACTERS_MAX]!r} is inside a quoted cell", hint)
            return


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
