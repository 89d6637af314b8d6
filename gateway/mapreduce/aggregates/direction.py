"""The mean of angles. Source: Mardia and Jupp, "Directional Statistics" (2000), §2.2."""

from __future__ import annotations

from math import atan2, cos, degrees, hypot, radians, sin, tau
from typing import Any, NamedTuple

from gateway.mapreduce.aggregates.aggregate import Aggregate, Number, decode, encode, number
from gateway.mapreduce.aggregates.compass import compass_degrees
from gateway.mapreduce.aggregates.moments import Mean, Moments

_DIGITS = 9
"""Sines and cosines are rounded, so further digits are noise that could turn 0 into 359.999..."""
_MEAN = Mean()
_Components = tuple[Moments, Moments, Moments]
"""East, north, and the values of `MeanOfRadians`."""


class MeanDirection(Aggregate[_Components, Number | str, "float | None"]):
    """The mean of degrees or compass points, from 0 to below 360; None if they cancel, as 90 and 270 do."""

    def zero(self) -> _Components:
        return _MEAN.zero(), _MEAN.zero(), _MEAN.zero()

    def add(self, state: _Components, value: Number | str) -> _Components:
        point = compass_degrees(value)
        angle = radians(number(value) % 360 if point is None else point)
        east, north, plain = state
        return _MEAN.add(east, sin(angle)), _MEAN.add(north, cos(angle)), plain

    def merge(self, a: _Components, b: _Components) -> _Components:
        east, north, plain = map(_MEAN.merge, a, b)
        return east, north, plain

    def finish(self, state: _Components) -> float | None:
        east, north, plain = map(_MEAN.finish, state)
        if east is None or north is None or round(hypot(east, north), _DIGITS) == 0:
            return None
        angle = atan2(east, north)
        if plain is None:
            return round(degrees(angle) % 360, _DIGITS) % 360
        if state[2].count < state[0].count:  # radians and degrees have no common mean
            return None
        angle = round(angle, _DIGITS + 2)  # noise must not turn 0 into a full circle
        return round(angle if plain < 0 else angle % tau, _DIGITS)

    def pack(self, state: _Components) -> bytes:
        east, north, plain = state
        parts = state if plain.count else (east, north)  # `unpack` fills in an empty third part
        return encode(list(map(_MEAN.pack, parts)))

    def unpack(self, data: bytes) -> _Components:
        east, north, plain = decode(data, _Packed)
        return _MEAN.unpack(east), _MEAN.unpack(north), _MEAN.unpack(plain)


def has_radians(state: _Components) -> bool:
    """Whether the mean of this state is in radians."""
    return state[2].count > 0


def direction_between(left: float, right: float, share: float, *, in_radians: bool) -> float:
    """The direction at `share` of the shorter arc. It is negative only if one of the ends is."""
    circle = tau if in_radians else 360
    half = circle / 2
    if abs(right - left) < half:
        return left + (right - left) * share
    turn = (right - left + half) % circle - half
    lowest = -half if min(left, right) < 0 else 0
    return (left + turn * share - lowest) % circle + lowest


class MeanOfRadians(MeanDirection):
    """Takes each value with whether it is in radians. Their mean is in radians too.

    It has the state of `MeanDirection`, so that a reducer does not need to know the unit.
    """

    def add(self, state: _Components, value: Any) -> _Components:
        angle, in_radians = value
        if not in_radians:
            return super().add(state, angle)
        east, north, plain = super().add(state, degrees(number(angle) % tau))
        return east, north, _MEAN.add(plain, number(angle))


class _Packed(NamedTuple):
    east: bytes
    north: bytes
    plain: bytes = _MEAN.pack(_MEAN.zero())
