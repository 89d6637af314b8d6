"""Divides tables into downloads where their times step back, as when one was appended to another.

Each series is taken in the order of its lines. "Back" is the direction that the file takes less often,
because a download may begin with its newest row. Equal times are no step:

    time   10 11 12 | 11 12 13        time   10 10 11 11
    rain    1  2  4 |  2  4  3        rain    1  1  1  1
    two downloads                     one download, with four tips of a gauge

The first pass only profiles the times. The second reads the tables in which they go both forward and back.
Such a table is divided in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Texts
from gateway.mapreduce.columnar.cells import combinations
from gateway.mapreduce.duplicates.identity import Compared, only_times, row_codes, series_hashes
from gateway.mapreduce.duplicates.passes import Task, Workspace, run_pass, write_by_table
from gateway.mapreduce.duplicates.runs import starts_run
from gateway.mapreduce.duplicates.spans import SPAN, of_each_column
from gateway.tables.checking.profile import Coded, Profile, turns
from gateway.tables.layout import Layout
from gateway.tables.parsing.recording_times import FROM_NAME, is_offset, lacks_date, pattern_and_day
from gateway.tables.parsing.times import PER_SECOND, WRONG_SCALE_S


def downloads_within(
    tables: Sequence[Compared], workspace: Workspace
) -> Iterator[tuple[Compared, NDArray[Any]]]:
    """Yield each table that has several downloads, with their `SPAN`s. Raises BadFile."""
    by_number = {table.number: table for table in tables if not _lacks_dates(table.layout)}
    profile = Profile()
    for keys, rows in run_pass(_profile_of, list(map(only_times, by_number.values())), workspace):
        profile.merge(keys, rows)
    numbers = np.array([int(number) for number, _, _ in profile.rows])
    turning = [only_times(by_number[number]) for number in np.unique(numbers[turns(profile.table)]).tolist()]
    if not turning:
        return
    extents = write_by_table(_spans_of_rows, turning, workspace, decodes=False)
    for number, spans in zip(extents, list(workspace.read(_divided, extents.values())), strict=True):
        table = by_number[number]
        if len(spans) and not _counts_from_start(table.layout, spans["first_s"].min()):
            yield table, of_each_column(spans, table.columns)


def _lacks_dates(layout: Layout) -> bool:
    """Whether the cells are times of day, or seconds since the time in the file's name."""
    form, _ = pattern_and_day(layout.time_format)
    return lacks_date(form) or (is_offset(form) and form != FROM_NAME)


def _counts_from_start(layout: Layout, first_s: float) -> bool:
    return layout.time_format in PER_SECOND and first_s < WRONG_SCALE_S and not layout.has_payloads


def _profile_of(task: Task) -> tuple[list[Any], NDArray[Any]]:
    """Profile the times of each table's series."""
    profile = Profile()
    for batch in task.batches(decodes=False):
        files = Texts(list(map(str, task.numbers)), np.searchsorted(task.numbers, batch.file))
        series = Coded(*combinations([files, batch.device, batch.kind]))
        profile.add(series, batch.t_event, np.zeros(len(batch)))
    return list(profile.rows), profile.table


def _spans_of_rows(batch: Batch, task: Task) -> NDArray[Any]:
    spans = np.empty(len(batch), SPAN)
    spans["series"] = series_hashes(batch, task.columns)
    spans["download"] = row_codes(batch)
    spans["first_s"] = spans["last_s"] = batch.t_event
    return spans


def _divided(data: bytes) -> NDArray[Any]:
    """Join the spans of a table's single rows into downloads. A table that is not in order has none."""
    rows = np.frombuffer(data, SPAN)
    rows = rows.take(np.lexsort((rows["download"], rows["series"])))
    times_s = rows["first_s"]
    starts_series = starts_run(rows["series"])
    steps = np.where(starts_series, 0, np.sign(times_s - np.roll(times_s, 1)))
    if steps.sum() < 0:
        steps = -steps
    # Successive steps back count as one here. In random order, there are two for every three steps forward.
    moves = steps[steps != 0]
    setbacks = np.count_nonzero(starts_run(moves) & (moves < 0)) if len(moves) else 0
    if not 0 < 2 * setbacks <= np.count_nonzero(moves > 0) + 1:
        return rows[:0]
    starts = np.flatnonzero(starts_series | (steps < 0))
    spans = rows[starts]
    spans["first_s"] = np.minimum.reduceat(times_s, starts)
    spans["last_s"] = np.maximum.reduceat(times_s, starts)
    return spans
