"""Carrier sense beyond a device's neighbours: `HopAir` without positions, and `PlacedAir` with them.

A radio detects frames that are too weak to decode. In ns-2's model of a WaveLAN card, it decodes up to 250 m
and senses up to 550 m. Here it decodes its neighbours, and senses the devices within `sensing_hops`.

A sender that is not a neighbour counts as twice as far away, so its signal is 9 to 12 dB weaker (path loss
exponents of 3 to 4). That exceeds every profile's capture threshold, so it cannot destroy a frame that is
being received. But if the weak frame comes first, the receiver locks on to it and misses the strong one. On
the line a-b-c-d, a cannot sense d, and its frame to b is lost if d is already sending.
"""

from __future__ import annotations

from underlay.access.air import Air, Transmission
from underlay.radio.access_rules import Access
from underlay.radio.coverage import Coverage
from underlay.radio.sensing import Neighbours, within_hops

_ROUNDING_S = 1e-7
"""Frames that begin in the same slot begin together, even if their times differ by a rounding error."""


class HopAir(Air):
    """Hops are counted over the pairs that no fault has cut, so the sides of a partition are independent."""

    def __init__(self, access: Access, neighbours: Neighbours) -> None:
        super().__init__(access)
        self._hops = access.sensing_hops
        self._neighbours = neighbours

    def senses(self, device: str, frame: Transmission) -> bool:
        return device in frame.reach or within_hops(frame.sender, device, self._hops, self._neighbours)

    def occupied(self, hearers: list[str], now_s: float) -> list[str]:
        occupied = []
        for hearer in hearers:
            for frame in self._running:
                if frame.start_s < now_s - _ROUNDING_S < frame.end_s and self.senses(hearer, frame):
                    occupied.append(hearer)
                    break
        return occupied


class PlacedAir(Air):
    """A radio senses the senders within `sensing_hops` whose signal it can hear.

    The leaves of a star have no links to each other, but take turns if they are in range of each other.
    """

    def __init__(self, access: Access, coverage: Coverage, neighbours: Neighbours) -> None:
        super().__init__(access, coverage)
        self._audible = coverage.model.audible
        self._neighbours = neighbours

    def senses(self, device: str, frame: Transmission) -> bool:
        if device == frame.sender or device in frame.reach:
            return super().senses(device, frame)
        is_near = within_hops(frame.sender, device, self._access.sensing_hops, self._neighbours)
        return is_near and self._audible(self._despread_dbm(frame, device))
