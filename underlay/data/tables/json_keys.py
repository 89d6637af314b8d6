"""Finds all keys of JSON lines, without a Python step for each line."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any

import msgspec

from underlay.data.tables.blocks import json_objects, json_value, text_blocks
from underlay.data.tables.containers import flattened
from underlay.data.tables.layout import Layout
from underlay.errors import InputError

_Keys = tuple[str, ...]
"""The keys that lead to a value in nested objects."""


def objects_with_new_keys(path: Path, layout: Layout) -> Iterator[dict[str, Any]]:
    """Yield flattened objects, among them the first with each key. Raises InputError.

    A decoder that forbids unknown keys checks a whole block at once. Only a block that it rejects is read.
    """
    if layout.container == "json":
        yield from json_objects(path, layout)
        return
    known: dict[_Keys, None] = {}
    for line, data in text_blocks(path, layout):
        for part in (data,) if known else (data[: data.index(b"\n") + 1], data):
            try:
                msgspec.json.Decoder(_struct_of(tuple(known))).decode_lines(part)
            except (msgspec.DecodeError, ValueError, RecursionError):
                for number, text in enumerate(part.split(b"\n"), line):
                    row = json_value(path, text, number) if text.strip() else {}
                    if not isinstance(row, dict):
                        raise InputError(f"entry {number} is not a JSON object: {row!r:.40}") from None
                    known |= dict.fromkeys(_keys_of(row))
                    yield flattened(row)


def _keys_of(row: dict[str, Any]) -> Iterator[_Keys]:
    for key, value in row.items():
        if isinstance(value, dict):
            yield from ((key, *inner) for inner in _keys_of(value))
        else:
            yield (key,)


@lru_cache(maxsize=64)
def _struct_of(known: tuple[_Keys, ...]) -> type[msgspec.Struct]:
    """The type of objects without other keys. Raises ValueError for a key that a struct cannot have."""
    names = {f"f{n}": key for n, key in enumerate(dict.fromkeys(keys[0] for keys in known))}
    fields = []
    for name, key in names.items():
        inner: Any = _struct_of(tuple(keys[1:] for keys in known if keys[0] == key and keys[1:]))
        fields.append(
            (name, inner | str | float | bool | list[msgspec.Raw] | None if (key,) in known else inner, None)
        )
    return msgspec.defstruct("Keys", fields, rename=names, forbid_unknown_fields=True, gc=False)
