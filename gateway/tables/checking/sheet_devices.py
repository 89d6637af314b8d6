"""Keeps apart the sheets of a workbook that come from different loggers.

The sheets share their devices if they follow each other in time, or agree where they overlap. Otherwise
each sheet's name becomes part of its devices' names. Unlike files, sheets are compared in full: a workbook
fits in memory, and its sheets have no names of their own to fall back on.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations, groupby
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.checking.time_spans import Span, follows, span_of
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import each_file, reads_file
from gateway.tables.opening.sheet_paths import sheet_of, workbook_of
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import Reading, readings

_Values = dict[float, object]
"""The values of a series, by time."""
_RUNS_MAX = 3
"""One sheet may fill a gap of another. That gives three runs of times, each from one sheet."""


def with_sheet_devices(paths: Sequence[Path], layouts: Sequence[Layout]) -> list[Layout]:
    """Name the devices after the sheets, in each workbook that has sheets of different loggers."""
    by_workbook: dict[Path, dict[Path, Layout]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        # The events of one device may share an instant, so a column that names it has the last word.
        is_named = layout.has_payloads or (layout.shape == "events" and layout.device >= 0)
        if sheet_of(path) and layout.time and not is_named:
            by_workbook.setdefault(workbook_of(path), {})[path] = layout
    renamed: dict[Path, Layout] = {}
    for workbook, sheets in by_workbook.items():
        if len(sheets) > 1 and _has_several_loggers(workbook, _overlapping(sheets)):
            renamed |= {path: _named_after_sheet(layout) for path, layout in sheets.items()}
    return [renamed.get(path, layout) for path, layout in zip(paths, layouts, strict=True)]


def _overlapping(sheets: dict[Path, Layout]) -> list[Layout]:
    """The sheets that overlap another one in time."""
    spans = zip(each_file(span_of, sheets, sheets.values()), sheets.values(), strict=True)
    timed: list[tuple[Span, Layout]] = [(span, layout) for span, layout in spans if span]
    overlapping: dict[str, Layout] = {}
    for (one_span, one), (other_span, other) in combinations(timed, 2):
        if not follows(*sorted([one_span, other_span])):
            overlapping |= {one.sheet: one, other.sheet: other}
    return list(overlapping.values())


@reads_file
def _has_several_loggers(workbook: Path, sheets: list[Layout]) -> bool:
    by_series: dict[tuple[str, str], list[_Values]] = {}
    for layout in sheets:
        of_sheet: dict[tuple[str, str], _Values] = {}
        for row in readings(layout, blocks(workbook, layout), Reading, on_bad=lambda *_: None):
            if row.value is not None or layout.shape == "events":
                of_sheet.setdefault((row.device, row.kind), {})[row.t_event] = row.value
        for series, values in of_sheet.items():
            if any(_disagree(earlier, values) for earlier in by_series.get(series, ())):
                return True
            by_series.setdefault(series, []).append(values)
    return False


def _disagree(one: _Values, other: _Values) -> bool:
    """Whether two sheets have a series from different loggers.

    A later export may correct a few values. But two rain gauges agree on every dry day, so each distinct
    value counts as only one agreement.
    """
    shared = one.keys() & other.keys()
    agreements = len({repr(one[time_s]) for time_s in shared if one[time_s] == other[time_s]})
    differences = sum(one[time_s] != other[time_s] for time_s in shared)
    runs = sum(1 for _ in groupby(sorted(one.keys() ^ other.keys()), key=one.__contains__))
    return differences + max(0, runs - _RUNS_MAX) > agreements


def _named_after_sheet(layout: Layout) -> Layout:
    sheet = name_of(layout.sheet)
    if layout.device >= 0:
        return replace(layout, device_prefix=f"{layout.device_prefix}{sheet}/")
    return replace(layout, device_name=f"{layout.device_name}/{sheet}")
