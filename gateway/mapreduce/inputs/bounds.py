"""The bounds `since` and `until`, as users write them."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime

import msgspec

from gateway.mapreduce.inputs.splits import Selection
from gateway.observations.validation import EVENT_S_MAX
from gateway.times import parse_bound

BOUNDS = ("since", "until")
"""The parameters that every job takes."""


def narrowed(selection: Selection, bounds: Mapping[str, float | str | None], timezone: str) -> Selection:
    """The part of a selection that lies within the bounds. Raises ValueError."""
    # As text, because `--set until=2024` arrives as a number, and is as ambiguous.
    texts = {name: str(bound) for name, bound in bounds.items() if bound is not None}
    since_s, until_s = (parse_bound(name, texts.get(name), timezone) for name in BOUNDS)
    if not since_s < until_s:
        raise ValueError(f"since ({bounds.get('since')}) must be before until ({bounds.get('until')})")
    return msgspec.structs.replace(
        selection, since_s=max(since_s, selection.since_s), until_s=min(until_s, selection.until_s)
    )


def describe_bounds(selection: Selection) -> list[str]:
    """The bounds that lie among the times that a store can hold.

    >>> describe_bounds(Selection(until_s=60))
    ['until 1970-01-01T00:01:00+00:00']
    """
    return [
        f"{name} {datetime.fromtimestamp(time_s, UTC).isoformat()}"
        for name, time_s in zip(BOUNDS, (selection.since_s, selection.until_s), strict=True)
        if 0 <= time_s <= EVENT_S_MAX
    ]
