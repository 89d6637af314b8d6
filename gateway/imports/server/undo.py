"""Removes the readings that only one import has brought. See also `gateway.storage.retention.claims`.

A *claim* lists loose readings of an import. Each claim is deleted in one transaction, together with its
readings and their chunks. All state is in the store, so any gateway can continue an undo, and several may do
so at once. Retention and the other gateways treat these deletions like a client's.

The undo visits a device's claims first, and then its blocks. A packer only moves readings from claims to
blocks, so no reading is missed. Last, it corrects the device's gap records (`undo_gaps`).

A *loose* reading has its own key, until the packer moves it into a block (`gateway.storage.series`). A
claim's *mark* is a checksum of a stored value. Only a reading that still matches its mark is deleted.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence, Set

import msgspec
from msgspec.structs import replace

from edge.observation import alternate_keys
from gateway.imports.server.undo_gaps import GapChange, StoreRecord, gap_changes
from gateway.imports.server.undo_safety import Unsafe, check_permit, hold_restores, release_restores
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.import_records.catalogue import State, Status, read_description, update_status
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.large_observations import Manifest, stored_observation
from gateway.storage.retention import claims
from gateway.storage.retention.claims import UNMARKED, ClaimKey, ImportClaim
from gateway.storage.retention.pages import Row, kind_of
from gateway.storage.retention.slot_access import chunk_owners
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.keys import PREFIX as BLOCKS
from gateway.storage.series.keys import BlockKey, end_of

STEPS_MAX = 40
"""The most steps per request, so that it ends in time on a slow disk too. A step has at most two writes."""
_LISTED_CLAIMS = 16
_AMONG_BLOCKS = b"~"
"""Precedes a position among blocks, so that it sorts after those among claims."""
_AMONG_GAPS = b"\x7f"
"""Precedes a position among gap records, which sorts last."""
_NEXT_DEVICE = b""
"""The position after a device's last step, which is also the start of the next device."""


class UndoProgress(msgspec.Struct, frozen=True):
    """The outcome of one request. Repeat it until the state is `undone`."""

    state: State
    removed: int
    """The number of readings that this request has deleted."""


def undo_some(import_id: str, store: StoreRecord) -> Script[UndoProgress | Unsafe | None]:
    """Begin or continue an undo. None if there is no such import."""
    description = yield from read_description(import_id)
    if description is None:
        return None
    unsafe = yield from hold_restores(import_id)
    if unsafe:
        return unsafe
    status = yield from update_status(import_id, lambda status: replace(status, state="undoing"))
    if status is None:
        yield from release_restores(import_id)
        return None
    devices = description.devices
    device, start = status.position
    index = bisect_left(devices, device)
    changes = yield from gap_changes(description.dated_runs)
    removed = 0
    for _ in range(STEPS_MAX):
        if index == len(devices):
            break
        if not start.startswith(_AMONG_GAPS):
            step = _block_step if start.startswith(_AMONG_BLOCKS) else _claim_step
            start, deleted = yield from step(import_id, devices[index], start)
            removed += deleted
        if start.startswith(_AMONG_GAPS):
            start = yield from _gap_step(import_id, changes.get(devices[index], ()), start, store)
        if start == _NEXT_DEVICE:
            index += 1

    def advanced(status: Status) -> Status:
        if index == len(devices) or status.state == "undone":
            return replace(status, state="undone", position=("", b""))
        # Another gateway may have got further, so never move the position back.
        return replace(status, position=max(status.position, (devices[index], start)))

    status = yield from update_status(import_id, advanced)
    if status is None or status.state == "undone":
        yield from release_restores(import_id)
    return UndoProgress(status.state, removed) if status else None


def _claim_step(import_id: str, device: str, start: bytes) -> Script[tuple[bytes, int]]:
    """Withdraw at most one claim. Return the next position in this device, and the number of deletions."""
    prefix = claims.device_prefix(device)
    if not start:  # a batch in flight may have read the import's status before the undo began
        yield claims.stop_writes(device), ROUTE_BY_KEY
    limit = b"%d" % _LISTED_CLAIMS
    revision, keys, _, more = yield (b"BH.RANGE", start or prefix, end_of(prefix), limit), ROUTE_BY_KEY
    for key in keys:
        parsed = ClaimKey.parse(key)
        if parsed is None or parsed.import_id != import_id:
            continue
        nearby = yield from claims.overlapping(parsed.series, parsed.first_s, parsed.last_s)
        others = {claim.key: claim for claim in nearby}
        own_claim = others.pop(key, None)
        if own_claim is None:  # another gateway was faster
            return key, 0
        # Another gateway may have finished the undo, and a restore may then have brought this claim back.
        unsafe = yield from check_permit(import_id)
        if unsafe:
            break
        deleted = yield from _withdraw(device, revision, own_claim, list(others.values()))
        if kind_of(parsed.series) == REMAINDER_KIND:  # remainders do not count as readings
            return key, 0
        return key, deleted
    if more:
        return keys[-1] + b"\0", 0  # the next page of claims
    return _AMONG_BLOCKS, 0


def _block_step(import_id: str, device: str, start: bytes) -> Script[tuple[bytes, int]]:
    """Remove the import's readings from a few blocks. Raises DamagedBlock.

    Return the next position, or `_AMONG_GAPS` after the last block, and the number of deleted readings.
    """
    from gateway.storage.series import codec, editing, provenance  # noqa: PLC0415 (they load NumPy)
    from gateway.storage.series.block import reading_mask  # noqa: PLC0415

    prefix = BLOCKS + f"obs:{{{device}}}:".encode()
    cursor = start.removeprefix(_AMONG_BLOCKS) or prefix
    limit = b"%d" % editing.REPLACED_BLOCKS_MAX
    revision, keys, values, more = yield (b"BH.RANGE", cursor, end_of(prefix), limit), ROUTE_BY_KEY
    remains = {}
    deleted = 0
    for key, value in zip(keys, values, strict=True):
        cursor = key + b"\0"
        if BlockKey.parse(key) is None:
            continue
        block = codec.decode_block(key, value)
        if provenance.has_import(block, import_id):
            remains[key] = provenance.without_import(block, import_id)
            if block.kind != REMAINDER_KIND:
                deleted += int(reading_mask(block.shape).sum() - reading_mask(remains[key].shape).sum())
    if remains:
        unsafe = yield from check_permit(import_id)
        if unsafe:
            return _NEXT_DEVICE, 0
        commands = editing.replacement(remains, remains.values())
        committed = yield claims.fenced_undo(device, revision, commands, remains), ROUTE_BY_KEY
        if not committed:
            return start, 0
    if more:
        return _AMONG_BLOCKS + cursor, deleted
    return _AMONG_GAPS, deleted


def _gap_step(
    import_id: str, changes: Sequence[GapChange], start: bytes, store: StoreRecord
) -> Script[bytes]:
    """Apply at most one change, and return the next position."""
    change = min((change for change in changes if _AMONG_GAPS + change.key > start), default=None)
    if change is None or (yield from check_permit(import_id)):
        return _NEXT_DEVICE
    yield from change.apply(store)
    return _AMONG_GAPS + change.key


def _withdraw(device: str, revision: int, claim: ImportClaim, others: list[ImportClaim]) -> Script[int]:
    """Try to delete a claim and its readings. Return the number of deleted readings.

    A reading that another claim also lists stays, and that claim (its *heir*) takes over the mark.
    """
    marked = [key for key, mark in claim.marks.items() if mark != UNMARKED]
    values = (yield (b"MGET", *marked), ROUTE_BY_KEY) if marked else []
    heirs: dict[bytes, ImportClaim] = {}
    readings: dict[bytes, bytes] = {}
    for key, value in zip(marked, values, strict=True):
        mark = claim.marks[key]
        if value is None or claims.mark_of(value) != mark:  # it was deleted, and perhaps its key used again
            continue
        heir = _find_heir(others, key, mark)
        if heir is None:
            readings[key] = value
        else:
            heir.marks[key] = mark
            heirs[heir.key] = heir

    deleted = [claim.key, claims.end_key(claim.key), *readings]
    watched = [claim.key, *heirs, *readings]
    manifests = [claim.upload, *map(Manifest.parse, readings.values())]
    for manifest in filter(None, manifests):
        chunks, live_keys = yield from unused_chunks(manifest, revision, leaving=readings.keys())
        deleted += chunks
        watched += live_keys
    commands = [(b"DEL", *deleted), *(heir.write_command() for heir in heirs.values())]
    committed = yield claims.fenced_undo(device, revision, commands, watched), ROUTE_BY_KEY
    observations = filter(None, map(stored_observation, readings.values()))
    gaps = sum(observation.payload == GAP_PAYLOAD for observation in observations)
    return len(readings) - gaps if committed else 0


def _find_heir(others: list[ImportClaim], key: bytes, mark: int) -> ImportClaim | None:
    """The first of the other claims that lists the same reading."""
    for claim in others:
        if claim.marks.get(key) in (UNMARKED, mark):
            return claim
    return None


def unused_chunks(
    manifest: Manifest, revision: int, leaving: Set[bytes]
) -> Script[tuple[list[bytes], list[bytes]]]:
    """Return the manifest's chunks, unless a key outside `leaving` still uses them.

    Also return the keys to watch during the deletion: a live write there would use the chunks again.
    """
    usual_key = manifest.observation.key()
    owners = yield from chunk_owners(Row.of(usual_key, manifest.encode(), stored_s=0), revision)
    if not owners <= leaving:
        return [], []
    other_keys = alternate_keys(usual_key, manifest.fingerprint, manifest.observation.t_event)
    return list(manifest.chunk_keys()), [usual_key, *other_keys]
