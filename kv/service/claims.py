"""The lock file that gives one process the use of a host's folder."""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import IO

from underlay.errors import InputError


def claim(folder: Path, host: str, hint: str | None = None) -> IO[str]:
    """Lock a host of the store until the returned file is closed. Raises InputError if in use, or OSError."""
    (folder / host).mkdir(exist_ok=True)
    file = (folder / host / "claim").open("a+")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        file.seek(0)
        by = file.read().strip() or "unknown"
        file.close()
        raise InputError(f"{host} is already served by process {by}", file=folder, hint=hint) from error
    with suppress(OSError):  # on a full disk the lock holds without the process id
        file.truncate(0)
        os.write(file.fileno(), b"%d\n" % os.getpid())
    return file
