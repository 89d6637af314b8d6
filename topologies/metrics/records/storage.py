"""The records of gateways and the storage tier: what was stored or rejected, and which hosts held it."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from gateway.delivery.routing.names import STORE
from topologies.metrics.records import Topic, reads
from underlay.node import device_of
from underlay.tracing.trace import Record


class StorageView(NamedTuple):
    """A view of a primary/backup store."""

    hosts: tuple[str, ...]
    began_s: float
    synced_s: float = inf
    """When the backup had the whole state."""


@dataclass(repr=False)
class StorageRecords(Topic):
    """Records what the gateways and the storage tier did. Observations are keyed by their ids."""

    stored: dict[str, float] = field(default_factory=dict)
    """When the tier first acknowledged an observation."""
    last_stored: dict[str, float] = field(default_factory=dict)
    missing: list[str] | None = None
    """Acknowledged observations that the final read-back did not find. None without a read-back."""
    evicted: dict[str, float] = field(default_factory=dict)
    """When a full spool dropped an observation on its way to the tier."""
    elsewhere: set[str] = field(default_factory=set)
    """Observations that were routed only to destinations other than the storage tier."""
    limited_routes: dict[tuple[str, int], dict[str, float]] = field(default_factory=dict)
    """By sink and position of a route with a rate limit: when each observation first matched it."""
    dead_letters: dict[str, str] = field(default_factory=dict)
    """Why the sink rejected an observation that no destination took."""
    rejected: set[str] = field(default_factory=set)
    """The dead letters of all gateways, even if another destination took them."""
    groups: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """The hosts of each replica group that holds data."""
    hosts_of: dict[str, set[str]] = field(default_factory=dict)
    """The storage hosts that run each node: a group's replica, the controller or the view service."""
    admitted_s: defaultdict[tuple[str, str], list[float]] = field(default_factory=lambda: defaultdict(list))
    """When a host joined a Paxos group with a new disk, by host and group."""
    views: list[StorageView] = field(default_factory=list)
    views_lost: tuple[str, float] | None = None
    """Where and when the view service halted for lack of its data."""
    leaders: defaultdict[str, list[tuple[float, str]]] = field(default_factory=lambda: defaultdict(list))
    """By group, the (time, host) of each new leader. The host is "" when the latest leader stepped down."""
    _at_destination: set[str] = field(default_factory=set)

    @reads("stored")
    def _on_stored(self, record: Record) -> None:
        self.stored.setdefault(record["id"], record["t"])
        self.last_stored[record["id"]] = record["t"]

    @reads("read-back")
    def _on_read_back(self, record: Record) -> None:
        self.missing = [*(self.missing or ()), *record["missing"]]

    @reads("gave-way")
    def _on_gave_way(self, record: Record) -> None:
        if record["destination"] == STORE:
            self.evicted[record["id"]] = record["t"]

    @reads("routed-elsewhere")
    def _on_routed_elsewhere(self, record: Record) -> None:
        self.elsewhere.add(record["id"])

    @reads("limited-route-matched")
    def _on_limited_route_matched(self, record: Record) -> None:
        if record["device"] in self._sinks:
            matched_s = self.limited_routes.setdefault((record["device"], record["route"]), {})
            matched_s.setdefault(record["id"], record["t"])

    @reads("dead-lettered")
    def _on_dead_lettered(self, record: Record) -> None:
        self.rejected.add(record["id"])
        if record["device"] in self._sinks:
            self.dead_letters.setdefault(record["id"], record["reason"])

    @reads("destination-has")
    def _on_destination_has(self, record: Record) -> None:
        if record["device"] in self._sinks:
            self._at_destination.add(record["id"])

    @reads("node-started")
    def _on_replica_started(self, record: Record) -> None:
        device = record["device"]
        node = record.get("node", "")
        if device in self._storage_hosts:
            self.hosts_of.setdefault(node, set()).add(device)
            # Only the groups that hold data are named g1, g2 and so on.
            if re.fullmatch(r"g\d+", node):
                self.groups[node].add(device)

    @reads("replica-admitted")
    def _on_replica_admitted(self, record: Record) -> None:
        self.admitted_s[record["device"], record["node"]].append(record["t"])

    @reads("took-office")
    def _on_took_office(self, record: Record) -> None:
        self.leaders[record["group"]].append((record["t"], record["device"]))

    @reads("left-office")
    def _on_left_office(self, record: Record) -> None:
        terms = self.leaders[record["group"]]
        if not terms:
            return
        _, latest_leader = terms[-1]
        if latest_leader == record["device"]:
            terms.append((record["t"], ""))

    @reads("view-began")
    def _on_view_began(self, record: Record) -> None:
        hosts = tuple(device_of(record[role]) for role in ("primary", "backup") if record[role])
        self.views.append(StorageView(hosts, record["t"]))

    @reads("view-synced")
    def _on_view_synced(self, record: Record) -> None:
        if self.views:
            self.views[-1] = self.views[-1]._replace(synced_s=record["t"])

    @reads("views-lost")
    def _on_views_lost(self, record: Record) -> None:
        if self.views_lost is None:
            self.views_lost = (record["device"], record["t"])
