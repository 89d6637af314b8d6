"""The operator for typed aggregates: groups records by key, and keeps a state for each column.

`operators` has the interface, and the operator for user functions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, zip_longest
from operator import call
from typing import Any

import msgspec

from gateway.mapreduce.aggregates import Aggregate, Last, is_built_in, takes_numbers
from gateway.mapreduce.aggregates.direction import MeanOfRadians, has_radians
from gateway.mapreduce.aggregates.ordered import OrderedAggregate, SortedPoints
from gateway.mapreduce.aggregates.quantile_sketch import QuantileSketch
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted, carrier_of
from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.arrival_order import ordered_s
from gateway.mapreduce.data.keys import Key
from gateway.mapreduce.data.records import AnyRecord
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.markers import has_no_value
from gateway.mapreduce.model.marker_operands import (
    held_value,
    operand_at_marker,
    unless_marked,
    without_markers,
)
from gateway.mapreduce.model.operators import (
    PAIR_BYTES,
    BadValue,
    Collector,
    Operator,
    pack_row,
    with_doubles,
)

STATES_BYTES_MAX = 16 << 20
"""Size limit of one key's packed aggregates. A merge holds one such pair per run in memory."""
IN_RADIANS = "\0radians"
"""A cell with the names of the columns whose mean is in radians. `Filling` removes it."""
LAST_READINGS = "\0last"
"""A cell that `Filling` takes out of a row: the window's last reading, by the name of the column."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


@dataclass(frozen=True)
class Field:
    """Gets a named field of a record, or None."""

    name: str

    def __call__(self, record: Any) -> Any:
        return record.fields.get(self.name)


@dataclass(frozen=True)
class Column:
    """A result column that aggregates `value(record)`. Records for which that is None are skipped."""

    name: str
    aggregate: Aggregate[Any, Any, Any]
    value: Callable[[Any], Any]
    takes_times: bool = False
    """Whether the aggregate gets each value paired with its `t_event`."""
    carries_last: bool = False
    """Whether windows without readings are filled with the last reading."""
    skips_directions: bool = False
    """Whether this is a ready-made job's plain mean or percentile, which gets a warning for a direction."""
    assumes_degrees: bool = False
    """Whether this is a ready-made job's mean that is circular only because of the selected name."""
    marks_radians: bool = False
    """Whether such a mean is interpolated, so that `Filling` must know its unit."""
    in_radians: bool = False
    """Whether the selected name says that all directions are in radians."""

    @property
    def takes_kinds(self) -> bool:
        """Whether the aggregate takes (kind, `t_gen`, value) triples."""
        return isinstance(self.aggregate, SharedGaps)

    @property
    def operand(self) -> Callable[[Any], Any]:
        """The getter of what is added to the aggregate."""
        if isinstance(self.aggregate, TimeWeighted):
            field = self.value.name if isinstance(self.value, Field) else None
            return partial(held_value, self.value, field)
        if self.takes_times:
            return self._timed_value
        if isinstance(self.aggregate, MeanOfRadians):
            return self._marked_angle
        if self.takes_kinds:
            return lambda record: (record.kind, record.t_gen, self.value(record))
        return self.value

    def shares_state(self, other: Column) -> bool:
        """Whether two columns can use one state, as quantiles or time-weighted aggregates of a value can."""
        if self is other:
            return True
        return self._shared is not None and (self.value, self._shared) == (other.value, other._shared)

    def pieces(self, state: Any) -> Iterator[bytes]:
        """Yield packed states that merge to this one."""
        if (isinstance(self.aggregate, OrderedAggregate) and isinstance(state, SortedPoints)) or isinstance(
            self.aggregate, SharedGaps
        ):
            yield from self.aggregate.pieces(state)
        else:
            yield self.aggregate.pack(state)

    @property
    def _shared(self) -> object:
        if isinstance(self.aggregate, OrderedAggregate) and is_built_in(self.aggregate):
            return self.aggregate.shared
        if not isinstance(self.aggregate, QuantileSketch):
            return None
        return self.aggregate.shared

    def _marked_angle(self, record: Any) -> tuple[Any, bool] | None:
        value = self.value(record)
        return None if value is None else (value, self.in_radians or record.in_radians)

    def _timed_value(self, record: Any) -> tuple[float, Any] | None:
        value = self.value(record)
        return None if value is None else (ordered_s(record), value)


def key_getter(parts: Sequence[Callable[[Any], Any]]) -> Callable[[Any], tuple[Key, ...]]:
    """The function that returns a record's key as a tuple."""
    if len(parts) == 1:
        (only,) = parts
        return lambda record: (only(record),)
    return lambda record: tuple(part(record) for part in parts)


def _state_owner(column: Column, columns: Sequence[Column]) -> Column:
    """The first of `columns` whose state `column` can use, possibly itself."""
    return next(candidate for candidate in columns if candidate.shares_state(column))


class Grouping:
    """The operator that aggregates records by key and window.

    Args:
        key_parts: the getter of each component of the key.
        where: an optional filter.
        windows: optional windows of `t_event`. The window's start is appended to the key.
    """

    combines = True

    def __init__(
        self,
        key_parts: Sequence[Callable[[Any], Any]],
        columns: Sequence[Column],
        where: Callable[[Any], bool] | None = None,
        windows: Windows | None = None,
    ) -> None:
        self.key_parts = tuple(key_parts)
        self.key = key_getter(key_parts)
        self.columns = tuple(columns)
        owners = [_state_owner(column, columns) for column in columns]
        self.stateful = [column for column, owner in zip(columns, owners, strict=True) if column is owner]
        """The columns that keep a state. The others read that of an earlier one."""
        self._state_indexes = list(map(self.stateful.index, owners))
        self._last_indexes: dict[str, int] = {}
        for column in columns:
            if column.carries_last:
                self._last_indexes[column.name] = len(self.stateful)
                self.stateful.append(Column(column.name, Last(), column.value, takes_times=True))
        self.time_weighted = {
            column.name: column.aggregate for column in columns if isinstance(column.aggregate, TimeWeighted)
        }
        """The columns whose cell is a summary until `Filling` completes it."""
        self.ordered_states = sum(
            isinstance(column.aggregate, OrderedAggregate | SharedGaps) for column in self.stateful
        )
        self.operands = [column.operand for column in self.stateful]
        self.numeric = [column.value for column in columns if takes_numbers(column.aggregate)]
        """The getters of the values that must be numbers."""
        self._unpackers = [column.aggregate.unpack for column in self.stateful]
        self._mergers = [column.aggregate.merge for column in self.stateful]
        self.where = where
        self.windows = windows

    def collector(self) -> Collector:
        return _States(self)

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        first = next(values)
        second = next(values, None)
        if second is None:
            return (first,)
        return self.pieces(self._merged(chain((first, second), values)))

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        if self.is_open(key, watermark_s):
            return ()
        states = self._merged(values)
        row: dict[str, Any] = {}
        for column, at in zip(self.columns, self._state_indexes, strict=True):
            if self.windows and column.name in self.time_weighted:
                carrier = carrier_of(self.time_weighted[column.name], self.windows.gap_max_s)
                row[column.name] = carrier.summarize(states[at])
            else:
                row[column.name] = column.aggregate.finish(states[at])
            if column.marks_radians and has_radians(states[at]):
                row.setdefault(IN_RADIANS, []).append(column.name)
        if self._last_indexes:
            row[LAST_READINGS] = {name: Last().finish(states[at]) for name, at in self._last_indexes.items()}
        if self.time_weighted:  # `Filling` replaces the summaries, and then checks the row's size
            return (_encode(with_doubles(row)),)
        return (pack_row(row),)

    def is_open(self, key: bytes, watermark_s: float) -> bool:
        """Whether the key's window still waits for late records, and so has no row.

        A time-weighted row is dropped later, because it tells `Filling` that its series continues.
        """
        if self.windows is None or self.windows.lateness_s is None or self.time_weighted:
            return False
        unpacked = keys.unpack(key)
        assert isinstance(unpacked, tuple)
        return self.windows.is_open(unpacked[-1], watermark_s)

    def source_of(self, column: Column) -> int:
        """The index of the first column that aggregates the same values."""
        return [other.value for other in self.columns].index(column.value)

    def pack(self, states: Sequence[Any]) -> bytes:
        """Pack the states of the `stateful` columns into one value. Raises BadValue if it is too large."""
        packed = [column.aggregate.pack(state) for column, state in zip(self.stateful, states, strict=True)]
        return self.join(packed)

    def pieces(self, states: Sequence[Any]) -> Iterator[bytes]:
        """Like `pack`, but the large state of an `OrderedAggregate` is divided among several values."""
        if not self.ordered_states:
            yield self.pack(states)
            return
        pieces_by_column = map(Column.pieces, self.stateful, states)
        for pieces in zip_longest(*pieces_by_column):
            packed: list[bytes] = []
            for column, piece in zip(self.stateful, pieces, strict=True):
                if piece is None:  # this column has run out of pieces, and contributes its empty state
                    packed.append(column.aggregate.pack(column.aggregate.zero()))
                else:
                    packed.append(piece)
            yield self.join(packed)

    def join(self, packed: Sequence[bytes]) -> bytes:
        """Like `pack`, for states that are already packed."""
        data = _encode(packed)
        if len(data) > STATES_BYTES_MAX:
            largest = self.stateful[packed.index(max(packed, key=len))]
            raise BadValue(
                f"the aggregates of a key take {len(data)} bytes (the limit is {STATES_BYTES_MAX}), most of "
                f"them in the column {largest.name} = {largest.aggregate!r}; use a finer key or windows"
            )
        return data

    def _merged(self, values: Iterator[bytes]) -> list[Any]:
        # Each value holds one state for each column. `map(call, ...)` applies each column's own function.
        merged = list(map(call, self._unpackers, _decode(next(values))))
        for value in values:
            states = map(call, self._unpackers, _decode(value))
            merged = list(map(call, self._mergers, merged, states))
        return merged


def lag_of(operator: Operator | None) -> float:
    """How many seconds before its `t_event` a reading counts. See `Windows.lag_s`."""
    if isinstance(operator, Grouping) and operator.windows:
        return operator.windows.lag_s
    return 0


class _States:
    """Buffers aggregate states by key."""

    def __init__(self, grouping: Grouping) -> None:
        self._grouping = grouping
        self._states: dict[tuple[Key, ...], list[Any]] = {}
        self._state_bytes = PAIR_BYTES + 200 * len(grouping.columns)
        self._value_bytes = 24 * grouping.ordered_states
        """The most by which a record makes the states grow."""
        self.size_bytes = 0

    def take(self, record: AnyRecord) -> None:
        grouping = self._grouping
        if grouping.time_weighted and has_no_value(record):
            if grouping.where is not None and not unless_marked(grouping.where, record, otherwise=True):
                return
            values = [
                operand_at_marker(column.aggregate, column.operand, record) for column in grouping.stateful
            ]
        elif grouping.where is not None and not grouping.where(record):
            return
        else:
            values = [operand(record) for operand in grouping.operands]
        if str in map(type, values):
            values = without_markers(values, grouping.numeric, record)
        key = grouping.key(record)
        if all(value is None for value in values):
            return
        if grouping.windows is None:
            self._add(key, values)
        else:
            for start in grouping.windows.starts(record.t_event):
                self._add((*key, start), values)

    def drain(self) -> Iterator[Pair]:
        states = self._states
        self._states = {}
        self.size_bytes = 0
        grouping = self._grouping
        packed = sorted((keys.pack(key), key) for key in states)
        return ((data, piece) for data, key in packed for piece in grouping.pieces(states[key]))

    def _add(self, key: tuple[Key, ...], values: list[Any]) -> None:
        states = self._states.get(key)
        columns = self._grouping.stateful
        if states is None:
            keys.pack(key)  # validate the key now, so that the error names this record
            states = self._states[key] = [column.aggregate.zero() for column in columns]
            self.size_bytes += self._state_bytes
        added = [
            state if value is None else column.aggregate.add(state, value)
            for column, state, value in zip(columns, states, values, strict=True)
        ]
        states[:] = added
        self.size_bytes += self._value_bytes
