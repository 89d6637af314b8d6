"""Camtrap DP lists an animal once for its event, and again for each of the event's photographs.

All these rows are read and stored. A count or a sum over both levels is refused, for aggregations by their
map tasks' `LevelReport`s, and for queries by `sql.level_check`. A mapper gets every row and is not checked.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import nsmallest

import msgspec

from underlay.data.meaning import key_of

LEVEL_COLUMN = "observationLevel"
LEVELS = ("event", "media")
MIXED_LEVELS = (
    f"rows whose {LEVEL_COLUMN} is 'media' repeat those with 'event', so a total of both is too high"
)
_KEYS_MAX = 1000
"""The most keys of one level in a report, which has to fit in a message."""


class LevelReport(msgspec.Struct, frozen=True):
    """The hashes of the keys whose totals include rows of each level.

    A task compares all its own keys. It reports the smallest hashes, so that all tasks sample alike.
    """

    event_keys: list[int]
    media_keys: list[int]
    hint: str

    @classmethod
    def of(cls, event_keys: set[int], media_keys: set[int], hint: str) -> LevelReport:
        mixed = event_keys & media_keys
        return cls(nsmallest(_KEYS_MAX, mixed or event_keys), nsmallest(_KEYS_MAX, mixed or media_keys), hint)

    @classmethod
    def merged(cls, reports: Sequence[LevelReport]) -> LevelReport:
        event_keys = {key for report in reports for key in report.event_keys}
        media_keys = {key for report in reports for key in report.media_keys}
        return cls.of(event_keys, media_keys, reports[0].hint)

    @property
    def is_mixed(self) -> bool:
        return not set(self.event_keys).isdisjoint(self.media_keys)


def level_column(names: Iterable[str]) -> str:
    """The name that means the column of levels, or an empty string."""
    return next((name for name in names if key_of(name) == key_of(LEVEL_COLUMN)), "")
