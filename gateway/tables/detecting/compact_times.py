"""Asks about a date and a time of day that look like plain numbers, such as `081109` and `203615`."""

from __future__ import annotations

import shlex

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.columns.headings import heading_key
from gateway.tables.columns.time_parts import are_day_numbers, named_parts
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions, flags_of
from gateway.tables.parsing.pattern_hints import fitting_patterns
from gateway.tables.parsing.times import FORMATS, moment_of
from gateway.tables.parsing.yearless import in_leap_year


def with_date_question(layout: Layout, rows: list[list[str]]) -> Layout:
    """Add a question if one of `Date` and `Time` is read as a number, although they fit a pattern together.

    SQL and a user's functions may not depend on the dates, so they get a warning instead.
    """
    keys = [heading_key(name) for name in layout.names]
    if layout.time_format not in ("s", "excel") or "date" not in keys or "time" not in keys:
        return layout
    places = (keys.index("date"), keys.index("time"))
    if layout.time[0] not in places:
        return layout
    joined = (" ".join(row[at].strip() for at in places) for row in rows)
    cells = [cell for cell in joined if cell[0].isdigit() and cell[-1].isdigit()]
    columns = f"t_event={column_argument(layout.names, places)}"
    choices = []
    for pattern in fitting_patterns(cells):
        meaning = f"{moment_of(cells[0], in_leap_year(pattern)):%d %B %Y, %H:%M}".lstrip("0")
        choices.append(Choice(meaning, TableOptions(columns=columns, time_format=pattern)))
    if not choices:
        return layout

    problem = f"{cells[0]!r} may be a date and a time of day"
    as_number = f"{layout.names[layout.time[0]]!r} is read as {FORMATS[layout.time_format]}"
    flags = " or ".join(shlex.join(flags_of(choice.options)) for choice in choices)
    warning = rules.AMBIGUOUS_TIME(f"{problem}, but {as_number}", f"Use {flags}.")
    choices.append(Choice(as_number, TableOptions(time_format=layout.time_format)))
    layout = replace(layout, questions=(Question("date", problem, tuple(choices)), *layout.questions))
    return layout.noting(warning, replacing=rules.TIME_FORMAT_GUESSED)


def with_month_question(layout: Layout, sample: list[str]) -> Layout:
    """Add a question if days of the month are read as seconds, because the other parts are unreadable."""
    parts = named_parts(layout.names, [*layout.time, *range(len(layout.names))])
    are_days = layout.time == (parts.get("day"),) and are_day_numbers(sample)
    if layout.time_format != "s" or not are_days:
        return layout
    day, month = (layout.names[parts[part]] for part in ("day", "month"))
    problem = f"{month!r} and {day!r} do not give times, which need whole numbers or English names of months"
    as_number = Choice(f"{day!r} is read as Unix seconds", TableOptions(time_format="s"))
    layout = replace(layout, questions=(Question("date", problem, (as_number,)), *layout.questions))
    warning = rules.AMBIGUOUS_TIME(f"{problem}, so {as_number.description}")
    return layout.noting(warning, replacing=rules.TIME_FORMAT_GUESSED)
