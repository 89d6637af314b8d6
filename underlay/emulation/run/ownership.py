"""Gives a run's files to the user who called sudo, and gives a daemon's files back at the next start.

The user must be able to delete a kept folder, and a daemon that drops root must be able to open its files
again. So their owner is saved in an extended attribute that only root can set (xattr(7)).
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from underlay.kernel.users import sudo_caller

_OWNER = "trusted.birdhouse.owner"


def chown_entry_to_sudo_user(path: Path) -> None:
    """Under sudo, give one file, link or folder to the user who called sudo."""
    caller = sudo_caller()
    if caller is None:
        return
    with suppress(OSError):  # Some file systems have no extended attributes.
        details = path.lstat()
        if details.st_uid not in (0, caller.uid) and hasattr(os, "setxattr"):
            os.setxattr(path, _OWNER, f"{details.st_uid}:{details.st_gid}".encode(), follow_symlinks=False)
    with suppress(OSError):
        os.chown(path, caller.uid, caller.gid, follow_symlinks=False)


def restore_owners(folder: Path) -> None:
    """Give back everything in `folder` that was taken from a user other than root."""
    for path in (folder, *folder.rglob("*")):
        with suppress(OSError):  # Most files have no saved owner.
            uid, gid = os.getxattr(path, _OWNER, follow_symlinks=False).split(b":")
            os.chown(path, int(uid), int(gid), follow_symlinks=False)
            os.removexattr(path, _OWNER, follow_symlinks=False)
