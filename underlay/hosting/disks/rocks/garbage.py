"""Decides when a quiet database is worth compacting.

RocksDB compacts only while it is written to, and it takes a deletion for a few bytes, whatever it frees. So
a store that falls quiet would keep its deleted data for ever. A compaction rewrites all tables, and therefore
waits until a good part of them may be garbage.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from random import Random

QUIET_S = 60.0
QUIET_BYTES = 1 << 20
"""A database is quiet if it took less than this in `QUIET_S`."""
GARBAGE_BYTES_MIN = 8 << 20
GARBAGE_RATIO_MIN = 0.25
"""Less garbage than either of these stays. The ratio bounds how often live data is rewritten."""
SAMPLED_DELETIONS = 64
"""One in this many deleted values is read, to learn its size."""


class Garbage:
    """Estimates the bytes that a compaction would free. `read` looks up a key."""

    def __init__(self, read: Callable[[bytes], bytes | None], now_s: float) -> None:
        self._read = read
        self._size_bytes = inf  # What was deleted before this start is unknown.
        self._recent_bytes, self._since_s = 0, now_s
        self._rng = Random(0)
        self._until_sample = 0

    def written(self, size_bytes: int) -> None:
        """Count a commit. All of it may be overwritten, or replace as much."""
        self._size_bytes += size_bytes
        self._recent_bytes += size_bytes

    def deleting(self, prefix: bytes, keys: Sequence[bytes], *, ranges: bool) -> None:
        """Count keys that are about to be deleted. A range may hold anything."""
        if ranges:
            self._size_bytes = inf
        while self._until_sample < len(keys):
            value = self._read(prefix + keys[self._until_sample])
            self._size_bytes += SAMPLED_DELETIONS * len(value or b"")
            # A fixed stride could always hit the same kind of record.
            self._until_sample += self._rng.randrange(1, 2 * SAMPLED_DELETIONS)
        self._until_sample -= len(keys)

    def due(self, now_s: float, stored_bytes: int) -> bool:
        """Whether a quiet interval has just ended, with enough garbage among `stored_bytes`."""
        if now_s < self._since_s + QUIET_S:
            return False
        quiet = self._recent_bytes < QUIET_BYTES
        self._recent_bytes, self._since_s = 0, now_s
        enough_bytes = max(GARBAGE_BYTES_MIN, GARBAGE_RATIO_MIN * stored_bytes)
        return quiet and min(self._size_bytes, stored_bytes) >= enough_bytes

    def collected(self) -> None:
        """Note that a compaction of everything has begun."""
        self._size_bytes = 0
