"""Times that are an offset into a recording, whose name says when it began: `oak_20250501_050000.wav`.

With the time format `name`, a row has the recording's name and then the offset in seconds. A table with
only offsets is itself named after the recording. Its format becomes `s since 2025-05-01T05:00:00`, so that
the readers of its rows need no path. Likewise, the pattern `%H:%M` becomes `%H:%M on 2025-05-01` in a file
whose name has that date.
"""

from __future__ import annotations

import re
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
_DAY = re.compile(r"(?<!\d)((?:19|20)\d\d)[-_.]?(\d\d)[-_.]?(\d\d)(?!\d)")


def is_offset(form: str) -> bool:
    """Whether the columns of a time format hold names and offsets, and so are no timestamps themselves."""
    return form == FROM_NAME or form.startswith(_SINCE)


def lacks_date(form: str) -> bool:
    """Whether a time format is a pattern for only the time of day."""
    return "%" in form and not re.search("%[^HIMSfpXzZ]", form)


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
        days = _DAY.findall(file_name)
        if len(days) == 1:
            with suppress(ValueError):
                return f"{pattern} on {date(*map(int, days[0]))}"
        return pattern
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
