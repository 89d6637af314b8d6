"""The JSON Schema (2020-12) of specs, for completion and validation in editors.

`python -m topologies.spec.schema` prints it, and `tools.make_reference` writes `docs/spec.schema.json`.
"""

from __future__ import annotations

import ast
import inspect
from functools import cache
from itertools import pairwise
from textwrap import dedent
from typing import Any

import msgspec

from topologies.spec.model import Spec
from topologies.spec.tables.faults import FaultKeys
from underlay import durations, sizes
from underlay.faults.parameters import PARAMETERS

DURATION = {"type": "string", "pattern": durations.PATTERN}
DAYS = {"type": "string", "pattern": durations.DAYS_PATTERN}
SIZE = {"type": "string", "pattern": sizes.PATTERN}


def schema() -> dict[str, Any]:
    (root,), components = msgspec.json.schema_components([Spec], ref_template="#/$defs/{name}")
    described = {name: _described(name, component) for name, component in components.items()}
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "A Birdhouse experiment",
        **root,
        "$defs": described,
    }


def schema_text() -> str:
    """The contents of `docs/spec.schema.json`."""
    return msgspec.json.format(msgspec.json.encode(schema(), order="sorted"), indent=2).decode() + "\n"


def field_docs(kind: type[msgspec.Struct]) -> dict[str, str]:
    """The docstrings of a struct's fields, inherited fields included."""
    docs: dict[str, str] = {}
    for base in reversed(kind.__mro__):
        docs |= _own_field_docs(base)
    return docs


@cache
def _own_field_docs(kind: type) -> dict[str, str]:
    """The docstrings of a class's own fields. Cached, because `inspect` parses the whole module each time."""
    try:
        (definition,) = ast.parse(dedent(inspect.getsource(kind))).body
    except (OSError, TypeError):  # built in or generated, so it has no source
        return {}
    assert isinstance(definition, ast.ClassDef)
    docs = {}
    # A field's docstring is the string that directly follows its declaration.
    for statement, following in pairwise(definition.body):
        match statement, following:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                docs[name] = " ".join(text.split())
    return docs


def _described(name: str, component: dict[str, Any]) -> dict[str, Any]:
    # msgspec adds the module to a name only if two structs share it.
    (kind,) = (kind for path, kind in _STRUCTS.items() if name in (path, kind.__name__))
    toml_names = dict(zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True))
    docs = {toml_names[field]: text for field, text in field_docs(kind).items() if field in toml_names}
    tag_field = kind.__struct_config__.tag_field
    if tag_field:
        docs[tag_field] = f"Selects this {tag_field}, and with it the table's other keys."
    if issubclass(kind, FaultKeys):
        docs |= {name: parameter.description for name, parameter in PARAMETERS.items()}
    properties = {}
    for key, value in component["properties"].items():
        properties[key] = _with_durations(value, key)
        if key in docs:
            properties[key]["description"] = docs[key]
    return {**component, "description": " ".join((kind.__doc__ or "").split()), "properties": properties}


def _with_durations(value: dict[str, Any], key: str) -> dict[str, Any]:
    """Copy the schema of a key. For a duration or a size, text is allowed wherever a number is."""
    value = dict(value)
    alternatives = value.get("anyOf")
    if alternatives:
        value["anyOf"] = []
        for alternative in alternatives:
            widened = _with_durations(alternative, key)
            # Flatten a bare `anyOf` into this one instead of nesting it.
            if list(widened) == ["anyOf"]:
                value["anyOf"].extend(widened["anyOf"])
            else:
                value["anyOf"].append(widened)
    elif value.get("additionalProperties"):
        entry = value["additionalProperties"]
        value["additionalProperties"] = _with_durations(entry, f"{key}.NAME")
        if key == "changes":  # a fault's table of link keys
            value["patternProperties"] = {"_m?s$": {"anyOf": [entry, DURATION]}}
    elif value.get("type") in ("number", "integer") and (durations.unit_of(key) or durations.is_size(key)):
        notes: dict[str, Any] = {
            name: value.pop(name) for name in ("default", "description") if name in value
        }
        texts = [SIZE if durations.is_size(key) else DURATION]
        if durations.unit_of(key) == "days":
            texts.append(DAYS)
        return {"anyOf": [value, *texts], **notes}
    return value


def _structs(kind: msgspec.inspect.Type, structs: dict[str, type[msgspec.Struct]]) -> None:
    """Add every struct that `kind` refers to to `structs`, by its module and name."""
    match kind:
        case msgspec.inspect.StructType(cls=cls, fields=fields):
            path = f"{cls.__module__}.{cls.__name__}"
            if path not in structs:
                structs[path] = cls
                for field in fields:
                    _structs(field.type, structs)
        case msgspec.inspect.UnionType(types=types):
            for member in types:
                _structs(member, structs)
        case msgspec.inspect.VarTupleType(item_type=item):
            _structs(item, structs)
        case msgspec.inspect.DictType(value_type=value):
            _structs(value, structs)


_STRUCTS: dict[str, type[msgspec.Struct]] = {}
_structs(msgspec.inspect.type_info(Spec), _STRUCTS)


if __name__ == "__main__":
    print(schema_text(), end="")
