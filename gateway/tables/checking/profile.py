"""A mergeable profile of each series, held by column, and the closer look at series that may be mixed.

A series has one value at an instant. The profile proves this cheaply for ordinary data: if the times of a
series increase within each batch, and no batch overlaps the span of those before it, then no instant occurs
twice. Any other series is a *suspect*, and only its readings are hashed and sorted, by `shared_instants`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from math import nan
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from xxhash import xxh3_64_intdigest

from gateway.tables.parsing.error_codes import GENERAL_CODES

_LOW = (-99999, -32768, -9999, -7999, -6999, -999.9, -999, -200, -127, -99.9, -99)
_RESET_CELSIUS = 85
"""What a DS18B20 reports after power-on, according to its data sheet. It is also a possible reading."""
_AMBIENT_CELSIUS_MAX = 60
"""An assumption: a series that otherwise stays below this does not really reach `_RESET_CELSIUS`."""
_MAY_BE_TEMPERATURE = re.compile(r"temp|celsius|ds18|probe|^(value|state|t\d*)$", re.IGNORECASE)
SENTINELS = (
    *_LOW,
    999,
    999.9,
    6999,
    7999,
    9999,
    9999.9,
    32767,
    65535,
    99999,
    _RESET_CELSIUS,
    -888.888,
    -888.88,
    *(code for code in GENERAL_CODES if code not in _LOW),
)
"""Numbers that loggers commonly write for "no reading"."""
_SURE_SENTINEL_MAX = -127
"""Sentinels up to this value are reported even if the series has no other values to compare with."""

Floats = NDArray[np.float64]
Hashes = NDArray[np.uint64]
Indexes = NDArray[np.intp]

_FORWARD = 1
_BACK = 2
_COLUMNS: dict[str, tuple[np.ufunc, np.generic]] = {  # how each merges, and its value without readings
    "readings": (np.add, np.int64(0)),
    "first_s": (np.fmin, np.float64(np.inf)),
    "last_s": (np.fmax, np.float64(-np.inf)),
    "low": (np.fmin, np.float64(np.inf)),  # of the numbers that are not sentinels
    "high": (np.fmax, np.float64(-np.inf)),
    "sentinels": (np.bitwise_or, np.uint32(0)),  # one bit for each of SENTINELS
    "suspect": (np.logical_or, np.False_),
    "directions": (np.bitwise_or, np.uint8(0)),  # of the steps from one time to the next
}
ROW = np.dtype([(name, empty.dtype) for name, (_, empty) in _COLUMNS.items()], align=True)
_EMPTY = np.array([tuple(empty for _, empty in _COLUMNS.values())], ROW)


class Coded(NamedTuple):
    """A dictionary-encoded column: row `n` holds `values[codes[n]]`. Values may repeat or be unused."""

    values: Sequence[Any]
    codes: NDArray[Any]

    @classmethod
    def of(cls, cells: Sequence[Any]) -> Coded:
        """Encode hashable cells. The values are distinct, in order of appearance."""
        code_of = {cell: code for code, cell in enumerate(dict.fromkeys(cells))}
        return cls(list(code_of), np.fromiter(map(code_of.__getitem__, cells), np.intp, len(cells)))


class Profile:
    """One row of `table` for each series; `rows` finds it by the series' key.

    Only `suspect` and `directions` depend on how readings are divided or ordered. A series with a shared
    instant is always a suspect, and others may be.
    """

    def __init__(self) -> None:
        self.rows: dict[Any, int] = {}
        self._buffer = _EMPTY[:0].copy()

    @property
    def table(self) -> NDArray[Any]:
        return self._buffer[: len(self.rows)]

    def add(self, series: Coded, times_s: Floats, numbers: Floats) -> Indexes:
        """Add readings, and return the row of each. `numbers` has NaN for any other value."""
        rows: Indexes = self._rows_of(series.values)[series.codes]
        order = _stable_order(rows)
        counts = np.bincount(rows)
        present = np.flatnonzero(counts)
        starts = (np.cumsum(counts) - counts)[present]
        times_s = times_s[order]
        numbers = numbers[order]
        # Mark each time that does not exceed the previous one. The first of a series has no predecessor.
        previous_s = np.roll(times_s, 1)
        previous_s[starts] = nan
        steps_back = times_s <= previous_s
        directions = (times_s > previous_s) * np.uint8(_FORWARD) | (times_s < previous_s) * np.uint8(_BACK)
        sentinels = _extract_sentinels(numbers)
        columns: dict[str, Any] = {"first_s": times_s, "last_s": times_s, "low": numbers, "high": numbers}
        batch = np.zeros(len(present), ROW)
        batch["readings"] = counts[present]
        columns |= {"sentinels": sentinels, "suspect": steps_back, "directions": directions}
        for name, column in columns.items():
            # Reduce each series' slice with the column's merge function.
            merge, _ = _COLUMNS[name]
            batch[name] = merge.reduceat(column, starts)
        self._merge_rows(present, batch)
        return rows

    def add_groups(self, series: Coded, figures: Mapping[str, NDArray[Any]]) -> Indexes:
        """Like `add`, for groups without a shared instant. `figures` has their sizes and times."""
        rows: Indexes = self._rows_of(series.values)[series.codes]
        order = np.lexsort((figures["first_s"], rows))
        present, starts = np.unique(rows[order], return_index=True)
        columns = {name: figures[name][order] for name in ("readings", "first_s", "last_s")}
        # A group is suspect if it starts no later than the previous group of its series ends.
        columns["suspect"] = columns["first_s"] <= np.roll(columns["last_s"], 1)
        columns["suspect"][starts] = False
        columns["directions"] = columns["suspect"] * np.uint8(_FORWARD | _BACK)
        batch = _EMPTY.repeat(len(present))
        for name, column in columns.items():
            merge, _ = _COLUMNS[name]
            batch[name] = merge.reduceat(column, starts)
        self._merge_rows(present, batch)
        return rows

    def merge(self, keys: Sequence[Any], table: NDArray[Any]) -> Indexes:
        """Add the keys and the table of another profile, and return their rows in this one."""
        rows = self._rows_of(keys)
        self._merge_rows(rows, table)
        return rows

    def _merge_rows(self, rows: Indexes, other: NDArray[Any]) -> None:
        current = self._buffer.take(rows)
        # Two parts of a series may share an instant if their spans of time overlap.
        overlaps = (current["first_s"] <= other["last_s"]) & (other["first_s"] <= current["last_s"])
        current["suspect"] |= overlaps
        interleave = (current["first_s"] < other["last_s"]) & (other["first_s"] < current["last_s"])
        current["directions"][interleave] = _FORWARD | _BACK
        for name, (merge, _) in _COLUMNS.items():
            self._buffer[name][rows] = merge(current[name], other[name])

    def _rows_of(self, keys: Sequence[Any]) -> Indexes:
        known = self.rows
        rows = np.array([known.setdefault(key, len(known)) for key in keys], np.intp)
        if len(known) > len(self._buffer):
            self._buffer = np.concatenate([self._buffer, _EMPTY.repeat(len(known))])
        return rows


def turns(table: NDArray[Any]) -> NDArray[np.bool_]:
    """For each row of a profile, whether the time of its series may go both forward and back."""
    has_both: NDArray[np.bool_] = table["directions"] == _FORWARD | _BACK
    return has_both


def _stable_order(rows: Indexes) -> NDArray[Any]:
    """A stable argsort. Sorting numbers that have their position in the low 32 bits is much faster."""
    with_positions = (rows.astype(np.int64) << 32) | np.arange(len(rows))
    order: NDArray[Any] = np.sort(with_positions) & 0xFFFFFFFF
    return order


def _extract_sentinels(numbers: Floats) -> NDArray[np.uint32]:
    """Replace the sentinels in `numbers` with NaN. Return each one's bit, and 0 for other numbers."""
    bits = np.zeros(len(numbers), np.uint32)
    low = np.fmin.reduce(numbers, initial=np.inf)
    high = np.fmax.reduce(numbers, initial=-np.inf)
    for bit, sentinel in enumerate(SENTINELS):
        if low <= sentinel <= high:
            matching = np.flatnonzero(numbers == sentinel)
            bits[matching] = 1 << bit
            numbers[matching] = nan
    return bits


def outliers(sentinels: Iterable[float], low: float, high: float, kind: str) -> list[float]:
    """The sentinels that lie far from the range of the other values, or are the only negative ones."""
    present = list(sentinels)
    outlying: list[float] = []
    if _RESET_CELSIUS in present:
        present.remove(_RESET_CELSIUS)
        if low <= high < _AMBIENT_CELSIUS_MAX and _MAY_BE_TEMPERATURE.search(kind):
            outlying.append(_RESET_CELSIUS)
        else:
            low, high = min(low, _RESET_CELSIUS), max(high, _RESET_CELSIUS)
    # The rows have no numbers other than sentinels.
    if low > high:
        return [sentinel for sentinel in present if sentinel <= _SURE_SENTINEL_MAX]
    for sentinel in present:
        distance = max(low - sentinel, sentinel - high)
        is_far = distance > max(high - low, abs(sentinel) / 2)
        is_only_negative = sentinel < 0 <= low
        if is_far or is_only_negative:
            outlying.append(sentinel)
    return outlying


def sentinels_in(table: NDArray[Any]) -> list[float]:
    """The numbers such as -999 that occur in some rows of a profile."""
    bits = int(np.bitwise_or.reduce(table["sentinels"]))
    return [sentinel for bit, sentinel in enumerate(SENTINELS) if bits >> bit & 1]


def shared_instants(instants: Hashes, contents: Hashes) -> tuple[int, Hashes]:
    """Find duplicate and conflicting readings.

    `instants` identifies the series and time of each reading, and `contents` its value. Returns the number of
    exact duplicates, and the conflicting instants. An instant with n different values is listed n - 1 times.
    """
    repeats = surplus(instants)
    if not len(repeats):
        return 0, repeats
    _, distinct = np.unique(hashed([instants, contents]), return_index=True)
    return len(instants) - len(distinct), surplus(instants[distinct])


def text_hashes(texts: Iterable[str]) -> Hashes:
    """Hashes that are the same in every process."""
    return np.array([xxh3_64_intdigest(text.encode(errors="surrogatepass")) for text in texts], np.uint64)


def hashed(columns: Iterable[Hashes]) -> Hashes:
    """Combine the bits of each row, with the finalizer of SplitMix64. One column stays as it is."""
    hashes, *others = columns
    for column in others:
        hashes = hashes + np.uint64(0x9E3779B97F4A7C15)
        for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1)):
            hashes ^= hashes >> np.uint64(shift)
            hashes *= np.uint64(factor)
        hashes += column
    return hashes


def surplus(hashes: Hashes) -> Hashes:
    """The repeated hashes. A hash that occurs n times is returned n - 1 times."""
    hashes = np.sort(hashes)
    return hashes[1:].compress(hashes[1:] == hashes[:-1])
