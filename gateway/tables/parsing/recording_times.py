"""Times that are an offset into a recording, whose name says when it began: `oak_20250501_050000.wav`.

With the time format `name`, a row has the recording's name and then the offset in seconds. A table with
only offsets is itself named after the recording. Its format becomes `s since 2025-05-01T05:00:00`, so that
the readers of its rows need no path. Likewise, the pattern `%H:%M` becomes `%H:%M on 2025-05-01` in a file
whose name has that date.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from datetime import date, datetime
from functools import lru_cache

from underlay.errors import InputError

FROM_NAME = "name"
_SINCE = "s since "
_START = re.compile(
    r"(?<!\d)((?:19|20)\d\d)[-_]?(\d\d)[-_]?(\d\d)[-_T $]?(\d\d)[-_:.]?(\d\d)[-_:.]?(\d\d)(?!\d)"
    r"(Z(?![A-Za-z])|[-+][01]\d(?:00|30|45)(?!\d))?"
)
_OFFSET_S_MAX = 1e9
_DAYS = (
    re.compile(r"(?<!\d)(?P<y>(?:19|20)\d\d)[-_.]?(?P<m>\d\d)[-_.]?(?P<d>\d\d)(?!\d)"),
    re.compile(r"(?<!\d)(?P<y>(?:19|20)\d\d)(?P<m>\d\d)(?P<d>\d\d)\d{4}(?:\d\d)?(?!\d)"),
    re.compile(r"(?<!\d)(?P<y>(?:19|20)\d\d)[-_.](?P<m>\d\d?)[-_.](?P<d>\d\d?)(?!\d)"),
    re.compile(r"(?<!\d)(?P<d>\d\d?)\.(?P<m>\d\d?)\.(?P<y>(?:19|20)\d\d)(?!\d)"),
)
"""The notations of a date in a name. As in a cell, the day comes first only with dots."""
_CLOCK = re.compile(
    r"\d\d?:\d\d?(?P<seconds>:\d\d?(?P<point>[.,](?=\d))?\d*)?"
    r"(?P<half_day> ?[AP]M)?(?P<zone> ?(?:Z|[-+]\d\d:?\d\d))?",
    re.IGNORECASE,
)


def is_offset(form: str) -> bool:
    """Whether the columns of a time format hold names and offsets, and so are no timestamps themselves."""
    return form == FROM_NAME or form.startswith(_SINCE)


def lacks_date(form: str) -> bool:
    """Whether a time format is a pattern for only the time of day."""
    return "%" in form and not re.search("%[^HIMSfpXzZ]", form)


def clock_pattern(sample: Sequence[str]) -> str:
    """The pattern of most cells, if they have only a time of day. Otherwise it is empty.

    >>> clock_pattern(["06:00:00"]), clock_pattern(["6:00 PM"]), clock_pattern(["2025-05-14 06:00"])
    ('%H:%M:%S', '%I:%M %p', '')
    """
    cells = [cell.strip() for cell in sample if cell.strip()]
    patterns = Counter(map(_pattern_of, filter(None, map(_CLOCK.fullmatch, cells))))
    if 2 * patterns.total() <= len(cells):
        return ""
    return patterns.most_common(1)[0][0]


@lru_cache(maxsize=1024)
def pattern_and_day(form: str) -> tuple[str, date | None]:
    """Split a file's time format into that of its source and the date from its name, if any."""
    match = re.fullmatch(r"(.*) on (\d{4}-\d\d-\d\d)", form)
    if not match:
        return form, None
    return match[1], date.fromisoformat(match[2])


@lru_cache(maxsize=1024)
def start_in(path: str) -> datetime | None:
    """The first date and time in the name of a file, whose path may come from another operating system."""
    match = _START.search(re.split(r"[/\\]", path)[-1])
    if not match:
        return None
    try:
        return datetime.fromisoformat("{}-{}-{}T{}:{}:{}{}".format(*match.groups("")))
    except ValueError:
        return None


def format_for_file(form: str, file_name: str, *, time_columns: int) -> str:
    """The time format of one file, given that of its source. Raises InputError."""
    if lacks_date(form):
        pattern, _ = pattern_and_day(form)
        day = _day_in(file_name)
        return f"{pattern} on {day}" if day else pattern
    if not is_offset(form) or time_columns != 1:
        return form
    start = start_in(file_name)
    if not start:
        raise InputError("its name has no date and time", hint="name it like oak_20250501_050000.csv")
    return _SINCE + start.isoformat()


def start_and_offset_s(cell: str, form: str) -> tuple[datetime, float]:
    """Parse a row's joined cells. Raises ValueError."""
    if form == FROM_NAME:
        name, _, offset = cell.rpartition(" ")
        start = start_in(name)
    else:
        start = datetime.fromisoformat(form.removeprefix(_SINCE))
        offset = cell
    offset_s = float(offset.replace(",", "."))
    if not start or not abs(offset_s) < _OFFSET_S_MAX:
        raise ValueError(cell)
    return start, offset_s


def _day_in(file_name: str) -> date | None:
    """The date in a name. A name with two different dates gives a period, and has none."""
    for notation in _DAYS:
        days = set()
        for match in notation.finditer(file_name):
            with suppress(ValueError):
                days.add(date(int(match["y"]), int(match["m"]), int(match["d"])))
        if days:
            return min(days) if len(days) == 1 else None
    return None


def _pattern_of(clock: re.Match[str]) -> str:
    pattern = "%I:%M" if clock["half_day"] else "%H:%M"
    if clock["seconds"]:
        pattern += ":%S"
    if clock["point"]:
        pattern += clock["point"] + "%f"
    for part, directive in (("half_day", "%p"), ("zone", "%z")):
        if clock[part]:
            pattern += f" {directive}" if clock[part].startswith(" ") else directive
    return pattern
