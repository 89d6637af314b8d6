"""Parses the time bounds of a deletion, so that a mistyped date deletes nothing.

Most mistyped dates are also numbers. As Unix seconds, they lie before or after all real readings, and would
select everything. But the clock of `birdhouse up` starts near 0, and there 86400 is an ordinary time. The
readings tell the two cases apart: a number that is no recent Unix time may select only readings of 1970.
"""

from __future__ import annotations

from datetime import UTC, datetime

from gateway.service.admin.deletion import Preview
from gateway.times import parse_bound, parse_deletion_bound
from underlay.errors import InputError

_END_OF_1970_S = datetime(1971, 1, 1, tzinfo=UTC).timestamp()


class DeletionBounds:
    """The bounds of one command. `parse` each bound, and then `check` each preview."""

    def __init__(self, now_s: float) -> None:
        self._now_s = now_s
        self._problem = ""
        """Why a bound is invalid for readings after 1970."""

    def parse(self, name: str, text: str) -> float:
        """Return the Unix seconds of the option `name`. Raises ValueError."""
        try:
            return parse_deletion_bound(name, text, self._now_s)
        except ValueError as error:
            time_s = parse_bound(name, text)  # This still refuses digits that look like a date.
            if time_s < 0:
                raise
            self._problem = str(error)
            return time_s

    def check(self, preview: Preview) -> None:
        """Raise InputError if the bounds are invalid for the readings that they select."""
        if self._problem and any(kind.last_s >= _END_OF_1970_S for kind in preview.kinds().values()):
            raise InputError(f"--{self._problem}")
