"""User namespaces, in which an ordinary user may create the other kinds of namespace.

The user keeps their own id inside, and is not mapped to root. Programs such as mosquitto would otherwise try
to switch to a user that does not exist there, and the owner of a network would have two ids. Capabilities
reach programs as ambient ones instead. They apply only to what is created inside the namespace.

Source: user_namespaces(7), capabilities(7), ioctl_ns(2).
"""

from __future__ import annotations

import ctypes
import errno
import os
from pathlib import Path

from underlay.errors import Unavailable

SUDO_HINT = "run it with sudo; the simulation needs no root"
PROC = Path("/proc")

_CLONE_NEWUSER = 0x1000_0000
_NS_GET_USERNS = 0xB701
_CAP_HEADER = (ctypes.c_uint32 * 2)(0x2008_0522, 0)  # version 3, this process
_PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE = 47, 2
# Positions in the result of `_capabilities`.
_PERMITTED_LOW, _INHERITABLE_LOW = 1, 2
_PERMITTED_HIGH, _INHERITABLE_HIGH = 4, 5
# Each row has a sysctl, the value that forbids user namespaces, and the explanation.
_SWITCHES = (
    ("user.max_user_namespaces", "0", "user namespaces are disabled"),
    ("kernel.unprivileged_userns_clone", "0", "only root may create user namespaces"),
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "AppArmor restricts user namespaces"),
)

_libc = ctypes.CDLL(None, use_errno=True)


def create() -> None:
    """Move this process, which must have one thread, into a new user namespace. Raises OSError."""
    uid, gid = os.geteuid(), os.getegid()
    _check(_libc.unshare(_CLONE_NEWUSER), "cannot create a user namespace")
    settings = {"setgroups": "deny", "uid_map": f"{uid} {uid} 1", "gid_map": f"{gid} {gid} 1"}
    for name, text in settings.items():
        try:
            Path("/proc/self", name).write_text(text)
        except OSError as error:
            raise OSError(error.errno, f"cannot write /proc/self/{name}: {error.strerror}") from error
    _pass_on_capabilities()


def join_owner_of(namespace_fd: int) -> None:
    """Enter the user namespace that another namespace belongs to, unless this process is in it."""
    owner = _libc.ioctl(namespace_fd, ctypes.c_ulong(_NS_GET_USERNS))
    _check(owner, "cannot find a user namespace")
    try:
        if not os.path.samestat(os.fstat(owner), os.stat("/proc/self/ns/user")):
            _check(_libc.setns(owner, _CLONE_NEWUSER), "cannot enter a user namespace")
            _pass_on_capabilities()
    finally:
        os.close(owner)


def refusal(problem: str) -> Unavailable:
    """The error for a failed attempt to use a user namespace, with the setting that explains it."""
    for name, forbidding_value, meaning in _SWITCHES:
        if _read(PROC / "sys" / name.replace(".", "/")) == forbidding_value:
            return Unavailable(f"{meaning}: {name} is {forbidding_value}", hint=SUDO_HINT)
    if "Seccomp:\t2" in _read(PROC / "self/status"):
        cause = "this process has a seccomp filter, as in a container"
    else:
        cause = "a container, a chroot or a security module may forbid it"
    return Unavailable(f"{problem}; {cause}", hint=SUDO_HINT)


def _pass_on_capabilities() -> None:
    """Let programs inherit this process's capabilities, which `exec` takes from every user but root."""
    sets = _capabilities()
    # A capability can be ambient only if it is inheritable, so copy the permitted set to that one.
    sets[_INHERITABLE_LOW] = sets[_PERMITTED_LOW]
    sets[_INHERITABLE_HIGH] = sets[_PERMITTED_HIGH]
    _check(_libc.capset(_CAP_HEADER, sets), "cannot set capabilities")
    permitted_bits = (sets[_PERMITTED_HIGH] << 32) | sets[_PERMITTED_LOW]
    for capability in range(permitted_bits.bit_length()):
        arguments = map(ctypes.c_ulong, (_PR_CAP_AMBIENT_RAISE, capability, 0, 0))
        _check(_libc.prctl(_PR_CAP_AMBIENT, *arguments), "cannot pass on capabilities")


def _capabilities() -> ctypes.Array[ctypes.c_uint32]:
    """The low words of the effective, permitted and inheritable sets, then their high words."""
    sets = (ctypes.c_uint32 * 6)()
    _check(_libc.capget(_CAP_HEADER, sets), "cannot read capabilities")
    return sets


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def _check(result: int, what: str) -> None:
    if result < 0:
        code = ctypes.get_errno()
        if code == errno.ENOSPC:
            reason = "user.max_user_namespaces is reached"
        else:
            reason = os.strerror(code)
        raise OSError(code, f"{what}: {reason}")
