"""Runs Birdhouse as on another system, or without some packages, in a process and in all that it starts.

Only Birdhouse's own modules and Mininet's see the other system. The standard library and other packages still
run on Linux, so they keep the real modules.
"""

import builtins
import errno
import os
import sys
from pathlib import Path
from types import ModuleType

OURS = ("birdhouse", "underlay", "edge", "kv", "gateway", "topologies", "mininet")

_CONDA = {"os": "pidfd_open memfd_create copy_file_range", "signal": "pidfd_send_signal"}
_MACOS = {
    "os": "pidfd_open sched_getaffinity sched_setaffinity sched_setscheduler fdatasync posix_fallocate "
    "posix_fadvise pipe2 eventfd memfd_create waitid O_DIRECT O_TMPFILE",
    "signal": "pidfd_send_signal",
    "socket": "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_INFO AF_NETLINK AF_PACKET SOCK_NONBLOCK SOCK_CLOEXEC "
    "SOCK_SEQPACKET",
    "select": "epoll",
}
_WINDOWS = {
    "os": f"{_MACOS['os']} fork register_at_fork geteuid getuid setsid sysconf statvfs chown lchown killpg "
    "pread pwrite uname nice getloadavg mkfifo O_DIRECTORY O_CLOEXEC O_NONBLOCK WNOHANG",
    "signal": "pidfd_send_signal SIGKILL SIGHUP SIGALRM SIGVTALRM SIGCHLD SIGSTOP SIGCONT SIGUSR1 SIGPIPE "
    "alarm pause setitimer pthread_kill pthread_sigmask",
    "socket": f"{_MACOS['socket']} AF_UNIX",
    "select": "epoll poll",
    "time": "clock_gettime CLOCK_MONOTONIC tzset",
}
LACKS = {"linux": {}, "conda": _CONDA, "darwin": _MACOS, "win32": _WINDOWS}
NO_MODULES = {"win32": ("fcntl", "resource", "pwd", "grp", "termios", "pty", "tty", "uvloop")}


def environment(folder, system, without=(), one_address=False):
    """The environment of such a process. `one_address` leaves only 127.0.0.1, as on a new Mac."""
    folder = Path(folder, "site")
    folder.mkdir(exist_ok=True)
    call = f"become({system!r}, {tuple(without)!r}, {one_address})"
    (folder / "sitecustomize.py").write_text(f"{Path(__file__).read_text()}\n{call}\n")
    paths = filter(None, (str(folder), os.environ.get("PYTHONPATH")))
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}


class _View(ModuleType):
    """A module without some of its names, and with others replaced."""

    def __init__(self, name, gone, replaced):
        self.__dict__.update(replaced, _name=name, _gone=gone)

    def __getattr__(self, name):
        if name in self._gone:
            raise AttributeError(f"module {self._name!r} has no attribute {name!r}")
        return getattr(sys.modules[self._name], name)

    def __setattr__(self, name, value):
        setattr(sys.modules[self._name], name, value)


def become(system, without, one_address):
    for name in without:
        sys.modules[name] = None
    lacks, replaced = LACKS[system], {}
    if system in ("darwin", "win32"):
        replaced = _replacements(system, one_address)
        sys.addaudithook(_no_proc)
    views = {
        name: _View(name, lacks.get(name, "").split(), replaced.get(name, {})) for name in (*lacks, *replaced)
    }
    real_import = builtins.__import__

    def importing(name, globals=None, locals=None, fromlist=(), level=0):  # noqa: A002
        ours = (globals or {}).get("__name__", "").partition(".")[0] in OURS
        if ours and name in NO_MODULES.get(system, ()):
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        module = real_import(name, globals, locals, fromlist, level)
        return views.get(name, module) if ours else module

    builtins.__import__ = importing


def _no_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc"):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", str(arguments[0]))


def _replacements(system, one_address):
    import fcntl
    import socket

    def libc(*_, **__):
        if system == "win32":
            raise TypeError("Windows has no library of the program itself")
        return object()  # Birdhouse calls only functions of Linux in it.

    def open_file(path, *arguments, **options):
        if os.path.isdir(path):
            raise PermissionError(errno.EACCES, "Permission denied", str(path))
        return os.open(path, *arguments, **options)

    def fsync(fd):
        if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            raise OSError(errno.EBADF, "Bad file descriptor")
        os.fsync(fd)

    def control(fd, command, *arguments):
        return os.fsync(fd) if command == 51 else fcntl.fcntl(fd, command, *arguments)  # F_FULLFSYNC

    class Socket(socket.socket):
        def setsockopt(self, level, option, value):
            if (level, option) == (socket.IPPROTO_TCP, 0x10):  # TCP_KEEPALIVE
                option = socket.TCP_KEEPIDLE
            super().setsockopt(level, option, value)

        def bind(self, address):
            if one_address and address[0] != "127.0.0.1":
                raise OSError(errno.EADDRNOTAVAIL, "Can't assign requested address")
            super().bind(address)

    both = {"sys": {"platform": system}, "ctypes": {"CDLL": libc, "PyDLL": libc}}
    if system == "win32":
        return {**both, "os": {"open": open_file, "fsync": fsync}}
    return {**both, "fcntl": {"fcntl": control}, "socket": {"socket": Socket}}
