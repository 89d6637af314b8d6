"""Where the nodes of a file are: on the Earth, for delays, and in the unit square, for drawing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from math import asin, cos, radians, sin, sqrt
from statistics import fmean
from typing import Any

from topologies.spec.files.graph import Attributes, FileGraph
from underlay.wording import counted

Point = tuple[float, float]

EARTH_RADIUS_KM = 6371.0
_GOLDEN_ANGLE = 2.39996
_SMOOTHING_ROUNDS = 10
_DRAWING_WIDTH = 0.9
_SPIRAL_STEP = 0.02
_SPIRAL_RADIUS_MAX = 0.045


class Geography:
    """Longitudes and latitudes. A node without them lies among its neighbours in the networkx graph `net`."""

    def __init__(self, graph: FileGraph, net: Any) -> None:
        stated = _take_points(
            graph, ("longitude", "lon", "lng", "long"), ("latitude", "lat"), x_max=360, y_max=90
        )
        self.points = _completed(_unwrapped(stated), net)
        self.estimated = self.points.keys() - stated.keys()

    def distance_km(self, a: str, b: str) -> float | None:
        """The great-circle distance, by the haversine formula."""
        if a not in self.points or b not in self.points:
            return None
        lon_a, lat_a, lon_b, lat_b = map(radians, (*self.points[a], *self.points[b]))
        haversine = sin((lat_b - lat_a) / 2) ** 2 + cos(lat_a) * cos(lat_b) * sin((lon_b - lon_a) / 2) ** 2
        return 2 * EARTH_RADIUS_KM * asin(min(1.0, sqrt(haversine)))

    def projected(self) -> dict[str, Point]:
        """An equirectangular map with north at the top."""
        if not self.points:
            return {}
        mean_latitude = fmean(lat for _, lat in self.points.values())
        narrowing = cos(radians(mean_latitude))
        return {node: (lon * narrowing, -lat) for node, (lon, lat) in self.points.items()}


def positions(graph: FileGraph, net: Any, geography: Geography) -> dict[str, Point]:
    """Positions in the unit square. Empty unless the file places half of the nodes."""
    drawn = _take_points(graph, ("x",), ("y",), x_max=1e15, y_max=1e15)
    for source, stated_count, points in (
        (graph.axes, len(drawn), _completed(drawn, net)),
        ("coordinates", len(geography.points) - len(geography.estimated), geography.projected()),
    ):
        states_half = 2 * stated_count >= len(net)
        places_all = len(points) == len(net)
        is_spread_out = len(set(points.values())) > 1
        if states_half and places_all and is_spread_out:
            graph.taken.append(f"{source} for the position of {counted(stated_count, 'device')}")
            return fitted(points)
    return {}


def _take_points(
    graph: FileGraph, x_names: Sequence[str], y_names: Sequence[str], *, x_max: float, y_max: float
) -> dict[str, Point]:
    """Remove each node's two coordinates from its attributes and return them, if they are in range."""
    points = {}
    for node, data in graph.nodes.items():
        x_key = _find_key(data, x_names)
        y_key = _find_key(data, y_names)
        try:
            x = float(data[x_key].replace(",", "."))
            y = float(data[y_key].replace(",", "."))
        except (KeyError, ValueError):
            continue
        if abs(x) <= x_max and abs(y) <= y_max:
            points[node] = x, y
            del data[x_key], data[y_key]
    return points


def _find_key(data: Attributes, names: Sequence[str]) -> str:
    """The first key that is one of `names`, ignoring case. Empty if there is none."""
    for key in data:
        if key.lower() in names:
            return key
    return ""


def _unwrapped(points: dict[str, Point]) -> dict[str, Point]:
    """Cut the globe at the widest gap between longitudes, which keeps a Pacific network in one piece."""
    if not points:
        return {}
    longitudes = sorted(lon % 360 for lon, _ in points.values())
    # The gap before each longitude. The first one lies across longitude 0.
    gaps = [lon - previous for previous, lon in pairwise([longitudes[-1] - 360, *longitudes])]
    west = longitudes[gaps.index(max(gaps))]
    return {node: ((lon % 360 - west) % 360, lat) for node, (lon, lat) in points.items()}


def _completed(given: dict[str, Point], net: Any) -> dict[str, Point]:
    """Put every other reachable node at the mean of its neighbours."""
    import networkx as nx

    points = dict(given)
    # The first layer is `given` itself. In this order, every node has a neighbour that is already placed.
    layers = list(nx.bfs_layers(net, list(given)))[1:]
    missing = [node for layer in layers for node in sorted(layer)]
    for _round in range(_SMOOTHING_ROUNDS):  # repeated, so that chains of such nodes even out
        for node in missing:
            neighbours = [points[peer] for peer in net[node] if peer in points]
            points[node] = fmean(x for x, _ in neighbours), fmean(y for _, y in neighbours)
    return points


def fitted(points: dict[str, Point]) -> dict[str, Point]:
    """Scale both axes alike into the unit square. Nodes at one point are spread on a small spiral."""
    xs = [x for x, _ in points.values()]
    ys = [y for _, y in points.values()]
    extent = max(max(xs) - min(xs), max(ys) - min(ys))
    scale = _DRAWING_WIDTH / (extent or 1.0)
    middle_x = (min(xs) + max(xs)) / 2
    middle_y = (min(ys) + max(ys)) / 2
    fitted_points: dict[str, Point] = {}
    nodes_at = Counter[Point]()
    for node, (x, y) in points.items():
        x = round(0.5 + (x - middle_x) * scale, 4)
        y = round(0.5 + (y - middle_y) * scale, 4)
        radius = min(_SPIRAL_RADIUS_MAX, _SPIRAL_STEP * sqrt(nodes_at[x, y]))
        angle = nodes_at[x, y] * _GOLDEN_ANGLE
        nodes_at[x, y] += 1
        fitted_points[node] = round(x + radius * cos(angle), 4), round(y + radius * sin(angle), 4)
    return fitted_points
