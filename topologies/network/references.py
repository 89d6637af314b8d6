"""Finds all unknown devices and profiles in a spec that is already known to be invalid.

Building a network stops at the first unknown name. This adds the others, so that the user can correct them
together. It reads plain tables, because a table with an invalid key can still name a wrong device.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from topologies.network.roles import Roles
from topologies.network.tier import check_retention
from topologies.network.topology import device_names
from topologies.spec.code import code_of
from topologies.spec.named_shapes import Custom, NetworkFile
from topologies.spec.profiles import AUTO, device_profile, disk_profile, link_profile
from topologies.spec.validation.changes import STORE_KEYS
from topologies.spec.validation.draft import Draft
from topologies.spec.validation.fault_rules import FAULT_LISTS, TARGET_KEYS, check_fault_keys
from topologies.spec.validation.plain import hosts_of
from topologies.spec.validation.sensor_rules import check_sensor_keys
from underlay.errors import InputError

_DEVICE_KEYS = {
    "link": ("between",),
    "channel": ("members",),
    "traffic": ("source", "target"),
    **dict.fromkeys(("device", "sensor", "site", "program", "client", "viewer", "change"), ("devices",)),
    **dict.fromkeys(FAULT_LISTS, ("device", "devices", "between")),
}
_PROFILE_KEYS = (
    ("link", "profile", link_profile),
    ("channel", "profile", link_profile),
    ("device", "profile", device_profile),
    ("device", "disk", disk_profile),
)


def check_references(draft: Draft, folder: Path) -> None:
    """Add unknown devices and profiles to the draft's errors. File names are relative to `folder`."""
    for list_name, field, look_up in _PROFILE_KEYS:
        for key, name in _texts(draft.raw, list_name, field):
            if name != AUTO:
                draft.errors.check(look_up, name, key)
    storage_profile = draft.written("links", "storage", "profile")
    if draft.spec.storage.kind != "sink" and isinstance(storage_profile, str) and storage_profile != AUTO:
        draft.errors.check(link_profile, storage_profile, "links.storage.profile")
    _check_combinations(draft)
    names = _device_names(draft, folder)
    if names is not None:
        _check_devices(draft, names)


def _check_combinations(draft: Draft) -> None:
    """Apply the rules about keys that otherwise run only while the network and the plan are built."""
    if draft.knows("storage.kind"):
        draft.errors.check(check_retention, draft.spec.storage)
    for key, sensor in draft.tables("sensor").items():
        draft.errors.check(check_sensor_keys, sensor, key)
    reported_keys = {error.key for error in draft.errors}
    for key, table in draft.tables(*FAULT_LISTS).items():
        # A missing or contradictory target is not reported a second time in other words.
        if reported_keys.isdisjoint(f"{key}.{name}" for name in TARGET_KEYS):
            draft.errors.check(check_fault_keys, table, key)


def _check_devices(draft: Draft, names: Roles) -> None:
    for list_name, fields in _DEVICE_KEYS.items():
        for field in fields:
            for key, pattern in _texts(draft.raw, list_name, field):
                if list_name == "sensor" and pattern == "cam*":
                    continue  # the default, which fits every network
                # The storage hosts and sinks are unknown while the keys that add them are invalid.
                if pattern.startswith(("store", "sink")) and not draft.knows(*STORE_KEYS, "storage.gateways"):
                    continue
                draft.errors.check(names.devices, pattern, key)


def _device_names(draft: Draft, folder: Path) -> Roles | None:
    """The network's devices, or None if they depend on an invalid key or on executing a script."""
    spec = draft.spec
    if not draft.knows("network") or any(code.kind == "mininet-script" for code in code_of(spec)):
        return None
    depends_on_links = spec.is_plain or isinstance(spec.network, Custom | NetworkFile)
    if depends_on_links and not draft.knows("links", "link", "channel"):
        return None
    if spec.is_plain:
        hosts = hosts_of(spec)
        return Roles(dict.fromkeys(hosts, "host")) if hosts else None
    storage = replace(spec.storage, keep_days=None, keep_bytes=None)  # checked separately
    try:
        return device_names(replace(spec, storage=storage), folder)
    except InputError as error:
        concerns_network = (error.key or "").startswith("network")
        if concerns_network and draft.knows("links", "seed"):
            draft.errors.append(error)
        return None


def _texts(raw: dict[str, Any], list_name: str, field: str) -> Iterator[tuple[str, str]]:
    """Each text that the tables of a list have in `field`, with its key."""
    tables = raw.get(list_name)
    if not isinstance(tables, list):
        return
    for n, table in enumerate(tables):
        if not isinstance(table, dict):
            continue
        values = table.get(field)
        if not isinstance(values, list):
            values = [values]
        for value in values:
            if value and isinstance(value, str):
                yield f"{list_name}[{n}].{field}", value
