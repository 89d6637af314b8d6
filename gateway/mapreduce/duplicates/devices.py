"""Detects files that are read as different devices, but are overlapping exports of one logger.

Files without a device column count as one device each. Suppose that `may.csv` ends on 3 June, and that
`june.csv` of the same logger begins on 1 June. A sum over all devices would then count three days twice.

Such files have exactly the same rows throughout the period that they share. So do two rain gauges in a dry
week, and a file whose values never change is therefore not compared.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Doubles
from gateway.mapreduce.duplicates.identity import Compared, fields_hash, mixed, names_hash, time_bits
from gateway.mapreduce.duplicates.passes import Task, Workspace, write_by_table
from underlay.data.tables.checking.profile import Hashes

_ROW = np.dtype([("time_s", "f8"), ("content", "u8"), ("hash", "u8")])


def same_logger(tables: Sequence[Compared], workspace: Workspace) -> tuple[Compared, Compared] | None:
    """Find two files that have different device names but repeat each other's rows. Raises BadFile."""
    tables = [table for table in tables if table.layout.device < 0]
    if len({table.layout.device_name for table in tables}) < 2:
        return None
    extents = write_by_table(_hashed_rows, tables, workspace)
    found = zip(extents, workspace.read(_period_of, extents.values()), strict=True)
    periods = {number: period for number, period in found if period}
    tables = [table for table in tables if table.number in periods]
    periods_s = np.array([periods[table.number] for table in tables])
    all_sums = workspace.read(partial(_sums_within, periods_s), [extents[table.number] for table in tables])
    # By the index of a later table, the sums of the earlier tables within its period.
    earlier_sums: dict[int, dict[int, int]] = defaultdict(dict)
    for at, sums in enumerate(all_sums):
        for other in np.flatnonzero(sums).tolist():
            is_other_device = tables[other].layout.device_name != tables[at].layout.device_name
            if other > at:
                earlier_sums[other][at] = sums[other]
            elif is_other_device and earlier_sums[at].get(other) == sums[other]:
                return tables[other], tables[at]
        earlier_sums.pop(at, None)
    return None


def _hashed_rows(batch: Batch, task: Task) -> NDArray[Any]:
    fields = batch.fields | {column.kind: column.values(batch) for column in task.columns}
    rows = np.empty(len(batch), _ROW)
    rows["time_s"] = batch.t_event
    rows["content"] = fields_hash(fields, len(batch))
    rows["hash"] = mixed([time_bits(batch), names_hash(batch.kind), rows["content"]])
    return rows


def _period_of(data: bytes) -> tuple[float, float] | None:
    """The first and the last time of a table, unless its values never change."""
    rows = np.frombuffer(data, _ROW)
    if (rows["content"] == rows["content"][0]).all():
        return None
    return rows["time_s"].min(), rows["time_s"].max()


def _sums_within(periods_s: Doubles, data: bytes) -> Hashes:
    """For each period, the sum of the hashes of a table's rows in it. Equal sums mean equal rows."""
    rows = np.frombuffer(data, _ROW)
    rows = rows[np.argsort(rows["time_s"], kind="stable")]
    sums = np.append(np.uint64(0), np.cumsum(rows["hash"]))
    starts = np.searchsorted(rows["time_s"], periods_s[:, 0])
    ends = np.searchsorted(rows["time_s"], periods_s[:, 1], "right")
    within: Hashes = sums[ends] - sums[starts]
    return within
