"""Finds a header by the names in it, for tables whose columns the caller knows: links, sites and logs.

Tables of readings may have any headings, so `header_search` rates their rows instead.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import NamedTuple

from gateway.tables.parsing.rows import cells_of

SEPARATORS = ",;\t| "


class Header(NamedTuple):
    separator: str
    line: int
    cells: list[str]

    @property
    def next_line(self) -> int:
        """The line below the header, whose cells may have line breaks."""
        return self.line + 1 + "".join(self.cells).count("\n")


def find_header(
    block: tuple[int, bytes],
    is_header: Callable[[list[str]], bool],
    rows_max: int,
    separators: str = SEPARATORS,
) -> Header | None:
    """The first of `rows_max` filled rows that `is_header` accepts with some separator.

    A title may have the same words as the header. So blanks separate only if no other sign gives a header,
    and a single cell is the last choice.
    """
    headers = []
    for separator in separators:
        filled_rows = ((line, cells) for line, cells in cells_of(block, separator) if "".join(cells).strip())
        for line, cells in islice(filled_rows, rows_max):
            if is_header(cells):
                headers.append(Header(separator, line, cells))
    return min(headers, key=_rank, default=None)


def _rank(header: Header) -> tuple[bool, bool, int, int]:
    width = len(header.cells)
    return width == 1, header.separator == " ", header.line, -width
