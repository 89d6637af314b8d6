"""Hints for common mistakes in specs."""

from __future__ import annotations

import re
from typing import Any

from msgspec import inspect

from topologies.spec.model import Spec
from topologies.spec.programs import PORTS_HINT, READY_HINT


def for_toml(text: str) -> str | None:
    """For text that is not TOML: a table that may repeat has single brackets."""
    single = re.findall(r"^[ \t]*\[[ \t]*(\w+)[ \t]*\]", text, re.MULTILINE)
    return next((_double_brackets(name) for name in single if _repeats(name)), None)


def for_value(key: str, found: Any, problem: str) -> str | None:
    """For a value that msgspec has refused with `problem`."""
    if isinstance(found, dict) and _repeats(key):
        return _double_brackets(key)
    if key.endswith("_ratio") and "<= 1.0" in problem and isinstance(found, int | float) and found <= 100:
        return f"for {found:g} %, write {found / 100:g}"
    if match := re.fullmatch(r"program\[\d+\]\.(ready|ready\.command|ports)(\[\d+\])?", key):
        return PORTS_HINT if match[1] == "ports" else READY_HINT
    return None


def is_top_level(key: str, value: Any) -> bool:
    """Whether `key = value` could be a line above the first table. TOML gives later lines to a table."""
    kind = _top_level().get(key)
    plain = not isinstance(kind, inspect.StructType | inspect.DictType) and not _repeats(key)
    return kind is not None and plain and not isinstance(value, dict)


def _top_level() -> dict[str, inspect.Type]:
    spec = inspect.type_info(Spec)
    assert isinstance(spec, inspect.StructType)
    return {field.encode_name: field.type for field in spec.fields}


def _repeats(key: str) -> bool:
    kind = _top_level().get(key)
    return isinstance(kind, inspect.VarTupleType) and isinstance(kind.item_type, inspect.StructType)


def _double_brackets(name: str) -> str:
    return f"write [[{name}]], with double brackets: a spec can have several"
