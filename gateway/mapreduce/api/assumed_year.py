"""Refuses a result that depends on the year, if the input's times have none and were read as in 1900.

SQL and user code do not declare what they take from a time. They run again with other years instead.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from gateway.mapreduce.model.inputs import FileSplit, InputPlan, as_bad_file
from gateway.mapreduce.output.results import Result
from underlay.data.tables.parsing.undated import checked_year
from underlay.data.tables.parsing.yearless import lacks_year, pattern_and_start

_YEARS = ("2025", "2021", "2034")
"""No leap years, like 1900. Their weekdays are 2, 4 and 6 days later, so each date meets a weekend."""
_YEARS_WITH_ZONE = ("1902", "1909", "1905")
"""The same calendars without summer time, which would skip an hour."""


def check_year(plan: InputPlan, result: Result, run_in: Callable[[str], Result]) -> None:
    """Raise BadFile if `run_in` gives another result for another year."""
    files = list(filter(_is_yearless, plan.files))
    if not files:
        return
    rows = _comparable(result)
    has_zone = any(file.layout and file.layout.timezone for file in files)
    differs = any(_comparable(run_in(year)) != rows for year in (_YEARS_WITH_ZONE if has_zone else _YEARS))
    if differs:
        require_year(plan)


def require_year(plan: InputPlan) -> None:
    """Raise BadFile if a file's times have no year."""
    for file, layout in zip(plan.files, plan.layouts, strict=True):
        if layout and _is_yearless(file):
            with as_bad_file():
                checked_year(file.file, layout, needs_dates=True, needs_order=False)


def in_year(plan: InputPlan, year: str) -> InputPlan:
    """The plan with this year in place of 1900."""

    def dated(file: FileSplit) -> FileSplit:
        if not file.layout or not _is_yearless(file):
            return file
        time_format = f"{file.layout.time_format} from {year}-01"
        return replace(file, layout=replace(file.layout, time_format=time_format))

    return replace(plan, files=tuple(map(dated, plan.files)))


def _is_yearless(file: FileSplit) -> bool:
    pattern, start = pattern_and_start(file.layout.time_format if file.layout else "")
    return lacks_year(pattern) and not start


def _comparable(result: Result) -> list[str]:
    """The rows without their order and their last digits, which may differ between runs of a query."""
    rows = result.table().rows
    return sorted(repr([f"{cell:.6g}" if isinstance(cell, float) else cell for cell in row]) for row in rows)
