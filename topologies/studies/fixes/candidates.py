"""The changes that the search tries: protocol options, capacity and structure.

None touches a fault, a loss ratio, the workload or the deadline. Some may not fit the spec; trials skip them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
from msgspec import inspect

from topologies.manifest import link_infos
from topologies.planning.experiment import Experiment
from topologies.planning.run_schedule import schedule_of
from topologies.protocols.loading import load
from topologies.spec.model import Spec
from topologies.spec.reader import dotted, parse_toml, to_toml
from topologies.spec.shapes import Tree

Change = dict[str, Any]
"""Values by dotted key. Changes with the same first key are alternatives."""

FACTOR = 4


def candidates(experiment: Experiment, hints: Sequence[str]) -> list[Change]:
    """The most promising first. `hints` are the keys that the ledger relates to the run's failures."""
    hints = list(map(dotted, hints))
    first = [*_storage(experiment), *_structure(experiment)]
    rest = [*_links(experiment), *_devices(experiment, hints)]
    if experiment.sources:
        rest += _options(experiment)
    return sorted([*first, *rest], key=lambda each: each not in first and each.keys().isdisjoint(hints))


def other_values(kind: inspect.Type, name: str, value: Any, deadline_s: float) -> list[Any]:
    """Values to try for an option, from its declared type. Without a value, its unit gives the scale."""
    found: Sequence[Any] = ()
    match kind:
        case inspect.Metadata(type=inner):
            found = other_values(inner, name, value, deadline_s)
        case inspect.UnionType(types=types):
            found = [each for inner in types for each in other_values(inner, name, value, deadline_s)]
        case inspect.BoolType():
            found = True, False
        case inspect.LiteralType(values=values):
            found = values
        case inspect.EnumType(cls=members):
            found = [each.value for each in members]
        case inspect.IntType() | inspect.FloatType():
            low = float("-inf") if kind.ge is None else kind.ge
            high = float("inf") if kind.le is None else kind.le
            numbers = [min(max(each, low), high) for each in _numbers(name, value, deadline_s)]
            is_whole = isinstance(kind, inspect.IntType)
            found = [round(each) or 1 if is_whole else float(f"{each:.3g}") for each in numbers]
    return [each for each in dict.fromkeys(found) if each != value]


def _numbers(name: str, value: Any, deadline_s: float) -> list[float]:
    is_time = name.endswith("_s")
    if value and isinstance(value, int | float):
        smaller = min(value, 2 * deadline_s) if is_time else value
        return [smaller / FACTOR, value * FACTOR]
    if is_time:
        return [min(1, deadline_s / FACTOR), deadline_s]
    return [10_000_000] if name.endswith("_bytes") else [4, 1000]


def _options(experiment: Experiment) -> Iterator[Change]:
    spec, table = experiment.spec, experiment.architecture
    declared: type = type(experiment.options)
    values = msgspec.to_builtins(experiment.options)
    if source := experiment.protocol:
        declared, values, table = load(source).classes.options, values["values"], source.name
    if experiment.name in spec.variant:
        table = f"variant.{experiment.name}.options"
    kind = inspect.type_info(declared)
    assert isinstance(kind, inspect.StructType)
    for field in kind.fields:
        name = field.encode_name
        for value in other_values(field.type, name, values.get(name), spec.deadline_s):
            yield {f"{table}.{name}": value}


def _structure(experiment: Experiment) -> Iterator[Change]:
    spec, topology = experiment.spec, experiment.topology
    if isinstance(spec.route_convergence_s, str) or spec.route_convergence_s > 1:
        yield {"route_convergence_s": 1}
    if not experiment.sources:
        return
    # The user's spec may have no [network]. Setting a key creates that table, which then needs a shape.
    shape: Change = {"network.shape": "tree"} if spec.network == Spec().network else {}
    if isinstance(spec.network, Tree):
        yield {"network.uplinks": spec.network.uplinks + 1, **shape}
        if not spec.network.ring:
            yield {"network.ring": True, **shape}
    roles = topology.roles
    attached = list(spec.network.sink_at) or [name for name in roles if roles[name] == "hub"]
    relays = [name for name in roles if roles[name] == "relay"]
    for device in dict.fromkeys((*relays[:1], *relays[-1:], *topology.birdhouses[-1:])):
        if device not in attached:
            yield {"network.sink_at": [*attached, device], **shape}


def _storage(experiment: Experiment) -> Iterator[Change]:
    storage = experiment.spec.storage
    if storage.kind in ("sink", "none"):
        return
    if storage.kind == "primary-backup":
        # Every host gets a replica. Otherwise a fault could hit a host that no longer has a task.
        replicas = max(storage.hosts, 3) | 1
        change: Change = {"storage.kind": "paxos", "storage.replicas": replicas}
    else:
        replicas = (storage.replicas + 1) | 1
        change = {"storage.replicas": replicas}
    yield change | ({"storage.hosts": replicas} if replicas > storage.hosts else {})
    yield from ({"storage.election_timeout_s": each} for each in (1, 0.25, 4))
    if experiment.sources:
        yield {"storage.gateways": storage.gateways + 1}
        if storage.gateways > 1:
            yield {"storage.takeover_s": 1}
        yield {"gateway.writes_max": 32}
        yield {"gateway.batch_observations": 1000}
        yield {"gateway.spool_observations": 1_000_000}
        yield {"gateway.spool_bytes": 1_000_000_000}


def _links(experiment: Experiment) -> Iterator[Change]:
    roles, own = experiment.topology.roles, schedule_of(experiment).link_tables
    slowest = {}
    for link in sorted(link_infos(experiment.topology.network), key=lambda each: -(each.rate_kbps or 1e12)):
        ends = roles[link.a], roles[link.b]
        usual = "storage" if "storage" in ends else "radio" if "birdhouse" in ends else "backhaul"
        slowest[dotted(own.get(link.name, f"links.{usual}"))] = link
    for table, link in slowest.items():
        family, is_lora, _ = link.profile.partition("-sf")
        if is_lora:  # Its rate follows from the spreading factor.
            yield {f"{table}.profile": f"{family}-sf7"}
        elif link.rate_kbps:
            yield from ({f"{table}.rate_kbps": link.rate_kbps * each} for each in (FACTOR, FACTOR**2))
        if link.profile in ("gprs", "3g", "nb-iot", "geo"):
            yield {f"{table}.profile": "lte"}
        if link.channel:
            yield {f"{table}.retries": 7}
        yield {f"{table}.queue_bytes": 4_000_000}


def _devices(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    tables = parse_toml(to_toml(experiment.spec))["device"]
    for n, table in enumerate(tables):
        for key in ("cpu_share", "battery_j", "battery_mah", "panel_w"):
            if table.get(key):
                yield from ({f"device.{n}.{key}": table[key] * each} for each in (FACTOR, FACTOR**2))
        if table.get("disk", "ssd") != "ssd":
            yield {f"device.{n}.disk": "ssd"}
        if isinstance(sleep := table.get("sleep"), dict):
            for key in filter(sleep.get, sleep):
                kind = inspect.IntType() if key == "batch" else inspect.FloatType()
                if isinstance(sleep[key], int | float):
                    values = other_values(kind, key, sleep[key], experiment.spec.deadline_s)
                    yield from ({f"device.{n}.sleep.{key}": each} for each in values)
    for key, value in (("cpu_share", 1), ("disk", "ssd")):  # where a device's profile sets the limit
        if f"device.{key}" in hints and not any(key in table for table in tables):
            yield {"device": [*tables, {"devices": "*", key: value}]}
