"""Detects files that are read as different devices, but are overlapping exports of one logger.

Files without a device column count as one device each. Suppose that `may.csv` ends on 3 June, and that
`june.csv` of the same logger begins on 1 June. A sum over all devices would then count three days twice.

Such files usually have exactly the same rows throughout the period that they share. So do two rain gauges in
a dry week, and a file whose values never change is therefore not compared.

A later export may also have corrected some rows. Equal rows alone are then no evidence, because neighbouring
loggers have many. So the evidence is a *step*: two successive rows of one kind with different values. A file
*contradicts* a step that lies within its period unless it has both rows. Two files agree in part if one has a
row of the other's earliest steps, and contradicts few of them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Doubles, Integers
from gateway.mapreduce.duplicates.identity import Compared, fields_hash, mixed, names_hash, time_bits
from gateway.mapreduce.duplicates.passes import Task, Workspace, write_by_table
from gateway.tables.checking.profile import Hashes

_ROW = np.dtype([("time_s", "f8"), ("kind", "u8"), ("content", "u8"), ("hash", "u8")])
_STEPS_MAX = 64
"""Only a table's earliest steps are looked up, so that the work does not grow with each pair of tables."""
_CONTRADICTED_SHARE_MAX = 0.25
"""Neighbouring thermometers in whole degrees may contradict less than half of each other's steps."""


class _Outline(NamedTuple):
    """What the other tables need to know about a table."""

    period_s: tuple[float, float]
    steps: NDArray[Any]
    """`_STEPS_MAX` pairs of rows. Those that are not needed have the time NaN."""


def same_logger(tables: Sequence[Compared], workspace: Workspace) -> tuple[Compared, Compared] | None:
    """Find two files that have different device names but repeat each other's rows. Raises BadFile."""
    tables = [table for table in tables if table.layout.device < 0]
    if len({table.layout.device_name for table in tables}) < 2:
        return None
    extents = write_by_table(_hashed_rows, tables, workspace)
    found = zip(extents, workspace.read(_outline_of, extents.values()), strict=True)
    outlines = {number: outline for number, outline in found if outline}
    tables = [table for table in tables if table.number in outlines]
    if not tables:
        return None
    periods_s = np.array([outlines[table.number].period_s for table in tables])
    steps = _Steps(np.array([outlines[table.number].steps for table in tables]))
    results = workspace.read(partial(_look_up, periods_s, steps), [extents[table.number] for table in tables])
    # By the index of a later table, the sums of the earlier tables within its period.
    earlier_sums: dict[int, dict[int, int]] = defaultdict(dict)
    for at, (sums, agreeing) in enumerate(results):
        for other in np.flatnonzero(sums).tolist():
            if other > at:
                earlier_sums[other][at] = sums[other]
        equal = [other for other, total in earlier_sums.pop(at, {}).items() if total == sums[other]]
        for other in [*equal, *agreeing.tolist()]:
            if tables[other].layout.device_name != tables[at].layout.device_name:
                return tables[min(at, other)], tables[max(at, other)]
    return None


class _Steps:
    """The `_Outline.steps` of all tables, with an index of their rows."""

    def __init__(self, by_table: NDArray[Any]) -> None:
        self._times_s = by_table["time_s"].copy()
        self._order = np.argsort(by_table["hash"], axis=None)
        self._sorted = by_table["hash"].ravel()[self._order]

    def agreeing_with(self, rows: NDArray[Any]) -> Integers:
        """The tables that `rows` agree with, at least in part."""
        hashes = np.unique(rows["hash"])
        starts, ends = np.searchsorted(self._sorted, hashes), np.searchsorted(self._sorted, hashes, "right")
        hits = [self._order[starts[at] : ends[at]] for at in np.flatnonzero(starts < ends)]
        is_shared = np.zeros(self._times_s.shape, bool)
        is_shared.put(np.concatenate([self._order[:0], *hits]), True)
        owners = np.flatnonzero(is_shared.any(axis=(1, 2)))
        shared = (is_shared[owners, :, 0] & is_shared[owners, :, 1]).sum(axis=1)
        # Steps after the end of `rows` count too, because an overlap is often short.
        is_counted = self._times_s[owners, :, 0] >= rows["time_s"].min()
        is_within = is_counted & (self._times_s[owners, :, 1] <= rows["time_s"].max())
        contradicted = is_within.sum(axis=1) - shared
        is_few = (contradicted <= _CONTRADICTED_SHARE_MAX * is_counted.sum(axis=1)) & is_counted.any(axis=1)
        # One corrected row contradicts two steps, however short the file is.
        agreeing: Integers = owners[is_few | ((contradicted <= 2) & (shared > 0))]
        return agreeing


def _hashed_rows(batch: Batch, task: Task) -> NDArray[Any]:
    fields = batch.fields | {column.kind: column.values(batch) for column in task.columns}
    rows = np.empty(len(batch), _ROW)
    rows["time_s"] = batch.t_event
    rows["kind"] = names_hash(batch.kind)
    rows["content"] = fields_hash(fields, len(batch))
    rows["hash"] = mixed([time_bits(batch), rows["kind"], rows["content"]])
    return rows


def _outline_of(data: bytes) -> _Outline | None:
    """Outline a table, unless its values never change."""
    rows = np.frombuffer(data, _ROW)
    if (rows["content"] == rows["content"][0]).all():
        return None
    rows = rows.take(np.lexsort((rows["time_s"], rows["kind"])))
    firsts = np.flatnonzero((np.diff(rows["kind"]) == 0) & (np.diff(rows["content"]) != 0))
    firsts = firsts[np.argsort(rows["time_s"][firsts + 1], kind="stable")[:_STEPS_MAX]]
    steps = np.zeros((_STEPS_MAX, 2), _ROW)
    steps["time_s"] = np.nan
    steps[: len(firsts)] = rows[firsts[:, None] + [0, 1]]
    return _Outline((rows["time_s"].min(), rows["time_s"].max()), steps)


def _look_up(periods_s: Doubles, steps: _Steps, data: bytes) -> tuple[Hashes, Integers]:
    """Sum the hashes of a table's rows in each period, and find the tables that agree with it in part.

    Equal sums mean equal rows.
    """
    rows = np.frombuffer(data, _ROW)
    rows = rows.take(np.argsort(rows["time_s"], kind="stable"))
    sums = np.append(np.uint64(0), np.cumsum(rows["hash"]))
    starts = np.searchsorted(rows["time_s"], periods_s[:, 0])
    ends = np.searchsorted(rows["time_s"], periods_s[:, 1], "right")
    return sums[ends] - sums[starts], steps.agreeing_with(rows)
