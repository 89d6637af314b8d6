"""Prepares a forked child that runs a job's code."""

from __future__ import annotations

import gc

from underlay.kernel.system import is_root
from underlay.kernel.users import NOBODY, User, is_machine_root, is_mapped, sudo_caller


def job_user(allow_root: bool) -> User | None:
    """The user that jobs switch to: the sudo caller, or else `nobody` in place of root. None: no switch."""
    user = sudo_caller()
    if user is None and is_root() and not allow_root:
        user = NOBODY
    if user is not None and not is_mapped(user) and not is_machine_root():
        return None  # An ordinary user ran `unshare -r`, and jobs run as that user.
    return user


def drop_privileges(user: User | None) -> None:
    """Switch to `user`, if any. This is irreversible."""
    if user is not None:
        from underlay.kernel.privileges import become  # noqa: PLC0415 - Windows cannot import it

        become(user)


def tune_memory() -> None:
    """Avoid page faults in a forked child."""
    gc.freeze()  # a collection would copy every page that is shared with the parent
    gc.set_threshold(100_000)  # tasks make many small objects, and rarely a cycle
    bytes(16 << 20)  # after freeing a block, glibc reuses smaller ones (mallopt(3), M_MMAP_THRESHOLD)
