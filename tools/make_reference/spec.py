"""The page of spec keys, from the JSON Schema."""

import json
import re
from collections.abc import Iterator
from typing import Any

from tools.make_reference.markdown import either, link, table, text, unit
from tools.make_reference.source import required
from topologies.spec.schema import DAYS, DURATION, schema

Schema = dict[str, Any]

_INTRODUCTION = """\
Every key of a spec, by table. [Experiments](../compare/experiments.md) shows how to write one, and
[the schema](../spec.schema.json) gives an editor the same facts.

A key is named as `--set` takes it: `links.radio.loss_ratio` is `loss_ratio` in the table `[links.radio]`. `N`
counts the spec's tables of that kind from 0, as in `fault.0.at_s`. `NAME` is a name of your choice, and a
*map* is a table whose keys you choose. If the default is empty, the key is not set, and its meaning or its
table says what applies. A table that several keys share is described once. A *duration* is text such as
`"10m"` or `"1h30m"`, with the units `ms`, `s`, `m` or `min`, `h`, `d` and `w`.
It has the bounds of the number."""
_WORDS = {"string": "text", "number": "number", "integer": "integer", "boolean": "boolean"}
_BOUNDS = {"minimum": "≥", "exclusiveMinimum": ">", "maximum": "≤", "exclusiveMaximum": "&lt;"}
_REPEATED_KEYS_MAX = 20
"""A table up to this size is shown whole, even if an earlier one has the same keys."""


def page() -> Iterator[str]:
    tables = _Tables(schema()["$defs"])
    sections = list(tables.sections("Spec", ""))
    contents = [
        link(heading, heading) for heading in tables.headings.values() if not re.search(r"\.|with", heading)
    ]
    yield from ("# Spec keys", _INTRODUCTION, " · ".join(contents), *sections)


class _Tables:
    """Describes each kind of table where it first occurs. Later keys of that kind link to it."""

    def __init__(self, definitions: dict[str, Schema]) -> None:
        self._definitions = definitions
        self.headings = {"Spec": "Top level"}
        self._first_with_keys: dict[frozenset[str], str] = {}

    def sections(self, name: str, path: str) -> Iterator[str]:
        definition = self._definitions[name]
        keys = {f"{path}.{key}".lstrip("."): value for key, value in definition["properties"].items()}
        inner = []
        for key, value in keys.items():
            nested = list(_tables_in(value, key))
            for table_name, place in nested:
                if table_name not in self.headings:
                    self.headings[table_name] = self._heading(table_name, place, one_of_many=len(nested) > 1)
                    inner.append((table_name, place))
        yield f"{'###' if '.' in _without_numbers(path) else '##'} {self.headings[name]}"
        yield text(required(definition.get("description"), f"the table {path}"))
        needed = definition.get("required", ())
        rows = [self._row(key, value, key.rpartition(".")[2] in needed) for key, value in keys.items()]
        own = definition["properties"]
        first = self._first_with_keys.setdefault(frozenset(own), name)
        if first != name and len(own) > _REPEATED_KEYS_MAX:
            earlier, heading = self._definitions[first]["properties"], self.headings[first]
            rows = [row for key, row in zip(own, rows, strict=True) if own[key] != earlier[key]]
            yield f"It has the same keys as {link(heading, heading)}. Only the differences are listed here."
        yield table(("Key", "Type", "Default", "Unit", "Meaning"), rows)
        for table_name, place in inner:
            yield from self.sections(table_name, place)

    def _heading(self, name: str, path: str, one_of_many: bool) -> str:
        written = f"[{_without_numbers(path)}]"
        heading = f"`[{written}]`" if path.endswith(".N") else f"`{written}`"
        return "{} with {} `{}`".format(heading, *self._tag(name)) if one_of_many else heading

    def _tag(self, name: str) -> tuple[str, str]:
        """The key and the value that select this table among its alternatives."""
        keys = self._definitions[name]["properties"].items()
        return next((key, value["enum"][0]) for key, value in keys if len(value.get("enum", ())) == 1)

    def _row(self, key: str, value: Schema, needed: bool) -> tuple[str, ...]:
        tables = [self._definitions[name] for name, _ in _tables_in(value, key)]
        meaning = value.get("description") or (tables[0].get("description") if len(tables) == 1 else "")
        meaning = required(meaning, f"the spec key {key}")
        # The schema's bounds of some link keys are wider than the true ones, which their meanings give.
        kind = self._type(value, bounded=not re.search(r"From [\d.,]+ to [\d.,]+\.$", meaning))
        default = "required" if needed else "" if tables else _default(value.get("default"))
        numeric = re.search("number|integer", kind)
        return f"`{key}`", kind, default, unit(key.rpartition(".")[2]) if numeric else "", text(meaning)

    def _type(self, value: Schema, bounded: bool) -> str:
        if value in (DURATION, DAYS):
            return "duration"
        if "$ref" in value:
            name = _name(value)
            heading = self.headings[name]
            return link(f"table `{self._tag(name)[1]}`" if " with " in heading else "table", heading)
        if "anyOf" in value:
            kinds = [self._type(member, bounded) for member in value["anyOf"] if member.get("type") != "null"]
            kinds = list(dict.fromkeys(kinds))
            return either(kinds) if len(kinds) < 3 or "table `" in kinds[0] else ", or ".join(kinds)
        if "enum" in value:
            return either([f"`{member}`" for member in value["enum"]])
        if "prefixItems" in value:
            return f"\\[{', '.join(self._type(member, bounded) for member in value['prefixItems'])}\\]"
        if value["type"] == "array":
            return f"list of {self._element(value['items'], bounded)}" if "items" in value else "list"
        if value["type"] == "object":
            values = value.get("additionalProperties")
            return f"map to {self._element(values, bounded)}" if values else "table"
        bounds = [f"{sign} {_number(value[bound])}" for bound, sign in _BOUNDS.items() if bound in value]
        return _WORDS[value["type"]] + (f" ({', '.join(bounds)})" if bounds and bounded else "")

    def _element(self, value: Schema, bounded: bool) -> str:
        return f"({self._type(value, bounded)})" if "anyOf" in value else self._type(value, bounded)


def _tables_in(value: Schema, path: str) -> Iterator[tuple[str, str]]:
    """The name and the dotted path of each table that a key can hold."""
    if "$ref" in value:
        yield _name(value), path
    for member in value.get("anyOf", ()):
        yield from _tables_in(member, path)
    for part, step in (("items", "N"), ("additionalProperties", "NAME")):
        if value.get(part):
            yield from _tables_in(value[part], f"{path}.{step}")


def _name(reference: Schema) -> str:
    return str(reference["$ref"]).rpartition("/")[2]


def _without_numbers(path: str) -> str:
    return re.sub(r"\.N\b", "", path)


def _number(value: float) -> str:
    short = re.sub(r"e\+?(-?)0?", r"e\1", f"{value:g}")
    return short if float(short) == value else str(value)


def _default(value: object) -> str:
    if value is None or value in ("", (), [], {}):
        return ""
    return f"`{json.dumps(value, ensure_ascii=False)}`"
