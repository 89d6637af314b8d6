"""Operators apply a job's logic, which is either user functions or typed aggregates.

An operator collects a map task's output, combines the pairs of a key before the shuffle, and produces the
key's rows at the reducer. Results do not depend on arrival order: reducers see values sorted by their bytes,
and aggregates are commutative. Source: OSDI 2004, §2, §4.3.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from inspect import isgenerator
from itertools import chain, islice, repeat, zip_longest
from math import isclose
from operator import call
from typing import Any, Protocol

import msgspec

from gateway.mapreduce.aggregates import Aggregate, Last, Mean, MinMax, is_built_in, takes_numbers
from gateway.mapreduce.aggregates.direction import MeanOfRadians, has_radians, may_name_direction
from gateway.mapreduce.aggregates.exact import Exact
from gateway.mapreduce.aggregates.ordered import OrderedAggregate, SortedPoints
from gateway.mapreduce.aggregates.quantile_sketch import QuantileSketch
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted, carrier_of, extremes_of
from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.counters import Counters, report_misuse
from gateway.mapreduce.data.errors import describe_error
from gateway.mapreduce.data.keys import Key
from gateway.mapreduce.data.records import AnyRecord
from gateway.mapreduce.data.sorted_runs import Pair, grouped
from gateway.mapreduce.inputs.markers import has_no_value
from gateway.mapreduce.model.marker_operands import (
    held_value,
    operand_at_marker,
    unless_marked,
    without_markers,
)
from gateway.mapreduce.model.values import Values

VALUE_BYTES_MAX = 48 * 1024
"""Size limit of a packed value, because a result row has to fit in a message."""
STATES_BYTES_MAX = 16 << 20
"""Size limit of one key's packed aggregates. A merge holds one such pair per run in memory."""
VALUE_OVERHEAD_BYTES = 88
"""Approximate memory overhead per packed value in a list."""
PAIR_BYTES = 120
"""Approximate memory overhead per pair."""
IN_RADIANS = "\0radians"
"""A cell with the names of the columns whose mean is in radians. `Filling` removes it."""
SPREAD = "\0spread"
"""A cell with the `min` and `max` of the readings behind a possible direction. `directions` removes it."""
LAST_READINGS = "\0last"
"""A cell that `Filling` takes out of a row: the window's last reading, by the name of the column."""

_PROBES = 20
"""The number of keys on which a task tests its combiner."""
_PROBED_VALUES_MAX = 100
"""The most values that such a test examines."""
_PACKABLE_INTEGERS = range(-(1 << 63), 1 << 64)

Mapper = Callable[[Any], Iterable[tuple[Key, Any]] | None]
Reducer = Callable[[Any, Iterator[Any]], Any]
Combiner = Callable[[Any, Iterator[Any]], Any]

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


class BadValue(TypeError):
    """A value cannot be serialized or is too large."""


class UserCodeError(Exception):
    """The user function `where` failed on `record`. The original exception is `__cause__`."""

    def __init__(self, where: str, record: str) -> None:
        super().__init__(where, record)
        self.where = where
        self.record = record

    def describe(self, file: str) -> str:
        """The error with its line in the job file."""
        return f"{describe_error(self.__cause__ or self, file, self.where)}, at the {self.record}"


class Collector(Protocol):
    """Buffers the output of one map task."""

    size_bytes: int
    """Approximate memory use."""

    def take(self, record: AnyRecord) -> None:
        """Map one record. If this raises, nothing was collected for the record."""

    def drain(self) -> Iterator[Pair]:
        """Empty the buffer and return its pairs, sorted and combined."""


class Operator(Protocol):
    """The map, combine and reduce steps of a job."""

    @property
    def combines(self) -> bool:
        """Whether `combine` is supported."""

    def collector(self) -> Collector:
        """Create the buffer for one map task."""

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        """Replace values by fewer, equivalent ones, which are sorted if `finish` depends on their order."""

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        """Return a key's packed rows. `watermark_s` is the latest `t_event` in the job's input."""


def pack_value(value: object) -> bytes:
    """A value as bytes; raises BadValue."""
    try:
        data = _encode(value)
    except (TypeError, OverflowError, RecursionError, UnicodeEncodeError) as error:
        raise BadValue(f"{_short(value)} cannot be packed: {error}") from error
    if len(data) > VALUE_BYTES_MAX:
        raise BadValue(
            f"a value of {len(data)} bytes ({_short(value)}) exceeds the limit of {VALUE_BYTES_MAX}"
        )
    return data


def pack_row(row: dict[str, Any]) -> bytes:
    """Like `pack_value`, but a whole sum beyond 64 bits becomes the nearest double."""
    try:
        return pack_value(row)
    except BadValue:
        return pack_value(_with_doubles(row))


def _with_doubles(row: dict[str, Any]) -> dict[str, Any]:
    return row | {
        name: Exact(cell).divided_by(1)
        for name, cell in row.items()
        if type(cell) is int and cell not in _PACKABLE_INTEGERS
    }


def unpack_value(data: bytes) -> Any:
    """Invert `pack_value`. Tuples are returned as lists."""
    return _decode(data)


def alike(a: list[bytes], b: list[bytes]) -> bool:
    """Whether packed rows are equal, ignoring rounding errors of floats."""
    if a == b:
        return True
    return _close([unpack_value(row) for row in a], [unpack_value(row) for row in b])


def _close(a: Any, b: Any) -> bool:
    if isinstance(a, float) and isinstance(b, float | int):
        return isclose(a, b, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(_close, a, b))
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(_close(a[name], b[name]) for name in a)
    return bool(a == b)


def combined(operator: Operator, pairs: Iterable[Pair]) -> Iterator[Pair]:
    """Combine the values of each key in a sorted sequence of pairs."""
    for key, values in grouped(pairs):
        for value in operator.combine(key, values):
            yield key, value


# ------------------------------------------------------------------------------------------- user's functions


class Functions:
    """The operator for user functions.

    Args:
        mapper: takes a record and yields (key, value) pairs.
        reducer: takes a key and its values, sorted by their packed bytes. Returns a row or yields several.
        combiner: takes a key and some of its values. Returns a value or yields several.
    """

    def __init__(self, mapper: Mapper, reducer: Reducer, combiner: Combiner | None = None) -> None:
        self.mapper = mapper
        self.reducer = reducer
        self.combiner = combiner
        self._probes_left = _PROBES

    @property
    def combines(self) -> bool:
        return self.combiner is not None

    def collector(self) -> Collector:
        return _Pairs(self)

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        assert self.combiner is not None
        return sorted(self._called(self.combiner, "combiner", key, self._probed(key, values)))

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        return self._called(self.reducer, "reducer", key, self._probed(key, values))

    def _probed(self, key: bytes, values: Iterator[bytes]) -> Iterator[bytes]:
        """Warn if combining two of three values changes their result, as with a mean of means.

        The check before a job sees only its first records. Here, the values of different splits meet.
        """
        if self.combiner is None or not self._probes_left:
            return values
        head = list(islice(values, _PROBED_VALUES_MAX))
        if head and head[0] != head[-1]:
            self._probes_left -= 1
            if self._combining_changes_result(key, head[0], head[-1]):
                report_misuse("its combiner makes the result depend on how the input is split")
        return chain(head, values)

    def _combining_changes_result(self, key: bytes, value: bytes, other: bytes) -> bool:
        assert self.combiner is not None
        # The sample has one value twice, because a mean of means is wrong only for unequal parts.
        with suppress(UserCodeError), Counters():  # the job's own counters must not count these calls
            plain_rows = self._called(self.reducer, "reducer", key, iter([value, value, other]))
            combined_pair = self._called(self.combiner, "combiner", key, iter([value, value]))
            combined_rows = self._called(self.reducer, "reducer", key, iter(sorted([*combined_pair, other])))
            return not alike(plain_rows, combined_rows)
        return False

    def _called(
        self, function: Callable[[Any, Iterator[Any]], Any], name: str, key: bytes, values: Iterator[bytes]
    ) -> list[bytes]:
        unpacked = keys.unpack(key)
        try:
            result = function(unpacked, Values(map(_decode, values)))
            if isgenerator(result):
                return [pack_value(value) for value in result]
            return [pack_value(result)]
        except Exception as error:
            raise UserCodeError(name, f"key {_short(unpacked)}") from error


class _Pairs:
    """Buffers the pairs that a user's mapper emits."""

    def __init__(self, functions: Functions) -> None:
        self._functions = functions
        self._mapper = functions.mapper
        self._values: dict[bytes, list[bytes]] = {}
        """Packed values by packed key."""
        self._by_key: dict[Key, list[bytes]] = {}
        """The same lists, so that each key is packed only once."""
        self.size_bytes = 0

    def take(self, record: AnyRecord) -> None:
        emitted = self._mapper(record)
        if emitted is None:
            return
        changed = []
        try:
            for key, value in emitted:
                try:
                    values = self._by_key[key]
                except (KeyError, TypeError):
                    values = self._add_key(key)
                # Encoding directly is faster. `pack_value` is called only to raise its explanatory error.
                try:
                    data = _encode(value)
                except Exception:
                    data = pack_value(value)
                size_bytes = len(data)
                if size_bytes > VALUE_BYTES_MAX:
                    pack_value(value)
                values.append(data)
                changed.append(values)
                self.size_bytes += size_bytes + VALUE_OVERHEAD_BYTES
        except Exception:
            # Take back what this record has emitted so far.
            for values in changed:
                values.pop()
            raise

    def _add_key(self, key: Key) -> list[bytes]:
        data = keys.pack(key)
        values = self._by_key[key] = self._values.setdefault(data, [])
        self.size_bytes += 2 * len(data) + 3 * PAIR_BYTES
        return values

    def drain(self) -> Iterator[Pair]:
        drained = self._values
        self._values = {}
        self._by_key = {}
        self.size_bytes = 0
        return chain.from_iterable(self._pairs(key, drained.pop(key)) for key in sorted(drained))

    def _pairs(self, key: bytes, values: list[bytes]) -> Iterator[Pair]:
        values.sort()
        if values and self._functions.combines:
            values = list(self._functions.combine(key, iter(values)))
        return zip(repeat(key), values)


# ------------------------------------------------------------------------------------------- typed aggregates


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
        return None if value is None else (value, record.in_radians)

    def _timed_value(self, record: Any) -> tuple[float, Any] | None:
        value = self.value(record)
        return None if value is None else (record.t_event, value)


def key_getter(parts: Sequence[Callable[[Any], Any]]) -> Callable[[Any], tuple[Key, ...]]:
    """The function that returns a record's key as a tuple."""
    if len(parts) == 1:
        (only,) = parts
        return lambda record: (only(record),)
    return lambda record: tuple(part(record) for part in parts)


def _state_owner(column: Column, columns: Sequence[Column]) -> Column:
    """The first of `columns` whose state `column` can use, possibly itself."""
    return next(candidate for candidate in columns if candidate.shares_state(column))


def _spread_column(columns: Sequence[Column]) -> Column | None:
    """The extremes that show whether a plain mean of directions is right, if the result lacks them."""
    if not any(isinstance(column.aggregate, MinMax) for column in columns):
        for column in columns:
            if column.skips_directions and type(column.aggregate) is Mean:
                return Column(SPREAD, MinMax(), column.value)
    return None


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
        self.skips_directions = any(column.skips_directions for column in columns)
        self.spread = _spread_column(columns)
        """If there is one, it is the last of `stateful`."""
        if self.spread:
            self.stateful.append(self.spread)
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
        if self.skips_directions and may_name_direction(key):
            row[SPREAD] = self._extremes(states)
        if self._last_indexes:
            row[LAST_READINGS] = {name: Last().finish(states[at]) for name, at in self._last_indexes.items()}
        if self.time_weighted:  # `Filling` replaces the summaries, and then checks the row's size
            return (_encode(_with_doubles(row)),)
        return (pack_row(row),)

    def _extremes(self, states: list[Any]) -> Any:
        for column, state in zip(self.stateful, states, strict=True):
            if isinstance(column.aggregate, MinMax):
                return MinMax().finish(state)
            if isinstance(column.aggregate, TimeWeighted):
                return extremes_of(state)
        return None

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


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else text[:57] + "..."
