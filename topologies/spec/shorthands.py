"""Expands short forms, such as `sleep = true`, in an override or in the part of the spec that it changes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

from msgspec import inspect

from topologies.spec.model import Spec


def as_table(name: str, value: Any) -> Any:
    """Expand the short form of a table, such as `track = "walk.gpx"`. Other values are returned unchanged."""
    match name, value:
        case "sleep", True:
            return {}
        case "track", str():
            return {"file": value}
    return value


def as_list(path: Sequence[str], value: Any) -> Any:
    """Wrap a string in a list, if the key at `path` accepts only a list of strings."""
    if not isinstance(value, str):
        return value
    kinds = list(_types_at(_spec_type(), path))
    if kinds and all(map(_is_list_of_texts, kinds)):
        return [value]
    return value


def as_text(path: Sequence[str], value: Any) -> Any:
    """Turn a number into a string, if `path` is a word of a program's command or one of its variables."""
    is_word = path[0] == "program" and path[-2:-1] in (["argv"], ["environment"])
    if is_word and isinstance(value, int | float):
        return str(value).lower()  # TOML writes true
    return value


@cache
def _spec_type() -> inspect.Type:
    return inspect.type_info(Spec)


def _is_list_of_texts(kind: inspect.Type) -> bool:
    if not isinstance(kind, inspect.VarTupleType):
        return False
    item_types = _types_at(kind.item_type, path=())
    return any(isinstance(item, inspect.StrType | inspect.LiteralType) for item in item_types)


def _types_at(kind: inspect.Type, path: Sequence[str]) -> Iterator[inspect.Type]:
    """The types that a key below `kind` may have, except None."""
    match kind:
        case inspect.Metadata():
            yield from _types_at(kind.type, path)
        case inspect.UnionType():
            for member in kind.types:
                if not isinstance(member, inspect.NoneType):
                    yield from _types_at(member, path)
        case _ if not path:
            yield kind
        case inspect.StructType():
            for field in kind.fields:
                if field.encode_name == path[0]:
                    yield from _types_at(field.type, path[1:])
        case inspect.VarTupleType(item_type=inner) | inspect.DictType(value_type=inner):
            yield from _types_at(inner, path[1:])
