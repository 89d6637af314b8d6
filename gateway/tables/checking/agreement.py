"""Finds whether two downloads have an equal reading. The search for copies asks if others differ."""

from __future__ import annotations

from array import array
from itertools import repeat
from pathlib import Path
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from gateway.tables.checking.profile import hashed
from gateway.tables.checking.time_spans import Span
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import each_file
from gateway.tables.parsing.rows import Reading, readings


def agree(one: dict[Path, Layout], other: dict[Path, Layout], period: Span) -> bool:
    """Whether two files have an equal reading in `period`.

    Each is given as its tables, because a workbook may have several.
    """
    left, right = (
        np.concatenate(list(each_file(_hashes, tables, tables.values(), repeat(period))))
        for tables in (one, other)
    )
    return bool(np.isin(left, right).any())


def _hashes(path: Path, layout: Layout, period: Span) -> NDArray[np.uint64]:
    """For each reading in `period`, a hash of its time, kind and value."""
    first_s, last_s = period
    times_s, kinds, values = array("d"), array("Q"), array("Q")
    for row in readings(layout, blocks(path, layout), Reading, on_bad=lambda *_: None):
        if first_s <= row.t_event <= last_s and (row.value is not None or layout.shape == "events"):
            times_s.append(row.t_event)
            kinds.append(crc32(ascii(row.kind).encode()))
            value = float(row.value) if isinstance(row.value, int) else row.value
            values.append(crc32(ascii(value).encode()))
    columns = [np.frombuffer(column, np.uint64) for column in (times_s, kinds, values)]
    return hashed(columns)
