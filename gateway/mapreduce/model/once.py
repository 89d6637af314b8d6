"""Counts the copies of a reading once, as `input.same_instant=once` asks.

Copies may lie in different splits, so each reading is shuffled on its own: a hash of the reading, then its
aggregate states. A reducer gets a key's values sorted, and so finds the copies next to each other.

That is slow, and exports often overlap only at their ends. If a first run has found the minutes that have
copies, the readings of all other minutes are aggregated as usual.
"""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from itertools import groupby, islice
from typing import Any

import numpy as np
from xxhash import xxh3_128_digest

from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import PAIR_BYTES, Collector, Grouping
from gateway.mapreduce.model.sorted_runs import Pair

_HASH_BYTES = 16
_UNIQUE = bytes(_HASH_BYTES)
"""Replaces the hash before the states of readings that have no copies."""
_MINUTES = 65_521
"""Minutes are counted modulo this prime, so that any set of them fits in a job's parameter."""


def minute_of(times_s: Any) -> Any:
    """The index of a time's minute, also for arrays."""
    with np.errstate(invalid="ignore"):
        return np.multiply(times_s, 1 / 60).astype(np.int64) % _MINUTES


def pack_minutes(minutes: Iterable[int]) -> str:
    return b64encode(
        zlib.compress(np.packbits(np.isin(np.arange(_MINUTES), list(minutes))).tobytes())
    ).decode()


def as_unique(pairs: Iterable[Pair]) -> Iterator[Pair]:
    """Convert a grouping's pairs for `Once`."""
    return ((key, _UNIQUE + states) for key, states in pairs)


class Once:
    """The operator that aggregates distinct readings: by device, kind, time and values."""

    combines = False

    def __init__(self, grouping: Grouping, packed_minutes: str = "") -> None:
        self._grouping = grouping
        self._has_copies = np.ones(_MINUTES, bool)
        if packed_minutes:
            bits = np.frombuffer(zlib.decompress(b64decode(packed_minutes)), np.uint8)
            self._has_copies = np.unpackbits(bits, count=_MINUTES).astype(bool)

    def may_repeat(self, times_s: Any) -> Any:
        """Whether the readings at these times must go through the collector."""
        return self._has_copies[minute_of(times_s)]

    def collector(self) -> Collector:
        return _Readings(self._grouping)

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        for digest, alike in groupby(values, lambda value: value[:_HASH_BYTES]):
            yield from islice(alike, None if digest == _UNIQUE else 1)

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
