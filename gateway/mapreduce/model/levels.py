"""Camtrap DP lists an animal once for its event, and again for each of the event's photographs.

All these rows are read and stored. A count or a sum over both levels is refused, for aggregations by their
map tasks' `LevelReport`s, and for queries by `sql.level_check`. A mapper gets every row and is not checked.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import nsmallest
from itertools import permutations

import msgspec

from underlay.data.meaning import key_of

LEVEL_COLUMN = "observationLevel"
LEVELS = ("event", "media")
MIXED_LEVELS = (
    f"rows whose {LEVEL_COLUMN} is 'media' repeat those with 'event', so a total of both is too high"
)
_KEYS_MAX = 1000
"""The most keys of one level that can be compared between tasks, because a report must fit in a message."""


class LevelReport(msgspec.Struct, frozen=True):
    """The hashes of the keys whose totals include rows of each level.

    A task compares all its own keys. A list that is longer than `_KEYS_MAX` may be incomplete.
    """

    event_keys: list[int]
    media_keys: list[int]
    hint: str

    @classmethod
    def of(cls, event_keys: set[int], media_keys: set[int], hint: str) -> LevelReport:
        mixed = event_keys & media_keys
        count = _KEYS_MAX + 1
        return cls(nsmallest(count, mixed or event_keys), nsmallest(count, mixed or media_keys), hint)


def level_problem(reports: Sequence[LevelReport]) -> str:
    """Why the totals of these tasks may count an animal twice, or an empty string."""
    event_keys = {key for report in reports for key in report.event_keys}
    if any(not event_keys.isdisjoint(report.media_keys) for report in reports):
        return MIXED_LEVELS
    for one, other in permutations(reports, 2):
        counts = len(one.event_keys), len(other.media_keys)
        if all(counts) and max(counts) > _KEYS_MAX:
            return f"{MIXED_LEVELS}, and with more than {_KEYS_MAX} keys Birdhouse cannot rule that out"
    return ""


def level_column(names: Iterable[str]) -> str:
    """The name that means the column of levels, or an empty string."""
    return next((name for name in names if key_of(name) == key_of(LEVEL_COLUMN)), "")
