"""Creates result folders atomically.

Results are written to `<folder>.partial`, which is renamed when it is complete. If the work stops early,
its finished part becomes the folder. An error also leaves the logs, in `<folder>.failed`.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from topologies.running.interrupts import keeping, uninterrupted, unwinding
from underlay.errors import BirdhouseError, InputError, RunFailed
from underlay.kernel.system import LINUX
from underlay.kernel.users import sudo_caller

DEFAULT_PARENT = Path("runs")


def new_folder(name: str, out: Path | str | None) -> Path:
    """Choose `out` or the first free `runs/<name>-<n>`. Raises InputError if `out` has contents."""
    if out is not None:
        out = Path(out)
        if out.exists() and not _is_empty_folder(out):
            raise InputError(
                "already exists; results are never overwritten", file=out, hint="choose another --out"
            )
        return out
    number = 1
    while _is_taken(f"{name}-{number}"):
        number += 1
    return DEFAULT_PARENT / f"{name}-{number}"


def _is_empty_folder(path: Path) -> bool:
    return path.is_dir() and not any(path.iterdir())


def _is_taken(name: str) -> bool:
    """Whether a finished, unfinished or failed run has this name."""
    return any((DEFAULT_PARENT / f"{name}{suffix}").exists() for suffix in ("", ".partial", ".failed"))


@contextmanager
def atomic_folder(
    folder: Path,
    keep: Callable[[Path], str | None] = lambda _: None,
    say: Callable[[str], None] = lambda _: None,
) -> Iterator[Path]:
    """Yield a temporary folder that becomes `folder` at the end of the block.

    If the block is stopped, `keep` reduces the temporary folder to its finished work, and returns a message
    for `say`. If nothing is finished, it writes nothing and returns None, and no folder appears.
    """
    partial = folder.with_name(folder.name + ".partial")

    def publish(target: Path) -> None:
        if target.exists():
            target.rmdir()
        partial.rename(target)
        for path in (target, *new_parents):
            hand_over(path)

    def on_stop(error: BaseException) -> str | None:
        if not partial.exists():  # The signal came while the complete folder was renamed.
            return None
        _keep_logs(partial, folder, error)
        try:
            message = keep(partial)
        except Exception as problem:  # as on a full disk
            message = f"the finished work is kept in {folder}, but some files are missing: {problem}"
        if message and folder.exists() and not _is_empty_folder(folder):
            beside = folder.with_name(f"{folder.name}.kept-{os.getpid()}")
            publish(beside)
            return f"{folder} has other files by now, so the finished work is kept in {beside}"
        if message:
            publish(folder)
            return message
        shutil.rmtree(partial, ignore_errors=True)
        with suppress(OSError):  # a parent that has other contents by now stays
            for parent in new_parents:
                parent.rmdir()
        return None

    if os.path.lexists(partial):  # Once it is recorded as ours, it would be removed.
        hint = "choose another --out, or use `birdhouse clean` if that run was killed"
        raise InputError("belongs to another run", file=partial, hint=hint)
    with unwinding(), _recorded(partial):
        try:
            new_parents = [parent for parent in partial.parents if not parent.exists()]
            partial.mkdir(parents=True)
        except OSError as error:
            raise InputError(
                f"cannot create the folder: {error.strerror}", file=folder, hint="choose another --out"
            ) from error
        try:
            with keeping(on_stop, say):
                yield partial
                with uninterrupted():
                    publish(folder)
        except OSError as error:
            if isinstance(error, BirdhouseError):
                raise
            raise RunFailed(f"the results could not be written: {error}") from error


def _keep_logs(source: Path, folder: Path, error: BaseException) -> None:
    """Copy the logs under `source` to `<folder>.failed`, unless the user caused the error."""
    if not isinstance(error, Exception) or isinstance(error, InputError):
        return
    failed = folder.with_name(folder.name + ".failed")
    shutil.rmtree(failed, ignore_errors=True)
    try:
        failed.mkdir()
        for logs in sorted(source.rglob("logs")):
            shutil.copytree(logs, failed / logs.relative_to(source), dirs_exist_ok=True)
        (failed / "error.log").write_text(f"{type(error).__name__}: {error}\n", encoding="utf-8")
    except OSError:  # a full disk has no room for a log either
        shutil.rmtree(failed, ignore_errors=True)
    else:
        hand_over(failed)


@contextmanager
def _recorded(path: Path) -> Iterator[None]:
    """Record `path` for `birdhouse clean`, in case the process is killed during the block."""
    if not LINUX:
        yield  # the journal needs /proc to identify its owner
        return
    from underlay.emulation.run.cleanup import Journal

    with Journal.open() as journal:
        journal.record("scratch", path)
        yield


def hand_over(path: Path) -> None:
    """Under sudo, give the files to the invoking user."""
    if sudo_caller() is not None:
        from underlay.emulation.run.cleanup import chown_to_sudo_user

        chown_to_sudo_user(path)
