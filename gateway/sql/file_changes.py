"""Refuses the result of a query whose files changed meanwhile, because it could mix two versions.

A query reads its files several times: to detect their layout, to check their rows, and Parquet again for the
answer. Only what a file had at the start is read, so a logger may append to it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from gateway.mapreduce.inputs.splits import BadFile
from gateway.tables.opening.s3 import S3Path

_END_BYTES = 4096


class _Version(NamedTuple):
    inode: int
    size_bytes: int
    modified_ns: int
    end_checksum: int


@contextmanager
def unchanged(paths: Sequence[Path]) -> Iterator[None]:
    """Raise BadFile if a file changes within the block. That replaces any error which the change has caused.

    The requests for an object in S3 name its version themselves.
    """
    versions = {path: _version(path) for path in paths if not isinstance(path, S3Path)}
    try:
        yield
    except Exception:
        _check(versions)
        raise
    _check(versions)


def _check(versions: dict[Path, _Version | None]) -> None:
    for path, before in versions.items():
        if before and _has_changed(path, before):
            raise BadFile("changed while the query read it", file=path, hint="run the query again")


def _has_changed(path: Path, before: _Version) -> bool:
    now = _version(path, end=before.size_bytes)
    if now is None:
        return True
    has_only_grown = now.size_bytes > before.size_bytes and now.end_checksum == before.end_checksum
    return now != before and not has_only_grown


def _version(path: Path, end: int | None = None) -> _Version | None:
    """Describe a file, with the checksum of its last bytes or those before `end`. None if it is gone."""
    try:
        status = path.stat()
        if not path.is_file():
            return None
        end = status.st_size if end is None else end
        start = max(0, end - _END_BYTES)
        with path.open("rb") as file:
            file.seek(start)
            checksum = crc32(file.read(end - start))
    except OSError:
        return None
    return _Version(status.st_ino, status.st_size, status.st_mtime_ns, checksum)
