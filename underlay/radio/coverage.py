"""Who hears whom on a channel, how well and when. Every answer depends only on the seed and the time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from heapq import merge
from itertools import pairwise
from math import cos, dist, log, sqrt, tau

from underlay.radio.draws import draw
from underlay.radio.motion import Point, Track
from underlay.radio.path_loss import SignalModel

Interval = tuple[float, float]


class Coverage:
    """The signal between devices with tracks. Shadowing is drawn once for each pair."""

    def __init__(self, model: SignalModel, tracks: Mapping[str, Track], seed: int) -> None:
        self.model = model
        self.tracks = tracks
        self._seed = seed

    def signal_dbm(self, sender: str, hearer: str, time_s: float) -> float:
        """The received power, which is the same in both directions."""
        distance_m = dist(self.tracks[sender].position_m(time_s), self.tracks[hearer].position_m(time_s))
        return self.model.mean_dbm(distance_m) + self._gain_db(sender, hearer)

    def contacts(self, a: str, b: str, until_s: float) -> Iterator[Interval]:
        """The periods from time 0 on in which two devices are in range, split at their way-points."""
        range_m = self.model.range_m * 10.0 ** (self._gain_db(a, b) / (10.0 * self.model.exponent))
        one, other = self.tracks[a], self.tracks[b]
        if not one.moves and not other.moves:
            if dist(one.points_m[0], other.points_m[0]) <= range_m:
                yield 0.0, until_s
            return

        def offset_m(time_s: float) -> Point:
            (xa, ya), (xb, yb) = one.position_m(time_s), other.position_m(time_s)
            return xa - xb, ya - yb

        turns = ((time_s, offset_m(time_s)) for time_s in merge(one.turns_s(until_s), other.turns_s(until_s)))
        for (from_s, start), (to_s, end) in pairwise(turns):
            if from_s < to_s and (shares := _inside_circle(start, end, range_m)):
                yield from_s + shares[0] * (to_s - from_s), to_s - (1.0 - shares[1]) * (to_s - from_s)

    def _gain_db(self, a: str, b: str) -> float:
        deviation_db = self.model.shadowing_db
        return deviation_db and deviation_db * _normal(self._seed, min(a, b), max(a, b))


@lru_cache(maxsize=1 << 16)
def _normal(seed: int, a: str, b: str) -> float:
    """A standard normal number, by the Box-Muller transform."""
    radius, angle = (draw(seed, "shadowing", a, b, part) for part in range(2))
    return sqrt(-2.0 * log(1.0 - radius)) * cos(tau * angle)


def _inside_circle(start: Point, end: Point, radius: float) -> Interval | None:
    """The part of a segment that lies within `radius` of the origin, as shares of its length."""
    (x, y), dx, dy = start, end[0] - start[0], end[1] - start[1]
    square, half, rest = dx * dx + dy * dy, x * dx + y * dy, x * x + y * y - radius * radius
    if square == 0.0:
        return (0.0, 1.0) if rest <= 0.0 else None
    root = sqrt(max(0.0, half * half - square * rest))
    first, last = max(0.0, (-half - root) / square), min(1.0, (-half + root) / square)
    return (first, last) if first < last else None
