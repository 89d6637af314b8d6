"""What all network shapes share: the keys of every shape, names and places, and attaching the sink."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from math import cos, pi, sin
from pathlib import Path
from typing import Annotated

import msgspec

from topologies.spec.graph import hops_from
from topologies.spec.layout import HUB, SINK, Attachment, Edge, Layout, Place, Role

Count = Annotated[int, msgspec.Meta(ge=0, le=100_000)]
Positive = Annotated[int, msgspec.Meta(ge=1, le=100_000)]
Metres = Annotated[float, msgspec.Meta(gt=0)]
RANGE_M = 40.0
"""The default of `range_m`."""


def at_hub(layout: Layout) -> Attachment:
    return Attachment(tuple(place.name for place in layout.places if place.role == "hub"), "the default")


class Shape(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True, tag_field="shape"):
    """Base of all shapes."""

    sink_at: tuple[str, ...] = ()
    """The devices that the sink is attached to. By default: the hub, and in a star or a tree also a
    relay that gives a second path. No default link leads around a NAT.
    """
    crs: str | int | None = None
    """The coordinate reference system of x and y in files of positions, `position_m` and tracks, such as
    `EPSG:27700`. It needs the extra `terrain`. Without it, they are metres on a plan.
    """

    def crs_name(self) -> str | None:
        return str(self.crs) if self.crs else None

    def layout(self, seed: int, folder: Path = Path()) -> Layout:
        """The layout with its sink. File names are relative to `folder`."""
        self.check_size()
        return self.with_sink(self.base_layout(seed, folder))

    def check_size(self) -> None:
        """Raise InputError if the shape asks for too many devices."""

    def with_sink(self, base_layout: Layout, default: Callable[[Layout], Attachment] = at_hub) -> Layout:
        """Attach the sink, and direct all edges towards it.

        If the layout has no sink and `sink_at` is empty, `default` chooses the new sink's neighbours.
        """
        places = list(base_layout.places)
        edges = list(base_layout.edges)
        adds_sink = all(place.role != "sink" for place in places)
        sink_at = self.sink_at
        if adds_sink:
            places.append(Place(SINK, "sink", *_sink_position(places)))
            reason = "set by network.sink_at" if sink_at else ""
            if edges and not sink_at:
                sink_at, reason = default(base_layout)
            edges += [Edge(device, SINK) for device in sink_at]
        else:
            sink = next(place.name for place in places if place.role == "sink")
            edges += [Edge(device, sink) for device in self.sink_at]
            reason = "as in the file"
            if self.sink_at:
                reason += " and network.sink_at"
        hub_reason = base_layout.provenance.hub_reason or f"created by the {self.__struct_config__.tag} shape"
        provenance = msgspec.structs.replace(
            base_layout.provenance,
            hub_reason=hub_reason,
            sink_reason=reason,
            sink_assumed=adds_sink and not self.sink_at,
            sink_at=sink_at,
        )
        directed_edges = tuple(_towards_sink(places, edges))
        return msgspec.structs.replace(
            base_layout, places=tuple(places), edges=directed_edges, provenance=provenance
        )

    def base_layout(self, seed: int, folder: Path) -> Layout:
        """The layout before the sink is attached."""
        raise NotImplementedError


def _towards_sink(places: list[Place], edges: list[Edge]) -> Iterator[Edge]:
    """Turn each edge so that `a` is at least as far from the sink as `b`."""
    sink = next(place.name for place in places if place.role == "sink")
    hops = hops_from(((edge.a, edge.b) for edge in edges), sink)
    # Unreachable devices get this hop count, which exceeds every real one.
    unreachable = len(places)
    for edge in edges:
        points_away = hops.get(edge.a, unreachable) < hops.get(edge.b, unreachable)
        yield edge.reversed() if points_away else edge


def role_of(name: str) -> Role:
    if name == HUB:
        return "hub"
    return "relay" if name.rstrip("0123456789") == "relay" else "birdhouse"


def on_circle(number: int, count: int, radius: float) -> tuple[float, float]:
    angle = 2 * pi * (number - 1) / max(1, count) - pi / 2
    return round(0.5 + radius * cos(angle), 4), round(0.5 + radius * sin(angle), 4)


def _sink_position(places: list[Place]) -> tuple[float, float]:
    """A position for the sink next to the hub."""
    hub = next(place for place in places if place.role == "hub")
    if hub.x > 0.9 and hub.y < 0.1:  # no room in this corner
        return round(hub.x - 0.13, 4), 0.02
    return min(0.98, round(hub.x + 0.13, 4)), max(0.02, round(hub.y - 0.11, 4))


def in_a_circle(names: Sequence[str]) -> tuple[Place, ...]:
    return tuple(
        Place(name, role_of(name), *on_circle(n, len(names), 0.42)) for n, name in enumerate(names, 1)
    )


def interleave(birdhouses: int, relays: int) -> list[str]:
    """Relays spread evenly among the birdhouses, one after each equal share.

    >>> interleave(4, 2)
    ['cam1', 'relay1', 'cam2', 'cam3', 'relay2', 'cam4']
    """
    relays_after: dict[int, list[str]] = {}
    for k in range(1, relays + 1):
        birdhouses_before = round((k - 0.5) * birdhouses / relays)
        relays_after.setdefault(birdhouses_before, []).append(f"relay{k}")
    order = list(relays_after.get(0, []))
    for i in range(1, birdhouses + 1):
        order += [f"cam{i}", *relays_after.get(i, [])]
    return order
