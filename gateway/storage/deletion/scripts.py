"""Previews and deletes one page of a series. The scripts raise `CommandFailed` or `DamagedBlock`.

A reading is *loose* if it has its own key in the store, and *packed* if it is a row of a compressed block
(`gateway.storage.series`). A large observation is stored as chunks, and its own key holds a *manifest* that
describes them (`gateway.storage.large_observations`). A *fence* is a key that one transaction changes so that
the transactions that watch it fail.

A deletion uses the fences of an undo (`gateway.storage.retention.claims`), so a writer that relies on a
deleted reading or chunk starts over. Retention and the imports' claims treat it like a client's deletion.

A store with full disks accepts a transaction only if it writes nothing. Loose readings and whole blocks can
then be deleted, with the same fences. A block that must keep some of its rows stays as it is.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import compress

import numpy as np
from msgspec.structs import replace

from edge.observation import series_prefix
from gateway.delivery.condition_changes import forget_conditions
from gateway.delivery.undated import forget_pictures
from gateway.imports.server.undo import unused_chunks
from gateway.storage.deletion.digests import DIGEST, Digests, block_digests, loose_digests
from gateway.storage.deletion.messages import DeletionProgress, PreviewPage, PreviewPart, Selection
from gateway.storage.large_observations import Manifest
from gateway.storage.receipts import forget_receipts
from gateway.storage.retention.claims import fenced_undo
from gateway.storage.retention.eviction import DELETED_KEYS
from gateway.storage.retention.pages import OBSERVATION_KEY, kind_of, series_of
from gateway.storage.script import ROUTE_BY_KEY, CommandFailed, Script
from gateway.storage.series.block import Block
from gateway.storage.series.codec import decode_block
from gateway.storage.series.editing import REPLACED_BLOCKS_MAX, replacement
from gateway.storage.series.ends import time_ms
from gateway.storage.series.keys import after, end_of
from gateway.storage.series.listing import device_prefix, next_series
from gateway.storage.series.reader import SeriesPage, SeriesReader


def preview_page(selection: Selection, now_s: float) -> Script[PreviewPage]:
    series = yield from next_series(_prefix(selection), selection.start)
    if not series:
        return PreviewPage(part=None, next=b"", at_s=now_s)
    start, end = _key_range(selection, series)
    page = yield from _read_page(SeriesReader(), max(start, selection.start), end)

    bounds = list(page.loose)
    digests = loose_digests(page.loose).tobytes()
    for block in page.blocks():
        bounds += block.key(0), block.key(-1)
        digests += block_digests(block).tobytes()
    part = None
    if bounds:
        part = PreviewPart(
            selection.device, kind_of(series), first=min(bounds), last=max(bounds), digests=digests
        )
    # Continue within the selected range, or else skip to the next series.
    next_start = page.end if page.end < end else end_of(series)
    return PreviewPage(part, next=next_start, at_s=now_s)


def count_selected(selection: Selection, keys: Iterable[bytes]) -> int:
    """Count the keys of readings that belong to the selection."""
    prefix = _prefix(selection)
    count = 0
    for key in keys:
        if key.startswith(prefix):
            start, end = _key_range(selection, series_of(key))
            if start <= key < end:
                count += 1
    return count


def delete_some(part: PreviewPart) -> Script[DeletionProgress]:
    """Try to delete the part's first readings, in one transaction."""
    try:
        return (yield from _delete_some(part, rewrites_blocks=True))
    except CommandFailed as error:
        if not error.has_code("NOSPACE"):
            raise
    return (yield from _delete_some(part, rewrites_blocks=False))


def _delete_some(part: PreviewPart, *, rewrites_blocks: bool) -> Script[DeletionProgress]:
    reader = SeriesReader()
    previewed = np.frombuffer(part.digests, DIGEST)
    page = yield from _read_page(reader, part.first, after(part.last))
    assert reader.revision is not None
    loose, manifests, end = _choose_loose(page, previewed)

    deleted = blocked = 0
    remaining_rows: dict[bytes, Block] = {}
    for key, value in page.stored_blocks.items():
        block = decode_block(key, value)
        is_hidden = block.has(loose)  # a packed copy would reappear once its loose key is deleted
        is_chosen = np.isin(block_digests(block), previewed) & ~is_hidden
        is_removed = is_chosen | is_hidden
        if is_removed.all() or (is_removed.any() and rewrites_blocks):
            deleted += int(is_chosen.sum())
            remaining_rows[key] = block.take(~is_removed)
        else:
            # The block stays, so the next page may have it again. Count only this page's rows.
            blocked += len(block.take(is_removed).between(page.start, end))
            hiding_keys = block.take(is_hidden).entries()
            loose = [loose_key for loose_key in loose if loose_key not in hiding_keys]
    deleted += len(loose)

    removed_keys = [*loose, *remaining_rows]
    watched = list(removed_keys)
    for manifest in manifests:
        chunks, live_keys = yield from unused_chunks(manifest, reader.revision, leaving=frozenset(loose))
        removed_keys += chunks
        watched += live_keys
    commands = replacement(removed_keys, remaining_rows.values())
    if commands:
        committed = yield fenced_undo(part.device, reader.revision, commands, watched), ROUTE_BY_KEY
        if not committed:
            # The transaction met a concurrent change, so the client must send the same part again.
            return DeletionProgress(deleted=0, next=part.first)
    if deleted:
        yield from forget_conditions(part.device, part.kind, time_ms(part.first), time_ms(part.last))
        yield from forget_receipts(part.device, part.kind, time_ms(part.first), time_ms(part.last))
    if loose:
        yield from forget_pictures(part.device, part.kind, time_ms(loose[0]), time_ms(loose[-1]))
    return DeletionProgress(deleted, next=end if end <= part.last else b"", blocked=blocked)


def _prefix(selection: Selection) -> bytes:
    if selection.kind is None:
        return device_prefix(selection.device)
    return series_prefix(selection.device, selection.kind)


def _key_range(selection: Selection, series: bytes) -> tuple[bytes, bytes]:
    """Keys have their event time in a fixed-width format, so a time range is a key range."""
    start, end = series, end_of(series)
    if selection.since_s:
        start = b"%b%017.3f" % (series, selection.since_s)
    if selection.until_s is not None:
        end = b"%b%017.3f" % (series, selection.until_s)
    return start, end


def _read_page(reader: SeriesReader, start: bytes, end: bytes) -> Script[SeriesPage]:
    """Read a page that is small enough for one transaction. Keys that are not readings are left out."""
    _, end = yield from reader.stored_blocks(start, end, limit=REPLACED_BLOCKS_MAX)
    page = yield from reader.page(start, end, limit=DELETED_KEYS)
    loose = {key: value for key, value in page.loose.items() if OBSERVATION_KEY.fullmatch(key)}
    return replace(page, loose=loose)


def _choose_loose(page: SeriesPage, previewed: Digests) -> tuple[list[bytes], list[Manifest], bytes]:
    """Choose as many previewed loose keys as one command can delete, together with their chunks.

    Return the keys, their manifests, and the key at which to continue.
    """
    keys: list[bytes] = []
    manifests: list[Manifest] = []
    chunk_count = 0
    is_previewed = np.isin(loose_digests(page.loose), previewed)
    for key in compress(page.loose, is_previewed):
        if chunk_count >= DELETED_KEYS:
            return keys, manifests, key
        keys.append(key)
        manifest = Manifest.parse(page.loose[key])
        if manifest and key.startswith(manifest.observation.key()):
            manifests.append(manifest)
            chunk_count += len(manifest.chunk_keys())
    return keys, manifests, page.end
