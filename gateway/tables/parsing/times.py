"""Recognises and parses the times of a table. One format holds for the whole column."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from itertools import chain
from math import inf
from statistics import median_low

from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import number_of
from gateway.tables.parsing.pattern_hints import fitting_patterns
from gateway.tables.parsing.patterns import parse_pattern
from gateway.tables.parsing.recording_times import (
    FROM_NAME,
    is_offset,
    pattern_and_day,
    start_and_offset_s,
)
from gateway.tables.parsing.short_years import (
    SHORT_DATE,
    is_unlikely_with_year_last,
    short_dates,
    year_place,
)
from gateway.tables.parsing.yearless import lacks_year, yearless_moment
from gateway.times import OFFSET, parse_iso, zone_names, zone_of
from underlay.errors import InputError

PER_SECOND = {"s": 1.0, "ms": 1e3, "us": 1e6, "ns": 1e9}
FORMATS = {
    "s": "Unix seconds",
    "ms": "Unix milliseconds",
    "us": "Unix microseconds",
    "ns": "Unix nanoseconds",
    "excel": "a spreadsheet's day numbers",
    "iso": "ISO 8601 or a named month",
    "dmy": "day, month, year",
    "mdy": "month, day, year",
    "ymd": "year, month, day",
    FROM_NAME: "seconds since the time in a file's name",
}
FIRST_S, LAST_S = -62_135_596_800, 253_402_300_799
"""The years 1 to 9999."""
WRONG_SCALE_S = 1e7
"""Times before this (April 1970) suggest seconds read as milliseconds, or a clock that was never set."""
_SHORT_YEAR_FIRST = {10: "%y%m%d%H%M", 12: "%y%m%d%H%M%S"}
_LOGGING_S = 946_684_800, 2_051_222_400
"""The years 2000 to 2035."""
_EXCEL_DAY_1970 = 25_569
_EXCEL_DAY_2100 = 73_051
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_CLOCK = re.compile(
    r"(?:T|\b)(?P<hour>\d\d?):(?P<minute>\d\d?)(?::(?P<second>\d\d?)(?P<fraction>[.,]\d+)?)?\s*"
    r"(?:(?P<half_day>[ap])(?:\.?m)?\b\.?)?\s*"
    r"(?P<zone>(?:UTC|GMT)?[-+]\d\d?(?::?\d\d)?|[A-Z][A-Z_/]*)?",
    re.IGNORECASE,
)
_DOTTED_CLOCK = re.compile(r"(?<=\d )(\d\d?)\.(\d\d)(?:\.(\d\d))?$")
_FILLER = re.compile(
    r"\b(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*|at|of)\b|(?<=\d)(?:st|nd|rd|th)\b|[年月日년월일]"
)
NUMERIC_DATE = re.compile(
    r"(?<![\d:./-])(?:^(?=\d\d? \d\d? \d{4})|(?!\d\d? ))(\d\d?)([./ -]) ?(\d\d?)\2 ?\d\d(?:\d\d)?(?!\d)"
)
"""A date whose order of day and month is open. With blanks, it must begin the cell and have a full year."""
_COMPACT = re.compile(r"((?:1[6-8](?=\d{6}$)|19|20)\d\d[01]\d[0-3]\d)(\d\d|\d{4}|\d{6})?")
"""Before 1900, a date followed by an hour would look like a Unix time of today."""
_DATE_AND_HOUR = re.compile(
    r"(\d{8}|\d+[-./]\d+[-./]\d+|\d{4} (?:\d\d?|[A-Za-z]+) \d\d?) (\d\d?)(?: (\d\d?))?(?: ([0-5]?\d))?"
)
OFFSETS_H = {"Z": 0, "UTC": 0, "GMT": 0, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "JST": 9}
OFFSETS_H |= {"EST": -5, "EDT": -4, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}
_DATE_LETTERS_MAX = 1000


class RepeatedTime(ValueError):
    """A local time in the hour that occurs twice when clocks go back."""

    def __init__(self, first_s: float, second_s: float) -> None:
        super().__init__("this local time occurs twice")
        self.moments_s = first_s, second_s


def time_parser(form: str, zone_name: str = "", *, needs_zone: bool = False) -> Callable[[str], float]:
    """Return a converter of cells to Unix seconds. It raises ValueError.

    >>> time_parser("mdy", "Europe/Berlin")("6/1/2024 2:00 AM"), time_parser("ms")("1717200000500")
    (1717200000.0, 1717200000.5)
    """
    zone = table_zone(zone_name)
    per_second = PER_SECOND.get(form, 0.0)
    has_offset = is_offset(form)

    def from_number(cell: str) -> float:
        try:
            time_s = float(cell) / per_second
        except ValueError:
            try:
                time_s = _number(cell) / per_second
            except (ValueError, OverflowError):
                raise _invalid(cell, form) from None
        if not FIRST_S <= time_s <= LAST_S:
            raise _invalid(cell, form)
        return time_s

    @lru_cache(maxsize=1024)
    def from_text(cell: str) -> float:
        try:
            if has_offset:
                moment, offset_s = start_and_offset_s(cell, form)
            else:
                moment = moment_of(cell, form)
                offset_s = 0.0
        except (ValueError, OverflowError):
            raise _invalid(cell, form) from None
        if moment.tzinfo is None:
            if needs_zone:
                raise ValueError(f"the time {cell.strip()!r:.60} has an empty or unknown zone")
            moment = moment.replace(tzinfo=zone)
        first_s = moment.timestamp()
        if isinstance(moment.tzinfo, timezone):  # a fixed offset
            return first_s + offset_s
        second_s = moment.replace(fold=1).timestamp()
        # With `fold=1`, a repeated local time gives a later moment, and a skipped one an earlier moment.
        if second_s > first_s:
            raise RepeatedTime(first_s + offset_s, second_s + offset_s)
        if second_s < first_s:
            raise ValueError(
                f"{cell!r} does not exist in {zone_name or moment.tzinfo}, where the clocks went forward"
            )
        return first_s + offset_s  # a recording runs on while the clocks change

    return from_number if per_second else from_text


def moment_of(cell: str, form: str) -> datetime:
    """Parse a date and time. The result has a zone only if the cell has one. Raises ValueError."""
    text = cell.strip()
    if form == "excel":
        seconds = _number(text) * 86_400
        # Day numbers are usually saved with too few digits for fractions of a second.
        return datetime(1899, 12, 30) + timedelta(seconds=round(seconds))  # noqa: DTZ001
    if is_offset(form):
        start, offset_s = start_and_offset_s(text, form)
        return start + timedelta(seconds=offset_s)
    if "%" in form:
        if lacks_year(form):
            return yearless_moment(text, form)
        pattern, day = pattern_and_day(form)
        moment, carry = parse_pattern(text, pattern)
        if day:
            moment = datetime.combine(day, moment.timetz())
        return moment + carry
    if text.isdecimal():
        compact = _COMPACT.fullmatch(text)
        if not compact:
            raise ValueError(text)
        date, time_of_day = compact.groups(default="00")
        text = f"{date}T{time_of_day}"
    elif parts := _DATE_AND_HOUR.fullmatch(text):  # from separate columns
        date, hours, minutes, whole_seconds = parts.groups(default="0")
        since_midnight = timedelta(hours=int(hours), minutes=int(minutes), seconds=int(whole_seconds))
        if since_midnight > timedelta(days=1):
            raise ValueError(text)
        return moment_of(date, form) + since_midnight
    elif "." in text:
        text = _DOTTED_CLOCK.sub(lambda clock: ":".join(clock.groups("00")), text)
    try:
        return parse_iso(text)
    except ValueError:
        return _written(text, form)


def is_date(cell: str) -> bool:
    """Whether a cell is a date in some order of day, month and year."""
    if len(cell) > _DATE_LETTERS_MAX:
        return False
    forms: tuple[str, ...] = ("dmy", "mdy")
    if SHORT_DATE.match(cell) and "." not in cell[:8]:
        forms = ("dmy", "mdy", "ymd")
    for form in forms:
        with suppress(ValueError, OverflowError):
            return bool(moment_of(cell, form))
    return False


def detect_format(sample: Sequence[str], column: Sequence[str], *, unix: bool) -> str:
    """Find a column's format, reading it until the order of day and month is clear. Raises InputError."""
    form = format_of(sample, unix=unix)
    if form:
        return form
    dates = short_dates(chain(sample, column))
    order, date = day_order(column)
    if shown_year_place(dates) == "first":
        return "ymd"
    return order or assumed_order(date, set())


def shown_year_place(dates: tuple[str, ...], others: Iterable[str] = (), named: str = "") -> str:
    """Decide whether a two-digit year comes `first` or `last`. Raises InputError if the user must choose.

    The evidence is, in order: the file's own `dates`, the dates of all files (`others`), and the position
    that the file's name shows (`named`). Without evidence the result is empty, and the year comes last by
    convention.
    """
    if not dates:
        return "last"
    place: str = year_place(dates)
    if place in ("", "either"):
        separator = dates[0][2]
        similar_dates = tuple(cell for cell in others if cell[2] == separator)
        place = year_place(similar_dates) or place
    if place in ("", "either"):
        place = named or place
    if place in ("first", "last"):
        return place

    example = _date_with_different_ends(dates)
    if not example:
        return "last"  # the place of the year does not matter
    if place == "either" or is_unlikely_with_year_last(example):
        raise _ambiguous(example, ("dmy", "mdy", "ymd"))
    return ""


def _date_with_different_ends(dates: Iterable[str]) -> str:
    """The first valid date like `22-08-04`, and unlike `22-08-22`. Empty if there is none."""
    for cell in dates:
        if cell[:2] != cell[6:8] and is_date(cell):
            return cell
    return ""


def assumed_order(date: str, orders: set[str]) -> str:
    """The order of an ambiguous date, given those of other files. Raises InputError."""
    if len(orders) == 1 or not date:
        return min(orders, default="dmy")
    advice = ""
    if orders:
        advice = ", and the other files have both orders, so read it separately"
    forms = ["dmy", "mdy"]
    if SHORT_DATE.match(date):
        forms.append("ymd")
    raise _ambiguous(date, forms, advice)


def _ambiguous(date: str, forms: Sequence[str], advice: str = "") -> Ambiguous:
    days: dict[str, str] = {}
    for form in forms:
        with suppress(ValueError):
            days.setdefault(f"{moment_of(date, form):%d %B %Y}".lstrip("0"), form)
    choices = [Choice(day, TableOptions(time_format=form)) for day, form in days.items()]
    return Ambiguous(f"{date!r} can be {' or '.join(days)}{advice}", choices)


def compact_format(sample: Sequence[str]) -> tuple[str, bool]:
    """Return the pattern if the numbers all fit YYMMDDhhmm[ss], and whether they are clearly not Unix times.

    One Unix time in fifty fits by chance, but a series soon reaches a 60th minute or a 24th hour.
    """
    cells = [cell for cell in map(str.strip, sample) if cell.isdecimal() and len(cell) in _SHORT_YEAR_FIRST]
    if len(cells) <= len(sample) / 2:
        return "", False
    form = _SHORT_YEAR_FIRST[len(cells[0])]
    try:
        moments = {moment_of(cell, form) for cell in cells}
    except ValueError:
        return "", False
    hours = {cell[: len("YYMMDDhh")] for cell in cells}
    rules_out_chance = len(moments) > 60 or len(hours) > 8
    earliest_s, latest_s = _LOGGING_S
    is_plausible_unix_time = earliest_s < int(cells[0]) < latest_s
    return form, rules_out_chance or not is_plausible_unix_time


def format_of(sample: Sequence[str], *, unix: bool) -> str:
    """Find a column's format. It is empty if that depends on `day_order`. Raises InputError.

    Args:
        unix: whether the column's name says that small numbers are seconds.
    """
    cells = [cell.strip() for cell in sample if cell.strip()]
    if cells and not unix and all(cell.isdecimal() and is_date(cell) for cell in cells):
        return "iso"
    compact, is_clear = compact_format(cells)
    if is_clear and not unix:
        return compact
    numbers = []
    for cell in cells:
        with suppress(ValueError):
            number = abs(_number(cell))
            if number < inf:
                numbers.append(number)
    if 2 * len(numbers) >= len(cells):
        return _format_of_numbers(cells, numbers, unix=unix)
    return _format_of_dates(cells)


def _format_of_numbers(cells: list[str], numbers: Sequence[float], *, unix: bool) -> str:
    """Tell Excel's days from Unix times, and the units of those, by the size of the numbers."""
    if len(cells) > 1 and all(re.fullmatch(r"\d[.,]\d{1,5}E\+(09|1\d)", cell) for cell in cells):
        raise InputError(
            f"a spreadsheet has rounded the times to {cells[0]}",
            hint="format the column as whole numbers and save it again",
        )
    if not numbers:
        return "s"
    if not unix and min(numbers) > _EXCEL_DAY_1970 and max(numbers) < _EXCEL_DAY_2100:
        return "excel"
    # Take the coarsest unit in which the median is below 1e11 seconds, about the year 5000.
    median = median_low(numbers)
    for form, scale in PER_SECOND.items():
        if median < 1e11 * scale:
            return form
    return "ns"


def _format_of_dates(cells: list[str]) -> str:
    dates = list(filter(is_date, cells))
    if not dates:
        hint = "use --time-format, such as '%d %m %Y %Hh%M'"
        if patterns := fitting_patterns(cells):
            hint = "use " + " or ".join(f"--time-format '{pattern}'" for pattern in patterns)
        elif " " not in cells[0]:
            hint += ", or join two columns with --columns t_event=Date+Time"
        raise InputError(f"{cells[0]!r:.50} is not a known date and time format", hint=hint)
    numeric = list(filter(NUMERIC_DATE.search, dates))
    has_full_year_last = any(re.search(r"[./-]\d{4}\b", cell[:10]) for cell in numeric)
    if len(numeric) < len(dates) / 2 and not has_full_year_last:
        return "iso"  # the rest have lost their first digits, and are left out
    return "" if numeric else "iso"


def day_order(column: Iterable[str]) -> tuple[str, str]:
    """Read cells until one shows `dmy` or `mdy`. Return that and the cell, or "" and an ambiguous cell.

    With points, the day comes first by convention, unless the rows would then skip a month at midnight.
    """
    ambiguous_cell = ""
    dotted_cell = ""
    previous_cell = ""
    previous_date = ""
    skips_month = False
    for cell in column:
        date = NUMERIC_DATE.search(cell)
        if not date:
            continue
        if date[0] != previous_date and is_date(cell):
            previous_date = date[0]
            first = int(date[1])
            separator = date[2]
            second = int(date[3])
            if second > 12:
                return "mdy", cell
            if first > 12:
                return "dmy", cell
            if not ambiguous_cell and first != second:
                ambiguous_cell = cell
            if separator == ".":
                dotted_cell = dotted_cell or cell
                skips_month = skips_month or _follows_month_first(previous_cell, cell)
        previous_cell = cell
    if dotted_cell and not skips_month:
        return "dmy", dotted_cell
    return "", ambiguous_cell


def _follows_month_first(before: str, after: str) -> bool:
    """Whether two times on different dates are less than half a day apart if the month comes first."""
    try:
        return abs(moment_of(after, "mdy") - moment_of(before, "mdy")) < timedelta(hours=12)
    except (ValueError, OverflowError, TypeError):
        return False


def zone_in_heading(heading: str) -> str:
    """The offset that a heading states. Empty if there is none, or if only a part of it is understood.

    >>> [zone_in_heading(f"Time ({each})") for each in ("UTC/GMT +2", "UTC−05:00", "UTC+5.5", "Etc/GMT+5")]
    ['GMT+2', 'UTC-05:00', '', '']
    """
    text = re.sub("[−–]", "-", heading.upper())
    match = re.search(r"(?<!ETC/)(?:UTC|GMT)(?!/(?:UTC|GMT))(?: ?[-+] ?[01]?\d(?::?\d\d)?)?+", text)
    # Further digits after the match mean that only a part of the offset was understood.
    if not match or re.match(r"[\W_]*(PLUS|MINUS)?[\W_]*\d", text[match.end() :]):
        return ""
    if re.search("GMT/BST|BST/GMT", text):
        return ""
    return match[0].replace(" ", "")


def table_zone(name: str) -> tzinfo:
    """The zone or offset that the option `timezone` names. Raises InputError."""
    try:
        return zone_of(name)
    except ValueError as error:
        raise InputError(str(error), key="--timezone") from None


def _invalid(cell: str, form: str) -> ValueError:
    if not cell.strip():
        return ValueError("t_event is empty")
    problem = f"the time {cell!r:.50} does not fit the column's format: {FORMATS.get(form, form)}"
    return ValueError(f"{problem} (see --time-format)")


def _number(cell: str) -> float:
    decimal = "," if cell.count(".") > 1 else "."  # several points separate thousands
    return number_of(cell, decimal)


@lru_cache(maxsize=8192)  # the files of a folder often have the same times
def _written(text: str, form: str) -> datetime:
    """Parse a date that is not ISO 8601, with an optional time of day and zone. Raises ValueError."""
    since_midnight = timedelta()
    zone = None
    text = re.sub(r"(?<=GMT[-+]\d{4}) \(.*\)$", "", text)  # JavaScript adds the zone's name
    text = re.sub(r"^(\d{4}):(\d\d):(?=\d\d\s)", r"\1-\2-", text)  # EXIF's date resembles a time of day
    clock = _CLOCK.search(text)
    if clock:
        hour = int(clock["hour"])
        minute = int(clock["minute"])
        second = int(clock["second"] or 0)
        # 24:00:00 and a leap second are allowed.
        if (hour, minute, second) > (24, 0, 0) or minute > 59 or second > 60:
            raise ValueError(text)
        if clock["half_day"]:
            if hour > 12:
                raise ValueError(text)
            hour %= 12
            if clock["half_day"] in "pP":
                hour += 12
        fraction = float((clock["fraction"] or "0").replace(",", "."))
        since_midnight = timedelta(hours=hour, minutes=minute, seconds=second + fraction)
        if clock["zone"]:
            zone = _zone_in_cell(clock["zone"])
        text = f"{text[: clock.start()]} {text[clock.end() :]}"
    return datetime(*_date(text, form), tzinfo=zone) + since_midnight


def _zone_in_cell(name: str) -> tzinfo:
    if name.upper() in OFFSETS_H:
        return timezone(timedelta(hours=OFFSETS_H[name.upper()]))
    if OFFSET.fullmatch(name) or name in zone_names():
        return table_zone(name)
    raise ValueError(name)


@lru_cache(maxsize=1024)
def _date(text: str, form: str) -> tuple[int, int, int]:
    words = re.findall(r"\d+|[^\W\d_]+", _FILLER.sub(" ", text.lower()))
    first, second, _ = words
    # A month's name or a leading four-digit year overrides the column's order.
    if first.isalpha():
        form = "mdy"
    elif len(first) == 4:
        form = "ymd"
    elif second.isalpha() and form != "ymd":
        form = "dmy"
    year, month, day = (words[form.index(letter)] for letter in "ymd")
    if len(year) not in (2, 4):
        raise ValueError(text)
    if len(year) == 4:
        century = 0
    elif int(year) < 69:
        century = 2000
    else:
        century = 1900
    full_year = century + int(year)
    if month.isalpha():
        return full_year, _MONTHS.index(month[:3]) + 1, int(day)
    return full_year, int(month), int(day)
