"""Operators apply a job's logic, which is either user functions or typed aggregates (`grouping`).

An operator collects a map task's output, combines the pairs of a key before the shuffle, and produces the
key's rows at the reducer. Results do not depend on arrival order: reducers see values sorted by their bytes,
and aggregates are commutative. Source: OSDI 2004, §2, §4.3.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from inspect import isgenerator
from itertools import chain, islice, repeat
from math import isclose
from typing import Any, Protocol

import msgspec

from gateway.mapreduce.aggregates.exact import Exact
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.counters import Counters, report_misuse
from gateway.mapreduce.data.errors import describe_error
from gateway.mapreduce.data.keys import Key
from gateway.mapreduce.data.records import AnyRecord
from gateway.mapreduce.data.sorted_runs import Pair, grouped
from gateway.mapreduce.model.values import Values

VALUE_BYTES_MAX = 48 * 1024
"""Size limit of a packed value, because a result row has to fit in a message."""
VALUE_OVERHEAD_BYTES = 88
"""Approximate memory overhead per packed value in a list."""
PAIR_BYTES = 120
"""Approximate memory overhead per pair."""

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
        return pack_value(with_doubles(row))


def with_doubles(row: dict[str, Any]) -> dict[str, Any]:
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


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else text[:57] + "..."
