"""Reads and rotates the log files of processes.

External programs keep their log open, so rotation copies and truncates it. Output in between is lost.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from underlay.hosting.trace_file import rotated_path
from underlay.kernel.dilation import monotonic
from underlay.kernel.reactor import Reactor

INTERVAL_S = 1.0
FIRST_LINES = 5
LAST_LINES = 10
_LINE_CHARACTERS_MAX = 1000
_TAIL_BYTES = 8192


def rotate_logs(folder: Path, bytes_max: int, reactor: Reactor) -> None:
    """Trim every log in `folder`, now and every `INTERVAL_S`."""
    for log in folder.glob("*.log"):
        trim(log, bytes_max)
    reactor.at(monotonic() + INTERVAL_S, lambda: rotate_logs(folder, bytes_max, reactor))


def trim(log: Path, bytes_max: int) -> None:
    """If the log exceeds `bytes_max`, copy its tail to `<name>.1` and truncate it."""
    size_bytes = log.stat().st_size
    if size_bytes > bytes_max:
        with suppress(OSError):  # Truncate even if the disk is too full for the copy.
            rotated_path(log).write_bytes(_end_of(log, bytes_max))
        os.truncate(log, 0)


def files_of(log: Path) -> list[Path]:
    """Return the rotated and the current file, if they exist, oldest first."""
    return [path for path in (rotated_path(log), log) if path.exists()]


def last_lines(log: Path, clean: Callable[[bytes], bytes] = bytes) -> tuple[str, ...]:
    """Return the last lines of a log, for error messages. `clean` edits them first."""
    try:
        end = b"".join(_end_of(path, _TAIL_BYTES) for path in files_of(log))
    except OSError:
        return ()
    return tuple(clean(end).decode(errors="replace").splitlines()[-LAST_LINES:])


def first_and_last_lines(
    log: Path, offset: int = 0, clean: Callable[[bytes], bytes] = bytes
) -> tuple[str, ...]:
    """Return the output after `offset`, with `...` in place of its middle if it is long.

    A program that rejects its arguments prints the reason first, and then a long usage text.
    """
    try:
        with log.open("rb") as file:
            size_bytes = file.seek(0, os.SEEK_END)
            if size_bytes < offset:  # Rotation has removed the beginning.
                return last_lines(log, clean)
            file.seek(offset)
            beginning = file.read(2 * _TAIL_BYTES)
    except OSError:
        return ()
    lines = clean(beginning).decode(errors="replace").splitlines()
    partly_read = offset + len(beginning) < size_bytes
    if partly_read or len(lines) > FIRST_LINES + LAST_LINES:
        lines = [*lines[:FIRST_LINES], "...", *last_lines(log, clean)]
    return tuple(line[:_LINE_CHARACTERS_MAX] for line in lines)


def _end_of(path: Path, bytes_max: int) -> bytes:
    with path.open("rb") as file:
        size_bytes = file.seek(0, os.SEEK_END)
        file.seek(max(0, size_bytes - bytes_max))
        return file.read(bytes_max)
