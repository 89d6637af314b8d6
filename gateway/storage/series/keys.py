"""The format of a block's key.

The key is `packed:`, then the key of the block's last entry, then a summary. Blocks therefore sort by their
last entry, and only the first block at or after an entry's key can hold that entry. The summary lets a caller
count and date the entries without reading the block.
"""

from __future__ import annotations

import re

import msgspec

PREFIX = b"packed:"
UNDATED = -1
"""Replaces the storage time of an entry stored without a retention limit. The first sweep dates the entry."""
_SERIES = rb"obs:\{[^{} ]+\}:[^: ]+:"
_POSITION = rb"0{3}\d{10}\.\d{3}:\d{10}(?::[0-9a-f]{1,64})?"
ENTRY_KEY = re.compile(b"(%b)%b" % (_SERIES, _POSITION))
"""The keys that can be packed. The group is the series' prefix."""
SERIES = re.compile(_SERIES)
_BLOCK_KEY = re.compile(
    rb"%b(%b)(%b) (%b) (\d+) (\d+) (-?\d+) (\w+)" % (PREFIX, _SERIES, _POSITION, _POSITION)
)


class BlockKey(msgspec.Struct, frozen=True, gc=False):
    """The parsed key of a block."""

    series: bytes
    first: bytes
    last: bytes
    """The whole keys of its first and last entries."""
    rows: int
    size_bytes: int
    """The size that the entries' keys and values would have if they were loose."""
    earliest_stored_s: int
    digest: bytes
    """A hash of the block's value, so that different contents have different keys."""

    def encode(self) -> bytes:
        totals = b"%d %d %d" % (self.rows, self.size_bytes, self.earliest_stored_s)
        return b" ".join((PREFIX + self.last, self.first.removeprefix(self.series), totals, self.digest))

    @staticmethod
    def parse(key: bytes) -> BlockKey | None:
        """Parse a block's key. Returns None for any other key."""
        parts = _BLOCK_KEY.fullmatch(key)
        if parts is None:
            return None
        series, last, first, rows, size_bytes, stored_s, digest = parts.groups()
        return BlockKey(
            series=series,
            first=series + first,
            last=series + last,
            rows=int(rows),
            size_bytes=int(size_bytes),
            earliest_stored_s=int(stored_s),
            digest=digest,
        )


def after(key: bytes) -> bytes:
    """A bound between an observation's key and the next. It separates their blocks and pages too."""
    # In the key of a block or a page, a space follows the observation's key. `!` is the next character.
    return key + b"!"


def end_of(prefix: bytes) -> bytes:
    """The exclusive bound of the keys with a prefix that ends in an ASCII character."""
    return prefix[:-1] + bytes([prefix[-1] + 1])
