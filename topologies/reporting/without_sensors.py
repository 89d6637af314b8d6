"""What is shown of runs whose spec has no sensors: clients or traffic, and nothing about delivery."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import TYPE_CHECKING

from topologies.figures import BYTES, COUNT, Cost, Delivery, Figure
from topologies.metrics.incidents import incidents_by_run
from topologies.metrics.summary import Summary
from topologies.reporting.grouping import architectures, counted
from topologies.reporting.rows import Line, Spread, store_lines

if TYPE_CHECKING:
    from topologies.reporting.shown_runs import ShownRun

ANSWER = "The spec has no sensors, so only traffic and energy were measured."
_FIGURES = (
    Figure("traffic.bytes_on_air", BYTES, label="bytes on all links"),
    Figure("traffic.frames", COUNT, label="packets on all links"),
    Figure("traffic.lost_frames", COUNT, label="packets lost on a link"),
    Figure("traffic.cut_frames", COUNT, label="packets dropped by a fault", rare=True),
    Delivery.queue_dropped,
    Delivery.collisions,
    Cost.load_max_over_mean,
    Cost.energy_mean_j,
    Cost.battery_energy_mean_j,
    Cost.lifetime_s,
)


def applies(summaries: Sequence[Summary]) -> bool:
    return bool(summaries) and not any(summary.run.has_sensors for summary in summaries)


def only_traffic(summaries: Sequence[Summary]) -> bool:
    """Whether the runs have neither sensors nor clients."""
    return applies(summaries) and not any(summary.clients for summary in summaries)


def lines(summaries: Sequence[Summary]) -> list[Line]:
    """No row of the traffic has a best value: nothing says what it achieved."""
    groups = architectures(counted(summaries))
    found = [] if only_traffic(summaries) else store_lines(summaries)
    for figure in _FIGURES:
        spreads = {name: Spread.of(map(figure.of, runs)) for name, runs in groups.items()}
        if any(spread and (spread.mean or not figure.rare) for spread in spreads.values()):
            found.append(Line(figure.label, None, figure.unit.format, spreads, "Traffic and energy"))
    return found


def counted_time(summary: Summary) -> str:
    run = summary.run
    if summary.clients:
        return f"calls from {run.warmup_s:g} to {run.stop_s:g} s, deadline {run.deadline_s:g} s"
    return f"traffic from {run.warmup_s:g} to {run.duration_s:g} s, energy to {run.stop_s:g} s"


def render(shown: Sequence[ShownRun], warnings: Sequence[str]) -> str:
    """The report as HTML."""
    from topologies.reporting.answer.sentences import answer
    from topologies.reporting.charts.palette import Palette
    from topologies.reporting.html.store import store_section
    from topologies.reporting.html.templates import render_page
    from topologies.reporting.verdicts import tally, worst_runs

    summaries = [run.summary for run in shown]
    groups = architectures(counted(summaries))
    palette = Palette(architectures(summaries))
    return render_page(
        "reporting/html/without_sensors.html.j2",
        summaries[0].run.name,
        answer=[ANSWER] if only_traffic(summaries) else answer([run.row for run in shown]),
        palette=palette,
        store=store_section(counted(summaries), palette),
        parts=[(part, list(rows)) for part, rows in groupby(lines(summaries), lambda line: line.part)],
        counted=counted_time(summaries[0]),
        fabric="SIMULATED" if summaries[0].run.simulated else summaries[0].run.fabric,
        warnings=warnings,
        doubtful=[summary.run for summary in summaries if summary.run.validity != "valid"],
        incidents=incidents_by_run(summaries),
        tallies={name: tally(runs) for name, runs in groups.items()},
        worst_runs=worst_runs(summaries),
        notes=list(dict.fromkeys(note for run in shown for note in run.manifest.notes)),
        commands=list(dict.fromkeys(run.manifest.command for run in shown if run.manifest.command)),
    )
