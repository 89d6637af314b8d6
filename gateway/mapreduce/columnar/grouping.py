"""The map step of built-in aggregates: groups a batch by key and by pane.

A *pane* is a span of times that are all in the same windows (`panes`). Sorting brings the rows of each group
together. NumPy then computes the counts, exact sums and extremes of all groups. Any other aggregate gets each
group's values in one call of `add_many`. Either way, the states equal those from adding the records one by
one (the *row path*).

A *measure* is one column of states, such as the counts. An exact sum has a measure for each of its *digits*
in base 2**32 (`states`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache, partial
from itertools import chain, pairwise, repeat
from math import frexp, inf
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates import First, Gaps, Last, is_built_in, takes_numbers
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted, add_points
from gateway.mapreduce.columnar.batch import (
    NO_TEXT,
    WHOLE_LIMIT,
    Batch,
    Doubles,
    Integers,
    Texts,
    Values,
)
from gateway.mapreduce.columnar.operands import ATTRIBUTE_OF, Cells, Operand, cells_of, operand_of, present
from gateway.mapreduce.columnar.panes import panes_of
from gateway.mapreduce.columnar.readings import VALUE as VALUE_NAME
from gateway.mapreduce.columnar.readings import BatchSpec
from gateway.mapreduce.columnar.states import DIGIT_BITS, MEASURES, Measure, States
from gateway.mapreduce.columnar.summary import DIGITS, Summary
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.arrival_order import ordered_times_s
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.model.grouping import Column, Field, Grouping
from gateway.mapreduce.model.operators import Operator
from gateway.mapreduce.model.query import FILTERED, ONE, TIMED, VALUE, Getter, event, has_reading, reading

_EXPONENT_MAX = 200
"""The limit on binary exponents in sums by column. Beyond it, digits and squares may not fit in doubles."""
_STATE_BYTES = 100
"""Approximate memory use of a key or of one column's state."""


def job_obstacle(grouping: Grouping) -> str:
    """Why the job must take its records one by one, or an empty string."""
    if grouping.where not in (None, *FILTERED):
        return "the job filters with a function"
    if not all(map(_is_column, grouping.key_parts)):
        return "the key is a function"
    if not all(_is_column(column.value) for column in grouping.columns):
        return "a value is computed by a function"
    if not all(is_built_in(column.aggregate) for column in grouping.columns):
        return "the job has an aggregate of its own"
    return ""


def is_vectorizable(operator: Operator) -> bool:
    return isinstance(operator, Grouping) and not job_obstacle(operator)


def takes_summaries(grouping: Grouping) -> bool:
    """Whether the figures of a `Summary` give the job's states."""
    if grouping.where not in (None, has_reading):
        return False
    for column in grouping.stateful:
        measures = MEASURES.get(type(column.aggregate))
        if measures is None or "squares" in measures:
            return False
        counts_records = column.value in (ONE, event) and not measures
        takes_values = column.value in (VALUE, reading) or isinstance(column.value, Field)
        if not (counts_records or takes_values):
            return False
    return all(ATTRIBUTE_OF.get(getter) in ("device", "kind") for getter in grouping.key_parts)


def wanted_by(grouping: Grouping, selection: Selection) -> BatchSpec:
    """What the batches of a job must hold."""
    getters = [*grouping.key_parts, *(column.value for column in grouping.columns)]
    names: dict[Getter, str] = {getter: getter.name for getter in getters if isinstance(getter, Field)}
    fields = tuple(names.values())
    names |= dict.fromkeys((VALUE, reading, event), VALUE_NAME)
    numeric = frozenset(names[getter] for getter in grouping.numeric if getter in names)
    return BatchSpec(selection, fields, numeric, gaps=bool(grouping.time_weighted))


def aggregated(batch: Batch, grouping: Grouping, budget_bytes: int) -> Iterator[States | list[Pair]]:
    """Yield sorted runs of about `budget_bytes` at most. Raises Unsuitable or BadKey for a bad record."""
    # Keep the records that give at least one column a value.
    used = np.any([operand_of(batch, grouping, column).taken for column in grouping.stateful], axis=0)
    if grouping.where:
        used &= present(cells_of(batch, FILTERED[grouping.where]))
    if not used.any():
        return
    if not used.all():
        batch = batch.take(used)
    yield from _Groups(batch, grouping).runs(budget_bytes)


def states_of(summary: Summary, grouping: Grouping, budget_bytes: int) -> Iterator[States]:
    """Like `aggregated`, for a job that `takes_summaries`."""
    figures = summary.figures
    measures: dict[Measure, NDArray[Any]] = {}
    used = np.zeros(len(summary.file), bool)
    for column in grouping.stateful:
        source = grouping.source_of(column)
        needed = MEASURES[type(column.aggregate)]
        counts_all_records = column.value is ONE and not grouping.where
        counts = figures["readings"] if counts_all_records else figures["numbers"]
        if column.value is event:
            counts = counts - figures["zeros"]
        used |= counts > 0
        measures[Measure("count", source)] = counts
        if "sum" in needed:
            measures |= {Measure("sum", source, position): figures[name] for name, position in DIGITS.items()}
        else:
            measures |= {Measure(name, source): figures[name] for name in needed}
    states = States(grouping, np.empty(len(used), object), _carried(measures.items()))
    key_cells = [getattr(summary, ATTRIBUTE_OF[getter]) for getter in grouping.key_parts]
    keying = _Keying(grouping, key_cells, figures["first_s"])
    rows = np.flatnonzero(used)
    step = keying.groups_max(budget_bytes)
    for start in range(0, len(rows), step):
        page = rows[start : start + step]
        groups, packed_keys = keying.packed(page)
        yield States.merged(grouping, [replace(states.take(page[groups]), keys=packed_keys)])


class _Keying:
    """Builds the packed keys of rows, from their key columns and their time windows."""

    def __init__(self, grouping: Grouping, cells: list[Cells], times_s: Doubles) -> None:
        self._grouping = grouping
        self.cells = cells
        self.panes: Integers = np.zeros(len(times_s), np.int8)
        self._ends = [[keys.TUPLE_END]]
        """The ends of the packed keys of each pane, one for each of its windows."""
        if grouping.windows:
            starts_by_pane, self.panes = panes_of(times_s, grouping.windows)
            pack = cache(lambda start: keys.pack(start) + keys.TUPLE_END)
            self._ends = [list(map(pack, starts)) for starts in starts_by_pane]

    def groups_max(self, budget_bytes: int) -> int:
        bytes_per_key = _STATE_BYTES * (len(self._grouping.columns) + 2)
        keys_max = max(100, budget_bytes // bytes_per_key)
        keys_per_group = max(1, *map(len, self._ends))
        return max(1, keys_max // keys_per_group)

    def packed(self, examples: Integers) -> tuple[Integers, NDArray[np.object_]]:
        """Build a packed key for each window of each group. `examples` has one row of each group.

        Return the group index of each key, and the keys.
        """
        ends = [self._ends[pane] for pane in self.panes[examples].tolist()]
        window_counts = np.fromiter(map(len, ends), np.intp)
        groups = np.repeat(np.arange(len(ends)), window_counts)
        parts = [_packed_cells(cells.take(examples[groups])) for cells in self.cells]
        pieces_by_key = zip(repeat(keys.TUPLE_START), *parts, chain.from_iterable(ends))
        packed = list(map(b"".join, pieces_by_key))
        if max(map(len, packed), default=0) > keys.KEY_BYTES_MAX:
            raise keys.BadKey("a key is too long")
        return groups, np.fromiter(packed, object)


class _Groups:
    """The rows of a batch, grouped by key and pane."""

    def __init__(self, batch: Batch, grouping: Grouping) -> None:
        self._batch = batch
        self._operands = {column: operand_of(batch, grouping, column) for column in grouping.stateful}
        self._grouping = grouping
        key_cells = [cells_of(batch, getter) for getter in grouping.key_parts]
        self._keying = _Keying(grouping, key_cells, batch.t_event)
        self._listed = [column for column in grouping.stateful if not self._has_measures(column)]
        """The columns without measures. Their aggregates get a list of each group's values."""

    def runs(self, budget_bytes: int) -> Iterator[States | list[Pair]]:
        key_codes = chain.from_iterable(map(_identifying, self._keying.cells))
        order, edges = _grouped([*key_codes, self._keying.panes])
        step = self._keying.groups_max(budget_bytes)
        for first in range(0, len(edges) - 1, step):
            page = edges[first : first + step + 1]
            yield self._run(rows=order[page[0] : page[-1]], starts=page[:-1] - page[0])

    def _run(self, rows: Integers, starts: Integers) -> States | list[Pair]:
        """Aggregate some groups. `starts` has the index in `rows` at which each begins."""
        columns: list[tuple[Measure, NDArray[Any]]] = []
        for (name, source), operand in self._needed_measures().items():
            columns += _measured(Measure(name, source), operand, rows, starts)
        states = States(self._grouping, np.empty(len(starts), object), _carried(columns))
        groups, packed_keys = self._keying.packed(rows[starts])
        if self._listed:
            by_key = zip(packed_keys, self._packed(states, rows, starts)[groups], strict=True)
            return sorted((key, piece) for key, pieces in by_key for piece in pieces)
        return States.merged(self._grouping, [replace(states.take(groups), keys=packed_keys)])

    def _needed_measures(self) -> dict[tuple[str, int], Operand]:
        """The operand of each measure, by its name and source. Several columns may share a measure."""
        needed: dict[tuple[str, int], Operand] = {}
        for column in self._grouping.stateful:
            if column not in self._listed:
                source = self._grouping.source_of(column)
                for name in ("count", *MEASURES[type(column.aggregate)]):
                    needed[name, source] = self._operands[column]
        return needed

    def _has_measures(self, column: Column) -> bool:
        """Whether measures can hold the column's states for this batch."""
        needed = MEASURES.get(type(column.aggregate))
        if needed is None:
            return False
        if not needed:  # a count is enough
            return True
        numbers = _doubles(self._operands[column].cells)
        if numbers is None:
            return False
        return "sum" not in needed or max(map(abs, _exponents(numbers))) < _EXPONENT_MAX

    def _packed(self, states: States, rows: Integers, starts: Integers) -> NDArray[np.object_]:
        """The pieces of each group's states, in the form of the row path."""
        groups = np.arange(len(starts)).repeat(np.diff(starts, append=len(rows)))
        columns: list[Iterable[Any]] = []
        for column in self._grouping.stateful:
            if column in self._listed:
                columns.append(self._added(column, rows, groups))
            else:
                columns.append(states.of_column(column))
        states_by_group = zip(*columns, strict=True)
        pieces_by_group = map(self._grouping.pieces, states_by_group)
        return np.fromiter(map(tuple, pieces_by_group), object)

    def _added(self, column: Column, rows: Integers, groups: Integers) -> Iterator[Any]:
        """Yield each group's state. `groups` ascends from 0, and has the group of each of the `rows`."""
        aggregate = column.aggregate
        cells, taken = self._operands[column]
        edges = np.arange(groups[-1] + 2)  # each group's number, and one more for the end of the last
        kept = taken[rows]
        if isinstance(aggregate, SharedGaps):
            batch = self._batch
            for start, end in pairwise(groups.searchsorted(edges).tolist()):
                own = rows[start:end]
                yield aggregate.of_columns(
                    batch.kind.values, batch.kind.codes[own], batch.t_gen[own], batch.sequence[own]
                )
            return
        # Some aggregates take pairs. `companion` has the first item of each: the time.
        companion: Cells | None = None
        picks_by_time = column.takes_times and isinstance(aggregate, First | Last)
        if column.value is TIMED or picks_by_time:
            companion = self._ordered_s()  # only the values at a group's first or last time can win
            # Negate the times for `First`, so that each group's maximum is the winning time in both cases.
            sign = -1 if isinstance(aggregate, First) else 1
            ranks = np.where(kept, companion[rows] * sign, -np.inf)
            group_starts = groups.searchsorted(edges[:-1])
            best_ranks = np.maximum.reduceat(ranks, group_starts)
            kept &= ranks == best_ranks[groups]
        rows, groups = rows[kept], groups[kept]
        cells = cells.take(rows)
        as_doubles = takes_numbers(aggregate) and companion is None and not isinstance(aggregate, Gaps)
        numbers = _doubles(cells) if as_doubles else None
        add: Callable[[Any, Any], Any] = aggregate.add_many
        if isinstance(aggregate, TimeWeighted) and numbers is not None:
            numbers = np.column_stack([self._ordered_s()[rows], numbers])
            add = partial(add_points, aggregate)
        elif column.takes_times:
            companion = self._ordered_s()
        values = _objects(cells).tolist() if numbers is None else numbers
        companions = None if companion is None else _objects(companion.take(rows))
        for start, end in pairwise(groups.searchsorted(edges).tolist()):
            group_values: Iterable[Any] = values[start:end]
            if companions is not None:
                group_values = zip(companions[start:end], group_values, strict=True)
            yield add(aggregate.zero(), group_values)

    def _ordered_s(self) -> NDArray[np.float64]:
        return ordered_times_s(self._batch.t_event, self._batch.t_gen, self._batch.sequence)


def _measured(
    measure: Measure, operand: Operand, rows: Integers, starts: Integers
) -> Iterator[tuple[Measure, NDArray[Any]]]:
    """Yield a measure of each group. Several columns for one digit must be added."""
    taken = operand.taken[rows]
    if measure.name == "count":
        yield measure, np.add.reduceat(taken, starts, dtype=np.int64)
        return
    numbers = _doubles(operand.cells.take(rows))
    assert numbers is not None
    if measure.name == "min":
        yield measure, np.minimum.reduceat(np.where(taken, numbers, inf), starts)
    elif measure.name == "max":
        yield measure, np.maximum.reduceat(np.where(taken, numbers, -inf), starts)
    else:
        numbers = np.where(taken, numbers, 0.0)
        terms = [numbers] if measure.name == "sum" else _square_terms(numbers)
        for position, digits in chain.from_iterable(map(_digits, terms)):
            yield measure._replace(position=position), np.add.reduceat(digits, starts)


def _grouped(columns: list[Integers]) -> tuple[Integers, Integers]:
    """Sort rows by columns of codes, none of which is negative. Equal rows form a group and keep their order.

    Return the sorted row numbers, and the edges of the groups among them: each start, and the last end.
    """
    # NumPy sorts integers of up to 16 bits in linear time.
    columns = [codes.astype(np.min_scalar_type(codes.max())) for codes in columns]
    order = np.lexsort(columns[::-1])
    is_edge = np.zeros(len(order) + 1, bool)
    is_edge[[0, -1]] = True
    for codes in columns:
        ordered = codes[order]
        is_edge[1:-1] |= ordered[1:] != ordered[:-1]
    return order, np.flatnonzero(is_edge)


def _digits(numbers: Doubles) -> Iterator[tuple[int, Integers]]:
    """Yield each position and the digits of finite numbers there, from the highest bit to the lowest.

    Scaling by a power of two, truncating and the subtraction are all exact.
    """
    _, greatest = _exponents(numbers)
    position = greatest // DIGIT_BITS
    rest = numbers * 2.0 ** (-DIGIT_BITS * position)
    while rest.any():
        digits = rest.astype(np.int64)
        yield position, digits
        rest -= digits
        rest *= 1 << DIGIT_BITS
        position -= 1


def _carried(columns: Iterable[tuple[Measure, NDArray[Any]]]) -> dict[Measure, NDArray[Any]]:
    """Add the columns of each measure. Digits carry, so that millions of batches cannot overflow."""
    measures: dict[Measure, Any] = {}
    for measure, figures in columns:
        column = figures.astype(measure.dtype)
        if measure.name in ("sum", "squares"):
            carry, column = np.divmod(column, 1 << DIGIT_BITS)
            higher = measure._replace(position=measure.position + 1)
            measures[higher] = measures.get(higher, 0) + carry
        measures[measure] = measures.get(measure, 0) + column
    # Drop digits that are 0 for all keys. Position 0 also has the counts and extremes, and always stays.
    return {measure: column for measure, column in measures.items() if not measure.position or column.any()}


def _is_column(getter: Getter) -> bool:
    return isinstance(getter, Field) or any(getter is known for known in (ONE, *ATTRIBUTE_OF))


def _identifying(cells: Cells) -> list[Integers]:
    """Return the codes to group by: rows have the same key if they are equal in all of these."""
    if isinstance(cells, Values):
        return _identifying(cells.numbers) + _identifying(cells.texts)
    if isinstance(cells, Texts):
        return [cells.codes - NO_TEXT]
    _, codes = np.unique(cells, return_inverse=True)
    return [codes]


def _doubles(cells: Cells) -> Doubles | None:
    """Return the cells as doubles, with NaN for None. Return None if doubles cannot hold them."""
    if isinstance(cells, Values):
        return None if (cells.texts.codes >= 0).any() else cells.numbers
    if isinstance(cells, Texts):
        return None
    numbers = np.asarray(cells, np.float64)
    return numbers if (abs(numbers) < WHOLE_LIMIT).all() else None


def _objects(cells: Cells) -> NDArray[np.object_]:
    """The values that a `Record` would hold."""
    if isinstance(cells, Texts):
        return np.array([*cells.values, None], object)[cells.codes]
    if not isinstance(cells, Values):
        return cells.astype(object)
    values = _objects(cells.texts)
    numeric = ~np.isnan(cells.numbers)
    values[numeric] = cells.numbers[numeric]
    values[numeric & cells.whole] = cells.numbers[numeric & cells.whole].astype(np.int64)
    return values


def _packed_cells(cells: Cells) -> Iterable[bytes]:
    if isinstance(cells, Texts) and len(cells.values) <= len(cells.codes):
        # Pack each distinct text once. The code -1 selects the final None.
        packed_by_code = [*keys.pack_all(cells.values), keys.pack(None)]
        return map(packed_by_code.__getitem__, cells.codes.tolist())
    return keys.pack_all(_objects(cells).tolist())


def _exponents(numbers: Doubles) -> tuple[int, int]:
    """The binary exponents of the least and the greatest magnitude other than 0."""
    sizes = abs(numbers)
    greatest = np.fmax.reduce(sizes, initial=0.0)
    sizes[sizes == 0] = greatest
    _, least_exponent = frexp(np.fmin.reduce(sizes, initial=greatest))
    _, greatest_exponent = frexp(greatest)
    return least_exponent, greatest_exponent


def _square_terms(numbers: Doubles) -> list[Doubles]:
    """Doubles that add up to the exact squares. Veltkamp's split gives halves whose products are exact."""
    scaled = numbers * ((1 << 27) + 1)
    high = scaled - (scaled - numbers)
    low = numbers - high
    return [high * high, 2 * high * low, low * low]
