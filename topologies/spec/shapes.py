"""Network shapes. Each turns a few parameters into a `Layout`.

This module has the generated shapes, and the list of all shapes. The others are in `named_shapes`.

All shapes but `plain` have the same roles, so any architecture and fault works on them: birdhouses
`cam1..camN`, one `hub`, `relay1..relayK`, and a `sink`.

>>> layout = Tree(birdhouses=4, relays=2).layout(seed=1)
>>> [place.name for place in layout.places]
['hub', 'relay1', 'relay2', 'cam1', 'cam2', 'cam3', 'cam4', 'sink']
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice, pairwise, product
from math import ceil, floor, hypot, isqrt, log10
from pathlib import Path
from typing import Annotated, Literal, get_args

import msgspec

from topologies.spec.graph import hops_from
from topologies.spec.layout import HUB, Edge, Layout, Place
from topologies.spec.limits import PAIRS_MAX, check_devices, check_pairs
from topologies.spec.named_shapes import Custom, GraphML, NetworkFile, Plain
from topologies.spec.shape_base import (
    RANGE_M,
    Count,
    Metres,
    Positive,
    Shape,
    in_a_circle,
    interleave,
    on_circle,
    role_of,
)
from underlay.errors import InputError
from underlay.network import seeded


class GeneratedShape(Shape, frozen=True, kw_only=True):
    """A shape that generates its devices."""

    birdhouses: Positive = 12
    """Number of birdhouses, named `cam1` to `camN`."""
    relays: Count = 2
    """Machines between the birdhouses and the hub; the cache nodes of the caching architecture."""

    def check_size(self) -> None:
        check_devices(self.birdhouses + self.relays, "network.birdhouses")


class Star(GeneratedShape, frozen=True, tag="star", kw_only=True):
    """Every birdhouse is linked to the hub, and to one relay if there are any."""

    relays: Count = 0

    def base_layout(self, seed: int, folder: Path) -> Layout:
        places = [Place(HUB, "hub", 0.5, 0.5)]
        places += [
            Place(f"relay{k}", "relay", *on_circle(k, self.relays, 0.2)) for k in _numbers(self.relays)
        ]
        places += [
            Place(f"cam{i}", "birdhouse", *on_circle(i, self.birdhouses, 0.42))
            for i in _numbers(self.birdhouses)
        ]
        edges = [Edge(f"relay{k}", HUB) for k in _numbers(self.relays)]
        for i in _numbers(self.birdhouses):
            edges.append(Edge(f"cam{i}", HUB))
            if self.relays:
                # Each relay serves an equal block of consecutive birdhouses.
                relay = 1 + (i - 1) * self.relays // self.birdhouses
                edges.append(Edge(f"cam{i}", f"relay{relay}"))
        return Layout(tuple(places), tuple(edges))


class Tree(GeneratedShape, frozen=True, tag="tree", kw_only=True):
    """The hub is the root, relays are the inner levels, and birdhouses are the leaves."""

    branching: Positive = 4
    """Number of relays below the hub and below each relay."""
    uplinks: Positive = 1
    """Number of relays that each birdhouse is linked to. It starts on its first, unless the route over
    another is shorter by more than that link. Each relay is the first of equally many.
    """
    ring: bool = False
    """Whether the relays also form a ring, so that the tree survives the loss of its root."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        check_pairs(self.birdhouses * min(self.uplinks, self.relays), "network.uplinks", "use fewer")
        places, edges = self._hub_and_relays()
        if self.ring and self.relays > 1:
            edges += self._ring_edges(edges)
        for i in _numbers(self.birdhouses):
            parents = self._uplinks_of(i)
            uplinks = tuple(parents) if len(parents) > 1 else ()
            x = (i - 0.5) / self.birdhouses
            places.append(Place(f"cam{i}", "birdhouse", x=x, y=0.92, uplinks=uplinks))
            edges += [Edge(f"cam{i}", parent) for parent in parents]
        return Layout(tuple(places), tuple(edges))

    def _hub_and_relays(self) -> tuple[list[Place], list[Edge]]:
        # The hub has the number 0, and the relays fill the tree level by level.
        parents = {k: (k - 1) // self.branching for k in _numbers(self.relays)}
        names = [HUB, *(f"relay{k}" for k in _numbers(self.relays))]
        depth = [0]
        for k in _numbers(self.relays):
            depth.append(depth[parents[k]] + 1)
        levels = max(depth) + 1
        places = [Place(HUB, "hub", x=0.5, y=0.08)]
        level_sizes = Counter(depth)
        placed_in_level = Counter[int]()
        for k in _numbers(self.relays):
            level = depth[k]
            placed_in_level[level] += 1
            x = (placed_in_level[level] - 0.5) / level_sizes[level]
            y = 0.08 + 0.84 * level / levels
            places.append(Place(names[k], "relay", x, y))
        edges = [Edge(names[k], names[parent]) for k, parent in parents.items()]
        return places, edges

    def _ring_edges(self, tree_edges: list[Edge]) -> list[Edge]:
        """The edges that the relays still need to form a ring."""
        relays = [f"relay{k}" for k in _numbers(self.relays)]
        linked_pairs = {frozenset((edge.a, edge.b)) for edge in tree_edges}
        pairs = list(pairwise(relays))
        if self.relays > 2:
            pairs.append((relays[-1], relays[0]))
        return [Edge(a, b) for a, b in pairs if frozenset((a, b)) not in linked_pairs]

    def _uplinks_of(self, birdhouse_number: int) -> list[str]:
        count = min(self.uplinks, self.relays)
        if count == 0:
            return [HUB]
        # Blocks of consecutive birdhouses share a first relay. Further uplinks go to the relays after it.
        first = (birdhouse_number - 1) * self.relays // self.birdhouses
        return [f"relay{1 + (first + n) % self.relays}" for n in range(count)]


class Line(GeneratedShape, frozen=True, tag="line", kw_only=True):
    """A chain that starts at the hub, with relays spread evenly."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        order = [HUB, *interleave(self.birdhouses, self.relays)]
        places = [
            Place(name, role_of(name), 0.05 + 0.9 * n / max(1, len(order) - 1), 0.5)
            for n, name in enumerate(order)
        ]
        return Layout(tuple(places), tuple(Edge(b, a) for a, b in pairwise(order)))


class Ring(GeneratedShape, frozen=True, tag="ring", kw_only=True):
    """A closed line."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        order = [HUB, *interleave(self.birdhouses, self.relays)]
        edges = [Edge(b, a) for a, b in pairwise(order)]
        if len(order) > 2:
            edges.append(Edge(order[-1], order[0]))
        return Layout(in_a_circle(order), tuple(edges))


class Grid(GeneratedShape, frozen=True, tag="grid", kw_only=True):
    """Rows and columns with the hub in the middle. Each device has up to four neighbours."""

    columns: Count = 0
    """Number of columns. 0 makes the grid roughly square."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        others = interleave(self.birdhouses, self.relays)
        total = len(others) + 1
        # The default is the square root of the total, rounded up.
        columns = self.columns or isqrt(total - 1) + 1
        rows = ceil(total / columns)
        middle = min(total - 1, (rows // 2) * columns + columns // 2)
        order = [*others[:middle], HUB, *others[middle:]]
        places: list[Place] = []
        for n, name in enumerate(order):
            row, column = divmod(n, columns)
            places.append(Place(name, role_of(name), x=(column + 0.5) / columns, y=(row + 0.5) / rows))
        # Link each device to its right neighbour, except at the end of a row, and then to the one below.
        edges = [Edge(order[n], order[n + 1]) for n in range(total - 1) if (n + 1) % columns]
        edges += [Edge(order[n], order[n + columns]) for n in range(total - columns)]
        return Layout(tuple(places), tuple(edges))


class Geometric(GeneratedShape, frozen=True, tag="geometric", kw_only=True):
    """Birdhouses at random positions in a square, relays around its centre. Devices in range are linked."""

    side_m: Metres = 100.0
    """The length of the square's side."""
    range_m: Metres | None = None
    """Devices at most this far apart are neighbours. The default is 40 m, but with `links.radio.signal` the
    signal decides whom a birdhouse hears.
    """
    hub_at_m: tuple[float, float] | None = None
    """The hub's distances from the left and the top edge of the square. Default: the centre."""
    placement_seed: Annotated[int, msgspec.Meta(ge=0)] | Literal["run"] | None = None
    """Seeds the positions. The default is the `seed` in the spec's file, so `--seed` and `--seeds` move
    nothing. With `run`, each run uses its own seed.
    """

    def base_layout(self, seed: int, folder: Path) -> Layout:
        self.check_range([seed])
        return _linked(self._places(seed), (self.range_m or RANGE_M) / self.side_m)

    def layout_for_signal(self, seed: int, heard_m: float) -> Layout:
        """Link each birdhouse to all devices within `heard_m`, for a network with a signal model.

        If that range does not connect the network, the smallest range that does is used. The signal later
        decides which of these pairs hear each other. The backhaul keeps the default range.
        """
        places = self._places(seed)
        if not _connected(places, heard_m / self.side_m):
            heard_m = _range_that_connects(places, self.side_m)
        hub_and_relays = places[: 1 + self.relays]
        wired = {(edge.a, edge.b) for edge in _linked(hub_and_relays, RANGE_M / self.side_m).edges}
        edges = _linked(places, heard_m / self.side_m).edges
        radio = [edge for edge in edges if role_of(edge.b) == "birdhouse"]  # birdhouses come last
        return Layout(tuple(places), (*(Edge(a, b) for a, b in sorted(wired)), *radio))

    def check_range(self, seeds: Sequence[int]) -> None:
        """Raise InputError unless the range connects all devices in the runs with these seeds."""
        self.check_size()
        varies_with_seed = self.placement_seed == "run"
        range_m = self.range_m or RANGE_M
        needed_m = range_m
        seeds_to_check = seeds if varies_with_seed else seeds[:1]
        for seed in seeds_to_check:
            places = self._places(seed)
            if not _connected(places, needed_m / self.side_m):
                needed_m = _range_that_connects(places, self.side_m)
        if needed_m == range_m:
            return
        hint = f"{needed_m:g} m would connect them with "
        if varies_with_seed:
            # A range from the hub to the farthest corner connects any placement.
            hub_x, hub_y = self._hub_position()
            corner_m = self.side_m * hypot(max(hub_x, 1 - hub_x), max(hub_y, 1 - hub_y))
            hint += f"seed {seeds[0]}" if len(seeds) == 1 else f"seeds {seeds[0]} to {seeds[-1]}"
            hint += f", and {ceil(corner_m)} m with "
        raise InputError(
            f"range_m = {range_m:g} is too short to connect all devices",
            key="network.range_m",
            hint=hint + "every seed",
        )

    def _places(self, seed: int) -> list[Place]:
        if isinstance(self.placement_seed, int):
            seed = self.placement_seed
        rng = seeded(seed, "shape", "geometric")
        return [
            Place(HUB, "hub", *self._hub_position()),
            *(Place(f"relay{k}", "relay", *on_circle(k, self.relays, 0.28)) for k in _numbers(self.relays)),
            *(Place(f"cam{i}", "birdhouse", rng.random(), rng.random()) for i in _numbers(self.birdhouses)),
        ]

    def _hub_position(self) -> tuple[float, float]:
        if self.hub_at_m is None:
            return 0.5, 0.5
        x_m, y_m = self.hub_at_m
        if not (0 <= x_m <= self.side_m and 0 <= y_m <= self.side_m):
            raise InputError(
                f"[{x_m:g}, {y_m:g}] is outside the square",
                key="network.hub_at_m",
                hint=f"use distances from 0 to side_m = {self.side_m:g}",
            )
        return x_m / self.side_m, y_m / self.side_m


AnyShape = Star | Tree | Line | Ring | Grid | Geometric | GraphML | NetworkFile | Custom | Plain

SHAPES: dict[str, type[Shape]] = {shape.__struct_config__.tag: shape for shape in get_args(AnyShape)}


def _numbers(count: int) -> range:
    return range(1, count + 1)


def _linked(places: list[Place], reach: float) -> Layout:
    edges = (Edge(places[i].name, places[j].name) for i, j in _in_range(places, reach))
    return Layout(tuple(places), tuple(edges))


def _in_range(places: list[Place], reach: float) -> Iterator[tuple[int, int]]:
    """Index pairs at most `reach` apart, found with a grid of cells of that size."""
    cells: dict[tuple[int, int], list[int]] = {}
    for j, place in enumerate(places):
        column = int(place.x / reach)
        row = int(place.y / reach)
        for cell in product((column - 1, column, column + 1), (row - 1, row, row + 1)):
            for i in cells.get(cell, ()):
                if hypot(places[i].x - place.x, places[i].y - place.y) <= reach:
                    yield i, j
        cells.setdefault((column, row), []).append(j)


def _connected(places: list[Place], reach: float) -> bool:
    pairs = [(places[i].name, places[j].name) for i, j in islice(_in_range(places, reach), PAIRS_MAX + 1)]
    check_pairs(len(pairs), "network.range_m", "use a shorter range_m or a longer side_m")
    return len(hops_from(pairs, places[0].name)) == len(places)


def _range_that_connects(places: list[Place], side_m: float) -> float:
    """The smallest range in metres that connects all places.

    It is rounded up at the fourth significant digit of `side_m`, such as to 0.1 m for a side of 100 m.
    """
    exponent = floor(log10(side_m)) - 3

    def metres(steps: int) -> float:
        return float(f"{steps}e{exponent}")  # exactly the number that the user will type

    def connects(steps: int) -> bool:
        return _connected(places, metres(steps) / side_m)

    low, high = 0, 1
    # Search upwards from a short range, because a long range creates very many pairs.
    while not connects(high):
        low, high = high, ceil(1.5 * high)
    # Bisect between the last range that failed and the first that connects.
    return metres(bisect_left(range(high), True, lo=low + 1, key=connects))
