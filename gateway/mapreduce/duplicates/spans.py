"""Finds the files and the periods in which copies are possible. It reads only devices, kinds and times.

Every row is read, because a file need not be sorted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from math import inf
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Doubles, Mask, Texts
from gateway.mapreduce.columnar.cells import combinations
from gateway.mapreduce.duplicates.identity import Compared, only_times
from gateway.mapreduce.duplicates.passes import Survey, Task
from gateway.observations.formats.reading import device_name, kind_name
from underlay.data.tables.checking.profile import hashed, text_hashes

_SPAN = np.dtype([("series", "u8"), ("file", "u4"), ("first_s", "f8"), ("last_s", "f8")])
"""The time range of one series in one file."""


class Overlap(NamedTuple):
    """Tables, and the periods in which two of them have the same series. Both arrays are sorted."""

    tables: Sequence[Compared]
    starts_s: Doubles = np.array([-inf])
    ends_s: Doubles = np.array([inf])

    def covers(self, times_s: Doubles) -> Mask:
        """A mask of the times that lie in any of the periods."""
        periods_started = np.searchsorted(self.starts_s, times_s, "right")
        periods_ended = np.searchsorted(self.ends_s, times_s)
        return periods_started > periods_ended


def find_overlap(tables: Sequence[Compared], survey: Survey) -> Overlap:
    """Find the tables and periods in which a series occurs in several files. Raises BadFile."""
    if all(table.layout.device < 0 and not table.layout.native for table in tables):
        files_per_device = Counter(table.layout.device_name for table in tables)
        tables = [table for table in tables if files_per_device[table.layout.device_name] > 1]
    spans = _merged(survey(_spans_of, list(map(only_times, tables))))

    # Go through each series in the order of time, and count the open spans. The sort is stable, so at one
    # instant the starts come first.
    times_s = np.concatenate([spans["first_s"], spans["last_s"]])
    order = np.lexsort((times_s, np.tile(spans["series"], 2)))
    is_start = order < len(spans)
    open_spans = np.cumsum(np.where(is_start, 1, -1))
    # From each of these events to the next, the series is in several files.
    shared = np.flatnonzero(open_spans > 1)
    files = np.tile(spans["file"], 2)[order]
    numbers = {*files[shared].tolist(), *files[shared - 1].tolist()}
    return Overlap(
        [table for table in tables if table.number in numbers],
        starts_s=np.sort(times_s[order[shared]]),
        ends_s=np.sort(times_s[order[shared + 1]]),
    )


def _spans_of(task: Task) -> NDArray[Any]:
    all_spans = []
    for batch in task.batches(decodes=False):
        files = Texts(list(map(str, task.numbers)), np.searchsorted(task.numbers, batch.file))
        keys, codes = combinations([files, batch.device, batch.kind])
        numbers, devices, kinds = zip(*keys, strict=True)
        first_s = np.full(len(keys), inf)
        last_s = np.full(len(keys), -inf)
        np.minimum.at(first_s, codes, batch.t_event)
        np.maximum.at(last_s, codes, batch.t_event)
        # In a wide table each column is a kind. Otherwise the rows name their kinds.
        kind_names: list[tuple[str, ...]] = [kinds]
        if task.columns:
            kind_names = [(column.kind,) for column in task.columns]
        for names in kind_names:
            spans = np.empty(len(keys), _SPAN)
            spans["series"] = hashed(
                [text_hashes(map(device_name, devices)), text_hashes(map(kind_name, names))]
            )
            spans["file"] = [int(number) for number in numbers]
            spans["first_s"] = first_s
            spans["last_s"] = last_s
            all_spans.append(spans)
    return _merged(all_spans)


def _merged(parts: Sequence[NDArray[Any]]) -> NDArray[Any]:
    """One span for each file and series."""
    spans = np.concatenate([np.empty(0, _SPAN), *parts])
    keys = hashed([spans["series"], spans["file"].astype(np.uint64)])
    _, firsts, places = np.unique(keys, return_index=True, return_inverse=True)
    merged = spans[firsts]
    np.minimum.at(merged["first_s"], places, spans["first_s"])
    np.maximum.at(merged["last_s"], places, spans["last_s"])
    return merged
