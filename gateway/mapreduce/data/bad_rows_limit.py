"""How many bad rows the input of a job, a query or an import may have.

A *bad row* is the input's fault: it cannot be read, or it has text where a built-in aggregate needs a number.
Every growing log collects some, so the default limit is a share. A record on which the job's own code fails
may show a bug, and has a fixed limit instead (`Job.bad_records_max`).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from fractions import Fraction
from math import floor
from typing import NamedTuple

from underlay.errors import InputError
from underlay.wording import counted

BAD_ROWS_PARAMETER = "input.bad_rows_max"
"""The job's parameter for `--bad-rows-max`."""


class BadRowsLimit(NamedTuple):
    """A number of rows, or a share of the input's lines, whichever is more."""

    rows: int = 100
    share: Fraction = Fraction(1, 100)

    @classmethod
    def parse(cls, stated: object) -> BadRowsLimit:
        """Read a number or a percentage. None gives the default. Raises InputError.

        >>> [BadRowsLimit.parse(stated).allowed(50_000) for stated in (None, 7, "0.5%")]
        [500, 7, 250]
        """
        if stated is None:
            return cls()
        text = str(stated).strip()
        if re.fullmatch(r"[0-9]{1,18}", text):
            return cls(int(text), Fraction(0))
        percentage = re.fullmatch(r"([0-9]{1,3}(?:\.[0-9]{1,18})?) ?%", text)
        if percentage and Fraction(percentage[1]) <= 100:
            return cls(0, Fraction(percentage[1]) / 100)
        hint = "use a number of rows such as 500, or a share such as 5%"
        raise InputError(f"{text!r:.40} is not a limit", key="--bad-rows-max", hint=hint)

    @classmethod
    def of(cls, parameters: Mapping[str, object]) -> BadRowsLimit:
        """The limit that a job's parameters state. Raises InputError."""
        return cls.parse(parameters.get(BAD_ROWS_PARAMETER))

    def allowed(self, lines: int) -> int:
        return max(self.rows, floor(self.share * lines))

    def problem(self, job: str, bad_rows: int, lines: int, example: str) -> str:
        """The error if there are too many bad rows among `lines`, or else an empty string."""
        if bad_rows <= self.allowed(lines):
            return ""
        excess = f"{counted(bad_rows, 'bad row')} in {counted(lines, 'line')}"
        hint = f"to skip them, use --bad-rows-max {bad_rows}"
        return f"job {job}: {excess}, and the limit is {self.allowed(lines):,}: {example} ({hint})"
