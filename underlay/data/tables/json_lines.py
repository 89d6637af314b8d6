"""Converts flat JSON lines to delimited text, without running Python code for each row."""

from __future__ import annotations

import re
from functools import lru_cache
from io import BytesIO
from typing import Any

import msgspec

_PLAIN_BYTES = bytes(range(256)).translate(None, b"[],\\\n")
_encode_lines = msgspec.json.Encoder().encode_lines
_EXPONENT = re.compile(rb"e-?\d+[,\]]")


def flat_rows(data: bytes, names: tuple[str, ...]) -> list[tuple[Any, ...]]:
    """The cells of each line. Empty unless all lines are objects with known keys and nothing nested."""
    try:
        return list(map(msgspec.structs.astuple, map(_decoder(names).decode, BytesIO(data))))
    except ValueError:
        return []


def plain_text(rows: list[tuple[Any, ...]]) -> bytes:
    """The rows as CSV. Empty if a cell needs quotes, or if JSON spells a value unlike Python.

    >>> plain_text([("a", 1, 2.5)]), plain_text([("a", True)]), plain_text([("a,b", 1)])
    (b'a,1,2.5\\n', b'', b'')
    """
    text = _encode_lines(rows)
    signs = b"[%b]\n" % (b"," * (len(rows[0]) - 1))
    if text.translate(None, _PLAIN_BYTES) != signs * len(rows):
        return b""
    if any(word in text for word in (b"true", b"false", b"null", b"0.0000")) or _EXPONENT.search(text):
        return b""
    return text.translate(None, b'[]"')


@lru_cache(16)
def _decoder(names: tuple[str, ...]) -> msgspec.json.Decoder[Any]:
    keys = {f"c{at}": name for at, name in enumerate(names)}
    fields: list[Any] = [(field, str | int | float | bool | None, "") for field in keys]
    row = msgspec.defstruct("Row", fields, rename=keys, forbid_unknown_fields=True, gc=False)
    return msgspec.json.Decoder(row)
