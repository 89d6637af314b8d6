"""The steps of `birdhouse kv replace`, as changes of a `Service`. `changes` saves them and waits in between.

`begin` adds the new host, `has_taken_over` tells when its replicas vote, and `finish` retires the old host.
A name is never given out twice. Replicas know each other by name, so a request to replace the earlier host
of that name would hit the later one.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from kv.messages import group_of
from kv.service.service import HOSTS_MAX, Service, host_named, number_of
from kv.service.status import VOTER_ROLES, StoreStatus
from kv.sharding.config import Configuration
from kv.tiers import Tier
from underlay.errors import InputError, RunFailed
from underlay.node import Address, device_of


def begin(service: Service, old: str, new: str | None, taken: Collection[str]) -> tuple[Service, str]:
    """Add a successor of `old`, unless it has one. Return the service and the successor. Raises InputError.

    The names in `taken` count as used too. Those in the store's folder do, because they may hold data.
    """
    tier = service.tier
    if old not in tier.hosts and (successor := retired(service).get(old)):
        if new not in (None, successor) or successor not in tier.hosts:
            hint = f"the hosts are {', '.join(tier.hosts)}"
            raise InputError(f"{old} is retired: {successor} has replaced it", hint=hint)
        return service, successor
    succession = tier.succession(old)
    if old in succession[:-1] and new in (None, succession[-1]):
        return service, succession[-1]

    used = {*retired(service), *taken}
    if new is None:
        new = _first_name_not_in({*tier.hosts, *used})
    number_of(new)  # only to validate the name
    if new in used and new not in tier.hosts:
        raise InputError(f"the host name {new} was used before", hint="choose another name, or omit it")
    service = msgspec.structs.replace(service, tier=tier.replacing(old, new))
    has_replicas = bool(service.tier.nodes()[new])
    if not has_replicas:  # there is nothing to wait for
        service = _retire(service, old, new)
    return service, new


def has_taken_over(status: StoreStatus, tier: Tier, new: str) -> bool:
    """Whether the new host's replicas themselves report that they vote, and their groups have leaders.

    The leader's word is not enough. A newcomer that has not heard of its admission never campaigns, so the
    group may still need the old host.
    """
    groups = {group_of(replica) for replica in tier.pending if device_of(replica) == new}
    voting = {each.group for each in status.replicas if each.host == new and each.role in VOTER_ROLES}
    led = {group.group for group in status.groups if group.leader}
    return groups <= voting and groups <= led


def finish(service: Service, old: str, new: str) -> Service:
    """Retire `old` after `new` has taken over, if that is not done yet. Raises RunFailed."""
    if old not in service.tier.hosts:
        successor = retired(service).get(old, new)
    else:
        successor = service.tier.succession(old)[-1]
    if successor != new:
        raise RunFailed(f"another `birdhouse kv replace` has made {successor} the successor of {old}")
    return _retire(service, old, new) if old in service.tier.hosts else service


def outdated_groups(configuration: Configuration, tier: Tier) -> dict[str, tuple[Address, ...]]:
    """The replicas of each group for which the controller still lists a retired host."""
    return {
        group: replicas
        for group, replicas in tier.groups.items()
        if group in configuration.groups and set(configuration.groups[group]) != set(replicas)
    }


def retired(service: Service) -> dict[str, str]:
    """The successor of each name that the store has used and no longer has."""
    tier = service.tier
    successors = {device_of(old): device_of(new) for new, old in tier.replaces.items()} | service.retired
    # An abandoned newcomer has the successor of the host that it was to replace.
    abandoned = {device_of(new): successors[device_of(old)] for new, old in tier.replaces.items()}
    return {host: successor for host, successor in (abandoned | successors).items() if host not in tier.hosts}


def check_may_get_replicas(service: Service, host: str) -> None:
    """Raise InputError if a host is retired, or is about to be."""
    if host in retired(service):
        raise InputError(f"the host name {host} was used before", hint="choose another name")
    succession = service.tier.succession(host)
    if host in succession[:-1]:
        hint = f"use {succession[-1]}, or finish with `birdhouse kv replace {host}` first"
        raise InputError(f"{host} is being replaced", hint=hint)


def _retire(service: Service, old: str, new: str) -> Service:
    tier = service.tier.replaced(old, new)
    successors = {host: new for host in service.tier.hosts if host not in tier.hosts}
    return msgspec.structs.replace(service, tier=tier, retired=service.retired | successors)


def _first_name_not_in(used: Collection[str]) -> str:
    for number in range(1, HOSTS_MAX + 1):
        if host_named(number) not in used:
            return host_named(number)
    raise InputError(f"all {HOSTS_MAX} host names were used", hint="restore a backup into a new store")
