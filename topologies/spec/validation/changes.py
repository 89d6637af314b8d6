"""Checks a spec's clients and changes, and works out the groups and hosts that each change names."""

from __future__ import annotations

import re

from topologies.spec.model import Spec
from topologies.spec.tables.clients import Change, ChangeSettings, ClientSettings
from topologies.spec.validation.draft import Draft
from underlay.errors import InputError, unknown
from underlay.wording import abridged_list

TIER_HINT = 'set storage.kind to "primary-backup", "paxos" or "sharded"'
HOSTS_MAX = 100
GROUPS_MAX = 100
STORE_KEYS = ("storage.kind", "storage.hosts", "storage.groups", "storage.replicas", "change")
"""The keys that decide which groups and hosts there are."""
_KEYS = {"join": ("group", "hosts"), "leave": ("group",), "replace": ("host",), "switch-on": ("devices",)}
_STORES = {"join": ("sharded",), "leave": ("sharded",), "replace": ("paxos", "sharded")}


def check_clients(draft: Draft) -> None:
    """Add the errors of the clients and changes to those of the draft."""
    spec = draft.spec
    if draft.tables("client") and spec.storage.kind == "sink" and draft.knows("storage.kind"):
        draft.errors.append(InputError("a client requires a storage tier", key="client[0]", hint=TIER_HINT))
    for key, client in draft.tables("client").items():
        draft.errors.check(_check_loop, client, key)
        draft.errors.check(_check_distribution, client, key)
    if draft.knows(*STORE_KEYS):
        draft.errors.check(changes_of, spec)


def changes_of(spec: Spec) -> tuple[Change, ...]:
    """The changes in order of time. Raises InputError."""
    store = _Store(spec)
    tables = sorted(range(len(spec.change)), key=lambda n: spec.change[n].at_s)
    return tuple(store.apply(n, spec.change[n]) for n in tables)


def host_count(spec: Spec) -> int:
    """The storage hosts, with those that are idle until a change."""
    count = spec.storage.hosts
    for change in changes_of(spec):
        for host in change.hosts:
            count = max(count, _number(host))
    return count


def _check_loop(client: ClientSettings, key: str) -> None:
    if client.rate_per_s and client.think_s is not None:
        hint = "keep rate_per_s for an open loop, or think_s for a closed one"
        raise InputError("cannot be combined with rate_per_s", key=f"{key}.think_s", hint=hint)
    if client.outstanding_max and not client.rate_per_s:
        hint = "set rate_per_s, or use count for more clients"
        raise InputError("a closed loop has only one call in flight", key=f"{key}.outstanding_max", hint=hint)


def _check_distribution(client: ClientSettings, key: str) -> None:
    if client.zipf_exponent is not None and client.distribution != "zipf":
        hint = 'set distribution = "zipf"; its exponent 0 is uniform'
        raise InputError("has no effect on uniform keys", key=f"{key}.zipf_exponent", hint=hint)


def _number(host: str) -> int:
    """The N of `storeN`, or 0 for any other name."""
    match = re.fullmatch(r"store(?P<number>[1-9][0-9]{0,2})", host)
    return int(match["number"]) if match else 0


class _Store:
    """The groups and hosts, as the changes so far have left them."""

    def __init__(self, spec: Spec) -> None:
        storage = spec.storage
        self._storage = storage
        self._hosts = storage.hosts
        self._replaced: list[str] = []
        self._serving = {f"g{n}": True for n in range(1, storage.groups + 1)}

    def apply(self, table: int, change: ChangeSettings) -> Change:
        key = f"change[{table}]"
        kind = change.kind
        self._check_keys(change, key)
        hosts: tuple[str, ...] = ()
        if kind == "join":
            subject, hosts = self._join(change, key)
        elif kind == "leave":
            subject = self._leave(change.group or "", key)
        elif kind == "replace":
            subject = change.host or ""
            if subject not in self._present():
                raise unknown("host", subject, self._present(), f"{key}.host")
            self._replaced.append(subject)
            hosts = self._add((f"store{self._hosts + 1}",), f"{key}.host")
        else:
            devices = change.devices or ()
            subject = devices if isinstance(devices, str) else abridged_list(devices, 3)
        return Change(table, change.at_s, kind, subject, hosts)

    def _check_keys(self, change: ChangeSettings, key: str) -> None:
        kind = change.kind
        for name in ("group", "hosts", "host", "devices"):
            is_set = getattr(change, name) is not None
            if is_set and name not in _KEYS[kind]:
                hint = f"it takes {' and '.join(_KEYS[kind])}"
                raise InputError(f"does not apply to {kind}", key=f"{key}.{name}", hint=hint)
            if not is_set and kind != "join" and name in _KEYS[kind]:
                raise InputError(f"is required for {kind}", key=f"{key}.{name}")
        if kind in _STORES and self._storage.kind not in _STORES[kind]:
            hint = "set storage.kind to " + " or ".join(f'"{store}"' for store in _STORES[kind])
            raise InputError(f"this storage kind does not support {kind}", key=f"{key}.kind", hint=hint)

    def _join(self, change: ChangeSettings, key: str) -> tuple[str, tuple[str, ...]]:
        new_group = f"g{len(self._serving) + 1}"
        group = change.group or new_group
        has_left = group in self._serving and not self._serving[group]
        if group != new_group and not has_left:
            hint = f"leave the key out for the new group {new_group}, or name one that has left"
            raise InputError(f"{group!r} cannot join at {change.at_s:g} s", key=f"{key}.group", hint=hint)
        if has_left and change.hosts is not None:
            raise InputError(
                f"{group} rejoins on its original hosts", key=f"{key}.hosts", hint="remove the key"
            )
        self._serving[group] = True
        if len(self._serving) > GROUPS_MAX:
            raise InputError(f"the store would have more than {GROUPS_MAX} groups", key=key)
        if has_left:
            return group, ()
        count = self._storage.replicas
        new_hosts = tuple(f"store{self._hosts + n}" for n in range(1, count + 1))
        hosts = new_hosts if change.hosts is None else change.hosts
        if len(hosts) != count or len(set(hosts)) != count:
            problem = f"a group needs {count} different hosts (storage.replicas)"
            raise InputError(problem, key=f"{key}.hosts")
        return group, self._add(hosts, f"{key}.hosts")

    def _leave(self, group: str, key: str) -> str:
        serving = [name for name, serves in self._serving.items() if serves]
        if group not in serving:
            raise unknown("group", group, serving, f"{key}.group")
        if len(serving) == 1:
            raise InputError(f"{group} is the last group and cannot leave", key=f"{key}.group")
        self._serving[group] = False
        return group

    def _add(self, hosts: tuple[str, ...], key: str) -> tuple[str, ...]:
        for host in sorted(hosts, key=_number):
            exists_or_is_next = 0 < _number(host) <= self._hosts + 1
            if not exists_or_is_next or host in self._replaced:
                raise unknown("host", host, [*self._present(), f"store{self._hosts + 1}"], key)
            self._hosts = max(self._hosts, _number(host))
        if self._hosts > HOSTS_MAX:
            raise InputError(f"the store would have more than {HOSTS_MAX} hosts", key=key)
        return hosts

    def _present(self) -> list[str]:
        names = [f"store{n}" for n in range(1, self._hosts + 1)]
        return [name for name in names if name not in self._replaced]
