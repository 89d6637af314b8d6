"""Finds the keys to which a split's rows of each observation level contribute (`model.levels`)."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import cast

from gateway.mapreduce.aggregates import Count, Sum
from gateway.mapreduce.compute.files import blocks_of, records_of_file
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.inputs import FileSplit
from gateway.mapreduce.model.job import Job, JobSource
from gateway.mapreduce.model.job_loading import takes_parameter
from gateway.mapreduce.model.levels import LEVEL_COLUMN, LEVELS, LevelReport, level_column
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.split_file import observations_in
from gateway.mapreduce.model.stored.lookups import Lookups
from gateway.mapreduce.model.stored.stored_view import StoredView
from gateway.mapreduce.unit_trials.value_trials import hash_of, outputs_of
from underlay.data.tables.columns.event_logs import EVENT_KIND
from underlay.data.tables.columns.views import Wanted
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import text_blocks

_LEVEL_NAME = re.compile(rb"observation[ _]?level")
_Leveled = Iterator[tuple[object, Record]]


def level_report(
    order: MapRequest, job: Job, wanted: Wanted, view: StoredView, scratch: Scratch
) -> LevelReport | None:
    """Read a split again, if it may have levels that the job adds up without naming their column."""
    grouping = job.operator
    if not isinstance(grouping, Grouping) or level_column([*wanted.columns, *wanted.words]):
        return None
    totals = [at for at, column in enumerate(grouping.columns) if isinstance(column.aggregate, Count | Sum)]
    if not totals:
        return None
    if isinstance(order.given, str):
        records = _in_store(order.given, job, view, scratch)
    else:
        records = _in_files(order.given, job, wanted)

    keys: dict[object, set[int]] = {level: set() for level in LEVELS}
    with Counters():  # the job's own counters must not count these calls
        for level, record in records:
            if level in LEVELS:
                outputs = outputs_of(grouping, record)
                keys[level].update(hash_of(outputs[at][0]) for at in totals if at in outputs)
    if not any(keys.values()):
        return None
    return LevelReport.of(keys["event"], keys["media"], _hint(order.job))


def _in_files(split: FileSplit, job: Job, wanted: Wanted) -> _Leveled:
    for file in split.files:
        layout = file.layout
        if layout is None:
            continue
        column = level_column(layout.names)
        if column or _may_export_levels(file, layout, job):
            records = records_of_file(file, job.source, lookups=Lookups(wanted))
            for record in cast("Iterator[Record]", records):
                yield _level_of(record, column), record


def _may_export_levels(file: FileSplit, layout: Layout, job: Job) -> bool:
    """Search an export's text, which is much faster than decoding its payloads."""
    if not layout.has_payloads or not fnmatchcase(EVENT_KIND, job.source.kind):
        return False
    if layout.native:
        blocks = text_blocks(file.file, layout, file.start, file.end, file.line)
    else:
        blocks = blocks_of(file)
    return any(_LEVEL_NAME.search(data.lower()) for _, data in blocks)


def _in_store(name: str, job: Job, view: StoredView, scratch: Scratch) -> _Leveled:
    pattern = job.source.kind
    aliased = {alias.kind for alias in job.imported.kinds if alias.name == pattern}
    kinds = [kind for kind in job.imported.level_kinds if kind in aliased or fnmatchcase(kind, pattern)]
    if not kinds:
        return
    with scratch.reading(name) as file:
        events = (observation for observation in observations_in(file) if observation.kind in kinds)
        for record in view.selected(events, job.source.takes()):
            yield _level_of(record), record


def _level_of(record: Record, column: str = "") -> object:
    return record.fields.get(column or level_column(map(str, record.fields)))


def _hint(source: JobSource) -> str:
    if not takes_parameter(source, "by"):
        return f"add {LEVEL_COLUMN!r} to the key, or filter by that field"
    by = f"by={source.parameters.get('by', 'device')},{LEVEL_COLUMN}"
    return f"separate them with --set {shlex.quote(by)}"
