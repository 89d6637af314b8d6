"""Keeps a program's folder on a disk image during a run, so that a crash can lose its unsynced writes.

    devices/cam1/logger                     a link to .logger.disk/mount/files
    devices/cam1/.logger.disk/image
    devices/cam1/.logger.disk/mount/files   in the run's mount namespace, the program's files

Outside that namespace nothing is mounted, and `files` is a link into it through /proc. So the same path
works for the program and for a test.

Whenever `logger` is a real folder, it has the data. Otherwise the image has. Each change between the two is
one rename, so the next run can continue after a SIGKILL at any moment.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from underlay.emulation.run.program_access import alias_of
from underlay.errors import RunFailed, Unavailable
from underlay.kernel import disk_image
from underlay.kernel.processes import CLONE_NEWNS, bind_mount, join, unmount, unshare_mounts
from underlay.kernel.system import sync_path

_VIEW = "devices"
"""In a run's state folder: a link to the devices' folders as its processes see them."""


def refusal(obstacle: str, key: str = "program.lose_unsynced_writes") -> Unavailable:
    """The error for a program that cannot have a disk."""
    problem = f"cannot give the program a disk of its own: {obstacle}"
    return Unavailable(problem, key=key, hint="with false, a crash keeps its unsynced writes")


class ProgramDisk:
    """The disk for a program's `folder`. Use it only in a private mount namespace."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._home = folder.with_name(f".{folder.name}.disk")
        self._image = disk_image.DiskImage(self._home / "image", self._home / "mount")
        self.files = self._image.mount_point / "files"
        self._alias = alias_of(folder.parent) / self._image.mount_point.relative_to(folder.parent)
        self._failed = self._home / "failed"
        """Exists while the disk has failed. The flag is a file, because another process unpacks the disk."""

    def pack(self, state_folder: Path) -> None:
        """Move the folder's files to a new image. Raises Unavailable."""
        if self._folder.is_symlink():
            raise refusal(f"{self._folder} is a symbolic link")
        device_folder = self._folder.parent
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            self._image.mount_point.mkdir(parents=True)
            outside_view = state_folder / _VIEW / self.files.relative_to(device_folder.parent)
            self.files.symlink_to(outside_view)
            self._image.create()
            self._image.mount()
            disk_image.copy(self._folder, self.files)
            self.sync()
            old = self._folder.rename(self._home / "old")
            self._folder.symlink_to(self.files.relative_to(device_folder))
            shutil.rmtree(old)
        except OSError as error:
            raise refusal(str(error)) from error

    def mount_alias(self) -> Path:
        """Mount the disk in its device's alias too (`program_access`). Return the path of `files` there."""
        self._home.chmod(0o755)
        bind_mount(self._image.mount_point, self._alias)
        return self._alias / self.files.name

    def sync(self) -> None:
        self._image.sync()

    @property
    def failed(self) -> bool:
        return self._failed.exists()

    def fail(self) -> None:
        """Lose the unsynced writes, and answer with I/O errors until `crash`."""
        if not self.failed:
            self._failed.touch()
            self._image.shut_down()

    def crash(self) -> None:
        """Lose the unsynced writes. The rest is readable at once, also while the device is down."""
        self.fail()
        had_alias = self._unmount_alias()
        self._image.release()
        self._failed.unlink()
        self._image.mount()
        if had_alias:
            self.mount_alias()

    def unpack(self) -> None:
        """Move the files back to a real folder, and remove the image."""
        self._unmount_alias()
        data_is_in_image = self._folder.is_symlink() or not self._folder.exists()
        if data_is_in_image:
            self._ensure_mounted()
            self._copy_to_real_folder()
        if self._image.mount_point.is_mount():
            self._image.unmount()
        shutil.rmtree(self._home)

    def _unmount_alias(self) -> bool:
        """Return whether it was mounted."""
        if not os.path.ismount(self._alias):
            return False
        unmount(self._alias)
        return True

    def _ensure_mounted(self) -> None:
        """Mount the image, unless it is mounted and has not failed."""
        if self.failed and self._image.mount_point.is_mount():
            self._image.release()
        if not self._image.mount_point.is_mount():
            obstacle = disk_image.obstacle()
            if obstacle:
                raise OSError(obstacle)
            self._image.mount()

    def _copy_to_real_folder(self) -> None:
        """Make a durable copy of the image's files, and put it in the place of the link."""
        copy = self._home / "new"
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir()
        if self.files.exists():
            disk_image.copy(self.files, copy)
        for path in (*copy.rglob("*"), copy):
            if path.is_symlink():
                continue
            if path.is_file() or path.is_dir():
                sync_path(path)
        self._folder.unlink(missing_ok=True)
        copy.rename(self._folder)
        sync_path(self._folder.parent)


@contextmanager
def shared_disks(devices: Path, supervisor: int, state_folder: Path) -> Iterator[None]:
    """Make a run's disks accessible from outside its mount namespace, and unpack them after the block.

    The run must have ended when the block exits.
    """
    with ExitStack() as stack:
        namespace = None
        with suppress(OSError):  # The supervisor may have failed already.
            namespace = stack.enter_context(open(f"/proc/{supervisor}/ns/mnt", "rb")).fileno()
            os.symlink(f"/proc/{supervisor}/root{devices.resolve()}", state_folder / _VIEW)
        stack.callback(unpack_disks, devices, namespace)
        yield


def unpack_disks(devices: Path, namespace: int | None = None) -> None:
    """Unpack the disks of a run that has ended. `namespace` may still have them mounted. Raises RunFailed."""
    homes = sorted(devices.resolve().glob("*/.*.disk"))

    def unpack() -> None:
        unshare_mounts()
        if namespace is not None:
            join(namespace, CLONE_NEWNS)
        for home in homes:
            # `.logger.disk` belongs to the folder `logger`.
            folder = home.with_name(home.stem.removeprefix("."))
            ProgramDisk(folder).unpack()

    if homes:
        try:
            with ThreadPoolExecutor(1) as thread:  # Only that thread changes its mount namespace.
                thread.submit(unpack).result()
        except (OSError, Unavailable) as error:
            raise RunFailed(f"cannot unpack the programs' disk images in {devices}: {error}") from error
