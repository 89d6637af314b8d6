"""Parses a time by a `strptime` pattern, and also accepts the usual notations that `strptime` does not."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime, time, timedelta

_FULL_MONTH = re.compile(
    r"(?<=jan)uary|(?<=feb)ruary|(?<=mar)ch|(?<=apr)il|(?<=jun)e|(?<=jul)y|(?<=aug)ust|(?<=sep)t(ember)?"
    r"|(?<=oct)ober|(?<=nov)ember|(?<=dec)ember",
    re.IGNORECASE,
)
_COMPACT_DIGITS = {"%H%M": 4, "%H%M%S": 6}


def parse_pattern(text: str, pattern: str) -> tuple[datetime, timedelta]:
    """Return a moment on the cell's own date, and what to add to it: a day for 24:00. Raises ValueError.

    `%b` also matches a month's full name, because rows from May do not show which of the two a table has.
    """
    text = _with_leading_zeros(text, pattern)
    with suppress(ValueError):
        return datetime.strptime(text, pattern), timedelta()  # noqa: DTZ007
    if "%b" in pattern:
        text = _FULL_MONTH.sub("", text)
        with suppress(ValueError):
            return datetime.strptime(text, pattern), timedelta()  # noqa: DTZ007
    moment = datetime.strptime(text, pattern.replace("%H", "24"))  # noqa: DTZ007
    if moment.time() != time.min:
        raise ValueError(text)
    return moment, timedelta(days=1)


def _with_leading_zeros(text: str, pattern: str) -> str:
    """Pad a time of day that was saved as a number. `strptime` would read `130` as 13:00, and not 01:30."""
    digits = _COMPACT_DIGITS.get(pattern.rpartition(" ")[2])
    date, blank, time_of_day = text.rpartition(" ")
    if digits and time_of_day.isdecimal():
        return date + blank + time_of_day.zfill(digits)
    return text
