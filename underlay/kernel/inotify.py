"""Reports writes to files (inotify(7)). Python has no interface for that."""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Iterator
from pathlib import Path

_IN_MODIFY, _IN_OPEN, _IN_Q_OVERFLOW, _IN_IGNORED = 0x2, 0x20, 0x4000, 0x8000
_EVENT = struct.Struct("@iIII")  # watch, mask, cookie, length of the name that follows


class WriteWatch:
    """Watches a folder for writes.

    Raises OSError if the folder is missing, or the user has too many watches.
    """

    def __init__(self, folder: Path) -> None:
        self._stopped = False
        self._fd = _checked(_libc.inotify_init1(os.O_CLOEXEC))
        try:
            self._watch = _checked(_libc.inotify_add_watch(self._fd, bytes(folder), _IN_MODIFY))
        except OSError:
            self.close()
            raise

    def __iter__(self) -> Iterator[str]:
        """Wait for writes and yield the files' names, until `stop` or the folder's deletion.

        Consecutive writes to one file may be reported once, and a full queue drops events.
        """
        while True:
            for _, mask, name in _read_events(self._fd):
                # IN_IGNORED reports the end of the watch, but a full queue may have dropped that event.
                if mask & _IN_IGNORED or (mask & _IN_Q_OVERFLOW and self._stopped):
                    return
                if mask & _IN_MODIFY:
                    yield name

    def stop(self) -> None:
        """End the iteration after the writes so far. Another thread may call this."""
        self._stopped = True
        _libc.inotify_rm_watch(self._fd, self._watch)

    def close(self) -> None:
        os.close(self._fd)


class Rewrites:
    """Reports files that are opened, truncated and then written successfully, as `sysctl -w` does."""

    def __init__(self) -> None:
        self.fd = _checked(_libc.inotify_init1(os.O_CLOEXEC))
        self._changes: dict[int, int] = {}
        """By watch, the changes since the file was last opened. The first is the truncation."""

    def watch(self, file: Path) -> int:
        # The events of the folder come between those of the file, so that the kernel does not merge them.
        _checked(_libc.inotify_add_watch(self.fd, bytes(file.parent), _IN_MODIFY))
        watch = _checked(_libc.inotify_add_watch(self.fd, bytes(file), _IN_OPEN | _IN_MODIFY))
        self._changes[watch] = 0
        return watch

    def read(self) -> Iterator[int]:
        """Yield the watches of rewritten files. Call this when `fd` is readable."""
        for watch, mask, _ in _read_events(self.fd):
            if watch in self._changes:
                self._changes[watch] = self._changes[watch] + 1 if mask & _IN_MODIFY else 0
                if self._changes[watch] == 2:
                    yield watch


def _read_events(fd: int) -> Iterator[tuple[int, int, str]]:
    """Wait for events, and yield the watch, mask and file name of each."""
    events = os.read(fd, 4096)
    offset = 0
    while offset < len(events):
        watch, mask, _, name_length = _EVENT.unpack_from(events, offset)
        name_start = offset + _EVENT.size
        offset = name_start + name_length
        yield watch, mask, os.fsdecode(events[name_start:offset].rstrip(b"\0"))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), f"inotify: {os.strerror(ctypes.get_errno())}")
    return result


_libc = ctypes.CDLL(None, use_errno=True)
