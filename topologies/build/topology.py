"""Builds the physical network that all architectures of a spec share: a layout with profiles applied.

For a fair comparison, the network must be connected and each sink must have two disjoint paths.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations, pairwise
from math import comb, inf
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from topologies.build.file_links import edge_settings, with_joined_parts, with_overrides, with_profile
from topologies.build.roles import Roles, roles_of
from topologies.build.tier import with_storage
from topologies.spec.graph import cut_off_by, hops_from, part_sizes, two_disjoint_paths
from topologies.spec.layout import Edge, Layout, Place, Provenance, Role
from topologies.spec.limits import check_pairs
from topologies.spec.model import (
    DeviceSettings,
    ExplicitChannel,
    LinkClass,
    LinkSettings,
    Spec,
)
from topologies.spec.profiles import device_profile, disk_profile, link_profile, radio_of
from topologies.spec.shapes import NetworkFile
from topologies.spec.text_files import decode
from underlay.clock import DeviceClock
from underlay.device_usage import Drive
from underlay.energy import Radio
from underlay.errors import InputError
from underlay.link import LinkSpec
from underlay.network import Channel, Device, Link, Network

__all__ = ["PROFILE_OF_ROLE", "Roles", "Topology", "build_topology", "link_specs"]

_Settings = TypeVar("_Settings", LinkSettings, DeviceSettings)

PROFILE_OF_ROLE: dict[Role, str] = {
    "birdhouse": "esp32-cam",
    "relay": "raspberry-pi",
    "hub": "laptop",
    "sink": "server",
    "storage": "server",
}
"""Default device profiles."""
_HARDWARE_KEYS = ("enforce_profile", "disk", "disk_endurance_bytes")


class Topology(Roles, frozen=True, dict=True, kw_only=True):
    """A network with the roles of its devices."""

    network: Network
    provenance: Provenance = Provenance()

    def single_points_of_failure(self) -> dict[str, int]:
        """Devices whose crash cuts birdhouses off from every sink, with how many; the worst first."""
        cut_off = cut_off_by(self.network.edges(), self.birdhouses, self.sinks)
        return dict(sorted(cut_off.items(), key=lambda item: (-item[1], item[0])))


def build_topology(spec: Spec, folder: Path = Path()) -> Topology:
    """Build the spec's network. File names are relative to `folder`. Raises InputError."""
    layout = with_storage(_layout(spec, folder), spec.storage)
    names = roles_of(layout)

    channels = [_explicit_channel(channel, n, names, folder) for n, channel in enumerate(spec.channel)]
    covered = {frozenset(pair) for channel in channels for pair in channel.pairs}
    edges = _edges(spec, layout, names, covered)
    links, class_channels = _links(spec, edges, folder)
    channels += class_channels
    _check_names(spec, class_channels)

    radios = _radios(links, channels)
    network = Network(
        devices=tuple(_devices(spec, layout, names, radios)),
        links=tuple(links),
        channels=tuple(channels),
    )
    classes = ((edge, _class_of(edge, names)) for edge in layout.edges)
    provenance = with_overrides(layout.provenance, spec.links, classes)
    topology = Topology(names.roles, names.labels, names.spellings, network=network, provenance=provenance)
    _check_connected(topology)
    _check_two_paths(topology)
    return topology


def _layout(spec: Spec, folder: Path) -> Layout:
    shape = spec.network
    if not isinstance(shape, NetworkFile):
        return shape.layout(spec.seed, folder)
    shape = with_joined_parts(shape, spec)
    base = shape.base_layout(spec.seed, folder)
    names = roles_of(base)
    sink_at = tuple(names.device(name, "network.sink_at") for name in shape.sink_at)
    return msgspec.structs.replace(shape, sink_at=sink_at).with_sink(base)


def link_specs(settings: LinkSettings, key: str, folder: Path = Path()) -> tuple[LinkSpec, LinkSpec]:
    """The forward and backward parameters of a link. Raises InputError."""
    profile = link_profile(settings.profile or "ideal", f"{key}.profile")
    given: dict[str, Any] = {
        name: getattr(settings, name)
        for name in LinkSpec.__struct_fields__
        if getattr(settings, name, None) is not None
    }
    if settings.opportunities_file is not None:
        given["opportunities_ms"] = _opportunities(folder / settings.opportunities_file, key)
    if settings.jitter_ms is None and settings.delay_ms is not None and settings.delay_ms < profile.jitter_ms:
        given["jitter_ms"] = settings.delay_ms * (profile.jitter_ms / profile.delay_ms)
    back = dict(given)
    if settings.down_rate_kbps is not None:
        back["rate_kbps"] = settings.down_rate_kbps
    try:
        return (
            msgspec.structs.replace(profile.forward, **given),
            msgspec.structs.replace(profile.backward, **back),
        )
    except ValueError as error:
        raise InputError(
            f"{error} (profile {settings.profile})" if settings.profile else str(error), key=key
        ) from error


# ------------------------------------------------------------------------------------------------------ links


class _ConfiguredEdge(msgspec.Struct, frozen=True):
    """An edge with the settings that apply to it."""

    edge: Edge
    settings: LinkSettings
    key: str


def _edges(spec: Spec, layout: Layout, names: Roles, covered: set[frozenset[str]]) -> list[_ConfiguredEdge]:
    """The shape's edges with the settings of their class, after applying each `[[link]]`."""
    found: dict[frozenset[str], _ConfiguredEdge] = {}
    for edge in layout.edges:
        for end in (edge.a, edge.b):
            names.device(end, "network.sink_at")
        pair = frozenset((edge.a, edge.b))
        if pair in covered or pair in found or len(pair) == 1:
            continue
        kind = _class_of(edge, names)
        settings = edge_settings(edge, getattr(spec.links, kind))
        key = f"links.{kind}"
        name = f"{edge.a}-{edge.b}"
        own = _from_file(f"link {name}", edge.attributes, LinkSettings, opportunities_file=None)
        if own is not None:
            settings, key = _overridden(settings, own), name
        found[pair] = _ConfiguredEdge(edge, settings, key)
    for n, link in enumerate(spec.link):
        key = f"link[{n}]"
        a, b = (names.device(name, f"{key}.between") for name in link.between)
        if a == b:
            raise InputError(f"{a} cannot be linked to itself", key=f"{key}.between")
        pair = frozenset((a, b))
        before = found.get(pair)
        if link.remove:
            if before is None:
                raise InputError(f"there is no link between {a} and {b} to remove", key=key)
            del found[pair]
            continue
        edge = before.edge if before else Edge(a, b)
        base = before.settings if before else edge_settings(edge, getattr(spec.links, _class_of(edge, names)))
        found[pair] = _ConfiguredEdge(
            edge, _overridden(base, link, symmetric="down_rate_kbps" in edge.converted), key
        )
    return list(found.values())


def _class_of(edge: Edge, names: Roles) -> str:
    roles = (names.roles[edge.a], names.roles[edge.b])
    if "storage" in roles or roles == ("sink", "sink"):
        return "storage"
    return "radio" if "birdhouse" in roles and "sink" not in roles else "backhaul"


def _overridden(base: LinkSettings, over: LinkSettings, *, symmetric: bool = False) -> LinkSettings:
    """Merge settings. A new profile discards all of `base`. With `symmetric`, a new rate replaces both rates.

    The result is never `shared`: a link with its own settings leaves the channel of its class.
    """
    start = LinkSettings() if over.profile else base
    fields = LinkSettings.__struct_fields__
    given = {name: getattr(over, name) for name in fields if getattr(over, name) is not None}
    kept = {name: getattr(start, name) for name in fields}
    if over.delay_ms is not None and start.jitter_ms is not None:
        kept["jitter_ms"] = min(start.jitter_ms, over.delay_ms)
    if over.rate_kbps is not None and symmetric:
        kept["down_rate_kbps"] = None
    return LinkSettings(**{**kept, **given})


def _links(spec: Spec, edges: list[_ConfiguredEdge], folder: Path) -> tuple[list[Link], list[Channel]]:
    links: list[Link] = []
    shared: dict[str, list[tuple[str, str]]] = {}
    specs: dict[LinkSettings, tuple[LinkSpec, LinkSpec]] = {}
    for configured in edges:
        if isinstance(configured.settings, LinkClass) and configured.settings.shared:
            shared.setdefault(configured.key, []).append((configured.edge.a, configured.edge.b))
            continue
        if configured.settings not in specs:  # large networks have few kinds of links
            specs[configured.settings] = link_specs(configured.settings, configured.key, folder)
        forward, backward = specs[configured.settings]
        links.append(
            Link(
                configured.edge.a,
                configured.edge.b,
                forward,
                backward,
                configured.settings.profile or "custom",
            )
        )
    channels = []
    for key, pairs in shared.items():
        name = key.removeprefix("links.")
        settings = with_profile(getattr(spec.links, name))
        channels.append(_channel(name, settings, tuple(pairs), key, folder))
    return links, channels


def _explicit_channel(channel: ExplicitChannel, n: int, names: Roles, folder: Path) -> Channel:
    key = f"channel[{n}]"
    members = names.devices(channel.members, f"{key}.members")
    if channel.pairs:
        pairs = tuple(
            (names.device(a, f"{key}.pairs"), names.device(b, f"{key}.pairs")) for a, b in channel.pairs
        )
        known = set(members)
        stray = next((d for pair in pairs for d in pair if d not in known), None)
        if stray is not None:
            raise InputError(f"{stray} is in a pair but not a member", key=f"{key}.pairs")
    else:
        check_pairs(comb(len(members), 2), f"{key}.members", "list `pairs`, or use several channels")
        pairs = tuple(combinations(members, 2))
    if not pairs:
        raise InputError("a channel needs two members", key=f"{key}.members")
    return _channel(channel.name, channel, pairs, key, folder)


def _channel(
    name: str,
    settings: LinkSettings,
    pairs: tuple[tuple[str, str], ...],
    key: str,
    folder: Path,
) -> Channel:
    forward, _ = link_specs(settings, key, folder)
    return Channel(
        name=name,
        spec=forward,
        pairs=pairs,
        duty_cycle_ratio=forward.duty_cycle_ratio,
        profile=settings.profile or "custom",
    )


def _opportunities(path: Path, key: str) -> tuple[float, ...]:
    key, hint = f"{key}.opportunities_file", "write one time in ms per line, ascending from 0"
    try:
        times_ms = tuple(float(line) for line in decode(path.read_bytes()).split())
    except (OSError, ValueError) as error:
        raise InputError(f"cannot read delivery opportunities: {error}", key=key) from error
    if not times_ms:
        raise InputError(f"{path} is empty", key=key, hint=hint)
    for n, (before, at_ms) in enumerate(pairwise((0.0, *times_ms)), 1):
        if not before <= at_ms < inf:
            raise InputError(f"entry {n} of {path} is {at_ms:g}: times must ascend", key=key, hint=hint)
    return times_ms


# ---------------------------------------------------------------------------------------------------- devices


def _radios(links: Iterable[Link], channels: Iterable[Channel]) -> dict[str, Radio]:
    """Each device's radio: that of the first link with one."""
    found: dict[str, Radio] = {}
    for members, profile in [
        *(((link.a, link.b), link.profile) for link in links),
        *((channel.members, channel.profile) for channel in channels),
    ]:
        radio = radio_of(link_profile(profile)) if profile != "custom" else None
        for device in members:
            if radio is not None:
                found.setdefault(device, radio)
    return found


def _devices(spec: Spec, layout: Layout, names: Roles, radios: Mapping[str, Radio]) -> Iterator[Device]:
    """Apply a network file's attributes and then each `[[device]]`. Later settings override earlier ones."""
    settings_of: dict[str, list[DeviceSettings]] = {}
    for place in layout.places:
        own = _from_file(f"node {place.name}", place.attributes, DeviceSettings, devices=place.name)
        settings_of[place.name] = [] if own is None else [own]
        if own is not None and own.profile is not None:
            device_profile(own.profile, "network.file")
    for n, settings in enumerate(spec.device):
        if settings.profile is not None:
            device_profile(settings.profile, f"device[{n}].profile")
        if settings.disk is not None:
            disk_profile(settings.disk, f"device[{n}].disk")
        for device in names.devices(settings.devices, f"device[{n}].devices"):
            settings_of[device].append(settings)
    described = any(edge.wired for edge in layout.edges)
    for place in layout.places:
        built = _device(place, settings_of[place.name], radios.get(place.name))
        # The links of an added sink must not bypass the delays and bottlenecks that a file describes.
        added = described and place.role == "sink" and not place.label
        yield msgspec.structs.replace(built, avoid_transit=True) if added else built


def _device(place: Place, settings: Sequence[DeviceSettings], radio: Radio | None) -> Device:
    given: dict[str, Any] = {}
    for one in settings:
        fields = ("profile", "battery_j", "cpu_share", "memory_mb", *_HARDWARE_KEYS)
        given |= {field: getattr(one, field) for field in fields if getattr(one, field) is not None}
        if one.clock_offset_s or one.drift_ppm:
            given["clock"] = DeviceClock(one.clock_offset_s, one.drift_ppm)
    profile_name = given.pop("profile", PROFILE_OF_ROLE[place.role])
    profile = device_profile(profile_name)
    enforced, disk, endurance_bytes = (given.pop(key, None) for key in _HARDWARE_KEYS)
    given["message_cpu_ms"] = profile.message_cpu_ms
    if enforced:
        given.setdefault("cpu_share", profile.cpu_share)
    if enforced or disk or endurance_bytes:
        medium = disk_profile(disk or profile.disk)
        given["drive"] = Drive(
            disk or profile.disk, medium.sync_ms, endurance_bytes or medium.endurance_bytes
        )
    if place.role not in ("hub", "sink", "storage"):  # these are mains-powered with any profile
        given.setdefault("battery_j", profile.battery_j)
    return Device(name=place.name, profile=profile_name, radio=radio, x=place.x, y=place.y, **given)


def _from_file(
    what: str, attributes: Mapping[str, Any], kind: type[_Settings], **fixed: Any
) -> _Settings | None:
    """The settings among a file's attributes, if any. The file cannot override the keys in `fixed`."""
    given = {key: attributes[key] for key in attributes if key in kind.__struct_fields__ and key not in fixed}
    try:
        return msgspec.convert(fixed | given, kind, strict=False) if given else None
    except msgspec.ValidationError as error:
        raise InputError(f"invalid attribute of {what}: {error}", key="network.file") from error


# ----------------------------------------------------------------------------------------------------- checks


def _check_names(spec: Spec, class_channels: Sequence[Channel]) -> None:
    taken = {channel.name for channel in class_channels}
    for n, channel in enumerate(spec.channel):
        if channel.name in taken:
            raise InputError(f"duplicate channel name {channel.name!r}", key=f"channel[{n}].name")
        taken.add(channel.name)


def _check_connected(topology: Topology) -> None:
    reached = hops_from(topology.network.edges(), topology.hub)
    lost = [name for name in topology.roles if name not in reached]
    if lost:
        shown = ", ".join(lost[:5]) + (f" and {len(lost) - 5} more" if len(lost) > 5 else "")
        sizes = part_sizes(topology.network.edges(), topology.roles)
        listed = ", ".join(map(str, sizes[:8])) + (", ..." if len(sizes) > 8 else "")
        raise InputError(
            f"the network is not connected: no path from {topology.hub} to {shown}; "
            f"it has {len(sizes)} parts, of {listed} devices",
            key="network",
            hint="add [[link]]s, or choose another shape or range",
        )


def _check_two_paths(topology: Topology) -> None:
    edges = list(topology.network.edges())
    narrow = (sink for sink in topology.sinks if not two_disjoint_paths(edges, topology.birdhouses, sink))
    sink = next(narrow, None)
    if sink is None:
        return
    raise InputError(
        f"{sink} has only one path to the birdhouses, so one failure would stop every architecture",
        key="network.sink_at",
        hint="attach it in two places, such as sink_at = ["
        + ", ".join(f'"{name}"' for name in [topology.hub, topology.birdhouses[-1]])
        + "]",
    )
