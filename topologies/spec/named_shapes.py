"""The shapes whose devices the user names: network files, `custom` and `plain`."""

from collections import Counter
from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

import msgspec

from gateway.tables.options import TableOptions
from topologies.rules.specs import GUESSED_HUB
from topologies.spec.files.conversion import Part, to_layout
from topologies.spec.files.names import device_names, one_line
from topologies.spec.files.sites.hub import HubPosition, add_hub
from topologies.spec.files.sites.layout import RANGE_KEY, site_layout
from topologies.spec.files.sites.model import SiteGraph
from topologies.spec.files.sites.records import PositionOptions
from topologies.spec.files.survey import SurveySettings
from topologies.spec.layout import HUB, SINK, Attachment, Layout, Place, Provenance, Role
from topologies.spec.limits import check_devices
from topologies.spec.shape_base import (
    Count,
    Metres,
    Positive,
    Shape,
    at_hub,
    in_a_circle,
    interleave,
    role_of,
)
from topologies.spec.tables.motion import Duplicates
from topologies.spec.values import Globs
from underlay.errors import InputError, unknown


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
    units: dict[str, str] = {}  # noqa: RUF012  (msgspec copies it)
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
            graph.sort()  # The order of a survey's rows must not change the result.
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
    It may omit the hub and the relays, if a link or channel names them.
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
        return [HUB, *interleave(self.birdhouses, self.relays if isinstance(self.relays, int) else 0)]

    def check_size(self) -> None:
        check_devices(len(self.generated_names()) - 1, "network.birdhouses")

    def base_layout(self, seed: int, folder: Path) -> Layout:
        """The devices with their roles. They get their places on the map once the links are built."""
        if self.names is None:
            return Layout(in_a_circle(self.generated_names()), ())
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
            default = getattr(Custom(), field)  # A spec that omits the key has this value.
            if isinstance(stated, int) and stated not in (counts[role], default):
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


def matching(names: dict[str, str], patterns: Sequence[str]) -> list[str]:
    """The user's spellings of the devices that match a pattern. `names` maps spellings to device names."""
    return [
        label
        for label, name in names.items()
        if any(fnmatchcase(label, pattern) or fnmatchcase(name, pattern) for pattern in patterns)
    ]
