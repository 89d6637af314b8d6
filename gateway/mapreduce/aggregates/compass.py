"""The points of the compass."""

from __future__ import annotations

_POINTS = ("N", "NNE", "NE", "ENE", "E", "ESE", "SE", "SSE", "S", "SSW", "SW", "WSW", "W", "WNW", "NW", "NNW")
_DEGREES = {point: 22.5 * index for index, point in enumerate(_POINTS)}


def compass_degrees(value: object) -> float | None:
    """The direction of an English compass point such as `SSE`, or None for any other value."""
    return _DEGREES.get(value.strip().upper()) if isinstance(value, str) else None
