"""`birdhouse kv restore`: builds the disks of a new store from a backup file.

`service.json` is written last. Until then a marker shows that the folder may be cleared by the next restore.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from time import time

from msgspec.structs import replace

from kv.limits import INLINE_BYTES_MAX
from kv.operations import Command
from kv.service.bootstrap import new_tier
from kv.service.recovery.backup_file import Backup, Header, Keys, read, verify
from kv.service.recovery.offline import REVISION_GAP, Disks, OfflineReplica
from kv.service.service import Service, change_lock, exists, has_foreign_files, save
from kv.service.serving import SETTINGS
from kv.sharding.machine import config_command
from kv.slots import slot_of
from kv.tiers import Kind
from underlay.errors import InputError, RunFailed
from underlay.support.files import create_folder, sync_path
from underlay.support.stages import announce

_MARKER = "unfinished-restore"


def restore(
    path: Path,
    folder: Path,
    *,
    kind: Kind | None = None,
    hosts: int | None = None,
    groups: int | None = None,
    replicas: int | None = None,
) -> Backup:
    """Create a store with a backup's keys in a new or empty folder. `serve` then starts it.

    Kind and size are the original's by default. Keys that have expired since the backup are left out. Raises
    InputError for a bad file, folder or size, and RunFailed if the disk fails. Neither leaves files behind.
    """
    backup = verify(path)
    header = backup.header
    # The backup's sizes are the defaults only for a store of the same kind.
    if kind in (None, header.kind):
        hosts = hosts or header.hosts
        groups = groups or header.groups
        replicas = replicas or min(hosts, header.replicas)
    service = Service(new_tier(kind or header.kind, hosts, groups, replicas, SETTINGS))
    announce("creating the store")
    try:
        with _building(folder):
            with Disks(folder, service) as disks:
                expired = _fill(disks, path, header)
            sync_path(folder)
            save(folder, service)
    except OSError as error:
        raise RunFailed(f"{folder}: nothing was restored: {error.strerror or error}") from error
    return replace(backup, expired=expired)


@contextmanager
def _building(folder: Path) -> Iterator[None]:
    """Provide a locked, empty folder, and undo everything if the block fails."""
    try:
        created = [path for path in (folder, *folder.parents) if not path.exists()]
        create_folder(folder, mode=0o700)
        _check_empty(folder)
    except OSError as error:
        raise InputError(f"cannot be used: {error.strerror}", file=folder) from error
    with change_lock(folder) as lock:
        _check_empty(folder)
        try:
            (folder / _MARKER).touch()
            _remove_hosts(folder)
            yield
        except BaseException:
            if not exists(folder):
                _remove_hosts(folder)
                (folder / _MARKER).unlink(missing_ok=True)
                lock.unlink()
                with suppress(OSError):
                    for path in created:
                        path.rmdir()
            raise
        (folder / _MARKER).unlink()


def _check_empty(folder: Path) -> None:
    # The files of an interrupted restore do not count.
    has_other_files = has_foreign_files(folder) and not (folder / _MARKER).exists()
    if has_other_files or exists(folder):
        raise InputError("is not empty", file=folder, hint="choose a new folder with --dir")


def _remove_hosts(folder: Path) -> None:
    for host in (*folder.glob("store[1-9]"), *folder.glob("store[1-9][0-9]")):
        shutil.rmtree(host)


def _fill(disks: Disks, path: Path, header: Header) -> int:
    """Write the keys to one replica of each group, and copy it. Return the number of those that had expired.

    The controller founds itself when it is started.
    """
    configuration = disks.tier.initial()
    replicas = {group: OfflineReplica(disks, members[0]) for group, members in disks.tier.groups.items()}
    for replica in replicas.values():
        replica.keys.skip_to(header.revision + REVISION_GAP)
        if disks.tier.kind == "sharded":
            replica.execute(config_command(configuration))
    owners = [replicas[group] for group in configuration.table()]
    now_ms = time() * 1000
    expired = 0
    for frame in read(path, "restoring the keys"):
        if not isinstance(frame, Keys):
            continue
        for key, value, expires_ms in frame.items:
            if 0 < expires_ms <= now_ms:
                expired += 1
                continue
            replica = owners[slot_of(key)]
            command: Command = (b"SET", key, value)
            if len(value) > INLINE_BYTES_MAX:
                command = (b"@SET", key, replica.keep(value).encode())
            if expires_ms:
                command += (b"PXAT", b"%d" % expires_ms)
            failure = replica.execute(command).failure
            if failure:
                raise InputError(f"the key {key[:80]!r} cannot be restored: {failure}", file=path)
    announce("copying the replicas")
    for replica in replicas.values():
        replica.found_group(epoch=0)
    return expired
