"""Plans a job's input: which files it reads, where they have gaps, and which of their rows are copies.

A *copy* is a row that two overlapping exports of a logger both have, and that counts once. The exports may be
two files, or *downloads* that were appended to one file, whose copies are *repeats*.

Finding repeats needs a pass over every file, and few files have any. So a job runs first, and is planned and
run again only if its findings allow a repeat.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from gateway.mapreduce.aggregates import Distinct, First, Last, Max, Min
from gateway.mapreduce.compute.dated_runs import with_dated_gaps
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.compute.interval_files import check_intervals
from gateway.mapreduce.duplicates.marking import (
    check_namesakes,
    has_only_readings,
    mark_copies,
    mark_equal_readings,
    mark_repeats,
    may_have_repeats,
)
from gateway.mapreduce.duplicates.passes import Survey, Workspace
from gateway.mapreduce.inputs.declarations import check_files
from gateway.mapreduce.inputs.same_instant import as_read
from gateway.mapreduce.inputs.splits import (
    AmbiguousFile,
    InputPlan,
    Inputs,
    plan_inputs,
)
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.getters import Export
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, JobSource
from gateway.mapreduce.model.query import ATTRIBUTES
from gateway.mapreduce.output.copies import COUNT_ALL, COUNT_ONCE
from gateway.tables.columns.views import Wanted
from gateway.tables.layout import Layout


def plan_job(
    source: JobSource, inputs: Inputs, cluster: Workspace | None = None, survey: Survey | None = None
) -> InputPlan:
    """Plan a job's input and mark its copies, unless that is already done. Raises JobFailed.

    Args:
        cluster: where the files are compared, if not on this machine.
        survey: runs the pass that finds where files overlap, if it should not be a pass of its own.
    """
    expected = expected_input(source)
    plan = plan_inputs(inputs, expected)
    if not plan.is_compared:
        job = load(source)
        check_files(plan, expected.wanted, undecided=() if job.units else job.columns)
        check_intervals(source, plan)
        plan = with_dated_gaps(job, plan)
    rule = source.parameters.get(SAME_INSTANT_PARAMETER)
    if rule == "keep":
        return replace(plan, is_compared=True, has_marked_repeats=True)
    if plan.is_compared:
        return plan
    if len(plan.files) > 1 and not _adds_up_devices(source, expected.wanted):
        check_namesakes(plan, cluster)
        plan = replace(plan, files_are_devices=True)
    if rule == "once" and isinstance(load(source).operator, Grouping) and has_only_readings(plan):
        return mark_equal_readings(plan, _as_read(plan, expected.wanted), cluster)
    plan = mark_copies(replace(plan, unites_downloads=rule == "once"), cluster, survey)
    # The files may agree once their own repeats are left out.
    return plan_repeats(source, plan, cluster) if plan.doubtful_overlap else plan


def plan_again(
    source: JobSource, plan: InputPlan, findings: Findings, cluster: Workspace | None = None
) -> InputPlan | None:
    """After a job has run, return the plan with which it must run again, if any. Raises JobFailed."""
    if plan.has_marked_repeats or not may_have_repeats(load(source).source, findings):
        return None
    marked = plan_repeats(source, plan, cluster)
    return marked if marked.files != plan.files else None


def plan_repeats(source: JobSource, plan: InputPlan, cluster: Workspace | None = None) -> InputPlan:
    """`mark_repeats` for the result of `plan_job`. Raises AmbiguousFile if downloads agree only in part."""
    plan = mark_repeats(plan, cluster)
    if plan.doubt and not _ignores_copies(source):
        raise AmbiguousFile(plan.doubt, [COUNT_ONCE, COUNT_ALL])
    return plan


def _adds_up_devices(source: JobSource, wanted: Wanted) -> bool:
    """Whether a reading that two devices have could count twice in one row of the result."""
    operator = load(source).operator
    if not isinstance(operator, Grouping):
        return not isinstance(operator, Export)
    if ATTRIBUTES["device"] in operator.key_parts:
        return False
    # A pattern without wildcards selects a single device.
    if any(not re.search(r"[*?[]", pattern) for pattern in wanted.devices):
        return False
    return not _ignores_copies(source)


def _ignores_copies(source: JobSource) -> bool:
    operator = load(source).operator
    unaffected = (Distinct, First, Last, Max, Min)
    return isinstance(operator, Grouping) and all(
        isinstance(column.aggregate, unaffected) for column in operator.columns
    )


def _as_read(plan: InputPlan, wanted: Wanted) -> list[Layout | None]:
    layouts: list[Layout | None] = []
    for file, layout in zip(plan.files, plan.layouts, strict=True):
        if layout and file.layout:
            layouts.append(as_read(layout, file.layout, wanted))
        else:
            layouts.append(None)
    return layouts
