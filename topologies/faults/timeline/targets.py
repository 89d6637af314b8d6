"""Resolves what a table can hit: devices, links or sites, each with the verbs that make it fail.

A *table* is one `[[fault]]`, `[[random_fault]]` or `[[cascade]]` of the spec. A *verb* is a fault, or an
action that ends one, such as `crash` and `restart` (`underlay.faults.kinds`).
"""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import cached_property
from typing import Any, NamedTuple

from topologies.network.topology import Topology
from topologies.spec.model import Spec
from topologies.spec.tables.faults import FaultKeys
from topologies.spec.values import Globs
from underlay.errors import InputError, unknown
from underlay.faults import KINDS, AnyFault, BadSensor, Degrade, Partition
from underlay.faults.parameters import PARAMETERS
from underlay.faults.requests import FaultRequest, parse_request, resolve
from underlay.network import Channel, Link, Network


class Target(NamedTuple):
    """A device, a link or a site."""

    name: str
    devices: tuple[str, ...]
    verbs: tuple[AnyFault, ...]


class Targets:
    """Finds targets in one network. Raises InputError with a key of the table."""

    def __init__(self, spec: Spec, topology: Topology) -> None:
        self.sites = {
            site.name: topology.devices(site.devices, f"site[{n}].devices")
            for n, site in enumerate(spec.site)
        }
        self.devices = {device.name: device for device in topology.network.devices}
        self._topology = topology
        self._sensors = spec.sensor

    def of(self, table: FaultKeys) -> list[Target]:
        """The targets that the table names."""
        topology = self._topology
        if table.site is not None:
            targets = [self._site(table, name) for name in self._site_names(table.site)]
        elif table.devices is not None:
            targets = self.at(table, topology.devices(table.devices, "devices"))
        elif table.device and "*" in table.device and table.device not in topology.spellings:
            hint = f'write devices = "{table.device}"'
            raise InputError(f"{table.device!r} is a pattern", key="device", hint=hint)
        elif table.count is not None:
            candidates = [name for name, role in topology.roles.items() if role not in ("sink", "storage")]
            targets = self.at(table, candidates)
        else:
            verb = self._verb(table)
            targets = [Target(" ".join(verb.devices), verb.devices, (verb,))]
        if table.count is not None and table.count > len(targets):
            raise InputError(f"cannot pick {table.count} of {len(targets)} targets", key="count")
        return targets

    def at(self, table: FaultKeys, devices: Sequence[str]) -> list[Target]:
        """A target for each of the devices, or for each of their links."""
        if table.kind == "bad-sensor":  # Patterns, sites and `count` pass over devices without the sensor.
            devices = self._with_sensor(table, devices) or devices
        match KINDS[table.kind].takes:
            case "device":
                return [Target(name, (name,), (self._verb(table, device=name),)) for name in devices]
            case "groups":
                _request(table, groups=())  # only to validate the table's other keys
                return [Target(name, (name,), (Partition(((name,),)),)) for name in devices]
            case "between":
                pairs = [(a, b) for a in devices for b in self._neighbours[a]]
                # Other faults affect both directions, so each link is listed only once.
                if table.kind != "one-way-cut":
                    pairs = list(dict.fromkeys((min(pair), max(pair)) for pair in pairs))
                return [Target(" ".join(pair), pair, (self._verb(table, between=pair),)) for pair in pairs]
        raise InputError(f"{table.kind} takes no target", hint="remove `devices`, `site` and `count`")

    def _with_sensor(self, table: FaultKeys, devices: Sequence[str]) -> list[str]:
        """The devices that send numbers of a kind that the table hits. A file may have any kind."""
        fault = self._verb(table, device=self._topology.hub)
        assert isinstance(fault, BadSensor)
        observers: set[str] = set()
        for n, sensor in enumerate(self._sensors):
            sends_numbers = sensor.invented or (sensor.value_unit and not sensor.payload_bytes)
            if sensor.file or (sends_numbers and fault.hits(sensor.kind)):
                observers.update(self._topology.observers(sensor.devices, f"sensor[{n}].devices"))
        return [name for name in devices if name in observers]

    def _site_names(self, patterns: Globs) -> list[str]:
        if not self.sites:
            raise InputError("the spec has no sites", key="site", hint="add a [[site]] with name and devices")
        site_names = []
        globs = (patterns,) if isinstance(patterns, str) else patterns
        for pattern in globs:
            if pattern in self.sites:
                names = [pattern]
            else:
                names = [n for n in self.sites if fnmatchcase(n, pattern)]
            if not names:
                raise unknown("site", pattern, self.sites, "site")
            site_names += names
        return list(dict.fromkeys(site_names))

    def _site(self, table: FaultKeys, name: str) -> Target:
        members = self.sites[name]
        parts = self.at(table, members)
        if table.kind == "partition":
            return Target(name, members, (Partition((members,)),))
        # A link fault at a site hits only the links that cross its boundary.
        if KINDS[table.kind].takes == "between":
            inside = set(members)
            parts = [part for part in parts if not inside.issuperset(part.devices)]
        return Target(name, members, tuple(verb for part in parts for verb in part.verbs))

    def _verb(self, table: FaultKeys, **target: Any) -> AnyFault:
        request = _request(table, **target)
        fault = resolve(request, self._network_around(request), self._other_names)
        if isinstance(fault, Degrade) and not fault.changes:
            hint = "such as { loss_ratio = 0.3 }"
            raise InputError("`changes` is required for degrade", key="changes", hint=hint)
        return fault

    def _network_around(self, request: FaultRequest) -> Network:
        """The part of the network that a request names. `resolve` is linear in the size of its network."""
        if any(parameter.key.names_device and getattr(request, key) for key, parameter in PARAMETERS.items()):
            return self._topology.network
        if request.device in self.devices:
            return Network((self.devices[request.device],))
        if request.between:
            medium = self._media.get(frozenset(request.between))
            if medium:
                ends = tuple(self.devices[name] for name in request.between)
                if isinstance(medium, Link):
                    return Network(ends, (medium,))
                return Network(ends, channels=(Channel(medium.name, medium.spec, (request.between,)),))
        return self._topology.network

    @cached_property
    def _other_names(self) -> dict[str, str]:
        """Maps role aliases and a network file's labels to device names."""
        spellings = {
            label: name for label, name in self._topology.spellings.items() if label not in self.devices
        }
        return spellings | self._topology.aliases

    @cached_property
    def _neighbours(self) -> dict[str, tuple[str, ...]]:
        return self._topology.network.neighbours()

    @cached_property
    def _media(self) -> dict[frozenset[str], Link | Channel]:
        network = self._topology.network
        media: dict[frozenset[str], Link | Channel] = {}
        for channel in network.channels:
            for pair in channel.pairs:
                media[frozenset(pair)] = channel
        for link in network.links:
            media[frozenset((link.a, link.b))] = link
        return media


def verbs_of(table: FaultKeys, targets: Sequence[Target]) -> list[AnyFault]:
    """The verbs that hit the targets at once. Devices that are cut off together still reach each other."""
    if table.kind == "partition" and table.site is None and len(targets) > 1:
        return [Partition((tuple(target.name for target in targets),))]
    return [verb for target in targets for verb in target.verbs]


def _request(table: FaultKeys, **target: Any) -> FaultRequest:
    return parse_request({key: getattr(table, key, None) for key in FaultRequest.__struct_fields__} | target)
