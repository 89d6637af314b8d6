"""Gives one kind to columns of different files whose headings differ only in punctuation.

R, for example, saves `Water Temp C` as `Water.Temp.C`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Mapping, Sequence

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.layout import Field, Layout
from underlay.wording import abridged_list

_WORD = re.compile(r"(?<![^\W_])-(?=\d)|\d+|[^\s\d._,:/()\[\]°-]")
"""A minus sign, a whole run of digits, or any other character that is no punctuation."""


def spelling_key(heading: str) -> tuple[str, ...]:
    """What a heading says without its case and punctuation.

    >>> spelling_key("PM2.5 (a)"), spelling_key("T -5")
    (('p', 'm', '2', '5', 'a'), ('t', '-', '5'))
    """
    return tuple(_WORD.findall(heading.lower()))


def with_one_spelling(
    layouts: list[Layout], stated: Container[str], stored: Mapping[str, Field]
) -> list[Layout]:
    """Give all spellings of a heading one kind, unless a file has two of them or the kind is `stated`.

    `stored` has the kinds that earlier imports gave to headings. These stay, and new spellings join them.
    """
    tables = {layout.names: layout for layout in layouts if layout.wide and layout.shape == "readings"}
    if len(tables) < 2 and not stored:
        return layouts
    models = _models(list(tables.values()), stated, stored)
    respelled = [_respelled(layout, models) if layout.names in tables else layout for layout in layouts]
    changes = {
        f"{old.names[before.at]!r} as {after.name!r}": None
        for old, new in zip(layouts, respelled, strict=True)
        for before, after in zip(old.fields, new.fields, strict=True)
        if before.name != after.name
    }
    problem = f"headings that differ only in punctuation are one kind: {abridged_list(list(changes), 3)}"
    note = rules.COLUMN_GUESSED(problem, "If they are different kinds, read the files separately.")
    return [old if new == old else new.noting(note) for old, new in zip(layouts, respelled, strict=True)]


def _models(
    tables: Sequence[Layout], stated: Container[str], stored: Mapping[str, Field]
) -> dict[str, Field]:
    """For each heading with several spellings, the column whose kind it gets."""
    groups: dict[tuple[str, ...], dict[str, Field]] = {}
    for heading, field in stored.items():
        groups.setdefault(spelling_key(heading), {})[heading] = field
    separate = set()
    for layout in tables:
        keys = [spelling_key(heading) for heading in layout.names]
        counts = Counter(keys)
        for field in layout.fields:
            key = keys[field.at]
            groups.setdefault(key, {}).setdefault(layout.names[field.at], field)
            if counts[key] > 1 or field.name in stated:
                separate.add(key)
    models: dict[str, Field] = {}
    for key, group in groups.items():
        if len(group) > 1 and key not in separate:
            # The order of the files does not matter, and a heading that shows its unit is preferred.
            *_, best = min(
                (heading not in stored, not field.unit, field.name.count("."), field.name, heading)
                for heading, field in group.items()
            )
            models |= {heading: stored.get(heading, group[best]) for heading in group}
    return models


def _respelled(layout: Layout, models: Mapping[str, Field]) -> Layout:
    kinds = {field.name for field in layout.fields}
    fields = []
    for field in layout.fields:
        model = models.get(layout.names[field.at], field)
        if model.name not in kinds:  # two columns must not become one kind
            kinds.add(model.name)
            field = replace(field, name=model.name, unit=field.unit or model.unit)
        fields.append(field)
    return replace(layout, fields=tuple(fields))
