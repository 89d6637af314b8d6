"""The page of trace events, from the subclasses of `underlay.tracing.trace.Event`."""

import json
import re
from collections.abc import Iterator
from importlib import import_module

import msgspec
from msgspec import inspect

from tools.make_reference.markdown import either, link, table, text, unit
from tools.make_reference.source import PACKAGES, ROOT, definition, members, required
from topologies.faults.conditions import UNWATCHABLE
from underlay.tracing.trace import Event

_INTRODUCTION = """\
A run's `trace.jsonl` has one JSON object per line, and `Run.trace()` yields them. Each has the fields of its
event, and these:

| Field | Meaning |
|---|---|
| `t` | Seconds since the run's start, to the microsecond |
| `event` | One of the names below |
| `device`, `node` | The device and the node on it that the record is about, if there is one |

A field that has its default may be left out. Unless its row says otherwise, `id` names an observation as
`device:sequence`.

A [fault](../failures/failures.md) can wait for an event, as in
`when = { event = "spool-full", on = "sink" }`. `on` selects by the record's `device`, or without one by its
`source` or the device of its `fault`. A trigger does not look at the other fields."""
_TITLES = {
    "underlay": "The run, links and devices",
    "edge": "Observations and protocols",
    "kv": "The store and its clients",
    "gateway": "Gateway, names and jobs",
    "topologies": "Traffic flows",
}
_WORDS = {
    inspect.StrType: "text",
    inspect.IntType: "integer",
    inspect.FloatType: "number",
    inspect.BoolType: "boolean",
    inspect.NoneType: "`null`",
    inspect.DictType: "object",
    inspect.AnyType: "any",
}


def page() -> Iterator[str]:
    yield from ("# Trace events", _INTRODUCTION)
    events = _events()
    names = {event.__name__: f"`{_tag(event)}`" for event in events}
    for package in PACKAGES:
        own = [event for event in events if event.__module__.startswith(f"{package}.")]
        if own:
            yield f"## {_TITLES[package]}"
            yield " · ".join(link(f"`{_tag(event)}`", _tag(event)) for event in own)
            for event in own:
                yield from _section(event, names)


def _events() -> list[type[Event]]:
    modules = [
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for package in PACKAGES
        for path in (ROOT / package).rglob("*.py")
        if re.search(rb"^class \w+\(\s*Event\b", path.read_bytes(), re.MULTILINE)
    ]
    for module in modules:
        import_module(module)
    return sorted((event for event in Event.__subclasses__() if event.__module__ in modules), key=_tag)


def _tag(event: type[Event]) -> str:
    return str(event.__struct_config__.tag)


def _section(event: type[Event], names: dict[str, str]) -> Iterator[str]:
    def words(docstring: str) -> str:
        """A docstring names other events by their class, and the page by their name in the trace."""
        return text(re.sub(r"`(\w+)`", lambda span: names.get(span[1], span[0]), docstring))

    yield f"### `{_tag(event)}`"
    yield words(required(definition(event.__module__, event.__name__)[1], f"the event {_tag(event)}"))
    if _tag(event) in UNWATCHABLE:
        yield "A fault cannot wait for this event."
    meanings = {name: meaning for name, _, meaning in members(event)}
    struct = inspect.type_info(event)
    assert isinstance(struct, inspect.StructType)
    rows = [
        (f"`{field.name}`", _type(field.type), _default(field), unit(field.name), words(meanings[field.name]))
        for field in struct.fields
    ]
    yield table(("Field", "Type", "Default", "Unit", "Meaning"), rows)


def _default(field: inspect.Field) -> str:
    return "" if field.default is msgspec.NODEFAULT else f"`{json.dumps(field.default)}`"


def _type(kind: inspect.Type) -> str:
    match kind:
        case inspect.UnionType(types=types):
            return either([_type(member) for member in types])
        case inspect.LiteralType(values=values):
            return either([f"`{json.dumps(value)}`" for value in values])
        case inspect.VarTupleType(item_type=item) | inspect.ListType(item_type=item):
            return f"list of {_type(item)}"
        case inspect.TupleType(item_types=items):
            return f"\\[{', '.join(map(_type, items))}\\]"
        case inspect.NamedTupleType(fields=fields) | inspect.StructType(fields=fields, array_like=True):
            return f"`[{', '.join(field.name for field in fields)}]`"
        case inspect.StructType(fields=fields):
            return f"`{{{', '.join(field.name for field in fields)}}}`"
    return _WORDS[type(kind)]
