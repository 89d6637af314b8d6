"""The mean of angles. Source: Mardia and Jupp, "Directional Statistics" (2000), §2.2."""

from __future__ import annotations

from math import atan2, cos, degrees, hypot, radians, sin

from gateway.mapreduce.aggregates.aggregate import Aggregate, Number, decode, encode, number
from gateway.mapreduce.aggregates.moments import Mean, Moments

_DIGITS = 9
"""Sines and cosines are rounded, so further digits are noise that could turn 0 into 359.999..."""
_MEAN = Mean()
_Components = tuple[Moments, Moments]
"""East and north."""
_POINTS = ("N", "NNE", "NE", "ENE", "E", "ESE", "SE", "SSE", "S", "SSW", "SW", "WSW", "W", "WNW", "NW", "NNW")
_DEGREES = {point: 22.5 * index for index, point in enumerate(_POINTS)}


def compass_degrees(value: object) -> float | None:
    """The direction of an English compass point such as `SSE`, or None for any other value."""
    return _DEGREES.get(value.strip().upper()) if isinstance(value, str) else None


class MeanDirection(Aggregate[_Components, Number | str, "float | None"]):
    """The mean of degrees or compass points, from 0 to below 360; None if they cancel, as 90 and 270 do."""

    def zero(self) -> _Components:
        return _MEAN.zero(), _MEAN.zero()

    def add(self, state: _Components, value: Number | str) -> _Components:
        point = compass_degrees(value)
        angle = radians(number(value) % 360 if point is None else point)
        east, north = state
        return _MEAN.add(east, sin(angle)), _MEAN.add(north, cos(angle))

    def merge(self, a: _Components, b: _Components) -> _Components:
        east, north = map(_MEAN.merge, a, b)
        return east, north

    def finish(self, state: _Components) -> float | None:
        east, north = map(_MEAN.finish, state)
        if east is None or north is None or round(hypot(east, north), _DIGITS) == 0:
            return None
        return round(degrees(atan2(east, north)) % 360, _DIGITS) % 360

    def pack(self, state: _Components) -> bytes:
        return encode(list(map(_MEAN.pack, state)))

    def unpack(self, data: bytes) -> _Components:
        east, north = map(_MEAN.unpack, decode(data, tuple[bytes, bytes]))
        return east, north
