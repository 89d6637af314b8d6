"""Finds the columns that hold a table's times. `times` parses their cells.

A column is *free* if `roles` has given it no meaning yet. `at` is a column's index from 0.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress

from gateway.meaning import is_one_of
from gateway.tables.columns.headings import by_spelling, heading_key, heading_of, listed
from gateway.tables.columns.time_parts import (
    are_day_numbers,
    joined_columns,
    mostly_fit,
    named_parts,
    pattern_of_parts,
    without_measurements,
)
from gateway.tables.parsing.error_codes import CAMEL_HUMP
from gateway.tables.parsing.missing_times import is_missing_time
from gateway.tables.parsing.times import PER_SECOND, format_of, is_date, time_parser
from underlay.errors import InputError, nearest

_TIME_OF_DAY = re.compile(r"\d\d?(:\d|\.\d\d\.\d\d$)")
_HALF_DAY = re.compile(r"[ap]\.?m\.?", re.IGNORECASE)
_HOUR = re.compile(r"(?<![\d:])(?P<hour>\d\d?):\d\d?(:\d\d?)?\s*$")
_OF_HANDLING = re.compile(
    r"receiv|insert|upload|ingest|updat|stored|export|scrape|fetch|download|retriev", re.IGNORECASE
)
"""Such a column says when a reading was handled, not when it was taken."""
_OF_LATER_STEP = re.compile(r"(?<![a-z])(end|stop|finish|until|to$|modif|edit|expir)")
"""Such a column ends a period, or says when a row was changed."""
_UNIX_TIME = re.compile(r"time|epoch|unix|^ts?_", re.IGNORECASE)
_SMALL_NUMBER = re.compile(r"\d{1,7}([.,]\d*)?")
"""Too short for a Unix time or a date such as 20240501."""
_NUMBER = re.compile(r"\d+([.,]\d*)?")
_AGREEMENT_S = 2 * 86_400
"""Two columns of one time can differ by a zone, and by the time of day if a third column has that."""
_EXAMINED_CELLS = 9
_USUAL_SHARE = 0.9
"""A column of Unix times may have a few other numbers, such as 0 before a logger has set its clock."""
_COUNTER_PACE = 500
"""A counter of milliseconds runs 1,000 times as fast as a clock. Rounded dates may hide half of that."""

Columns = Sequence[Sequence[str]]


class NoTimeColumn(InputError):
    """Neither the header nor the options identify a column of times."""


def time_columns(
    names: Sequence[str], sample: Columns, free: Sequence[int], time_format: str = ""
) -> tuple[int, ...]:
    """Find the columns that together hold a row's time, among the `free` ones. Raises NoTimeColumn.

    A column with a usual heading is the time, unless it holds durations or a counter and another column
    has changing timestamps. Without such a heading, the first column of dates is. A date and a time of day
    are joined.
    """
    free = without_measurements(names, sample, free)
    cells = {at: _first_cells(sample[at]) for at in free}
    clocks = [at for at in free if _has_times_of_day(cells[at])]
    dates = [at for at in free if _has_mostly_dates(cells[at])]
    dates.sort(key=lambda at: bool(_OF_HANDLING.search(names[at])))
    compact = [at for at in free if _has_compact_dates(cells[at])]
    unix = [at for at in free if _UNIX_TIME.search(names[at]) and _has_unix_times(cells[at])]

    best = by_spelling("t_event", names, [at for at in free if at not in clocks])
    if dates and best >= 0 and names[best] != "t_event" and time_format not in (*PER_SECOND, "excel"):
        for at in dates:
            parts_of_time = [at, *clocks[:1]] if _lacks_time_of_day(cells[at]) else [at]
            is_complete = bool(clocks) or not _lacks_time_of_day(cells[at])
            # The date of a short recording is constant, and so are the first seconds of a fast one.
            is_rival = is_complete and any(
                _may_time_rows(names[at], _filled_cells(sample[part])) for part in parts_of_time
            )
            if is_rival and (_may_be_durations(cells[best]) or _is_counter(sample[best], sample[at])):
                best = at
                break
    if best < 0:
        candidates = dates + compact + unix + clocks
        if not candidates:
            return _required_time_parts(names, free)
        best = candidates[0]
    cells[best] = _first_cells([cell for cell in sample[best] if not is_missing_time(cell)])
    # The best column may be only one part of the time: the time of day, or a `Date` such as 14.
    parts = named_parts(names, [best, *free])
    is_day = best == parts.get("day") and are_day_numbers(cells[best])
    if parts and (best in clocks or is_day):
        joined = joined_columns(parts, clocks)
        is_complete = best in clocks and "year" in parts
        if is_complete or _are_times(with_half_day(joined, sample, free), names, sample, time_format):
            return joined
    if not _lacks_time_of_day(cells[best]):
        return (best,)
    return _complete_date(best, names, cells, dates, clocks)


def disagreeing_times(
    names: Sequence[str], sample: Columns, time: Sequence[int], free: Sequence[int]
) -> list[int]:
    """The `free` columns that could be the time too, and are days away from it in most rows."""
    has_time_of_day = len(time) > 1 or not _lacks_time_of_day(_first_cells(sample[time[0]]))
    others = []
    for at in free:
        cells = _first_cells(sample[at])
        if _has_mostly_dates(cells):
            has_times = not (has_time_of_day and _lacks_time_of_day(cells))
        elif by_spelling("t_event", names, [at]) >= 0:
            has_times = all(map(_NUMBER.fullmatch, cells)) and not _may_be_durations(cells)
        else:
            has_times = bool(_UNIX_TIME.search(names[at])) and _has_unix_times(cells)
        if has_times and _may_time_rows(names[at], cells) and _disagree(sample[time[0]], sample[at]):
            others.append(at)
    return others


def equally_likely_times(names: Sequence[str], time: Sequence[int], others: Sequence[int]) -> list[int]:
    """Those of the `disagreeing_times` whose headings fit as well as that of `time`."""

    def is_named_as_time(at: int) -> bool:
        return heading_key(names[at]).startswith(("timestamp", "datetime"))

    def is_later_step(at: int) -> bool:
        return bool(_OF_LATER_STEP.search(CAMEL_HUMP.sub("_", names[at]).lower()))

    if len(time) > 1 or by_spelling("t_event", names, [*time, *others]) >= 0:
        return []
    return [
        at
        for at in others
        if is_named_as_time(at) >= is_named_as_time(time[0]) and is_later_step(at) <= is_later_step(time[0])
    ]


def are_channel_times(names: Sequence[str], one: int, other: int) -> bool:
    """Whether two headings differ only in a number, a single letter, or the heading that follows each.

    >>> are_channel_times(["Rain time", "Rain (mm)", "Wind time", "Wind (m/s)"], 0, 2)
    True
    >>> are_channel_times(["start_time", "start_level", "end_time", "end_level"], 0, 2)
    False
    """
    if "".join(_words(names[one])) == "".join(_words(names[other])):
        return True
    stems = [[word for word in _words(names[at]) if not re.fullmatch("[a-z]", word)] for at in (one, other)]
    if stems[0] and stems[0] == stems[1]:
        return True
    stem = _without_next_heading(names, one)
    return bool(stem) and stem == _without_next_heading(names, other)


def with_half_day(time: tuple[int, ...], sample: Columns, free: Sequence[int]) -> tuple[int, ...]:
    """Add a column of AM and PM."""
    for at in free:
        cells = _filled_cells(sample[at])
        if at not in time and cells and all(map(_HALF_DAY.fullmatch, cells)):
            clocks = [_HOUR.search(cell) for cell in sample[time[-1]] if cell.strip()]
            is_12_hour_clock = all(clock and int(clock["hour"]) <= 12 for clock in clocks)
            if not is_12_hour_clock:
                return time
            return (*time, at)
    return time


def has_dates(cells: Sequence[str]) -> bool:
    """Whether the first cells are all dates or times of day."""
    first_cells = map(str.strip, cells[:_EXAMINED_CELLS])
    return all(is_date(cell) or _TIME_OF_DAY.match(cell) for cell in first_cells)


def has_timestamps(cells: Sequence[str]) -> bool:
    """Whether most of the first cells are dates with a year or a time of day. `10-1-12` may be a name."""
    first_cells = _first_cells(cells)
    stamps = [cell for cell in first_cells if re.search(r":|\d{4}", cell) and not _NUMBER.fullmatch(cell)]
    return sum(map(is_date, stamps)) > len(first_cells) / 2


def same_instants(one: Sequence[str], other: Sequence[str]) -> bool:
    """Whether two columns have the same times, in whatever notation and zone."""
    distances_s = _distances_s(one, other)
    return list(one) == list(other) or (bool(distances_s) and max(distances_s) < 1)


def _words(heading: str) -> list[str]:
    return re.findall(r"[^\W\d_]+", CAMEL_HUMP.sub("_", heading).lower())


def _without_next_heading(names: Sequence[str], at: int) -> list[str]:
    """The other words of a heading that includes the next one, without its unit. Otherwise none."""
    if at + 1 == len(names):
        return []
    next_heading, _ = heading_of(CAMEL_HUMP.sub("_", names[at + 1]))
    label = set(_words(next_heading))
    words = _words(names[at])
    if not label or not label.issubset(words):
        return []
    return [word for word in words if word not in label]


def _may_be_durations(cells: Sequence[str]) -> bool:
    """Whether the cells are small numbers, and not a spreadsheet's days."""
    return all(map(_SMALL_NUMBER.fullmatch, cells)) and format_of(cells, unix=False) != "excel"


def _may_time_rows(heading: str, cells: Sequence[str]) -> bool:
    """False for a time of handling, and for a constant such as the start of a recording."""
    is_constant = len(set(cells)) == 1 < len(cells)
    return not is_constant and not _OF_HANDLING.search(heading)


def _is_counter(numbers: Sequence[str], dates: Sequence[str]) -> bool:
    """Whether a column has plain numbers that disagree with the dates, and are no plausible times.

    A radio's counter of microseconds often has ten digits, like a Unix time. Its pace gives it away: read as
    seconds, it passes through years while the rows' dates advance by a minute.
    """
    cells = _first_cells(numbers)
    if not all(map(_NUMBER.fullmatch, cells)) or _has_compact_dates(cells) or not _disagree(numbers, dates):
        return False
    filled = _filled_cells(numbers)
    unix_times = sum(_has_unix_times([cell]) for cell in filled)
    if unix_times < _USUAL_SHARE * len(filled) and format_of(cells, unix=False) != "excel":
        return True
    pairs = _paired_times_s(numbers, dates)
    numbers_s = [a_times_s[0] for a_times_s, _ in pairs]
    dates_s = [b_times_s[0] for _, b_times_s in pairs]
    are_in_order = sorted(dates_s) in (dates_s, dates_s[::-1])
    dates_span_s = max(dates_s) - min(dates_s)
    return are_in_order and max(numbers_s) - min(numbers_s) > _COUNTER_PACE * dates_span_s


def _disagree(one: Sequence[str], other: Sequence[str]) -> bool:
    """Whether two columns, read as times, are days apart in most rows."""
    distances_s = _distances_s(one, other)
    return sum(distance_s > _AGREEMENT_S for distance_s in distances_s) > len(distances_s) / 2


def _distances_s(one: Sequence[str], other: Sequence[str]) -> list[float]:
    """How far apart the times of two columns are. If the order of day and month is open, the nearer wins."""
    return [
        min(abs(a_s - b_s) for a_s in a_times_s for b_s in b_times_s)
        for a_times_s, b_times_s in _paired_times_s(one, other)
    ]


def _paired_times_s(one: Sequence[str], other: Sequence[str]) -> list[tuple[list[float], list[float]]]:
    """The times that two columns can mean, in the first rows that have both."""
    rows = [(a.strip(), b.strip()) for a, b in zip(one, other, strict=True) if a.strip() and b.strip()]
    columns = zip(*rows[:_EXAMINED_CELLS], strict=True)
    pairs = zip(*map(_possible_times_s, columns), strict=True)
    return [(a_times_s, b_times_s) for a_times_s, b_times_s in pairs if a_times_s and b_times_s]


def _possible_times_s(cells: Sequence[str]) -> list[list[float]]:
    """The times that each cell can mean."""
    times_s: list[list[float]] = [[] for _ in cells]
    with suppress(InputError):
        form = format_of(cells, unix=False)
        for parse in map(time_parser, [form] if form else ["dmy", "mdy"]):
            for cell, readings_s in zip(cells, times_s, strict=True):
                with suppress(ValueError):
                    readings_s.append(parse(cell))
    return times_s


def _filled_cells(cells: Sequence[str]) -> list[str]:
    return [cell.strip() for cell in cells if cell.strip()]


def _first_cells(cells: Sequence[str]) -> list[str]:
    return _filled_cells(cells)[:_EXAMINED_CELLS]


def _complete_date(
    date: int, names: Sequence[str], cells: dict[int, list[str]], dates: list[int], clocks: list[int]
) -> tuple[int, ...]:
    """Find the time of day for a column that has only dates. `cells` has a sample of each free column."""
    # Prefer a column of full timestamps if the date column only repeats their dates, as a partition does.
    date_repeats = len(set(cells[date])) < len(cells[date])
    for stamp in dates:
        if stamp == date or stamp in clocks:
            continue
        if date_repeats and _refines(cells[stamp], cells[date]):
            return (stamp,)
    for clock in clocks:
        if clock != date:
            return (date, clock)
    hours = [at for at in cells if is_one_of(heading_key(names[at]), "hour hr hh stunde")]
    minutes = [at for at in cells if is_one_of(heading_key(names[at]), "minute")]
    if hours:
        return (date, hours[0], *minutes[:1])
    return (date,)


def _required_time_parts(names: Sequence[str], free: Sequence[int]) -> tuple[int, ...]:
    parts = named_parts(names, free)
    if "year" not in parts:
        close = nearest("t_event", names) or nearest("time", names) or "NAME"
        hint = f"use --columns t_event={close}"
        raise NoTimeColumn(f"found no column of times among {listed(names)}", hint=hint)
    return joined_columns(parts, clocks=())


def _are_times(joined: Sequence[int], names: Sequence[str], sample: Columns, time_format: str) -> bool:
    """Whether the columns together give times, in the stated format if there is one."""
    rows = zip(*(sample[at] for at in joined), strict=True)
    cells = [" ".join(map(str.strip, row)) for row in rows]
    headings = [names[at] for at in joined]
    return mostly_fit(cells, time_format or pattern_of_parts(headings, cells) or "iso")


def _has_times_of_day(cells: Sequence[str]) -> bool:
    if all(re.fullmatch(r"\d+:[1-9]", cell) for cell in cells):
        return False  # ratios, such as 2:1
    for cell in filter(_TIME_OF_DAY.match, cells):
        includes_date = len(cell) >= len("12:00 01.05.2024") and is_date(cell)
        if not includes_date:
            return True
    return False


def _lacks_time_of_day(cells: Sequence[str]) -> bool:
    """Whether the second and third cells are bare dates. The first counts only if it is alone."""
    examined_cells = cells[1:3] or cells
    return all(is_date(cell) and ":" not in cell for cell in examined_cells)


def _has_mostly_dates(cells: Sequence[str]) -> bool:
    dates = [cell for cell in cells if is_date(cell) and not cell.isdecimal()]
    return len(dates) > len(cells) / 2


def _has_compact_dates(cells: Sequence[str]) -> bool:
    """Whether all cells are dates without separators, such as 20240501."""
    return bool(cells) and all(cell.isdecimal() and is_date(cell) for cell in cells)


def _has_unix_times(cells: Sequence[str]) -> bool:
    """Whether the cells count seconds, or a finer unit, from 1970 and not from a logger's start."""
    return bool(cells) and all(re.fullmatch(r"[1-3]\d{9}(\d{3}){0,3}([.,]\d*)?", cell) for cell in cells)


def _refines(stamps: Sequence[str], dates: Sequence[str]) -> bool:
    """Whether most timestamps begin with the date in the same row. Timestamps of a later update do not."""
    pairs = zip(stamps, dates, strict=False)
    agreeing_stamps = [stamp for stamp, date in pairs if ":" in stamp and stamp.startswith(date)]
    return len(agreeing_stamps) > len(dates) / 2
