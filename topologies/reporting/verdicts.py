"""Puts verdicts and expectations into words, for the terminal and the report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from topologies.explaining.replay_commands import of_evidence, replay_command
from topologies.formats import percent, run_span, run_time
from topologies.metrics.ledger.totals import Limit
from topologies.metrics.summary import Summary
from topologies.metrics.verdict import STATES, Evidence, RunVerdict
from topologies.reporting.grouping import architectures

CHECK_TITLES = {
    "lost": "Nothing lost",
    "stored_twice": "Stored once",
    "out_of_order": "Stored in order",
    "not_linearizable": "Linearizable",
    "unavailable": "Available",
    "missed_deadline": "On time",
    "stale": "Fresh",
    "not_recovered": "Recovered",
    "died": "No process died",
    "unanswered": "Clients answered",
    "viewers_unanswered": "Viewers answered",
    "unfinished": "Changes finished",
    "flow_loss": "Flows carried",
    "figures_missing": "Figures have samples",
    "job_incomplete": "Jobs complete",
    "over_budget": "Airtime lasts",
    "overloaded": "No overload",
    "unmeasured": "Everything measured",
}


class WorstRun(NamedTuple):
    """One architecture's worst verdict, and its expectations over all its runs."""

    architecture: str
    which: str
    """Names the run, such as `seed 3, the worst of 10 runs`. Empty if there is only one."""
    verdict: RunVerdict
    reason: str
    """Its main reason for misses, or empty."""
    busiest: list[str]
    """The busiest resource of each kind."""
    expectations: list[tuple[bool, str]]
    """For each expectation: whether every run met it, and a description."""

    @staticmethod
    def replay(evidence: Evidence) -> str:
        """The command that shows a finding of the verdict."""
        return replay_command("RUN", *of_evidence(evidence))


def worst_runs(summaries: Sequence[Summary]) -> list[WorstRun]:
    worst_by_architecture = []
    for name, runs in architectures(summaries).items():
        worst = max(runs, key=severity)
        which = f"seed {worst.run.seed}, the worst of {len(runs)} runs" if len(runs) > 1 else ""
        busiest = [limit_text(limit) for limit in worst.ledger.limits]
        worst_by_architecture.append(
            WorstRun(name, which, worst.verdict, worst.row["reason"], busiest, _expectations(runs))
        )
    return worst_by_architecture


def unmet_expectations(summaries: Sequence[Summary]) -> list[str]:
    """A line for each architecture and each key of `[expect]` that it did not meet."""
    lines: list[str] = []
    for name, runs in architectures(summaries).items():
        lines += [f"NOT MET in {name}: {text}" for met, text in _expectations(runs) if not met]
    return lines


def tally(runs: Sequence[Summary]) -> str:
    """Count the runs' verdicts, as in `8 safe, 2 degraded`. If all are equal, give just the word."""
    counts = Counter(run.verdict.state for run in runs)
    if len(counts) == 1:
        return runs[0].verdict.state
    return ", ".join(f"{counts[state]} {state}" for state in STATES if counts[state])


def worst_state(runs: Sequence[Summary]) -> str:
    states = [run.verdict.state for run in runs]
    return "broken" if "broken" in states else max(states, key=STATES.index)


def verdict_lines(summaries: Sequence[Summary]) -> list[str]:
    """A sentence for each architecture. A single one also gets its evidence and all its limits."""
    lines = []
    runs = worst_runs(summaries)
    for run in runs:
        which = f" ({run.which})" if run.which else ""
        lines.append(f"{run.architecture}{which} is {run.verdict.state}: {run.verdict.sentence}")
        if len(runs) == 1 or run.verdict.state == "broken":
            lines += _failed_checks(run)
        if run.reason:
            lines.append(f"- main reason: {run.reason}")
        busiest = run.busiest if len(runs) == 1 else run.busiest[:1]
        lines += (f"- {resource}" for resource in busiest)
        for met, text in run.expectations:
            outcome = "met" if met else "NOT MET"
            lines.append(f"- {outcome}: {text}")
    return lines


def _failed_checks(run: WorstRun) -> Iterator[str]:
    """Each check that did not pass, with one example and the command that replays it."""
    for name in run.verdict.named("broken", "degraded", "unknown"):
        check = run.verdict.checks[name]
        opening = f"- {name} ({check.result}):"
        if not check.evidence:
            yield f"{opening} {check.sentence}"
            continue
        if name != run.verdict.causes[0]:  # the verdict's own sentence describes the first cause
            opening += f" {check.sentence}"
        example = check.evidence[0]
        period = run_span(example.start_s, example.end_s, 1, "–")
        yield f"{opening} {example.subject}, {period}: {example.detail}"
        yield f"  watch: {run.replay(example)}"


def limit_text(limit: Limit) -> str:
    return (
        f"{limit.text}: {percent(limit.utilisation)} in use, "
        f"{percent(limit.peak_utilisation)} at its peak from {run_time(limit.peak_at_s)}"
    )


def severity(run: Summary) -> tuple[int, bool, float]:
    """A sort key that is highest for the worst run, and lowest for INVALID runs."""
    state_rank = -1 if run.run.is_unreliable else STATES.index(run.verdict.state)
    broke_promise = not run.verdict.promises_kept
    on_time_rate = run.ledger.fates.ratio or 0.0
    return state_rank, broke_promise, -on_time_rate


def _expectations(runs: Sequence[Summary]) -> list[tuple[bool, str]]:
    outcomes = []
    everything = [expectation for run in runs for expectation in run.expectations]
    for figure in dict.fromkeys(expectation.figure for expectation in everything):
        results = [expectation for expectation in everything if expectation.figure == figure]
        unmet = [expectation for expectation in results if not expectation.met]
        # Describe and count the runs that missed the expectation, or all runs if none did.
        described_results = unmet or results
        text = str(described_results[0])
        if len(results) > 1:
            text += f" ({len(described_results)} of {len(results)} runs)"
        outcomes.append((not unmet, text))
    return outcomes
