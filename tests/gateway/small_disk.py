"""A resizable in-memory file system. Needs root."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def small_disk(folder: Path, size: str) -> Iterator[Path]:
    """It is there as long as the block lasts; `size` is as `mount` takes it: `64k`."""
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", folder], check=True)


def resize(folder: Path, size: str) -> None:
    """From now on."""
    subprocess.run(["mount", "-o", f"remount,size={size}", folder], check=True)


def take_room(folder: Path, left_bytes: int) -> None:
    """Another program leaves so much."""
    disk = os.statvfs(folder)
    (folder / "another's").write_bytes(bytes(disk.f_bavail * disk.f_frsize - left_bytes))
