"""Converts flat JSON lines to delimited text, without running Python code for each row."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import msgspec

from underlay.data.tables.layout import Layout

_PLAIN_BYTES = bytes(range(256)).translate(None, b"[],\\\n")
_NOT_BRACES = bytes(range(256)).translate(None, b"{}\n")
_encode_lines = msgspec.json.Encoder().encode_lines


def plain_text(data: bytes, layout: Layout) -> bytes:
    """The lines as CSV. Empty if a cell is nested or needs quotes, or if JSON spells it unlike Python.

    They differ in `true`, `null` and `1e22`. The last does not matter in a column of numbers.
    """
    fields = (*layout.fields, *layout.named, *layout.columns)
    numeric = {*layout.time, layout.t_gen, *(field.at for field in fields)}
    numeric -= {layout.device, layout.kind, *layout.tags, *(each.at for each in fields if not each.numeric)}
    types = tuple(str | int | float if at in numeric else str | int for at in range(len(layout.names)))
    try:
        rows = list(map(msgspec.structs.astuple, _decoder(layout.names, types).decode_lines(data)))
    except ValueError:
        return b""
    if data.translate(None, _NOT_BRACES) != b"{}\n" * len(rows):  # not one object in each line
        return b""
    text, signs = _encode_lines(rows), b"[%b]\n" % (b"," * (len(types) - 1))
    return text.translate(None, b'[]"') if text.translate(None, _PLAIN_BYTES) == signs * len(rows) else b""


@lru_cache(16)
def _decoder(names: tuple[str, ...], types: tuple[Any, ...]) -> msgspec.json.Decoder[Any]:
    keys = {f"c{at}": name for at, name in enumerate(names)}
    fields = [(field, type_, "") for field, type_ in zip(keys, types, strict=True)]
    row = msgspec.defstruct("Row", fields, rename=keys, forbid_unknown_fields=True, gc=False)
    return msgspec.json.Decoder(row)
