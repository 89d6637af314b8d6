"""Finds reasons to distrust a job's result in the format of a map task's input, such as a guessed year.

One such reason is a total over Camtrap DP's *observation levels*, which list each animal twice (see
`gateway.mapreduce.inputs.levels`). Tasks report what they find as facts, so that it reaches every client,
also one that cannot see the files. This module never calls the job's code.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import cast

from msgspec.structs import replace

from gateway import rules
from gateway.mapreduce.aggregates import Count, Sum
from gateway.mapreduce.compute.files import blocks_of, records_of_file
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.levels import LEVEL_COLUMN, LEVELS, level_column
from gateway.mapreduce.inputs.split_file import observations_in
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.model.directions import about_degrees
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.interval_ends import follows_input, mixed_error
from gateway.mapreduce.model.job import Job, JobSource
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.views import Wanted
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import text_blocks
from gateway.tables.rules import YEAR_GUESSED

_LEVEL_NAME = re.compile(rb"observation[ _]?level")
_INTERVAL_NOTE = rules.INTERVALS_APPLIED(
    "each time is the end of an interval, so its value counts for the time before it",
    "To count it from its time on, give `resample` --set interval_start=LENGTH, or .window() interval_start.",
)


def with_format_facts(
    facts: Facts,
    split: FileSplit | str,
    source: JobSource,
    job: Job,
    wanted: Wanted,
    view: StoredView,
    scratch: Scratch,
) -> Facts:
    """Add a split's warnings, and the observation levels that the job may have added up.

    `split` is a part of the input files, or the name of a scratch file with stored readings.
    """
    warnings = list(about_degrees(job, facts.units))
    if follows_input(job):
        warnings.append(_INTERVAL_NOTE)
    if isinstance(split, str):
        if follows_input(job):
            _check_only_interval_ends(split, job, wanted, scratch)
        levels = _stored_levels(split, job, view, scratch)
    else:
        for layout in filter(None, (file.layout for file in split.files)):
            warnings += [warning for warning in layout.diagnostics if warning.code == YEAR_GUESSED.code]
        levels = _levels_in_files(split, job)
    # `levels` is a generator, so the split is read again only in this case.
    if _may_add_up_levels(job, wanted):
        facts = replace(facts, added_levels=tuple(sorted(set(LEVELS).intersection(levels))))
        if facts.added_levels:
            facts = replace(facts, level_sum_by=_level_sum_by(source, job))
    return replace(facts, format_warnings={warning.code: warning for warning in warnings})


def _check_only_interval_ends(name: str, job: Job, wanted: Wanted, scratch: Scratch) -> None:
    """Raise BadFile if the job also selects a stored series whose times do not end intervals.

    Only a task can tell, because the catalogue of imports does not list the series that devices send.
    """
    with scratch.reading(name) as file:
        series = dict.fromkeys((stored.id.device, stored.kind) for stored in observations_in(file))
    for device, kind in series:
        if kind == REMAINDER_KIND:  # the further cells of an imported row
            continue
        if job.imported.selects(wanted, [kind], [device]) and not job.imported.ends_intervals(device, kind):
            raise mixed_error(f"{device} {kind}")


def _may_add_up_levels(job: Job, wanted: Wanted) -> bool:
    if not isinstance(job.operator, Grouping) or level_column([*wanted.columns, *wanted.mentions]):
        return False
    return any(isinstance(column.aggregate, Count | Sum) for column in job.operator.columns)


def _level_sum_by(source: JobSource, job: Job) -> str | None:
    """The setting `by` that would keep the levels apart, such as `device,observationLevel`.

    Only the ready-made job `count` has that setting, so the result is "" for other jobs. It is None if the
    job computes no sum.
    """
    assert isinstance(job.operator, Grouping)
    if not any(isinstance(column.aggregate, Sum) for column in job.operator.columns):
        return None
    if source.name != "count":
        return ""
    return f"{source.parameters.get('by', 'device')},{LEVEL_COLUMN}".removeprefix(",")


def _levels_in_files(split: FileSplit, job: Job) -> Iterator[str]:
    for file in split.files:
        layout = file.layout
        if layout is None:
            continue
        column = level_column(layout.names)
        if column or _may_be_export_with_levels(file, layout, job):
            records = records_of_file(file, job.source, has_all_columns=True)
            for record in cast("Iterator[Record]", records):
                yield _level_of(record, column)


def _may_be_export_with_levels(file: FileSplit, layout: Layout, job: Job) -> bool:
    """Search an export's text, which is much faster than decoding its payloads."""
    if not layout.has_payloads or not fnmatchcase(EVENT_KIND, job.source.kind):
        return False
    if layout.native:
        blocks = text_blocks(file.file, layout, file.start, file.end, file.line)
    else:
        blocks = blocks_of(file)
    return any(_LEVEL_NAME.search(data.lower()) for _, data in blocks)


def _stored_levels(name: str, job: Job, view: StoredView, scratch: Scratch) -> Iterator[str]:
    pattern = job.source.kind
    aliased = {alias.kind for alias in job.imported.kinds if alias.name == pattern}
    kinds = [kind for kind in job.imported.level_kinds if kind in aliased or fnmatchcase(kind, pattern)]
    if not kinds:
        return
    with scratch.reading(name) as file:
        events = (observation for observation in observations_in(file) if observation.kind in kinds)
        for record in view.selected(events, job.source.takes()):
            yield _level_of(record)


def _level_of(record: Record, column: str = "") -> str:
    return str(record.fields.get(column or level_column(map(str, record.fields))))
