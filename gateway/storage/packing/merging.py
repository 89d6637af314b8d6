"""Merges the small blocks that packing and small imports leave.

Adding each small block to its large neighbour would rewrite 32 KiB for a few readings. So neighbours are
merged only if the largest grows by at least half, or if all of them are tiny. As in a size-tiered LSM tree,
each reading is then rewritten O(log n) times, and O(log n) small blocks remain beside a full one.

A *block* is one stored value with many compressed readings of one device and kind (`gateway.storage.series`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from gateway.storage.retention.slot_access import SlotAccess
from gateway.storage.script import Script
from gateway.storage.series import DamagedBlock, codec
from gateway.storage.series.block import Block
from gateway.storage.series.editing import replacement
from gateway.storage.series.keys import PREFIX, BlockKey, after, end_of
from gateway.storage.series.reader import SeriesReader
from kv.limits import INLINE_BYTES_MAX

GROWTH_MIN = 1.5
TINY_BYTES = 2048
_RUN_BLOCKS_MAX = 64


def merge_blocks(slot: SlotAccess, series: bytes) -> Script[bool]:
    """Make one pass over the series. Return whether it changed anything. Raises `CommandFailed`."""
    listing = yield from slot.list_keys(PREFIX + series, end_of(PREFIX + series))
    changed = False
    for start, end in _runs(listing.sizes):
        reader = SeriesReader()
        old_blocks, _ = yield from reader.stored_blocks(start, end, limit=_RUN_BLOCKS_MAX)
        if len(old_blocks) < 2:  # another gateway was faster
            continue
        try:
            merged = Block.merged([codec.decode_block(key, value) for key, value in old_blocks.items()])
        except DamagedBlock:
            continue
        deletion, *writes = replacement(old_blocks, [merged])
        if len(writes) < len(old_blocks):  # dissimilar blocks may compress worse together
            changed |= yield from slot.transact([deletion, *writes], {}, reader.block_ranges)
    return changed


def _runs(sizes: Mapping[bytes, int]) -> Iterator[tuple[bytes, bytes]]:
    """The ranges of entries whose blocks should become one."""
    blocks: list[tuple[BlockKey, int]] = []
    for key, value_bytes in sizes.items():
        summary = BlockKey.parse(key)
        if summary:
            blocks.append((summary, len(key) + value_bytes))
    position = 0
    while position < len(blocks):
        run = _longest_run(blocks[position : position + _RUN_BLOCKS_MAX])
        if len(run) > 1:
            yield run[0].first, after(run[-1].last)
        position += len(run)


def _longest_run(blocks: Sequence[tuple[BlockKey, int]]) -> list[BlockKey]:
    """Return the first block and the following ones to merge with it. `blocks` has their stored sizes."""
    length = 1
    rows = largest_rows = loose_bytes = total_bytes = 0
    for count, (summary, stored_bytes) in enumerate(blocks, start=1):
        rows += summary.rows
        largest_rows = max(largest_rows, summary.rows)
        loose_bytes += summary.size_bytes
        total_bytes += stored_bytes
        if rows > codec.ROWS_MAX or loose_bytes > codec.LOOSE_BYTES_MAX or total_bytes > INLINE_BYTES_MAX:
            break
        if rows >= GROWTH_MIN * largest_rows or total_bytes <= TINY_BYTES:
            length = count
    return [summary for summary, _ in blocks[:length]]
