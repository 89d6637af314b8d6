"""Follows hints that have one candidate, so that the errors behind them appear in the same message.

After `[[faults]]`, for example, the table is checked as a `[[fault]]`. The spec is still refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, NamedTuple

from underlay.errors import InputError


class Correction(NamedTuple):
    """The full key and the value that a hint proposes."""

    key: str
    value: Any


class Hint(NamedTuple):
    text: str | None
    correction: Correction | None = None


class _HintedError(InputError):
    correction: Correction | None = None


def hinted_error(problem: str, key: str, hint: Hint) -> InputError:
    """An error that keeps its hint's correction for `follow_hints`."""
    error = _HintedError(problem, key=key, hint=hint.text)
    error.correction = hint.correction
    return error


def follow_hints(raw: dict[str, Any], errors: Iterable[InputError]) -> list[InputError]:
    """Correct `raw` in place, and return the errors that this removes. No other key is overwritten."""
    followed: list[InputError] = []
    for error in errors:
        if not isinstance(error, _HintedError) or error.correction is None or error.key is None:
            continue
        if _apply(raw, error.key, error.correction):
            followed.append(error)
    return followed


def _apply(raw: dict[str, Any], key: str, correction: Correction) -> bool:
    *parents, name = _path(key)
    table: Any = raw
    for part in parents:
        table = _entry(table, part)
    if _entry(table, name) is None:  # a quoted name has a dot in it
        return False
    if correction.key == key:
        is_change: bool = table[name] != correction.value
        table[name] = correction.value
        return is_change
    if not _insert(raw, _path(correction.key), correction.value):
        return False
    del table[name]
    return True


def _insert(parent: Any, path: list[str | int], value: Any) -> bool:
    """Add a value below `parent`, with any missing tables. Return False if its place is taken."""
    if not path:
        can_merge = isinstance(parent, dict) and isinstance(value, dict) and parent.keys().isdisjoint(value)
        if can_merge:
            parent.update(value)
        return can_merge
    name, *rest = path
    if _entry(parent, name) is not None:
        return _insert(parent[name], rest, value)
    if not isinstance(parent, dict) or isinstance(name, int):
        return False
    for part in reversed(rest):
        value = [value] if isinstance(part, int) else {part: value}
    parent[name] = value
    return True


def _entry(parent: Any, name: str | int) -> Any:
    if isinstance(parent, dict):
        return parent.get(name)
    if isinstance(parent, list) and isinstance(name, int) and name < len(parent):
        return parent[name]
    return None


def _path(key: str) -> list[str | int]:
    """Split a key, such as `fault[0].kind`, into names and indexes."""
    return [name or int(index) for index, name in re.findall(r"\[(\d+)\]|([^.\[]+)", key)]
