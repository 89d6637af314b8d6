"""Decides how a table writes its numbers and times.

A cell alone is often ambiguous: `1,234` is about one or about a thousand, and `03/04/2024` is in March or
April. A file's own evidence, such as a `13/04/2024`, always wins. A file without any follows the other files
with its header, if they agree. Otherwise it is read as it would be alone.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import filterfalse, islice
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.columns.headings import heading_key
from gateway.tables.columns.time_parts import are_day_numbers, named_parts, pattern_of_parts
from gateway.tables.detecting.headers import SAMPLE_ROWS
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.containers import parquet_zone
from gateway.tables.opening.per_file import reads_file
from gateway.tables.options import TableOptions, flags_of
from gateway.tables.parsing import times
from gateway.tables.parsing.cells import decimal_evidence, decimal_sign
from gateway.tables.parsing.missing_times import is_missing_time
from gateway.tables.parsing.named_zones import named_zone, names_a_zone, zone_question
from gateway.tables.parsing.pattern_hints import fitting_patterns
from gateway.tables.parsing.recording_times import clock_pattern, format_for_file
from gateway.tables.parsing.repeated_hours import all_lines_have
from gateway.tables.parsing.rows import aligned_cells, cells_of, time_cell
from gateway.tables.parsing.short_years import short_dates, year_place, year_place_in_name
from gateway.tables.parsing.times import FORMATS, moment_of
from gateway.tables.parsing.yearless import in_leap_year
from gateway.tables.parsing.zone_column import column_question
from underlay.diagnostics import Diagnostic

_DECIMAL_BLOCKS_MAX = 32


class Evidence(NamedTuple):
    """What one file shows about its notations.

    `number` is the cell that shows the sign in `decimal`, and `date` is the cell that shows the order of day
    and month in `time_format`. If a notation is empty, its cell is an ambiguous example, or is empty too.
    """

    decimal: str
    number: str
    time_format: str
    date: str
    zone: str
    short_dates: tuple[str, ...]
    """Dates with two-digit years. If there are any, `time_format` is right only if the year comes last."""
    named_year_place: str = ""


def evidence_in(path: Path, layout: Layout, rows: list[list[str]], options: TableOptions) -> Evidence:
    """Look at the first rows, and read on if they are ambiguous. Raises InputError."""
    if options.decimal:
        decimal = options.decimal
        number = ""
    else:
        decimal, number = shown_decimal(path, layout, rows)
    if not layout.time:
        return Evidence(decimal, number, time_format="s", date="", zone="", short_dates=())
    form = format_for_file(options.time_format, path.name, time_columns=len(layout.time))
    sample = [] if form else _written_times(path, layout, rows)
    if sample:
        pattern = pattern_of_parts([layout.names[at] for at in layout.time], sample)
        pattern = pattern or format_for_file(clock_pattern(sample), path.name, time_columns=len(layout.time))
        form = pattern or times.format_of(sample, unix=time_heading(layout) == "t_event")
    date = ""
    dates: tuple[str, ...] = ()
    if not form:
        dates = short_dates(_dates(path, layout))
        form, date = shown_day_order(path, layout)
    zone = zone_of_times(path, layout, options)
    return Evidence(decimal, number, form, date, zone, dates, year_place_in_name(path.name, dates))


def _written_times(path: Path, layout: Layout, rows: list[list[str]]) -> list[str]:
    """The times of the first rows that are not missing. If all are, the first ones further down."""
    sample = list(filterfalse(_lacks_date, (time_cell(row, layout) for row in rows)))
    if rows and not sample:
        return list(islice(filterfalse(_lacks_date, _dates(path, layout)), SAMPLE_ROWS))
    return sample


def _lacks_date(time: str) -> bool:
    """Whether the first part of a time is missing, as in `NA 22`."""
    first_part, _, _ = time.partition(" ")
    return is_missing_time(first_part)


@reads_file
def shown_decimal(path: Path, layout: Layout, rows: list[list[str]]) -> tuple[str, str]:
    """The decimal sign and a number that shows it, or else "" and an ambiguous number."""
    places = [field.at for field in layout.fields if field.numeric]
    cells = dict.fromkeys(row[at] for row in rows for at in places)
    if layout.container != "text":
        for cell in cells:
            if re.fullmatch(r"-?\d+\.\d+", cell):
                return ".", cell  # typed numbers were converted with a point, whatever the text cells use
    if layout.separator != "," and not re.search("[.,]", "".join(cells)):
        # Whole numbers show nothing, and a rain gauge can report 0 for weeks.
        cells |= dict.fromkeys(islice(_later_fractions(path, layout, rows, places), SAMPLE_ROWS))
    return decimal_evidence(cells)


def shown_day_order(path: Path, layout: Layout) -> tuple[str, str]:
    """`times.day_order` of a file."""
    return times.day_order(_dates(path, layout))


def _dates(path: Path, layout: Layout) -> Iterator[str]:
    """Yield the time cells. If a whole block has the same date, yield only its first cells."""
    for block in blocks(path, layout):
        cells = (
            time_cell(row, layout) for _, row in aligned_cells(block, layout) if len(row) > max(layout.time)
        )
        first = list(islice(cells, SAMPLE_ROWS // 10))
        yield from first
        date = times.NUMERIC_DATE.search(first[0]) if first else None
        _, data = block
        is_one_day = date is not None and all_lines_have(date.group(), data)
        if not is_one_day:
            yield from cells


def zone_of_times(path: Path, layout: Layout, options: TableOptions) -> str:
    """Find the time zone.

    In order of precedence, it comes from an offset in the heading, the option `timezone`, a zone name in the
    heading, or Parquet's metadata.
    """
    heading = time_heading(layout)
    zone = times.zone_in_heading(heading) or options.timezone or named_zone(heading)
    if not zone and layout.time and layout.container == "parquet":
        return parquet_zone(path, layout.packing, layout.time[0])
    return zone


def time_heading(layout: Layout) -> str:
    return " ".join(layout.names[at] for at in layout.time)


def with_notations(
    layout: Layout,
    rows: list[list[str]],
    options: TableOptions,
    own: Evidence,
    group: Collection[Evidence],
) -> Layout:
    """Fill in the notations and the zone. Raises InputError.

    `own` is this file's evidence, and `group` is the evidence of all files with the same header.
    """
    layout = _with_decimal(layout, own, {evidence.decimal for evidence in group} - {""})
    if not options.decimal and layout.decimal == ",":
        number = _with_point(layout, rows)
        if number:
            problem = f"the comma is read as the decimal separator, but {number!r} has a point"
            layout = layout.noting(rules.AMBIGUOUS_NUMBER(problem, "Use --decimal . to change that."))

    heading = time_heading(layout)
    sample = [time_cell(row, layout) for row in rows]
    all_dates = (cell for evidence in group for cell in evidence.short_dates)
    year_position = times.shown_year_place(own.short_dates, all_dates, own.named_year_place)
    form = "ymd" if year_position == "first" else _time_format(own, group, sample)
    if not year_position:
        layout = layout.noting(_about_year(own.short_dates[0], form))

    zone = own.zone
    layout = replace(layout.with_missing(options), time_format=form, timezone=zone)
    if options.timezone and times.table_zone(options.timezone) != times.table_zone(zone):
        problem = f"the times are read in {zone}, as their heading says, not in {options.timezone}"
        layout = layout.noting(rules.OPTION_IGNORED(problem))
    if rows and not options.time_format:
        layout = layout.noting(*_about_format(form, heading, sample))
        if layout.time and "t_event" not in options.column_map():
            layout = _with_date_question(layout, rows)
            layout = _with_month_question(layout, sample)
    if not zone and has_local_times(layout, rows):
        question = zone_question(heading) if names_a_zone(heading) else column_question(layout, rows)
        if question:
            return replace(layout, questions=(*layout.questions, question))
        return layout.noting(
            rules.UTC_ASSUMED("the times have no zone and are read as UTC", "Set the zone with --timezone.")
        )
    return layout


def has_local_times(layout: Layout, rows: list[list[str]]) -> bool:
    """Whether some of the times have no zone of their own."""
    if layout.time_format in times.PER_SECOND:
        return False
    for row in rows:
        with suppress(ValueError, OverflowError):
            if times.moment_of(time_cell(row, layout), layout.time_format).tzinfo is None:
                return True
    return False


def _time_format(own: Evidence, group: Collection[Evidence], sample: list[str]) -> str:
    forms = {evidence.time_format for evidence in group} - {""}
    # Digits that look like Unix seconds are a compact date if another file has that format.
    if own.time_format == "s":
        compact, _ = times.compact_format(sample)
        if compact in forms:
            return compact
    if own.time_format:
        return own.time_format
    if all(map(_lacks_date, sample)) and not own.date:
        return min(forms, default="s")
    # The order of day and month is open. Follow the other files, except those whose year comes first.
    orders = {evidence.time_format for evidence in group if year_place(evidence.short_dates) != "first"}
    return times.assumed_order(own.date, orders & {"dmy", "mdy"})


def _with_decimal(layout: Layout, own: Evidence, signs: set[str]) -> Layout:
    """Set the decimal sign, using the other files' `signs` if this file shows none.

    Another file's `1.5` does not prove that `1,234` means 1234, because the logger's language may have
    changed.
    """
    if own.decimal:
        return replace(layout, decimal=own.decimal)
    group_sign = min(signs, default=".")
    fits_group = len(signs) == 1 and group_sign in own.number
    if not own.number or fits_group:
        return replace(layout, decimal=group_sign)
    decimal = decimal_sign([own.number], layout.separator)
    if signs:
        problem = f"{own.number!r} is read as a fraction, but other files have another decimal sign"
        layout = layout.noting(rules.AMBIGUOUS_NUMBER(problem, "Set one for all with --decimal."))
    return replace(layout, decimal=decimal)


def _later_fractions(path: Path, layout: Layout, rows: list[list[str]], places: list[int]) -> Iterator[str]:
    """Yield values with a point or comma from the whole file.

    A block is skipped if its points and commas are just as many as its dates account for.
    """
    signs_per_row = len(re.findall("[.,]", "".join(rows[0]))) if rows else 0
    unusual_blocks = (
        (line, data)
        for line, data in blocks(path, layout)
        if data.count(b",") + data.count(b".") != signs_per_row * data.count(b"\n")
    )
    for block in islice(unusual_blocks, _DECIMAL_BLOCKS_MAX):
        for _, row in cells_of(block, layout.separator):
            for at in places:
                if at >= len(row):
                    continue
                cell = row[at]
                if "." in cell or "," in cell:
                    yield cell


def _with_point(layout: Layout, rows: list[list[str]]) -> str:
    """The first number whose point cannot separate thousands, or an empty string."""
    places = [field.at for field in layout.fields if field.numeric]
    for row in rows:
        for at in places:
            cell = row[at].strip()
            if re.fullmatch(r"[-+]?\d+\.(\d\d?|\d{4,})", cell):
                return cell
    return ""


def _about_year(cell: str, form: str) -> Diagnostic:
    """Report the assumption that a two-digit year comes last.

    Dashes suggest the order of ISO 8601, so with dashes this is a warning, which stops an import.
    """
    date = cell[: len("01-02-24")]
    separator = date[2]
    year = date[6:]
    rule = rules.YEAR_GUESSED if separator == "-" else rules.TIME_FORMAT_GUESSED
    problem = f"{date!r} is read as a date in 20{year}, but nothing shows that the year comes last"
    return rule(problem, f"Use --time-format {form} or --time-format ymd.")


def _about_format(form: str, heading: str, sample: list[str]) -> Iterator[Diagnostic]:
    """Report a detected time format if the cells could also have another."""
    guessed = rules.TIME_FORMAT_GUESSED
    hint = "Change that with --time-format."
    compact = ""
    if form in ("s", "ms") and len(set(sample)) > 2:
        compact, _ = times.compact_format(sample)
    ends_with_small_number = bool(sample and re.fullmatch(r"\d{1,8}([.,]\d*)?", sample[-1]))

    if form == "excel":
        yield guessed("the times are read as a spreadsheet's day numbers", hint)
    elif form == "iso" and sample and re.fullmatch(r"\d{10}", sample[0].strip()):
        yield guessed(f"{sample[0]!r} is read as a date and an hour", "For Unix time, use --time-format s.")
    elif compact:
        hint = f"If it begins with a year, use --time-format {compact}."
        yield rules.AMBIGUOUS_TIME(f"{sample[0]!r} is read as Unix time", hint)
    elif form == "s" and times.format_of(sample, unix=False) == "excel":
        hint = "If they are day numbers, use --time-format excel."
        yield rules.AMBIGUOUS_TIME("the times fall on 1 January 1970", hint)
    elif form == "s" and heading != "t_event" and ends_with_small_number:
        yield guessed(f"{heading!r} is read as seconds since 1970", hint)


def _with_date_question(layout: Layout, rows: list[list[str]]) -> Layout:
    """Add a question if one of `Date` and `Time` is read as a number, although they fit a pattern together.

    An example is `081109` and `203615`. SQL and a user's functions may not depend on the dates, so they get a
    warning instead.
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


def _with_month_question(layout: Layout, sample: list[str]) -> Layout:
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
