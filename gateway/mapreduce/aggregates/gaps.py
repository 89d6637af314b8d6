"""Counts missing and repeated sequence numbers."""

from __future__ import annotations

from typing import Any

from gateway.mapreduce.aggregates.aggregate import Aggregate, Unsuitable, add_counts, decode, encode
from gateway.validation import UNNUMBERED, UNNUMBERED_MIN


class Gaps(Aggregate["dict[int, int]", int, "dict[str, int]"]):
    """The first and last sequence number, and the counts of seen, missing and repeated numbers.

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
        if type(value) is not int or not -(1 << 63) <= value < 1 << 63:
            raise Unsuitable(f"{value!r} is not a sequence number (a 64-bit integer)")
        marked = self.ignore == UNNUMBERED and UNNUMBERED_MIN <= value < UNNUMBERED
        if value != self.ignore and not marked:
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
        runs: list[list[int]] = []
        for value in sorted(state):
            if runs and runs[-1][1] == value - 1 and runs[-1][2] == state[value]:
                runs[-1][1] = value
            else:
                runs.append([value, value, state[value]])
        return encode(runs)

    def unpack(self, data: bytes) -> dict[int, int]:
        runs: list[tuple[int, int, int]] = decode(data, list[tuple[int, int, int]])
        state: dict[int, int] = {}
        for first, last, count in runs:
            if not 0 <= last - first <= 1 << 24 or count < 1 or first in state:
                raise Unsuitable(f"{data[:20]!r} is not a valid packed Gaps")
            state.update(dict.fromkeys(range(first, last + 1), count))
        return state
