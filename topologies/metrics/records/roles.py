"""The role of each host over time, for the report and the replay."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from math import inf

import msgspec

from kv.node_names import CONTROLLER, VIEWS
from topologies.metrics.records.storage import StorageRecords
from topologies.schedule import RunSchedule


class Role(msgspec.Struct, frozen=True):
    """A host's role, such as leader. It lasts until the host's next role in the same group."""

    name: str
    group: str = ""
    start_s: float = 0.0

    def __str__(self) -> str:
        group = "the shard controller" if self.group == CONTROLLER else self.group
        if group and self.name != "spare":
            return f"{self.name} of {group}"
        return self.name


def roles_of(records: StorageRecords) -> dict[str, list[Role]]:
    """Return each device's roles in order of time. Devices without a role are omitted."""
    manifest, schedule = records.manifest, records.schedule
    roles: defaultdict[str, list[Role]] = defaultdict(list)
    for host, role in _fixed(records, schedule):
        roles[host].append(role)
    if manifest.storage == "primary-backup":
        changes = _in_views(records)
    else:
        changes = _in_groups(records, schedule)
    current: dict[tuple[str, str], str] = {}
    for host, role in sorted(changes, key=lambda change: change[1].start_s):
        # Record only changes of role. A former replica gets no further role in its group.
        if current.get((host, role.group)) not in (role.name, "former replica"):
            current[host, role.group] = role.name
            roles[host].append(role)
    named = (device.name for device in manifest.devices if device.name in roles or device.role == "storage")
    return {host: roles[host] or [Role("spare")] for host in named}


def _fixed(records: StorageRecords, schedule: RunSchedule) -> Iterator[tuple[str, Role]]:
    manifest = records.manifest
    for host in sorted(records.hosts_of.get(VIEWS, ())):
        yield host, Role("view service")
    if manifest.storage != "sink":
        for sink in sorted(manifest.sinks):
            yield sink, Role("gateway")
    architecture = schedule.architecture or manifest.architecture
    if manifest.has_sensors and architecture == "star":
        roles = Role("broker"), Role("standby broker")
        yield from zip(schedule.star_brokers(manifest), roles, strict=False)


def _in_views(records: StorageRecords) -> Iterator[tuple[str, Role]]:
    for group, hosts in records.groups.items():
        for host in sorted(hosts):
            if not records.views:
                yield host, Role("server", group)
            for view in records.views:
                names = dict(zip(view.hosts, ("primary", "backup"), strict=False))
                yield host, Role(names.get(host, "spare"), group, view.began_s)


def _in_groups(records: StorageRecords, schedule: RunSchedule) -> Iterator[tuple[str, Role]]:
    # The changes are read in reverse, so that each host keeps the time of its first one.
    joined_s = {host: change.at_s for change in reversed(schedule.changes) for host in change.hosts}
    replacements = [change for change in schedule.changes if change.kind == "replace"]
    for group in (*sorted(records.groups), CONTROLLER):
        for host in sorted(records.hosts_of.get(group, ())):
            since_s = joined_s.get(host, 0.0)
            yield host, Role("replica", group, since_s)
            for t_s, leader in records.leaders.get(group, ()):
                if t_s >= since_s:
                    name = "leader" if host == leader else "replica"
                    yield host, Role(name, group, t_s)
        for change in replacements:
            t_s = min(records.admitted_s.get((change.hosts[0], group), ()), default=inf)
            if t_s < inf:
                yield change.subject, Role("former replica", group, t_s)
