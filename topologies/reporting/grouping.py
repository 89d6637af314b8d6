"""Groups the runs of a comparison, finds the outages that they share, and describes those in words."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from math import inf
from typing import TypeVar

from topologies.formats import rounded_down_s, run_span, run_time
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.effects import OutageEffect
from topologies.metrics.storage.tier import TierEffect
from topologies.metrics.summary import Summary

_Effect = TypeVar("_Effect", OutageEffect, TierEffect)


def counted(summaries: Sequence[Summary]) -> list[Summary]:
    """The runs that enter means and charts. Unreliable ones do only if their architecture has no others."""
    names_with_valid_runs = {run.run.architecture for run in summaries if not run.run.is_unreliable}
    return [
        run
        for run in summaries
        if not run.run.is_unreliable or run.run.architecture not in names_with_valid_runs
    ]


def fabric_label(summaries: Sequence[Summary]) -> str:
    """The fabric with its dilation. `SIMULATED` marks a fallback from Mininet."""
    fabric = "SIMULATED" if any(run.run.simulated for run in summaries) else summaries[0].run.fabric
    least, *others = sorted({run.run.dilation for run in summaries})
    if others:
        return f"{fabric}, dilation {least:g} to {others[-1]:g}"
    return fabric if least == 1 else f"{fabric}, dilation {least:g}"


def architectures(summaries: Iterable[Summary]) -> dict[str, list[Summary]]:
    """Group runs by architecture, in order of first appearance."""
    grouped: dict[str, list[Summary]] = {}
    for summary in summaries:
        grouped.setdefault(summary.run.architecture, []).append(summary)
    return grouped


def shared_outages(summaries: Sequence[Summary]) -> list[Outage]:
    """Return the edge network's outages that occur in every run, with the times of the first run."""
    return _shared([[effect.outage for effect in summary.effects] for summary in summaries])


def shared_storage_outages(summaries: Sequence[Summary]) -> list[Outage]:
    """Return the storage tier's outages that occur in every run."""
    return _shared([[effect.outage for effect in summary.tier.effects] for summary in summaries])


def shared_faults(summaries: Sequence[Summary]) -> list[Outage]:
    """Return all outages that occur in every run, also those outside the counted time."""
    return _shared([summary.outages for summary in summaries])


def effect_of(summary: Summary, outage: Outage) -> OutageEffect:
    """Look up the effect of a shared outage in one run."""
    return _effect_among(summary.effects, outage)


def tier_effect_of(summary: Summary, outage: Outage) -> TierEffect:
    """Look up the effect of a shared storage outage in one run."""
    return _effect_among(summary.tier.effects, outage)


def _effect_among(effects: Sequence[_Effect], outage: Outage) -> _Effect:
    """`effects` are in the order in which their outages began."""
    index = bisect_left(effects, round(outage.start_s), key=lambda effect: round(effect.outage.start_s))
    while _identity(effects[index].outage) != _identity(outage):
        index += 1
    return effects[index]


def tier_kinds(summaries: Iterable[Summary]) -> list[str]:
    """Return the distinct kinds of storage, in order of first appearance."""
    return list(dict.fromkeys(summary.tier.kind for summary in summaries))


def unshared_outages(summaries: Sequence[Summary]) -> list[str]:
    """A sentence on the outages that get no rows, because some runs lack them."""
    shared = {_identity(outage) for outage in _shared([_outages_with_effects(run) for run in summaries])}
    affected = 0
    for run in summaries:
        if any(_identity(outage) not in shared for outage in _outages_with_effects(run)):
            affected += 1
    if not affected:
        return []
    return [
        f"{affected} of the {len(summaries)} runs had outages that other runs did not have. "
        "These count in every mean, but are not listed separately."
    ]


def span(outage: Outage) -> str:
    """Format an outage's period, such as `40–65 s` or `from 40 s on`."""
    if outage.end_s is None:
        return f"from {run_time(outage.start_s, 0)} on"
    is_brief = outage.end_s - outage.start_s < 1  # Whole seconds would make it "10–10 s" or "15–16 s".
    return run_span(outage.start_s, outage.end_s, 2 if is_brief else 0, "–")


def is_too_short_for_traffic(summary: Summary) -> bool:
    """Whether the cool-down is more than twice as long as the measurement window.

    Traffic is counted until the run ends, but observations only in the window. In such a run, the idle
    network's keep-alives and polls can outweigh the bytes that the observations caused. The factor is a rule
    of thumb: at about that point they were half of caching's traffic, with a reading every second.
    """
    run = summary.run
    return run.duration_s - run.stop_s > 2 * (run.stop_s - run.warmup_s)


def recovered_after(effect: OutageEffect) -> float | None:
    """Return the recovery time in seconds: `inf` if delivery did not recover, None if unknown."""
    return inf if effect.recovery.state == "not back" else effect.recovery.after_s


def least_recovery_s(effects_by_run: Iterable[Sequence[OutageEffect]]) -> float:
    """A lower bound for the longest recovery of a run, as a mean over the runs. 0 if no dip is known."""
    bounds_s = [
        max((effect.recovery.after_s or effect.recovery.at_least_s or 0.0 for effect in effects), default=0.0)
        for effects in effects_by_run
    ]
    return rounded_down_s(sum(bounds_s) / len(bounds_s))


def or_infinity(value_s: float | None) -> float:
    """Convert a summary's None back to infinity."""
    return inf if value_s is None else value_s


def _outages_with_effects(run: Summary) -> list[Outage]:
    return [effect.outage for effect in run.effects] + [effect.outage for effect in run.tier.effects]


def _shared(outages_by_run: Sequence[Sequence[Outage]]) -> list[Outage]:
    """Return the outages of the first list that occur in every list."""
    if not outages_by_run:
        return []
    shared = list(outages_by_run[0])
    for outages in outages_by_run[1:]:
        identities = {_identity(outage) for outage in outages}
        shared = [outage for outage in shared if _identity(outage) in identities]
    return shared


def _identity(outage: Outage) -> tuple[str, str, str, int]:
    """Identify an outage across runs. The start is rounded, because Mininet applies faults a little late."""
    return outage.kind, outage.subject, outage.detail, round(outage.start_s)
