"""An ext4 file system in a sparse file, which can lose power.

A loop device detaches itself when its file system is unmounted, and the end of a mount namespace unmounts it.
So a caller in a private mount namespace leaves only the file behind, even after SIGKILL.

Source: loop(4), ext4(5), and ioctl_xfs_goingdown(2), which ext4 implements as EXT4_IOC_SHUTDOWN.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic, sleep

from underlay.kernel.processes import mount_ext4, open_memory_file, unmount
from underlay.kernel.system import find_program, is_root, sync_path

SIZE_BYTES = 8 << 30
LOOP_CONTROL = Path("/dev/loop-control")
_RELEASE_TIMEOUT_S = 30.0
_LOOP_CTL_GET_FREE = 0x4C82
_LOOP_CONFIGURE = 0x4C0A
_LO_FLAGS_AUTOCLEAR = 4
_LOOP_CONFIG = struct.Struct("=I56xI240x")  # fd and info.lo_flags
_EXT4_IOC_SHUTDOWN = 0x8004_587D
_NOLOGFLUSH = 2
_FORMAT = (
    "-q -F -t ext4 -b 4096 -m 0 -J size=16 -O sparse_super2,^resize_inode "
    "-E lazy_itable_init=1,lazy_journal_init=1,nodiscard,num_backup_sb=0"
)
_MOUNT_OPTIONS = "noinit_itable,noauto_da_alloc"
"""The first keeps the file sparse. Without the second, ext4 hides a missing fsync before a rename."""


def obstacle() -> str:
    """Return the reason why this process cannot mount an image, or an empty string if it can."""
    if not is_root():
        return "loop devices need root"
    # Checked first, because using a missing driver would make the kernel load its module.
    for module, listing in (("loop", "/proc/devices"), ("ext4", "/proc/filesystems")):
        if module not in Path(listing).read_text().split():
            return f"the kernel module {module} is not loaded"
    if not find_program("mke2fs"):
        return "mke2fs, of the package e2fsprogs, is not installed"
    try:
        with open(open_memory_file(), "r+b") as file, _attached(file.fileno()):
            return ""
    except OSError as error:
        return f"no loop device is available: {error}"


class DiskImage:
    """The image `file` and its mount point. All methods raise OSError."""

    def __init__(self, file: Path, mount_point: Path) -> None:
        self.file = file
        self.mount_point = mount_point
        self._device: int | None = None
        """The number of the loop device that `mount` attached."""

    def create(self) -> None:
        self.file.touch(mode=0o600, exist_ok=False)
        os.truncate(self.file, SIZE_BYTES)
        _run(find_program("mke2fs") or "mke2fs", *_FORMAT.split(), self.file)

    def mount(self) -> None:
        """Mount it, which replays its journal. Waits for the kernel to release a killed run's mount."""
        deadline_s = monotonic() + _RELEASE_TIMEOUT_S
        while self._is_attached() and monotonic() < deadline_s:
            sleep(0.02)
        with _opened(self.file, os.O_RDWR) as file:
            # The loop device keeps the file open, and so holds this lock until it detaches.
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            with _attached(file) as (path, number):
                mount_ext4(path, self.mount_point, _MOUNT_OPTIONS)
                self._device = number

    def unmount(self) -> None:
        self._device = None
        unmount(self.mount_point)

    def sync(self) -> None:
        _run("sync", "--file-system", self.mount_point)

    def shut_down(self) -> None:
        """Discard what has not reached the image. Reads and writes fail with EIO until the next mount."""
        with _opened(self.mount_point, os.O_RDONLY | os.O_DIRECTORY) as root:
            # On any other descriptor, the call would shut down one of this machine's file systems.
            if os.fstat(root).st_dev != self._device:
                raise OSError(f"{self.file} is not mounted at {self.mount_point}")
            fcntl.ioctl(root, _EXT4_IOC_SHUTDOWN, struct.pack("=I", _NOLOGFLUSH))

    def release(self) -> None:
        """Unmount it after `shut_down`, so that it can be mounted again at once."""
        self.unmount()
        # A file is still open on the old mount. Replace the image with a copy, which the old mount cannot
        # write to.
        if self._is_attached():
            new = self.file.with_suffix(".new")
            copy(self.file, new)
            sync_path(new)
            new.replace(self.file)
            sync_path(self.file.parent)

    def _is_attached(self) -> bool:
        with _opened(self.file, os.O_RDWR) as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
            return False


def copy(source: Path, target: Path) -> None:
    """Copy a file or folder. Unlike shutil, this keeps holes, owners, hard links and special files."""
    _run("cp", "--archive", "--no-target-directory", source, target)


@contextmanager
def _attached(file: int) -> Iterator[tuple[Path, int]]:
    """Attach the file to a free loop device, and yield the device's path and number.

    The device detaches after the `with` block, unless it was mounted.
    """
    with _opened(LOOP_CONTROL, os.O_RDWR) as control:
        while True:
            free_index = fcntl.ioctl(control, _LOOP_CTL_GET_FREE)
            path = Path(f"/dev/loop{free_index}")
            with _opened(path, os.O_RDWR) as device:
                try:
                    fcntl.ioctl(device, _LOOP_CONFIGURE, _LOOP_CONFIG.pack(file, _LO_FLAGS_AUTOCLEAR))
                except OSError as error:
                    if error.errno == errno.EBUSY:  # Another process took it first.
                        continue
                    raise
                yield path, os.fstat(device).st_rdev
                return


@contextmanager
def _opened(path: Path, flags: int) -> Iterator[int]:
    fd = os.open(path, flags | os.O_NOFOLLOW)
    try:
        yield fd
    finally:
        os.close(fd)


def _run(*argv: str | Path) -> None:
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise OSError(done.stderr.decode(errors="replace").strip() or f"{argv[0]} failed")
