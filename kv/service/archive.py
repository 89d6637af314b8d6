"""Keeps the data of a diverged replica in its host's folder, as `diverged/GROUP-TIME/store`.

The groups of a host share their files, so the replica's records are copied into a store of their own.
"""

from __future__ import annotations

import errno
import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from threading import Thread

from kv.integrity.quarantine import MARK, Mark
from kv.limits import LOW_ROOM_BYTES
from underlay.hosting.disks.opening import DeviceDisk, open_disk
from underlay.node import Context
from underlay.support.files import create_folder, sync_path

STEP_RECORDS = 1000
STEP_BYTES = 512 << 10

_FOLDER = "diverged"
_COMPLETE = "complete"
"""An empty file beside a copy that has all records."""


class FolderArchive:
    """The `Archive` of one group's replica on the host with this folder."""

    def __init__(self, host_folder: Path, group: str) -> None:
        self._folder = host_folder.absolute() / _FOLDER
        self._group = group
        self._disk: DeviceDisk | None = None
        self._next = b""
        """The key at which the next step begins."""

    @property
    def kept(self) -> tuple[str, ...]:
        # The folder is listed each time, because the operator deletes the copies.
        try:
            names = sorted(os.listdir(self._folder))
        except OSError:
            return ()
        copies = [self._folder / name for name in names if name.startswith(f"{self._group}-")]
        return tuple(str(copy) for copy in copies if os.path.exists(copy / _COMPLETE))

    def copy_more(self, ctx: Context, mark: Mark) -> bool:
        found = datetime.fromtimestamp(mark.unix_s, UTC)
        copy = self._folder / f"{self._group}-{found:%Y%m%dT%H%M%SZ}-{mark.position}"
        if (copy / _COMPLETE).exists():  # from before a restart
            return True
        try:
            return self._copy_more(ctx, mark, copy)
        except BaseException:
            if self._disk is not None:
                self._disk.close()
                self._disk = None
            shutil.rmtree(copy, ignore_errors=True)
            raise

    def _copy_more(self, ctx: Context, mark: Mark, copy: Path) -> bool:
        # The host's other groups and its gateway need the rest of the disk.
        if ctx.room_bytes < LOW_ROOM_BYTES:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        if self._disk is None:
            with suppress(OSError):  # The log file may be on a full disk.
                reason = "differs from the majority" if mark.members else "may differ from the leader"
                news = f"{self._group}: this replica {reason}; its data is moved to {copy}"
                print(news, file=sys.stderr, flush=True)
            shutil.rmtree(copy, ignore_errors=True)
            create_folder(copy)
            self._disk = open_disk(copy / "store", large=True, nodes=[self._group])
            self._next = b""
        disk = self._disk
        target = disk.store(self._group)
        is_complete = True
        for key, value in _first(ctx.store.scan(self._next)):
            is_complete = False
            self._next = key + b"\0"  # the next possible key
            if key != MARK:
                target.put(key, value)
        disk.commit()
        if is_complete:
            (copy / _COMPLETE).touch()
            sync_path(copy)
            self._disk = None
            # Closing flushes up to 32 MiB, which would stall the host. The commits are durable already.
            Thread(target=disk.close).start()
        return is_complete


def _first(records: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """The records of one step."""
    size_bytes = 0
    for count, (key, value) in enumerate(records, 1):
        yield key, value
        size_bytes += len(key) + len(value)
        if count == STEP_RECORDS or size_bytes >= STEP_BYTES:
            return
