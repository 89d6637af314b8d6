"""Chooses the zone of windows and bounds if the user names none: the one zone that all input times have."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta

from gateway import rules
from gateway.mapreduce.inputs.splits import AmbiguousFile, FileSplit, as_bad_file
from gateway.tables.ambiguity import Choice, column_argument
from gateway.tables.detecting.time_zones import zones_in
from gateway.tables.layout import Layout
from gateway.tables.opening.per_file import each_file
from gateway.tables.options import TableOptions
from gateway.tables.parsing.times import table_zone
from gateway.tables.parsing.zone_column import joins_zones
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

_CHOICES_MAX = 4


def day_zone(
    tables: Sequence[FileSplit], differs_from_utc: Callable[[str], bool], *, slides: bool = False
) -> str:
    """The zone of all times in the tables, or an empty string for UTC. Raises BadFile.

    With several zones the user must choose, if one of them would give another result than UTC. Otherwise a
    growing log would change from local days to UTC days when the clocks change. If a window `slides`, UTC is
    the only choice.
    """
    layouts = [table.layout for table in tables if table.layout]
    with as_bad_file():
        by_file = each_file(zones_in, [table.file for table in tables if table.layout], layouts)
        zones = sorted({zone for of_file in by_file for zone in of_file})
    local_zones = [zone for zone in zones if zone != "UTC"]
    if len(zones) == 1 and local_zones:
        return local_zones[0]
    if any(map(differs_from_utc, local_zones)):
        advice = "--timezone also takes a name such as Europe/Berlin, whose days follow the clocks"
        if slides:
            advice = "sliding windows can only follow UTC"
            local_zones = []
        problem = (
            f"the times have several zones ({abridged_list(zones, _CHOICES_MAX)}), so it is unclear when a "
            f"day begins; {advice}"
        )
        columns = _columns_with_zones(layouts)
        choices = [
            Choice(f"days begin at midnight in {zone}", TableOptions(timezone=zone, columns=columns))
            for zone in ["UTC", *local_zones[:_CHOICES_MAX]]
        ]
        raise AmbiguousFile(problem, choices)
    return ""


def moves_windows(zone: str, slide_s: float) -> bool:
    """Whether windows that start every `slide_s` would start at other moments in the zone than in UTC."""
    if not slide_s:
        return False
    # A named zone has one offset in winter and another in summer.
    starts = (datetime(2025, month, 1, tzinfo=table_zone(zone)) for month in (1, 7))
    offsets_s = ((start.utcoffset() or timedelta()).total_seconds() for start in starts)
    return any(not round(offset_s / slide_s, 6).is_integer() for offset_s in offsets_s)


def about_day_zone(zone: str) -> Diagnostic:
    return rules.LOCAL_DAYS(f"hours and days follow {zone}, as the input's times do")


def _columns_with_zones(layouts: Sequence[Layout]) -> str:
    """The option that keeps a column of zones as a part of the time. `--timezone` alone would replace it."""
    for layout in filter(joins_zones, layouts):
        return f"t_event={column_argument(layout.names, layout.time)}"
    return ""
