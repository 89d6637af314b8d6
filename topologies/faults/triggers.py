"""The watcher of a run: connects conditions and cascades to the faults that they cause."""

from __future__ import annotations

from functools import partial

from topologies.faults.batteries import BatteryWatch, batteries_of
from topologies.faults.cascades import LoadWatch
from topologies.faults.conditions import (
    Handlers,
    Watch,
    Watched,
    check_condition,
    handlers_of,
    next_millisecond_s,
)
from topologies.faults.stated_batteries import stated_batteries, watch_stated
from topologies.faults.timeline.schedule import Schedule, Source
from topologies.spec.model import Spec
from topologies.spec.tables.faults import Cascade, FaultSettings
from topologies.spec.validation.fault_rules import causes_of, errors_in_table, fault_tables, given
from underlay.faults.watching import Readers, WatchedRun, Watcher
from underlay.tracing.trace import FaultTriggered


def watcher_of(experiment: Watched) -> Watcher | None:
    """Build the watcher of a run, or return None if no fault depends on the run. Raises InputError."""
    if not (experiment.spec.has_triggers or stated_batteries(experiment)):
        return None
    trial = Schedule(experiment.spec, experiment.topology, experiment.unending)
    for key, source in trial.sources.items():
        if isinstance(source.table, FaultSettings) and source.table.when is not None:
            with errors_in_table(key):
                check_condition(source.table.when, experiment)
            trial.triggered(source, source.table.at_s or 0.0, source.watched[:1])  # Refuses too many faults.
        elif isinstance(source.table, Cascade):
            if source.table.charge_ratio:
                with errors_in_table(key):
                    batteries_of(experiment.topology.network, set(source.watched), source.table.charge_ratio)
            trial.triggered(source, 0.0, source.watched[:1])
    return partial(_watch, experiment)


def watched_texts(spec: Spec) -> tuple[str, ...]:
    """The texts of `when.log`, each once."""
    return tuple(dict.fromkeys(fault.when.log for fault in spec.fault if fault.when and fault.when.log))


def describe_triggers(spec: Spec) -> tuple[str, ...]:
    """A line for each table whose faults depend on the run."""
    tables = fault_tables(spec)
    descriptions: dict[str, str] = {}
    for key, cause in causes_of(tables).items():
        table = tables[key]
        if isinstance(table, Cascade):
            descriptions[key] = "from the device's energy" if table.charge_ratio else "from load"
        elif isinstance(table, FaultSettings) and table.when is not None:
            when = table.when
            names = given(when, *when.__struct_fields__)
            descriptions[key] = "when " + ", ".join(f"{name} = {getattr(when, name)}" for name in names)
        elif cause in descriptions:
            descriptions[key] = f"after {cause}"
    return tuple(
        f"{key}: {table.kind} {descriptions[key]}" for key, table in tables.items() if key in descriptions
    )


def _watch(experiment: Watched, run: WatchedRun) -> Readers:
    schedule = Schedule(experiment.spec, experiment.topology, experiment.unending)
    all_handlers: list[Handlers] = []
    in_cascades: set[str] = set()
    for source in schedule.sources.values():
        table = source.table
        devices = dict.fromkeys(source.watched)
        trigger = _Trigger(schedule, source, run)
        if isinstance(table, Cascade):
            watch = Watch(experiment, run, devices, from_s=0.0, fire=trigger.begin)
            if table.charge_ratio:
                in_cascades.update(devices)
                handlers = BatteryWatch(table.charge_ratio, watch).handlers()
            else:
                handlers = LoadWatch(table, watch, source.rng, trigger.begin).handlers()
        elif isinstance(table, FaultSettings) and table.when is not None:
            watch = Watch(experiment, run, devices, from_s=table.at_s or 0.0, fire=trigger.begin)
            handlers = handlers_of(table.when, watch)
        else:
            continue
        all_handlers.append(handlers)
    stated = [device for device in stated_batteries(experiment) if device not in in_cascades]
    if stated:
        all_handlers.append(watch_stated(experiment, run, stated, schedule.end_s))
    readers: Readers = {}
    for handlers in all_handlers:
        for event, handler in handlers.items():
            readers.setdefault(event, []).append(handler)
    return readers


class _Trigger:
    """Begins the faults of one table, at the next whole millisecond."""

    def __init__(self, schedule: Schedule, source: Source, run: WatchedRun) -> None:
        self._schedule = schedule
        self._source = source
        self._run = run
        self._busy_until_s: dict[str | None, float] = {}
        """When each victim's fault ends.

        Firings until then are ignored, so that a condition that stays true does not use up `times`.
        """

    def begin(self, device: str | None, reason: str) -> tuple[int, ...]:
        """Schedule the table's faults and those that follow them. Returns the numbers of the table's own."""
        run = self._run
        source = self._source
        end_s = self._schedule.end_s
        t_s = next_millisecond_s(run)
        # A table with its own targets has one busy period, under None, whichever device triggers it.
        victim = device if source.inherits else None
        if t_s >= end_s or t_s <= self._busy_until_s.get(victim, 0.0):
            return ()
        devices = [device] if device else []
        spans = self._schedule.triggered(source, t_s, devices)
        if not spans:
            return ()
        if isinstance(source.table, FaultSettings):
            self._busy_until_s[victim] = spans[0].start_s + (source.table.for_s or 0.0)
        numbers = tuple(run.state.reserve_number() for _ in spans)
        has_followers = any(span.key != source.key for span in spans)
        tables = tuple(span.key for span in spans) if has_followers else ()
        run.write(FaultTriggered(source.key, reason, numbers, tables))
        for number, span in zip(numbers, spans, strict=True):
            for timed in span.timed(number, end_s):
                run.schedule(timed)
        return tuple(number for number, span in zip(numbers, spans, strict=True) if span.key == source.key)
