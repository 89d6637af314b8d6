"""Phrases that messages and reports share."""

from __future__ import annotations

from collections.abc import Sequence


def with_article(device: str) -> str:
    """Add an article if the device is named after its role.

    >>> with_article("hub"), with_article("cam3")
    ('the hub', 'cam3')
    """
    return f"the {device}" if device in ("hub", "sink", "cache") else device


def abridged_list(names: Sequence[str], most: int) -> str:
    """The first names, and the number of the others.

    >>> abridged_list(["a", "b", "c", "d"], 2), abridged_list(["a", "b"], 2)
    ('a, b and 2 more', 'a, b')
    """
    more = f" and {len(names) - most:,} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


def counted(number: int, noun: str) -> str:
    """A number with its noun, such as "1 row" or "2,000 rows"."""
    return f"1 {noun}" if number == 1 else f"{number:,} {noun}s"
