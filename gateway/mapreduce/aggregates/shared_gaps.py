"""Counts the gaps in a device's sequence numbers, which its kinds share and which may restart.

A restart shows only in the order of the numbers. A task cannot know what other tasks have between its own
readings, so the state keeps every number with its time.
"""

from __future__ import annotations

import zlib
from array import array
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.aggregate import Aggregate, Unsuitable, decode, encode
from gateway.mapreduce.aggregates.gaps import Gaps, is_ignored, sequence_number

_LATE_MAX = 4
"""A number may be this far behind because its message was late."""
_NEARBY_READINGS = 256
"""So many readings on each side of a small fall are searched for a number that recurs."""
_PIECE_READINGS = 1 << 16

_ByKind = dict[str, tuple["array[float]", "array[int]"]]
"""The times and the numbers of each kind, in any order."""


class SharedGaps(Aggregate[_ByKind, "tuple[str, float, int]", "dict[str, int]"]):
    """`Gaps` of (kind, time, number) triples, added up over the stretches between restarts.

    Different kinds with the same number do not count as repeats. `first` belongs to the first stretch, and
    `last` to the last one.
    """

    def __init__(self, gaps: Gaps) -> None:
        self._gaps = gaps

    def zero(self) -> _ByKind:
        return {}

    def add(self, state: _ByKind, value: tuple[str, float, int]) -> _ByKind:
        kind, time_s, number = value
        if not is_ignored(sequence_number(number), self._gaps.ignore):
            if kind not in state:
                state[kind] = array("d"), array("q")
            times_s, numbers = state[kind]
            times_s.append(time_s)
            numbers.append(number)
        return state

    def of_columns(
        self, kinds: Sequence[str], codes: NDArray[Any], times_s: NDArray[Any], numbers: NDArray[Any]
    ) -> _ByKind:
        """The state of many readings. `codes` has each one's index in `kinds`."""
        is_numbered = np.logical_not(is_ignored(numbers, self._gaps.ignore))
        state: _ByKind = {}
        for code in np.unique(codes[is_numbered]).tolist():
            rows = is_numbered & (codes == code)
            state = self.merge(state, {kinds[code]: _arrays(times_s[rows], numbers[rows])})
        return state

    def merge(self, a: _ByKind, b: _ByKind) -> _ByKind:
        for kind, (times_s, numbers) in b.items():
            own_times_s, own_numbers = a.setdefault(kind, (array("d"), array("q")))
            own_times_s.extend(times_s)
            own_numbers.extend(numbers)
        return a

    def finish(self, state: _ByKind) -> Any:
        if not state:
            return None
        times_s, numbers = map(np.concatenate, zip(*state.values(), strict=True))
        kinds = np.arange(len(state)).repeat([len(own_numbers) for _, own_numbers in state.values()])
        order = np.lexsort((numbers, times_s))
        numbers, kinds = numbers[order], kinds[order]
        edges = [0, *_restarts(numbers, kinds), len(numbers)]
        stretches = [_counts(numbers[start:end], kinds[start:end]) for start, end in pairwise(edges)]
        totals = {name: sum(counts[name] for counts in stretches) for name in ("seen", "missing", "repeated")}
        return {"first": stretches[0]["first"], "last": stretches[-1]["last"], **totals}

    def pack(self, state: _ByKind) -> bytes:
        return encode({kind: _compressed(*state[kind]) for kind in sorted(state)})

    def pieces(self, state: _ByKind) -> Iterator[bytes]:
        """Yield packed states of a limited size that merge to this one."""
        if not state:
            yield self.pack(state)
        for kind, (times_s, numbers) in sorted(state.items()):
            for start in range(0, len(numbers), _PIECE_READINGS):
                piece = slice(start, start + _PIECE_READINGS)
                yield self.pack({kind: (times_s[piece], numbers[piece])})

    def unpack(self, data: bytes) -> _ByKind:
        try:
            return {kind: _decompressed(packed) for kind, packed in decode(data, dict[str, bytes]).items()}
        except (zlib.error, ValueError):
            raise Unsuitable(f"{data[:20]!r} is not a valid packed Gaps") from None

    def __repr__(self) -> str:
        return repr(self._gaps)


def has_restarted(counts: dict[str, int]) -> bool:
    """Whether a result has several stretches. One alone has just the numbers from `first` to `last`."""
    return counts["seen"] + counts["missing"] != counts["last"] - counts["first"] + 1


def _restarts(numbers: NDArray[np.int64], kinds: NDArray[Any]) -> Iterator[int]:
    """Yield the indexes at which a counter has wrapped or was reset: it falls to less than half, or to 1.

    Low numbers are late messages instead, if the counter then jumps back to where it was, or if the fall is
    small and no kind has a number twice.

    >>> [list(_restarts(np.array(numbers), np.zeros(4))) for numbers in ([2, 3, 1, 2], [2, 3, 1, 4])]
    [[2], []]
    """
    low_below = np.minimum(np.maximum(numbers - numbers // 2, 2), numbers)
    falls = 1 + np.flatnonzero(numbers[1:] < low_below[:-1])
    restart = 0
    for start, end in pairwise([*falls.tolist(), len(numbers)]):
        count = numbers.item(start - 1)
        is_high = numbers[start:end] >= low_below[start - 1]
        if is_high.any():
            back = start + int(is_high.argmax())
            jump = numbers.item(back) - numbers.item(back - 1)
            if jump > 1 and abs(numbers.item(back) - count) <= jump / 2:
                continue
        if count - numbers.item(start) <= _LATE_MAX:
            before = slice(max(restart, start - _NEARBY_READINGS), start)
            after = slice(start, min(end, start + _NEARBY_READINGS))
            seen = set(zip(kinds[before], numbers[before], strict=True))
            if seen.isdisjoint(zip(kinds[after], numbers[after], strict=True)):
                continue
        restart = start
        yield start


def _counts(numbers: NDArray[np.int64], kinds: NDArray[Any]) -> dict[str, int]:
    """The result for one stretch. A number occurs as often as in the kind that has it most often."""
    order = np.lexsort((kinds, numbers))
    numbers, kinds = numbers[order], kinds[order]
    is_new_number = np.append(True, numbers[1:] != numbers[:-1])
    pair_starts = np.flatnonzero(is_new_number | np.append(True, kinds[1:] != kinds[:-1]))
    pair_counts = np.diff(pair_starts, append=len(numbers))
    occurrences = np.maximum.reduceat(pair_counts, np.flatnonzero(is_new_number[pair_starts]))
    first, last, seen = numbers.item(0), numbers.item(-1), len(occurrences)
    missing = last - first + 1 - seen
    return {
        "first": first,
        "last": last,
        "seen": seen,
        "missing": missing,
        "repeated": int(occurrences.sum()) - seen,
    }


def _arrays(times_s: NDArray[Any], numbers: NDArray[Any]) -> tuple[array[float], array[int]]:
    return array("d", times_s.astype(np.float64).tobytes()), array("q", numbers.astype(np.int64).tobytes())


def _compressed(times_s: array[float], numbers: array[int]) -> bytes:
    """Sort the readings and compress their differences, which are mostly equal."""
    time_bits = (np.asarray(times_s) + 0.0).view(np.int64)  # adding 0.0 turns -0.0 into 0.0
    columns = np.array([time_bits, numbers])
    columns = columns.take(np.lexsort(columns[::-1]), axis=1)
    return zlib.compress(np.diff(columns, prepend=0).astype("<i8").tobytes(), level=1)


def _decompressed(data: bytes) -> tuple[array[float], array[int]]:
    time_bits, numbers = np.frombuffer(zlib.decompress(data), "<i8").reshape(2, -1).cumsum(axis=1)
    return _arrays(time_bits.view(np.float64), numbers)
