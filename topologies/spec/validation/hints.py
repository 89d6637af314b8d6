"""Hints for common mistakes in specs."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from typing import Any, get_args

from msgspec import inspect

from topologies.spec import shorthands
from topologies.spec.model import ObservationKind, Spec
from topologies.spec.tables.programs import PORTS_HINT, READY_HINT
from underlay.errors import did_you_mean, nearest, suggestion
from underlay.similar_names import MATCHES_MAX, equivalent_names, similar_names

MOVE_TO_TOP = "for the whole spec, move it above the first [table]"
_FAULT_EXAMPLE = 'kind = "crash", device = "hub" and at_s = 10'


def intended_key(key: str, valid_keys: Sequence[str]) -> str | None:
    """The valid key that the user probably meant.

    >>> intended_key("duration_s", ["ratio", "for_s"]), intended_key("ratoi", ["ratio", "for_s"])
    ('for_s', 'ratio')
    """
    return nearest(key, valid_keys)


def for_unknown_key(
    key: str,
    value: Any,
    valid_keys: Sequence[str],
    full_keys: Sequence[str],
    *,
    is_in_table: bool,
    other_keys: Sequence[str] = (),
) -> str:
    """For a key that is misspelled, has another name here, or belongs to another table.

    `full_keys` are the keys of the tables below this one, such as `links.radio.loss_ratio`.
    `other_keys` are those of the rest of the spec.
    """
    # `[topology]` means the table `network`, but `topology = "ring"` means a key inside it.
    candidates = valid_keys if isinstance(value, dict) else [*valid_keys, *full_keys]
    matches = equivalent_names(key, dict.fromkeys(candidates))
    if matches:
        return did_you_mean(matches)

    matches = _ending_in(key, full_keys) or similar_names(key, valid_keys)
    hint = did_you_mean(matches[:MATCHES_MAX]) if matches else f"valid keys are {', '.join(valid_keys)}"
    if is_in_table and _is_top_level(key, value):
        return f"{MOVE_TO_TOP}; otherwise, {hint}"
    elsewhere = equivalent_names(key, other_keys) or _ending_in(key, other_keys)
    if len(elsewhere) == 1 and not matches:
        return f"{elsewhere[0]!r} is outside this table; here, {hint}"
    return hint


def is_table(key: str) -> bool:
    """Whether this is the name of a top-level table, or of a list of them."""
    kind = _top_level().get(key)
    alternatives = kind.types if isinstance(kind, inspect.UnionType) else (kind,)
    tables = [table for table in alternatives if isinstance(table, inspect.StructType | inspect.DictType)]
    return bool(tables) or _repeats(key)


def for_table(name: str) -> str:
    """For a top-level table that was given as a flag or a single word."""
    heading = f"[[{name}]]" if _repeats(name) else f"[{name}]"
    hint = f"use a {heading} table in the spec"
    if name == "fault":
        hint += f", such as one with {_FAULT_EXAMPLE}"
    return hint


def for_toml(text: str) -> str | None:
    """For invalid TOML that is YAML or JSON, or has single brackets on a repeatable table like `[fault]`."""
    if re.search(r"\A\s*\{|^\w+:(\s|$)", text, re.MULTILINE):
        return "write `key = value` under a `[table]`; `birdhouse new` writes an example"
    single_bracket_names = re.findall(r"^[ \t]*\[[ \t]*(\w+)[ \t]*\]", text, re.MULTILINE)
    for name in single_bracket_names:
        if _repeats(name):
            return _double_brackets(name)
    return None


def for_value(key: str, value: Any, problem: str) -> str | None:
    """For a value that msgspec has refused with `problem`."""
    if isinstance(value, dict) and _repeats(key):
        return _double_brackets(key)
    if is_table(key) and isinstance(value, str):  # as in `protocol = "mqtt"` or `storage = "paxos"`
        matches = equivalent_names(key, [name for name in _top_level() if not is_table(name)])
        return did_you_mean(matches) if matches else for_table(key)
    is_ratio_above_one = key.endswith("_ratio") and "<= 1.0" in problem
    if is_ratio_above_one and isinstance(value, int | float) and value <= 100:
        return f"for {value:g} %, write {value / 100:g}"
    match = re.fullmatch(r"program\[\d+\]\.(ready|ready\.command|ports)(\[\d+\])?", key)
    if match:
        return PORTS_HINT if match[1] == "ports" else READY_HINT
    path = re.findall(r"[^.\[\]]+", key)
    # The key takes only a list of texts, and the user gave a single one.
    if isinstance(value, str) and shorthands.as_list(path, value) != value:
        return f'write ["{value}"]'
    return None


def for_sensor_kind(kind: str) -> str:
    """For a kind that is not built in. A similar name may be a typo, or another quantity."""
    kinds = sorted(get_args(ObservationKind))
    listed = f"one of {', '.join(kinds)}"
    other = 'another quantity, use "temperature" with its payload_bytes, or replay your readings with `file`'
    closest = suggestion(kind, kinds, listed)
    if closest == listed:  # no kind has a similar name
        return f"{listed}; for {other}"
    return f"{closest} For {other}"


def _ending_in(key: str, full_keys: Sequence[str]) -> list[str]:
    return [full_key for full_key in full_keys if full_key.endswith(f".{key}")]


def _is_top_level(key: str, value: Any) -> bool:
    """Whether `key = value` could be a line above the first table. TOML gives later lines to a table."""
    return key in _top_level() and not isinstance(value, dict) and not is_table(key)


@cache
def _top_level() -> dict[str, inspect.Type]:
    spec = inspect.type_info(Spec)
    assert isinstance(spec, inspect.StructType)
    return {field.encode_name: field.type for field in spec.fields}


def _repeats(key: str) -> bool:
    kind = _top_level().get(key)
    return isinstance(kind, inspect.VarTupleType) and isinstance(kind.item_type, inspect.StructType)


def _double_brackets(name: str) -> str:
    return f"write [[{name}]], with double brackets: a spec can have several"
