"""The reader of stored series. It gives the same entries whether they are loose or packed.

A page has the blocks and the loose keys of one range at one revision, so packing can neither hide an entry
nor show it twice. Its cursor is an entry's key, which stays valid however the series is packed later.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`). A `Script` is a generator that yields storage commands and receives their results
(`gateway.storage.script`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

import msgspec

from gateway.storage.script import ROUTE_BY_KEY, CommandFailed, Script
from gateway.storage.series.keys import PREFIX, SERIES, BlockKey, after, end_of

if TYPE_CHECKING:
    from gateway.storage.series.block import Block

PAGE_KEYS = 1000
_RETRIES_MAX = 5


class SeriesPage(msgspec.Struct, frozen=True, array_like=True):
    """All entries of a series from `start` to before `end`. There may be none.

    Blocks are decoded only on demand, so a page is cheap to pass on. Doing so may raise `DamagedBlock`.
    """

    start: bytes
    end: bytes
    loose: dict[bytes, bytes]
    stored_blocks: dict[bytes, bytes]
    """The encoded blocks by key. They may include entries outside the page."""

    def blocks(self) -> Iterator[Block]:
        """Decode the blocks, leaving out entries that are outside the page or also loose."""
        for key, value in self.stored_blocks.items():
            block = _decode(key, value).between(self.start, self.end)
            if self.loose:
                block = block.take(~block.has(self.loose))
            if block:
                yield block

    def entries(self, limit: int) -> dict[bytes, bytes]:
        """The first entries, in key order."""
        packed: dict[bytes, bytes] = {}
        for block in self.blocks():
            packed |= block.take(slice(limit - len(packed))).entries()
            if len(packed) == limit:
                break
        entries = sorted((packed | self.loose).items())
        return dict(entries[:limit])


class SeriesReader:
    """Reads one slot at one revision, by default that of its first read. Its methods are scripts.

    The store keeps few revisions, so a long scan takes a new reader for each page. A writer puts
    `block_ranges` into its transaction, which then fails if any block that it has looked for has changed.
    """

    def __init__(self, revision: int | None = None, *, has_blocks: bool = True) -> None:
        self.revision = revision
        self.block_ranges: list[tuple[bytes, bytes, int]] = []
        self._has_blocks = has_blocks
        """False for an experiment's store, which has no blocks. The reader then does not search for any."""

    def page(
        self, start: bytes, end: bytes, *, limit: int = PAGE_KEYS, block_reads: int = 1
    ) -> Script[SeriesPage]:
        """Read the first page of a range in one series. Each read has at most `limit` loose keys or blocks.

        One block may fill the store's reply. Several `block_reads` share one search for loose keys.
        """
        blocks, searched_to = yield from self.stored_blocks(start, end, limit=limit)
        for _ in range(block_reads - 1):
            if searched_to < end:
                further_blocks, searched_to = yield from self.stored_blocks(searched_to, end, limit=limit)
                blocks |= further_blocks
        end = searched_to
        keys, values, more = yield from self._read_range(start, end, limit)
        if more:
            end = keys[-1] + b"\0"  # the smallest key after it
        return SeriesPage(start, end, dict(zip(keys, values, strict=True)), _overlapping(blocks, start, end))

    def stored_blocks(
        self, start: bytes, end: bytes, *, limit: int = PAGE_KEYS
    ) -> Script[tuple[dict[bytes, bytes], bytes]]:
        """Read the first blocks that overlap a range of one series.

        Return the blocks by key, and the end of the part of the range that was searched.
        """
        series = SERIES.match(start)
        if not self._has_blocks or series is None:
            return {}, end
        cursor = PREFIX + start
        searched_to = end_of(PREFIX + series[0])
        blocks: dict[bytes, bytes] = {}
        while True:
            keys, values, more = yield from self._read_range(cursor, searched_to, limit)
            blocks |= zip(keys, values, strict=True)
            last_entry = _last_entry_searched(keys, start, end, more=more)
            if last_entry is not None:
                searched_to = PREFIX + after(last_entry)
                end = min(end, after(last_entry))
                break
            if not more:
                break
            cursor = keys[-1] + b"\0"
        assert self.revision is not None
        self.block_ranges.append((PREFIX + start, searched_to, self.revision))
        return _overlapping(blocks, start, end), end

    def blocks_around(self, keys: Iterable[bytes]) -> Script[dict[bytes, Block]]:
        """Read the blocks whose range includes one of these entry keys, and return them by block key."""
        wanted_keys = sorted(key for key in keys if SERIES.match(key))
        position = 0
        blocks = {}
        while position < len(wanted_keys):
            series = SERIES.findall(wanted_keys[position])[0]
            # This is the last wanted key of the same series.
            last = wanted_keys[bisect_left(wanted_keys, end_of(series)) - 1]
            stored, end = yield from self.stored_blocks(wanted_keys[position], after(last), limit=1)
            for key, value in stored.items():
                block = _decode(key, value)
                # The block may lie between two wanted keys, and then it is not needed.
                next_wanted = wanted_keys[bisect_left(wanted_keys, block.key(0))]
                if next_wanted <= block.key(-1):
                    blocks[key] = block
            position = bisect_left(wanted_keys, end)
        return blocks

    def packed_values(self, keys: Iterable[bytes]) -> Script[dict[bytes, bytes]]:
        """The values of those keys that are in a block."""
        keys = list(keys)
        values: dict[bytes, bytes] = {}
        blocks = yield from self.blocks_around(keys)
        for block in blocks.values():
            values |= block.take(block.has(keys)).entries()
        return values

    def _read_range(self, start: bytes, end: bytes, limit: int) -> Script[list[Any]]:
        revision_argument = () if self.revision is None else (b"%d" % self.revision,)
        self.revision, *page = yield (
            (b"BH.RANGE", start, end, b"%d" % limit, *revision_argument),
            ROUTE_BY_KEY,
        )
        return list(page)


def read_page(
    start: bytes, end: bytes, *, has_blocks: bool, limit: int = PAGE_KEYS, block_reads: int = 1
) -> Script[SeriesPage]:
    """One page at the current revision. It starts over if the store drops that revision meanwhile."""
    for _ in range(_RETRIES_MAX):
        try:
            reader = SeriesReader(has_blocks=has_blocks)
            return (yield from reader.page(start, end, limit=limit, block_reads=block_reads))
        except CommandFailed as error:
            if not error.has_code("COMPACTED"):
                raise
            block_reads = 1  # a short page needs its revision for less time
    return (yield from SeriesReader(has_blocks=has_blocks).page(start, end, limit=limit))


def read_value(key: bytes, *, has_blocks: bool) -> Script[bytes | None]:
    """The value of any key, loose or packed. Raises DamagedBlock."""
    value: bytes | None = yield (b"GET", key), ROUTE_BY_KEY
    if value is None and has_blocks:
        page = yield from read_page(key, key + b"\0", has_blocks=True, limit=1)
        return page.entries(1).get(key)
    return value


def _decode(key: bytes, value: bytes) -> Block:
    from gateway.storage.series.codec import decode_block  # noqa: PLC0415 (it loads NumPy)

    return decode_block(key, value)


def _last_entry_searched(block_keys: list[bytes], start: bytes, end: bytes, *, more: bool) -> bytes | None:
    """The last entry of the block at which a search stops, or None if this page has no such block.

    The search stops at the first block that reaches `end`. If none does and `more` keys follow, it stops at
    the page's last block.
    """
    last_entry = None
    for summary in map(BlockKey.parse, block_keys):
        if summary is None or summary.last < start:
            continue
        if summary.last >= end:
            return summary.last
        last_entry = summary.last
    return last_entry if more else None


def _overlapping(blocks: dict[bytes, bytes], start: bytes, end: bytes) -> dict[bytes, bytes]:
    overlapping: dict[bytes, bytes] = {}
    for key, value in blocks.items():
        summary = BlockKey.parse(key)
        if summary and summary.first < end and summary.last >= start:
            overlapping[key] = value
    return overlapping
