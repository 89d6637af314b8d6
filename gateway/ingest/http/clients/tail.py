"""Follows a file like `tail -F`. After a rotation, the rest of the old file is read first."""

from __future__ import annotations

import os
from pathlib import Path
from typing import BinaryIO

READ_BYTES_MAX = 4 << 20
"""If more than this is unread, the older lines are skipped."""


class Tail:
    """Follows `path`, which need not exist yet."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: BinaryIO | None = None

    def lines(self) -> list[bytes]:
        """Return the lines completed since the last call. The file stays open."""
        new_lines = self._read()
        if self._was_rotated():
            new_lines += self._read()  # lines written just before the rotation
            self.close()
            self._file = self._path.open("rb")
            new_lines += self._read()
        return new_lines

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _was_rotated(self) -> bool:
        """Whether the path names a different file than the open one."""
        try:
            at_path = self._path.stat()
        except OSError:
            return False  # not created yet, or being rotated
        return self._file is None or not os.path.samestat(at_path, os.fstat(self._file.fileno()))

    def _read(self) -> list[bytes]:
        if self._file is None:
            return []
        start = self._file.tell()
        size = os.fstat(self._file.fileno()).st_size
        if size - start > READ_BYTES_MAX:
            start = self._file.seek(size - READ_BYTES_MAX)
            start += len(self._file.readline())  # skip the partial line
        data = self._file.read(READ_BYTES_MAX)
        # Leave an unfinished last line for the next call.
        complete_bytes = data.rfind(b"\n") + 1
        self._file.seek(start + complete_bytes)
        return data[:complete_bytes].splitlines()
