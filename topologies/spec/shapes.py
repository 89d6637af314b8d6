"""Network shapes. Each turns a few parameters into a `Layout`.

All shapes but `plain` have the same roles, so any architecture and fault works on them: birdhouses
`cam1..camN`, one `hub`, `relay1..relayK`, and a `sink`.

>>> layout = Tree(birdhouses=4, relays=2).layout(seed=1)
>>> [place.name for place in layout.places]
['hub', 'relay1', 'relay2', 'cam1', 'cam2', 'cam3', 'cam4', 'sink']
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import partial
from itertools import islice, pairwise, product
from math import ceil, cos, floor, hypot, isqrt, log10, pi, sin
from pathlib import Path
from typing import Annotated, Literal, get_args

import msgspec

from topologies.rules.specs import GUESSED_HUB
from topologies.spec.files.conversion import Part, to_layout
from topologies.spec.files.names import device_names, one_line
from topologies.spec.files.sites.hub import HubPosition, add_hub
from topologies.spec.files.sites.layout import RANGE_KEY, site_layout
from topologies.spec.files.sites.model import SiteGraph
from topologies.spec.files.sites.records import PositionOptions
from topologies.spec.files.survey import SurveySettings
from topologies.spec.graph import hops_from
from topologies.spec.layout import HUB, SINK, Attachment, Edge, Layout, Place, Provenance, Role
from topologies.spec.limits import PAIRS_MAX, check_devices, check_pairs
from topologies.spec.tables.motion import Duplicates
from topologies.spec.values import Globs
from underlay.data.tables.options import TableOptions
from underlay.errors import InputError, unknown
from underlay.network import seeded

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
        order = [HUB, *_interleave(self.birdhouses, self.relays)]
        places = [
            Place(name, role_of(name), 0.05 + 0.9 * n / max(1, len(order) - 1), 0.5)
            for n, name in enumerate(order)
        ]
        return Layout(tuple(places), tuple(Edge(b, a) for a, b in pairwise(order)))


class Ring(GeneratedShape, frozen=True, tag="ring", kw_only=True):
    """A closed line."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        order = [HUB, *_interleave(self.birdhouses, self.relays)]
        edges = [Edge(b, a) for a, b in pairwise(order)]
        if len(order) > 2:
            edges.append(Edge(order[-1], order[0]))
        return Layout(_in_a_circle(order), tuple(edges))


class Grid(GeneratedShape, frozen=True, tag="grid", kw_only=True):
    """Rows and columns with the hub in the middle. Each device has up to four neighbours."""

    columns: Count = 0
    """Number of columns. 0 makes the grid roughly square."""

    def base_layout(self, seed: int, folder: Path) -> Layout:
        others = _interleave(self.birdhouses, self.relays)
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


class NetworkFile(Shape, frozen=True, tag="file", kw_only=True):
    """A network from GraphML, GML, JSON, Mininet, MiniEdit, Cooja, a CSV, GeoJSON, KML or GPX.

    A node without a role gets it from its name (`relay1`, `hub`, `sink`) or is a birdhouse. If there is no
    hub, the node with the highest betweenness becomes the hub. If there is no sink, one is added.
    """

    file: str
    """The path, relative to the spec. `mytopo.py:MyTopo,3,bw=10` runs a Python file and passes arguments."""
    hub: str | int | HubPosition = ""
    """The name, label or id of the node to use as the hub, or the position at which to add one."""
    columns: dict[str, str] | None = None
    """For points: the columns or properties of `device`, `altitude`, and `x` and `y` or `lat` and `lon`.
    `device = "plot+box"` joins two, and `""` uses none.
    """
    duplicates: Duplicates | None = None
    """Which of several points with one name to use. By default they are an error."""
    table: TableOptions | None = None
    """Other options for reading a table of points, such as `decimal` and `sheet`."""
    part: Part = ()
    """What to keep of a disconnected file. By default all of it, so devices without a path are an error.
    A list such as `["hub"]` keeps the hub's part, and those with a listed device or one that the spec links.
    """
    units: dict[str, str] = {}
    """Units of the file's bare numbers, such as `{ bandwidth = "kbit/s" }`."""
    link_values: bool = True
    """Whether links take converted values from the file, such as `LinkSpeedRaw`, `bw` and distances."""
    survey: SurveySettings = SurveySettings()
    """How to read the measured links of a CSV or K7 file."""
    range_m: Metres | None = None
    """For a map or a Cooja simulation: devices at most this far apart are neighbours. The default is the
    file's range. If it has none, or with `links.radio.signal`, the signal decides.
    """

    def base_layout(
        self,
        seed: int,
        folder: Path,
        *,
        by_signal: bool = False,
        tracked: Sequence[str] = (),
    ) -> Layout:
        """Read the layout from the file. With `by_signal`, the spec's signal replaces the file's range.

        `tracked` has the spec's patterns for the devices whose track decides which radios they hear.
        """
        from topologies.spec.files.formats import read_file

        table = self.table or TableOptions()
        columns = table.column_map() | (self.columns or {})
        options = PositionOptions(columns, table, self.duplicates, self.crs_name())
        graph = read_file(self.file, folder, seed, options)
        hub = add_hub(graph, self.hub, options.crs) if isinstance(self.hub, HubPosition) else str(self.hub)
        if graph.survey and graph.survey.columns:
            graph.sort()
        convert = partial(
            to_layout,
            hub=hub,
            part=self.part,
            units=self.units,
            link_values=self.link_values,
            survey=self.survey,
        )
        links_come_from_range = isinstance(graph, SiteGraph) and graph.pairs is None
        if self.range_m and not links_come_from_range:
            raise InputError(
                "does not apply, because the file defines the links", key=RANGE_KEY, hint="remove it"
            )
        if not isinstance(graph, SiteGraph):
            return convert(graph)
        if not self.link_values:
            graph.delivery = None
        return site_layout(
            graph,
            convert,
            choose_hub=not hub,
            file_radio=not by_signal,
            range_m=self.range_m,
            tracked=tracked,
        )


class GraphML(NetworkFile, frozen=True, tag="graphml", kw_only=True):
    """The same as the shape `file`."""


class Custom(Shape, frozen=True, tag="custom", kw_only=True):
    """Your own network. Every link is a `[[link]]` or a `[[channel]]` of the spec."""

    birdhouses: Positive = 12
    """Number of birdhouses, named `cam1` to `camN`, for a pattern such as `cam*` in a channel."""
    relays: Count | Globs = 2
    """The devices that only forward, as names or patterns. `relayN` is always a relay.
    A number stands for `relay1` to `relayN`.
    """
    names: tuple[str, ...] | None = None
    """All devices except the sink. By default they are the names in the links and channels.
    It may omit `hub` and `relays`, if a link or channel names them.
    """
    hub: str | None = None
    """The central device. By default: the first of `names`, the device called `hub`, or else a guess that the
    result reports. In a stored spec, `""` marks the first of `names` as such a guess.
    """

    @property
    def relay_patterns(self) -> tuple[str, ...]:
        if isinstance(self.relays, int):
            return ()
        return (self.relays,) if isinstance(self.relays, str) else self.relays

    @property
    def default_sink_at(self) -> tuple[str, ...]:
        """The hub by its role, or by its name if another device is called hub."""
        return (self.hub,) if self.hub and HUB in (self.names or ()) else (HUB,)

    def generated_names(self) -> list[str]:
        """The devices that the numbers of birdhouses and relays stand for."""
        return [HUB, *_interleave(self.birdhouses, self.relays if isinstance(self.relays, int) else 0)]

    def check_size(self) -> None:
        check_devices(len(self.generated_names()) - 1, "network.birdhouses")

    def base_layout(self, seed: int, folder: Path) -> Layout:
        """The devices with their roles. They get their places on the map once the links are built."""
        if self.names is None:
            return Layout(_in_a_circle(self.generated_names()), ())
        check_devices(len(self.names), "network.names")
        names = device_names({label: label for label in self.names})
        roles = self._roles(names)
        places = [Place(names[label], role, 0.5, 0.5, label=one_line(label)) for label, role in roles.items()]
        places.sort(key=lambda place: place.role != "hub")
        self._check_named(places)
        return Layout(tuple(places), (), self._provenance(places[0]))

    def with_sink(self, base_layout: Layout, default: Callable[[Layout], Attachment] = at_hub) -> Layout:
        """Attach the sink. `sink_at` may give a device as the user spells it, or the hub by its role."""
        names = {place.label: place.name for place in base_layout.places}
        names.setdefault(HUB, base_layout.places[0].name)
        sink_at = tuple(names.get(name, name) for name in self.sink_at)
        return Shape.with_sink(msgspec.structs.replace(self, sink_at=sink_at), base_layout, default)

    def _roles(self, names: dict[str, str]) -> dict[str, Role]:
        """The role of each device. Both this and `names` are keyed by the user's spelling."""
        roles = {label: role_of(name) for label, name in names.items()}
        hub = next(iter(names), None)
        if self.hub:
            hub = next((label for label, name in names.items() if self.hub in (label, name)), None)
            if hub is None:
                raise unknown("device", self.hub, names, "network.hub")
            # Another device may be called hub, as in a smart home.
            roles = {label: "relay" if role == "hub" else role for label, role in roles.items()}
        for pattern in self.relay_patterns:
            relays = matching(names, [pattern])
            if not relays:
                raise unknown("device", pattern, names, "network.relays")
            for label in relays:
                roles[label] = "relay"
        if hub is not None:
            roles[hub] = "hub"
        return roles

    def _provenance(self, hub: Place) -> Provenance:
        if self.hub:
            return Provenance(hub_reason="network.hub names it")
        if hub.name == HUB:
            return Provenance(hub_reason="its name")
        if self.hub is None:
            return Provenance(hub_reason="the first of network.names")
        hint = "Set network.hub, and list the devices that only forward in network.relays."
        guess = GUESSED_HUB("the hub is a guess", hint, subjects=[hub.label])
        return Provenance(hub_reason="guessed from the links", diagnostics=(guess,))

    def _check_named(self, places: Sequence[Place]) -> None:
        key = "network.names"
        spellings: dict[str, str] = {}
        for place in places:
            if place.name == SINK or not place.label:
                hint = 'choose another; the sink is added as "sink"'
                raise InputError(f"{place.label!r} cannot be a device's name", key=key, hint=hint)
            first = spellings.setdefault(place.label.lower(), place.label)
            if first != place.label:
                problem = f"{first!r} and {place.label!r} differ only in case"
                raise InputError(problem, key=key, hint="spell each device in one way")
        counts = Counter[str](place.role for place in places)
        if counts["hub"] != 1 or not counts["birdhouse"]:
            hint = "list all devices, with the hub first; to choose only the hub, set network.hub instead"
            if self.relay_patterns:
                key, hint = "network.relays", "list only the devices without sensors"
            raise InputError("the network needs one hub and at least one birdhouse", key=key, hint=hint)
        for role, field in (("birdhouse", "birdhouses"), ("relay", "relays")):
            stated = getattr(self, field)
            if isinstance(stated, int) and stated not in (counts[role], getattr(Custom(), field)):
                problem = f"is {stated}, but the network names {counts[role]}"
                raise InputError(problem, key=f"network.{field}", hint="remove it")


class Plain(Shape, frozen=True, tag="plain", kw_only=True):
    """Your own hosts and programs, without sensors, hub or sink."""

    hosts: tuple[str, ...] = ()
    """The host names. Any two have a link, and no host forwards. Without this key, the network consists of
    the `[[link]]` tables, and hosts forward along fixed routes.
    """
    file: str | None = None
    """A Mininet script that builds the network, such as `topo.py:MyTopo,bw=10`. `[[link]]` can change it."""


AnyShape = Star | Tree | Line | Ring | Grid | Geometric | GraphML | NetworkFile | Custom | Plain

SHAPES: dict[str, type[Shape]] = {shape.__struct_config__.tag: shape for shape in get_args(AnyShape)}


def _towards_sink(places: list[Place], edges: list[Edge]) -> Iterator[Edge]:
    """Turn each edge so that `a` is at least as far from the sink as `b`."""
    sink = next(place.name for place in places if place.role == "sink")
    hops = hops_from(((edge.a, edge.b) for edge in edges), sink)
    # Unreachable devices get this hop count, which exceeds every real one.
    unreachable = len(places)
    for edge in edges:
        points_away = hops.get(edge.a, unreachable) < hops.get(edge.b, unreachable)
        yield edge.reversed() if points_away else edge


def _numbers(count: int) -> range:
    return range(1, count + 1)


def role_of(name: str) -> Role:
    if name == HUB:
        return "hub"
    return "relay" if name.rstrip("0123456789") == "relay" else "birdhouse"


def matching(names: dict[str, str], patterns: Sequence[str]) -> list[str]:
    """The user's spellings of the devices that match a pattern. `names` maps spellings to device names."""
    return [
        label
        for label, name in names.items()
        if any(fnmatchcase(label, pattern) or fnmatchcase(name, pattern) for pattern in patterns)
    ]


def on_circle(number: int, count: int, radius: float) -> tuple[float, float]:
    angle = 2 * pi * (number - 1) / max(1, count) - pi / 2
    return round(0.5 + radius * cos(angle), 4), round(0.5 + radius * sin(angle), 4)


def _in_a_circle(names: Sequence[str]) -> tuple[Place, ...]:
    return tuple(
        Place(name, role_of(name), *on_circle(n, len(names), 0.42)) for n, name in enumerate(names, 1)
    )


def _sink_position(places: list[Place]) -> tuple[float, float]:
    """A position for the sink next to the hub."""
    hub = next(place for place in places if place.role == "hub")
    if hub.x > 0.9 and hub.y < 0.1:  # no room in this corner
        return round(hub.x - 0.13, 4), 0.02
    return min(0.98, round(hub.x + 0.13, 4)), max(0.02, round(hub.y - 0.11, 4))


def _interleave(birdhouses: int, relays: int) -> list[str]:
    """Relays spread evenly among the birdhouses, one after each equal share.

    >>> _interleave(4, 2)
    ['cam1', 'relay1', 'cam2', 'cam3', 'relay2', 'cam4']
    """
    relays_after: dict[int, list[str]] = {}
    for k in _numbers(relays):
        birdhouses_before = round((k - 0.5) * birdhouses / relays)
        relays_after.setdefault(birdhouses_before, []).append(f"relay{k}")
    order = list(relays_after.get(0, []))
    for i in _numbers(birdhouses):
        order += [f"cam{i}", *relays_after.get(i, [])]
    return order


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
