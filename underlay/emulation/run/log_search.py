"""Looks for a text in a program's log while the log grows."""

from __future__ import annotations

import os
from pathlib import Path

from underlay.emulation.run.timed_logs import LINE_BYTES_MAX, without_stamps

_READ_BYTES = 4 * LINE_BYTES_MAX


class LogSearch:
    """Searches the output from `offset` on, where a line begins. The times of a `timed` log are skipped."""

    def __init__(self, log: Path, text: str, offset: int, *, timed: bool) -> None:
        self._log = log
        self._text = text.encode()
        self._timed = timed
        self._offset = offset
        self._searched_bytes = 0
        """How much of the output after `_offset` has been searched."""
        self._tail = b""
        """The end of the searched output, which may be the first part of the text."""

    def finds_more(self) -> bool:
        """Whether the text has appeared since the last call. Each call reads a limited amount."""
        output = self._tail + self._new_output()
        self._tail = output[max(0, len(output) - len(self._text) + 1) :]
        return self._text in output

    def _new_output(self) -> bytes:
        try:
            with self._log.open("rb") as log:
                was_rotated = log.seek(0, os.SEEK_END) < self._offset
                if was_rotated:
                    self._offset = 0
                log.seek(self._offset)
                data = log.read(_READ_BYTES)
        except FileNotFoundError:  # The program has not started yet.
            return b""
        if not self._timed:
            self._offset += len(data)
            return data
        # An unfinished line is read again, because it will be overwritten.
        finished_bytes = data.rfind(b"\n") + 1
        output = without_stamps(data)[self._searched_bytes :]
        self._offset += finished_bytes
        self._searched_bytes = len(without_stamps(data[finished_bytes:]))
        return output
