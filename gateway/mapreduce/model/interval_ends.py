"""Adapts a job that sums or weights by time to input whose times are the ends of intervals.

A sum needs no length: a reading counts in the window in which its interval ends, so the one at midnight
belongs to the day before. A time-weighted value holds for its interval, as with `interval_end`.
"""

from __future__ import annotations

from msgspec.structs import replace

from gateway.mapreduce.aggregates import Integral, Sum
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job, stated_selection, with_windows

_INSTANT_S = 2.0**-10
"""A power of two, so that subtracting it from a time is exact."""
NO_LENGTH = "each time is the end of an interval, but the length of the intervals is not known"
DATES = "each date may be the last day of its interval, or the day after it"


def depends_on_intervals(job: Job) -> bool:
    """Whether the result depends on which end of its interval a time is, and the job does not state it."""
    grouping = job.operator
    if not isinstance(grouping, Grouping) or not grouping.windows or grouping.windows.interval_source:
        return False
    if job.filling and job.filling.time_weighted:
        return not job.filling.reads_counters
    return any(type(column.aggregate) is Sum for column in grouping.columns)


def adds_up(job: Job) -> bool:
    """Whether the job has a sum or an integral. Only these follow intervals that a table merely implies."""
    columns = job.operator.columns if isinstance(job.operator, Grouping) else ()
    return any(type(column.aggregate) in (Sum, Integral) for column in columns)


def needs_length(job: Job) -> bool:
    return bool(job.filling and job.filling.time_weighted)


def with_interval_ends(job: Job, length_s: float = 0) -> Job:
    """Read each time as the end of an interval. The job must `depend_on_intervals`."""
    assert isinstance(job.operator, Grouping)
    assert job.operator.windows
    windows = replace(job.operator.windows, lag_s=_INSTANT_S, interval_source="input")
    if needs_length(job):
        windows = replace(
            windows, lag_s=length_s, interval_s=length_s, gap_max_s=min(length_s, windows.gap_max_s)
        )
    return with_windows(job, windows, stated_selection(job))


def follows_input(job: Job) -> bool:
    """Whether the job comes from `with_interval_ends`."""
    windows = job.operator.windows if isinstance(job.operator, Grouping) else None
    return windows is not None and windows.interval_source == "input"


def unstated_error(problem: str) -> BadFile:
    return BadFile(
        problem,
        hint="give `resample` --set interval_end=LENGTH, such as 30min, or --set interval_start=LENGTH "
        "to count each value from its time on; in a job file, .window() takes both",
    )


def mixed_error(other: str) -> BadFile:
    """The error for a job that also selects `other`, whose times do not end intervals."""
    return BadFile(
        f"some of the selected times are the ends of intervals, but not those of {other}",
        hint="run the job on each part, by selecting files, a device or a kind; "
        "or give `resample` --set interval_end=LENGTH or --set interval_start=LENGTH for all",
    )
