"""Gathers the diagnostics of runs that are shown together."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from topologies.comparison_index import incompleteness
from topologies.metrics.across_runs.failed_machines import failed_machine_diagnostics
from topologies.metrics.ledger.outage_index import stops
from topologies.reporting.shown_runs import ShownRun
from topologies.rules.reports import ASSUMED_DISK, JOB_TOO_EARLY, JOB_UNFINISHED
from underlay.diagnostics import Diagnostic, visible
from underlay.tracing.trace import NODES


def diagnostics_of(runs: Sequence[ShownRun], extra: Iterable[Diagnostic] = ()) -> tuple[Diagnostic, ...]:
    """Collect and group the diagnostics, without ignored codes. They use the runs' displayed names."""
    diagnostics = list(extra)
    for parent in dict.fromkeys(run.folder.parent for run in runs):
        diagnostics += incompleteness(parent)
    several_names = len({run.name for run in runs}) > 1
    for run in runs:
        names = () if run.row.facts.plain and not several_names else (run.name,)
        for diagnostic in _of_run(run):
            if diagnostic.architectures:
                diagnostics.append(replace(diagnostic, architectures=names))
            else:
                diagnostics.append(diagnostic)
    diagnostics += failed_machine_diagnostics([(run.manifest, run.summary) for run in runs])
    # One run's spec must not hide the warnings of a run from another folder.
    codes = runs[0].manifest.ignore if runs else ()
    ignored_by_all = [code for code in codes if all(code in run.manifest.ignore for run in runs)]
    return visible(diagnostics, ignored_by_all)


def _how_to_finish_a_job(run: ShownRun) -> str:
    permanent = [outage for outage in run.summary.outages if outage.permanent and stops(outage, NODES)]
    for outage in permanent:
        if outage.subject == run.manifest.sink:
            return (
                f"The sink coordinates jobs, and never returned ({outage.label}). End that fault with for_s."
            )
    hint = "For more time, raise duration_s and cooldown_s, or leave both out."
    if any(effect.outage in permanent for effect in run.summary.tier.effects):
        hint += " If too few storage hosts are left, end their faults with for_s instead."
    return hint


def _of_run(run: ShownRun) -> Iterator[Diagnostic]:
    yield from run.summary.diagnostics
    foreseen = {(diagnostic.code, diagnostic.key) for diagnostic in run.summary.diagnostics}
    for job in run.jobs():
        for diagnostic in job.diagnostics:
            if (diagnostic.code, diagnostic.key) not in foreseen:
                yield replace(diagnostic, architectures=(run.name,))
        if job.state != "done":
            prefix = f"job {job.name}: "
            problem = job.problem.removeprefix(prefix)
            hint = ""
            if job.state == "unfinished":
                hint = _how_to_finish_a_job(run)
            yield JOB_UNFINISHED(
                f"{prefix}{job.state}, {problem}{job.repetitions}", hint, architectures=[run.name]
            )
        elif job.missed > job.missed_late:
            on_time = job.missed - job.missed_late
            yield JOB_TOO_EARLY(
                f"a job ran before all of its on-time observations were stored ({on_time:,} missing)",
                "Increase job.at_s or cooldown_s.",
                subjects=[job.name],
                architectures=[run.name],
                magnitude=on_time,
            )
    if run.summary.clients and run.summary.tier_cost:
        for name, host in run.summary.tier_cost.hosts.items():
            if host.disk_assumed:
                hint = "Set `disk` in a [[device]] table."
                yield ASSUMED_DISK(f"the storage price assumes {host.disk}", hint, subjects=[name])
