"""Chooses the clearest layout of a network. It depends only on names and links, and not on their order."""

from __future__ import annotations

import re
from cmath import rect
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from math import pi

from msgspec.structs import replace

from topologies.network.maps.geometry import Neighbours, Pair, Points, flaws, in_unit_square
from topologies.network.maps.stress import by_hop_counts
from topologies.network.maps.trees import SpanningTree
from topologies.spec.layout import Layout
from topologies.spec.named_shapes import Custom, NetworkFile
from topologies.spec.shape_base import Shape
from underlay.network import Network

_ROWS_MAX = 40
"""A tree with more leaves is drawn on rings."""
_COMPARED_LINKS_MAX = 80
"""Up to this size, several drawings of a mesh are compared. That takes quadratic time."""
_ATTEMPTS = 5
_MESH_DEVICES_MAX = 2000
"""A larger mesh is drawn like its spanning tree, which is faster."""


def lacks_positions(shape: Shape, layout: Layout, network: Network) -> bool:
    """Whether neither the shape, nor its file, nor the tracks of half the devices give a map."""
    if 2 * sum(device.track is not None for device in network.devices) >= len(network.devices):
        return False
    if isinstance(shape, NetworkFile):
        return not layout.provenance.file_has_positions
    return isinstance(shape, Custom)


def with_map(network: Network, roles: Mapping[str, str]) -> Network:
    """Give each device its place on the map."""
    places = lay_out(roles, network.edges())
    devices = []
    for device in network.devices:
        x, y = places[device.name]
        devices.append(replace(device, x=x, y=y))
    return replace(network, devices=tuple(devices))


def lay_out(roles: Mapping[str, str], links: Iterable[Pair]) -> dict[str, tuple[float, float]]:
    """The place of each device in the unit square. y grows downwards."""
    names = tuple(sorted(roles, key=_natural_order))
    servers = tuple(name for role in ("sink", "storage") for name in names if roles[name] == role)
    pairs = tuple(sorted({(a, b) if a < b else (b, a) for a, b in links}))
    points = in_unit_square(_clearest(names, pairs, servers))
    return {name: (round(points[name].real, 8), round(points[name].imag, 8)) for name in roles}


@lru_cache(maxsize=4)  # A study builds the same network many times.
def _clearest(names: tuple[str, ...], links: tuple[Pair, ...], servers: tuple[str, ...]) -> Points:
    """`servers` has the sink, and then further sinks and storage hosts. The rest is the field."""
    neighbours = _connected_graph(names, links)
    busiest = max(names, key=lambda name: len(neighbours[name]))
    root, *backend = servers or (busiest,)
    # The backend's links always form cycles, so only the field decides whether this is a tree.
    field_links = [(a, b) for a, b in links if a not in backend and b not in backend]
    field = _connected_graph([name for name in names if name not in backend], field_links)
    tree = SpanningTree(field, root)
    is_tree = sum(map(len, field.values())) == 2 * (len(field) - 1)
    fits_in_rows = tree.leaf_count <= _ROWS_MAX

    if is_tree and fits_in_rows:
        return _with_backend(tree.in_columns(), root, backend)
    if is_tree or len(names) > _MESH_DEVICES_MAX:
        return SpanningTree(neighbours, neighbours[root][0] if servers else root).on_rings()
    if len(field_links) > _COMPARED_LINKS_MAX:
        return by_hop_counts(neighbours, root, seed=0)
    drawings = [by_hop_counts(neighbours, root, seed) for seed in range(_ATTEMPTS)]
    if fits_in_rows:
        tree.shorten(field_links)
        drawings.insert(0, _with_backend(tree.in_columns(), root, backend))  # The first wins a tie.
    return min(drawings, key=lambda points: flaws(points, field_links))


def _connected_graph(names: Sequence[str], links: Iterable[Pair]) -> Neighbours:
    """Each device's neighbours, in the order of `names`. Imaginary links join separate parts."""
    peers: dict[str, set[str]] = {name: set() for name in names}
    for a, b in links:
        peers[a].add(b)
        peers[b].add(a)
    reached: set[str] = set()
    for start in names:
        if start in reached:
            continue
        if reached:
            peers[start].add(names[0])
            peers[names[0]].add(start)
        frontier = {start}
        while frontier:
            reached |= frontier
            frontier = {peer for name in frontier for peer in peers[name]} - reached
    order = {name: n for n, name in enumerate(names)}
    return {name: [names[n] for n in sorted(order[peer] for peer in peers[name])] for name in names}


def _with_backend(points: Points, sink: str, backend: Sequence[str]) -> Points:
    """Add further sinks and storage hosts on a half circle to the right of the sink."""
    width = max(abs(point - points[sink]) for point in points.values())
    radius = width * max(0.3, len(backend) / 20)
    for n, name in enumerate(backend):
        points[name] = points[sink] + rect(radius, pi * ((n + 0.5) / len(backend) - 0.5))
    return points


def _natural_order(name: str) -> tuple[str, str]:
    """A sort key that puts bed2 before bed10."""
    return re.sub(r"\d+", lambda digits: digits[0].zfill(9), name), name
