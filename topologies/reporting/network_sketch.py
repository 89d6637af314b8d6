"""Positions, link paths and labels, shared by the image and the terminal drawing of a network."""

from __future__ import annotations

from collections.abc import Mapping
from math import sqrt

from topologies.network.topology import Topology
from topologies.reporting.link_paths import path_around
from topologies.spec.layout import Role
from underlay.wording import printable

Point = tuple[float, float]
Positions = Mapping[str, Point]

LABEL_CHARACTERS_MAX = 28
_RANKED: tuple[Role, ...] = ("hub", "sink", "relay", "storage", "birdhouse", "host")


def positions(topology: Topology) -> Positions:
    """Each device's position. y grows downwards."""
    return {device.name: (device.x or 0.0, device.y or 0.0) for device in topology.network.devices}


def labels_by_rank(topology: Topology, count_max: int) -> dict[str, str]:
    """Names as the user wrote them, the most important first. A role that exceeds `count_max` is left out."""
    names: list[str] = []
    for role in _RANKED:
        devices = topology.of_role(role)
        if len(names) + len(devices) <= count_max:
            names += devices
    labels: dict[str, str] = {}
    for name in names:
        label = printable(topology.labels.get(name, name))
        if len(label) > LABEL_CHARACTERS_MAX:
            label = f"{label[: LABEL_CHARACTERS_MAX - 3]}..."
        labels[name] = label
    return labels


def link_path(at: Positions, a: str, b: str) -> list[Point]:
    """A straight line, or a curve if the line would seem to join a third device."""
    return path_around(at[a], at[b], at.values(), clearance(at))


def clearance(at: Positions) -> float:
    """How far links stay from other devices, in the unit square. More devices leave less room."""
    return min(0.035, 0.18 / sqrt(len(at)))
