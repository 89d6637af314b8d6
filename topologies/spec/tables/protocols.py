"""The table `[protocol.NAME]` of a spec, and its short forms. Nothing here reads or executes a protocol.

`architectures = ["mine.py"]` is short for `[protocol.mine]` with `file = "mine.py"`, and a table `[mine]`
for its `options`. A name that an installed package offers becomes such a table too.
"""

import re
from collections.abc import Collection, Iterable
from functools import cache
from pathlib import Path
from typing import Any

import msgspec

from topologies.spec.architectures import Options
from topologies.spec.options import OFFLOAD, is_reserved
from topologies.spec.values import Table
from underlay.errors import InputError

PROTOCOL = "protocol"
"""The name of the architecture that runs all users' protocols.

It also names their node and their module in `topologies.planning.architectures`.
"""
ENTRY_POINTS = "birdhouse.protocols"
_FILE = re.compile(r"(.*\.py)(?::(\w+))?", re.DOTALL)


class ProtocolSettings(Table, frozen=True, kw_only=True):
    """Your own protocol (docs/compare/own-protocol.md). It needs one of `file`, `module` and `source`."""

    file: str | None = None
    """A Python file, relative to the spec. `mine.py:Flooding` names one of several classes."""
    module: str | None = None
    """An installed module, as `package.module` or `package.module:Class`."""
    source: str | None = None
    """The protocol's Python source, inline."""
    class_name: str | None = None
    """One of several classes in `source`."""
    options: dict[str, Any] = msgspec.field(default_factory=dict)
    """Values for the protocol's class of options. A table `[NAME]` overrides them."""


class ProtocolOptions(Options, frozen=True):
    """A protocol's options as plain values, since its own class exists only where its file was executed."""

    values: dict[str, Any]


def is_file(architecture: object) -> bool:
    return isinstance(architecture, str) and _FILE.fullmatch(architecture) is not None


def split_class(file: str) -> tuple[str, str]:
    """Split a protocol's file into its path and the name of its class, if any.

    >>> split_class("mine.py:Flooding"), split_class("mine.py")
    (('mine.py', 'Flooding'), ('mine.py', ''))
    """
    match = _FILE.fullmatch(file)
    if not match:
        return file, ""
    path, class_name = match.groups(default="")
    return path, class_name


def name_of(file: str) -> str:
    """The name that a protocol's file gives to the architecture.

    >>> name_of("work/my flood.py"), name_of("mine.py:Flooding")
    ('my-flood', 'Flooding')
    """
    path, class_name = split_class(file)
    return class_name or re.sub(r"[^\w-]", "-", Path(path).stem)


@cache
def offered() -> dict[str, str]:
    """The `module` of each protocol that an installed package offers, by name."""
    from importlib.metadata import entry_points

    return {
        entry.name: entry.value for entry in entry_points(group=ENTRY_POINTS) if not is_reserved(entry.name)
    }


def declare(raw: dict[str, Any]) -> None:
    """Add a `[protocol.NAME]` table to `raw` for each protocol file or installed protocol that it names.

    Values of the wrong type are skipped, and the reader rejects them later. Raises InputError.
    """
    variants = variants_of(raw)
    tables = raw.get(PROTOCOL, {})
    if not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
        return

    def declare_and_name(architecture: Any, key: str) -> Any:
        if is_file(architecture):
            name = name_of(architecture)
            table = tables.setdefault(name, {})
            table.setdefault("file", architecture)
            if table["file"] != architecture:
                raise same_name(table["file"], architecture, key)
            return name
        if not isinstance(architecture, str) or is_reserved(architecture) or architecture in variants:
            return architecture
        if architecture in offered() and not _has_code(tables.get(architecture, {})):
            tables.setdefault(architecture, {})["module"] = offered()[architecture]
        return architecture

    if isinstance(raw.get("architectures"), list):
        raw["architectures"] = [declare_and_name(entry, "architectures") for entry in raw["architectures"]]
    for name, variant in variants.items():
        if isinstance(variant, dict) and "of" in variant:
            variant["of"] = declare_and_name(variant["of"], f"variant.{name}.of")
    if tables:
        raw[PROTOCOL] = tables


def move_options(raw: dict[str, Any], spec_keys: Collection[str]) -> None:
    """Move each table `[NAME]` into the `options` of its protocol, in place. Raises InputError."""
    tables = raw.get(PROTOCOL)
    if not isinstance(tables, dict):
        return
    # A protocol may be older than the built-in of its name. The table of that name is then the protocol's.
    taken = [key for key in spec_keys if key != OFFLOAD]
    for name, table in tables.items():
        check_name(name, (*taken, *variants_of(raw)))
        if isinstance(table, dict) and isinstance(raw.get(name), dict):
            options = table.setdefault("options", {})
            if isinstance(options, dict):
                options.update(raw.pop(name))


def variants_of(raw: dict[str, Any]) -> dict[str, Any]:
    variants = raw.get("variant")
    return variants if isinstance(variants, dict) else {}


def check_name(name: str, taken: Collection[str]) -> None:
    if name in taken or is_reserved(name):
        problem = f"a protocol cannot be named {name!r}: a spec key or architecture has that name"
        raise InputError(problem, hint=f"name its file or class differently, such as my-{name}.py")


def check_protocols(protocols: Iterable[tuple[str, ProtocolSettings]]) -> None:
    for name, settings in protocols:
        if not re.fullmatch(r"[\w-]+", name):
            hint = "use letters, digits, '_' or '-'"
            raise InputError(f"{name!r} is not a valid protocol name", key=PROTOCOL, hint=hint)
        origins = [
            origin for origin in (settings.file, settings.module, settings.source) if origin is not None
        ]
        if len(origins) != 1:
            raise InputError("needs exactly one of file, module and source", key=f"{PROTOCOL}.{name}")


def same_name(first: str, second: str, key: str) -> InputError:
    hint = 'name each in the spec, as in [protocol.first] with file = "..."'
    return InputError(f"{first} and {second} would have the same name", key=key, hint=hint)


def _has_code(table: dict[str, Any]) -> bool:
    return any(key in table for key in ("file", "module", "source"))
