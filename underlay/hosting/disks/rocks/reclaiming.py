"""Frees the space of deleted data on a disk that may be nearly full.

A compaction writes its output before it deletes its input. If it ran out of space, so would the journals on
that disk, and their processes would end. RocksDB compacts in steps and frees the input of each. The space
needed is therefore the smallest of three sizes: the tables, the largest step, and the undeleted data.

The hosts of a service on one machine share a disk, and delete the same data at the same time. The reserve is
enough for one of them, so they take turns.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from math import inf
from pathlib import Path

from underlay.hosting.disks.rocks.gaps import Range
from underlay.hosting.disks.rocks.reserve import HELD_BYTES_MAX, ReserveFile
from underlay.hosting.disks.rocks.tables import Tables
from underlay.kernel.system import folder_lock

SHORT_BYTES = (64 << 20) + HELD_BYTES_MAX
"""A disk with less room is nearly full.

A gateway on the same disk needs 64 MiB of free space, also during a compaction. The room includes the reserve
file, which is not free to the gateway.
"""
STEP_BYTES = 640 << 20
"""The usual input size of the largest compaction step, plus 25 %."""
_PLENTY_BYTES = 16 * STEP_BYTES
"""With this much free space, no host waits for another."""
WORTHWHILE_BYTES = 4 << 20
WORTHWHILE_RATIO = 0.02
"""Compact when the deleted data reaches this size or this ratio.

A compaction uses the reserved space, and so pauses writes.
"""


class Deletions:
    """Measures the data deleted since the last compaction. Counting stops at `WORTHWHILE_BYTES`."""

    def __init__(self) -> None:
        self.size_bytes = inf
        """Infinite if unknown."""

    def measure(self, tables: Tables, ranges: Sequence[Range], keys: Sequence[bytes]) -> None:
        """Count what is about to be deleted."""
        for key in keys:
            if self.size_bytes >= WORTHWHILE_BYTES:
                return
            self.size_bytes += len(key) + len(tables.get(key) or b"")
        for start, end in ranges:
            cursor = tables.cursor(end, fill_cache=False)
            for key, value in cursor.scan(start, end, prefix_bytes=0):
                if self.size_bytes >= WORTHWHILE_BYTES:
                    return
                self.size_bytes += len(key) + len(value)

    def are_worth_compacting(self, stored_bytes: int) -> bool:
        return self.size_bytes >= min(WORTHWHILE_BYTES, WORTHWHILE_RATIO * stored_bytes)


def compact_if_it_fits(
    tables: Tables, hosts_folder: Path, free_bytes: Callable[[], float], reserve: ReserveFile
) -> bool:
    """Compact the tables if there is enough free space, and return whether they were compacted.

    Unless space is plentiful, also return False while another host in `hosts_folder` is compacting.
    """
    with ExitStack() as turn:
        try:
            turn.enter_context(folder_lock(hosts_folder))
        except BlockingIOError:
            if free_bytes() < _PLENTY_BYTES:
                return False
        except OSError:
            pass  # A folder that cannot be locked must not prevent all compactions.
        available_bytes = free_bytes() + reserve.size_bytes
        needed_bytes_max = min(tables.size_bytes, STEP_BYTES)
        fits = available_bytes > needed_bytes_max or tables.holds_less_than(available_bytes)
        if fits:
            if free_bytes() <= needed_bytes_max + SHORT_BYTES:
                reserve.release()
            _compact(tables, free_bytes)
        return fits


def _compact(tables: Tables, free_bytes: Callable[[], float]) -> None:
    """Compact the tables. Raises OSError if only a restart can make that possible.

    After one compaction has run out of space, RocksDB refuses all whose input exceeds the free space, however
    small their output, until it is opened again. The first failure raises nothing, so restarts do not loop.
    """
    earlier_failures = tables.failures
    tables.compact()
    if 0 < earlier_failures < tables.failures and free_bytes() < tables.size_bytes:
        tables.flush()  # Raises `Damaged` if that was the cause.
        raise OSError(errno.ENOSPC, "RocksDB refuses to compact until it is opened again")
