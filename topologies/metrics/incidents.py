"""Diagnostics about what happened during a run. Their magnitudes let the cases of many seeds be grouped."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import ceil

from topologies.formats import seconds
from topologies.manifest import Manifest
from topologies.metrics.failures.outages import Outage
from topologies.metrics.network.flows import Flows
from topologies.metrics.power.energy import EnergyUse
from topologies.metrics.power.projection.usage import SHORTFALLS
from topologies.metrics.records.trace_data import TraceData
from topologies.rules import runs as rules
from topologies.rules.specs import FAULT_NO_EFFECT
from topologies.rules.workloads import MISSED_BY_SLEEPERS
from underlay.diagnostics import Diagnostic, Rule
from underlay.wording import abridged_list, counted


def first_of(rule: Rule, events: Sequence[str], hint: str = "") -> Iterator[Diagnostic]:
    """One diagnostic for any number of similar events."""
    if events:
        yield rule(abridged_list(events, 2), hint, magnitude=len(events))


def skipped_faults(trace: TraceData) -> Iterator[Diagnostic]:
    """Faults without effect, unless the check of the spec has already warned about them."""
    if all(diagnostic.code != FAULT_NO_EFFECT.code for diagnostic in trace.manifest.diagnostics):
        yield from first_of(FAULT_NO_EFFECT, trace.skipped_faults)


def unstarted_groups(trace: TraceData, storage_outages: Sequence[Outage]) -> Iterator[Diagnostic]:
    """Report the replica groups that never started.

    Without this, it would seem that a majority of live replicas is not enough.
    """
    joining = {change.subject for change in trace.schedule.changes}
    planned: set[str] = set()
    for groups in trace.schedule.replicas.values():
        planned.update(group for group in groups if group.startswith("g"))
    leaderless = [name for name in sorted(planned - joining) if not trace.leaders.get(name)]
    if leaderless and storage_outages and trace.manifest.storage in ("paxos", "sharded"):
        message = "a group of the store never started, because a new group needs all its replicas"
        yield rules.GROUP_NOT_STARTED(message, "Schedule the faults later.", subjects=leaderless)


def idle_flows(flows: Flows | None) -> Iterator[Diagnostic]:
    if not flows:
        return
    idle = [f"traffic[{flow.table}]" for flow in flows.each if flow.goodput_kbps is None]
    if idle:
        message = "a flow has no results, because it was not active in the measurement window"
        yield rules.IDLE_FLOW(message, "Change its times, or lower warmup_s or deadline_s.", subjects=idle)


def missed_by_sleepers(trace: TraceData) -> Iterator[Diagnostic]:
    """Report the messages that sleepers missed, with the advice for the more frequent cause."""
    by_device = trace.sleep.missed_messages()
    count = by_device.total()
    if not count:
        return
    message = f"{counted(count, 'message')} never arrived, because the addressee was asleep"
    hint = "Hold each until the next uplink, and send it as the answer (examples/commands.py)."
    barred = trace.sleep.barred
    if 2 * barred.total() > count:
        senders = abridged_list(sorted({sender for sender, _ in barred}), 3)
        _, channel = max(barred, key=barred.__getitem__)
        table = trace.schedule.link_tables.get(channel, "links.radio")
        message = (
            f"{counted(count, 'message')} never arrived, mainly because the duty cycle of {senders} "
            "allowed no downlink in the receive windows"
        )
        hint = f"Send fewer downlinks in a row, or see {table}.duty_cycle_ratio and duty_cycle_period_s."
    yield MISSED_BY_SLEEPERS(message, hint, subjects=list(by_device), magnitude=count)


def dead_letters(by_reason: Mapping[str, int]) -> Iterator[Diagnostic]:
    count = sum(by_reason.values())
    if count:
        reasons = abridged_list([reason for reason, _ in Counter(by_reason).most_common()], 1)
        message = f"the gateway rejected {count} of the observations, which count as undelivered: {reasons}"
        yield rules.DEAD_LETTERS(message, magnitude=count)


def batteries(energy: EnergyUse, outages: Sequence[Outage], manifest: Manifest) -> Iterator[Diagnostic]:
    duration_s = manifest.duration_s
    yield from _short_windows(energy, outages, manifest)
    emptied = {outage.subject for outage in outages if outage.detail == "empty-battery"}
    for name, device in energy.by_device.items():
        # Only runs of 0.4.0 and older lack this field. Since then, a stated battery runs out.
        if name in emptied or device.battery_is_stated is not None:
            continue
        if device.lifetime_s is not None and device.lifetime_s < duration_s:
            message = (
                f"a battery would be empty after {seconds(device.lifetime_s)}, but its device kept running"
            )
            hint = "Run the spec again: a stated battery now runs out."
            yield rules.BATTERY_EXCEEDED(message, hint, subjects=[name], magnitude=-device.lifetime_s)


def _short_windows(energy: EnergyUse, outages: Sequence[Outage], manifest: Manifest) -> Iterator[Diagnostic]:
    """Warn if the run is too short to project battery life.

    There is one diagnostic for each reason, with a duration that suffices for all affected devices.
    """
    crashed = {outage.subject for outage in outages if outage.kind == "crash"}
    for shortfall, message in SHORTFALLS.items():
        windows_s: dict[str, float] = {}
        for name, device in energy.by_device.items():
            had_time = (device.window_needed_s or 0.0) <= manifest.stop_s - manifest.warmup_s
            is_cut_short_by_crash = name in crashed and (shortfall == "cycle" or had_time)
            if device.shortfall == shortfall and not is_cut_short_by_crash:
                windows_s[name] = device.window_needed_s or 0.0
        if not windows_s:
            continue
        needed_s = max(windows_s.values())
        duration_s = manifest.warmup_s + needed_s + manifest.duration_s - manifest.stop_s
        if shortfall == "cycle":
            duration_s += needed_s  # add a cycle, because the first one includes the start-up
        hint = f"Raise duration_s to {ceil(duration_s)} to project battery life and monthly data."
        if shortfall == "day-and-night":
            hint += " Or set [sun] so that it sets during the run."
        yield rules.PARTIAL_CYCLE(
            message.format(seconds(needed_s)), hint, subjects=list(windows_s), magnitude=needed_s
        )
