"""Decides which imported readings are stored already, and which keys the others take.

A reading takes its *usual key*, `Observation.key`, if that is free. A live reading does the same, so a
reading that arrives both ways is stored once. If a different reading has the usual key, the imported one
takes a key beside it (`own_keys`). An import that replaces values overwrites that reading instead.

`plan_rows` applies this rule row by row. `compare_columns` handles the two common cases for a whole block:
nothing is stored at the instant, or the usual key has the same time and payload.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from edge.observation import Observation
from gateway.delivery.device_write import DeviceWrite
from gateway.observations.readings import is_event
from gateway.storage.identity import further_columns, is_imported_as, own_keys, says_the_same
from gateway.storage.import_records.readings import Imported
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.instants import next_key, read_instant
from gateway.storage.large_observations import (
    Manifest,
    stored_alternate_keys,
    stored_observation,
    stored_value,
)
from gateway.storage.script import Script
from gateway.storage.series.block import Block, Coded
from kv.limits import INLINE_BYTES_MAX

BATCH_READINGS_MAX = 500


class Item(msgspec.Struct, frozen=True, gc=False):
    """A reading with its usual key."""

    reading: Imported
    key: bytes
    value: bytes
    """The encoded observation, or its manifest."""
    is_exact: bool = False
    """Whether a stored reading with more or fewer columns is another reading."""
    overwrites: bool = False


class Plan(NamedTuple):
    """What a batch has to write."""

    new: dict[bytes, Item]
    known: dict[bytes, bytes]
    """The keys and values of the readings that are stored already."""


class Comparison(NamedTuple):
    """How the rows of an imported block relate to stored ones."""

    known: Block
    """The stored rows that the imported block has too."""
    is_new: NDArray[np.bool_]
    needs_row: NDArray[np.bool_]
    """True for the rows that `plan_rows` must check one by one."""


def batches(readings: Iterable[Imported], *, replaces: bool) -> Iterator[list[Item]]:
    """Divide sorted readings of one device. A large observation is a batch of its own."""
    batch: list[Item] = []
    size_bytes = 0
    for key, group in groupby(readings, lambda reading: reading.observation.key()):
        rows = list(group)
        first = rows[0].observation
        is_exact = replaces and first.kind != REMAINDER_KIND and not is_event(first.payload)
        for reading in rows:
            data = reading.observation.encode()
            size_bytes += len(data)
            if batch and (len(batch) == BATCH_READINGS_MAX or size_bytes > INLINE_BYTES_MAX):
                yield batch
                batch = []
                size_bytes = len(data)
            # If rows share the key, the stored reading may be one of the others.
            overwrites = is_exact and len(rows) == 1 and not reading.copy and len(data) <= INLINE_BYTES_MAX
            batch.append(Item(reading, key, stored_value(data), is_exact, overwrites))
    if batch:
        yield batch


def plan_rows(write: DeviceWrite, items: list[Item], *, pack: bool) -> Script[Plan]:
    """Find the readings that are stored, and choose keys for the others.

    A free usual key does not prove that a reading is new. The reading may have taken another key while the
    usual one was occupied.
    """
    plan = Plan(new={}, known={})
    usual_keys = [item.key for item in items]
    stored: dict[bytes, bytes] = {}
    if not (yield from write.is_vacant(usual_keys)):
        stored = yield from write.read(usual_keys)
        items = yield from _without_known(write, items, stored, plan.known)
    for item in items:
        occupant = stored.get(item.key)
        if item.key in plan.new:
            occupant = plan.new[item.key].value
        # Only the first copy of a reading may take the usual key.
        is_free = occupant is None and not item.reading.copy
        if is_free or (_is_outdated(item, occupant) and write.vacate(item.key, item.value, pack=pack)):
            plan.new[item.key] = item
        elif item.key not in plan.new or not _is_same(item, occupant):  # `stored` was compared above
            key = yield from _key_beside(write, item)
            plan.new[key] = item
    return plan


def compare_columns(block: Block, stored_blocks: list[Block]) -> Comparison:
    """Compare an imported block with `stored_blocks`, which must hold all stored readings in its range."""
    if not stored_blocks:
        is_new = np.ones(len(block), np.bool_)
        return Comparison(known=block.take(slice(0)), is_new=is_new, needs_row=~is_new)
    stored = Block.merged(stored_blocks)
    instants, stored_instants = _instants(block), _instants(stored)
    # For each imported row, find the first stored row at or after its instant, or else the last one.
    nearest = np.searchsorted(stored_instants, instants).clip(max=len(stored) - 1)
    is_occupied = stored_instants[nearest] == instants
    is_at_usual_key = np.array([not suffix for suffix in stored.suffix.values])[stored.suffix.codes]
    # Each block numbers its shapes in its own way. Joining them makes the codes comparable.
    shape_codes = Coded.joined([block.shape, stored.shape]).codes
    shapes = shape_codes[: len(block)]
    stored_shapes = shape_codes[len(block) :]
    is_known = (
        is_occupied
        & is_at_usual_key[nearest]
        & (stored.t_event[nearest] == block.t_event)
        & (stored_shapes[nearest] == shapes)
        # Compare the bits, so that 0.0 and -0.0 differ.
        & (stored.number[nearest].view(np.int64) == block.number.view(np.int64))
    )
    return Comparison(
        known=stored.take(nearest[is_known]), is_new=~is_occupied, needs_row=is_occupied & ~is_known
    )


def _instants(block: Block) -> NDArray[np.complex128]:
    """Encode each row's time and sequence number as one complex number, for searching.

    NumPy orders complex numbers as pairs, and both parts are exact.
    """
    return np.asarray(block.times_ms() + 1j * block.sequence, np.complex128)


def _key_beside(write: DeviceWrite, item: Item) -> Script[bytes]:
    """Choose a key for a reading that cannot take its usual key.

    A large observation takes an alternate key if possible, because a live write finds it only there.
    """
    observation = item.reading.observation
    copy = item.reading.copy
    if not copy and Manifest.parse(item.value):
        for key in _live_keys(item):
            if not (yield from write.read([key])):
                return key
    return own_keys(observation, copy)[0]


def _without_known(
    write: DeviceWrite, items: list[Item], usual: dict[bytes, bytes], known: dict[bytes, bytes]
) -> Script[list[Item]]:
    """Return the items that are not stored, given what their `usual` keys hold. Add the others to `known`."""
    elsewhere = []
    for item in items:
        if _is_same(item, usual.get(item.key)):
            known[item.key] = usual[item.key]
        else:
            elsewhere.append((item, own_keys(item.reading.observation, item.reading.copy), _live_keys(item)))
    # A reading may also be at one of an import's own keys, or at an alternate key of a live write.
    keys_beside: list[bytes] = []
    for item, import_keys, live_keys in elsewhere:
        keys_beside += (*import_keys, *live_keys, next_key(item.reading.observation))
    beside = yield from write.read(keys_beside)
    missing = []
    for item, import_keys, live_keys in elsewhere:
        keys = [key for key in import_keys if key in beside]
        keys += [key for key in live_keys if _is_same(item, beside.get(key))]
        follower = stored_observation(beside.get(next_key(item.reading.observation)))
        may_be_moved = item.reading.copy or (follower and follower.t_gen != follower.t_event)
        if not keys and item.key in usual and (may_be_moved or _has_other_columns(item, usual[item.key])):
            equal = yield from _equal_at_instant(write, item)
            beside |= equal
            keys = list(equal)[item.reading.copy :]
        if keys:
            known[keys[0]] = beside[keys[0]]
        else:
            missing.append(item)
    return missing


def _has_other_columns(item: Item, value: bytes | None) -> bool:
    stored = stored_observation(value)
    return stored is not None and bool(further_columns(item.reading.observation, stored))


def _is_outdated(item: Item, value: bytes | None) -> bool:
    stored = stored_observation(value) if item.overwrites else None
    if stored is None or is_event(stored.payload):
        return False
    return stored.t_event == item.reading.observation.t_event


def _equal_at_instant(write: DeviceWrite, item: Item) -> Script[dict[bytes, bytes]]:
    """The stored copies of a reading, also with other columns or a later time. They have other keys."""
    instant = yield from read_instant(item.reading.observation)
    values = yield from write.read([key for key, stored in instant.items() if _equals(item, stored)])
    return dict(sorted(values.items()))


def _live_keys(item: Item) -> list[bytes]:
    """The keys beside its usual key and its `own_keys` that a live write may give to a reading."""
    if Manifest.parse(item.value):
        return stored_alternate_keys(item.key, item.value)
    return [item.reading.observation.alternate_key()]


def _is_same(item: Item, value: bytes | None) -> bool:
    """Whether `value`, read from a key that live writes use too, is this item's reading.

    The second and later copies of a reading are never stored at such a key.
    """
    if value is None or item.reading.copy:
        return False
    if value == item.value:
        return True
    imported = item.reading.observation
    manifest = Manifest.parse(value)
    if manifest:
        has_same_fingerprint = manifest.fingerprint == imported.fingerprint()
        return has_same_fingerprint and manifest.observation.t_event == imported.t_event
    stored = stored_observation(value)
    return stored is not None and _equals(item, stored)


def _equals(item: Item, stored: Observation) -> bool:
    compare = says_the_same if item.is_exact else is_imported_as
    return compare(item.reading.observation, stored)
