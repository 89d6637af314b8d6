"""Combines the checks into a verdict, and compares a run's figures with its expectations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import mode
from typing import Any

from topologies import figures
from topologies.manifest import Manifest
from topologies.metrics.checks import clients, coverage, service, stored_data
from topologies.metrics.checks.airtime import over_budget
from topologies.metrics.checks.blame import Blame
from topologies.metrics.checks.flows import flow_loss
from topologies.metrics.checks.jobs import job_incomplete
from topologies.metrics.checks.recovery import not_recovered
from topologies.metrics.checks.store_history import not_linearizable
from topologies.metrics.checks.viewers import viewers_unanswered
from topologies.metrics.clients.totals import StoreUse
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.resources import noun_of
from topologies.metrics.ledger.totals import Limit
from topologies.metrics.network.flows import Flows
from topologies.metrics.timeliness.viewers import Viewing
from topologies.metrics.verdict import Bottleneck, Check, Expectation, RunVerdict, State
from topologies.rules.reports import JOB_UNFINISHED
from topologies.rules.runs import NO_SAMPLES, PROGRAM_FAILED
from topologies.spec.tables.expectations import parse_expectations
from underlay.diagnostics import Diagnostic

_TIMED = ("not_recovered", "missed_deadline", "unavailable")
"""Checks that depend on timing. A correct protocol can fail them if the emulating machine is too slow."""
_OPTIONAL = ("unanswered", "viewers_unanswered", "unfinished", "flow_loss", "job_incomplete", "overloaded")
"""Further checks that depend on timing, which only some specs have."""
_ABOUT_OBSERVATIONS = ("lost", "stored_twice", "out_of_order", *_TIMED)
_INVALID = "The run is INVALID, so it says nothing about the protocol."
_NOT_JUDGED = Check("unknown", "The links did not behave as specified.")


def judge(
    analysis: DeliveryAnalysis,
    use: StoreUse,
    flows: Flows | None,
    viewers: Viewing | None = None,
    doubts: Sequence[Diagnostic] = (),
) -> RunVerdict:
    """Run every check. `doubts` are the run's diagnostics, among them those about its programs' figures."""
    trace = analysis.trace
    accounts = analysis.accounts
    outages = analysis.outages
    limits = analysis.ledger.limits
    blame = Blame(analysis)
    victims = _victims(trace.manifest, outages)
    gaps = service.gaps_of(analysis, victims)
    reordered = service.reordered(analysis.to_sink)
    checks = {
        "lost": stored_data.lost(trace, blame),
        "stored_twice": stored_data.stored_twice(trace, blame),
        "out_of_order": stored_data.out_of_order(trace, blame, reordered),
        "not_linearizable": not_linearizable(trace, blame),
        "not_recovered": not_recovered(analysis, blame),
        "missed_deadline": service.missed_deadline(accounts, outages, victims),
        "unavailable": service.unavailable(gaps, accounts, victims),
        "stale": service.stale(trace, blame),
        "died": service.died(trace, outages),
    }
    if not trace.manifest.has_sensors:
        checks |= dict.fromkeys(_ABOUT_OBSERVATIONS, Check("not applicable", "The spec has no sensors."))
    _add_workload_checks(checks, analysis, use, flows, blame)
    if viewers and viewers.requests:
        checks["viewers_unanswered"] = viewers_unanswered(viewers)
    if trace.manifest.own_figures:
        checks["figures_missing"] = _figures_missing(doubts)
    state, sentence = _conclusion(checks)
    if state == "safe" and not trace.manifest.has_sensors:
        quoted = ("unanswered", "not_linearizable") if use.clients else ("flow_loss", "died")
        sentence = " ".join(checks[name].sentence for name in quoted if name in checks)
    overload = coverage.bottleneck(analysis.growing_backlog) if analysis.growing_backlog else ""
    if trace.manifest.is_unreliable:
        overload = ""
        _discard_timed_checks(checks)
        broken = [check.sentence for check in checks.values() if check.result == "broken"]
        state = "not judged"
        sentence = " ".join([_INVALID, *broken])
    return RunVerdict(
        state=state,
        sentence=sentence,
        checks=checks,
        unavailable_s=_unavailable_s(analysis, gaps),
        unavailable_max_s=round(gaps[0].end_s - gaps[0].start_s, 6) if gaps else 0.0,
        reordered=reordered,
        reordered_across=service.reordered_across(analysis.to_sink),
        busiest_link=_busiest(limits, "link", "channel", "duty-cycle"),
        busiest_device=_busiest(limits, "processor"),
        overload=overload,
        unmeasured=coverage.not_measured(trace.schedule, is_recovering=analysis.is_recovering),
    )


def expectations(table: Mapping[str, float | str], row: Mapping[str, Any]) -> tuple[Expectation, ...]:
    """Compare a row of `summary.csv` with a valid spec's `[expect]`."""
    # The names come from the table, because a simulated run has none of its programs' figures.
    stems = [name.partition("_of_")[0] for name in table if not figures.named(name)]
    own = [stem.removesuffix(f"_{statistic}") for stem in stems for statistic in figures.STATISTICS]
    results: list[Expectation] = []
    for name, conditions in parse_expectations(table, own).items():
        value = row.get(name)
        wanted = ", ".join(map(str, conditions))
        is_met = all(condition.holds(value) for condition in conditions)
        results.append(Expectation(name, wanted, value, is_met))
    return tuple(results)


def _figures_missing(doubts: Sequence[Diagnostic]) -> Check:
    """Counts the patterns that matched nothing, and the programs that ended with an error."""
    failures = [doubt for doubt in doubts if doubt.code == PROGRAM_FAILED.code]
    problems = failures + [doubt for doubt in doubts if doubt.code == NO_SAMPLES.code]
    if not problems:
        return Check("passed", "Every figure has samples.", 0)
    first = problems[0]
    return Check("degraded", f"On {first.subjects[0]}, {first.message}.", len(problems))


def _add_workload_checks(
    checks: dict[str, Check], analysis: DeliveryAnalysis, use: StoreUse, flows: Flows | None, blame: Blame
) -> None:
    """Add the checks that only some runs have: of clients, flows, changes, jobs, load and coverage."""
    trace = analysis.trace
    if use.clients:
        observations = checks["not_linearizable"] if trace.manifest.has_sensors else None
        checks["not_linearizable"] = clients.with_client_history(observations, use, blame)
        checks["unanswered"] = clients.unanswered(use, use.clients, trace)
    elif flows and not trace.manifest.has_sensors:
        checks["flow_loss"] = flow_loss(flows)
    if use.changes:
        checks["unfinished"] = clients.unfinished(use.changes, trace, blame)
    if trace.jobs or any(diagnostic.code == JOB_UNFINISHED.code for diagnostic in trace.manifest.diagnostics):
        checks["job_incomplete"] = job_incomplete(trace.jobs, trace.manifest.duration_s)
    overspending = analysis.accounts.resources.overspending()
    if overspending:
        checks["over_budget"] = over_budget(overspending, trace.manifest)
    if analysis.growing_backlog:
        checks["overloaded"] = coverage.overloaded(analysis.growing_backlog)
    unmeasured = coverage.unmeasured(trace.schedule, is_recovering=analysis.is_recovering)
    if unmeasured:
        checks["unmeasured"] = unmeasured


def _discard_timed_checks(checks: dict[str, Check]) -> None:
    """Mark the checks that depend on timing as not judged, because an invalid run's timing is wrong."""
    for name in _TIMED:
        if checks[name].result != "not applicable":
            checks[name] = _NOT_JUDGED
    for name in _OPTIONAL:
        if name in checks:
            checks[name] = _NOT_JUDGED


def _unavailable_s(analysis: DeliveryAnalysis, gaps: Sequence[service.Gap]) -> dict[str, float]:
    """Sum the gaps of each subject. A run without gaps or outages lists no subjects."""
    if not gaps and not analysis.outages:
        return {}
    totals_s = dict.fromkeys(analysis.accounts.unavailable, 0.0)
    for gap in gaps:
        totals_s[gap.subject] = totals_s.get(gap.subject, 0.0) + (gap.end_s - gap.start_s)
    return {subject: round(total_s, 6) for subject, total_s in sorted(totals_s.items())}


def _conclusion(checks: dict[str, Check]) -> tuple[State, str]:
    causes = RunVerdict(checks=checks).causes
    if not causes:
        return "safe", f"No acknowledged observation was lost, and {checks['missed_deadline'].sentence}"
    main_cause = causes[0]
    check = checks[main_cause]
    if main_cause == "missed_deadline":  # it names the ledger's main reason
        return "degraded", check.sentence
    state: State = "broken" if check.result == "broken" else "degraded"
    faults = _blamed_faults(main_cause, check)
    if not faults:
        return state, check.sentence
    # A guarantee must hold despite faults, so show them as context and not as the cause.
    if state == "broken":
        faults = f"at that time: {faults}"
    return state, f"{check.sentence.removesuffix('.')} ({faults})."


def _blamed_faults(name: str, check: Check) -> str:
    """The faults to mention after a failed check's sentence. Empty if its evidence blames none."""
    if name == "unavailable":
        # Use only the first evidence, because the rest may be about subjects that the sentence does not name.
        first = check.evidence[0]
        faults = first.blame if first.subject == service.STORAGE else first.blame[:1]
        return ", ".join(faults)
    blames = [evidence.blame for evidence in check.evidence if evidence.blame]
    if not blames:
        return ""
    if name == "lost":
        # Name all the faults, because data is lost only if several replicas fail.
        return ", ".join(mode(blames))
    # Name the fault that the evidence most often blames first.
    return mode([blame[0] for blame in blames])


def _victims(manifest: Manifest, outages: Sequence[Outage]) -> frozenset[str]:
    """The devices that `--kill` chose. Its crashes replace the spec's faults, so their numbers come first."""
    kill_numbers = range(1, (manifest.kills or 0) + 1)
    return frozenset(
        outage.subject for outage in outages if any(number in kill_numbers for number in outage.numbers)
    )


def _busiest(limits: Sequence[Limit], *resources: str) -> Bottleneck | None:
    for limit in limits:
        if limit.resource in resources:
            noun = noun_of(limit.resource, limit.name)
            name = limit.name if limit.resource in ("link", "processor") else noun
            return Bottleneck(name, limit.utilisation, limit.peak_utilisation, limit.peak_at_s)
    return None
