"""Where the maps of the replay and the playback put a run's devices, and what they mark for an outage."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence, Set
from math import cos, pi, sin
from typing import Any

from topologies.manifest import DeviceInfo, LinkInfo, Manifest
from topologies.metrics.failures.outages import Outage

_LINKS_PER_DEVICE_MAX = 3
"""The pairs of a denser channel are not drawn, because they would cover the traffic."""


def device_ways(manifest: Manifest, *, with_storage: bool = True) -> list[dict[str, Any]]:
    """Describe the devices for the map. `way` is a track of (time, x, y), where y grows downwards."""
    # Imported late, because it imports matplotlib, which a replay's exports do not need.
    from topologies.reporting.charts.network_traffic import places

    devices = [device for device in manifest.devices if with_storage or device.role != "storage"]
    ways: dict[str, list[tuple[float, float, float]]] = {}
    for way in manifest.ways:
        ways[way.device] = [(t_s, x, -y) for t_s, x, y in way.points]
    if not ways:
        positions = _with_storage_on_an_arc(manifest, places(manifest))
        ways = {name: [(0.0, x, y)] for name, (x, y) in positions.items()}
    others = [device.name for device in devices if device.name not in ways]
    if others:
        # Devices without a position in metres stand on an arc below the others.
        points = [point for track in ways.values() for point in track]
        xs = [x for _, x, _ in points]
        ys = [y for _, _, y in points]
        span = max(max(xs) - min(xs), max(ys) - min(ys)) or 1.0
        end = 0.5 / len(others)
        for n, name in enumerate(others):
            share = (n + 0.5) / len(others)
            depth = 0.1 + share * (1 - share) - end * (1 - end)  # 0.1 at both ends, and more between
            ways[name] = [(0.0, min(xs) + span * share, max(ys) + span * depth)]
    return [
        {
            "name": device.name,
            "label": device.label or device.name,
            "role": device.role,
            "way": ways[device.name],
        }
        for device in devices
    ]


def drawn_links(
    links: Sequence[LinkInfo], devices: Sequence[DeviceInfo], shown: Set[str], moving: Set[str]
) -> list[tuple[str, str]]:
    """The lines of a pane's map. A moving device has no lasting neighbours, so only its traffic is drawn."""
    fixed = shown - moving
    leaves = {device.name for device in devices if not device.forwards}
    private = [link for link in links if not link.channel and {link.a, link.b} <= shown]
    shared = [
        link
        for link in links
        if link.channel and {link.a, link.b} <= fixed and not {link.a, link.b} <= leaves
    ]
    if len(shared) > _LINKS_PER_DEVICE_MAX * len(shown):
        shared = []
    return [(link.a, link.b) for link in (*private, *shared)]


def hit_by(outage: Outage, links: Sequence[LinkInfo]) -> tuple[tuple[str, ...], list[int]]:
    """Either the devices of an outage, or the indices of its links."""
    # A subject that is more than a list of devices, such as `a – b`, names links.
    if outage.kind == "partition" or outage.subject != " ".join(outage.devices):
        return (), _links_between_sides(outage, links)
    return outage.devices, []


def _links_between_sides(outage: Outage, links: Sequence[LinkInfo]) -> list[int]:
    """The indices of the links that join the sides of a subject such as `a – b` or `a, b | c`."""
    groups = [group.split(", ") for group in re.split(" [–→|] ", outage.subject)]
    side_of = {device: side for side, group in enumerate(groups) for device in group}
    indices = []
    for index, link in enumerate(links):
        # In a partition, the unnamed devices are one more side.
        is_concerned = outage.kind == "partition" or (link.a in side_of and link.b in side_of)
        if is_concerned and side_of.get(link.a) != side_of.get(link.b):
            indices.append(index)
    return indices


def _with_storage_on_an_arc(
    manifest: Manifest, layout: Mapping[str, tuple[float, float]]
) -> dict[str, tuple[float, float]]:
    """Bend a column of storage hosts to a half circle, so that no line between two passes through a third."""
    positions = dict(layout)
    hosts = [device.name for device in manifest.devices if device.role == "storage"]
    hosts.sort(key=lambda host: layout[host])
    if len(hosts) <= 2:
        return positions
    x, top = layout[hosts[0]]
    last_x, bottom = layout[hosts[-1]]
    # The hosts are sorted by position, so they form a column if the first and last have the same x.
    if x == last_x:
        radius = (bottom - top) / 2
        for n, host in enumerate(hosts):
            angle = pi * n / (len(hosts) - 1)
            positions[host] = x + radius * sin(angle), top + radius * (1 - cos(angle))
    return positions
