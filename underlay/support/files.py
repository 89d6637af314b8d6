"""Writes files so that a reader, or a start after a crash, sees all of the old content or all of the new."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from underlay.errors import InputError
from underlay.kernel.system import sync_path

__all__ = ["create_folder", "replacing", "sync_path", "write_whole", "writing"]


def create_folder(folder: Path, mode: int = 0o777) -> None:
    """Durably create a missing folder and its parents. Syncing a file does not sync the names above it."""
    missing = [path for path in (folder, *folder.parents) if not path.exists()]
    folder.mkdir(mode=mode, parents=True, exist_ok=True)
    for path in missing:
        sync_path(path.parent)


def make_private(path: Path) -> None:
    """Remove the permissions of the group and of other users, if they have any."""
    mode = path.stat().st_mode
    if mode & 0o077:
        path.chmod(mode & 0o700)


@contextmanager
def replacing(path: Path, *, durable: bool = True, partial: Path | None = None) -> Iterator[Path]:
    """Give the block a file to write, and rename it to `path` if the block succeeds. Otherwise remove it.

    A rename is atomic, but the kernel may write it to disk before the file's content. So with `durable`, the
    content is synced before the rename, and the folder after it.

    Args:
        partial: the file to write, in the folder of `path`. By default it is hidden: `.NAME.part`.
    """
    partial = partial or path.with_name(f".{path.name}.part")
    try:
        yield partial
        if durable:
            sync_path(partial)
        partial.replace(path)
    except BaseException:
        with suppress(OSError):  # the first error says more
            partial.unlink()
        raise
    if durable:
        sync_path(path.parent)


def write_whole(path: Path, text: str) -> None:
    """Write a text file. An interrupt or an error leaves its earlier content."""
    if path.exists() and not path.is_file():  # such as /dev/stdout, which must not be replaced
        path.write_text(text, encoding="utf-8")
        return
    with replacing(path.resolve(), durable=False) as partial:
        partial.write_text(text, encoding="utf-8")


@contextmanager
def writing(path: Path | str, hint: str | None = None) -> Iterator[None]:
    """Turn an OSError of the block into an InputError about `path`, which the user chose."""
    try:
        yield
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=path, hint=hint) from error
