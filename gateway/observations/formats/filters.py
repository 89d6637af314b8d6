"""Operations on MQTT topic filters (MQTT 5, section 4.7)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import product, zip_longest

_LEVEL = r"(?:\+|[^/+#\x00-\x1f\x7f-\x9f]*)"
_FILTER = re.compile(rf"(?:{_LEVEL}/)*(?:{_LEVEL}|#)")
_FILTER_BYTES_MAX = 65_535
_LISTED_LEVELS_MAX = 7
_LISTED_LETTERS_MAX = 256


def is_filter(text: str) -> bool:
    """Whether a broker accepts this as an ordinary, unshared subscription."""
    if not 0 < len(text.encode()) <= _FILTER_BYTES_MAX:
        return False
    return not text.startswith("$share/") and bool(_FILTER.fullmatch(text))


def wildcard_values(filter_: str, topic: str) -> list[str]:
    """What each wildcard stands for in a matching topic.

    >>> wildcard_values("home/+/#", "home/attic/air/co2")
    ['attic', 'air/co2']
    """
    levels = filter_.split("/")
    topic_parts = topic.split("/", maxsplit=len(levels) - 1)  # the last part has all that a `#` matches
    pairs = zip_longest(levels, topic_parts, fillvalue="")
    return [value for level, value in pairs if level in ("+", "#")]


def overlap(a: str, b: str) -> bool:
    """Whether some topic matches both filters."""
    # A leading wildcard never matches a topic that starts with `$`.
    if a.startswith("$") != b.startswith("$"):
        return False
    for level_a, level_b in zip_longest(a.split("/"), b.split("/")):
        if "#" in (level_a, level_b):
            return True
        if level_a is None or level_b is None:  # one filter has fewer levels
            return False
        if level_a != level_b and "+" not in (level_a, level_b):
            return False
    return True


def filters_matching(topic: str) -> list[str]:
    """All filters that match a topic. Each level doubles their number, so a long topic gives only a part.

    >>> filters_matching("a")
    ['#', 'a/#', 'a', '+/#', '+']
    """
    levels = topic.split("/")
    filters = ["#"]
    for count in range(1, min(len(levels), _LISTED_LEVELS_MAX) + 1):
        choices_per_level = [(level, "+") for level in levels[:count]]
        for start in product(*choices_per_level):
            filters.append("/".join((*start, "#")))
            if count == len(levels):
                filters.append("/".join(start))
    return [filter_ for filter_ in filters if len(filter_) <= _LISTED_LETTERS_MAX]


def without_covered(filters: Iterable[str]) -> tuple[str, ...]:
    """Leave out each filter whose topics all match another one.

    >>> without_covered(["a/1/x", "a/+/x", "a/1/+"])
    ('a/+/x', 'a/1/+')
    """
    unique = tuple(dict.fromkeys(filters))
    # `a` covers `b` if widening `a` to include `b` changes nothing.
    covered = {b for a, b in product(unique, unique) if a != b and overlap(a, b) and _covering(a, b) == a}
    return tuple(filter_ for filter_ in unique if filter_ not in covered)


def disjoint(filters: Iterable[str]) -> tuple[str, ...]:
    """Replace overlapping filters by a wider one, because a broker may send a copy for each match.

    >>> disjoint(["a/+/x", "b/#", "a/1/+"])
    ('b/#', 'a/+/+')
    """
    merged: list[str] = []
    for filter_ in filters:
        wider = filter_
        # The widened filter may overlap further ones, so repeat until it overlaps none.
        other = _first_overlapping(merged, wider)
        while other:
            merged.remove(other)
            wider = _covering(wider, other)
            other = _first_overlapping(merged, wider)
        merged.append(wider)
    return tuple(merged)


def _first_overlapping(filters: list[str], filter_: str) -> str | None:
    for other in filters:
        if overlap(other, filter_):
            return other
    return None


def _covering(a: str, b: str) -> str:
    """A filter that matches all topics of two overlapping filters."""
    levels: list[str] = []
    for level_a, level_b in zip_longest(a.split("/"), b.split("/")):
        if "#" in (level_a, level_b):
            return "/".join([*levels, "#"])
        levels.append(level_a if level_a == level_b else "+")
    return "/".join(levels)
