"""The data folder of a network that is up: its lock, its checkpoints and its removal.

A folder named by `--dir` stays. A temporary one is removed unless the network fails. Both hold the newest
checkpoint in `network.json`, so either can be resumed. `underlay.emulation.run.layout` places the disks in
it.
"""

from __future__ import annotations

import fcntl
import os
import shlex
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic, sleep, time
from typing import Literal

import msgspec
from msgspec.structs import replace

from topologies.planning.resumption import Checkpoint
from topologies.running.folders import new_folder
from underlay.emulation.run.cleanup import TEMPORARY, Journal, chown_to_sudo_user
from underlay.errors import InputError, RunFailed
from underlay.kernel.processes import Identity
from underlay.support.files import replacing

RECORD = "network.json"
_NEW_RECORD = f"{RECORD}.new"
CHECKPOINT_INTERVAL_S = 5.0
LOCK_WAIT_S = 30.0
"""The processes of a killed network hold the lock until the kernel has ended them."""


class Record(msgspec.Struct, frozen=True):
    """The contents of `network.json`."""

    format: Literal[1]
    checkpoint: Checkpoint
    runner: Identity | None
    """The process that wrote it while the network was up; None after an orderly end."""


class DataFolder:
    """A folder that this process has locked; `kept_folder` and `temporary_folder` make one."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.last = _last_checkpoint(path)
        """The previous network's last checkpoint. None in a new folder."""
        self.started = False
        """Whether nodes may have stored something since the folder was opened."""
        self._start: Checkpoint | None = None
        self._start_s = 0.0
        self._closing = threading.Event()
        self._writer = threading.Thread(target=self._save_regularly, daemon=True)

    def begin(self, start: Checkpoint) -> None:
        """Record a start durably. Call it before any node runs."""
        self._start = start
        self._start_s = monotonic()
        try:
            self._save(running=True)
        except OSError as error:
            raise InputError(f"cannot write to the folder: {error.strerror}", file=self.path) from error

    def on_start(self) -> None:
        """Start periodic checkpoints. Threads are safe now, because the supervisor has been forked."""
        self.started = True
        self._writer.start()

    def close(self) -> None:
        """Record the end. Call it when no node runs any more."""
        self._closing.set()
        if self._writer.is_alive():
            self._writer.join()
        if self._start is not None:
            with suppress(OSError):  # the next start then treats the network as killed
                self._save(running=False)
            chown_to_sudo_user(self.path)

    def _save_regularly(self) -> None:
        while not self._closing.wait(CHECKPOINT_INTERVAL_S):
            with suppress(OSError):  # a full disk; see _last_checkpoint
                self._save(running=True)

    def _save(self, *, running: bool) -> None:
        assert self._start is not None
        now = replace(self._start, unix_s=time(), clock_s=self._start.clock_s + monotonic() - self._start_s)
        with replacing(self.path / RECORD, partial=self.path / _NEW_RECORD) as new:
            runner = Identity.of(os.getpid()) if running else None
            new.write_bytes(msgspec.json.encode(Record(format=1, checkpoint=now, runner=runner)))


@contextmanager
def kept_folder(path: Path, *, advise: bool = True) -> Iterator[DataFolder]:
    """Open a new or empty folder, or that of an earlier network. Raises InputError for any other.

    With `advise`, the error of a failed run says how to continue from the folder.
    """
    with _opened(path) as folder:
        (path / TEMPORARY).unlink(missing_ok=True)  # left by a killed network: `clean` must spare it now
        try:
            yield folder
        except RunFailed as error:
            if advise:
                raise _with_advice(error, path) from error
            raise


@contextmanager
def temporary_folder(name: str) -> Iterator[DataFolder]:
    """Open `runs/<name>-<n>.partial`. After a failure it stays as `.failed`; otherwise it is removed."""
    stem = new_folder(name, None)
    path = stem.with_name(f"{stem.name}.partial")
    failed_path = stem.with_name(f"{stem.name}.failed")
    with Journal.open() as journal:
        if not path.parent.exists():
            journal.record("folder", path.parent)
        folder = None
        try:
            with _opened(path) as folder:
                journal.mark_temporary(path)
                yield folder
        except Exception as error:
            if folder is None:
                raise  # it was never opened, so there is nothing to keep
            if isinstance(error, InputError) and not folder.started:
                raise  # bad input stopped the network before it stored anything
            (path / TEMPORARY).unlink(missing_ok=True)
            with suppress(OSError):  # the disk may be full
                path = path.rename(failed_path)
                (path / "error.log").write_text(f"{type(error).__name__}: {error}\n", encoding="utf-8")
            chown_to_sudo_user(path)
            if isinstance(error, RunFailed | InputError | OSError):
                raise _with_advice(error, path) from error
            raise


def recorded_brokers(path: Path) -> tuple[str, ...]:
    """The star's brokers in the network that runs from this folder."""
    record = _read(path)
    return record.checkpoint.brokers if record else ()


def _with_advice(error: Exception, path: Path) -> RunFailed:
    return RunFailed(f"{error}\ndata and logs are kept; to continue, add --dir {shlex.quote(str(path))}")


@contextmanager
def _opened(path: Path) -> Iterator[DataFolder]:
    """Create and lock the folder. An InputError before the first start removes what was created."""
    try:
        # The folders that are about to be created, the innermost first.
        created = [folder for folder in (path, *path.parents) if not folder.exists()]
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        raise InputError(f"cannot be used as a folder: {error.strerror}", file=path) from error
    try:
        _lock(fd, path)
        folder = DataFolder(path)
        existing = set(path.iterdir())
        if created:
            chown_to_sudo_user(created[-1])
        try:
            try:
                yield folder
            finally:
                folder.close()
        except InputError:
            if folder.last is None and not folder.started:
                _remove([entry for entry in path.iterdir() if entry not in existing], created)
            raise
    finally:
        os.close(fd)


def _remove(contents: list[Path], folders: list[Path]) -> None:
    with suppress(OSError):
        for path in contents:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        for path in folders:
            path.rmdir()


def _lock(fd: int, path: Path) -> None:
    """Lock the folder. Wait for a killed network to release it, but refuse at once if its runner is alive."""
    deadline_s = monotonic() + LOCK_WAIT_S
    while True:
        with suppress(BlockingIOError):
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        record = _read(path)
        runner = None
        if record and record.runner and record.runner.alive:
            runner = record.runner
        if runner or monotonic() > deadline_s:
            holder = f"process {runner.pid}" if runner else "it"
            raise InputError(
                "is in use by a network that is up",
                file=path,
                hint=f"end {holder} first, or choose another folder",
            )
        sleep(0.05)


def _read(path: Path) -> Record | None:
    try:
        return msgspec.json.decode((path / RECORD).read_bytes(), type=Record)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InputError(
            f"is damaged, or was not written by this version of `birdhouse up`: {error}",
            file=path / RECORD,
            hint="choose another folder",
        ) from error


def _last_checkpoint(path: Path) -> Checkpoint | None:
    record = _read(path)
    if record is None:
        if any(entry.name not in (_NEW_RECORD, TEMPORARY, "lost+found") for entry in path.iterdir()):
            raise InputError(
                "is not empty and holds no data of `birdhouse up`",
                file=path,
                hint="name a new or empty folder, or one that `up --dir` made",
            )
        return None
    last = record.checkpoint
    if record.runner is None:
        return last
    # The network was killed, normally within one interval after the checkpoint. If the runner was suspended
    # or the disk was full it ran longer, and the newest file tells how long.
    newest_s = min(time(), max(entry.lstat().st_mtime for entry in path.rglob("*")))
    unrecorded_s = max(0.0, newest_s - last.unix_s) + CHECKPOINT_INTERVAL_S
    return replace(last, unix_s=last.unix_s + unrecorded_s, clock_s=last.clock_s + unrecorded_s)
