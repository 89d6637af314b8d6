"""Lets a program that drops root write to its folder, and keeps the machine's other users out.

A daemon chooses its user itself, so its folder must be writable for all. The run's folder `devices` protects
it, because only the user who started the run may enter that. The daemon cannot pass there either, and often
not through the home folder above it. So it gets a second path, the *alias*:

    /run/birdhouse-programs/KEY/cam1    in the run's mount namespace, a bind mount of devices/cam1
    /run/birdhouse-programs/KEY         outside it, a link to devices, which grants no access

KEY depends only on where `devices` is. So paths that a program stores in a kept folder stay valid.
"""

from __future__ import annotations

import hashlib
import stat
from contextlib import suppress
from pathlib import Path

from underlay.emulation.run.cleanup import Journal, state_directory
from underlay.emulation.run.ownership import chown_entry_to_sudo_user
from underlay.kernel.processes import bind_mount, mount_tmpfs

_ALIASES = Path("/run/birdhouse-programs")
_TMPFS_BYTES = 1 << 20


def alias_of(device_folder: Path) -> Path:
    """The path at which a device's programs see its folder."""
    key = hashlib.sha256(bytes(device_folder.parent.resolve())).hexdigest()[:16]
    return _ALIASES / key / device_folder.name


def mount_alias(device_folder: Path, run: str) -> bool:
    """Mount the alias of a device's folder, if it is missing. Call it as root, in the run's mount namespace.

    Returns False, and mounts nothing, if other users cannot be kept out.
    """
    devices = device_folder.parent
    if device_folder.is_symlink() or not _make_private(devices):
        return False
    alias = alias_of(device_folder)
    all_devices = alias.parent
    if all_devices.is_symlink() or not all_devices.exists():  # A killed run leaves its link behind.
        _make_searchable_folder(_ALIASES)
        Journal(state_directory() / run).record("scratch", all_devices)
        all_devices.unlink(missing_ok=True)
        all_devices.symlink_to(devices.resolve())
        mount_tmpfs(_ALIASES, _TMPFS_BYTES)
        _make_searchable_folder(all_devices)
    if not alias.exists():
        _make_searchable_folder(device_folder)
        alias.mkdir()
        bind_mount(device_folder, alias)
    return True


def _make_private(folder: Path) -> bool:
    with suppress(OSError):  # FAT and some shared folders of virtual machines have fixed permissions.
        folder.chmod(0o700)
    chown_entry_to_sudo_user(folder)
    return stat.S_IMODE(folder.stat().st_mode) == 0o700


def _make_searchable_folder(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    folder.chmod(0o755)  # whatever the umask is
