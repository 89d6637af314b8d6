"""Finds the devices and the hub of a `custom` network in its links and channels.

The result becomes `network.names`, so a stored spec keeps its hub even if links are added.
"""

from __future__ import annotations

import fnmatch
import re
from typing import Any

import msgspec

from topologies.spec.files.names import device_names
from topologies.spec.layout import HUB, SINK
from topologies.spec.model import Spec
from topologies.spec.named_shapes import Custom, matching
from topologies.spec.shape_base import role_of
from topologies.spec.values import Globs

_GENERATED_BIRDHOUSE = re.compile(r"cam[\d*?]+")
_PATTERN = re.compile(r"birdhouses|.*[*?\[].*")
_SERVER = re.compile(r"sink\d*|store\d+")
"""Devices that every shape adds."""
_NUMBERED = re.compile(r"(cam|relay)\d+")
_ROLE_NAMES = (HUB, "broker", "cache", "storage")


def with_names(spec: Spec, network: Custom) -> Custom:
    """Fill in `names`, with the hub first, unless the network has exactly the generated devices."""
    if network.names is not None:
        return _with_hub_and_relays(spec, network, network.names)
    names = _devices(spec, network)
    states_roles = network.hub not in (None, "", HUB) or network.relay_patterns
    if not names or (set(names) == set(network.generated_names()) and not states_roles):
        return network
    first = network.hub or next((name for name in names if name.lower() == HUB), None)
    if first is None:
        first = _guess_hub(spec, network, names)
        network = msgspec.structs.replace(network, hub="")
    names.sort(key=lambda name: name != first)
    return msgspec.structs.replace(network, names=tuple(names))


def links_the_sink(spec: Spec, network: Custom) -> bool:
    """Whether a link or channel attaches the sink, so that it needs no cable to the hub."""
    mentioned = _mentioned(spec)
    if network.names:
        return SINK in mentioned
    # Among generated names, a pattern or a link to a storage host counts too.
    servers = (SINK, "sink2", "store1", "storage")
    return any(_SERVER.fullmatch(name) or fnmatch.filter(servers, name) for name in mentioned)


def with_sensors_on_all_birdhouses(spec: Spec, written_sensors: object) -> Spec:
    """In a network with the user's names, place each sensor that states no `devices` on all birdhouses.

    The default `cam*` stands for the generated names. Here it would select a `camera` and omit the others.
    """
    has_own_names = isinstance(spec.network, Custom) and spec.network.names
    if not has_own_names or not isinstance(written_sensors, list):
        return spec
    sensors = list(spec.sensor)
    # The two lists differ only if a table is invalid, which the reader reports.
    for n, (sensor, table) in enumerate(zip(spec.sensor, written_sensors, strict=False)):
        if isinstance(table, dict) and "devices" not in table:
            sensors[n] = msgspec.structs.replace(sensor, devices="birdhouses")
    return msgspec.structs.replace(spec, sensor=tuple(sensors))


def _with_hub_and_relays(spec: Spec, network: Custom, names: tuple[str, ...]) -> Custom:
    """Add the hub and the relays that `names` omits. One that no link or channel names is a typing error."""
    listed = {*names, *device_names({name: name for name in names}).values()}
    roles = set(_ROLE_NAMES) - {network.hub}
    unlisted = sorted(_written(spec) - listed - roles)
    patterns = [*network.relay_patterns, network.hub or ""]
    omitted = matching(device_names({name: name for name in unlisted}), patterns)
    return msgspec.structs.replace(network, names=(*names, *omitted))


def _groups(spec: Spec) -> list[tuple[str, ...]]:
    """The ends of each link, and the members of each channel."""
    return [*(link.between for link in spec.link), *(_as_tuple(channel.members) for channel in spec.channel)]


def _as_tuple(patterns: Globs) -> tuple[str, ...]:
    return (patterns,) if isinstance(patterns, str) else patterns


def _mentioned(spec: Spec) -> set[str]:
    return {name for group in _groups(spec) for name in group}


def _written(spec: Spec) -> set[str]:
    """The names in links and channels, without patterns and the devices that every shape adds."""
    return {name for name in _mentioned(spec) if not _PATTERN.fullmatch(name) and not _SERVER.fullmatch(name)}


def _devices(spec: Spec, network: Custom) -> list[str]:
    """The devices that links and channels name, sorted. Empty if they name none."""
    mentioned = _mentioned(spec)
    written = _written(spec)
    numbered = {name for name in written if _NUMBERED.fullmatch(name)}
    own = written.difference(numbered, _ROLE_NAMES)
    is_counted = network.birdhouses != Custom().birdhouses
    if own and not (is_counted and any(_GENERATED_BIRDHOUSE.fullmatch(name) for name in mentioned)):
        return sorted(written)

    generated = _selected(network.generated_names(), mentioned.union(network.sink_at))
    if own and (network.hub or network.relay_patterns):
        return sorted(written | generated)
    if own or not (generated or numbered):
        return []  # Beside counted birdhouses, another name is a typing error, which its link reports.
    if not network.hub:
        generated.add(HUB)
    return sorted(generated | numbered)


def _selected(generated: list[str], patterns: set[str]) -> set[str]:
    """The generated devices that these names, roles and patterns stand for."""
    meanings = {"birdhouses": "cam*", "broker": HUB, "cache": "relay1" if "relay1" in generated else "cam1"}
    patterns = {meanings.get(pattern, pattern) for pattern in patterns}
    selected = patterns.intersection(generated)
    for pattern in filter(_PATTERN.fullmatch, sorted(patterns)):
        selected.update(fnmatch.filter(generated, pattern))
    return selected


def _guess_hub(spec: Spec, network: Custom, names: list[str]) -> str:
    """The device at the sink, or else the most central one."""
    candidates = names
    if network.relay_patterns:
        # A user who lists the relays and the devices with sensors has left only the hub.
        spellings = device_names({name: name for name in names})
        with_sensors = [pattern for sensor in spec.sensor for pattern in _as_tuple(sensor.devices)]
        for patterns in (network.relay_patterns, with_sensors):
            excluded = set(matching(spellings, patterns))
            candidates = [name for name in candidates if name not in excluded] or candidates
    at_sink = [name for link in spec.link if SINK in link.between for name in link.between]
    for name in (*network.sink_at, *at_sink):
        if name in candidates:
            return name

    import networkx as nx

    graph: Any = nx.Graph()
    graph.add_nodes_from(names)
    # A channel counts as a star around its first member.
    graph.add_edges_from(sorted((group[0], other) for group in _groups(spec) for other in group[1:]))
    centrality = nx.betweenness_centrality(graph)
    # A link is written from the birdhouse towards the hub, which decides between equally central devices.
    upstream = {link.between[1] for link in spec.link}
    return max(candidates, key=lambda name: (centrality[name], role_of(name) == "relay", name in upstream))
