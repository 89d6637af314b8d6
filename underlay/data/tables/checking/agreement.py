"""Finds whether two downloads have the same readings in the period that both cover."""

from __future__ import annotations

from array import array
from itertools import repeat
from pathlib import Path
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from underlay.data.tables.checking.profile import hashed
from underlay.data.tables.checking.time_spans import Span
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import blocks
from underlay.data.tables.opening.per_file import each_file
from underlay.data.tables.parsing.rows import Reading, readings


def agree(one: dict[Path, Layout], other: dict[Path, Layout], period: Span) -> bool:
    """Whether two files share instants in `period`, and one has all readings of the other at those.

    Each is given as its tables, because a workbook may have several.
    """
    left, right = (
        np.concatenate(list(each_file(_hashes, tables, tables.values(), repeat(period))))
        for tables in (one, other)
    )
    left = left[np.isin(left[:, 0], right[:, 0])]
    right = right[np.isin(right[:, 0], left[:, 0])]
    if not len(left):
        return False
    return bool(np.isin(left[:, 1], right[:, 1]).all() or np.isin(right[:, 1], left[:, 1]).all())


def _hashes(path: Path, layout: Layout, period: Span) -> NDArray[np.uint64]:
    """For each reading in `period`, a hash of its kind and time, and a hash that includes its value."""
    first_s, last_s = period
    times_s, kinds, values = array("d"), array("Q"), array("Q")
    for row in readings(layout, blocks(path, layout), Reading, on_bad=lambda *_: None):
        if first_s <= row.t_event <= last_s and (row.value is not None or layout.shape == "events"):
            times_s.append(row.t_event)
            kinds.append(crc32(ascii(row.kind).encode()))
            value = float(row.value) if isinstance(row.value, int) else row.value
            values.append(crc32(ascii(value).encode()))
    columns = [np.frombuffer(column, np.uint64) for column in (times_s, kinds, values)]
    return np.column_stack([hashed(columns[:2]), hashed(columns)])
