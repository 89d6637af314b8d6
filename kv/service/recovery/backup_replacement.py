"""Gives a finished backup its name. It replaces only an earlier backup of the same store, and keeps others.

A store is identified by its disks. Each replica draws a random id when it starts on an empty disk, and a
backup records those of each group's members. Members are replaced one at a time, so a group that still has
one of those disks has carried its data forward. A store that began anew has none of them, even if it has the
same cluster file, or was restored from that very backup.

In doubt the file is kept, which costs only space.
"""

from __future__ import annotations

import fcntl
import glob
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from kv.service.recovery.backup_file import Header, read
from underlay.errors import InputError
from underlay.support.files import sync_path

_KEPT = ".kept-"


def put_in_place(finished: Path, header: Header, path: Path) -> Path | None:
    """Rename `finished` to `path`. Return the new name of the file that was there, if it was kept.

    After a crash, a file that must be kept has one of its two names. Raises OSError.
    """
    sync_path(finished)
    kept = None
    with _locked(path.parent):
        if _must_keep(path, header):
            kept = _unused_name(path)
            path.rename(kept)  # A hard link would leave no gap, but a USB stick's file system has none.
            sync_path(path.parent)
        finished.replace(path)
    sync_path(path.parent)
    return kept


def kept_backups(path: Path) -> list[Path]:
    """The backups that had this name before, and were kept."""
    return sorted(path.parent.glob(f"{glob.escape(path.name)}{_KEPT}*"))


def supersedes(new: Header, old: Header) -> bool:
    """Whether `new` is the same or a later state of the same store."""
    # An outdated image of a disk has the same id, but a lower revision.
    if new.revision < old.revision:
        return False
    if new.unix_s < old.unix_s:  # One of the two has a wrong date, and thus wrong deadlines.
        return False
    common_groups = new.disks.keys() & old.disks.keys()
    if not common_groups:
        return False
    return all(set(new.disks[group]) & set(old.disks[group]) for group in common_groups)


def _must_keep(path: Path, new: Header) -> bool:
    if not path.exists() or path.stat().st_size == 0:
        return False
    try:
        old = next(read(path))
    except InputError:  # It is damaged, or has a later release's format.
        return True
    assert isinstance(old, Header)
    return not supersedes(new, old)


def _unused_name(path: Path) -> Path:
    number = 1
    while os.path.lexists(f"{path}{_KEPT}{number}"):
        number += 1
    return Path(f"{path}{_KEPT}{number}")


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Keep another backup from taking a name between the check and the rename."""
    with ExitStack() as stack:
        with suppress(OSError):  # Some network file systems cannot lock a folder.
            descriptor = os.open(folder, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
