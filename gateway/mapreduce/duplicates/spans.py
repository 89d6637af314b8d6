"""Finds the downloads and the periods in which copies are possible. It reads only devices, kinds and times.

Every row is read, because a file need not be sorted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from math import inf
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Doubles, Integers, Mask, Texts
from gateway.mapreduce.columnar.cells import combinations
from gateway.mapreduce.duplicates.identity import (
    LINE_BITS,
    Compared,
    WideColumn,
    column_hashes,
    only_times,
    series_hashes,
)
from gateway.mapreduce.duplicates.passes import Survey, Task
from gateway.tables.checking.profile import Hashes, hashed

SPAN = np.dtype([("series", "u8"), ("download", "i8"), ("first_s", "f8"), ("last_s", "f8")])
"""The time range of one series in one download. `download` is where it begins, as in `identity.row_codes`."""


class Downloads:
    """Looks up `SPAN`s.

    A series is numbered by its rank. With a time it forms one complex number, because NumPy orders these by
    the real part first.
    """

    def __init__(self, spans: NDArray[Any]) -> None:
        self._series, ranks = np.unique(spans["series"], return_inverse=True)
        self._firsts = np.sort(ranks + 1j * spans["first_s"])
        self._lasts = np.sort(ranks + 1j * spans["last_s"])
        self._beginnings, places = np.unique(spans["download"], return_inverse=True)
        self._keys = np.sort(ranks * len(self._beginnings) + places)

    def count_at(self, series: Hashes, times_s: Doubles) -> Integers:
        """How many downloads of each series cover each time."""
        points = self._series.searchsorted(series) + 1j * times_s
        return self._firsts.searchsorted(points, "right") - self._lasts.searchsorted(points)

    def of_rows(self, series: Hashes, rows: Integers) -> Integers:
        """The download of each row: the last one of its series that begins at or above it."""
        count = len(self._beginnings)
        keys = self._series.searchsorted(series) * count + self._beginnings.searchsorted(rows, "right")
        downloads: Integers = self._beginnings[self._keys[self._keys.searchsorted(keys) - 1] % count]
        return downloads


class Overlap:
    """The files and the periods in which a series occurs in several downloads."""

    def __init__(self, spans: NDArray[Any]) -> None:
        # Go through each series in the order of time, and count the open spans. The sort is stable, so at one
        # instant the starts come first.
        times_s = np.concatenate([spans["first_s"], spans["last_s"]])
        order = np.lexsort((times_s, np.tile(spans["series"], 2)))
        is_start = order < len(spans)
        open_spans = np.cumsum(np.where(is_start, 1, -1))
        # From each of these events to the next, the series is in several downloads.
        shared = np.flatnonzero(open_spans > 1)
        files = np.tile(spans["download"] >> LINE_BITS, 2)[order]
        self.files: set[int] = {*files[shared].tolist(), *files[shared - 1].tolist()}
        self._starts_s = np.sort(times_s[order[shared]])
        self._ends_s = np.sort(times_s[order[shared + 1]])

    def covers(self, times_s: Doubles) -> Mask:
        """A mask of the times that lie in any of the periods."""
        periods_started = np.searchsorted(self._starts_s, times_s, "right")
        periods_ended = np.searchsorted(self._ends_s, times_s)
        return periods_started > periods_ended


def spans_of_files(tables: Sequence[Compared], survey: Survey) -> NDArray[Any]:
    """The `SPAN`s of the files that may share a series, each as one download. Raises BadFile."""
    if all(table.layout.device < 0 and not table.layout.native for table in tables):
        files_per_device = Counter(table.layout.device_name for table in tables)
        tables = [table for table in tables if files_per_device[table.layout.device_name] > 1]
    return _merged(survey(_spans_of, list(map(only_times, tables))))


def of_each_column(spans: NDArray[Any], columns: Sequence[WideColumn]) -> NDArray[Any]:
    """In a wide table, turn the spans of each device into those of its rows and its columns."""
    if not columns:
        return spans
    hashes = column_hashes(columns)
    repeated = np.tile(spans, len(hashes))
    repeated["series"] += hashes.repeat(len(spans))
    return repeated


def _spans_of(task: Task) -> NDArray[Any]:
    all_spans = []
    for batch in task.batches(decodes=False):
        files = Texts(list(map(str, task.numbers)), np.searchsorted(task.numbers, batch.file))
        keys, codes = combinations([files, batch.device, batch.kind])
        examples = np.zeros(len(keys), np.intp)
        examples[codes] = np.arange(len(batch))
        first_s = np.full(len(keys), inf)
        last_s = np.full(len(keys), -inf)
        np.minimum.at(first_s, codes, batch.t_event)
        np.maximum.at(last_s, codes, batch.t_event)
        spans = np.empty(len(keys), SPAN)
        spans["series"] = series_hashes(batch.take(examples), task.columns)
        spans["download"] = batch.file[examples].astype(np.int64) << LINE_BITS
        spans["first_s"] = first_s
        spans["last_s"] = last_s
        all_spans.append(spans[first_s <= last_s])
    return of_each_column(_merged(all_spans), task.columns)


def _merged(parts: Sequence[NDArray[Any]]) -> NDArray[Any]:
    """One span for each file and series."""
    spans = np.concatenate([np.empty(0, SPAN), *parts])
    keys = hashed([spans["series"], spans["download"].astype(np.uint64)])
    _, firsts, places = np.unique(keys, return_index=True, return_inverse=True)
    merged = spans[firsts]
    np.minimum.at(merged["first_s"], places, spans["first_s"])
    np.maximum.at(merged["last_s"], places, spans["last_s"])
    return merged
