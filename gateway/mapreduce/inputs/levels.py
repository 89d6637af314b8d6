"""Camtrap DP lists an animal once for its event, and again for each of the event's photographs.

All these rows are read and stored. If an aggregation or a query reads both levels and does not name their
column, a sum stops it. A count gets a warning, because the number of rows may be what the user wants.
"""

from __future__ import annotations

from collections.abc import Iterable

from gateway import rules
from gateway.mapreduce.inputs.splits import AmbiguousFile, BadFile
from gateway.meaning import key_of
from gateway.tables.ambiguity import Choice

LEVEL_COLUMN = "observationLevel"
LEVELS = ("event", "media")
LEVELS_PROBLEM = f"rows whose {LEVEL_COLUMN} is 'media' repeat those with 'event'"
LEVELS_WARNING = rules.MIXED_LEVELS(
    f"{LEVELS_PROBLEM}, so a total of both has an animal more than once",
    f"Group or filter by {LEVEL_COLUMN}.",
)


def level_sum_error(by: str) -> BadFile:
    """The error for a job that sums both levels. `by` is `Facts.level_sum_by`."""
    problem = f"{LEVELS_PROBLEM}, so a sum of both is too high"
    if by:
        return AmbiguousFile(problem, [Choice("a sum for each level", parameters={"by": by})])
    example = f"job run count --set sum=count --set by={LEVEL_COLUMN}"
    return BadFile(problem, hint=f"group or filter by {LEVEL_COLUMN}, as in `{example}`")


def level_column(names: Iterable[str]) -> str:
    """The name that means the column of levels, or an empty string."""
    return next((name for name in names if key_of(name) == key_of(LEVEL_COLUMN)), "")
