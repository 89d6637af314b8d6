"""Applies a column such as `timezone` to times that have no zone, by joining it to their columns."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress

from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.named_zones import names_a_zone
from gateway.tables.parsing.times import moment_of, time_parser

_HEADING = re.compile(r"tz(_cd)?|time[ _]?zone|utc[ _]?offset", re.IGNORECASE)

Columns = Sequence[Sequence[str]]


def with_zone_column(
    time: tuple[int, ...], names: Sequence[str], sample: Columns, options: TableOptions
) -> tuple[int, ...]:
    """Add the column of zones, if it completes the sampled times and nothing else states their zone."""
    if options.timezone or any(names_a_zone(names[at]) for at in time):
        return time
    zone = _zone_column(time, names, sample, options.time_format)
    return (*time, zone) if zone >= 0 and _completes(time, zone, sample, options.time_format) else time


def column_question(layout: Layout, rows: Sequence[list[str]]) -> Question | None:
    """What to ask if local times have a column of zones that is not applied, or only to some of them."""
    sample = list(zip(*rows, strict=False))
    time = layout.time[:-1] if joins_zones(layout) else layout.time
    zone = _zone_column(time, layout.names, sample, layout.time_format)
    if zone < 0:
        return None
    heading = layout.names[zone]
    in_utc = TableOptions(timezone="UTC")
    if not _completes(time, zone, sample, layout.time_format):
        problem = f"the column {heading!r} has an empty or unknown zone; --timezone takes any zone"
        return Question("time", problem, (Choice("the times are in UTC", in_utc),))
    joined = TableOptions(columns=f"t_event={column_argument(layout.names, (*time, zone))}")
    choices = (
        Choice("the times are in UTC, as before", in_utc),
        Choice(f"{heading!r} has their zone; first undo any import of these rows", joined),
    )
    return Question("time", f"the column {heading!r} has zones, but the schema does not apply it", choices)


def joins_zones(layout: Layout) -> bool:
    """Whether a column of zones is part of the time."""
    return len(layout.time) > 1 and bool(_HEADING.fullmatch(layout.names[layout.time[-1]]))


def parser_of_times(layout: Layout) -> Callable[[str], float]:
    """The `time_parser` of a table. With a column of zones, a time without one is invalid rather than UTC."""
    needs_zone = joins_zones(layout) and layout.timezone in ("", "UTC")  # a saved schema states UTC
    return time_parser(layout.time_format, layout.timezone, needs_zone=needs_zone)


def _zone_column(time: tuple[int, ...], names: Sequence[str], sample: Columns, form: str) -> int:
    """The column that gives a zone to a time of day which lacks one, or -1."""
    for at, name in enumerate(names):
        if at not in time and _HEADING.fullmatch(name):
            return at if any(zone for _, zone in _local_times(time, at, sample, form)) else -1
    return -1


def _completes(time: tuple[int, ...], zone: int, sample: Columns, form: str) -> bool:
    cells = [f"{cell} {name}" for cell, name in _local_times(time, zone, sample, form)]
    return all(_has_zone(cell, form) for cell in cells) and len(cells) == len(
        _times(time, zone, sample, form)
    )


def _times(time: tuple[int, ...], zone: int, sample: Columns, form: str) -> list[tuple[str, str]]:
    """The valid times in the sample that have a time of day, each with its cell of the zone."""
    rows = zip(*(map(str.strip, sample[at]) for at in (*time, zone)), strict=True)
    pairs = ((" ".join(parts), name) for *parts, name in rows)
    return [
        (cell, name)
        for cell, name in pairs
        if (":" in cell or len(time) > 1) and _has_zone(cell, form) is not None
    ]


def _local_times(time: tuple[int, ...], zone: int, sample: Columns, form: str) -> list[tuple[str, str]]:
    return [(cell, name) for cell, name in _times(time, zone, sample, form) if not _has_zone(cell, form)]


def _has_zone(cell: str, form: str) -> bool | None:
    """None if the cell is no time."""
    for tried in [form] if form else ["dmy", "mdy", "ymd"]:
        with suppress(ValueError, OverflowError):
            return moment_of(cell, tried).tzinfo is not None
    return None
