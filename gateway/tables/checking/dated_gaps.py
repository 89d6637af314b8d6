"""Finds the times between a logger's dated files during which it did not run.

Such a *gap* is the time from a series' last reading in one file to its first in the next, if that is over ten
times its longest step inside the two files. Files without any step are no evidence of a gap.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import NamedTuple

_STEPS_MAX = 10
GAP_DELAY_S = 3 * 2.0**-11
"""A gap record this long after a reading marks such a gap, and a second one at twice the delay revokes it.

It is over a millisecond, so the record has a key of its own in the store. Adding it to a time is exact.
"""


class Run(NamedTuple):
    """The times of a series in one dated file, or in several that have no gap between them."""

    series: tuple[str, str, str]
    """The files' name without the date, the device and the kind."""
    first_s: float
    last_s: float
    first_step_s: float
    """The longest step in the first file."""
    last_step_s: float
    """The longest step in the last file."""


def joined(runs: Iterable[Run]) -> list[Run]:
    """Sort runs, and join those that have no gap between them."""
    whole: list[Run] = []
    for run in sorted(runs):
        if not whole or whole[-1].series != run.series or _is_gap(whole[-1], run):
            whole.append(run)
        elif run.last_s >= whole[-1].last_s:
            whole[-1] = whole[-1]._replace(last_s=run.last_s, last_step_s=run.last_step_s)
    return whole


def gaps_between(runs: Iterable[Run]) -> Iterator[tuple[Run, Run]]:
    """Yield the joined runs before and after each gap."""
    return ((before, after) for before, after in pairwise(joined(runs)) if before.series == after.series)


def _is_gap(before: Run, after: Run) -> bool:
    step_s = max(before.last_step_s, after.first_step_s)
    # The gap records must fit between the runs.
    return step_s > 0 and after.first_s - before.last_s > max(_STEPS_MAX * step_s, 2 * GAP_DELAY_S)
