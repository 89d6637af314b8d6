"""The stored format of retention's records.

A *series* is the observations of one device and kind, and is named by their common key prefix. A *page* lists
some of them, one `Row` each. It is in their slot, so one command can change both. Its key is `PREFIX`, its
first observation's key, and its totals. A list of keys is therefore enough to sum up a series.

A page never changes: it is replaced by pages with other keys. That is why restoring a backup into a store
that has data loses no row on either side, and why a sweep notices when another has been there first.

A large observation is stored in *chunks*, and its own key holds a *manifest*
(`gateway.storage.large_observations`).
"""

from __future__ import annotations

import re
import zlib
from collections import defaultdict
from collections.abc import Iterable
from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec

from gateway.storage.large_observations import Manifest

if TYPE_CHECKING:
    from random import Random

PREFIX = b"retention:"
READINGS = b"obs:{"
DEAD_LETTERS = b"dead:{"
CHUNKS = b"chunk:{"
PAGE_ROWS = 1000

SERIES = re.compile(rb"(?:obs|dead):\{[^{} ]+\}:[^: ]+:")
OBSERVATION_KEY = re.compile(SERIES.pattern + rb"[-0-9.]{17}:\d{10}(?::[0-9a-f]+)?")
_PAGE_KEY = re.compile(PREFIX + b"(%b)" % SERIES.pattern + rb"(\S+) (\S+) (\d+) (\d+) (\d+) (-?\d+) \w+")


class Row(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One stored observation."""

    key: bytes
    stored_s: int
    """Unix time, rounded up."""
    size_bytes: int
    """Keys plus values, including those of the chunks."""
    chunk_prefix: bytes = b""
    chunks: int = 0
    estimated: bool = False
    """Whether `stored_s` is only the time at which a sweep found the observation."""

    @staticmethod
    def of(key: bytes, value: bytes, stored_s: int, *, estimated: bool = False) -> Row:
        """The row of a stored observation or manifest."""
        size_bytes = len(key) + len(value)
        manifest = Manifest.parse(value)
        if manifest is None:
            return Row(key, stored_s, size_bytes, estimated=estimated)
        keys = manifest.chunk_keys()
        size_bytes += manifest.payload_bytes + sum(map(len, keys))
        chunk_prefix = keys[0].removesuffix(b"0")  # the first chunk's key without its number
        return Row(key, stored_s, size_bytes, chunk_prefix, chunks=len(keys), estimated=estimated)

    def chunk_keys(self) -> list[bytes]:
        return [b"%b%d" % (self.chunk_prefix, number) for number in range(self.chunks)]

    def supersedes(self, other: Row) -> bool:
        """Whether this row replaces another row for the same key.

        A recorded time wins over an estimate. The later of two recorded times wins, because storing a key
        again renews it. The earlier of two estimates wins, because finding a key again does not.
        """
        if self.estimated != other.estimated:
            return other.estimated
        if self.estimated:
            return self.stored_s < other.stored_s
        return self.stored_s > other.stored_s


class Page(msgspec.Struct, frozen=True, gc=False):
    """The parsed key of a page: the range and the totals of its rows."""

    key: bytes
    first: bytes
    last: bytes
    rows: int
    chunks: int
    size_bytes: int
    earliest_stored_s: int

    @staticmethod
    def parse(key: bytes) -> Page | None:
        """Parse a page's key. Returns None for any other key."""
        parts = _PAGE_KEY.fullmatch(key)
        if parts is None:
            return None
        series, first, last, *numbers = parts.groups()
        return Page(key, series + first, series + last, *map(int, numbers))


def encode_pages(rows: Iterable[Row], rng: Random) -> dict[bytes, bytes]:
    """The keys and values of new pages that list these rows."""
    by_series: defaultdict[bytes, list[Row]] = defaultdict(list)
    for row in sorted(rows, key=attrgetter("key")):
        by_series[series_of(row.key)].append(row)
    pages = {}
    for series, series_rows in by_series.items():
        for start in range(0, len(series_rows), PAGE_ROWS):
            page_rows = series_rows[start : start + PAGE_ROWS]
            key = PREFIX + b"%b %b %d %d %d %d %x" % (
                page_rows[0].key,
                page_rows[-1].key.removeprefix(series),
                len(page_rows),
                sum(row.chunks for row in page_rows),
                sum(row.size_bytes for row in page_rows),
                min(row.stored_s for row in page_rows),
                rng.getrandbits(48),
            )
            pages[key] = encode_rows(page_rows)
    return pages


def encode_rows(rows: list[Row]) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(rows))


def decode_rows(value: bytes) -> list[Row]:
    """Decode a page's rows. There are none if a client has overwritten the value."""
    try:
        return msgspec.msgpack.decode(zlib.decompress(value), type=list[Row])
    except (zlib.error, msgspec.DecodeError):
        return []


def series_of(key: bytes) -> bytes:
    """The series of an observation's key, or an empty string."""
    match = SERIES.match(key)
    return match[0] if match else b""


def kind_of(series: bytes) -> str:
    """The kind in a series' prefix, `obs:{device}:kind:`."""
    return series.split(b":")[-2].decode(errors="replace")
