"""Dictionary-encoded columns."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, partial
from itertools import accumulate
from operator import is_not
from typing import Any

import numpy as np
from numpy.typing import NDArray

Indexes = NDArray[np.intp]
Numbers = NDArray[np.float64]

_MULTIPLIER = np.uint64(0x9E3779B97F4A7C15)
"""Fibonacci hashing (Knuth, TAOCP 3, §6.4)."""
_HASH_ROUNDS = 3


class Coded:
    """A dictionary-encoded column: row `n` holds `values[codes[n]]`. Values may repeat or be unused."""

    def __init__(self, values: list[Any], codes: Indexes) -> None:
        self.values = values
        self.codes = codes

    @classmethod
    def constant(cls, value: Any, rows: int) -> Coded:
        return cls([value], np.broadcast_to(np.intp(0), rows))

    @classmethod
    def joined(cls, columns: Sequence[Coded]) -> Coded:
        """Neighbours that share their dictionary go on sharing it."""
        values: list[Any] = []
        starts, before = [], None
        for column in columns:
            if column.values is not before:
                values += (before := column.values)
            starts.append(len(values) - len(column.values))
        if len(values) == 1:
            return cls.constant(values[0], sum(len(column.codes) for column in columns))
        return cls(values, _joined_codes(columns, starts))

    def present(self) -> NDArray[np.bool_]:
        """Which rows hold something other than None."""
        return self.test(partial(is_not, None))

    def take(self, rows: Indexes) -> Coded:
        return Coded(self.values, self.codes[rows])

    def test(self, predicate: Callable[[Any], Any]) -> NDArray[np.bool_]:
        """Evaluate a predicate for all rows, calling it once per entry of the dictionary."""
        return np.fromiter(map(predicate, self.values), bool, len(self.values))[self.codes]

    def compact(self) -> Coded:
        """Drop the unused values."""
        if len(self.values) == 1 and len(self.codes):
            return self
        used, codes = renumber(self.codes, len(self.values))
        return (
            self if len(used) == len(self.values) else Coded([self.values[n] for n in used.tolist()], codes)
        )

    def tolist(self) -> list[Any]:
        rows: list[Any] = np.fromiter(self.values, object, len(self.values))[self.codes].tolist()
        return rows


class Doubles(Coded):
    """A column whose dictionary is an array, because nearly every row may have an entry of its own."""

    def __init__(self, numbers: Numbers, codes: Indexes) -> None:
        self.numbers = numbers
        self.codes = codes

    @cached_property
    def values(self) -> list[Any]:  # type: ignore[override]
        values: list[Any] = self.numbers.tolist()
        return values

    @classmethod
    def joined(cls, columns: Sequence[Any]) -> Doubles:
        starts = accumulate((len(column.numbers) for column in columns[:-1]), initial=0)
        return cls(np.concatenate([column.numbers for column in columns]), _joined_codes(columns, starts))

    def take(self, rows: Indexes) -> Doubles:
        return Doubles(self.numbers, self.codes[rows])

    def compact(self) -> Doubles:
        used, codes = renumber(self.codes, len(self.numbers))
        return self if len(used) == len(self.numbers) else Doubles(self.numbers[used], codes)


def _joined_codes(columns: Sequence[Coded], starts: Iterable[int]) -> Indexes:
    codes = np.empty(sum(len(column.codes) for column in columns), np.intp)
    at = 0
    for column, start in zip(columns, starts, strict=True):
        np.add(column.codes, start, out=codes[at : at + len(column.codes)])
        at += len(column.codes)
    return codes


def factorize(words: list[NDArray[np.uint64]]) -> tuple[Indexes, Indexes]:
    """Return representative rows, and for each row the index of an equal representative."""
    count = len(words[0])
    changes = np.zeros(count, bool)
    changes[0] = True
    for word in words:
        changes[1:] |= word[1:] != word[:-1]
    if np.count_nonzero(changes) * 4 < count:  # long runs, as in a sorted column
        starts = np.flatnonzero(changes)
        rows, codes = factorize([word[starts] for word in words])
        return starts[rows], np.repeat(codes, np.diff(starts, append=count))
    equal = _equal_rows(words, _HASH_ROUNDS)
    rows = np.flatnonzero(equal == np.arange(count))
    numbers = np.empty(count, np.intp)
    numbers[rows] = np.arange(len(rows))
    return rows, numbers[equal]


def _equal_rows(words: list[NDArray[np.uint64]], rounds: int) -> Indexes:
    """Find each row's representative in a hash table. After `rounds` collisions, a row represents itself."""
    rows = np.arange(len(words[0]))
    if rounds == 0 or len(rows) == 0:
        return rows
    bits = max(16, len(rows).bit_length())
    hashes = words[0] * _MULTIPLIER
    for word in words[1:]:
        hashes ^= hashes >> np.uint64(32)
        hashes += word
        hashes *= _MULTIPLIER
    hashes >>= np.uint64(64 - bits)
    slots = hashes.view(np.intp)
    table = np.empty(1 << bits, np.intp)
    table[slots] = rows
    equal = table[slots]
    differs = words[0][equal] != words[0]
    for word in words[1:]:
        differs |= word[equal] != word
    collided = np.flatnonzero(differs)
    equal[collided] = collided[_equal_rows([word[collided] for word in words], rounds - 1)]
    return equal


def renumber(codes: Indexes, size: int) -> tuple[Indexes, Indexes]:
    """Like `np.unique` with its inverse, for `0 <= codes < size`. Takes linear time if `size` is small."""
    if size > 4 * len(codes):
        return np.unique(codes, return_inverse=True)
    present = np.zeros(size, bool)
    present[codes] = True
    used = np.flatnonzero(present)
    return used, codes if len(used) == size else (np.cumsum(present) - 1)[codes]
