"""Moves loose readings into blocks.

Their metadata moves in the same transaction: the time of storing from retention's pages, and the ids of their
imports from the claims.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`). A *page* lists when loose readings were stored, and a *claim* lists those of one
import (`gateway.storage.retention`). A *window* is the range of keys that one step handles.

A `Script` is a generator that yields storage commands and receives their results (`gateway.storage.script`).
"""

from __future__ import annotations

from dataclasses import dataclass

from edge.observation import Observation
from gateway.storage.retention import pages
from gateway.storage.retention.claims import hand_over
from gateway.storage.retention.pages import encode_pages, series_of
from gateway.storage.retention.rebuilding import window_end
from gateway.storage.retention.slot_access import SlotAccess, page_replacement, pages_among, read_batches
from gateway.storage.script import ROUTE_BY_KEY, CommandFailed, Script
from gateway.storage.series import DamagedBlock
from gateway.storage.series.block import ENTRY_BYTES_MAX, Block, packable
from gateway.storage.series.codec import decode_block
from gateway.storage.series.editing import REPLACED_BLOCKS_MAX, replacement
from gateway.storage.series.keys import UNDATED, after
from gateway.storage.series.provenance import listed_imports
from gateway.storage.series.reader import SeriesReader
from kv import history

WINDOW_KEYS = 500
"""The most keys that one transaction packs. The group's other writes wait while it deletes them."""


@dataclass
class Window:
    """The outcome of one step."""

    end: bytes
    """The key at which the next window begins."""
    packed: int = 0
    last_unpackable: bytes = b""
    wasted_bytes: int = 0
    """The bytes that the step listed, read or rewrote beyond the size of the readings that it packed."""
    damage: str = ""


def pack_window(slot: SlotAccess, start: bytes, end: bytes, revision: int) -> Script[Window]:
    """Pack the first keys of a range of one series, as of `revision`. Raises `CommandFailed`."""
    listing = yield from slot.list_keys(start, end, limit=WINDOW_KEYS, revision=revision)
    if not listing.complete:
        end = max(listing.sizes) + b"\0"  # the smallest key after it
    small_sizes = {key: size for key, size in listing.sizes.items() if size <= ENTRY_BYTES_MAX}
    # Only as many values as fit into one read are packed. The window then ends after them.
    candidates = next(read_batches(small_sizes), [])
    if len(candidates) < len(small_sizes):
        end = candidates[-1] + b"\0"
    entries = yield from _read_packable(candidates)
    window = Window(end)
    if entries:
        try:
            window = yield from _move(slot, entries, end, revision)
        except DamagedBlock as error:
            window.damage = str(error)
            entries = {}
    for key in listing.sizes:
        if key < window.end and key not in entries:
            window.last_unpackable = key
            window.wasted_bytes += len(key) + small_sizes.get(key, 0)
    return window


def _read_packable(keys: list[bytes]) -> Script[dict[bytes, Observation]]:
    if not keys:
        return {}
    values = yield (b"MGET", *keys), ROUTE_BY_KEY
    expiring_keys = yield (b"BH.EXPIRING", *keys), ROUTE_BY_KEY
    expiring = set(expiring_keys)
    entries = {}
    for key, value in zip(keys, values, strict=True):
        if value is None or key in expiring:
            continue
        observation = packable(key, value)
        if observation:
            entries[key] = observation
    return entries


def _move(slot: SlotAccess, entries: dict[bytes, Observation], end: bytes, revision: int) -> Script[Window]:
    """Pack at least the first entry. Too many pages or blocks shorten the window."""
    identity = yield (b"GET", history.IDENTITY), ROUTE_BY_KEY
    if identity and identity.startswith(history.RESTORING):  # a restore writes the pages after their readings
        raise CommandFailed("a `kv restore` is running, or must be completed with --merge")

    first, last = min(entries), max(entries)
    series = series_of(first)
    reader = SeriesReader(revision)
    page_range = pages.PREFIX + series, pages.PREFIX + after(last)
    page_listing = yield from slot.list_keys(*page_range, revision=revision)
    nearby_pages = [page for page in pages_among(page_listing.sizes) if page.last >= first]
    bound = window_end(nearby_pages, first, after(last))
    old_blocks, bound = yield from reader.stored_blocks(first, bound, limit=REPLACED_BLOCKS_MAX)
    old_pages = [page for page in nearby_pages if page.first < bound]
    moved = {key: observation for key, observation in entries.items() if key < bound}
    values = {key: observation.encode() for key, observation in moved.items()}

    rows = yield from slot.read_pages(old_pages)
    handover = yield from hand_over(entries[first].id.device, values)
    # A reading that no page lists has no known time of storing.
    stored_s = dict.fromkeys(moved, UNDATED) | {row.key: row.stored_s for row in rows}
    imports = {key: listed_imports(ids) for key, ids in handover.imports.items()}
    new_block = Block.of(moved, stored_s, imports)
    decoded_blocks = [decode_block(key, value) for key, value in old_blocks.items()]
    new_pages = encode_pages([row for row in rows if row.key not in moved], slot.sweep.rng)
    commands = [
        (b"DEL", *moved),
        *replacement(old_blocks, [Block.merged([*decoded_blocks, new_block])]),
        *page_replacement(series, old_pages, new_pages),
        *handover.commands,
    ]
    # The transaction fails if the readings, their pages or their blocks have changed.
    ranges = [(first, bound, revision), (*page_range, revision), *reader.block_ranges]
    is_saved = yield from slot.transact(commands, dict.fromkeys(handover.watched, revision), ranges)
    if not is_saved:
        raise CommandFailed("the disks are full")
    rewritten_bytes = sum(map(len, old_blocks.values()))
    moved_bytes = sum(map(len, values.values()))
    next_start = end if last in moved else bound
    return Window(next_start, packed=len(moved), wasted_bytes=max(0, rewritten_bytes - moved_bytes))
