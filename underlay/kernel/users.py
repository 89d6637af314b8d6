"""The Unix users that Birdhouse tells apart: the owner of a network, guests, and the user that runs jobs."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from underlay.kernel.system import is_root

GUEST_IP = "127.0.0.254"
"""The source address, inside a device, of forwarded connections that a user other than the owner made."""
BOARD_PORTS = range(61_000, 65_536)
"""The source ports of attached boards, which share a device's address. Linux itself chooses lower ones."""


class User(NamedTuple):
    uid: int
    gid: int


NOBODY = User(65_534, 65_534)
_ROOT_UID = 0


def sudo_caller() -> User | None:
    """Return the ordinary user who ran `sudo`. None unless running as root under sudo."""
    if not is_root():
        return None
    uid = os.environ.get("SUDO_UID", "")
    gid = os.environ.get("SUDO_GID", "")
    if not (uid.isdecimal() and gid.isdecimal()):
        return None
    if int(uid) == _ROOT_UID:
        return None
    return User(int(uid), int(gid))


def is_mapped(user: User) -> bool:
    """Whether the user exists in this user namespace. Under `unshare -r`, only root does."""
    return _is_in_map(user.uid, "uid_map") and _is_in_map(user.gid, "gid_map")


def is_machine_root() -> bool:
    """Whether this process is the machine's root, and not an ordinary user who is root in a namespace."""
    try:
        return is_root() and os.stat("/proc/version").st_uid == _ROOT_UID  # The machine's root owns it.
    except OSError:
        return is_root()


def is_owner(uid: int | None) -> bool:
    """Whether `uid` is root, this process's user, or the user who ran `sudo`. An unknown user is not."""
    if uid is None:
        return False
    caller = sudo_caller()
    if uid in (_ROOT_UID, os.geteuid()):
        return True
    return caller is not None and uid == caller.uid


def _is_in_map(number: int, map_name: str) -> bool:
    try:
        lines = Path("/proc/self", map_name).read_text().splitlines()
    except OSError:  # This system has no user namespaces.
        return True
    for line in lines:
        first, _first_outside, count = map(int, line.split())
        if first <= number < first + count:
            return True
    return False
