"""What differs between Linux, macOS and Windows (docs/reference/platforms.md).

Every system can import this module. `sockets` and parts of `processes` also serve macOS. The other system
calls of this package need Linux.
"""

from __future__ import annotations

import errno
import os
import shutil
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from underlay.errors import Unavailable

LINUX = sys.platform.startswith("linux")
POSIX = sys.platform != "win32"
"""Whether there are forks, signals, users and `fcntl`."""

_MACOS = sys.platform == "darwin"
_SYSTEM_FOLDERS = ("/usr/local/sbin", "/usr/sbin", "/sbin")
_F_FULLFSYNC = 51
_TIMER_S_MAX = 1e8
_LATE_STATUS = 98
DEADLINE_STATUS = -signal.SIGALRM if POSIX else _LATE_STATUS
"""The status of a process that `set_deadline` has ended."""
_deadlines: list[threading.Timer] = []
_syncs_skipped = threading.Event()


def require_linux(feature: str, instead: str = "") -> None:
    """Raises Unavailable on any other system. `instead` names what works there."""
    if LINUX:
        return
    if POSIX:
        problem = f"{feature} needs Linux"
        hint = "`vagrant up` starts a Linux VM"
    else:
        problem = f"{feature} needs Linux or WSL"
        hint = "`wsl --install` sets up WSL"
    if instead:
        hint = f"{instead}; {hint}"
    raise Unavailable(problem, hint=hint)


def cores() -> int:
    """The number of cores that this process may use."""
    if LINUX:
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def is_root() -> bool:
    return POSIX and os.geteuid() == 0


def search_path() -> str:
    """The user's PATH, then the folders that Debian puts only on root's. mosquitto is in one of them."""
    return os.pathsep.join([os.environ.get("PATH") or os.defpath, *_SYSTEM_FOLDERS])


def find_program(name: str) -> str | None:
    """The path of a program on `search_path`, or None if it is not installed."""
    return shutil.which(name, path=search_path())


def before_fork(call: Callable[[], object]) -> None:
    if POSIX:
        os.register_at_fork(before=call)


def set_deadline(seconds: float) -> None:
    """End this process after that time, with `DEADLINE_STATUS`. 0 cancels the deadline.

    On Windows a thread does it, so native code must release the interpreter's lock first.
    """
    if POSIX:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, min(seconds, _TIMER_S_MAX))
        return
    while _deadlines:
        _deadlines.pop().cancel()
    if seconds:
        timer = threading.Timer(min(seconds, threading.TIMEOUT_MAX), os._exit, [_LATE_STATUS])
        _deadlines.append(timer)
        timer.start()


def limit_memory(memory_mb: int) -> None:
    """Disable core files, and let the address space grow by at most `memory_mb`. That needs Linux."""
    if not POSIX:
        return
    import resource

    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if LINUX:
        limit = _address_space_bytes() + (memory_mb << 20)
        _, hard = resource.getrlimit(resource.RLIMIT_AS)
        if hard == resource.RLIM_INFINITY or limit < hard:
            resource.setrlimit(resource.RLIMIT_AS, (limit, hard))


@contextmanager
def extra_memory(memory_mb: int) -> Iterator[None]:
    """Raise the limit of `limit_memory` by `memory_mb` within the block.

    Afterwards the limit stays raised by the memory that the block left mapped, up to `memory_mb`.
    """
    if not LINUX:
        yield
        return
    import resource

    def change_limit_by(size_bytes: int) -> None:
        soft, hard = resource.getrlimit(resource.RLIMIT_AS)
        if soft in (resource.RLIM_INFINITY, hard):
            return
        limit = soft + size_bytes
        if hard != resource.RLIM_INFINITY:
            limit = min(limit, hard)
        resource.setrlimit(resource.RLIMIT_AS, (limit, hard))

    before_bytes = _address_space_bytes()
    extra_bytes = memory_mb << 20
    change_limit_by(extra_bytes)
    try:
        yield
    finally:
        growth_bytes = max(_address_space_bytes() - before_bytes, 0)
        kept_bytes = min(growth_bytes, extra_bytes)
        change_limit_by(kept_bytes - extra_bytes)


def _address_space_bytes() -> int:
    pages = int(Path("/proc/self/statm").read_bytes().split()[0])
    return pages * os.sysconf("SC_PAGE_SIZE")


def threads_named(prefix: str) -> Iterator[int]:
    """The ids of this process's threads whose names begin like this. Only Linux lists them."""
    if LINUX:
        for task in Path("/proc/self/task").iterdir():
            with suppress(OSError):  # It has just ended.
                if (task / "comm").read_text().startswith(prefix):
                    yield int(task.name)


def skip_syncs() -> None:
    """Stop syncing in this process. Its writes still survive SIGKILL, but not a crash of the machine."""
    _syncs_skipped.set()


def sync_data(fd: int) -> None:
    """Make a file's content durable. Raises OSError."""
    if _syncs_skipped.is_set():
        return
    if LINUX:
        os.fdatasync(fd)
    else:
        _sync(fd)


def _sync(fd: int) -> None:
    """Flush a file to disk. macOS needs F_FULLFSYNC: its fsync(2) leaves the data in the drive's cache."""
    if _MACOS:
        import fcntl

        try:
            fcntl.fcntl(fd, _F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # as on network drives
                raise
    os.fsync(fd)


def sync_path(path: Path) -> None:
    """Flush a file to disk, or the names in a folder. Windows can flush only files, opened for writing."""
    if _syncs_skipped.is_set():
        return
    if POSIX or not path.is_dir():
        fd = os.open(path, os.O_RDONLY if POSIX else os.O_RDWR)
        try:
            _sync(fd)
        finally:
            os.close(fd)


def allocate(fd: int, offset: int, length: int) -> None:
    """Reserve disk space for a range of a file, without changing existing data. Raises OSError."""
    if LINUX:
        os.posix_fallocate(fd, offset, length)
        return
    size = os.fstat(fd).st_size
    end = offset + length
    while size < end:
        zeros = bytes(min(end - size, 1 << 20))
        size += os.pwrite(fd, zeros, size)


@contextmanager
def folder_lock(folder: Path) -> Iterator[None]:
    """Lock a folder until the block or the process ends. Raises BlockingIOError if it is locked."""
    if POSIX:
        import fcntl

        fd = os.open(folder, os.O_RDONLY)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
        finally:
            os.close(fd)
        return
    import hashlib
    import sqlite3  # Windows cannot lock a folder. SQLite locks a file that stands for it.
    import tempfile

    digest = hashlib.sha256(bytes(folder.resolve())).hexdigest()[:16]
    lock_file = Path(tempfile.gettempdir(), f"birdhouse-{digest}.lock")
    with closing(sqlite3.connect(lock_file, timeout=0)) as database:
        try:
            database.execute("BEGIN EXCLUSIVE")
        except sqlite3.OperationalError as error:
            raise BlockingIOError(str(error)) from error
        yield
