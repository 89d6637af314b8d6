"""The base class of aggregates. Implementations must obey these laws, which `laws.violations` checks:

- `merge` is associative and commutative, with `zero()` as its identity.
- The packed state does not depend on the order of the values or on how they were split and merged.
- `unpack(pack(s))` packs to the same bytes as `s`.

Sources: Gray et al., "Data Cube" (1997), on distributive and algebraic functions; Madden et al., "TAG" (OSDI
2002) §3, whose initialiser, merging function and evaluator are `add`, `merge` and `finish` here.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from math import isfinite
from typing import Any, ClassVar, Generic, TypeVar

import msgspec
from msgspec.msgpack import Decoder

from gateway.mapreduce.aggregates.compass import compass_degrees

Number = int | float
State = TypeVar("State")
Value = TypeVar("Value")
Result = TypeVar("Result")


class Unsuitable(ValueError):
    """An aggregate was given an invalid value or an invalid packed state."""


class Aggregate(ABC, Generic[State, Value, Result]):
    """A mergeable summary of values.

    The caller owns the states. `add` and `merge` may mutate their first argument; always use the result.
    """

    safe_under_duplicates: ClassVar[bool] = False
    """True if adding a value twice has no effect, which makes duplicate delivery harmless."""

    @abstractmethod
    def zero(self) -> State:
        """Return the empty state."""

    @abstractmethod
    def add(self, state: State, value: Value) -> State:
        """Add a value. An invalid value raises Unsuitable and leaves the state unchanged."""

    @abstractmethod
    def merge(self, a: State, b: State) -> State:
        """Combine two states."""

    @abstractmethod
    def finish(self, state: State) -> Result:
        """Return the result, or None if there are too few values to define it."""

    @abstractmethod
    def pack(self, state: State) -> bytes:
        """Serialise a state. The bytes must not depend on the order of additions and merges."""

    @abstractmethod
    def unpack(self, data: bytes) -> State:
        """Deserialise a state. Raises Unsuitable for invalid data."""

    def add_many(self, state: State, values: Iterable[Value]) -> State:
        """Add every value. Subclasses may override this with a faster version."""
        for value in values:
            state = self.add(state, value)
        return state

    def __repr__(self) -> str:
        options = ", ".join(f"{name.strip('_')}={value!r}" for name, value in vars(self).items())
        return f"{type(self).__name__}({options})"

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    def __hash__(self) -> int:
        return hash(repr(self))


def number(value: Any) -> int | float:
    """Return the value as a finite int or float (a bool is 0 or 1), or raise Unsuitable."""
    kind = type(value)
    if kind is float:
        if isfinite(value):
            return value  # type: ignore[no-any-return]
        raise Unsuitable(f"{value} is not a finite number")
    if kind is int:
        return value  # type: ignore[no-any-return]
    # Convert subclasses, such as bool and NumPy's float64, to the plain type.
    if isinstance(value, int):
        return number(int(value))
    if isinstance(value, float):
        return number(float(value))
    hint = ""
    if compass_degrees(value) is not None:
        hint = " (for compass points, use the job resample with --set how=mean_direction)"
    raise Unsuitable(f"{value!r} is not a number{hint}")


def add_counts(counts: dict[Value, int], more: dict[Value, int]) -> dict[Value, int]:
    """Add `more` to `counts` in place, and return `counts`."""
    for key, count in more.items():
        counts[key] = counts.get(key, 0) + count
    return counts


encode = msgspec.msgpack.Encoder().encode


def decode(data: bytes, shape: Any) -> Any:
    """Decode msgpack data as the type `shape`, or raise Unsuitable. A `Decoder` of that type is faster."""
    try:
        if type(shape) is Decoder:
            return shape.decode(data)
        return msgspec.msgpack.decode(data, type=shape)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Unsuitable(f"{data[:20]!r} is not a valid packed state: {error}") from error


def integer_bytes(value: int) -> bytes:
    """Encode an integer of any size in big-endian two's complement."""
    return value.to_bytes((value.bit_length() + 8) // 8, "big", signed=True)


def integer_of(data: bytes) -> int:
    """The inverse of `integer_bytes`."""
    return int.from_bytes(data, "big", signed=True)
