"""Reads tables to find the stretches of rows that each of them repeats. `stretches` has the rule.

The first pass reads only devices, kinds and times. The second reads the tables in which the time of a series
goes both forward and back, or in which readings may share an instant. Such a table is compared in memory,
with 24 bytes for a row and 4 for a cell.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Texts
from gateway.mapreduce.columnar.cells import combinations
from gateway.mapreduce.duplicates.identity import Compared, WideColumn, fields_hash, names_hash, only_times
from gateway.mapreduce.duplicates.passes import Extent, Task, Workspace, run_pass
from gateway.mapreduce.duplicates.stretches import Repeats, find_repeats, row_type
from underlay.data.tables.checking.profile import Coded, Profile, hashed, turns
from underlay.data.tables.detecting.headers import first_rows, later_header_lines
from underlay.data.tables.parsing.repeated_hours import may_be_local_time
from underlay.data.tables.parsing.rows import time_cell


def repeats_of(tables: Sequence[Compared], workspace: Workspace) -> Iterator[tuple[Compared, Repeats]]:
    """Yield each table that repeats a stretch of its rows. Raises BadFile."""
    header_lines = _candidates(tables, workspace)
    tables = [table for table in tables if table.number in header_lines]
    if not tables:
        return
    extents: dict[int, list[Extent]] = defaultdict(list)
    cell_counts: dict[int, int] = {}
    for written in run_pass(_write_rows, tables, workspace):
        for number, cells, extent in written:
            extents[number].append(extent)
            cell_counts[number] = cells
    for table in tables:
        if table.number not in extents:
            continue
        compare = partial(
            find_repeats,
            cells=cell_counts[table.number],
            has_local_times=_has_local_times(table),
            has_events=table.layout.shape == "events",
            header_lines=header_lines[table.number],
        )
        (repeats,) = workspace.read(compare, [extents[table.number]])
        if len(repeats.lines):
            yield table, repeats


def _candidates(tables: Sequence[Compared], workspace: Workspace) -> dict[int, list[int]]:
    """The numbers of the tables that may have repeats, each with the lines of its later headers."""
    profile = Profile()
    for keys, rows in run_pass(_profile_of, list(map(only_times, tables)), workspace):
        profile.merge(keys, rows)
    numbers = np.array([int(number) for number, _, _ in profile.rows])
    turning = set(numbers[turns(profile.table)].tolist())
    suspects = set(numbers[profile.table["suspect"]].tolist())
    candidates = {}
    for table in tables:
        # Events often share an instant, so a header between two of them shows nothing.
        if table.number in suspects and table.layout.shape == "readings":
            candidates[table.number] = later_header_lines(table.file.file, table.layout)
        elif table.number in turning:
            candidates[table.number] = []
    return candidates


def _profile_of(task: Task) -> tuple[list[Any], NDArray[Any]]:
    """Profile the times of each table's series."""
    profile = Profile()
    for batch in task.batches(decodes=False):
        files = Texts(list(map(str, task.numbers)), np.searchsorted(task.numbers, batch.file))
        series = Coded(*combinations([files, batch.device, batch.kind]))
        profile.add(series, batch.t_event, np.zeros(len(batch)))
    return list(profile.rows), profile.table


def _write_rows(task: Task) -> list[tuple[int, int, Extent]]:
    """Write the task's rows. Return the table's number, its count of cells and the place of each piece."""
    assert task.split.layout is not None
    pieces = []
    with task.output.open("wb") as file:
        for batch in task.batches():
            rows = _hashed_rows(batch, task.columns, has_payloads=task.split.layout.has_payloads)
            for number in np.unique(batch.file).tolist():
                start = file.tell()
                file.write(rows[batch.file == number].tobytes())
                pieces.append((number, rows["cells"].shape[1], Extent(task.name, start, file.tell())))
    return pieces


def _hashed_rows(batch: Batch, columns: Sequence[WideColumn], *, has_payloads: bool) -> NDArray[Any]:
    fields = batch.fields | {column.kind: column.values(batch) for column in columns}
    # The fields of payloads vary from row to row, so they count as one cell.
    cells = [fields] if has_payloads or not fields else [{name: fields[name]} for name in sorted(fields)]
    rows = np.empty(len(batch), row_type(len(cells)))
    rows["series"] = hashed([names_hash(batch.device), names_hash(batch.kind)])
    rows["time_s"] = batch.t_event
    rows["line"] = batch.line
    for at, cell in enumerate(cells):
        rows["cells"][:, at] = fields_hash(cell, len(batch)) >> np.uint64(32)
    return rows


def _has_local_times(table: Compared) -> bool:
    layout = table.layout
    if not layout.native:
        for row in first_rows(table.file.file, layout):
            with suppress(IndexError):
                if may_be_local_time(time_cell(row, layout), layout):
                    return True
    return False
