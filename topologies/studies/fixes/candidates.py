"""The changes that the search tries: protocol options, capacity and structure.

None touches a fault, the site, the workload or the deadline. Some may not fit the spec; trials skip them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

import msgspec
from msgspec import inspect

from topologies.metrics.ledger.totals import LIMIT_RATIO, Ledger
from topologies.planning.experiment import Experiment
from topologies.planning.sleep_state import resumption_works
from topologies.protocols.loading import load
from topologies.spec.options import QUEUE_OPTIONS
from topologies.spec.reader import dotted
from topologies.spec.urgent import sent_kind
from topologies.studies.fixes import nat, radios, structure
from topologies.studies.fixes.changes import FACTOR, Change, keys_of, written
from underlay.durations import DURATION_TABLES

_MODEL_OPTIONS = ("fixed_header",)
"""Options that restore an earlier model. They change nothing in a real deployment, so they are not tried."""
_RANGE_CAUSES = ("out-of-range", "terrain", "no-gateway")
_RANGE_KEYS = (
    "*.spreading_factors",
    "channel.profile",
    "links.radio.profile",
    "network.relays",
    "*.tx_power_dbm",
)
_COLLISION_CAUSES = ("collisions", "busy-channel", "hidden-terminals", "channel")
_COLLISION_KEYS = ("*.frequencies", "*.spreading_factors", "*.retries", "*.spread_s")


class Candidate(NamedTuple):
    kind: str
    """The kind of change in words, such as "routing"."""
    change: Change


def candidates(experiment: Experiment, ledger: Ledger) -> list[Candidate]:
    """List the changes to try, the most promising first.

    Changes to the keys that the ledger names as causes come first, then changes to keys that the user set.
    Within one priority, the kinds of change alternate.
    """
    hints = _hints(ledger)
    kinds = {
        "storage": _storage(experiment),
        "rate limits": _rate_limits(experiment),
        "routing": _routing(experiment),
        "frequencies": radios.frequencies(experiment),
        "spreading factors": radios.spreading_factors(experiment),
        "link settings": radios.link_settings(experiment),
        "transmit power": radios.transmit_power(experiment),
        "TCP settings": _tcp(experiment, hints),
        "hardware": _devices(experiment, hints),
        "queue size": _queues(experiment, hints),
        "sleep": _sleep(experiment),
        "listening": _listening(experiment),
    }
    if experiment.sources:
        kinds["ways through the NAT"] = nat.ways_through(experiment, ledger, options_table(experiment))
        if experiment.brokers and experiment.spec.tls is True and resumption_works(experiment):
            kinds["resumed TLS sessions"] = iter([{"tls": "resumed"}])
        kinds["urgent readings"] = _urgent(experiment, ledger)
        kinds["protocol options"] = _options(experiment)
        kinds["extra links"] = structure.extra_links(experiment)
        kinds["a second gateway"] = structure.second_gateways(experiment, ledger)
    user_keys = set(_keys_in(written(experiment.spec)))

    def priority(change: Change) -> tuple[bool, bool]:
        key = keys_of(change)[0]
        # With the added dots, a hint matches the key itself or any table that contains it.
        is_named = any(fnmatchcase(f"{_without_index(key)}.", f"{hint}.*") for hint in hints)
        return not is_named, key not in user_keys

    by_rank: dict[tuple[tuple[bool, bool], int], list[Candidate]] = {}
    for kind, changes in kinds.items():
        for turn, change in enumerate(sorted(changes, key=priority)):
            rank = (priority(change), turn)
            by_rank.setdefault(rank, []).append(Candidate(kind, change))
    return [candidate for rank in sorted(by_rank) for candidate in by_rank[rank]]


def _hints(ledger: Ledger) -> list[str]:
    """Patterns for the keys and tables that are relevant to the run's failures."""
    keys: list[str] = []
    for limit in ledger.limits:
        if limit.utilisation >= LIMIT_RATIO:
            keys += limit.keys
    for reason in (*ledger.reasons, *ledger.storage_reasons):
        keys += reason.keys
        if reason.cause in _RANGE_CAUSES:
            keys += _RANGE_KEYS
        if reason.cause in _COLLISION_CAUSES:
            keys += _COLLISION_KEYS
    hints = [_without_index(key) for key in keys]
    for hint in hints.copy():
        table, _, name = hint.rpartition(".")
        if name in ("rate_kbps", "delay_ms", "duty_cycle_ratio"):  # These come with the technology.
            hints += [f"{table}.profile", f"{table}.spreading_factors"]
    return hints


def _without_index(key: str) -> str:
    return re.sub(r"\.\d+\b", "", dotted(key))


def _keys_in(value: Any, prefix: str = "") -> Iterator[str]:
    """The dotted keys of all tables and values."""
    if isinstance(value, list):
        value = dict(enumerate(value))
    if isinstance(value, dict):
        for name, item in value.items():
            yield f"{prefix}{name}"
            yield from _keys_in(item, f"{prefix}{name}.")


def other_values(kind: inspect.Type, name: str, value: Any, deadline_s: float) -> list[Any]:
    """List the values to try for an option, based on its declared type.

    If the option has no value, the unit in its name decides the scale.
    """
    candidates: Sequence[Any] = ()
    match kind:
        case inspect.Metadata(type=inner):
            candidates = other_values(inner, name, value, deadline_s)
        case inspect.UnionType(types=types):
            candidates = [
                candidate for inner in types for candidate in other_values(inner, name, value, deadline_s)
            ]
        case inspect.BoolType():
            candidates = True, False
        case inspect.LiteralType(values=values):
            candidates = values
        case inspect.EnumType(cls=members):
            candidates = [member.value for member in members]
        case inspect.IntType() | inspect.FloatType():
            candidates = [_fit_to_type(number, kind) for number in _numbers(name, value, deadline_s)]
    return [candidate for candidate in dict.fromkeys(candidates) if candidate != value]


def _values_for(field: inspect.Field, value: Any, deadline_s: float) -> list[Any]:
    """The other values of a key. A number that the user chose also gets its default and its natural limits.

    A step by `FACTOR` can stop short of the cure: a batch of 6 becomes 2, but only 1 never waits.
    """
    if isinstance(value, dict) and field.encode_name in DURATION_TABLES:
        return [value | {name: time_s / FACTOR} for name, time_s in value.items() if time_s]
    values = other_values(field.type, field.encode_name, value, deadline_s)
    if isinstance(value, int | float) and value != field.default:
        if isinstance(field.default, int | float):
            values.append(field.default)
        values += _natural_limits(field.type, field.encode_name)
    return [other for other in dict.fromkeys(values) if other != value]


def _natural_limits(kind: inspect.Type, name: str) -> list[float]:
    """A count of one, no waiting, or a whole ratio. Other bounds only reject nonsense, and are not tried."""
    match kind:
        case inspect.Metadata(type=inner):
            return _natural_limits(inner, name)
        case inspect.UnionType(types=types):
            return [limit for inner in types for limit in _natural_limits(inner, name)]
        case inspect.IntType() if not name.endswith("_bytes"):
            return [_fit_to_type(1, kind)]
        case inspect.FloatType(le=1):
            return [1]
        case inspect.FloatType(ge=0) if name.endswith("_s"):
            return [0]
    return []


def _fields_of(table: type) -> tuple[inspect.Field, ...]:
    kind = inspect.type_info(table)
    assert isinstance(kind, inspect.StructType)
    return kind.fields


def _fit_to_type(number: float, kind: inspect.IntType | inspect.FloatType) -> float:
    """Clamp to the type's bounds. Then round to a nonzero integer, or to three significant digits."""
    if kind.ge is not None:
        number = max(number, kind.ge)
    if kind.le is not None:
        number = min(number, kind.le)
    if isinstance(kind, inspect.IntType):
        return round(number) or 1
    return float(f"{number:.3g}")


def _numbers(name: str, value: Any, deadline_s: float) -> list[float]:
    is_time = name.endswith("_s")
    if value and isinstance(value, int | float):
        smaller = min(value, 2 * deadline_s) if is_time else value
        return [smaller / FACTOR, value * FACTOR]
    if is_time:
        return [min(1, deadline_s / FACTOR), deadline_s]
    return [10_000_000] if name.endswith("_bytes") else [4, 1000]


def _options(experiment: Experiment) -> Iterator[Change]:
    table = options_table(experiment)
    for name, values in option_values(experiment).items():
        for value in values:
            yield {f"{table}.{name}": value}


def options_table(experiment: Experiment) -> str:
    """The dotted key of the table that sets the experiment's options."""
    if experiment.name in experiment.spec.variant:
        return f"variant.{experiment.name}.options"
    return experiment.protocol.name if experiment.protocol else experiment.architecture


def option_values(experiment: Experiment) -> dict[str, list[Any]]:
    """The other values to try for each option of the architecture."""
    options_class: type = type(experiment.options)
    values = msgspec.to_builtins(experiment.options)
    source = experiment.protocol
    if source:
        options_class = load(source).classes.options
        values = values["values"]
    by_option = {}
    for field in _fields_of(options_class):
        name = field.encode_name
        if name in _MODEL_OPTIONS and not experiment.protocol:
            continue
        if name == "keep_connection" and experiment.brokers and not experiment.sleep:
            continue
        # `_queues` tries the device's key instead. Gossip's option also sizes the memory for copies.
        is_override = name == QUEUE_OPTIONS.get(experiment.architecture) and name != "memory_bytes"
        if is_override and values[name] is None:
            continue
        by_option[name] = _values_for(field, values.get(name), experiment.spec.deadlines.shortest_s)
    return by_option


def _routing(experiment: Experiment) -> Iterator[Change]:
    spec, network = experiment.spec, experiment.topology.network
    if isinstance(spec.route_convergence_s, str) or spec.route_convergence_s > 1:
        yield {"route_convergence_s": 1}
    if network.measured or any(channel.signal for channel in network.channels):
        other_metric = "nominal" if spec.route_metric == "signal" else "signal"
        yield {"route_metric": other_metric}


def _tcp(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    user_settings = written(experiment.spec.tcp)
    if user_settings:  # The defaults adapt to the route.
        yield {"tcp": {}}
    for field in _fields_of(type(experiment.spec.tcp)):
        key = f"tcp.{field.name}"
        if field.name in user_settings or key in hints:
            value = getattr(experiment.spec.tcp, field.name)
            for other in other_values(field.type, field.name, value, experiment.spec.deadlines.shortest_s):
                yield {key: other}


def _urgent(experiment: Experiment, ledger: Ledger) -> Iterator[Change]:
    sensors = list(enumerate(experiment.spec.sensor))
    kinds = [kind for reason in ledger.reasons if "sensor.urgent" in reason.keys for kind in reason.kinds]
    change: Change = {f"sensor.{n}.urgent": True for n, sensor in sensors if sent_kind(sensor) in kinds}
    if change:
        yield change


def _rate_limits(experiment: Experiment) -> Iterator[Change]:
    spec = experiment.spec
    tables = {"gateway": spec.gateway} | {f"gateways.{name}": table for name, table in spec.gateways.items()}
    for table, routing in tables.items():
        for n, route in enumerate(routing.route):
            if route.rate_limit_per_s:
                for factor in (FACTOR, FACTOR**2, FACTOR**4):
                    yield {f"{table}.route.{n}.rate_limit_per_s": route.rate_limit_per_s * factor}


def _storage(experiment: Experiment) -> Iterator[Change]:
    storage = experiment.spec.storage
    if storage.kind in ("sink", "none"):
        return
    if storage.kind == "primary-backup":
        # Every host gets a replica. Otherwise a fault could hit a host that no longer has a task.
        replicas = _round_up_to_odd(max(storage.hosts, 3))
        change: Change = {"storage.kind": "paxos", "storage.replicas": replicas}
    else:
        replicas = _round_up_to_odd(storage.replicas + 1)
        change = {"storage.replicas": replicas}
    if replicas > storage.hosts:
        change["storage.hosts"] = replicas
    yield change
    for timeout_s in (1, 0.25, 4):
        yield {"storage.election_timeout_s": timeout_s}
    if experiment.sources:
        yield {"storage.gateways": storage.gateways + 1}
        if storage.gateways > 1:
            yield {"storage.takeover_s": 1}
        yield {"gateway.writes_max": 32}
        yield {"gateway.batch_observations": 1000}
        yield {"gateway.spool_observations": 1_000_000}
        yield {"gateway.spool_bytes": 1_000_000_000}


def _round_up_to_odd(number: int) -> int:
    return number | 1


def _listening(experiment: Experiment) -> Iterator[Change]:
    for n, table in enumerate(experiment.spec.device):
        if table.listen_ratio and table.listen_ratio < 1:
            key = f"device.{n}.listen_ratio"
            for factor in (FACTOR, FACTOR**2):
                ratio = table.listen_ratio * factor
                if ratio < 1:
                    yield {key: ratio}
            yield {key: 1}


def _sleep(experiment: Experiment) -> Iterator[Change]:
    timeout_s = max((config.timeout_s for config in experiment.sleep.values()), default=0)
    modem_off = any(device.power and device.power.modem_off for device in experiment.topology.network.devices)
    for n, table in enumerate(written(experiment.spec.device)):
        if table.get("sleep", False) is False:
            continue
        if modem_off:
            yield {f"device.{n}.radio.modem": "standby"}
        sleep = {} if table["sleep"] is True else table["sleep"]
        if sleep.get("timeout_s"):  # The default adapts to the route.
            without_timeout = {key: sleep[key] for key in sleep if key != "timeout_s"}
            # If no other key is left, write `sleep = true`.
            yield {f"device.{n}.sleep": without_timeout or True}
        else:
            yield {f"device.{n}.sleep": sleep | {"timeout_s": round(timeout_s * FACTOR)}}
        if sleep:
            for field in _fields_of(type(experiment.spec.device[n].sleep)):
                yield from _sleep_values(experiment, n, field)


def _sleep_values(experiment: Experiment, n: int, field: inspect.Field) -> Iterator[Change]:
    """Other values for a number in the `sleep` of one table, and for all tables that set it at once."""
    values = {}
    for index, table in enumerate(experiment.spec.device):
        value = getattr(table.sleep, field.name, None)
        if isinstance(value, int | float) and value != field.default:
            values[index] = value
    if n not in values:
        return
    for other in _values_for(field, values[n], experiment.spec.deadlines.shortest_s):
        yield {f"device.{n}.sleep.{field.name}": other}
        if len(values) > 1 and n == min(values):
            yield {f"device.{index}.sleep.{field.name}": other for index in values}


def _queues(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    if "device.queue_bytes" not in hints:
        return
    tables = written(experiment.spec.device)
    sized = {n: table["queue_bytes"] for n, table in enumerate(tables) if table.get("queue_bytes")}
    unsized = {device.name for device in experiment.topology.network.devices if not device.queue_bytes}
    largest_bytes = max(map(experiment.queue_bytes, experiment.sources))
    for factor in (FACTOR, FACTOR**2):
        # If every source has an explicit size, scale those sizes. Otherwise set one for all devices.
        if unsized.isdisjoint(experiment.sources):
            yield {f"device.{n}.queue_bytes": size_bytes * factor for n, size_bytes in sized.items()}
        else:
            yield {"device": [*tables, {"devices": "*", "queue_bytes": largest_bytes * factor}]}


def _devices(experiment: Experiment, hints: Sequence[str]) -> Iterator[Change]:
    tables = written(experiment.spec.device)
    for n, table in enumerate(tables):
        for key in ("cpu_share", "battery_j", "battery_mah", "panel_w"):
            if table.get(key):
                yield from ({f"device.{n}.{key}": table[key] * factor} for factor in (FACTOR, FACTOR**2))
        if table.get("disk", "ssd") != "ssd":
            yield {f"device.{n}.disk": "ssd"}
    for key, value in (("cpu_share", 1), ("disk", "ssd")):  # where a device's profile sets the limit
        if f"device.{key}" in hints and not any(key in table for table in tables):
            yield {"device": [*tables, {"devices": "*", key: value}]}
