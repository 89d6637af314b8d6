"""Chooses the devices that do the work of `offload`, and those that get its results.

A role means the nearest device of that role, by the costs of the routes at the start of the run.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Mapping

from edge.offload.protocol import WorkRoute
from topologies.network.topology import Topology
from topologies.planning.roaming import cells_of, first_access_points
from topologies.spec.model import Spec
from topologies.spec.options import SENSOR, OffloadOptions
from underlay.errors import InputError
from underlay.faults.state import NetworkState
from underlay.paths.routes import Router
from underlay.paths.routing import Routing
from underlay.plan import Plan

Candidates = frozenset[str]


def work_routes_of(
    options: OffloadOptions, spec: Spec, topology: Topology, sensors: Collection[str], table: str
) -> dict[str, WorkRoute]:
    """The route of each sensor. Raises InputError, with the keys of `table`."""

    def choose(name: str, key: str) -> dict[str, str]:
        if name == SENSOR:
            return {sensor: sensor for sensor in sensors}
        candidates = _devices_named(name, topology, f"{table}.{key}")
        # A sensor that never has a route loads nobody, so it takes no part in the sharing.
        chosen = dict.fromkeys(sensors, min(candidates))
        if len(candidates) > 1:
            chosen |= share_evenly(_nearest(candidates, sensors, spec, topology))
        return chosen

    workers = choose(options.at, "at")
    receivers = choose(options.result_to, "result_to")
    return {sensor: WorkRoute(workers[sensor], receivers[sensor]) for sensor in sensors}


def share_evenly(candidates_of: Mapping[str, Candidates]) -> dict[str, str]:
    """Give each sensor one of its candidates, so that their numbers of sensors are as even as possible.

    Taking the least busy candidate is not enough, because a later sensor may have no other. So a new sensor
    may displace an earlier one to another of its candidates, and so on along a chain. This is the optimal
    semi-matching of Harvey, Ladner, Lovász and Tamir (2003).

    >>> share_evenly({"a": frozenset({"x", "y"}), "b": frozenset({"x"})})
    {'b': 'x', 'a': 'y'}
    """
    # A device's sensors are grouped by their candidates, so that a search looks at each group only once.
    groups_at: dict[str, dict[Candidates, list[str]]] = {}
    for candidates in dict.fromkeys(candidates_of.values()):
        groups_at |= {device: {} for device in sorted(candidates)}
    loads = dict.fromkeys(groups_at, 0)
    for sensor, candidates in sorted(candidates_of.items()):
        moves = _possible_moves(candidates, groups_at)
        device = min(moves, key=loads.__getitem__)
        loads[device] += 1
        origin, group = moves[device]
        while origin is not None:
            groups_at[device].setdefault(group, []).append(groups_at[origin][group].pop())
            device = origin
            origin, group = moves[device]
        groups_at[device].setdefault(candidates, []).append(sensor)
    return {
        sensor: device
        for device, groups in groups_at.items()
        for sensors in groups.values()
        for sensor in sensors
    }


def _possible_moves(
    candidates: Candidates, groups_at: Mapping[str, Mapping[Candidates, list[str]]]
) -> dict[str, tuple[str | None, Candidates]]:
    """The devices to which a new sensor can pass its load, by breadth-first search.

    Each has the device and the group from which it would take a sensor. The device is None for the new one.
    """
    moves: dict[str, tuple[str | None, Candidates]] = {}
    searched = {candidates}
    queue = deque[tuple[str | None, Candidates]]([(None, candidates)])
    while queue:
        origin, group = queue.popleft()
        for device in sorted(group.difference(moves)):
            moves[device] = (origin, group)
            for other, sensors in groups_at[device].items():
                if sensors and other not in searched:
                    searched.add(other)
                    queue.append((device, other))
    return moves


def _nearest(
    candidates: Candidates, sensors: Collection[str], spec: Spec, topology: Topology
) -> dict[str, Candidates]:
    """The candidates with the cheapest route from each sensor, when it first has a route to any."""
    cells = cells_of(spec, topology)
    stations = first_access_points(cells) if cells else {}
    plan = Plan(spec.seed, spec.duration_s, topology.network, devices={}, stations=stations)
    routing = Routing(plan, NetworkState())
    router = Router(topology.network)
    ever_routed = router.nearest(candidates)
    waiting = [sensor for sensor in sensors if sensor in ever_routed]
    chosen: dict[str, Candidates] = {}
    while waiting:
        router.change(cut=routing.cut, moving=routing.moving)
        nearest = router.nearest(candidates)
        chosen |= {sensor: nearest[sensor] for sensor in waiting if sensor in nearest}
        waiting = [sensor for sensor in waiting if sensor not in nearest]
        if waiting and not routing.skip_to_next_contact(spec.duration_s):
            break
    return chosen


def _devices_named(name: str, topology: Topology, key: str) -> Candidates:
    """The device of that name, or else the devices of that role."""
    devices = [device for device, role in topology.roles.items() if role == name]
    if name in topology.roles or not devices:
        try:
            devices = [topology.device(name, key)]
        except InputError as error:
            raise InputError(
                error.problem, key=key, hint=f'{error.hint}, or "{SENSOR}" for each sensor'
            ) from None
    if topology.roles[devices[0]] == "storage":
        raise InputError("a storage host runs only the store", key=key, hint='use "sink" for the cloud')
    return frozenset(devices)
