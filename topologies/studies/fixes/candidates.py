"""The changes that the search tries: protocol options, capacity and structure.

None touches a fault, a loss ratio, the workload or the deadline. Some may not fit the spec; trials skip them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from math import inf
from typing import Any, NamedTuple

import msgspec
from msgspec import inspect

from topologies.manifest import LinkInfo, link_infos
from topologies.metrics.ledger.totals import LIMIT_RATIO, Ledger
from topologies.planning.experiment import Experiment
from topologies.planning.run_schedule import schedule_of
from topologies.protocols.loading import load
from topologies.spec.model import Spec
from topologies.spec.options import QUEUE_OPTIONS
from topologies.spec.profiles import link_profiles
from topologies.spec.reader import dotted, parse_toml, to_toml
from topologies.spec.shapes import Tree

Change = dict[str, Any]
"""Values by dotted key. Changes with the same first key are alternatives."""

FACTOR = 4
SINK_PLACES_MAX = 3
POWER_STEP_DB = 6
POWER_MAX_DBM = 20
_MODEL_OPTIONS = ("fixed_header",)
"""These restore an earlier model. They change nothing in a real deployment, so they are no fixes."""
_FASTER = {
    "lora-*": ("lora-sf7",),
    "lorawan-*": ("lorawan-sf7",),
    "802.15.4*": ("802.15.4", "802.11ah", "wifi-good"),
    "ble": ("802.11ah", "wifi-good"),
    "802.11ah": ("wifi-good",),
    "wifi-edge": ("wifi-good",),
    "gprs": ("lte-m", "lte"),
    "nb-iot": ("lte-m", "lte"),
    "lte-m": ("lte",),
    "3g": ("lte",),
    "geo": ("leo", "lte"),
}
"""The link profiles that can replace a slower one."""


class Candidate(NamedTuple):
    kind: str
    """In words, such as "routing"."""
    change: Change


def candidates(experiment: Experiment, ledger: Ledger) -> list[Candidate]:
    """The kinds take turns. In each, the keys that the ledger relates to the failures come first."""
    limits = [each for each in ledger.limits if each.utilisation >= LIMIT_RATIO]
    hints = [dotted(key) for each in (*ledger.reasons, *ledger.storage_reasons) for key in each.keys]
    hints += [dotted(key) for each in limits for key in each.keys]
    hints += [key.removesuffix("rate_kbps") + "profile" for key in hints if key.endswith(".rate_kbps")]
    kinds = {
        "storage": _storage(experiment),
        "extra links to the sink": _structure(experiment, ledger),
        "routing": _routing(experiment),
        "transmit power": _power(experiment),
        "link settings": _links(experiment),
        "hardware": _devices(experiment, hints),
        "queue size": _queues(experiment, hints),
        "sleep": _sleep(experiment),
    }
    if experiment.sources:
        kinds["protocol options"] = _options(experiment)
    found = []
    for kind, changes in kinds.items():
        ordered = sorted(changes, key=lambda each: each.keys().isdisjoint(hints))
        found += [(n, Candidate(kind, each)) for n, each in enumerate(ordered)]
    return [candidate for _, candidate in sorted(found, key=lambda each: each[0])]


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
        if name in _MODEL_OPTIONS and not experiment.protocol:
            continue
        # `_queues` tries the device's key instead. Gossip's option also sizes the memory for copies.
        is_override = name == QUEUE_OPTIONS.get(experiment.architecture) and name != "memory_bytes"
        if is_override and values[name] is None:
            continue
        for value in other_values(field.type, name, values.get(name), spec.deadline_s):
            yield {f"{table}.{name}": value}


def _routing(experiment: Experiment) -> Iterator[Change]:
    spec, network = experiment.spec, experiment.topology.network
    if isinstance(spec.route_convergence_s, str) or spec.route_convergence_s > 1:
        yield {"route_convergence_s": 1}
    if network.measured or any(channel.signal for channel in network.channels):
        yield {"route_metric": "nominal" if spec.route_metric == "signal" else "signal"}


def _power(experiment: Experiment) -> Iterator[Change]:
    """Sets the power of the devices, because a channel's `range_m` would cancel a change of its own."""
    powers = [each.signal.tx_power_dbm for each in experiment.topology.network.channels if each.signal]
    for power_dbm in dict.fromkeys(each for each in powers if each < POWER_MAX_DBM):
        table = {"devices": "*", "tx_power_dbm": min(power_dbm + POWER_STEP_DB, POWER_MAX_DBM)}
        yield {"device": [*_device_tables(experiment), table]}


def _structure(experiment: Experiment, ledger: Ledger) -> Iterator[Change]:
    spec, topology = experiment.spec, experiment.topology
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
    missed = {name: each.scheduled - each.on_time for name, each in ledger.by_source.items()}
    # A leaf, such as a LoRaWAN end device, cannot be a gateway. A backhaul there only replaces its radio.
    places = [name for name in missed if missed[name] and name not in topology.network.leaves]
    worst = sorted(places, key=lambda name: -missed[name])[:SINK_PLACES_MAX]
    for device in dict.fromkeys((*relays[:1], *relays[-1:], *worst)):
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
        yield from ({f"{table}.{key}": value} for key, value in _faster(link))
        if link.channel:
            yield {f"{table}.retries": 7}
        yield {f"{table}.queue_bytes": 4_000_000}


def _faster(link: LinkInfo) -> Iterator[tuple[str, str | float]]:
    """A profile's rate is a fact of its technology, so only a rate that the user chose is scaled."""
    if not (rate_kbps := link.rate_kbps):
        return
    profiles = link_profiles()
    own = profiles.get(link.profile)
    if not own or rate_kbps not in (own.rate_kbps, own.down_rate_kbps):
        limit_kbps = own.rate_kbps if own and own.rate_kbps and own.rate_kbps > rate_kbps else inf
        rates = dict.fromkeys(min(rate_kbps * each, limit_kbps) for each in (FACTOR, FACTOR**2))
        yield from (("rate_kbps", each) for each in rates)
    elif link.measured_loss is None:  # A survey says nothing about another radio.
        names = next((names for each, names in _FASTER.items() if fnmatchcase(link.profile, each)), ())
        yield from (("profile", each) for each in names if (profiles[each].rate_kbps or inf) > rate_kbps)


def _device_tables(experiment: Experiment) -> list[dict[str, Any]]:
    return list(parse_toml(to_toml(experiment.spec))["device"])


def _sleep(experiment: Experiment) -> Iterator[Change]:
    timeout_s = max((each.timeout_s for each in experiment.sleep.values()), default=0)
    for n, table in enumerate(_device_tables(experiment)):
        if table.get("sleep", False) is False:
            continue
        sleep = {} if table["sleep"] is True else {key: each for key, each in table["sleep"].items() if each}
        if sleep.get("timeout_s"):  # The default adapts to the route.
            yield {f"device.{n}.sleep": {key: sleep[key] for key in sleep if key != "timeout_s"} or True}
        else:
            yield {f"device.{n}.sleep": sleep | {"timeout_s": round(timeout_s * FACTOR)}}
        for key, value in sleep.items():
            if isinstance(value, int | float):
                kind = inspect.IntType() if key == "batch" else inspect.FloatType()
                values = other_values(kind, key, value, experiment.spec.deadline_s)
                yield from ({f"device.{n}.sleep.{key}": each} for each in values)


def _queues(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    if "device.queue_bytes" not in hints:
        return
    tables = _device_tables(experiment)
    sized = {n: table["queue_bytes"] for n, table in enumerate(tables) if table.get("queue_bytes")}
    unsized = {device.name for device in experiment.topology.network.devices if not device.queue_bytes}
    largest_bytes = max(map(experiment.queue_bytes, experiment.sources))
    for factor in (FACTOR, FACTOR**2):
        if unsized.isdisjoint(experiment.sources):
            yield {f"device.{n}.queue_bytes": size_bytes * factor for n, size_bytes in sized.items()}
        else:
            yield {"device": [*tables, {"devices": "*", "queue_bytes": largest_bytes * factor}]}


def _devices(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    tables = _device_tables(experiment)
    for n, table in enumerate(tables):
        for key in ("cpu_share", "battery_j", "battery_mah", "panel_w"):
            if table.get(key):
                yield from ({f"device.{n}.{key}": table[key] * each} for each in (FACTOR, FACTOR**2))
        if table.get("disk", "ssd") != "ssd":
            yield {f"device.{n}.disk": "ssd"}
    for key, value in (("cpu_share", 1), ("disk", "ssd")):  # where a device's profile sets the limit
        if f"device.{key}" in hints and not any(key in table for table in tables):
            yield {"device": [*tables, {"devices": "*", key: value}]}
