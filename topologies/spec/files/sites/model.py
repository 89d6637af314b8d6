"""What a file of positions holds, in any format."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from math import cos, dist, inf, isfinite, radians, remainder
from typing import Any, NamedTuple

from topologies.spec.files.conversion import DEVICE_KEYS
from topologies.spec.files.graph import FileGraph
from topologies.spec.files.positions import EARTH_RADIUS_KM
from topologies.spec.motion import COORDINATE_MAX_M

Pair = tuple[str, str]
Degrees = tuple[float, float]
"""Latitude and longitude."""

_LABELS = ("name", "device", "label", "title", "id")


class Site(NamedTuple):
    at_m: tuple[float, ...]
    """East, north and up."""
    range_m: float | None = None
    at_deg: Degrees | None = None


class Line(NamedTuple):
    """A path on a map."""

    name: str
    points: Sequence[Degrees]
    times: Sequence[str] = ()
    """In ISO 8601, one for each point, if the path was recorded."""


@dataclass
class SiteGraph(FileGraph):
    """Nodes with positions. The edges are cables."""

    sites: dict[str, Site] = field(default_factory=dict)
    lines: list[Line] = field(default_factory=list)
    pairs: list[Pair] | None = None
    """The radio links, if the file decides them by more than range."""
    delivery: Callable[[str, str], float] | None = None
    """The share of frames that get from one node to a neighbour, if the file has loss."""
    radio: dict[str, Any] = field(default_factory=dict)
    """Defaults for the keys of `[links.radio]`."""
    root: tuple[str, str] | None = None
    """The node that suits as the hub, and why."""
    unused_properties: dict[str, None] = field(default_factory=dict)

    def add_point(self, at_deg: Degrees, properties: Mapping[str, Any]) -> None:
        """Add a point of a map. Raises ValueError."""
        given, node = _texts(properties), str(len(self.nodes) + 1)
        range_m = number(given.pop("range_m"), "range_m", 0) if "range_m" in given else None
        used = {key: given.pop(key) for key in ("role", *DEVICE_KEYS) if key in given}
        self.add_node(node, used | {"label": label_of(given) or node})
        self.unused_properties |= dict.fromkeys(key for key in given if key not in _LABELS)
        origin = next((site.at_deg for site in self.sites.values()), None) or at_deg
        self.sites[node] = Site((*projected(at_deg, origin), 0.0), range_m, at_deg)

    def distance_m(self, a: str, b: str) -> float:
        return dist(self.sites[a].at_m, self.sites[b].at_m)

    def in_range(self, ranges_m: Mapping[str, float]) -> Iterator[Pair]:
        """The pairs of these nodes in which each reaches the other, found with a grid of cells."""
        cell_m = max([1.0, *ranges_m.values()])
        cells: dict[tuple[int, ...], list[str]] = {}
        for b, range_m in ranges_m.items():
            cell = tuple(int(axis // cell_m) for axis in self.sites[b].at_m[:2])
            for near in product(*((n - 1, n, n + 1) for n in cell)):
                for a in cells.get(near, ()):
                    if self.distance_m(a, b) <= min(ranges_m[a], range_m):
                        yield a, b
            cells.setdefault(cell, []).append(b)


def projected(at: Degrees, origin: Degrees) -> tuple[float, float]:
    """Metres east and north of `origin` (equirectangular)."""
    east = ((at[1] - origin[1] + 180) % 360 - 180) * cos(radians(origin[0]))
    return radians(east) * EARTH_RADIUS_KM * 1e3, radians(at[0] - origin[0]) * EARTH_RADIUS_KM * 1e3


def label_of(properties: Mapping[str, Any]) -> str:
    given = _texts(properties)
    return next((given[key] for key in _LABELS if key in given), "")


def number(value: Any, name: str, least: float = -inf, most: float = inf) -> float:
    """Raises ValueError that names the value."""
    if value is None:
        raise ValueError(f"{name} is missing")
    try:
        found = float(str(value))
    except ValueError:
        raise ValueError(f"{name} is {value!r:.40}, which is not a number") from None
    if not (isfinite(found) and least <= found <= most):
        raise ValueError(f"{name} {found:g} is out of range ({least:g} to {most:g})")
    return found


def degrees(coordinates: Any) -> Degrees:
    """Read a position of GeoJSON or KML, where the longitude comes first. Raises ValueError."""
    if not isinstance(coordinates, list) or len(coordinates) < 2:
        raise ValueError(f"{coordinates!r:.40} is not a longitude and a latitude")
    try:
        longitude = remainder(number(coordinates[0], "longitude", -360, 360), 360)
        return number(coordinates[1], "latitude", -90, 90), longitude
    except ValueError as error:
        raise ValueError(f"{error}; write the longitude and then the latitude, in degrees") from None


def metres(coordinates: Sequence[Any]) -> tuple[float, ...]:
    """Read x, y and an optional z. Raises ValueError."""
    if len(coordinates) not in (2, 3):
        raise ValueError(f"the position {coordinates!r:.40} is not x, y and z")
    axes = zip("xyz", [*coordinates, 0], strict=False)
    return tuple(number(value, axis, -COORDINATE_MAX_M, COORDINATE_MAX_M) for axis, value in axes)


def _texts(properties: Mapping[str, Any]) -> dict[str, str]:
    texts = ((key, str(value).strip()) for key, value in properties.items() if value is not None)
    return {key.strip().lower(): text for key, text in texts if text}
