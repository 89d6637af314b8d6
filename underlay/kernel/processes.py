"""Process and mount system calls that Python 3.11 lacks, used to tie all processes to their run.

`PR_SET_PDEATHSIG` kills process 1 of the run's PID namespace when its parent dies. The kernel then kills the
rest of the namespace. Source: pid_namespaces(7), mount_namespaces(7), prctl(2), proc(5).
"""

from __future__ import annotations

import ctypes
import errno
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from underlay.errors import Unavailable
from underlay.kernel import user_namespace
from underlay.kernel.system import LINUX, is_root

CLONE_NEWNS = 0x0002_0000
CLONE_NEWNET = 0x4000_0000
CLONE_NEWPID = 0x2000_0000
_CLONE_NEWUTS = 0x0400_0000
_HOSTNAME_BYTES_MAX = 64
_MS_REC = 0x4000
_MS_PRIVATE = 0x4_0000
_MS_BIND = 0x1000
_MS_NOSUID, _MS_NODEV = 2, 4
_MNT_DETACH, _UMOUNT_NOFOLLOW = 2, 8
_MFD_CLOEXEC = 1
_PR_SET_PDEATHSIG = 1
_PR_SET_NAME = 15
_PR_SET_NO_NEW_PRIVS = 38
_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN = 424, 434  # on x86, ARM, RISC-V, PowerPC and s390 alike
_PARENT_POLL_S = 0.2
_STAT_STATE, _STAT_THREADS, _STAT_START_TIME = 0, 17, 19  # positions in /proc/<pid>/stat, after the name

FORBIDDEN_HINT = "this container or chroot forbids it: use a privileged container, a VM, or the simulation"

_libc = ctypes.CDLL(None, use_errno=True)


class Identity(msgspec.Struct, frozen=True):
    """Identifies a process uniquely. Process ids are reused, but not with the same boot and start time."""

    boot: str
    pid: int
    started: int
    """Clock ticks since boot."""

    @classmethod
    def of(cls, pid: int) -> Identity:
        """Identify a running process. Raises ProcessLookupError if there is none."""
        return cls(boot_id(), pid, _started(pid))

    @property
    def alive(self) -> bool:
        """Whether any thread of the process still runs, so that it may hold files and ports."""
        if self.boot != boot_id():
            return False
        try:
            return _started(self.pid) == self.started
        except ProcessLookupError:
            return False


def boot_id() -> str:
    """Return the kernel's identifier of the current boot."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def fork_init(main: Callable[[], object]) -> int:
    """Run `main` as process 1 of new PID, mount, network and UTS namespaces. Return the id for `end_init`.

    The child gets its own `/proc` and dies with the calling thread. Without root, it is also in a new user
    namespace. Raises Unavailable if this is forbidden.
    """
    reader, writer = os.pipe()
    with open(reader, "rb") as report:
        try:
            if is_root():
                pid = _fork_in_pid_namespace()
            else:
                pid = _fork_in_user_namespace(writer)
            if pid == 0:
                report.close()
                run_to_end(lambda: _init_main(main, writer))
        finally:
            os.close(writer)
        try:
            # The child writes an empty line on success, and the problem otherwise.
            line = report.readline().decode() or "the process was killed while it created namespaces"
            problem = line.strip()
            if problem:
                if is_root():
                    raise Unavailable(problem, hint=FORBIDDEN_HINT)
                raise user_namespace.refusal(problem)
        except BaseException:
            end_init(pid)
            raise
    return pid


def end_init(pid: int) -> None:
    """Kill what `fork_init` started, and wait until every process in its namespaces is gone."""
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL if is_root() else signal.SIGUSR1)
    os.waitpid(pid, 0)


def _fork_in_user_namespace(report: int) -> int:
    """Fork an intermediate process, which creates a user namespace and forks process 1.

    Returns 0 in process 1, and the id of the intermediate process in the caller. The caller cannot create the
    user namespace itself: it may have threads, and could never leave again. After its fork, the intermediate
    process only waits for `end_init`.
    """
    caller = os.getpid()
    pid = os.fork()
    if pid:
        return pid
    init_pid = None
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        with _reporting_to(report):
            user_namespace.create()
            die_with_parent()
            _check(_libc.unshare(CLONE_NEWPID), "cannot create a PID namespace")
            init_pid = os.fork()
        if init_pid:
            close_all_but()
            if os.getppid() == caller:  # It may have died before `die_with_parent`.
                signal.sigwait([signal.SIGUSR1])
            os.kill(init_pid, signal.SIGKILL)
            os.waitpid(init_pid, 0)
    finally:
        # Only process 1 returns. The intermediate process must never run the caller's code.
        if init_pid != 0:
            os._exit(0)
    return 0


def _fork_in_pid_namespace() -> int:
    original_fd = os.open("/proc/self/ns/pid", os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.unshare(CLONE_NEWPID), "cannot create a PID namespace")
        try:
            pid = os.fork()
        finally:
            if os.getpid() != 1:  # later children of this process stay in its own namespace
                _check(_libc.setns(original_fd, CLONE_NEWPID), "cannot return to the PID namespace")
    finally:
        os.close(original_fd)
    return pid


def fork(main: Callable[[], object]) -> int:
    """Run `main` in a child process, which then exits. Return the child's id."""
    pid = os.fork()
    if pid == 0:
        run_to_end(main)
    return pid


def wait_for_exit(pid: int) -> int:
    """Wait for a child, and return its exit status or the negated number of the signal that ended it."""
    _, wait_status = os.waitpid(pid, 0)
    return os.waitstatus_to_exitcode(wait_status)


@contextmanager
def handling(number: signal.Signals, handler: Callable[[int, Any], object] | int) -> Iterator[None]:
    """Handle a signal this way until the `with` block ends."""
    previous_handler = signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, previous_handler)


def run_to_end(main: Callable[[], object]) -> NoReturn:
    """Run `main` and exit. Call this in a forked child, so that no exception reaches the parent's code."""
    status = 1
    try:
        main()
        status = 0
    except SystemExit as ending:
        status = ending.code if isinstance(ending.code, int) else 1
    except BaseException:
        import traceback

        with suppress(OSError):
            os.write(2, traceback.format_exc().encode())
    finally:
        os._exit(status)


def die_with_parent() -> None:
    """Have this process killed when its parent thread ends. A parent that is already dead is not noticed."""
    if LINUX:
        _check(_libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0), "prctl")
    else:
        threading.Thread(target=_follow_parent, args=(os.getppid(),), daemon=True).start()


def forbid_new_privileges() -> None:
    """Stop set-user-ID programs, such as sudo, from giving privileges to this process or its children."""
    _check(_libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "prctl")


def _follow_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(_PARENT_POLL_S)
    os.kill(os.getpid(), signal.SIGKILL)


def open_pidfd(pid: int) -> int:
    """A descriptor that is readable once the process ends. conda-forge's Python lacks `os.pidfd_open`."""
    fd: int = _libc.syscall(ctypes.c_long(_SYS_PIDFD_OPEN), ctypes.c_long(pid), ctypes.c_long(0))
    if fd < 0:
        raise OSError(ctypes.get_errno(), f"pidfd_open: {os.strerror(ctypes.get_errno())}")
    return fd


def signal_pidfd(pidfd: int, number: int) -> None:
    """Send a signal to the process of a pidfd. conda-forge's Python lacks `signal.pidfd_send_signal` too."""
    arguments = map(ctypes.c_long, (_SYS_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0))
    if _libc.syscall(*arguments) < 0:
        raise OSError(ctypes.get_errno(), f"pidfd_send_signal: {os.strerror(ctypes.get_errno())}")


def open_memory_file() -> int:
    """A descriptor of a new file that has no path. conda-forge's Python also lacks `os.memfd_create`."""
    fd: int = _libc.memfd_create(b"birdhouse", _MFD_CLOEXEC)
    if fd < 0:
        raise OSError(ctypes.get_errno(), f"memfd_create: {os.strerror(ctypes.get_errno())}")
    return fd


def set_name(name: str) -> None:
    """Set the process name that `ps` shows, truncated to 15 bytes. Does nothing except on Linux."""
    if LINUX:
        _libc.prctl(_PR_SET_NAME, name.encode()[:15], 0, 0, 0)


def bind_mount(source: Path, target: Path) -> None:
    """Make `source` appear at `target`, in this process's mount namespace."""
    _mount(source, target, kind="", flags=_MS_BIND)


def mount_tmpfs(target: Path, size_bytes: int) -> None:
    """Mount a tmpfs at `target`, in this process's mount namespace."""
    _mount(Path("tmpfs"), target, kind="tmpfs", flags=0, options=f"size={size_bytes}")


def mount_ext4(device: Path, target: Path, options: str) -> None:
    """Mount a block device at `target`, in this process's mount namespace."""
    _mount(device, target, "ext4", _MS_NOSUID | _MS_NODEV, options)


def unmount(target: Path) -> None:
    """Remove a mount. Its file system lives on until its last open file is closed."""
    _check(_libc.umount2(bytes(target), _MNT_DETACH | _UMOUNT_NOFOLLOW), f"cannot unmount {target}")


def join(fd: int, kind: int) -> None:
    """Enter the namespace that `fd` refers to; for PID namespaces, the next child will be inside."""
    _check(_libc.setns(fd, kind), "cannot enter a namespace")


def unshare_mounts() -> None:
    """Move this process into a private mount namespace."""
    _check(_libc.unshare(CLONE_NEWNS), "cannot create a mount namespace")
    _mount(Path("none"), Path("/"), "", _MS_REC | _MS_PRIVATE)


@contextmanager
def hostname(name: str) -> Iterator[None]:
    """Processes that start in the `with` block have this host name. The machine keeps its own."""
    original_fd = os.open("/proc/thread-self/ns/uts", os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.unshare(_CLONE_NEWUTS), "cannot create a UTS namespace")
        socket.sethostname(name.encode()[:_HOSTNAME_BYTES_MAX].decode(errors="ignore"))
        yield
    finally:
        join(original_fd, _CLONE_NEWUTS)
        os.close(original_fd)


def default_signals() -> None:
    """Reset the signal handling that a forked child has inherited."""
    signal.set_wakeup_fd(-1)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # under nohup the whole run outlives the terminal
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def close_all_but(*keep: int) -> None:
    """Close every descriptor above stderr that is not listed."""
    first_to_close = 3
    for fd in sorted(keep):
        os.closerange(first_to_close, fd)
        first_to_close = max(first_to_close, fd + 1)
    os.closerange(first_to_close, os.sysconf("SC_OPEN_MAX"))


def prepare_log(path: Path) -> None:
    """Make `path` this process's stdout and stderr."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    os.dup2(fd, 1)
    os.dup2(fd, 2)
    os.close(fd)
    # A test runner or an embedding program may have replaced these.
    sys.stdout, sys.stderr = (os.fdopen(number, "w", buffering=1, closefd=False) for number in (1, 2))


def _init_main(main: Callable[[], object], report: int) -> None:
    """Enter new namespaces and run `main`. First writes an error, or an empty line, to `report`."""
    die_with_parent()
    default_signals()
    with _reporting_to(report):
        unshare_mounts()
        _mount(Path("proc"), Path("/proc"), "proc", 0)
        _check(_libc.unshare(CLONE_NEWNET), "cannot create a network namespace")
        # `hostname` needs a UTS namespace to return to. Without root, it cannot enter the machine's.
        _check(_libc.unshare(_CLONE_NEWUTS), "cannot create a UTS namespace")
    os.write(report, b"\n")
    os.close(report)
    main()


@contextmanager
def _reporting_to(report: int) -> Iterator[None]:
    """If the block fails, write the reason to `report` and exit."""
    try:
        yield
    except (Unavailable, OSError) as error:
        reason = error.strerror if isinstance(error, OSError) else error.problem
        os.write(report, f"{reason}\n".encode())
        os._exit(1)


def _started(pid: int) -> int:
    """A process's start time, in clock ticks since boot. Raises ProcessLookupError if it has ended."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(errors="replace")
    except (FileNotFoundError, ProcessLookupError):
        raise ProcessLookupError(pid) from None
    # The process name may contain any character, so split after its closing parenthesis.
    _, _, after_name = stat.rpartition(")")
    fields = after_name.split()
    # The state is that of the main thread, which may end before the others.
    main_thread_ended = fields[_STAT_STATE] in "ZX"  # a zombie, or dead
    if main_thread_ended and int(fields[_STAT_THREADS]) <= 1:
        raise ProcessLookupError(pid)
    return int(fields[_STAT_START_TIME])


def _mount(source: Path, target: Path, kind: str, flags: int, options: str = "") -> None:
    arguments = (
        str(source).encode(),
        str(target).encode(),
        kind.encode() or None,
        flags,
        options.encode() or None,
    )
    _check(_libc.mount(*arguments), f"cannot mount {target}")


def _check(result: int, what: str) -> None:
    if result != 0:
        code = ctypes.get_errno()
        if code in (errno.EPERM, errno.EACCES):
            raise Unavailable(f"{what}: {os.strerror(code)}", hint="run as root")
        raise OSError(code, f"{what}: {os.strerror(code)}")
