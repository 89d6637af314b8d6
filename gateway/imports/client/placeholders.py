"""Lets rows share a payload although a field beside their value differs, such as a row number.

A payload only copies such a field. So it is built once with a placeholder of the same *sort*: a text, a
number, or a number that looks like a time. The placeholder's bytes are then replaced by those of each cell.

A payload's *shape* is the bytes before and after its number (`gateway.storage.series.shapes`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec
import numpy as np

from gateway.mapreduce.columnar.batch import Mask, Texts, is_held_number
from gateway.meaning import looks_like_a_time
from gateway.observations.formats.values import unit_field
from gateway.storage.series.block import Integers
from gateway.storage.series.shapes import Shape
from gateway.tables.layout import Field

PLACEHOLDERS = ("placeholder", 987_654_323, 1_987_654_323)
# The first three are indices into `PLACEHOLDERS`. A `_KEPT` cell gets no placeholder.
_TEXT = 0
_NUMBER = 1
_TIME = 2
_KEPT = -1
_encode = msgspec.msgpack.encode


def is_copied(field: Field) -> bool:
    """Whether a field goes into the payload unchanged.

    Unit fields do not, because they are interpreted. The built-in sensors call their unit field `u`.
    """
    return field.name != "u" and not unit_field({field.name: ""})


class CopiedField:
    """The cells of one field in a chunk. Only `rows` get a placeholder."""

    def __init__(self, field: Field, cells: Texts, parse: Callable[[str], Any], rows: Mask) -> None:
        self._name = _encode(field.name)
        self._values = list(map(parse, cells.values))
        self._markers = [self._name + _encode(placeholder) for placeholder in PLACEHOLDERS]
        sort_by_code = np.array([_sort_of(value) for value in self._values])
        self._sorts = np.where(rows, sort_by_code[cells.codes], _KEPT)
        self.codes = cells.codes
        # The placeholders come first in `masked`, so the codes of the real cells move up.
        codes = np.where(self._sorts == _KEPT, cells.codes + len(PLACEHOLDERS), self._sorts)
        self.masked = Texts([*map(str, PLACEHOLDERS), *cells.values], codes)
        """The cells from which the payloads are built."""

    def can_restore(self, shape: Shape, row: int) -> bool:
        """Whether the row has no placeholder, or one that occurs exactly once in the encoded payload."""
        sort = self._sorts[row]
        if sort == _KEPT:
            return True
        return (shape.head + shape.tail).count(self._markers[sort]) == 1

    def restored(self, shapes: Iterable[Shape], rows: Integers) -> Iterator[Shape]:
        """Yield each row's shape, with the row's own cell in place of the placeholder."""
        sorts = self._sorts[rows].tolist()
        codes = self.codes[rows].tolist()
        for shape, sort, code in zip(shapes, sorts, codes, strict=True):
            if sort == _KEPT:
                yield shape
            else:
                marker = self._markers[sort]
                cell = self._name + _encode(self._values[code])
                yield Shape(
                    shape.head.replace(marker, cell), shape.number_type, shape.tail.replace(marker, cell)
                )


def _sort_of(value: Any) -> int:
    if isinstance(value, str):
        return _TEXT
    if not is_held_number(value):
        return _KEPT
    return _TIME if looks_like_a_time(value) else _NUMBER
