"""Lays out calls and faults on one axis, for the terminal and the page. Positions run from 0 to 1.

A *proof* is a few calls on one key that no order explains. Its *culprit* is the call whose reply is
impossible (see `store_testing.results`).
"""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from topologies.store_testing.evidence import words
from topologies.store_testing.results import FaultSpan, StageResult, StoreCall

_OUTCOMES = ("unknown", "refused", "answered")
"""From worst to best."""
_FAULT_ROWS_MAX = 6


class Bar(NamedTuple):
    start: float
    end: float
    tone: str
    """A call's outcome, `culprit` or `fault`."""


class Row(NamedTuple):
    label: str
    bars: list[Bar]
    text: str = ""
    detail: str = ""


class Timeline(NamedTuple):
    rows: list[Row]
    ticks: list[tuple[float, float]]
    """Positions with their times in seconds."""


def proof_timeline(stage: StageResult) -> Timeline:
    """The calls of the proof and the faults of their time, in order but not to scale.

    A call may take a millisecond, and be contradicted ten seconds later. To scale, nobody could see whether
    two calls overlap, and the proof rests on that. So each start or end is one step from the previous one.
    A bar touches an edge only if it continues beyond it, as a call with an unknown outcome does.
    """
    proof = words.labelled_proof(stage)
    times_s: list[float] = []
    for call in proof.values():
        times_s += [t_s for t_s in (call.invoked_s, _end_s(call)) if t_s < inf]
    first_s = min(times_s)
    last_s = max(times_s)
    faults = [fault for fault in stage.faults if fault.from_s <= last_s and first_s <= fault.to_s]
    faults = _abridged(faults)
    for fault in faults:
        times_s += [t_s for t_s in (fault.from_s, fault.to_s) if first_s <= t_s <= last_s]
    times_s = sorted(set(times_s))
    positions = {t_s: step / (len(times_s) + 1) for step, t_s in enumerate(times_s, 1)}
    rows = []
    for label, call in proof.items():
        tone = "culprit" if call.number == stage.culprit else words.outcome(call)
        bar = Bar(positions[call.invoked_s], positions.get(_end_s(call), 1.0), tone)
        detail = f"{words.call_times(call)}, msg_id {call.number}"
        rows.append(Row(label, [bar], words.call_sentence(call), detail))
    for fault in faults:
        # A time before or after the proof has no position, so the bar runs to that edge.
        start = positions.get(fault.from_s, 0.0)
        end = positions.get(fault.to_s, 1.0)
        rows.append(_fault_row(fault, start, end))
    return Timeline(rows, [(position, t_s) for t_s, position in positions.items()])


def stage_timeline(stage: StageResult, nodes: tuple[str, ...], slots: int) -> Timeline:
    """The whole stage to scale. A node's slot shows the best outcome of the calls that began in it."""

    def position(t_s: float) -> float:
        return min(1.0, t_s / stage.duration_s)

    best_outcomes: dict[str, dict[int, str]] = {node: {} for node in nodes}
    # The worst outcomes come first, so that better ones overwrite them.
    for call in sorted(stage.calls, key=lambda call: _OUTCOMES.index(words.outcome(call))):
        slot = min(slots - 1, int(position(call.invoked_s) * slots))
        best_outcomes[call.node][slot] = words.outcome(call)
    rows = []
    for node, tones in best_outcomes.items():
        bars = [Bar(start=slot / slots, end=(slot + 1) / slots, tone=tones[slot]) for slot in sorted(tones)]
        rows.append(Row(node, bars))
    rows += [
        _fault_row(fault, position(fault.from_s), position(fault.to_s)) for fault in _abridged(stage.faults)
    ]
    if stage.proof:
        start_s = min(call.invoked_s for call in stage.proof)
        end_s = words.moment_s(stage)
        bar = Bar(position(start_s), position(end_s), "culprit")
        rows.append(Row("proof", [bar], "up to the impossible reply", f"{start_s:.2f} to {end_s:.2f} s"))
    return Timeline(rows, [(quarter / 4, stage.duration_s * quarter / 4) for quarter in range(5)])


def _abridged(faults: list[FaultSpan]) -> list[FaultSpan]:
    """Keep the first faults, which tend to do the damage, and the last, which reveal it. Merge the others."""
    if len(faults) <= _FAULT_ROWS_MAX:
        return faults
    first, middle, last = faults[:3], faults[3:-2], faults[-2:]
    description = f"{len(middle)} more faults, which the replay shows"
    merged = replace(middle[0], description=description, to_s=max(fault.to_s for fault in middle))
    return [*first, merged, *last]


def _end_s(call: StoreCall) -> float:
    """The latest time at which the call can take effect."""
    if call.returned_s is None or call.result == "unknown":
        return inf
    return call.returned_s


def _fault_row(fault: FaultSpan, start: float, end: float) -> Row:
    return Row(
        "fault", [Bar(start, end, "fault")], fault.description, f"{fault.from_s:.2f} to {fault.to_s:.2f} s"
    )
