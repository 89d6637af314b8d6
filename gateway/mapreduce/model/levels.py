"""Camtrap DP lists an animal once for its event, and again for each of the event's photographs.

All these rows are read and stored. A count or a sum over both levels is refused, for jobs by `api.job_probes`
and for queries by `sql.level_check`.
"""

from __future__ import annotations

from collections.abc import Iterable

from underlay.data.meaning import key_of

LEVEL_COLUMN = "observationLevel"
LEVELS = ("event", "media")
MIXED_LEVELS = (
    f"rows whose {LEVEL_COLUMN} is 'media' repeat those with 'event', so a total of both is too high"
)


def level_column(names: Iterable[str]) -> str:
    """The name that means the column of levels, or an empty string."""
    return next((name for name in names if key_of(name) == key_of(LEVEL_COLUMN)), "")
