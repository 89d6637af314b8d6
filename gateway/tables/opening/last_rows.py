"""Recognises a last row that was cut off, as by a power cut or a copy of a growing file.

Such a row has no line end and fewer cells than the header. Its last number may have lost digits: `21.5` reads
as `2`. Some programs leave out the empty cells at the end of a row, so the earlier rows have a say.
"""

from __future__ import annotations

import csv
import re

from gateway.tables.layout import Layout
from gateway.tables.opening.row_repairs import COMMA_IN_TIME

CUT_LINE = b"\0CUT\0"
"""Stands for the text of a row that was cut off."""
_NUMBER = re.compile(r"[-+]?\d[\d.,]*")


def is_short(line: bytes, layout: Layout) -> bool:
    """Whether a line has fewer cells than the header, and ends in a number."""
    if layout.sections or line.count(b'"') % 2:  # it has another header, or is part of a longer row
        return False
    cells = _cells(line, layout)
    return 0 < len(cells) < len(layout.names) and bool(_NUMBER.fullmatch(cells[-1].lstrip()))


def omits_cells(lines: list[bytes], layout: Layout) -> bool:
    """Whether short rows are usual among these lines: there are several, or as many as whole ones."""
    widths = [len(_cells(line, layout)) for line in lines]
    short_count = sum(1 < width < len(layout.names) for width in widths)
    whole_count = sum(width >= len(layout.names) for width in widths)
    return short_count > 1 or short_count >= whole_count


def _cells(line: bytes, layout: Layout) -> list[str]:
    """The cells of a line. A comment has none."""
    if layout.comma_in_time:
        line = COMMA_IN_TIME.sub(rb"\1", line)
    text = line.decode(errors="replace").replace("\r", "")
    if text.startswith("#"):
        return []
    if layout.separator == " " and '"' not in text:
        return text.split()
    return next(csv.reader([text], delimiter=layout.separator, skipinitialspace=True))
