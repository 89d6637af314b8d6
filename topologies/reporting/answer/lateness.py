"""Words how late the machine was in runs that still count, and which figures that can distort."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.formats import exact_seconds, seconds
from topologies.reporting.answer.contenders import RunRow


def lateness_clauses(runs: Sequence[RunRow]) -> Iterator[str]:
    """One clause, or none if no run was late and counts. `runs` includes those that do not count."""
    late = [run for run in runs if run.tolerated_lateness_s is not None]
    if not late:
        return
    worst = max(late, key=lambda run: run.tolerated_lateness_s or 0.0)
    text = f"this machine was up to {seconds(worst.tolerated_lateness_s or 0.0)} late"
    if any(run.invalid for run in runs):
        text = f"in the runs that count, {text}"
    elif len(late) < len(runs):
        text += f" in {len(late)} of {len(runs)} runs"
    text += f", which is small beside the deadline of {exact_seconds(worst.row['deadline_s'])}"
    text += ". That can distort short latencies"
    if any(run.facts.store_was_hit or run.row.get("tier_unavailable_s") for run in late):
        text += ", and the store's downtime if the nodes were short of CPU"
    yield text
