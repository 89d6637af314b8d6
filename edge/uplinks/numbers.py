"""Encodes the numbers in a frame: in 4 bytes, or in 9 if 4 would change the number.

The short form is a 32-bit float, and stands for the decimal with the fewest digits that rounds to it. So 21.3
arrives as 21.3, and not as 21.299999237. The long form is a mark and a 64-bit float. No number may change,
because the audit and the jobs compare what arrived with what was observed.

>>> [len(encode(number)) for number in (21.3, 1013.25, 123456.789)]
[4, 4, 9]
>>> decode(encode(21.3)), decode(encode(123456.789))
(21.3, 123456.789)
"""

from __future__ import annotations

import struct
from functools import lru_cache

_SHORT = struct.Struct("!f")
_LONG = struct.Struct("!cd")
_LONG_MARK = b"\xff"
"""The only 32-bit floats that begin with it are NaN or below -1e38. They take the long form."""
NUMBER_BYTES = _SHORT.size
"""The size of the short form."""


def encode(number: float) -> bytes:
    try:
        short = _SHORT.pack(number)
    except OverflowError:
        return _LONG.pack(_LONG_MARK, number)
    return short if decode(short) == number else _LONG.pack(_LONG_MARK, number)


def leading_bytes(data: bytes) -> int:
    """The size of the number with which `data` begins."""
    return _LONG.size if data.startswith(_LONG_MARK) else _SHORT.size


@lru_cache(maxsize=4096)  # In a simulation, the receiver decodes what `encode` has just decoded.
def decode(data: bytes) -> float | None:
    """The number. None if the size is wrong, as after a faulty link has altered the frame."""
    if len(data) != leading_bytes(data):
        return None
    if len(data) == _LONG.size:
        return float(_LONG.unpack(data)[1])
    (number,) = _SHORT.unpack(data)
    # A 32-bit float keeps every decimal of six digits, and nine digits identify any such float.
    for digits in (6, 7, 8):
        decimal = float(f"{number:.{digits}g}")
        if _SHORT.pack(decimal) == data:
            return decimal
    return float(f"{number:.9g}")
