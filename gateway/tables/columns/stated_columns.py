"""Finds and checks the columns that the user names with `--columns`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from difflib import get_close_matches

from gateway.tables.columns.column_types import values_in
from gateway.tables.columns.headings import SPELLINGS, listed, places_of
from gateway.tables.columns.time_columns import Columns
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import quantities
from underlay.errors import InputError, suggestion


def find_column(column: str, names: Sequence[str]) -> int:
    """The index of a column, given its heading or its number from 1. Raises InputError."""
    places = places_of(column, names)
    if len(places) > 1:
        hint = "use its number: " + " or ".join(str(at + 1) for at in places)
        raise InputError(f"several columns are called {column!r}", key="--columns", hint=hint)
    if places:
        return places[0]
    if column.isdecimal() and 1 <= int(column) <= len(names):
        return int(column) - 1
    hint = suggestion(column, names, f"the columns are {listed(names)}")
    raise InputError(f"there is no column {column!r}", key="--columns", hint=hint)


def pop_joined(stated: dict[str, str], role: str, names: Sequence[str]) -> tuple[int, ...]:
    """Remove a role from `stated`, and find its columns. They may be joined, as in `date+time`."""
    if role not in stated:
        return ()
    column = stated.pop(role)
    if column in names:
        return (find_column(column, names),)
    return tuple(find_column(part, names) for part in column.split("+"))


def has_columns(names: Sequence[str], options: TableOptions) -> bool:
    """Whether a table has all the columns that the options name."""
    stated = dict(options.column_map())
    try:
        for role in list(stated):
            pop_joined(stated, role, names)
    except InputError:
        return False
    return True


def check_kinds(kinds: dict[str, int], roles: dict[str, int], sample: Columns, options: TableOptions) -> None:
    """Raise InputError if a stated kind looks like a misspelled role, or is combined with `kind` or `value`.

    Any name can be a kind, so a typo would otherwise go unnoticed.
    """
    for kind, at in kinds.items():
        numeric, _ = quantities(values_in(sample[at], options.missing))
        # A column of numbers is probably a kind, so its name must be closer to a role to count as a typo.
        similarity_min = 0.8 if numeric else 0.6
        similar_roles = get_close_matches(kind.lower(), list(SPELLINGS), n=1, cutoff=similarity_min)
        similar_roles += [role for role in ("t_event", "device") if kind.lower() in SPELLINGS[role].split()]
        problem = f"{kind!r} is not one of {', '.join(SPELLINGS)}"
        is_numbered_value = numeric and re.fullmatch(r"value_?\d+", kind.lower())
        if similar_roles and not is_numbered_value:
            raise InputError(problem, key="--columns", hint=f"did you mean {similar_roles[0]}?")
        if "kind" in roles or "value" in roles:
            raise InputError(problem, key="--columns", hint="use value=COLUMN, or KIND=COLUMN for each kind")
