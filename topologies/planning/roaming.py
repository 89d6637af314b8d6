"""Places the stations, access points and controller of `[roaming]`."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial

import msgspec

from edge.roaming.access_point import AccessPoint
from edge.roaming.controller import Controller, Policy
from edge.roaming.messages import ACCESS_POINT, CONTROLLER, PORTS, STATION
from edge.roaming.radio import Cells
from edge.roaming.station import Station
from topologies.network.topology import Topology
from topologies.spec.graph import hops_from
from topologies.spec.model import Spec
from underlay.errors import InputError
from underlay.network import Network
from underlay.node import Node
from underlay.plan import DevicePlan, NodePlan, Plan, merge_plans
from underlay.radio.coverage import Coverage


def with_roaming(plan: Plan, spec: Spec, topology: Topology) -> Plan:
    """Add the nodes of roaming. Each station starts at its strongest access point."""
    settings = spec.roaming
    cells = cells_of(spec, topology)
    if settings is None or cells is None:
        return plan
    devices = dict(plan.devices)

    def add(device: str, name: str, make: Callable[[], Node]) -> None:
        devices[device] = merge_plans(devices[device], DevicePlan(nodes=(NodePlan(name, make, PORTS[name]),)))

    stations = first_access_points(cells)
    switch_s = settings.switch_ms * 1e-3
    join_s = settings.join_ms * 1e-3
    for station, access_point in stations.items():
        add(station, STATION, partial(Station, cells, access_point, switch_s, join_s))
    for access_point in dict.fromkeys(name for _, name in cells.coverages):
        add(access_point, ACCESS_POINT, partial(AccessPoint, cells))
    if cells.controller is not None:
        policy = Policy(settings.margin_db, settings.hold_s, settings.load_db, settings.lookahead_s)
        add(cells.controller, CONTROLLER, partial(Controller, cells, policy))
    return msgspec.structs.replace(plan, devices=devices, stations=stations)


def first_access_points(cells: Cells) -> dict[str, str]:
    """Each station's strongest access point at the start."""
    # The pairs are sorted by rising margin, so the dict keeps the strongest.
    return dict(sorted(cells.coverages, key=lambda pair: cells.margin_db(pair[0], pair[1], 0.0)))


def cells_of(spec: Spec, topology: Topology) -> Cells | None:
    """Build the roaming cells.

    None without `[roaming]`. Raises InputError if that table does not fit the network.
    """
    settings = spec.roaming
    if settings is None:
        return None
    stations = dict.fromkeys(topology.devices(settings.devices, "roaming.devices"))
    patterns = topology.relays if settings.access_points is None else settings.access_points
    access_points = dict.fromkeys(topology.devices(patterns, "roaming.access_points"))
    if not access_points:
        raise InputError(
            "there is no access point",
            key="roaming.access_points",
            hint="name them, or add relays, which are the default",
        )
    controller = None
    if settings.controller is not False:
        name = "hub" if settings.controller is True else settings.controller
        controller = topology.device(name, "roaming.controller")
    for station in stations:
        if station in access_points or station == controller:
            key = "roaming.controller" if station == controller else "roaming.access_points"
            raise InputError(f"{station} roams itself", key=key, hint="name a device that is not a station")
    coverages = _coverages(topology.network, stations, access_points, spec.seed)
    _check_connected(topology, stations, coverages)
    return Cells(coverages, controller, settings.interval_s, settings.missed_beacons)


def baseline_of(spec: Spec) -> Spec | None:
    """The spec without its controller, if it asks for that run."""
    if spec.roaming is None or not spec.roaming.baseline or spec.roaming.controller is False:
        return None
    without_controller = msgspec.structs.replace(spec.roaming, controller=False)
    return msgspec.structs.replace(spec, roaming=without_controller, expect={})


def _coverages(
    network: Network, stations: Collection[str], access_points: Collection[str], seed: int
) -> dict[tuple[str, str], Coverage]:
    for link in network.links:
        if link.a in stations or link.b in stations:
            raise InputError(
                f"a station cannot have the fixed link {link.name}",
                key="roaming.devices",
                hint="put both ends on a [[channel]] with signal = {}, or remove the link",
            )
    coverages = {}
    for channel in network.channels:
        coverage = network.coverage(channel, seed)
        for a, b in channel.pairs:
            if a in stations:
                station, other = a, b
            elif b in stations:
                station, other = b, a
            else:
                continue
            if coverage is None:
                problem = f"{station} is on the channel {channel.name}, where distance does not matter"
                raise InputError(problem, key="roaming.devices", hint="add signal = {} to the channel")
            if (station, other) in coverages:
                problem = f"{station} and {other} share two channels"
                raise InputError(problem, key="roaming.access_points", hint="give each access point one")
            if other in access_points:
                coverages[station, other] = coverage
    return coverages


def _check_connected(
    topology: Topology, stations: Collection[str], pairs: Collection[tuple[str, str]]
) -> None:
    # Keep one access point for each station, so that no path can lead through a station.
    access_point_of = dict(iter(pairs))  # Without `iter`, a mapping keyed by pairs would just be copied.
    for station in stations:
        if station not in access_point_of:
            raise InputError(
                f"{station} is never in range of an access point",
                key="roaming.access_points",
                hint="name the devices that serve its channels",
            )
    fixed_edges = [(a, b) for a, b in topology.network.edges() if a not in stations and b not in stations]
    reached = hops_from([*fixed_edges, *access_point_of.items()], topology.sink, topology.network.leaves)
    for device in topology.roles:
        if device not in reached and device not in stations:
            raise InputError(
                f"{device} reaches {topology.sink} only through a station, and stations do not forward",
                key="roaming.devices",
                hint=f"add a [[link]] to {device}",
            )
