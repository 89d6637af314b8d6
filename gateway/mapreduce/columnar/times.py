"""Computes the times of a chunk. DuckDB knows Unix and ISO times, and the row reader's parser all others.

Parsing each of those would be slow. So a cell is cut at its first colon, into a *head* such as
`27.10.2024 02:` and a *tail* such as `30:15 CET`. Both have few distinct values. The parser reads each hour,
and the minutes and seconds are added to it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from math import nan
from typing import NamedTuple

import numpy as np

from gateway.mapreduce.columnar.batch import WHOLE_LIMIT, Doubles, Mask, Texts
from gateway.mapreduce.columnar.cells import INTEGERS, Cells, combinations, or_nan, text_of
from gateway.tables.layout import Layout
from gateway.tables.parsing.times import LAST_S, PER_SECOND, RepeatedTime
from gateway.tables.parsing.zone_column import parser_of_times

Parser = Callable[[str], tuple[float, float]]
"""Gives a cell's earlier and later moment. They differ if the clocks go back, and are NaN for a bad cell."""

_MICROSECONDS = {
    "TIMESTAMP": "epoch_us({})",
    "TIMESTAMP WITH TIME ZONE": "epoch_us({})",
    "TIMESTAMP_NS": "epoch_ns({}) // 1000",
}
_CLOCK = re.compile(r"(?P<minutes>[0-5]\d)(?::(?P<seconds>[0-5]\d)(?P<fraction>[.,]0{6})?)?", re.ASCII)
_FRACTION = r"^([0-5]\d:[0-5]\d[.,])(\d{1,6})"
_ISO_TIME = r"\d{4}-\d\d-\d\d[T ](?:[01]\d|2[0-3]):\d\d:\d\d(?:\.\d{1,9})?"
_ISO_ZONES = {"": "timestamp", r"(?:Z|[-+](?:0\d|1[0-4])(?::?[0-5]\d)?)": "timestamptz"}
"""The pattern of a zone or of none, and the type to which such a time is cast."""
_PLAIN_ISO = re.compile(r".{10}(?P<separator>[T ]).{8}(?P<zone>Z?)")
_SAMPLED_TIMES = 16
_FEW_CLOCKS = 4
"""With so few distinct minutes and seconds, parsing every time is no more work than checking every hour."""


class Clock(NamedTuple):
    """The times of rows that stay in DuckDB, as names in `Cells.query`."""

    hour: list[str]
    """The text columns that identify the hour from which `ticks` counts. Empty for Unix times."""
    ticks: str
    """A double that rises with the time. NULL where the row reader must decide."""
    per_second: int
    converter: Callable[[list[Texts]], Callable[[Doubles], Doubles]]
    """Takes the `hour` of some rows. Its result converts their ticks to Unix seconds, or else to NaN."""


def ask_times(cells: Cells, layout: Layout) -> Callable[[Mask], Doubles]:
    """Request the time columns from `cells`, and return a function that computes the times.

    Call the function after the cells are loaded, with a mask of the rows in `layout.second_pass`.

    It gives Unix seconds, or NaN where the row reader must decide.
    """
    unix = _unix_seconds(cells, layout)
    if unix:
        seconds, last_s = unix
        name = cells.ask(or_nan(seconds))
        return lambda _: _of_numbers(cells.array(name), last_s)
    heads, tails, fractions = map(cells.ask, _text_parts(cells, layout))
    return lambda later: _of_text(
        cells.texts(heads), cells.texts(tails), cells.array(fractions), later, _parser(layout)
    )


def clock_of(cells: Cells, layout: Layout) -> Clock:
    """The times for a summary. Only here may DuckDB parse text: a time that it misses is read again."""
    unix = _unix_seconds(cells, layout) or _iso_seconds(cells, layout)
    if unix:
        seconds, last_s = unix

        def to_seconds(ticks: Doubles) -> Doubles:
            # Leave the time 0 to the row reader, because a group's minimum of 0 may hide a -0.
            return _of_numbers(np.where(ticks, ticks, nan), last_s)

        return Clock(hour=[], ticks=cells.named(seconds), per_second=1, converter=lambda _: to_seconds)
    head, tail, fraction_us = map(cells.named, _text_parts(cells, layout))
    # Unlike a cast to a number, a cast to an enumeration accepts only the exact text.
    cells.run("""
        create temp type if not exists clock as enum
        (select printf('%02d:%02d', range // 60, range % 60) from range(3600))
    """)
    has_seconds = cells.named(f"strpos({tail}, ':') = 3")
    clock = f"if({has_seconds}, left({tail}, 5), left({tail}, 2) || ':00')"
    on_the_hour = cells.named(f"if({has_seconds}, '00:00' || substr({tail}, 6), '00' || substr({tail}, 3))")
    ticks = cells.named(f"enum_code(try_cast({clock} as clock)) * 1e6 + {fraction_us}")
    converter = partial(_within_hours, _parser(layout))
    return Clock(hour=[head, on_the_hour], ticks=ticks, per_second=10**6, converter=converter)


def _within_hours(parse: Parser, hour: list[Texts]) -> Callable[[Doubles], Doubles]:
    """Return a function that converts microseconds within each hour to Unix seconds.

    An hour that occurs twice, when the clocks go back, gives NaN. Its times depend on the rows' lines.
    """
    distinct_hours, codes = combinations(hour)
    earlier_s, later_s = np.array([_hour_s(head, tail, parse) for head, tail in distinct_hours]).T
    starts_s = np.where(earlier_s == later_s, earlier_s, nan)[codes]
    return lambda ticks: _of_microseconds(starts_s * 1e6 + ticks)


def _unix_seconds(cells: Cells, layout: Layout) -> tuple[str, float] | None:
    """Return SQL for Unix seconds, and the latest time that it handles. None if the parser is needed."""
    if len(layout.time) > 1:
        return None
    (at,) = layout.time
    form = layout.time_format
    sql_type = cells.types[at]
    if form in PER_SECOND:
        cell = f"#{at + 1}" if sql_type in ("DOUBLE", *INTEGERS) else text_of(at)
        if layout.decimal == ",":
            cell = rf"regexp_replace({text_of(at)}, '^(\d{{4,}}),(\d+)$', '\1.\2')"
        return f"try_cast({cell} as double) / {int(PER_SECOND[form])}", LAST_S
    is_local_time = bool(layout.timezone) and "ZONE" not in sql_type
    if form == "iso" and sql_type in _MICROSECONDS and not is_local_time:
        microseconds = _MICROSECONDS[sql_type].format(f"#{at + 1}")
        return f"({microseconds}) / 1e6", WHOLE_LIMIT // 10**6
    return None


def _iso_seconds(cells: Cells, layout: Layout) -> tuple[str, float] | None:
    """Like `_unix_seconds`, for ISO text in the form that most of its first cells have.

    A cast is fast but generous: it accepts `T 1:00`, `24:00` and `epoch`. So it gets only cells of that form.
    """
    if len(layout.time) > 1 or layout.time_format != "iso" or cells.types[layout.time[0]] != "VARCHAR":
        return None
    (at,) = layout.time
    sample = cells.first_texts(at, _SAMPLED_TIMES)
    for zone, sql_type in _ISO_ZONES.items():
        is_local_time = not zone and layout.timezone not in ("", "UTC")
        form = re.compile(_ISO_TIME + zone, re.ASCII)
        if not is_local_time and 2 * sum(1 for text in sample if form.fullmatch(text)) > len(sample):
            cell = f"#{at + 1}"
            cast_us = f"epoch_us(try_cast({cell} as {sql_type}))"
            ways_us = [f"if(regexp_full_match({cell}, '{form.pattern}'), {cast_us}, null)"]
            plain = _PLAIN_ISO.fullmatch(sample[0])
            if plain and form.fullmatch(sample[0]):
                # The commonest form has a fixed length, and needs no regular expression.
                pattern = f"%Y-%m-%d{plain['separator']}%H:%M:%S{plain['zone']}"
                parsed_us = f"epoch_us(try_strptime({cell}, '{pattern}'))"
                shape = re.sub(r"\d", "_", sample[0])
                ways_us.insert(0, f"if({cell} like '{shape}', {parsed_us}, null)")
            return f"coalesce({', '.join(ways_us)}) / 1e6", WHOLE_LIMIT // 10**6
    return None


def _text_parts(cells: Cells, layout: Layout) -> tuple[str, str, str]:
    """SQL for the halves of a time's text, and for the microseconds that are taken out of the second half."""
    text = cells.named(" || chr(0) || ".join(f"coalesce({text_of(column)}, '')" for column in layout.time))
    colon = cells.named(f"strpos({text}, ':')")
    head = f"left({text}, {colon})"
    tail = cells.named(f"substr({text}, {colon} + 1)")
    # A fraction would make each tail distinct, so it is replaced by zeros. Further digits become one 9, which
    # reveals whether the parser drops them.
    zeroed = rf"regexp_replace({tail}, '{_FRACTION}', '\1000000')"
    zeroed = rf"regexp_replace({zeroed}, '^([0-5]\d:[0-5]\d[.,]0{{6}})\d+', '\19')"
    fraction_us = f"rpad(regexp_extract({tail}, '{_FRACTION}', 2), 6, '0')::integer"
    has_fraction = cells.named(f"contains({tail}, '.') or contains({tail}, ',')")
    return head, f"if({has_fraction}, {zeroed}, {tail})", f"if({has_fraction}, {fraction_us}, 0)"


def _parser(layout: Layout) -> Parser:
    return partial(_moments_s, parser_of_times(layout), len(layout.time))


def _moments_s(parse: Callable[[str], float], columns: int, text: str) -> tuple[float, float]:
    cells = text.split("\0")
    if len(cells) != columns:
        return nan, nan
    try:
        time_s = parse(" ".join(map(str.strip, cells)))
    except RepeatedTime as repeated:
        return repeated.moments_s
    except (ValueError, OverflowError):
        time_s = nan
    return time_s, time_s


def _of_numbers(times_s: Doubles, last_s: float) -> Doubles:
    """Replace negative times and times after `last_s` with NaN.

    Negative times are not trusted, because DuckDB reads the invalid `+-1` as a negative number.
    """
    times_s[np.signbit(times_s) | (times_s > last_s)] = nan
    return times_s


def _of_microseconds(times_us: Doubles) -> Doubles:
    """Convert microseconds to seconds, or to NaN outside the range in which a double is exact.

    The division rounds once, as `datetime.timestamp` does.
    """
    return np.where((times_us >= -WHOLE_LIMIT // 2) & (times_us < WHOLE_LIMIT), times_us / 1e6, nan)


def _of_text(heads: Texts, tails: Texts, fractions_us: Doubles, later: Mask, parse: Parser) -> Doubles:
    clocks = list(map(_CLOCK.match, tails.values))
    is_zeroed = np.array([clock and clock["fraction"] for clock in clocks], bool)
    has_colons = heads.test(bool).mean() > 0.5
    # If splitting saves nothing, parse each distinct time whole. That needs its fraction.
    if (not has_colons or len(clocks) <= _FEW_CLOCKS) and not is_zeroed.any():
        distinct, codes = combinations([heads, tails])
        moments_s = np.array([parse(head + tail) for head, tail in distinct])
        # Each time has an earlier and a later moment; `2 * codes + later` indexes the flattened pairs.
        times_s: Doubles = moments_s.take(2 * codes + later)
        return times_s
    # Otherwise parse only the start of each hour, and add the time within it.
    seconds = np.array([_seconds_past_hour(clock) for clock in clocks])
    on_the_hour = Texts.of(_with_clock(tail, "00:00.000000") for tail in tails.values)
    distinct, codes = combinations([heads, on_the_hour.take(tails.codes)])
    starts_s = np.array([_hour_s(head, tail, parse) for head, tail in distinct]).take(2 * codes + later)
    return _of_microseconds((starts_s + seconds[tails.codes]) * 1e6 + fractions_us)


def _seconds_past_hour(clock: re.Match[str] | None) -> int:
    if clock is None:
        return 0
    return 60 * int(clock["minutes"]) + int(clock["seconds"] or 0)


def _with_clock(tail: str, clock: str) -> str:
    """Replace the minutes, and the seconds and their fraction if the tail has them."""
    match = _CLOCK.match(tail)
    size = match.end() if match else 0
    decimal_mark = tail[5:6]  # follows MM:SS
    return clock[:size].replace(".", decimal_mark) + tail[size:]


def _hour_s(head: str, tail: str, parse: Parser) -> tuple[float, float]:
    """Return the earlier and the later start of an hour, as `Parser` does.

    Two times within the hour are parsed as a test. The result is NaN if they are not at the expected offsets:
    then the digits are not minutes and seconds, or the clocks change within the hour.
    """
    earlier_s, later_s = parse(head + tail)
    # An hour must start at a whole second. NaN also takes this branch.
    if earlier_s % 1:
        return nan, nan
    clock = _CLOCK.match(tail)
    if clock:
        for minute in (1, 59):
            offset_s = 60.0 * minute
            if clock["seconds"]:
                offset_s += 59
            if clock["fraction"]:
                offset_s += 0.5
            parsed_s = parse(head + _with_clock(tail, f"{minute:02}:59.500000"))
            if parsed_s != (earlier_s + offset_s, later_s + offset_s):
                return nan, nan
    return earlier_s, later_s
