"""Refuses a result that depends on the year, if the input's times have none and were read as in 1900.

SQL and user code do not declare what they take from a time. They run again with other years instead.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr
from datetime import UTC, datetime

from msgspec.structs import replace

from gateway.mapreduce.model.inputs import BadFile, FileSplit, InputPlan, as_bad_file
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.job_input import expected_input
from gateway.mapreduce.model.job_loading import load
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.usage import DeclaresUsage, may_read_payloads
from gateway.mapreduce.output.results import Result
from underlay.data.tables.parsing.undated import checked_year
from underlay.data.tables.parsing.yearless import lacks_year, pattern_and_start

_CALENDARS = (1901, 1902, 1903, 1909, 1910, 1905, 2024)
"""With 1900, these years begin on every weekday. Only the last has a leap day and summer time."""
_DATE_SOURCES = re.compile(r"\d\d|now|today|current_|local|\bage\b|read_|\.\w+['\"]", re.IGNORECASE)
"""What a query needs to select a particular year: a number, the clock, or another file."""


def assumes_year(source: JobSource, plan: InputPlan) -> bool:
    """Whether a job reads times that have no year. An export is checked by the query that reads it."""
    if not any(map(_is_yearless, plan.files)) or isinstance(load(source).does, DeclaresUsage):
        return False
    return expected_input(source).wanted.time


def check_job_year(source: JobSource, plan: InputPlan, run: Callable[[InputPlan], Result]) -> Result:
    """Return the result of `run`. Raises BadFile if it differs for another year."""
    operator = load(source).does
    columns = operator.columns if isinstance(operator, Grouping) else ()
    has_own_aggregate = any(not column.aggregate.__module__.startswith("gateway.") for column in columns)
    has_own_code = may_read_payloads(operator) or has_own_aggregate
    result = run(plan)
    with _unattended():
        _compare(plan, result, lambda year: run(in_year(plan, year)), may_select_year=has_own_code)
    return result


@contextmanager
def _unattended() -> Iterator[None]:
    """Discard what a job prints and skip its breakpoints, which would repeat for every year."""
    hook, sys.breakpointhook = sys.breakpointhook, lambda *_, **__: None
    try:
        with open(os.devnull, "w", encoding="utf-8") as nowhere, redirect_stderr(nowhere):
            yield
    finally:
        sys.breakpointhook = hook


def check_query_year(query: str, plan: InputPlan, result: Result, run_in: Callable[[str], Result]) -> None:
    """Raise BadFile if `run_in` gives another result for another year."""
    if any(map(_is_yearless, plan.files)):
        _compare(plan, result, run_in, may_select_year=bool(_DATE_SOURCES.search(query)))


def _compare(
    plan: InputPlan, result: Result, run_in: Callable[[str], Result], *, may_select_year: bool
) -> None:
    years = list(_CALENDARS)
    if may_select_year:
        this_year = datetime.now(UTC).year  # noqa: TID251 (files are not read in a simulation)
        years += range(this_year, 1969, -1)
    rows = _comparable(result)
    # The times are not from a year in which their zone skips one of them.
    has_zone = any(file.layout and file.layout.timezone for file in plan.files)
    for year in dict.fromkeys(years):
        try:
            other = run_in(str(year))
        except BadFile:
            if has_zone:
                continue
            raise
        has_skipped_times = has_zone and other.bad_records > result.bad_records
        if not has_skipped_times and _comparable(other) != rows:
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
