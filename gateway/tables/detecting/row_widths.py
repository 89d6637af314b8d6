"""Finds the rows that are regularly longer than most, in a table without a header.

A station may send a few values every hour, and append more every sixth hour. Such a table is as wide as its
long rows. Two lines that ran together are long too, but they have a second time.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from gateway.tables.parsing.cells import QUANTITY
from gateway.tables.parsing.times import is_date

_REGULAR_ROWS_MIN = 3
_REGULAR_SHARE_MIN = 1 / 25
"""A daily row among hourly ones is regular."""
_CLOCK_OR_UNIX_TIME = re.compile(r"\d\d?:\d\d.*|\d{9}[\d.]*")


def longer_widths(rows: Sequence[list[str]], usual_width: int, separator: str) -> list[int]:
    """The regular numbers of cells above `usual_width`, in rising order."""
    if separator == " ":
        return []  # an empty cell vanishes between blanks, so the columns of short rows are unknown
    usual_rows = [row for row in rows if len(row) == usual_width]
    longer_rows = [row for row in rows if "".join(row[usual_width:]).strip()]
    counts = Counter(len(row) for row in longer_rows if _extends(row, usual_rows, separator))
    count_min = max(_REGULAR_ROWS_MIN, _REGULAR_SHARE_MIN * len(rows))
    return sorted(width for width, count in counts.items() if count >= count_min)


def _extends(row: list[str], usual_rows: Sequence[list[str]], separator: str) -> bool:
    """Whether a row is a usual one with further cells, and not two rows or one with a split cell."""
    if separator == "," and not any("." in cell for cell in row if QUANTITY.fullmatch(cell.strip())):
        return False  # the further commas may be decimal signs
    times = [cell for cell in map(str.strip, row) if is_date(cell) or _CLOCK_OR_UNIX_TIME.fullmatch(cell)]
    if not times:
        return False
    time_form = re.compile(re.sub(r"\d", r"\\d", re.escape(times[0])))

    def traits(cells: list[str]) -> tuple[int, list[bool]]:
        are_numbers = [bool(QUANTITY.fullmatch(cell.strip())) for cell in cells[: len(usual_rows[0])]]
        return sum(1 for cell in cells if time_form.search(cell)), are_numbers

    return traits(row) in map(traits, usual_rows)
