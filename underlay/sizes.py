"""Reads sizes such as `20GB` or `1.5 GiB`. `underlay.durations.with_numbers` applies it to settings."""

from __future__ import annotations

import re
from decimal import Decimal

PATTERN = r"^\s*([0-9]{1,20}(?:\.[0-9]{1,20})?)\s*(?:([kKmMgGtT])([iI]?)[bB]|B)\s*$"
"""Matches a size with its unit. It is also valid in a JSON Schema."""
HINT = 'a whole number of bytes, or text such as "20GB" with the unit B, kB, MB, GB, TB, KiB, MiB, GiB or TiB'
_PREFIXES = ("", "k", "m", "g", "t")


def size_bytes(text: str) -> int:
    """Convert a size to whole bytes. Raises ValueError.

    >>> size_bytes("20GB"), size_bytes("1.5 KiB")
    (20000000000, 1536)
    """
    parts = re.match(PATTERN, text)
    if parts is None:
        raise ValueError(f"invalid size {text!r}: expected {HINT}")
    number, prefix, binary = parts.groups(default="")
    base = 1024 if binary else 1000
    return int(Decimal(number) * base ** _PREFIXES.index(prefix.lower()))


def in_words(bytes_: int) -> str:
    """A size with its unit, to four digits.

    >>> in_words(500), in_words(20_000_000), in_words(2**30)
    ('500 bytes', '20 MB', '1.074 GB')
    """
    for factor, unit in ((1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")):
        if bytes_ >= factor:
            return f"{bytes_ / factor:.4g} {unit}"
    return f"{bytes_} bytes"
