"""The full names of kinds that are too long for a storage key.

Such a kind is stored under its first 23 characters and a hash, and must keep that name: otherwise an upgrade
would split its series. But its end names the quantity, so people must see and select its *full name*.

    full      data.tags.c4-11-22-33-44-55.temperature
    stored    data.tags.c4-11-22-33-4-5b34cf4e

A hash cannot be reversed. So a decoder notes each full name here, and the gateway's node looks it up when it
admits the observation. The registry then keeps it with the series (`gateway.devices.registry`). The table is
shared by the whole process. That is safe because a stored name follows from its full name alone, so an entry
is right whoever has added it.
"""

from __future__ import annotations

import re

from gateway.observations.formats.reading import KIND_LENGTH_MAX, kind_name, uncut_kind_name
from underlay.support.bounded import BoundedMap

FULL_LENGTH_MAX = 128
"""A longer name is not kept."""
ANY_SHORTENED = "*" + "[0-9a-f]" * 8
"""A glob that matches the stored name of every long kind."""

_recent = BoundedMap[str, str](10_000)


def full_name_of(text: str) -> str:
    """The full name of the kind that a sender or a heading calls `text`, or "" if it is not shortened."""
    name = uncut_kind_name(text)
    return name if KIND_LENGTH_MAX < len(name) <= FULL_LENGTH_MAX and name.isprintable() else ""


def note_kind(text: str) -> str:
    """Return the stored name of a kind, and remember its full name if that differs."""
    kind = kind_name(text)
    if len(text) > KIND_LENGTH_MAX and (full_name := full_name_of(text)):
        _recent.put(kind, full_name)
    return kind


def noted_full_name(kind: str) -> str:
    """The full name of a stored kind that was decoded recently, or an empty string."""
    return _recent.get(kind, "")


def as_stored(kind: str) -> str:
    """The stored name of a kind that a user gives by its stored or its full name."""
    return kind_name(kind) if len(kind) > KIND_LENGTH_MAX else kind


def is_shortened(kind: str) -> bool:
    return len(kind) == KIND_LENGTH_MAX and bool(re.search(r"-[0-9a-f]{8}\Z", kind))
