"""Shortens long logs, so that `devices` reads fewer rows.

`devices` searches each file for the earliest rows of the others. If the files are sorted by time, it can stop
soon after the latest time at which another file begins.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from gateway.mapreduce.duplicates.identity import Compared
from gateway.mapreduce.inputs.splits import as_bad_file
from underlay.data.tables.opening.blocks import blocks, parts
from underlay.data.tables.opening.per_file import each_file
from underlay.data.tables.parsing.rows import Reading, readings

_PARTS_MAX = 32
_PART_BYTES_MIN = 1 << 15
_SAMPLE_BYTES = 1 << 10


def prefixes(tables: Sequence[Compared]) -> Sequence[Compared]:
    """Cut off the tables' ends, if samples show that all are in the order of time. Raises BadFile."""
    are_short = sum(table.file.size for table in tables) < 4 * _PART_BYTES_MIN * len(tables)
    if are_short or not all(table.layout.in_place for table in tables):
        return tables
    with as_bad_file():
        samples = list(each_file(_sample, [table.file.file for table in tables], tables))
    for times_s, _ in samples:
        if not times_s or times_s != sorted(times_s):
            return tables
    beginnings_s = sorted(times_s[0] for times_s, _ in samples)
    shortened = []
    for table, (times_s, ends) in zip(tables, samples, strict=True):
        # Find the last time at which any file begins before this one ends. Keep one more part after it.
        latest_s = beginnings_s[bisect_right(beginnings_s, times_s[-1]) - 1]
        next_part = min(bisect_right(times_s, latest_s), len(ends) - 1)
        shortened.append(table._replace(file=replace(table.file, end=ends[next_part])))
    return shortened


def _sample(path: Path, table: Compared) -> tuple[list[float], list[int]]:
    """Sample the first time of each part and the file's last time. Also return where their parts end."""
    layout = table.layout
    times_s: list[float] = []
    ends: list[int] = []
    part_bytes = max(_PART_BYTES_MIN, table.file.size // _PARTS_MAX)
    for start, end, line in parts(path, layout, part_bytes):
        text = blocks(path, layout, start, end, line, _SAMPLE_BYTES)
        rows = list(islice(readings(layout, text, Reading, lambda line, why: None), 1))
        if end == table.file.end:
            last_blocks = deque(blocks(path, layout, start, end, line, _SAMPLE_BYTES), maxlen=2)
            last_row = deque(readings(layout, last_blocks, Reading, lambda line, why: None), maxlen=1)
            rows += last_row
        times_s += [row.t_event for row in rows]
        ends += [end] * len(rows)
    return times_s, ends
