"""The conditions of `when`. Each reads trace records, and calls `fire` with the device that it concerns."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from importlib import import_module
from math import ceil, floor
from typing import TYPE_CHECKING, Protocol

from kv.node_names import CONTROLLER
from topologies.network.topology import Topology
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.model import Spec
from topologies.spec.tables.faults import Condition
from underlay.errors import InputError, unknown
from underlay.faults import TimedFault
from underlay.faults.watching import PRINTED, WatchedRun
from underlay.power.sun import Sun
from underlay.tracing.trace import NODES, Event, Record

if TYPE_CHECKING:
    from kv.tiers import Tier

Handlers = Mapping[str, Callable[[Record], None]]

UNWATCHABLE = (
    "run-started",
    "run-ended",
    "fault-triggered",
    "overloaded",
    "ether-lag",
    "usage-interval",
    "usage-peak",
)
_EVENT_MODULES = (
    "edge.events",
    "edge.program.events",
    "edge.roaming.messages",
    "gateway.experiments.dns.events",
    "gateway.events",
    "gateway.mapreduce.events",
    "kv.events",
    "kv.workload.events",
    "topologies.planning.flows.arrivals",
    "underlay.access.access_usage",
    "underlay.access.gateways",
    "underlay.access.transceiver",
    "underlay.nat",
    "underlay.paths.routing",
    "underlay.power.device_usage",
    "underlay.power.sleep",
    "underlay.radio.radio_wait",
    "underlay.tracing.drops",
    "underlay.tracing.holdings",
    "underlay.tracing.message_log",
    "underlay.tracing.trace",
    "underlay.tracing.usage_grid",
)
"""The modules that define watchable events. A command loads only some of them by itself."""


class Watched(Protocol):
    """The parts of a `topologies.planning.experiment.Experiment` that triggers look at."""

    @property
    def spec(self) -> Spec: ...
    @property
    def topology(self) -> Topology: ...
    @property
    def tier(self) -> Tier | None: ...
    @property
    def subscribers(self) -> tuple[str, ...]: ...
    @property
    def sun(self) -> Sun: ...
    @property
    def unending(self) -> bool: ...
    @property
    def faults(self) -> tuple[TimedFault, ...]: ...
    @property
    def drains_batteries(self) -> bool: ...
    def subscribes(self, device: str) -> bool: ...


@dataclass(frozen=True)
class Watch:
    """What one table watches in one run."""

    experiment: Watched
    run: WatchedRun
    devices: Collection[str]
    from_s: float
    fire: Callable[[str | None, str], object]
    """Triggers the table's fault. The arguments are the device concerned and the reason."""


def next_millisecond_s(run: WatchedRun) -> float:
    """The time at which a fault that is triggered now begins."""
    return (floor(round(run.now() * 1e3, 6)) + 1) / 1e3


def check_condition(when: Condition, experiment: Watched) -> None:
    """Raise InputError if the condition names something that the run does not have."""
    if when.group is not None and experiment.tier is not None:
        groups = list(experiment.tier.groups)
        if experiment.tier.controller:
            groups.append(CONTROLLER)
        if when.group not in groups:
            raise unknown("group", when.group, groups, "when.group")
    if when.event is not None:
        events = watchable_events()
        if when.event not in events:
            raise unknown("event", when.event, events, "when.event")
    if when.log is not None and not _has_programs(experiment.spec):
        hint = 'add a [[program]], or a variant with of = "program"'
        raise InputError("the spec has no program that could print it", key="when.log", hint=hint)
    needs_some_subscribers = when.have_data_ratio is not None and when.have_data_ratio < 1
    if needs_some_subscribers and len(experiment.subscribers) == 1:
        hint = 'set subscribers = "all", or count observations with { event = "stored", nth = 100 }'
        raise InputError("the sink is the only subscriber", key="when.have_data_ratio", hint=hint)


def watchable_events() -> list[str]:
    """The names that `when.event` accepts."""
    for module in _EVENT_MODULES:
        import_module(module)
    events = sorted(str(event.__struct_config__.tag) for event in Event.__subclasses__())
    return [event for event in events if event not in UNWATCHABLE]


def handlers_of(when: Condition, watch: Watch) -> Handlers:
    if when.log is not None:
        return _log(watch, when.log)
    if when.have_data_ratio is not None:
        return _have_data(watch, when.have_data_ratio)
    if when.queue_bytes is not None:
        return _queue(watch, when.queue_bytes)
    if when.backlog is not None:
        return _backlog(watch, when.backlog)
    if when.event is not None:
        return _event(watch, when.event, when.nth or 1, anywhere=when.on is None)
    return _leader(watch, when.group)


def _leader(watch: Watch, wanted_group: str | None) -> Handlers:
    leaders: dict[str, str] = {}
    # Leaders are tracked from the start, but reported only from `from_s` on.
    armed = False

    def report(group: str) -> None:
        if armed and wanted_group in (None, group) and leaders[group] in watch.devices:
            watch.fire(leaders[group], f"{leaders[group]} leads {group}")

    def arm() -> None:
        nonlocal armed
        armed = True
        for group in sorted(leaders):
            report(group)

    def took_office(record: Record) -> None:
        leaders[record["group"]] = record["device"]
        report(record["group"])

    def left_office(record: Record) -> None:
        if leaders.get(record["group"]) == record["device"]:
            del leaders[record["group"]]

    def failed(record: Record) -> None:
        # A leader whose process or device dies writes no "left-office", so it is removed here.
        dead_device = record["device"] if record.get("program") == NODES else None
        for group, device in list(leaders.items()):
            if device == dead_device or not watch.run.state.powered(device):
                del leaders[group]

    watch.run.at(watch.from_s, arm)
    return {
        "took-office": took_office,
        "left-office": left_office,
        "fault-applied": failed,
        "process-ended": failed,
    }


def _log(watch: Watch, text: str) -> Handlers:
    """Fire at `from_s` for the device that printed the text last, and then for each one that prints it."""
    last: str | None = None
    armed = False

    def report() -> None:
        forget_if_down()
        if armed and last is not None:
            watch.fire(last, f"{last} printed {text!r}")

    def arm() -> None:
        nonlocal armed
        armed = True
        report()

    def printed(record: Record) -> None:
        nonlocal last
        if record["text"] == text and record["device"] in watch.devices:
            last = record["device"]
            report()

    def forget_if_down() -> None:
        nonlocal last
        if last is not None and not watch.run.state.powered(last):
            last = None

    watch.run.at(watch.from_s, arm)
    return {PRINTED: printed, "fault-applied": lambda _: forget_if_down()}


def _has_programs(spec: Spec) -> bool:
    return bool(spec.program) or any(variant.of == PROGRAM for variant in spec.variant.values())


def _have_data(watch: Watch, ratio: float) -> Handlers:
    """Fire when this share of the subscribers has an observation that was generated from `from_s` on."""
    experiment = watch.experiment
    total = len(experiment.subscribers)
    # Round first, so that a floating-point error cannot push `ceil` to the next integer.
    needed = max(1, ceil(round(ratio * total, 9)))
    holders: dict[str, set[str]] = {}

    def generated(record: Record) -> None:
        if record["device"] in watch.devices and record["t"] >= watch.from_s:
            holders[record["id"]] = set()
            delivered(record)

    def delivered(record: Record) -> None:
        observation_id = record["id"]
        if observation_id in holders and experiment.subscribes(record["device"]):
            holders[observation_id].add(record["device"])
            if len(holders[observation_id]) >= needed:
                del holders[observation_id]
                watch.fire(_origin(observation_id), f"{needed} of {total} subscribers have {observation_id}")

    return {"generated": generated, "delivered": delivered}


def _queue(watch: Watch, limit_bytes: int) -> Handlers:
    def used(record: Record) -> None:
        source = record["source"]
        peak_bytes = record.get("queue_bytes_max")
        if source not in watch.devices:
            return
        if peak_bytes is None and record["queue_dropped"]:  # netem reports no lengths
            watch.fire(source, f"the queue of {source} on {record['link']} overflowed")
        elif peak_bytes is not None and peak_bytes > limit_bytes:
            watch.fire(source, f"{source} queued {peak_bytes} bytes on {record['link']}")

    return {"link-usage": used}


def _backlog(watch: Watch, limit: int) -> Handlers:
    waiting: defaultdict[str, set[str]] = defaultdict(set)

    def generated(record: Record) -> None:
        device = record["device"]
        if device in watch.devices:
            waiting[device].add(record["id"])
            if len(waiting[device]) > limit:
                watch.fire(device, f"{len(waiting[device])} observations of {device} have not reached a sink")

    def delivered(record: Record) -> None:
        if record["device"] in watch.experiment.topology.sinks:
            gone(record)

    def gone(record: Record) -> None:
        source = _origin(record["id"])
        if source in waiting:
            waiting[source].discard(record["id"])

    return {"generated": generated, "delivered": delivered, "discarded": gone, "finished": gone}


def _event(watch: Watch, event: str, nth: int, anywhere: bool) -> Handlers:
    seen = 0

    def happened(record: Record) -> None:
        nonlocal seen
        device = _device_concerned(record)
        if record["t"] < watch.from_s:
            return
        if anywhere or device in watch.devices:
            seen += 1
            if seen % nth == 0:
                reason = f"event {event} number {seen}"
                if device:
                    reason += f", on {device}"
                watch.fire(device, reason)

    return {event: happened}


def _device_concerned(record: Record) -> str | None:
    device: str | None
    if record["event"] == "attempt-began":  # The coordinator records it, but it begins on the worker.
        device = record["worker"]
    else:
        device = record.get("device") or record.get("source") or record.get("fault", {}).get("device")
    return device


def _origin(observation_id: str) -> str:
    return observation_id.rpartition(":")[0]
