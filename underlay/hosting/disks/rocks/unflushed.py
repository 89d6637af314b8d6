"""Counts the bytes of the journal that the next flush will not write to a table.

A flush writes only the latest value of each key. So after a deletion, it may need much less space than the
journal takes. A full disk depends on that: without a flush, neither the journal nor the tables can shrink.

The count must never be too high, because a flush that runs out of space ends the process.
"""

from __future__ import annotations

from underlay.store import Batch

TRACKED_BYTES_MIN = 1024
"""Smaller values are not counted. That limits the memory to one entry for each KiB of the journal."""


class UnflushedValues:
    """The large values that were written since the last checkpoint began."""

    def __init__(self) -> None:
        self.obsolete_bytes = 0
        """The size of those that were deleted or overwritten."""
        self._sizes: dict[bytes, dict[bytes, int]] = {}

    def record(self, prefix: bytes, batch: Batch) -> None:
        sizes = self._sizes.setdefault(prefix, {})
        for key in sizes.keys() & batch.keys():  # set order: a sum of integers
            self.obsolete_bytes += sizes.pop(key)
        for key, value in batch.items():
            if value is not None and len(value) >= TRACKED_BYTES_MIN:
                sizes[key] = len(value)
