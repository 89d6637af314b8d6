"""Decides which access point repeats a Wi-Fi station's broadcast, and for whom. The fabrics transmit it.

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
        """The stations for which an access point repeats a broadcast of `sender`.

        `is_open(source, target)` says whether the channel has that hop, and no fault cuts it.
        """
        reached = [point for point in self._channel.access_points if is_open(sender, point)]
        served = []
        for station in self._channel.stations:
            costs = {
                point: self._cost(sender, point, station) for point in reached if is_open(point, station)
            }
            if station != sender and costs and min(costs, key=costs.__getitem__) == access_point:
                served.append(station)
        return served

    def _cost(self, sender: str, access_point: str, station: str) -> tuple[float, float]:
        """Orders access points by the planned loss of their worse hop, and then by their weaker signal."""
        hops = (sender, access_point), (access_point, station)
        loss_ratio = max(self._channel.spec_between(*hop).loss_ratio for hop in hops)
        if self._coverage is None:
            return loss_ratio, 0.0
        # The members of a cell do not move.
        return loss_ratio, -min(self._coverage.signal_dbm(*hop, time_s=0.0) for hop in hops)
