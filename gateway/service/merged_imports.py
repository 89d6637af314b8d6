"""Makes imports permanent when a backup is merged into a running store.

A reading may have come by an import on one side and live on the other. A merge keeps one value for each key,
so the claims (`gateway.retention.claims`) no longer show that, and an undo would remove the live reading.
Every restore is such a merge, because sensors may send while it runs.
"""

from __future__ import annotations

from pathlib import Path

from gateway.catalogue import read_catalogue
from gateway.retention.claims import ClaimKey
from gateway.store_script import Script
from gateway.undo import merged_key
from kv.client.tcp_client import StoreFailed, value_of
from kv.service.connection import Connection, Where, use
from kv.service.recovery.backup_file import Keys, read
from underlay.errors import InputError, RunFailed


def prepare_merge(backup: Path, where: Where) -> None:
    """Call before the first key is restored. Raises InputError or RunFailed."""
    _run(forbid_undo(_imports_in(backup)), where, failure="nothing was restored")


def finish_restore(backup: Path, where: Where) -> None:
    """Call after restoring to a store that was empty. Raises RunFailed."""
    _run(_make_permanent(_imports_in(backup)), where, failure="repeat the restore with --merge")


def _run(script: Script[None], where: Where, *, failure: str) -> None:
    async def run(client: Connection) -> None:
        value = None
        while True:
            try:
                command, _ = script.send(value)
            except StopIteration:
                return
            value = value_of(await client.store.do(command))

    try:
        use(where, run)
    except StoreFailed as error:
        raise RunFailed(f"{failure}: {error} (is `birdhouse serve` running?)") from error


def forbid_undo(backup_ids: list[str]) -> Script[None]:
    """Cover these imports and those of the store. Raises InputError if an undo has begun."""
    entries = yield from read_catalogue()
    for entry in entries:
        if entry.state == "undoing" and not (yield (b"EXISTS", merged_key(entry.id)), ""):
            hint = f"finish that first with `birdhouse imports undo {entry.id}`"
            raise InputError(f"import {entry.id} is being undone", hint=hint)
    yield from _make_permanent(backup_ids + [entry.id for entry in entries if entry.state != "undone"])


def _make_permanent(import_ids: list[str]) -> Script[None]:
    for import_id in import_ids:
        yield (b"SET", merged_key(import_id), b""), ""


def _imports_in(backup: Path) -> list[str]:
    ids: set[str] = set()
    for frame in read(backup):
        if isinstance(frame, Keys):
            claims = (ClaimKey.parse(key) for key, _, _ in frame.items)
            ids.update(claim.import_id for claim in claims if claim is not None)
    return sorted(ids)
