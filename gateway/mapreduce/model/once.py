"""Counts the copies of a reading once, as `input.same_instant=once` asks.

Copies may lie in different splits, so each reading is shuffled on its own: a hash of the reading, then its
aggregate states. A reducer gets a key's values sorted, and so finds the copies next to each other.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any

from xxhash import xxh3_128_digest

from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import PAIR_BYTES, Collector, Grouping
from gateway.mapreduce.model.sorted_runs import Pair

_HASH_BYTES = 16


class Once:
    """The operator that aggregates distinct readings: by device, kind, time and values."""

    combines = False

    def __init__(self, grouping: Grouping) -> None:
        self._grouping = grouping

    def collector(self) -> Collector:
        return _Readings(self._grouping)

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        return (next(copies) for _, copies in groupby(values, lambda value: value[:_HASH_BYTES]))

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        states = (value[_HASH_BYTES:] for value in self.combine(key, values))
        return self._grouping.finish(key, states, watermark_s)


class _Readings:
    def __init__(self, grouping: Grouping) -> None:
        self._grouping = grouping
        self._pairs: list[Pair] = []
        self.size_bytes = 0

    def take(self, record: Any) -> None:
        single = self._grouping.collector()
        single.take(record)
        if not (pairs := list(single.drain())):
            return
        with Counters():  # the job's own counters must not count these calls
            values = [operand(record) for operand in self._grouping.operands]
        number = record.sequence if record.payload else None  # a gateway's export identifies its readings
        reading = _normalized([record.device, record.kind, record.t_event, number, record.value, values])
        digest = xxh3_128_digest(repr(reading).encode())
        for key, states in pairs:
            self._pairs.append((key, digest + states))
            self.size_bytes += PAIR_BYTES + len(key) + _HASH_BYTES + len(states)

    def drain(self) -> Iterator[Pair]:
        pairs, self._pairs, self.size_bytes = self._pairs, [], 0
        return iter(sorted(pairs))


def _normalized(value: object) -> object:
    """One export may write 20 where another writes 20.0."""
    if isinstance(value, list | tuple):
        return list(map(_normalized, value))
    return int(value) if isinstance(value, float) and value.is_integer() else value
