"""Finds the separator and the header of delimited text, and the header of a workbook's sheet.

The header need not be the first line. Loggers write titles, settings and comments above it:

    Station 7
    interval;10 min
    time;temperature;humidity
    2024-05-01 10:00;12,5;81

So each candidate is rated, and headings that we know, such as `time`, count most. After that, the best
separator gives the most rows the same number of cells, and the best header has the most cells. Here the
result is `;` and line 3. The columns of a table without a header are named 1, 2 and so on.

`detect_header` takes these steps:

1. Choose the separator (`_detect_separator`).
2. Choose the header's line (`_find_header_line`), unless the user has stated it.
3. Explain rows that have a cell too many: they begin with a name, or have a comma in their time.
4. Join a header of two lines, and skip a line that underlines it (`header_rows`).
5. Warn if the lines above the header seem to hold data or units.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from gateway.meaning import UNIT_NAMES, is_one_of
from gateway.tables import rules
from gateway.tables.columns.headings import is_known
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.detecting.header_rows import (
    join_aligned_header,
    join_two_level_header,
    renames_stated_column,
    skip_underline,
)
from gateway.tables.detecting.headers import filled_rows, has_data, is_unit
from gateway.tables.detecting.known_formats import known_formats
from gateway.tables.detecting.partial_schemas import fits
from gateway.tables.detecting.row_widths import longer_widths
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import text_blocks
from gateway.tables.opening.row_repairs import COMMA_IN_TIME
from gateway.tables.options import TableOptions
from gateway.tables.parsing import times
from gateway.tables.parsing.cells import QUANTITY, name_of
from gateway.tables.parsing.rows import cells_of
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_SEPARATORS = ("\t", ";", ",", "|", " ")
_SEARCHED_ROWS = 200
"""How many rows at the top of a file decide its separator and its header."""
_DATA_ROWS_MAX = 20
"""After more data rows of full width than this, no header is expected any more."""
_KNOWN_HEADER_ROWS = 3
"""A separator is preferred if it reveals known headings in one of this many first rows."""
_HEADING_WORDS_MAX = 3
"""A `#` line with more words in its first cell is a comment. The `#` counts if a blank follows it."""
_NON_COMMA_BONUS_ROWS = 5
"""Added to the count of regular rows for every other separator, so that the comma loses a near tie."""
_QUOTED = re.compile(rb'"[^"]*"')
_ABOUT_UNITS = re.compile(r"\bunits?\b|°\s?[CF]\b|celsius|fahrenheit|kelvin", re.IGNORECASE)

Rows = list[tuple[int, list[str]]]
"""The line number and the cells of each row."""


def detect_header(path: Path, layout: Layout, options: TableOptions) -> Layout:
    """Fill in the separator, the headings and the first line of data. Raises InputError."""
    if layout.container == "text":
        layout = replace(layout, separator=options.separator or _detect_separator(path, layout))
    rows = list(islice(filled_rows(path, layout), _SEARCHED_ROWS + max(0, options.header_line or 0)))
    if not rows:
        return layout
    if options.header_line is None:
        line = _skip_group_labels(_find_header_line(rows, options), dict(rows))
    else:
        line = options.header_line
    if line == 0:
        return _number_columns(layout, rows, options)
    header = dict(rows).get(line)
    if header is None:
        raise InputError(f"line {line} has no column names", key="--header-line")
    body = [cells for at, cells in rows if at > line]
    if _has_row_names(header, body):
        header = ["", *header]
    elif layout.separator == "," and _has_comma_in_time(header, body):
        layout = replace(layout, comma_in_time=True)
    breaks_in_headings = "".join(header).count("\n")
    layout = replace(layout, names=tuple(map(name_of, header)), first_line=line + 1 + breaks_in_headings)
    if options.schema:  # which states the header and the units
        return skip_underline(layout, dict(rows))
    joined_layout = join_two_level_header(layout, dict(rows), options)
    aligned_layout = join_aligned_header(path, layout, line - 1)
    if (
        aligned_layout
        and not options.header_line
        and not renames_stated_column(layout, aligned_layout, options)
    ):
        joined_layout = aligned_layout
    layout = skip_underline(joined_layout, dict(rows))
    if layout.header_rows > 1:
        return layout
    return layout.noting(*_warn_about_lines_above(rows, line, layout.separator, options))


def _number_columns(layout: Layout, rows: Rows, options: TableOptions) -> Layout:
    """Name the columns of a table without a header 1, 2 and so on. Raises InputError if it shows no times."""
    _, first_cells = rows[0]
    last_line, last_cells = rows[-1]
    is_time_stated = bool(options.schema) or "t_event" in options.column_map()
    if not is_time_stated and not any(map(times.is_date, last_cells)):
        raise no_header_error(layout, first_cells)
    # A logger may write its name above the rows.
    first_line = last_line + 1
    for line, cells in rows:
        is_title = len(cells) == 1 and cells[0][0].isalpha()
        if not is_title:
            first_line = line
            break
    width, _ = _usual_width(rows)
    longer = longer_widths([cells for _, cells in rows], width, layout.separator)
    if longer:
        layout = replace(layout, row_widths=(width, *longer))
        width = longer[-1]
    return replace(layout, names=tuple(str(at + 1) for at in range(width)), first_line=first_line)


def _has_row_names(header: list[str], rows: list[list[str]]) -> bool:
    """Whether each row begins with a name that has no heading, as R's `write.table` writes it.

    A decimal comma can also add a cell to each row. So the times must be one column right of their heading.
    """
    if {len(row) for row in rows} != {len(header) + 1} or not all(row[-1].strip() for row in rows):
        return False
    time_headings = [at for at, name in enumerate(header) if re.search("(?i)date|datum|time|t_event", name)]
    time_cells = [at for at, cell in enumerate(rows[0]) if _is_time(cell)]
    if not time_headings or not time_cells:
        return False
    row_names = {row[0] for row in rows}
    return time_cells[0] == time_headings[0] + 1 and len(row_names) == len(rows)


def _has_comma_in_time(header: list[str], rows: list[list[str]]) -> bool:
    """Whether most rows have a cell too many, because one heading covers a date and a time of day."""
    width = max(at + 1 for at, name in enumerate(header) if name.strip())
    longer_rows = [row for row in rows if len(row) > width and row[width].strip()]
    for at in range(width):
        if re.search("(?i)time|zeit|hour|heure|hora", "".join(header[at + 1 : at + 2])):
            continue  # the time of day has its own heading
        split_rows = [
            row
            for row in longer_rows
            if COMMA_IN_TIME.search(f"{row[at]},{row[at + 1]}".encode(errors="replace"))
        ]
        if len(split_rows) > len(rows) / 2:
            return True
    return False


def _is_time(cell: str) -> bool:
    """Whether a cell is a date, or a number that is long enough for a Unix time."""
    return times.is_date(cell) or bool(re.fullmatch(r"\d{9}[\d.]*", cell))


def _warn_about_lines_above(
    rows: Rows, line: int, separator: str, options: TableOptions
) -> Iterator[Diagnostic]:
    """Warn if the lines above the header seem to hold more than a title."""
    above = {at: cells for at, cells in rows if at < line}
    timed_rows = [cells for cells in above.values() if len(cells) > 1 and times.is_date(cells[0])]
    if len(timed_rows) > 1 and options.header_line is None:
        problem = f"{len(timed_rows)} rows with a time above the header in line {line} are not used"
        yield rules.DATA_SKIPPED(problem, "Choose another header with --header-line.")
    header = dict(rows)[line]
    upper = above.get(line - 1, [])
    if _is_upper_heading(upper, header):
        hint = "If it is part of the header, name the columns with --columns KIND=NUMBER."
        yield rules.DATA_SKIPPED(f"line {line - 1}, {separator.join(upper)!r:.60}, is not used", hint)
    if any(is_one_of(name, UNIT_NAMES) for name in header):
        return
    for at, cells in above.items():
        text = separator.join(filter(None, cells))
        if _ABOUT_UNITS.search(text):
            hint = "Put units in the column names, as in 'temperature (°F)'."
            yield rules.DATA_SKIPPED(f"line {at}, {text!r:.60}, is not used", hint)
            return


def no_header_error(layout: Layout, row: list[str]) -> InputError:
    cells = dict(enumerate(map(str.strip, row), start=1))
    times_at = [at for at, cell in cells.items() if times.is_date(cell) or re.match(r"1\d{9}", cell)]
    time_at = min(times_at, default=1)
    time = str(time_at)
    if re.match(r"\d\d?:\d\d", cells.get(time_at + 1, "")):
        time += f"+{time_at + 1}"
    numbers = [at for at, cell in cells.items() if at != time_at and re.fullmatch(r"-?\d+([.,]\d+)?", cell)]
    # A whole number is more often a counter or a code.
    value_at = min(numbers, key=lambda at: (cells[at].isdigit(), at < time_at), default=time_at + 1)
    # A single date is found without help. A number may be a Unix time or anything else.
    is_time_clear = len(times_at) == 1 and times.is_date(cells[time_at])
    columns = f"value={value_at}" if is_time_clear else f"t_event={time},value={value_at}"
    return NoTimeColumn(
        f"found no header above {layout.separator.join(row)!r:.60}",
        hint=f"use column numbers, such as --columns {columns}, or use --header-line; "
        f"with a kind in place of value, as in temperature={value_at}, the other columns are ignored",
    )


def _is_upper_heading(cells: list[str], header: list[str]) -> bool:
    """Whether a line has words above the header's columns, and none above the first, unlike a title."""
    filled = [cell for cell in map(str.strip, cells) if cell]
    if len(filled) < 2 or cells[0].strip():
        return False
    if len(filled) == len(header) - 1 and len(set(filled)) == 1 and not is_unit(filled[0]):
        return False  # one label for all columns is a title
    are_words = not any(QUANTITY.fullmatch(cell) or times.is_date(cell) for cell in filled)
    return are_words and len(cells) > len(header) / 2


def _detect_separator(path: Path, layout: Layout) -> str:
    """The sign that gives the most rows the same number of cells. A comma loses a near tie."""
    block = next(text_blocks(path, layout), (1, b"\n"))
    unquoted = _QUOTED.sub(b"", block[1])
    ratings: dict[str, tuple[bool, bool, int]] = {}
    for sign in _SEPARATORS:
        if sign == " " and ratings:
            continue  # a blank is considered only if no other sign splits a row
        first_rows = islice(cells_of(block, sign), _SEARCHED_ROWS)
        split_rows = [(line, cells) for line, cells in first_rows if len(cells) > 1]
        if not split_rows:
            continue
        has_known_header = _begins_with_known_header(split_rows)
        rows = [(line, cells) for line, cells in split_rows if not cells[0].startswith("#")]
        if not rows:
            if not has_known_header:
                continue
            rows = split_rows
        _, score = _usual_width(rows)
        if sign != "," and len(rows) > _NON_COMMA_BONUS_ROWS:
            score += _NON_COMMA_BONUS_ROWS
        # Otherwise the semicolons in a quoted text of many lines could outscore the real separator.
        is_outside_quotes = sign.encode() in unquoted
        ratings[sign] = (has_known_header, is_outside_quotes, score)
    return max(ratings, key=lambda sign: ratings[sign], default=",")


def _begins_with_known_header(rows: Rows) -> bool:
    for _, cells in rows[:_KNOWN_HEADER_ROWS]:
        known_count = sum(map(is_known, cells))
        if known_count > 1:
            return True
    _, first_cells = rows[0]
    return first_cells[0] == "#" and _has_known_format(first_cells)


def _usual_width(rows: Rows) -> tuple[int, int]:
    """The most common number of cells, and how many rows have it. Later rows win a tie."""
    return Counter(len(cells) for _, cells in reversed(rows)).most_common(1)[0]


def _find_header_line(rows: Rows, options: TableOptions) -> int:
    """Find the line of the header, or 0 if there is none.

    Loggers write titles and settings above the header. So each row of text is rated, first by its known
    headings and then by its cells. The search ends at a footer, a second table, or a long run of data.

    Invariant: `header` is the best-rated row of text so far, and `has_data_below` says whether it has known
    headings and a row with a time has followed it. A row of data never becomes the header.
    """
    stated = {name.casefold() for name in options.column_map().values() if not name.isdecimal()}
    width, _ = _usual_width([(line, list(filter(str.strip, cells))) for line, cells in rows])
    headings_min = min(width, max(2, width / 2))
    last_line, _ = rows[-1]
    # These describe the best candidate so far.
    header: list[str] = []
    best_line = 0
    best_known_count = 0
    has_data_below = False

    full_rows = 0  # consecutive data rows of full width
    for line, cells in _drop_comments(rows):
        filled = [cell for cell in map(name_of, cells) if cell]
        known_count = sum(is_known(cell) or cell.casefold() in stated for cell in filled)
        has_time = any(map(_is_time, filled))
        is_row_of_numbers = known_count == 0 and any(map(QUANTITY.fullmatch, filled))
        if has_time or is_row_of_numbers:
            full_rows += 1
            if len(filled) < width:
                full_rows = 0
            fits_header = len(header) > 1 and len(filled) > len(header) / 2
            if best_known_count > 0 and has_time and fits_header:
                has_data_below = True
            if full_rows > _DATA_ROWS_MAX:
                break
        elif len(filled) >= headings_min:
            is_last = line == last_line and len(rows) > 1
            if is_last and not _has_known_format(filled):
                break  # a footer, and not the header of an export without rows
            shared_headings = set(header) & set(filled)
            if has_data_below and len(shared_headings) >= len(header) / 2:
                break  # a second table, which must not hide the first
            rating = (known_count, len(filled))
            best_rating = (best_known_count, len(header))
            # In a table of two columns, a setting looks like a header, so the later line wins a tie.
            wins_tie = rating == best_rating and known_count == 0 and width == 2
            if rating > best_rating or wins_tie:
                header = filled
                best_line = line
                best_known_count = known_count
                has_data_below = False
    return best_line


def _skip_group_labels(line: int, rows: dict[int, list[str]]) -> int:
    """Move the header past lines that label groups of columns, such as a device's model and serial number.

    One such line alone is the upper level of the header. See `header_rows`.
    """
    width = len(rows.get(line, []))
    at = line
    while at in rows and len(rows[at]) == width and not rows[at][0].strip():
        labels = [cell for cell in map(name_of, rows[at]) if cell]
        if len(set(labels)) > len(labels) / 2:
            are_headings = not has_data(labels) and not all(map(is_unit, labels))
            return at if are_headings and at > line + 1 else line
        at += 1
    return line


def _has_known_format(header: list[str]) -> bool:
    return any(fits(schema, header) for schema in known_formats())


def _drop_comments(rows: Rows) -> Rows:
    """Drop lines of JSON, and `#` lines beside a plain header. A header may begin with `#` too."""
    rows = [(line, cells) for line, cells in rows if not cells[0].startswith('{"')]
    plain_rows = [(line, cells) for line, cells in rows if not cells[0].startswith("#")]
    if not plain_rows:
        return rows
    # Keep all `#` lines unless the first plain line looks like a header.
    first_line, first = plain_rows[0]
    width, _ = _usual_width(plain_rows)
    has_gaps = not all(first[1:-1])
    if has_data(first) or has_gaps or len(first) != width:
        return rows

    def may_be_header(line: int, cells: list[str]) -> bool:
        """Whether a `#` line may be the header. The line `first` would then be its title or its units."""
        if line > first_line and (any(map(is_known, cells)) or _has_known_format(cells)):
            return True
        is_prose = len(cells) != len(first) or len(cells[0].split()) > _HEADING_WORDS_MAX
        return not is_prose and not any(map(is_known, first))

    plain_lines = {line for line, _ in plain_rows}
    return [(line, cells) for line, cells in rows if line in plain_lines or may_be_header(line, cells)]
