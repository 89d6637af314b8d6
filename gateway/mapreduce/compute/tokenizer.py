"""Cuts a block of delimited text into dictionary-encoded columns of raw cells.

It does not interpret cells. The table reader does that, once for each distinct cell.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.coded import Coded, Indexes, factorize

_NEWLINE, _RETURN, _QUOTE, _BLANK = b'\n\r" '
_WORDS_MAX = 12
"""Cells of up to this many 64-bit words are compared as integers."""
_MASKS = np.array([(1 << 8 * size) - 1 for size in range(9)], np.uint64)


class NotVectorizable(Exception):
    """The input has to be read row by row. The message tells the user why."""


class Tokens:
    """The cells of a block of whole rows. Raises NotVectorizable.

    Attributes:
        bounds: the offset of every row, followed by the length of the block.
        complete: the rows that have `width` cells. Columns hold only these.
    """

    def __init__(self, block: bytes, separator: str, width: int) -> None:
        if len(separator.encode()) != 1 or separator == " ":
            raise NotVectorizable(f"the separator is {separator!r}")
        if b"\0" in block:
            raise NotVectorizable("the file contains NUL bytes")
        if not block.endswith(b"\n"):
            block += b"\n"
        self._block = block + bytes(8 * _WORDS_MAX + 8)
        data = self._data = np.frombuffer(self._block, np.uint8, len(block))
        marks = data == _NEWLINE
        lines = np.count_nonzero(marks)
        marks |= data == ord(separator)
        self.quoted = b'"' in block
        self._returns = b"\r" in block
        if self.quoted and self._returns and ((data[:-1] == _RETURN) & (data[1:] != _NEWLINE)).any():
            raise NotVectorizable("a cell contains a carriage return")
        ends = _unquoted(data, marks) if self.quoted else np.flatnonzero(marks)
        row_ends = ends[width - 1 :: width]
        if len(ends) == lines * width and (data[row_ends] == _NEWLINE).all():
            self.complete = np.arange(lines)
            self._ends = ends.reshape(-1, width)
        else:
            last_cells = np.flatnonzero(data[ends] == _NEWLINE)
            row_ends = ends[last_cells]
            self.complete = np.flatnonzero(np.diff(last_cells, prepend=-1) == width)
            self._ends = ends[last_cells[self.complete, None] + np.arange(1 - width, 1)]
        self.bounds = np.concatenate(([0], row_ends + 1))
        self._multiline = lines != len(row_ends)

    def lines_before(self, rows: Indexes) -> Indexes:
        """Count the line ends before each of these rows."""
        if not self._multiline:
            return rows
        return np.searchsorted(np.flatnonzero(self._data == _NEWLINE), self.bounds[rows])

    def column(self, at: int) -> Coded:
        """Return the cells of a column as bytes, with their quotes."""
        cells, codes = self.array(at)
        return Coded(cells.tolist(), codes)

    def array(self, at: int) -> tuple[NDArray[Any], Indexes]:
        """Like `column`, with the distinct cells in an array."""
        begins = self._ends[:, at - 1] + 1 if at else self.bounds[self.complete]
        ends = self._ends[:, at]
        if self._returns and at == self._ends.shape[1] - 1:
            ends = ends - (self._data[ends - 1] == _RETURN)
        if len(begins) == 0:
            return np.zeros(0, "S8"), begins
        lengths = ends - begins
        shortest, longest = int(lengths.min()), int(lengths.max())
        if longest > 8 * _WORDS_MAX:
            found: dict[bytes, int] = {}
            cells = (self._block[a:b] for a, b in zip(begins.tolist(), ends.tolist(), strict=True))
            numbers = [found.setdefault(cell, len(found)) for cell in cells]
            return np.array(list(found), object), np.array(numbers)
        size = max(1, -(-longest // 8)) * 8
        at_every_byte = np.ndarray(len(self._data), f"V{size}", self._block, strides=(1,))
        padded = at_every_byte[begins]
        words = padded.view("<u8").reshape(len(begins), -1).T
        for n in range(shortest // 8, len(words)):
            words[n] &= _MASKS.take((longest if shortest == longest else lengths) - 8 * n, mode="clip")
        rows, codes = factorize(list(words))
        return (padded if len(rows) == len(padded) else padded[rows]).view(f"S{size}"), codes


def _unquoted(data: NDArray[np.uint8], marks: NDArray[np.bool_]) -> Indexes:
    """Return the positions of the marks that are not inside quotes."""
    marks |= data == _QUOTE
    places = np.flatnonzero(marks)
    is_quote = data[places] == _QUOTE
    inside = np.logical_xor.accumulate(is_quote)
    before = places[is_quote & inside] - 1
    before -= (data[before] == _BLANK) & (data[before - 1] != _QUOTE)
    after = places[is_quote & ~inside] + 1
    if inside[-1] or not marks[before].all() or not (marks[after] | (data[after] == _RETURN)).all():
        raise NotVectorizable("a cell has a quote in the middle")
    return np.compress(~(inside | is_quote), places)
