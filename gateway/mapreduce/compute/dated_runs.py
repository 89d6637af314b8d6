"""Reads the times of dated files, so that time-weighted jobs hold no value across their gaps (`dated_gaps`).

This is a pass of its own, because a task sees only its split and the job's bounds.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.scan import BatchSpec, scan
from gateway.mapreduce.compute.files import records_of_table
from gateway.mapreduce.compute.input_size import is_large_enough
from gateway.mapreduce.data.records import Record, UnnumberedRow
from gateway.mapreduce.inputs.splits import FileSplit, InputPlan, Selection, as_one_split
from gateway.mapreduce.model.job import Job
from gateway.tables.checking.dated_files import loggers_of
from gateway.tables.checking.dated_gaps import GAP_DELAY_S, Run, gaps_between
from gateway.tables.columns import views
from gateway.tables.database import connect, has_duckdb
from gateway.tables.opening.per_file import each_file
from gateway.tables.parsing.cells import EMPTY_CELLS, GAP_FIELDS

_FILES_PER_PASS = 64
_CHUNK_BYTES = 32 << 20


def with_dated_gaps(job: Job, plan: InputPlan) -> InputPlan:
    """Tell a file of a time-weighted job where the gaps begin that follow it. Raises BadFile."""
    if not (job.filling and job.filling.time_weighted) or len(plan.tables) < 2:
        return plan
    runs = runs_of(plan.tables, Selection(job.source.kind, job.source.device))
    ends = {(before.series, before.last_s) for before, _ in gaps_between(chain(*runs.values()))}
    files = []
    for file in plan.files:
        own = [
            (*run.series[1:], run.last_s)
            for run in runs.get(file.name, ())
            if (run.series, run.last_s) in ends
        ]
        files.append(
            replace(file, layout=replace(file.layout, gaps_after=tuple(own))) if file.layout else file
        )
    return replace(plan, files=tuple(files))


def gap_records(split: FileSplit, wanted: views.Wanted) -> Iterator[Record]:
    """The gap records that follow a split's files."""
    for file in split.files:
        layout = file.layout
        if not layout or not layout.gaps_after:
            continue
        labels: dict[tuple[str, str, float], dict[str, Any]] = {}
        ends = layout.gaps_after
        if wanted.has_code or set(wanted.columns).difference(wanted.aggregated):
            # The job may group by other cells, so a gap record needs those of the reading before it.
            for record in records_of_table(file, Selection()):
                if (record.device, record.kind, record.t_event) in ends:
                    labels[record.device, record.kind, record.t_event] = record.fields
        else:
            labels = {end: {} for end in ends}
        for (device, kind, last_s), cells in labels.items():
            time_s = last_s + GAP_DELAY_S
            # A job may aggregate another kind by its name. This gap must not end that kind's hold.
            other_kinds = {
                name
                for other, names in layout.value_aliases.items()
                if layout.kind_aliases.get(other, other) != kind
                for name in names
            }
            names = [name for name in wanted.aggregated if name not in other_kinds]
            no_values = GAP_FIELDS | dict.fromkeys(names)
            yield UnnumberedRow(device, 0, kind, time_s, time_s, cells | no_values | {EMPTY_CELLS: ()})


def runs_of(tables: Sequence[FileSplit], selection: Selection) -> dict[str, list[Run]]:
    """By the name of each dated file, a run for each of its selected series. Raises BadFile."""
    loggers = loggers_of([table.file for table in tables])
    dated = [
        replace(table, layout=replace(layout, gaps=layout.wide, copies=None))
        for table in tables
        if table.file in loggers and (layout := table.layout)
        if layout.time and layout.shape == "readings" and not layout.has_payloads
    ]
    groups = [dated[at : at + _FILES_PER_PASS] for at in range(0, len(dated), _FILES_PER_PASS)]
    runs = defaultdict(list)
    paths = [group[0].file for group in groups]
    for group, spans in zip(groups, each_file(_spans, paths, groups, [selection] * len(groups)), strict=True):
        for number, device, kind, first_s, last_s, step_s in spans:
            file = group[number]
            runs[file.name].append(Run((loggers[file.file], device, kind), first_s, last_s, step_s, step_s))
    return runs


def _spans(
    _: Path, files: list[FileSplit], selection: Selection
) -> list[tuple[int, str, str, float, float, float]]:
    """For each file's index, device and kind: the first time, the last time and the longest step."""
    parts: dict[tuple[int, str, str], list[Any]] = defaultdict(list)
    for series, times_s in _times(files, selection):
        parts[series].append(times_s)
    spans = []
    for series, own_parts in parts.items():
        times_s = np.sort(np.concatenate(own_parts))
        spans.append((*series, times_s.item(0), times_s.item(-1), float(np.diff(times_s).max(initial=0))))
    return spans


def _times(files: list[FileSplit], selection: Selection) -> Iterator[tuple[tuple[int, str, str], Any]]:
    """Yield a file's index, a device and a kind, with some of their times."""
    split = as_one_split(files)
    if not has_duckdb() or not is_large_enough(split):
        for number, file in enumerate(files):
            for record in records_of_table(file, selection):
                yield (number, record.device, record.kind), [record.t_event]
        return
    takes = selection.takes()
    with connect() as database:
        for piece in scan(database, [split], BatchSpec(selection), lambda *_: None, _CHUNK_BYTES):
            batch = piece.batch
            keys = np.array([batch.file, batch.device.codes, batch.kind.codes])
            order = np.lexsort(keys)
            starts = np.flatnonzero(np.diff(keys[:, order], prepend=-1).any(axis=0))
            for rows in np.split(order, starts)[1:]:
                number, device, kind = keys[:, rows[0]].tolist()
                yield (number, batch.device.values[device], batch.kind.values[kind]), batch.t_event[rows]
            for number, record in piece.others:
                if takes(record):
                    yield (number, record.device, record.kind), [record.t_event]
