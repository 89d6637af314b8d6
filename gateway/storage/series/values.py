"""Extracts the values of a block's readings as a column, without decoding each payload.

Only `decode_reading` defines what a payload means. This module calls it twice for each shape (`shapes`), with
two trial numbers. If both numbers come back as the reading's value, possibly scaled, then any other number
does too. One *example* payload then describes all rows of that shape: their fields, their unit and the type
of their value. If the trial fails, each payload of that shape is its own example.
"""

from __future__ import annotations

from functools import lru_cache
from math import nan
from typing import Any, NamedTuple

import numpy as np

from gateway.observations.readings import decode_reading
from gateway.storage.series.block import Block, Coded, Floats
from gateway.storage.series.shapes import Shape

_TRIALS = (3.0, -70_000.0)
"""Their integer encodings differ in length, so the trial fails if a shape was split inside another item."""
_DIVISORS = (1, 100)
"""A built-in sensor sends hundredths."""
_TIME_LIKE_MIN = 1e9
"""`looks_like_a_time` is false for all numbers below this."""


class ValueColumn(NamedTuple):
    """A block's readings. To get a row's reading, decode its example and insert the row's value."""

    examples: Coded[bytes]
    """Payloads from the block."""
    values: Floats
    """NaN where the example is the row's own payload. That holds for all rows of an example, or for none."""


def value_column(block: Block, kind: str) -> ValueColumn:
    """Read a block as readings of this kind."""
    shapes = block.shape.values
    codes = block.shape.codes
    divisors, limits = np.full((2, len(shapes)), nan)
    # A trial pays only for a shape with more rows than trial numbers.
    rows_per_shape = np.bincount(codes)
    for code in np.flatnonzero(rows_per_shape > len(_TRIALS)).tolist():
        divisors[code], limits[code] = _scale(kind, shapes[code])
    # A comparison with NaN is false, so untried and failed shapes are unknown.
    is_known = block.number < limits[codes]
    values = np.where(is_known, block.number / divisors[codes], nan)
    if is_known.all():
        example_codes = codes
        example_rows = np.full(len(shapes), len(block))
        np.minimum.at(example_rows, codes, np.arange(len(block)))  # the first row of each shape
    else:
        # Numbers are compared by their bits, which tell 0.0 from -0.0.
        unknown_bits = np.where(is_known, nan, block.number).view(np.int64)
        _, number_codes = np.unique(unknown_bits, return_inverse=True)
        # Rows share an example if they have the same shape, and are both known or have the same number.
        pair_codes = number_codes * len(shapes) + codes
        _, example_rows, example_codes = np.unique(pair_codes, return_index=True, return_inverse=True)
    examples = [shapes[codes[row]].payload(block.number.item(row)) for row in example_rows.tolist()]
    return ValueColumn(Coded(examples, example_codes), values)


def value_of(reading: Any) -> Any:
    """The value of a decoded reading: its field `value`, or else its first field, or else itself."""
    if isinstance(reading, dict):
        first_field = next(iter(reading.values()), None)
        return reading.get("value", first_field)
    return reading


@lru_cache(maxsize=1024)
def _scale(kind: str, shape: Shape) -> tuple[float, float]:
    """Return the divisor that turns a shape's number into its value, and the limit below which it applies.

    Both are NaN if no divisor fits.
    """
    readings = [decode_reading(kind, shape.payload(trial)) for trial in _TRIALS]
    for divisor in _DIVISORS:
        if list(map(value_of, readings)) == [trial / divisor for trial in _TRIALS]:
            fields = readings[0]
            if isinstance(fields, dict) and "value" not in fields:
                return divisor, _TIME_LIKE_MIN  # such a field may be a time instead
            return divisor, np.inf
    return nan, nan
