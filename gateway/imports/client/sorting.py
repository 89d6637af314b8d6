"""Sorts readings by storage key in temporary files, so that memory does not grow with the input.

In that order each series forms large blocks, and equal readings are adjacent.

A *run* is a file of sorted pages. A merge loads the pages of all runs in the order of their first keys. The
rows that precede the next page are then complete, and at most one page of each run has to wait.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, count, groupby
from pathlib import Path
from typing import NamedTuple

import numpy as np
from xxhash import xxh3_128

from edge.observation import series_prefix
from gateway.imports.client.columns import Columns, stretches
from gateway.imports.client.copies import with_copies
from gateway.mapreduce.data.sorted_runs import FAN_IN_MAX
from gateway.storage.series.block import times_ms

RUN_BYTES = 64 << 20
_PAGES_PER_RUN = 256
_ROW_BYTES = 64
"""A row in memory, without its shape."""
_PART_BYTES = 1000
"""Python's overhead for `Columns`."""
_ENTRY_BYTES_MAX = 128
"""A stored key and value, without the names and the shape."""

_Key = tuple[bytes, int, int]
"""The series, the time in milliseconds and the sequence number."""


class _Page(NamedTuple):
    first: _Key
    path: Path
    offset: int
    size_bytes: int

    def read(self) -> Columns:
        with self.path.open("rb") as file:
            file.seek(self.offset)
            return Columns.decode(file.read(self.size_bytes))


class SortedReadings:
    """Call `add` for all readings, then `ordered`. Both may raise OSError."""

    def __init__(self, folder: Path, run_bytes: int = RUN_BYTES) -> None:
        self.stored_bytes_max = Counter[str]()
        """By kind, an upper bound of the size that the readings would have in the store."""
        self.digest = xxh3_128()
        """A hash of all readings, in the order in which they were added."""
        self._paths = (folder / str(n) for n in count())
        self._run_bytes = run_bytes
        self._runs: deque[list[_Page]] = deque()
        self._parts: list[Columns] = []
        self._size_bytes = 0

    def add(self, file: int, columns: Columns) -> None:
        """Add readings from the file with the index `file`. `columns` must not be empty."""
        columns.facts["file"] = file
        self.digest.update(columns.encode())
        shape_bytes = columns.shape_bytes()
        series = columns.series
        series_rows = np.bincount(series.codes).tolist()
        series_bytes = np.bincount(series.codes, weights=shape_bytes).tolist()
        for (device, kind), rows, size_bytes in zip(series.values, series_rows, series_bytes, strict=True):
            entry_bytes = _ENTRY_BYTES_MAX + 2 * len(device + kind)
            # The factor 2 is a generous allowance for alternate keys and chunks.
            self.stored_bytes_max[kind] += 2 * (rows * entry_bytes + int(size_bytes))
        self._parts.append(columns)
        self._size_bytes += _PART_BYTES + _ROW_BYTES * len(columns) + int(shape_bytes.sum())
        if self._size_bytes > self._run_bytes:
            self._spill()

    def ordered(self, *, distinct: bool = False) -> Generator[Columns, None, None]:
        """Yield the readings in order, as `with_copies` returns them."""
        if self._parts and not self._runs:
            yield with_copies(_sorted(self._parts), distinct=distinct)
            return
        if self._parts:
            self._spill()
        # Merge runs into longer ones until a single merge can take them all.
        while len(self._runs) > FAN_IN_MAX:
            runs = [self._runs.popleft() for _ in range(FAN_IN_MAX)]
            self._write(self._merged(runs))
            for pages in runs:
                pages[0].path.unlink()
        for columns in self._merged(self._runs):
            yield with_copies(columns, distinct=distinct)

    def _spill(self) -> None:
        self._write([_sorted(self._parts)])
        self._parts = []
        self._size_bytes = 0

    def _write(self, parts: Iterable[Columns]) -> None:
        path = next(self._paths)
        pages = []
        with path.open("wb") as file:
            for columns in parts:
                # Give each row a page number, so that the pages have about the same size.
                cumulative_bytes = np.cumsum(columns.shape_bytes() + _ROW_BYTES)
                page_numbers = cumulative_bytes * _PAGES_PER_RUN // self._run_bytes
                for rows in stretches(page_numbers):
                    page = columns.take(rows)
                    first_key = _key(page, row=0)
                    offset = file.tell()
                    size_bytes = file.write(page.encode())
                    pages.append(_Page(first_key, path, offset, size_bytes))
        self._runs.append(pages)

    def _merged(self, runs: Iterable[list[_Page]]) -> Iterator[Columns]:
        """Merge sorted runs, and yield the result in parts. Rows with one key are in one part."""
        loaded: list[Columns] = []
        size_bytes = 0
        all_pages = sorted(chain.from_iterable(runs))
        for first, pages in groupby(all_pages, key=lambda page: page.first):
            if size_bytes > self._run_bytes // 2:
                columns = _sorted(loaded)
                # No unread page has a key below `first`, so the rows before it can be yielded.
                complete_rows = bisect_left(range(len(columns)), first, key=partial(_key, columns))
                loaded = [columns.take(np.arange(complete_rows, len(columns)))]
                size_bytes = 0
                yield columns.take(slice(complete_rows))
            for page in pages:
                loaded.append(page.read())
                size_bytes += page.size_bytes
        if loaded:
            yield _sorted(loaded)


def _key(columns: Columns, row: int) -> _Key:
    facts = columns.facts[row : row + 1]
    device, kind = columns.series.values[columns.series.codes[row]]
    prefix = series_prefix(device, kind)
    return prefix, int(times_ms(facts["t_event"])[0]), int(facts["sequence"][0])


def _sorted(parts: Sequence[Columns]) -> Columns:
    """Join the parts, and sort their rows by key and then by file."""
    columns = Columns.joined(parts)
    prefixes = [series_prefix(*series) for series in columns.series.values]
    # Sorting twice gives each series its rank. With the smallest integer type, NumPy uses a radix sort.
    ranks = np.argsort(np.argsort(prefixes)).astype(np.min_scalar_type(len(prefixes)))
    facts = columns.facts
    # `lexsort` sorts by the last of these keys first.
    keys = facts["file"], facts["sequence"], times_ms(facts["t_event"]), ranks[columns.series.codes]
    return columns.take(np.lexsort(keys))
