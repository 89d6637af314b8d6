"""Combines the checks into a verdict, and compares a run's figures with its expectations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import mode
from typing import Any

from topologies.metrics.checks import service, stored_data
from topologies.metrics.checks.blame import Blame
from topologies.metrics.checks.store_history import not_linearizable
from topologies.metrics.delivery import Pairs
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData
from topologies.metrics.verdict import Check, Expectation, RunVerdict, State
from topologies.spec.expectations import parse_expectations


def judge(trace: TraceData, pairs: Pairs, to_sink: Pairs, outages: Sequence[Outage]) -> RunVerdict:
    """Run every check. `pairs` covers all subscribers."""
    blame = Blame(trace, outages)
    periods = service.unavailability(trace, to_sink, outages)
    reordered = service.reordered(to_sink)
    checks = {
        "lost": stored_data.lost(trace, blame),
        "stored_twice": stored_data.stored_twice(trace, blame),
        "out_of_order": stored_data.out_of_order(trace, blame, reordered),
        "not_linearizable": not_linearizable(trace, blame),
        "unavailable": service.unavailable(periods, trace.manifest.deadline_s, blame),
        "missed_deadline": service.missed_deadline(trace, pairs, blame),
        "stale": service.stale(trace, blame),
    }
    state, sentence = _conclusion(checks)
    return RunVerdict(
        state=state,
        sentence=sentence,
        checks=checks,
        unavailable_s={name: round(sum(b - a for a, b in each), 6) for name, each in periods.items()},
        reordered=reordered,
        busiest_link=trace.busy_links.busiest(),
        busiest_device=trace.busy_devices.busiest(),
    )


def expectations(table: Mapping[str, float | str], row: Mapping[str, Any]) -> tuple[Expectation, ...]:
    """Compare a row of `summary.csv` with a spec's `[expect]`."""
    return tuple(
        Expectation(name, ", ".join(map(str, wanted)), row[name], all(c.holds(row[name]) for c in wanted))
        for name, wanted in parse_expectations(table).items()
    )


def _conclusion(checks: dict[str, Check]) -> tuple[State, str]:
    causes = RunVerdict(checks=checks).causes
    if not causes:
        return "safe", f"No acknowledged observation was lost, and {checks['missed_deadline'].sentence}"
    check = checks[causes[0]]
    blamed = mode([each.blame[0] for each in check.evidence if each.blame] or [""])
    sentence = f"{check.sentence.removesuffix('.')} ({blamed})." if blamed else check.sentence
    return "broken" if check.result == "broken" else "degraded", sentence
