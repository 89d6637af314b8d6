"""Runs the map step of typed aggregates on whole columns of a table.

The job must use built-in aggregates, and name its keys and values instead of computing them with functions.
The pairs are the same bytes as those that the job's collector makes from single records.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from math import inf
from operator import itemgetter
from typing import Any, Protocol, runtime_checkable

import numpy as np

from gateway.mapreduce.aggregates.coded import Coded, Doubles, renumber
from gateway.mapreduce.aggregates.columns import Grouped, is_supported, takes_numbers
from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.compute.batches import (
    DEVICE,
    KIND,
    T_EVENT,
    Batch,
    Names,
    ParsedBlock,
    columnar_layout,
    is_column,
)
from gateway.mapreduce.compute.files import OnSkipped, blocks_of, records_of_block
from gateway.mapreduce.compute.fingerprints import Fingerprints
from gateway.mapreduce.compute.parquet import parquet_cells
from gateway.mapreduce.compute.tokenizer import NotVectorizable
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.inputs import FileSplit, Selection
from gateway.mapreduce.model.operators import PAIR_BYTES, Column, Grouping, Operator
from gateway.mapreduce.model.query import TIMED, VALUE, Getter, has_reading, reading
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.sorted_runs import Pair
from underlay.data.tables.blocks import Block
from underlay.data.tables.layout import Layout

_CELL_BYTES, _DISTINCT_BYTES, _NAME_BYTES, _STATE_BYTES = 12, 64, 250, 100
"""Approximate memory use of a batch, with its temporary arrays."""


@runtime_checkable
class BatchOperator(Protocol):
    """An operator without user code that can map whole batches."""

    def getters(self, layout: Layout) -> Sequence[Getter]:
        """The columns that it needs. Raises NotVectorizable."""

    def pairs_of(self, batch: Batch) -> list[Pair]:
        """Map records whose values are numbers or None. Raises NotVectorizable."""


class ColumnReader:
    """Reads the selected records of a split as batches, and singly where that is not possible."""

    def __init__(
        self,
        selection: Selection,
        getters: Sequence[Getter],
        numeric: Sequence[Getter],
        budget_bytes: int,
        prints: Fingerprints | None,
    ) -> None:
        """Text in a `numeric` column makes a single record. `prints` is given all selected records."""
        self._selection, self._numeric, self._prints = selection, numeric, prints
        self._getters = list(dict.fromkeys([T_EVENT, *getters, *(prints.getters if prints else ())]))
        self._budget_bytes = budget_bytes
        self._names: dict[int, Names] = {}

    def read(
        self, split: FileSplit, left_out: OnSkipped
    ) -> Iterator[tuple[list[Batch], Iterable[Record], str]]:
        """Yield each block's batches, its single records, and the reason if those are many."""
        self._layout = layout = columnar_layout(split)
        if layout.container != "parquet":
            yield from self._of_text(split, blocks_of(split, block_bytes(self._budget_bytes)), left_out)
            return
        for cells in parquet_cells(split, layout, max(1000, self._budget_bytes // 128)):
            batches = None
            with suppress(NotVectorizable):
                block = ParsedBlock(layout, cells.line, cells, self._known_names())
                batches = block.batches(self._selection, self._getters, self._numeric)
            if batches is not None and block.usual_rows == len(cells.complete):
                yield self._counted(block, batches), (), ""
            else:
                yield from self._of_text(split, cells.as_text(block_bytes(self._budget_bytes)), left_out)

    def _of_text(
        self, split: FileSplit, blocks: Iterable[Block], left_out: OnSkipped
    ) -> Iterator[tuple[list[Batch], Iterable[Record], str]]:
        for line, data in blocks:
            try:
                block = ParsedBlock.of_text(self._layout, line, data, self._known_names())
                batches = self._counted(block, block.batches(self._selection, self._getters, self._numeric))
                unusual = list(block.unusual_rows())
                many = sum(len(text) for _, text in unusual) > max(len(data) // 50, 4096)
                reason = "their rows have missing cells or unusual times" if many else ""
            except NotVectorizable as error:
                batches, unusual, reason = [], [(line, data)], str(error)
            records = (record for rows in unusual for record in records_of_block(split, *rows, left_out))
            prints = self._prints
            yield (
                batches,
                prints.selected(records) if prints else filter(self._selection.takes(), records),
                reason,
            )

    def _counted(self, block: ParsedBlock, batches: list[Batch]) -> list[Batch]:
        if self._prints:
            for batch in batches:
                self._prints.add(batch)
            if not self._layout.wide:
                self._prints.tally.unselected += block.usual_rows - batches[0].rows
        return batches

    def _known_names(self) -> dict[int, Names]:
        if not self._names or sum(map(len, self._names.values())) * _NAME_BYTES > self._budget_bytes:
            self._names = {at: Names() for at in (self._layout.device, self._layout.kind)}
        return self._names


class ColumnCollector:
    """Buffers the output of one map task. Raises NotVectorizable if the job does not qualify."""

    def __init__(self, grouping: Grouping, selection: Selection, budget_bytes: int) -> None:
        self._grouping = grouping
        self._selection = selection
        self._budget_bytes = budget_bytes
        self._getters = _needed(grouping)
        self._numeric = list(
            dict.fromkeys(_getter(c) for c in grouping.columns if takes_numbers(c.aggregate))
        )
        self._singles = grouping.collector()
        self._pairs: list[Pair] = []
        self._pairs_bytes = 0
        self.records = 0
        self.watermark_s = -inf
        self.slow: Counter[str] = Counter()
        """Records that were read one by one, by reason."""

    def read(
        self,
        split: FileSplit,
        left_out: OnSkipped,
        on_bad: Callable[[Record, Exception], None],
        prints: Fingerprints | None = None,
    ) -> Iterator[Iterator[Pair]]:
        """Collect a split. Yields sorted pairs to spill whenever the budget is used up."""
        layout = columnar_layout(split)
        if not layout.fields and any(column.value is reading for column in self._grouping.columns):
            raise NotVectorizable("the table has no values")
        waiting: list[Batch] = []
        waiting_bytes = 0
        counted: dict[Getter, tuple[list[Any], int]] = {}
        reader = ColumnReader(self._selection, self._getters, self._numeric, self._budget_bytes, prints)
        for batches, records, reason in reader.read(split, left_out):
            for record in records:
                self._take(record, on_bad, reason)
                if self._singles.size_bytes > self._budget_bytes:
                    yield self.drain()
            for batch in batches:
                waiting.append(Batch({getter: batch[getter] for getter in self._getters}))
                for getter, column in waiting[-1].items():
                    waiting_bytes += _size_bytes(column, getter, counted)
            if waiting_bytes > self._budget_bytes:
                yield from self._aggregate(waiting)
                waiting_bytes, counted = 0, {}
        yield from self._aggregate(waiting)
        if layout.container not in ("text", "parquet"):
            self.slow = Counter({"the file is not CSV or Parquet": self.records})

    def drain(self) -> Iterator[Pair]:
        """Empty the buffer and return its pairs, sorted and combined."""
        pairs, self._pairs, self._pairs_bytes = self._pairs, [], 0
        pairs += self._singles.drain()
        pairs.sort(key=itemgetter(0))
        return self._grouping.one_per_key(pairs)

    def _take(self, record: Record, on_bad: Callable[[Record, Exception], None], reason: str) -> None:
        try:
            self._grouping.collector().take(record)  # a trial that cannot corrupt the shared states
        except (ValueError, TypeError, OverflowError) as error:
            on_bad(record, error)
            return
        self._singles.take(record)
        self.records += 1
        self.watermark_s = max(self.watermark_s, record.t_event)
        if reason:
            self.slow[reason] += 1

    def _aggregate(self, waiting: list[Batch]) -> Iterator[Iterator[Pair]]:
        batch = Batch.joined(waiting) if waiting else None
        waiting.clear()
        if batch is None or batch.rows == 0:
            return
        batch |= {getter: batch[getter].compact() for getter in (DEVICE, KIND) if getter in batch}
        self.records += batch.rows
        self.watermark_s = max(self.watermark_s, float(batch.times.numbers.max()))
        if self._grouping.where and not (present := batch[VALUE].present()).all():
            batch = Batch({key: each.take(np.flatnonzero(present)).compact() for key, each in batch.items()})
            if not batch.rows:
                return
        keys_max = max(1000, self._budget_bytes // (_STATE_BYTES * (len(self._grouping.columns) + 2)))
        try:
            for pair in _pairs_of(batch, self._grouping, keys_max):
                self._pairs.append(pair)
                self._pairs_bytes += len(pair[0]) + len(pair[1]) + 2 * PAIR_BYTES
                if self._pairs_bytes > self._budget_bytes:
                    yield self.drain()
        except (ValueError, OverflowError, keys.BadKey) as error:
            raise NotVectorizable("a key or value is invalid") from error


def is_vectorizable(operator: Operator) -> bool:
    with suppress(NotVectorizable):
        return isinstance(operator, Grouping) and bool(_needed(operator))
    return False


def block_bytes(budget_bytes: int) -> int:
    """How much text to parse at a time."""
    return min(max(budget_bytes // 32, 1 << 14), 2 << 20)


def _size_bytes(column: Coded, getter: Getter, counted: dict[Getter, tuple[list[Any], int]]) -> int:
    """`counted` keeps each getter's last dictionary and its length, so that a shared one counts once."""
    if isinstance(column, Doubles):
        return len(column.codes) * _CELL_BYTES + 2 * column.numbers.nbytes
    values, size = counted.get(getter, ([], 0))
    before = size if values is column.values else 0
    counted[getter] = column.values, len(column.values)
    rows = len(column.codes) if len(column.values) > 1 else 0
    return rows * _CELL_BYTES + (len(column.values) - before) * _DISTINCT_BYTES


def _getter(column: Column) -> Getter:
    """In a table with fields, `reading` is the same as the value."""
    return VALUE if column.value is reading else column.value


def _needed(grouping: Grouping) -> list[Getter]:
    if grouping.where not in (None, has_reading):
        raise NotVectorizable("the job filters with a function")
    if not all(map(is_column, grouping.key_parts)):
        raise NotVectorizable("the key is a function")
    values = [VALUE if column.value in (TIMED, reading) else column.value for column in grouping.columns]
    if not all(map(is_column, values)):
        raise NotVectorizable("a value is computed by a function")
    if not all(is_supported(column.aggregate) for column in grouping.columns):
        raise NotVectorizable("the job has an aggregate of its own")
    values += [KIND for column in grouping.columns if column.takes_kinds]
    return list(dict.fromkeys([T_EVENT, *grouping.key_parts, *values, *[VALUE] * bool(grouping.where)]))


def _pairs_of(batch: Batch, grouping: Grouping, keys_max: int) -> Iterator[Pair]:
    """Yield unsorted pairs, maybe several for a key. At most `keys_max` states exist at a time.

    Raises what the collector would raise for a bad record.
    """
    parts = [_packed(batch[getter]) for getter in grouping.key_parts]
    panes = _panes(batch.times, grouping.windows)
    groups, size = panes.codes, len(panes.values)
    for part in [part for part in parts if len(part.values) > 1] or parts[:1]:
        used, groups = renumber(groups * len(part.values) + part.codes, size * len(part.values))
        size = len(used)
    if size > keys_max:
        for first in range(0, size, keys_max):
            rows = np.flatnonzero((first <= groups) & (groups < first + keys_max))
            some = Batch({getter: column.take(rows).compact() for getter, column in batch.items()})
            yield from _pairs_of(some, grouping, keys_max)
        return
    grouped = {}
    for getter in dict.fromkeys(map(_getter, grouping.columns)):
        times = batch.times.numbers[batch.times.codes] if getter is TIMED else None
        grouped[getter] = Grouped(
            batch[VALUE if getter is TIMED else getter], groups, size, times, batch.get(KIND)
        )
    states = [grouped[_getter(column)].packed_states(column.aggregate) for column in grouping.columns]
    examples = np.empty(size, np.intp)
    examples[groups] = np.arange(len(groups))
    heads = np.full(size, keys.TUPLE_START, object)
    for part in parts:
        heads += np.array(part.values, object)[part.codes[examples]]
    for head, starts, packed, has_values in zip(
        heads.tolist(),
        panes.take(examples).tolist(),
        zip(*states, strict=True),
        np.any([each.counts for each in grouped.values()], axis=0).tolist(),
        strict=True,
    ):
        if has_values:
            value = grouping.join(packed)
            for start in starts:
                key = head + start + keys.TUPLE_END
                if len(key) > keys.KEY_BYTES_MAX:
                    raise NotVectorizable("a key is too long")
                yield key, value


def _packed(column: Coded) -> Coded:
    """Pack a component of the key. Equal values get the same code."""
    found: dict[Any, int] = {}
    numbers = np.array([found.setdefault(value, len(found)) for value in column.values])
    return Coded(
        list(map(keys.pack, found)), column.codes if len(found) == len(numbers) else numbers[column.codes]
    )


def _panes(times: Doubles, windows: Windows | None) -> Coded:
    """Return the packed starts of each row's windows.

    A *pane* is a span of times that are all in the same windows. Windows of 1 h that slide by 15 min have
    panes of 15 min. Computing the windows of every row would be slow, so the sorted times are bisected: if
    the first and the last time of a range have the same windows, so have all between them.
    """
    if windows is None:
        return Coded.constant([b""], len(times.codes))
    numbers = times.numbers
    ordered = np.sort(numbers)
    begins, panes = [ordered.item(0)], [windows.starts(ordered.item(0))]

    def bisect(low: int, high: int, at_high: tuple[float, ...]) -> None:
        if at_high == panes[-1] and (at_high or high - low < 2):
            return
        if high - low == 1:
            begins.append(ordered.item(high))
            panes.append(at_high)
            return
        middle = (low + high) // 2
        bisect(low, middle, windows.starts(ordered.item(middle)))
        bisect(middle, high, at_high)

    bisect(0, len(ordered) - 1, windows.starts(ordered.item(-1)))
    pack = cache(keys.pack)
    codes = np.searchsorted(begins, numbers, side="right") - 1
    return Coded([list(map(pack, starts)) for starts in panes], codes[times.codes])
