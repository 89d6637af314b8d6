"""A temporary folder that is removed even if its process is killed."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from tempfile import TemporaryDirectory

CLEANER = 'read -r line; rm -rf -- "$1"'
"""Waits for the end of its input, which comes when the folder's owner and all its forks have died."""


@contextmanager
def temporary_folder(prefix: str) -> Iterator[str]:
    """Like `TemporaryDirectory`, for a copy of the user's data."""
    folder = TemporaryDirectory(prefix=prefix)
    cleaner = _start_cleaner(folder.name)
    try:
        with folder:
            yield folder.name
    finally:
        if cleaner is not None:
            with cleaner:
                cleaner.kill()


def _start_cleaner(folder: str) -> subprocess.Popen[bytes] | None:
    try:
        return subprocess.Popen(
            ["/bin/sh", "-c", CLEANER, "birdhouse-cleaner", folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # a signal to the owner's process group must not reach it
        )
    except OSError:  # there is no such shell, or no further process is allowed
        return None
