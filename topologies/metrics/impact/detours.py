"""Finds out how routes went around an outage, and whether a sensor had to forward for another.

`ledger.detours` finds each detour, by replaying the recorded faults on the fabrics' own router. Here it
counts only if the trace confirms it: its hops carried frames, and observations arrived during the outage.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import pairwise
from math import inf
from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Accounts
from topologies.metrics.ledger.detours import find_detour
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS
from topologies.metrics.ledger.reachability import DevicePath
from topologies.metrics.ledger.routes import Host, Leg
from underlay.faults.verb import Pair


class Detour(NamedTuple):
    """The path that replaced one which an outage broke."""

    source: str
    through: tuple[str, ...]
    """The devices that were not on the broken path."""
    forwarders: tuple[str, ...]
    """The sensors among them. Empty in a mesh, where sensors are meant to forward."""


class Detours:
    """The detours of the paths that observations take to the sink, or to a star's broker and from it."""

    def __init__(self, accounts: Accounts) -> None:
        self._trace = accounts.trace
        self._reachability = accounts.reachability
        self._routes = accounts.routes
        self._convergence_s = accounts.routes.convergence_s
        self._architecture = accounts.journeys.architecture

    def around(self, outages: Iterable[Outage]) -> dict[Outage, list[Detour]]:
        """The detours of each outage. Give them in order of time, because one may break another's detour."""
        return {outage: list(self._around(outage)) for outage in outages}

    def _around(self, outage: Outage) -> Iterator[Detour]:
        """Yield a detour for each path that the outage broke, and that routes then replaced."""
        if outage.kind not in ("crash", *CUTTING_FAULTS):
            return
        if self._architecture.finds_detours or self._architecture.hop_by_hop:
            return  # Such a protocol does not follow routes.
        if outage.until(self._trace.manifest.duration_s) - outage.start_s <= self._convergence_s:
            return  # Routes never noticed it.
        t_s = outage.start_s
        for source, target in self._ends_near(outage):
            legs = (Leg(Host(source), Host(target), answered=False),)
            broken = self._routes.before(legs, t_s)
            detour = find_detour(self._routes, legs, broken, outage)
            if detour is None or detour is broken or outage not in broken.outages(t_s, t_s):
                continue
            before, during = broken.paths[0], detour.paths[0]
            for device in during:
                self._ends_through[device][source, target] = None
            if not self._carried_frames(during) or not self._delivered_during(outage, source):
                continue
            through = tuple(device for device in during if device not in before)
            forwarders = () if self._is_mesh else tuple(name for name in through if name in self._sensors)
            yield Detour(source, through, forwarders)

    def _ends_near(self, outage: Outage) -> list[Pair]:
        """The ends of the paths that have passed an outage's devices so far."""
        if outage.kind == "partition":  # It also cuts hops between devices that it does not name.
            return list(self._healthy_paths)
        return list(dict.fromkeys(ends for device in outage.devices for ends in self._ends_through[device]))

    def _carried_frames(self, path: DevicePath) -> bool:
        """On a channel, the trace has only the sender of a frame."""
        used = self._used_hops
        return all(hop in used or (hop[0], "*") in used for hop in pairwise(path))

    def _delivered_during(self, outage: Outage, source: str) -> bool:
        """Whether an observation arrived after routes had adapted. A broker sends those of all sources."""
        sources = list(self._arrivals_s) if source in self._architecture.brokers else [source]
        for name in sources:
            arrivals_s = self._arrivals_s.get(name, [])
            index = bisect_left(arrivals_s, outage.start_s + self._convergence_s)
            if index < len(arrivals_s) and arrivals_s[index] < outage.until(inf):
                return True
        return False

    @cached_property
    def _arrivals_s(self) -> dict[str, list[float]]:
        """By source, when its observations reached the sink, in order."""
        sink = self._trace.manifest.sink
        arrivals_s: defaultdict[str, list[float]] = defaultdict(list)
        for id_, by_device in self._trace.arrived.items():
            if sink in by_device:
                source, _, _ = id_.rpartition(":")
                arrivals_s[source].append(by_device[sink])
        return {source: sorted(times_s) for source, times_s in arrivals_s.items()}

    @cached_property
    def _healthy_paths(self) -> dict[Pair, DevicePath]:
        manifest = self._trace.manifest
        brokers = self._architecture.brokers[:1]
        targets = brokers or sorted(manifest.sinks)
        ends = [(source, target) for source in self._trace.schedule.due for target in targets]
        ends += [(broker, sink) for broker in brokers for sink in sorted(manifest.sinks)]
        return {pair: self._reachability.route(*pair, -inf) for pair in ends}

    @cached_property
    def _ends_through(self) -> defaultdict[str, dict[Pair, None]]:
        ends_through: defaultdict[str, dict[Pair, None]] = defaultdict(dict)
        for ends, path in self._healthy_paths.items():
            for device in path:
                ends_through[device][ends] = None
        return ends_through

    @cached_property
    def _sensors(self) -> set[str]:
        """The birdhouses that have sensors. A hub forwards by design, even if it has some."""
        due = self._trace.schedule.due
        devices = self._trace.manifest.devices
        return {device.name for device in devices if device.role == "birdhouse" and device.name in due}

    @cached_property
    def _is_mesh(self) -> bool:
        """Whether the shape is a mesh, or a sensor forwards even in the healthy network."""
        if self._trace.schedule.is_mesh:
            return True
        return any(self._sensors.intersection(path[1:-1]) for path in self._healthy_paths.values())

    @cached_property
    def _used_hops(self) -> set[Pair]:
        trace = self._trace
        usages = [*trace.usage.items(), *trace.tier_usage.items()]
        return {(source, target) for (_, source, target), usage in usages if usage.frames}
