"""Holds part of a store's reserve in a file, so that other programs cannot take it.

Freeing the space of deleted data takes a flush and a compaction, which both write before they delete. The
supervisor's ballast cannot provide for that: it is released as soon as the disk is full, and whatever filled
the disk then takes it too. This file is released only for a flush or a compaction that needs it.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from underlay.kernel.system import allocate

FILE_NAME = "reserve"
HELD_BYTES_MAX = 32 << 20
"""Enough to flush a whole segment of the journal."""
STEP_BYTES = 8 << 20
"""The file follows the size of the data in these steps, so a smaller store has none."""


class ReserveFile:
    """The file in a store's folder. It has no content, so losing it does no harm."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / FILE_NAME
        self.size_bytes = 0
        with suppress(OSError):
            status = self._path.stat()
            self.size_bytes = min(status.st_size, status.st_blocks * 512)

    def adjust(self, stored_bytes: int, room_bytes: float) -> None:
        """Follow the size of the data, unless that would take space that other hosts on the disk need."""
        wanted_bytes = min(HELD_BYTES_MAX, stored_bytes // STEP_BYTES * STEP_BYTES)
        if wanted_bytes == self.size_bytes or room_bytes <= wanted_bytes:
            return
        try:
            with self._path.open("ab") as file:
                if wanted_bytes > self.size_bytes:
                    allocate(file.fileno(), 0, wanted_bytes)
                file.truncate(wanted_bytes)
            self.size_bytes = wanted_bytes
        except OSError:
            self.release()

    def release(self) -> None:
        """Give the space to the file system. Another thread may call this, but not during `adjust`."""
        self.size_bytes = 0
        with suppress(OSError):
            self._path.unlink()
