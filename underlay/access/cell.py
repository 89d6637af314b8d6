"""Decides which access point repeats a Wi-Fi station's frame, and for whom. The fabrics transmit it.

A real station is associated with one access point. Here all of them receive its broadcast, so each other
station is assigned to just one: the access point with the best working hops from the sender and to that
station. If that one misses the frame, no other steps in.
"""

from __future__ import annotations

from collections.abc import Callable

from underlay.network import Channel
from underlay.radio.coverage import Coverage


class Cell:
    """The stations and access points of a channel. Any channel but a Wi-Fi cell has neither."""

    def __init__(self, channel: Channel, coverage: Coverage | None) -> None:
        self._channel = channel
        self._coverage = coverage
        self.stations = frozenset(channel.stations)

    def is_uplink(self, sender: str, hearer: str) -> bool:
        """Whether the hop leads from a station to an access point."""
        return sender in self.stations and hearer in self._channel.access_points

    def served_by(self, access_point: str, sender: str, is_open: Callable[[str, str], bool]) -> list[str]:
        """The stations for which an access point repeats a broadcast of `sender`."""
        return [
            station
            for station in self._channel.stations
            if self.access_point_between(sender, station, is_open) == access_point
        ]

    def access_point_between(
        self, sender: str, station: str, is_open: Callable[[str, str], bool]
    ) -> str | None:
        """The access point that repeats one station's frames for another, or None if they share none.

        `is_open(source, target)` says whether the channel has that hop, and no fault cuts it.
        """
        if station == sender:
            return None
        shared = [
            point
            for point in self._channel.access_points
            if is_open(sender, point) and is_open(point, station)
        ]
        return min(shared, key=lambda point: self._cost(sender, point, station), default=None)

    def _cost(self, sender: str, access_point: str, station: str) -> tuple[float, float]:
        """Orders access points by the planned loss of their worse hop, and then by their weaker signal."""
        hops = (sender, access_point), (access_point, station)
        loss_ratio = max(self._channel.spec_between(*hop).loss_ratio for hop in hops)
        if self._coverage is None:
            return loss_ratio, 0.0
        # The members of a cell do not move.
        return loss_ratio, -min(self._coverage.signal_dbm(*hop, time_s=0.0) for hop in hops)
