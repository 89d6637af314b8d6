"""Resolves the dates in an event log's cells, because only the import knows their zone and format."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any

from gateway.mapreduce.compute.files import blocks_of
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.tables.columns.further_times import CLOCK, DATE_FORMATS, DAY_LETTERS, time_layout
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import MISSING_WORDS
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.parsing.times import RepeatedTime, is_date, table_zone, time_parser
from underlay.errors import InputError

ToIso = Callable[[Any, float], str | None]
"""Converts a cell, given the `t_event` of its row."""


def time_fields(table: FileSplit, layout: Layout, options: TableOptions) -> dict[str, ToIso]:
    """Return a converter for each field that holds dates or times. This reads the whole file."""
    candidates = {
        field.name: field.at for field in layout.fields if field.at in layout.time or not field.numeric
    }
    # For each field, `by_day` keeps one example cell per day, from which its format is detected.
    by_day = defaultdict[str, dict[str, str]](dict)
    with_clock = set[str]()
    for row in readings(layout, blocks_of(table), Reading, lambda line, why: None):
        for name, at in list(candidates.items()):
            cell = str(row.fields[name])
            if not cell or cell.lower() in MISSING_WORDS:
                continue
            is_main_time = at in layout.time
            if not is_main_time and not is_date(cell):
                del candidates[name]
            elif not is_main_time or not by_day[name]:  # the main time's format is known: one example will do
                by_day[name][cell[:DAY_LETTERS]] = cell
            if re.search(CLOCK, cell):
                with_clock.add(name)
    converters = {}
    for name, at in candidates.items():
        with suppress(InputError):  # ambiguous dates stay text
            examples = by_day[name]
            field_layout = time_layout(layout, options, at, list(examples.values()), examples.keys)
            if field_layout:
                as_date = field_layout.time_format in DATE_FORMATS and name not in with_clock
                converters[name] = _to_iso(field_layout, as_date=as_date, is_main=field_layout is layout)
    return converters


def _to_iso(layout: Layout, *, as_date: bool, is_main: bool) -> ToIso:
    parse = time_parser(layout.time_format, layout.timezone)
    zone = table_zone(layout.timezone)

    def to_iso(cell: Any, t_event: float) -> str | None:
        with suppress(ValueError, OverflowError):
            try:
                time_s = t_event if is_main else parse(str(cell))
            except RepeatedTime as repeated:
                # This local time occurs twice. Take the same occurrence as the row's own time.
                occurrence = datetime.fromtimestamp(t_event, zone).fold
                time_s = repeated.moments_s[occurrence]
            moment = datetime.fromtimestamp(time_s, zone)
            if as_date:
                return moment.date().isoformat()
            return moment.isoformat()
        return None

    return to_iso
