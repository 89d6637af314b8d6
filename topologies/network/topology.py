"""Builds the physical network that all architectures of a spec share: a layout with profiles applied."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import field
from msgspec.structs import astuple, replace

from topologies.network.assumptions import assumptions, single_point
from topologies.network.devices import build_devices, placed, settings_by_device
from topologies.network.file_links import check_rates, with_joined_parts, with_overrides
from topologies.network.ipv6 import ipv4_only
from topologies.network.leaves import check_leaves, leaves_of, sleep_of
from topologies.network.link_classes import class_of, links_by_class, with_surveyed_radios
from topologies.network.links import build_links
from topologies.network.maps.placing import lacks_positions, with_map
from topologies.network.measured import unheard_devices
from topologies.network.motion.default_signals import default_signals
from topologies.network.motion.placement import Placement
from topologies.network.motion.reach import (
    behind_terrain,
    heard_m,
    motion_diagnostics,
    silent_pairs,
    with_unheard_hops,
    within_range,
)
from topologies.network.motion.signals import with_antennas
from topologies.network.motion.tracks import placement_of
from topologies.network.nat import assumed_timeouts, place_nats
from topologies.network.origins import Origins, stated_keys
from topologies.network.power import last_stated
from topologies.network.receivers import with_class_a, without_peer_reception
from topologies.network.roles import Roles, roles_of
from topologies.network.sharing import shares_by_default
from topologies.network.sink import added_links, default_attachment, doubtful_uplink, leads_around_nat
from topologies.network.sites import tracked_patterns, with_site_radio
from topologies.network.stations import MESH_NOTE, as_cell, stations_by_cell, unneeded_stations
from topologies.network.terrain.channels import terrain_of
from topologies.network.tier import with_storage
from topologies.rules import specs as rules
from topologies.spec.graph import cut_off_by, hops_from, part_sizes
from topologies.spec.layout import Attachment, Layout, Provenance
from topologies.spec.model import Spec
from topologies.spec.named_shapes import NetworkFile
from topologies.spec.sensor_logs import load_logs, with_log_sizes
from topologies.spec.shape_base import at_hub
from topologies.spec.shapes import Geometric
from topologies.spec.validation.changes import host_count
from topologies.spec.validation.fault_rules import fault_tables
from topologies.spec.validation.timing import with_job_overtime
from underlay.diagnostics import Diagnostic, grouped
from underlay.errors import InputError, Unavailable
from underlay.network import Channel, Device, Link, Network
from underlay.paths.fallbacks import with_fallbacks
from underlay.paths.hops import as_planned
from underlay.radio.path_loss import SignalModel
from underlay.wording import abridged_list

if TYPE_CHECKING:
    from topologies.network.terrain.ground import Ground

_LISTED_PARTS_MAX = 8
_LISTED_DEVICES_MAX = 20


class Topology(Roles, frozen=True, dict=True, kw_only=True):
    """A network with the roles of its devices."""

    network: Network
    provenance: Provenance = Provenance()
    silent: frozenset[tuple[str, str]] = frozenset()
    """Hops of the network that can never pass anything (`silent_pairs`)."""
    diagnostics: tuple[Diagnostic, ...] = ()
    links_by_class: dict[str, list[Link]] = field(default_factory=dict)
    """The private links of each table of `[links]`."""
    added_links: frozenset[frozenset[str]] = frozenset()
    """The ends of the links to the sinks and storage hosts that no table or file lists."""
    placement: Placement
    ground: Ground | None = None
    """The site's altitudes, or None for flat ground."""
    candidates: tuple[Channel, ...] = ()
    """The channels with all their pairs, including those that are out of range."""
    behind_terrain: tuple[str, ...] = ()
    """The devices that have no path to the sink, mainly because of the terrain."""
    stated_keys: dict[str, frozenset[str]] = field(default_factory=dict)
    """By device, the keys that a `[[device]]` or a network file sets, such as `power.sleep_ma`."""

    @cached_property
    def planned(self) -> Network:
        """The network with only the media for which timers are planned."""
        return as_planned(self.network)

    @cached_property
    def by_name(self) -> dict[str, Device]:
        """The network's devices by name."""
        return {device.name: device for device in self.network.devices}

    def single_points_of_failure(self) -> dict[str, int]:
        """Devices whose crash cuts birdhouses off from every sink, with how many; the worst first."""
        cut_off = cut_off_by(
            _heard(self.network, self.silent), self.birdhouses, self.sinks, self.network.leaves
        )
        worst_first = sorted(cut_off, key=lambda device: (-cut_off[device], device))
        return {device: cut_off[device] for device in worst_first}


def build_topology(spec: Spec, folder: Path = Path()) -> Topology:
    """Build the spec's network. File names are relative to `folder`. Raises InputError."""
    if spec.is_plain:
        from topologies.network.plain import plain_network  # imports the readers of network files

        names, network, provenance, diagnostics = plain_network(spec, folder)
        return Topology(
            names.roles,
            network=network,
            placement=Placement(),
            provenance=provenance,
            diagnostics=diagnostics,
        )
    spec = with_job_overtime(spec)  # Tracks and measured links must cover the whole run.
    topology = _build_attached(spec, folder, partial(default_attachment, spec))
    relay = doubtful_uplink(spec, topology.provenance)
    if relay is not None:
        # A network that is not valid without the uplink has no routes to compare.
        with suppress(InputError):
            without_uplink = _build_attached(spec, folder, at_hub)
            if leads_around_nat(relay, topology, topology.network, without_uplink.network):
                return without_uplink
    return topology


def _build_attached(spec: Spec, folder: Path, attach_sink: Callable[[Layout], Attachment]) -> Topology:
    """Build the network. `attach_sink` chooses the sink's neighbours, unless the spec does."""
    spec, base = with_site_radio(spec, _layout(spec, folder, attach_sink))
    layout = with_storage(base, replace(spec.storage, hosts=host_count(spec)))
    if not shares_by_default(spec):
        return _build(spec, layout, folder)
    try:
        return _build(spec, layout, folder, share_radios=True)
    except InputError as refusal:
        # A channel cannot express everything that private links can, and such a spec must still run.
        with suppress(InputError):
            return _build(spec, layout, folder, why_private=refusal.problem)
        raise


def _build(
    spec: Spec, layout: Layout, folder: Path, *, share_radios: bool = False, why_private: str = ""
) -> Topology:
    """Assemble the network. If that shows channels whose range follows from positions, assemble it again."""
    assemble = partial(_assemble, spec, layout, folder, share_radios=share_radios, why_private=why_private)
    topology = assemble(signals={})
    signals = default_signals(spec, layout, topology.network.channels, topology.placement.tracks)
    if not signals:
        return topology
    try:
        return assemble(signals=signals)
    except (InputError, Unavailable) as refusal:
        # The spec did not ask for a signal model, so it must still run without one.
        warning = rules.UNUSED_KEY(f"the positions do not decide the range: {refusal}", key="device")
        return replace(topology, diagnostics=(*topology.diagnostics, warning))


def _assemble(
    spec: Spec,
    layout: Layout,
    folder: Path,
    *,
    signals: Mapping[str, SignalModel],
    share_radios: bool,
    why_private: str,
) -> Topology:
    names = roles_of(layout)
    placement = placement_of(spec, layout, names, folder)
    tracks = placement.tracks
    origins = Origins()
    links, channels, nat_links = build_links(spec, layout, names, folder, origins, share_radios=share_radios)
    if isinstance(spec.network, NetworkFile):
        check_rates(spec, layout, names, links)
    channels = [replace(channel, signal=signals.get(channel.name, channel.signal)) for channel in channels]
    settings_of = settings_by_device(spec, layout, names, origins)
    channels = list(with_antennas(channels, settings_of, names))
    cells = stations_by_cell(spec, names, channels)
    # `forwards = true` makes a station a mesh node, which keeps all its neighbours.
    mesh_nodes = {names.hub} | {name for name in settings_of if last_stated(settings_of[name], "forwards")}
    channels = [
        as_cell(channel, set(cells.get(channel.name, ())) - mesh_nodes, names) for channel in channels
    ]
    stations = unneeded_stations(cells, names, links, channels, tracks)
    leaves = leaves_of(settings_of, names, links, channels, stations)
    terrain = terrain_of(tuple(channels), placement, leaves, spec, folder)
    channels = within_range(terrain.channels, links, tracks, spec, leaves, _fault_pairs(spec, names))
    sleepers = {name for name, settings in settings_of.items() if sleep_of(settings)}
    channels = [with_class_a(channel, sleepers) for channel in channels]
    sized = with_log_sizes(spec, load_logs(spec, folder))
    devices = build_devices(layout, settings_of, leaves, links, channels, origins, sized)
    channels = [without_peer_reception(channel, leaves) for channel in channels]
    channels = [with_unheard_hops(channel, tracks, spec) for channel in channels]
    network = Network(placed(devices, tracks, spec), tuple(links), tuple(channels), ipv6=spec.ipv6)
    network = replace(network, nats=place_nats(nat_links, network, names))
    network = with_fallbacks(network, spec.seed, spec.duration_s)

    silent = silent_pairs(network, names)
    edges = _heard(network, silent)
    reached = hops_from(edges, names.sink, leaves) if silent else names.roles
    unheard = [name for name in names.roles if name not in reached]
    hidden = behind_terrain(unheard, terrain.channels, edges, tracks, spec, names.sink, leaves)
    classes = ((edge, class_of(edge, names)) for edge in layout.edges)
    provenance = with_overrides(layout.provenance, spec.links, classes)
    diagnostics = (
        *provenance.diagnostics,
        *placement.diagnostics,
        *motion_diagnostics(network, names, spec, unheard, hidden),
        *terrain.diagnostics,
        *unheard_devices(network, names, reached),
        *origins.unused_keys(),
        *single_point(edges, names, [name for name in names.birdhouses if name in reached], leaves),
        *assumed_timeouts(nat_links),
        *ipv4_only(network, has_services=True),
        *assumptions(spec, layout, network, names, why_private),
    )

    if lacks_positions(spec.network, layout, network):
        network = with_map(network, names.roles)
    labelled_names = replace(names, labels={**names.labels, **placement.labels})
    topology = Topology(
        *astuple(labelled_names),
        network=network,
        provenance=provenance,
        silent=silent,
        placement=placement,
        ground=terrain.ground,
        candidates=terrain.channels,
        behind_terrain=hidden,
        stated_keys={name: stated_keys(tables) for name, tables in settings_of.items()},
        diagnostics=grouped(diagnostics),
        links_by_class=links_by_class(links, layout, names),
        added_links=added_links(spec, layout, names),
    )
    _check_connected(topology, spec)
    check_leaves(network, names)
    return topology


def _fault_pairs(spec: Spec, names: Roles) -> set[frozenset[str]]:
    """The pairs of devices that the spec's faults name."""
    pairs = set()
    for table in fault_tables(spec).values():
        if table.between:
            with suppress(InputError):  # reported when the faults are planned
                pairs.add(frozenset(names.device(end, key="") for end in table.between))
    return pairs


def _heard(network: Network, silent: frozenset[tuple[str, str]]) -> list[tuple[str, str]]:
    return [edge for edge in network.edges() if edge not in silent]


def device_names(spec: Spec, folder: Path) -> Roles:
    """The devices of the spec's network, without building their links. Raises InputError."""
    layout = _layout(spec, folder, partial(default_attachment, spec))
    return roles_of(with_storage(layout, replace(spec.storage, hosts=host_count(spec))))


def _layout(spec: Spec, folder: Path, attach_sink: Callable[[Layout], Attachment]) -> Layout:
    shape = spec.network
    shape.check_size()
    if isinstance(shape, NetworkFile):
        shape = with_joined_parts(shape, spec)
        base = shape.base_layout(
            spec.seed,
            folder,
            by_signal=spec.links.radio.signal is not None,
            tracked=tracked_patterns(spec),
        )
    elif isinstance(shape, Geometric) and spec.links.radio.signal and shape.range_m is None:
        base = shape.layout_for_signal(spec.seed, heard_m(spec, shape.side_m))
    else:
        base = shape.base_layout(spec.seed, folder)
    if isinstance(shape, NetworkFile):
        names = roles_of(base)
        sink_at = tuple(names.device(name, "network.sink_at") for name in shape.sink_at)
        shape = replace(shape, sink_at=sink_at)
        base = with_surveyed_radios(base, spec.links)
    return shape.with_sink(base, attach_sink)


def _check_connected(topology: Topology, spec: Spec) -> None:
    reached = hops_from(topology.network.edges(), topology.hub)
    lost = [name for name in topology.roles if name not in reached]
    if lost:
        sizes = part_sizes(topology.network.edges(), topology.roles)
        listed = ", ".join(map(str, sizes[:_LISTED_PARTS_MAX]))
        if len(sizes) > _LISTED_PARTS_MAX:
            listed += ", ..."
        ranges = "".join(
            f"; {channel.name} reaches {channel.signal.range_m:,.0f} m"
            for channel in topology.network.channels
            if channel.signal
        )
        hint = f"add [[link]]s, or choose another shape or range{ranges}"
        if isinstance(spec.network, NetworkFile):
            remedies = "[[link]]s or a longer network.range_m" if spec.network.range_m else "[[link]]s"
            hint = f'join them with {remedies}, or leave them out with network.part = ["hub"]{ranges}'
        if any(channel.profile.startswith("lorawan") for channel in topology.network.channels):
            hint += "; LoRaWAN's end devices do not hear each other, so a LoRa mesh needs a lora-* profile"
        if any(channel.stations for channel in topology.network.channels):
            hint += f"; {MESH_NOTE}"
        raise InputError(
            f"the network is not connected: no path from {topology.hub} to "
            f"{abridged_list(lost, _LISTED_DEVICES_MAX)}; it has {len(sizes)} parts, of {listed} devices",
            key="network",
            hint=hint,
        )
