"""The fault timeline: the faults that are known before a run, numbered and sorted by time.

Start at `schedule`, which expands the patterns, repetitions and chains of the spec's tables. `targets`
resolves what a table can hit. `laws` draws random failures, and `shocks` their common causes.
`underlay.faults.state` decides a fault's effect.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from topologies.faults.timeline.schedule import Schedule, Span
from topologies.network.topology import Topology
from topologies.rules import specs as rules
from topologies.spec.model import Spec
from underlay.diagnostics import Diagnostic
from underlay.faults import AnyFault, Degrade, Restart, RotDisk, TimedFault, inverse_of
from underlay.faults.state import NetworkState, directions
from underlay.links.duty_cycle import exceeds_budget
from underlay.links.link import LinkSpec

_PACKET_BYTES = 1500


def timeline(spec: Spec, topology: Topology, *, unending: bool = False) -> tuple[TimedFault, ...]:
    """All faults in order of time; raises InputError for an invalid one.

    They are numbered from 1 in the order of their tables. `unending` keeps what lies after `duration_s`.
    """
    schedule = Schedule(spec, topology, unending)
    return _timed(list(schedule.planned()), schedule.end_s)


def timeline_diagnostics(spec: Spec, topology: Topology) -> list[Diagnostic]:
    """The first problem of each fault table: it has no effect, its effect outlasts it, or it is too late."""
    spans = list(Schedule(spec, topology).planned())
    first: dict[str, Diagnostic] = {}
    for diagnostic in (
        *_no_ops(spec, topology, spans),
        *_degrades(spec, topology, spans),
        *_late(spec, spans),
    ):
        first.setdefault(diagnostic.key, diagnostic)
    return list(first.values())


def _no_ops(spec: Spec, topology: Topology, spans: Sequence[Span]) -> Iterator[Diagnostic]:
    state = NetworkState(topology.network)
    has_triggers = spec.has_triggers
    rotten: set[str] = set()
    for timed in _timed(spans, spec.duration_s):
        fault = timed.fault
        number = timed.number
        warning = state.apply(fault, number, timed.ends).warning
        if isinstance(fault, RotDisk):
            rotten.add(fault.device)
        may_have_failed = isinstance(fault, Restart) and fault.device in rotten
        may_undo_trigger = has_triggers and not inverse_of(fault)
        if may_have_failed or may_undo_trigger:
            continue  # Only the run shows whether there is something to undo.
        if not warning or number is None:
            continue
        key = spans[number - 1].key
        # Only `[[fault]]` tables are reported, and not random faults.
        if key.startswith("fault"):
            yield rules.FAULT_NO_EFFECT(f"at {timed.at_s:g} s, {warning}", key=key)


def _degrades(spec: Spec, topology: Topology, spans: Sequence[Span]) -> Iterator[Diagnostic]:
    for span in spans:
        if _rate_is_traced(span.fault, topology):
            yield rules.FAULT_NO_EFFECT("rate_kbps has no effect with an opportunities_file", key=span.key)
        if span.end_s >= spec.duration_s:
            continue
        if not isinstance(span.fault, Degrade):
            continue
        slowed = _slowed_directions(span.fault, topology)
        if spec.fabric.enforcer == "netem":
            blocked_s = max((new.queue_bytes * 8e-3 / new.rate_kbps for _, new in slowed), default=0.0)
            cause = "with netem, queued packets keep the low rate and"
            hint = 'Lower queue_bytes in `changes`, or use enforcer = "ether".'
        else:
            blocked_s = max((_duty_cycle_debt_s(old, new) for old, new in slowed), default=0.0)
            cause = "the duty cycle's charge for airtime during the fault"
            hint = "Use a milder fault, or use link-down."
        if blocked_s > spec.deadlines.shortest_s:
            message = f"{cause} can block the link for {blocked_s:,.0f} s afterwards"
            yield rules.FAULT_BACKLOG(message, hint, key=span.key)


def _late(spec: Spec, spans: Sequence[Span]) -> Iterator[Diagnostic]:
    _, stop_s = spec.counted_s
    measured = {span.key for span in spans if span.start_s < stop_s}
    starts = [
        (span.key, span.start_s) for span in spans if span.key.startswith("fault") and inverse_of(span.fault)
    ]
    starts += [
        (f"fault[{n}]", table.at_s)
        for n, table in enumerate(spec.fault)
        if table.at_s and table.at_s >= spec.duration_s
    ]
    starts += [(f"random_fault[{n}]", table.from_s) for n, table in enumerate(spec.random_fault)]
    for key, start_s in starts:
        if start_s >= stop_s and key not in measured:
            message = f"starts at {start_s:,.10g} s, but the measurement window ends at {stop_s:,.10g} s"
            yield rules.FAULT_TOO_LATE(message, "Start it earlier, or raise duration_s.", key=key)


def _rate_is_traced(fault: AnyFault, topology: Topology) -> bool:
    if not isinstance(fault, Degrade) or "rate_kbps" not in fault.changes:
        return False
    return any(spec.opportunities_ms for *_, spec in directions(topology.network, fault.a, fault.b))


def _slowed_directions(fault: Degrade, topology: Topology) -> list[tuple[LinkSpec, LinkSpec]]:
    """The planned and the degraded spec of each direction whose rate or duty cycle a fault lowers."""
    if topology.network.link(fault.a, fault.b) is None and all(
        channel.access for channel in topology.network.channels
    ):
        return []  # On a channel with collisions, a frame gets its rate only when it is sent.
    slowed = []
    for *_, old in directions(topology.network, fault.a, fault.b):
        new = fault.applied_to(old)
        if new.rate_kbps * new.duty_cycle_ratio < old.rate_kbps * old.duty_cycle_ratio:
            slowed.append((old, new))
    return slowed


def _duty_cycle_debt_s(old: LinkSpec, new: LinkSpec) -> float:
    """For how long a duty cycle can hold a link back after the fault that gave it the spec `new`.

    The end of a fault does not undo what a duty cycle has booked: the pauses of a packet that has begun, and
    the charges to a budget that the link keeps.
    """
    airtime_s = new.airtime_s(_PACKET_BYTES)
    if new.pacing_ratio < 1:
        if old.pacing_ratio == 1:
            return new.silence_s(_PACKET_BYTES)
        return airtime_s / new.pacing_ratio - old.airtime_s(_PACKET_BYTES) / old.pacing_ratio
    period_s = new.duty_cycle_period_s
    keeps_budget = new.duty_cycle_ratio < old.duty_cycle_ratio < 1 and period_s == old.duty_cycle_period_s
    waits_between_fragments = new.fragments(_PACKET_BYTES) > 1 and exceeds_budget(
        airtime_s, new.duty_cycle_ratio, period_s
    )
    return period_s if keeps_budget or waits_between_fragments else 0.0


def _timed(spans: Iterable[Span], end_s: float) -> tuple[TimedFault, ...]:
    verbs = (timed for number, span in enumerate(spans, 1) for timed in span.timed(number, end_s))
    return tuple(sorted(verbs, key=lambda timed: timed.at_s))
