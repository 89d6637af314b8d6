"""Finds every unknown key, missing key and invalid value in a table.

msgspec decides what is valid, but it stops at the first error and does not suggest corrections. So after it
has refused a table, this module walks through the table and its type, and converts each value on its own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

import msgspec
from msgspec.structs import FieldInfo

from topologies.spec.model import Spec
from topologies.spec.validation import hints
from underlay import durations, sizes
from underlay.errors import InputError, suggestion, unknown

UNKNOWN_KEY = "unknown key"
_TYPE_WORDS = {
    "float": "a number",
    "int": "a whole number",
    "str": "text",
    "bool": "true or false",
    "array": "a list",
    "object": "a table",
}


def value_errors(value: Any, annotation: Any, key: str) -> list[InputError]:
    """The reasons why the value of `key` does not have the annotated type, in the order of the file."""
    try:
        msgspec.convert(value, annotation)
    except msgspec.ValidationError as error:
        return list(_inner_errors(value, annotation, key)) or [_explained(error, value, annotation, key)]
    except InputError as error:  # from a table's `__post_init__`
        return list(_inner_errors(value, annotation, key)) or list(error.errors)
    return []


def unknown_choice(value: Any, choices: list[Any], key: str) -> InputError:
    hint = f"one of {', '.join(map(str, choices))}"
    if isinstance(value, str):
        hint = suggestion(value, (choice for choice in choices if isinstance(choice, str)), hint)
    return InputError(f"{_shown(value)} is not known", key=key, hint=hint)


def _inner_errors(value: Any, annotation: Any, key: str) -> Iterator[InputError]:
    """The errors in the entries of a table or list."""
    alternatives = alternatives_of(annotation)
    tables = [kind for kind in alternatives if hasattr(kind, "__struct_fields__")]
    if tables and isinstance(value, dict):
        try:
            yield from table_errors(value, _selected(tables, value, key), key)
        except InputError as error:
            yield error
    for kind in alternatives:
        arguments = get_args(kind)
        if get_origin(kind) is dict and isinstance(value, dict):
            for name, item in value.items():
                yield from value_errors(item, arguments[1], _join(key, name))
        # Only a tuple of any length, `tuple[X, ...]`, is checked item by item.
        elif get_origin(kind) is tuple and isinstance(value, list) and ... in arguments:
            for n, item in enumerate(value):
                yield from value_errors(item, arguments[0], f"{key}[{n}]")


def _selected(kinds: list[type[msgspec.Struct]], table: dict[str, Any], key: str) -> type[msgspec.Struct]:
    """The class that a table's tag, such as `shape`, selects. Raises InputError."""
    tag_field = kinds[0].__struct_config__.tag_field
    if tag_field is None:
        return kinds[0]
    by_tag = {str(kind.__struct_config__.tag): kind for kind in kinds}
    tag = table.get(tag_field)
    if tag is None:
        raise InputError("is missing", key=_join(key, tag_field), hint=f"one of {', '.join(by_tag)}")
    if str(tag) not in by_tag:
        raise unknown(tag_field, str(tag), by_tag, _join(key, tag_field))
    return by_tag[tag]


def table_errors(table: dict[str, Any], kind: type[msgspec.Struct], key: str) -> Iterator[InputError]:
    """The unknown keys, invalid values and missing keys of a table. A misspelled key is not also missing."""
    fields = fields_of(kind)
    valid_keys = list(fields)
    if kind.__struct_config__.tag_field:
        valid_keys.append(kind.__struct_config__.tag_field)
    misspelled = []
    for name, value in table.items():
        if name in fields:
            yield from value_errors(value, fields[name].type, _join(key, name))
        elif name not in valid_keys:
            misspelled.append(hints.intended_key(name, valid_keys))
            full_keys = list(dict.fromkeys(_full_keys(kind, key)))
            hint = hints.for_unknown_key(
                name, value, valid_keys, full_keys, is_in_table=bool(key), other_keys=_keys_outside(key)
            )
            yield InputError(UNKNOWN_KEY, key=_join(key, name), hint=hint)
    for name, field in fields.items():
        if field.required and name not in table and name not in misspelled:
            yield InputError("is missing", key=_join(key, name))


@cache
def spec_keys() -> tuple[str, ...]:
    """All keys and tables of a spec, as `--set` takes them."""
    return tuple(dict.fromkeys(_full_keys(Spec, "")))


def _keys_outside(key: str) -> list[str]:
    """The keys that are not in the same top-level table as `key`, without the names of such tables."""
    table = re.split(r"[.\[]", key)[0]
    outside = [other for other in spec_keys() if not other.startswith((f"{table}.", f"{table}["))]
    return [other for other in outside if not hints.is_table(other)]


def _full_keys(annotation: Any, key: str, outer: tuple[Any, ...] = ()) -> Iterator[str]:
    """All keys below `key`, as `--set` takes them. `outer` has the enclosing tables, to end a recursion."""
    for kind in alternatives_of(annotation):
        if get_origin(kind) is tuple and ... in get_args(kind):
            yield from _full_keys(get_args(kind)[0], f"{key}[0]", outer)
        elif hasattr(kind, "__struct_fields__") and kind not in outer:
            if kind.__struct_config__.tag_field:
                yield _join(key, kind.__struct_config__.tag_field)
            for name, field in fields_of(kind).items():
                yield _join(key, name)
                yield from _full_keys(field.type, _join(key, name), (*outer, kind))


def _explained(error: msgspec.ValidationError, value: Any, annotation: Any, key: str) -> InputError:
    """Restate msgspec's error about one value, with a hint."""
    alternatives = alternatives_of(annotation)
    choices: list[Any] = []
    for kind in alternatives:
        if get_origin(kind) is Literal:
            choices += get_args(kind)
    takes_numbers = float in alternatives or int in alternatives
    if choices and len(alternatives) == 1:
        return unknown_choice(value, sorted(choices, key=str), key)
    if choices and takes_numbers and isinstance(value, str | bool):
        hint = f"use a number or {' or '.join(map(repr, choices))}"
        return InputError(f"{_shown(value)} is not known", key=key, hint=hint)
    if takes_numbers and isinstance(value, str) and durations.unit_of(key):
        return InputError(f"{_shown(value)} is not a duration", key=key, hint=f"use {durations.HINT}")
    if takes_numbers and isinstance(value, str) and durations.is_size(key):
        return InputError(f"{_shown(value)} is not a size", key=key, hint=f"use {sizes.HINT}")

    problem, _, path = str(error).partition(" - at `$")
    for index in re.findall(r"\[(\d+)\]", path):  # in a list of fixed length, such as a position
        if not isinstance(value, list):
            break
        key = f"{key}[{index}]"
        value = value[int(index)]
    return InputError(_in_toml_terms(problem, value), key=key, hint=hints.for_value(key, value, problem))


def _in_toml_terms(problem: str, value: Any) -> str:
    """Replace the names of Python's types in a msgspec error.

    >>> _in_toml_terms("Expected `float | null` <= 1.0", 1.5)
    'expected a number <= 1.0, got 1.5'
    """
    if problem.startswith("Invalid enum value"):
        return f"{_shown(value)} is not known"
    problem = re.sub(r", got `.*`$", "", problem)
    problem = problem.replace(" | null", "").replace("matching regex", "matching")
    problem = re.sub(r"`(\w+)`", _type_in_words, problem).replace("`", "")
    problem = problem[:1].lower() + problem[1:]
    return f"{problem}, got {_shown(value)}"


def _type_in_words(match: re.Match[str]) -> str:
    type_name = match.group(1)
    return _TYPE_WORDS.get(type_name, type_name)


def alternatives_of(annotation: Any) -> list[Any]:
    """The types that an annotation allows, without their bounds and without None."""
    if get_origin(annotation) is Annotated:
        return alternatives_of(get_args(annotation)[0])
    if get_origin(annotation) in (Union, UnionType):
        return [kind for member in get_args(annotation) for kind in alternatives_of(member)]
    if annotation is NoneType:
        return []
    return [annotation]


@cache
def fields_of(kind: type[msgspec.Struct]) -> dict[str, FieldInfo]:
    return {field.encode_name: field for field in msgspec.structs.fields(kind)}


def _shown(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 40 else f"{text[:37]}..."


def _join(table: str, name: str) -> str:
    return f"{table}.{name}" if table else name
