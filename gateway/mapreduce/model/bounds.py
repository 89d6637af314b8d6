"""The bounds `since` and `until`, as users write them."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from math import inf

import msgspec

from gateway.mapreduce.model.inputs import Selection
from gateway.validation import EVENT_S_MAX
from underlay.data.times import parse_iso, zone_of

BOUNDS = ("since", "until")
"""The parameters that every job takes."""


def narrowed(selection: Selection, bounds: Mapping[str, float | str | None], timezone: str) -> Selection:
    """The part of a selection that lies within the bounds. Raises ValueError."""
    since_s = _bound("since", bounds.get("since"), -inf, timezone)
    until_s = _bound("until", bounds.get("until"), inf, timezone)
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


def parse_time(given: float | str | None, default: float, timezone: str) -> float:
    """Unix seconds. Text is a date if it can be one, such as "20240601", and otherwise a number."""
    if not isinstance(given, str):
        return default if given is None else float(given)
    zone = zone_of(timezone)
    if given.isdecimal() and len(given) > len("YYYYMMDD"):  # "1701011200000" is not in the year 1701
        return float(given)
    try:
        return parse_iso(given, zone).timestamp()
    except ValueError:
        if given.replace(".", "", 1).isdecimal():
            return float(given)
        raise


def _bound(name: str, given: float | str | None, default: float, timezone: str) -> float:
    try:
        time_s = parse_time(given, default, timezone)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from error
    if str(given).isdecimal() and 1970 <= time_s < 2100:
        raise ValueError(f"{name}: write {given}-01-01 for the year, or {given}.0 for Unix seconds")
    check_bound(name, given, time_s)
    return time_s


def check_bound(name: str, given: float | str | None, time_s: float) -> None:
    """Raise ValueError if a bound is later than any time that a store can hold."""
    if EVENT_S_MAX < time_s < inf:
        raise ValueError(
            f"{name}: {given} is after the year 2286; "
            "give a date such as 2024-06-01, or Unix seconds (divide milliseconds by 1000)"
        )
