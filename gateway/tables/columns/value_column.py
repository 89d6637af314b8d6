"""Chooses which field is the value in a long table, where each row is one reading.

`Layout.value` is the field called `value`, or else the first one. So the chosen field is moved to the front.
"""

from __future__ import annotations

from msgspec.structs import replace

from gateway.meaning import is_one_of
from gateway.tables import rules
from gateway.tables.columns.headings import heading_key
from gateway.tables.columns.views import is_short_for, value_question
from gateway.tables.layout import Field, Layout


def with_value_at(layout: Layout, at: int) -> Layout:
    """Make a column the value. If the schema has renamed it, it must be the first field."""
    if not layout.value or layout.value.at == at:
        return layout
    return replace(layout, fields=tuple(sorted(layout.fields, key=lambda field: field.at != at)))


def with_guessed_value(layout: Layout, *, is_standard: bool) -> Layout:
    """Choose the value of a table that has no such heading, or leave that as a question.

    `is_standard` says that the table has Birdhouse's own headings.
    """
    if len(layout.fields) < 2:
        return layout
    candidates = _likeliest_values(layout, is_standard=is_standard)
    value = candidates[0]
    other_fields = [field for field in layout.fields if field != value]
    layout = replace(layout, fields=(value, *other_fields))
    if len(candidates) == 1:
        guess = f"the value is column {value.at + 1}, {value.name!r}"
        return layout.noting(rules.COLUMN_GUESSED(guess, "Change that with --columns value=NAME."))
    return replace(layout, questions=(*layout.questions, value_question(layout, candidates)))


def _likeliest_values(layout: Layout, *, is_standard: bool) -> list[Field]:
    """One field, or several that are equally likely to be the value."""
    excluded = (*layout.bookkeeping, *layout.added_to_device)
    fields = [field for field in layout.fields if field.at not in excluded]
    if is_standard:  # `Record.value` is defined as the first field
        fields = fields[:1]
    numeric_fields = [field for field in fields if field.numeric]
    fields = numeric_fields or fields or list(layout.fields)

    named_like_kind = [field for field in fields if is_short_for(heading_key(field.name), layout.kind_name)]
    if named_like_kind:
        return named_like_kind
    if is_one_of(fields[0].name, "celsius percent"):  # named after its unit
        return [fields[0]]
    return fields
