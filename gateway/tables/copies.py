"""The lines of a table that readers skip, because earlier rows or another file have the same records.

`gateway.mapreduce.duplicates` finds them.
"""

from __future__ import annotations

import zlib
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    from numpy.typing import NDArray

EACH_FILE = "{file}"
"""A value of `TableOptions.device` that makes each file its own device, even if it repeats another file.

The devices keep their default names.
"""
WHOLE_ROW = -1
"""Takes the place of a column's index if a record is a whole row."""


class Copies(msgspec.Struct, frozen=True, omit_defaults=True):
    """Sets of lines, each as a compressed bitmap. Line `n` is bit `n % 8` of byte `n // 8`."""

    rows: bytes = b""
    columns: dict[int, bytes] = {}
    """Bitmaps for the columns whose copies differ from `rows`.

    A wide table may repeat only some readings of a row.
    """
    count: int = 0
    """How many rows of the whole file have a copy."""

    def __bool__(self) -> bool:
        return self.count > 0

    def has(self, line: int, column: int = WHOLE_ROW) -> bool:
        """Whether a row is a copy, or the reading in one column of a wide table."""
        bitmap = _bitmap(self.columns.get(column, self.rows))
        byte, bit = divmod(line, 8)
        return byte < len(bitmap) and bool(bitmap[byte] >> bit & 1)

    def mask(self, lines: NDArray[Any], column: int = WHOLE_ROW) -> NDArray[Any]:
        """`has` for an array of lines."""
        import numpy as np  # noqa: PLC0415 (devices without a file do not need it)

        bitmap = np.frombuffer(_bitmap(self.columns.get(column, self.rows)), np.uint8)
        bitmap_bytes = bitmap.take(lines >> 3, mode="clip")
        mask: NDArray[Any] = ((bitmap_bytes >> (lines & 7)) & 1) == 1
        return mask

    def of_rows(self) -> Copies:
        """Only the rows that are copies as a whole."""
        return Copies(self.rows, count=int.from_bytes(_bitmap(self.rows)).bit_count())

    def plus(self, other: Copies) -> Copies:
        """The copies of both, which must be in different lines."""

        def united(column: int) -> bytes:
            one, two = (_bitmap(copies.columns.get(column, copies.rows)) for copies in (self, other))
            return pack_lines(int.from_bytes(one, "little") | int.from_bytes(two, "little"))

        columns = {column: united(column) for column in sorted({*self.columns, *other.columns})}
        return Copies(united(WHOLE_ROW), columns, self.count + other.count)

    def between(self, first_line: int, last_line: int) -> Copies:
        """Keep only the part of each bitmap that covers these lines."""
        start = first_line // 8
        end = last_line // 8 + 1

        def cut(packed: bytes) -> bytes:
            return pack_bitmap(bytes(start) + _bitmap(packed)[start:end])

        return Copies(cut(self.rows), {at: cut(lines) for at, lines in self.columns.items()}, self.count)


def pack_lines(lines: int) -> bytes:
    """Compress a set of lines in which line `n` is bit `n`."""
    return pack_bitmap(lines.to_bytes(lines.bit_length() // 8 + 1, "little"))


def pack_bitmap(bitmap: bytes) -> bytes:
    """Compress a bitmap of lines. Equal sets of lines give equal bytes."""
    bitmap = bitmap.rstrip(b"\0")
    return zlib.compress(bitmap) if bitmap else b""


@lru_cache(maxsize=256)
def _bitmap(packed: bytes) -> bytes:
    """Unpack a bitmap of lines. It ends with a zero byte, which stands for all later lines."""
    if not packed:
        return b"\0"
    return zlib.decompress(packed) + b"\0"
