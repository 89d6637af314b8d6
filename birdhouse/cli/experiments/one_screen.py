"""Fits the result of a campaign or a lifetime study on one screen that opens with the answer."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Sequence

from topologies.reporting.terminal.screen import HEIGHT, WIDTH
from topologies.results import Row

ANSWER_LINES_MAX = 16
TABLE_LINES_MIN = 7
MORE = "--details shows the rest."
_FIXED_LINES = 4
"""Two blank lines, `MORE` and the last line."""
_TABLE_FRAME_LINES = 2
"""A truncated table needs one line for the headings and one for "and N more rows"."""
_COLUMN_GAP = 2
_SETTING_KEY = re.compile(r"([^ ,=]+)=")
"""The `key=` of a `key=value` pair in a row's name."""


def one_screen(rows: Sequence[Row], notes: Sequence[str], answer: Sequence[str], last: str) -> str:
    """Lay out the answer, a table, the notes and a last line on one screen.

    The answer's first sentence always appears in full. The rest of the answer, the table and the notes are
    truncated to fit. The last line is never wrapped, because it contains a path.
    """
    first, *details = answer
    opening = _wrapped([first])
    room_for_details = HEIGHT - _FIXED_LINES - TABLE_LINES_MIN - len(opening)
    opening += _as_many_as_fit(details, min(ANSWER_LINES_MAX, room_for_details))

    room = HEIGHT - _FIXED_LINES - len(opening)
    reserved_for_notes = min(len(_wrapped(notes)), room // 2)
    table = _table(rows, max(TABLE_LINES_MIN, room - reserved_for_notes))
    note_lines = _as_many_as_fit(notes, room - len(table))
    return "\n".join([*opening, "", *table, MORE, "", *note_lines, last])


def _table(rows: Sequence[Row], lines_max: int) -> list[str]:
    """The first rows and columns that fit. The first two columns always stay."""
    shown_rows = rows
    if len(rows) >= lines_max:
        shown_rows = rows[: lines_max - _TABLE_FRAME_LINES]
    name_heading, *value_headings = rows[0]
    name_column = _column(name_heading, shown_rows)
    value_columns = [_column(heading, shown_rows) for heading in value_headings]

    # Shorten long row names by moving the keys of their `key=value` pairs to a legend.
    setting_keys = dict.fromkeys(_SETTING_KEY.findall(" ".join(name_column)))
    if setting_keys and max(map(len, name_column)) > WIDTH // 2:
        legend = _wrapped([f"The values after each name: {', '.join(setting_keys)}."])
        short_rows = [_without_setting_keys(row, name_heading) for row in rows]
        room = max(_TABLE_FRAME_LINES + 1, lines_max - len(legend))
        return legend + _table(short_rows, room)

    lines = _side_by_side(name_column, value_columns)
    shown_count = len(shown_rows)
    if len(lines[0]) > WIDTH:  # the names are too long for a table, so print each row as wrapped text
        _, *names = name_column
        heading, *cells = value_columns[0]
        texts = [f"{name}: {heading} {cell}" for name, cell in zip(names, cells, strict=True)]
        shown_texts = _texts_that_fit(texts, lines_max - 1)
        lines = _wrapped(shown_texts)
        shown_count = len(shown_texts)
    if shown_count < len(rows):
        lines.append(f"and {len(rows) - shown_count:,} more rows")
    return lines


def _column(heading: str, rows: Sequence[Row]) -> list[str]:
    """The heading, followed by its cell in each row."""
    return [heading] + [str(row[heading]) for row in rows]


def _without_setting_keys(row: Row, name_heading: str) -> Row:
    short_name = _SETTING_KEY.sub("", str(row[name_heading]))
    return row | {name_heading: short_name}


def _side_by_side(name_column: list[str], value_columns: list[list[str]]) -> list[str]:
    """Join the names, the first column of values, and as many further columns as fit in `WIDTH`."""
    name_width = max(map(len, name_column))
    lines = [name.ljust(name_width) for name in name_column]
    for index, cells in enumerate(value_columns):
        width = _COLUMN_GAP + max(map(len, cells))
        if index > 0 and len(lines[0]) + width > WIDTH:
            break
        lines = [line + cell.rjust(width) for line, cell in zip(lines, cells, strict=True)]
    return lines


def _as_many_as_fit(texts: Sequence[str], lines_max: int) -> list[str]:
    return _wrapped(_texts_that_fit(texts, lines_max))


def _texts_that_fit(texts: Sequence[str], lines_max: int) -> Sequence[str]:
    line_count = 0
    for index, text in enumerate(texts):
        line_count += len(_wrapped([text]))
        if line_count > lines_max:
            return texts[:index]
    return texts


def _wrapped(texts: Iterable[str]) -> list[str]:
    """Wrap texts to `WIDTH`. Lines never break inside a word or before a percent sign."""
    lines = []
    for text in texts:
        # `textwrap` does not break at a no-break space.
        glued = text.replace(" %", "\N{NO-BREAK SPACE}%")
        lines += textwrap.wrap(glued, WIDTH, break_long_words=False, break_on_hyphens=False) or [""]
    return [line.replace("\N{NO-BREAK SPACE}", " ") for line in lines]
