"""An append-only JSON Lines file with rotation and deduplication across restarts.

Rotation atomically renames `alarms.jsonl` to `alarms.000001.jsonl` between two writes. A rotated file never
changes. A batch repeated after a crash can only be in the newest lines, which are read at startup.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable, Iterator
from hashlib import blake2b
from itertools import islice
from mmap import ACCESS_READ, mmap
from pathlib import Path

import msgspec

from edge.observation import Observation
from gateway.observations.readings import document
from underlay.support.bounded import BoundedMap
from underlay.support.files import create_folder, sync_path

TAIL_BYTES = 160 << 20
"""Bytes read at startup: more than can be in flight, which is 32 payloads of 3 MB in base64."""
TAIL_LINES = 40_000
"""Ends the reading earlier if the lines are short."""
REMEMBERED_MAX = 100_000
_fields = msgspec.json.Decoder(dict[str, msgspec.Raw])


class LinesFile:
    """Rotates before the file exceeds `rotate_bytes`, or at the first write once it is `rotate_s` old.

    The age counts from the file's first line or from a restart. None disables a limit.
    """

    def __init__(
        self,
        path: Path,
        rotate_bytes: int | None = None,
        rotate_s: float | None = None,
        now: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self._path = path
        self._rotate_bytes = rotate_bytes
        self._rotate_s = rotate_s
        self._now = now
        self._since_s = now()
        self._recent = BoundedMap[bytes, None](REMEMBERED_MAX)
        create_folder(path.parent)
        self._rotated = _rotated_files(path)
        self._ensure_exists()
        _cut_to_whole_lines(path)
        # A killed process may not have synced its last lines. Sync them now, because a retry of those lines
        # is acknowledged without another write.
        sync_path(path)
        sync_path(path.parent)
        self._recover()

    def write(self, observations: list[Observation], **more: str) -> None:
        """Append new observations and sync. After an OSError, nothing has been appended."""
        # Skip lines that were written recently. The dict also merges duplicates within this batch.
        new_lines: dict[bytes, bytes] = {}
        for observation in observations:
            line = msgspec.json.encode(document(observation) | more) + b"\n"
            fingerprint = _fingerprint(line)
            if fingerprint not in self._recent:
                new_lines[fingerprint] = line
        if not new_lines:
            return
        data = b"".join(new_lines.values())
        self._rotate_for(len(data))
        self._append(data)
        for fingerprint in new_lines:
            self._recent.put(fingerprint, None)

    def _append(self, data: bytes) -> None:
        self._ensure_exists()
        with self._path.open("r+b", buffering=0) as file:  # a buffer would be flushed after the truncation
            end = file.seek(0, os.SEEK_END)
            if not end:
                self._since_s = self._now()
            try:
                if file.write(data) != len(data):
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                os.fsync(file.fileno())
            except OSError:
                os.ftruncate(file.fileno(), end)
                raise

    def _ensure_exists(self) -> None:
        if not self._path.exists():
            self._path.touch()
            sync_path(self._path.parent)

    def _rotate_for(self, more_bytes: int) -> None:
        size = self._path.stat().st_size if self._path.exists() else 0
        too_large = self._rotate_bytes is not None and size + more_bytes > self._rotate_bytes
        too_old = self._rotate_s is not None and self._now() - self._since_s >= self._rotate_s
        is_due = too_large or too_old
        if is_due and size > 0:
            self._rotate()

    def _rotate(self) -> None:
        last_number = 0
        if self._rotated:
            last_number, _ = self._rotated[-1]
        number = last_number + 1
        rotated = self._path.with_name(f"{self._path.stem}.{number:06d}{self._path.suffix}")
        self._path.replace(rotated)
        self._rotated.append((number, rotated))
        sync_path(self._path.parent)

    def _lines_newest_first(self) -> Iterator[bytes]:
        rotated_paths = [path for _, path in reversed(self._rotated)]
        for path in (self._path, *rotated_paths):
            if path.exists():
                yield from _lines_backwards(path)

    def _recover(self) -> None:
        """Load the fingerprints of the newest lines."""
        newest: list[bytes] = []
        left_bytes = TAIL_BYTES
        for line in islice(self._lines_newest_first(), TAIL_LINES):
            newest.append(_fingerprint(line))
            left_bytes -= len(line)
            if left_bytes <= 0:
                break
        for fingerprint in reversed(newest):
            self._recent.put(fingerprint, None)


def _fingerprint(line: bytes) -> bytes:
    """A hash of all fields but `t_gen`, like `Observation.exact_fingerprint`."""
    fields = _fields.decode(line)
    fields.pop("t_gen", None)
    return blake2b(b",".join(fields.values()), digest_size=12).digest()


def _rotated_files(path: Path) -> list[tuple[int, Path]]:
    """Return the rotated files with their numbers, in order."""
    pattern = re.compile(rf"{re.escape(path.stem)}\.(?P<number>\d{{6,}}){re.escape(path.suffix)}")
    rotated: list[tuple[int, Path]] = []
    for file in path.parent.iterdir():
        match = pattern.fullmatch(file.name)
        if match:
            rotated.append((int(match["number"]), file))
    return sorted(rotated)


def _cut_to_whole_lines(path: Path) -> None:
    """Remove a partial last line left by a crash. The spool will deliver it again."""
    last_line = next(_lines_backwards(path), None)
    if last_line is not None and not last_line.endswith(b"\n"):
        os.truncate(path, path.stat().st_size - len(last_line))


def _lines_backwards(path: Path) -> Iterator[bytes]:
    """Yield a file's lines with their terminators, the last one first."""
    end = path.stat().st_size
    if end:
        with path.open("rb") as file, mmap(file.fileno(), 0, access=ACCESS_READ) as data:
            while end:
                # The search leaves out the last byte, which may be this line's own terminator.
                start = data.rfind(b"\n", 0, end - 1) + 1
                yield data[start:end]
                end = start
