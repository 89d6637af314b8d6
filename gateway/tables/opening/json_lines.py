"""Finds the keys of JSON lines and converts them to delimited text, without a Python step for each line."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

import msgspec

from gateway.tables.layout import Layout
from gateway.tables.opening.containers import flattened
from gateway.tables.opening.lines import LONG_LINE, TOO_LONG

_Keys = tuple[str, ...]
"""The keys that lead to a value in nested objects."""
_PLAIN_BYTES = bytes(range(256)).translate(None, b"[],\\\n")
_NOT_BRACES = bytes(range(256)).translate(None, b"{}\n")
_encode_lines = msgspec.json.Encoder().encode_lines


class BrokenJson(ValueError):
    """Text is not the JSON that is expected. `line` counts from the text's start."""

    def __init__(self, problem: str, line: int = 1) -> None:
        super().__init__(problem)
        self.line = line


def decode_json(text: bytes) -> Any:
    """Decode JSON, which may have NaN. Raises BrokenJson."""
    if text == LONG_LINE:
        raise BrokenJson(TOO_LONG)
    try:
        try:
            return msgspec.json.decode(text)
        except msgspec.DecodeError:
            return json.loads(text)  # accepts NaN, and names the line of an error
    except json.JSONDecodeError as error:
        problem = error.msg.removesuffix(" at").removesuffix(" starting")
        raise BrokenJson(f"not valid JSON: {problem}", error.lineno) from error
    except (ValueError, RecursionError) as error:
        raise BrokenJson(f"not valid JSON: {error}") from error


def objects_in(data: bytes) -> Iterator[dict[str, Any] | BrokenJson]:
    """Yield the object of each line, or the reason why it has none. A blank line gives an empty object."""
    for text in data.removesuffix(b"\n").split(b"\n"):
        try:
            row = decode_json(text) if text.strip() else {}
        except BrokenJson as error:
            yield error
        else:
            yield row if isinstance(row, dict) else BrokenJson(f"not a JSON object: {row!r:.40}")


def plain_text(data: bytes, layout: Layout) -> bytes:
    """Convert JSON lines to CSV on the fast path. Return empty bytes if that is not possible.

    It is not possible if a cell is nested, needs quotes, or is spelled differently in JSON and in Python,
    like `true`, `null` and `1e22`. In a column of numbers, the spelling of `1e22` does not matter.
    """
    types = _cell_types(layout)
    try:
        decoder = msgspec.json.Decoder(_struct(layout.names, types))
        rows = list(map(msgspec.structs.astuple, decoder.decode_lines(data)))
    except ValueError:
        return b""
    if data.translate(None, _NOT_BRACES) != b"{}\n" * len(rows):  # not one object in each line
        return b""
    # Each row is encoded as a JSON array. If no cell adds a bracket, comma or backslash, removing the
    # brackets and quotes leaves CSV.
    text = _encode_lines(rows)
    row_punctuation = b"[" + b"," * (len(types) - 1) + b"]\n"
    if text.translate(None, _PLAIN_BYTES) == row_punctuation * len(rows):
        return text.translate(None, b'[]"')
    return b""


def objects_with_new_keys(blocks: Iterable[tuple[int, bytes]]) -> Iterator[dict[str, Any]]:
    """Yield flattened objects, including the first object in which each key occurs. Skip broken lines.

    A decoder that forbids unknown keys checks a whole block at once. Only a block that it rejects is read.
    """
    known: dict[_Keys, None] = {}
    for _, data in blocks:
        # At the start, learn the keys from the first line, so that the whole block may pass the check.
        parts = [data]
        if not known:
            first_line = data[: data.index(b"\n") + 1]
            parts = [first_line, data]
        for part in parts:
            try:
                msgspec.json.Decoder(_nested_struct(tuple(known))).decode_lines(part)
            except (msgspec.DecodeError, ValueError, RecursionError):
                for row in objects_in(part):
                    if isinstance(row, dict):
                        known |= dict.fromkeys(_keys_of(row))
                        yield flattened(row)


def _cell_types(layout: Layout) -> tuple[Any, ...]:
    """The JSON types that the fast path accepts in each column. Only numeric columns may hold floats."""
    fields = (*layout.fields, *layout.named, *layout.columns)
    numeric = {*layout.time, layout.t_gen, *(field.at for field in fields)}
    numeric -= {layout.device, layout.kind, *layout.tags}
    numeric -= {field.at for field in fields if not field.numeric}
    types: list[Any] = []
    for at in range(len(layout.names)):
        if at in numeric:
            types.append(str | int | float)
        else:
            types.append(str | int)
    return tuple(types)


def _keys_of(row: dict[str, Any]) -> Iterator[_Keys]:
    for key, value in row.items():
        if isinstance(value, dict):
            yield from ((key, *inner) for inner in _keys_of(value))
        else:
            yield (key,)


@lru_cache(maxsize=64)
def _nested_struct(known: tuple[_Keys, ...]) -> Any:
    """Create a struct type that allows only the known keys, at every depth."""
    types = {}
    for key in dict.fromkeys(keys[0] for keys in known):
        inner_keys = tuple(tuple(rest) for first, *rest in known if first == key and rest)
        inner = _nested_struct(inner_keys)
        # The key has also occurred with a value that is not an object.
        if (key,) in known:
            types[key] = inner | str | float | bool | list[msgspec.Raw] | None
        else:
            types[key] = inner
    return _struct(tuple(types), tuple(types.values()))


@lru_cache(maxsize=64)
def _struct(names: tuple[str, ...], types: tuple[Any, ...]) -> type[msgspec.Struct]:
    """Create a struct type that allows only these keys.

    Raises ValueError if a struct cannot have one of them.
    """
    keys = {f"c{at}": name for at, name in enumerate(names)}
    fields = [(field, type_, "") for field, type_ in zip(keys, types, strict=True)]
    return msgspec.defstruct("Row", fields, rename=keys, forbid_unknown_fields=True, gc=False)
