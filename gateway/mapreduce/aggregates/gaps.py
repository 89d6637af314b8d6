"""Counts missing and repeated sequence numbers."""

from __future__ import annotations

from typing import Any

from gateway.mapreduce.aggregates.aggregate import Aggregate, Unsuitable, add_counts, decode, encode
from gateway.observations.validation import UNNUMBERED, UNNUMBERED_MIN

_RUN_SPAN_MAX = 1 << 24
"""The largest difference between the first and the last number of a packed run."""


class Gaps(Aggregate["dict[int, int]", int, "dict[str, int]"]):
    """The first and last sequence number, and the counts of seen, missing and repeated numbers.

    A job that applies it to `"sequence"` counts separately before and after a restart of the numbers.
    The state holds a count per number. It is packed with run-length encoding, three integers per run.

    Args:
        ignore: a number that stands for "not numbered". `UNNUMBERED` includes the marks of all gateways.
    """

    ignore: int | None = None

    def __init__(self, ignore: int | None = None) -> None:
        if ignore is not None:
            self.ignore = ignore

    def zero(self) -> dict[int, int]:
        return {}

    def add(self, state: dict[int, int], value: int) -> dict[int, int]:
        if not is_ignored(sequence_number(value), self.ignore):
            state[value] = state.get(value, 0) + 1
        return state

    def merge(self, a: dict[int, int], b: dict[int, int]) -> dict[int, int]:
        return add_counts(a, b)

    def finish(self, state: dict[int, int]) -> Any:
        if not state:
            return None
        first, last = min(state), max(state)
        return {
            "first": first,
            "last": last,
            "seen": len(state),
            "missing": last - first + 1 - len(state),
            "repeated": sum(state.values()) - len(state),
        }

    def pack(self, state: dict[int, int]) -> bytes:
        # A run is `[first, last, count]`: consecutive numbers that were each seen `count` times.
        runs: list[list[int]] = []
        for value in sorted(state):
            if runs:
                first, last, count = runs[-1]
                continues_run = value == last + 1 and state[value] == count
                if continues_run and value - first <= _RUN_SPAN_MAX:
                    runs[-1][1] = value  # extend the run in place
                    continue
            runs.append([value, value, state[value]])
        return encode(runs)

    def unpack(self, data: bytes) -> dict[int, int]:
        runs: list[tuple[int, int, int]] = decode(data, list[tuple[int, int, int]])
        state: dict[int, int] = {}
        for first, last, count in runs:
            is_valid_run = 0 <= last - first <= _RUN_SPAN_MAX and count >= 1
            if not is_valid_run or first in state:
                raise Unsuitable(f"{data[:20]!r} is not a valid packed Gaps")
            state.update(dict.fromkeys(range(first, last + 1), count))
        return state


def sequence_number(value: object) -> int:
    """Return the value, or raise Unsuitable."""
    if type(value) is not int or not -(1 << 63) <= value < 1 << 63:
        raise Unsuitable(f"{value!r} is not a sequence number (a 64-bit integer)")
    return value


def is_ignored(number: Any, ignore: int | None) -> Any:
    """Whether a number, or each one of an array, stands for "not numbered"."""
    if ignore == UNNUMBERED:
        return (number >= UNNUMBERED_MIN) & (number <= UNNUMBERED)
    return number == ignore
