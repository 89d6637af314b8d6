"""Reads the trace files of a run's processes while they grow, for the plan's watcher."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from time import process_time

import msgspec

from underlay.faults.watching import Readers, WatchedRun
from underlay.kernel.dilation import factor
from underlay.tracing.trace import Record

POLL_S = 0.004
_CPU_RATIO_MAX = 0.1
"""With many devices, polls become rarer so that they take at most this share of a core."""


def pause_after(cpu_s: float) -> float:
    """The time until the next poll, after one that took `cpu_s`."""
    return max(POLL_S, cpu_s / _CPU_RATIO_MAX / factor())


class TraceFollower:
    """Passes each new record of the wanted events to its readers, once and in order of time."""

    def __init__(self, folder: Path, readers: Readers) -> None:
        self._folder = folder
        self._readers = readers
        patterns = [f'"event":"{re.escape(event)}"' for event in readers]
        self._wanted = re.compile("|".join(patterns).encode())
        self._offsets: dict[tuple[str, int], int] = {}
        """How far each file has been read, by its name and inode."""
        self._postponed: list[Record] = []

    def follow(self, run: WatchedRun) -> None:
        """Poll now, and until the run ends."""
        began_s = process_time()
        self.poll(run.now())
        run.at(run.now() + pause_after(process_time() - began_s), lambda: self.follow(run))

    def poll(self, now_s: float) -> None:
        """Pass the new records up to `now_s` to their readers.

        Later records wait for the next poll, because their causes may have been appended to a file that this
        poll had already read.
        """
        records = self._postponed
        for name in os.listdir(self._folder):
            with suppress(FileNotFoundError):  # It is being rotated.
                wanted_lines = filter(self._wanted.search, self._new_lines(name))
                records += map(msgspec.json.decode, wanted_lines)
        self._postponed = []
        for record in sorted(records, key=lambda record: record["t"]):
            if record["t"] > now_s:
                self._postponed.append(record)
                continue
            for read in self._readers.get(record["event"], ()):
                read(record)

    def _new_lines(self, name: str) -> list[bytes]:
        fd = os.open(f"{self._folder}/{name}", os.O_RDONLY)
        try:
            status = os.fstat(fd)
            key = (name, status.st_ino)
            # Rotation adds `.1` to a file's name and keeps its inode. Continue at the same offset.
            before_rotation = (name.removesuffix(".1"), status.st_ino)
            if key != before_rotation and before_rotation in self._offsets:
                self._offsets[key] = self._offsets.pop(before_rotation)
            offset = self._offsets.get(key, 0)
            if status.st_size > offset:
                data = os.pread(fd, status.st_size - offset, offset)
            else:
                data = b""
        finally:
            os.close(fd)
        *lines, unfinished = data.split(b"\n")
        self._offsets[key] = offset + len(data) - len(unfinished)
        return lines
