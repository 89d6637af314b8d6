"""What is shown of runs whose spec has no sensors: clients or traffic, and nothing about delivery."""

from __future__ import annotations

from collections.abc import Sequence

from topologies.figures import BYTES, COUNT, Cost, Delivery, Figure
from topologies.formats import run_span, run_time
from topologies.metrics.summary import Summary
from topologies.ranking.contenders import naming
from topologies.reporting import flows
from topologies.reporting.answer.programs import are_plain, own_figures, plain_answer
from topologies.reporting.answer.sentences import answer
from topologies.reporting.demo import demo_note
from topologies.reporting.grouping import architectures, counted
from topologies.reporting.rows import Line, Spread, flow_lines, store_lines
from topologies.reporting.shown_runs import ShownRun

TRAFFIC = {
    "traffic": Figure("traffic.bytes_on_air", BYTES, label="bytes on all links"),
    "packets": Figure("traffic.frames", COUNT, label="packets on all links"),
    "lost": Figure("traffic.lost_frames", COUNT, label="packets lost on a link"),
    "dropped by faults": Figure("traffic.cut_frames", COUNT, label="packets dropped by a fault", rare=True),
    "dropped at queues": Delivery.queue_dropped,
}
"""By their headings in a plain network's table."""
_FIGURES = (
    *TRAFFIC.values(),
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


def answer_to(runs: Sequence[ShownRun], figure: str | None = None) -> list[str]:
    """The sentences of the answer, also for runs that have nothing to rank."""
    rows = [run.row for run in runs]
    if are_plain(rows):
        return answer(rows, figure)
    blocked = flows.blocked([run.summary for run in runs])
    if only_traffic([run.summary for run in runs]):
        name_of = naming(rows)
        summaries = [run.summary.called(name_of(run.row)) for run in runs]
        if own_figures(rows):
            return [*plain_answer(rows, figure), *flows.sentences(summaries), *blocked]
        return [
            *flows.sentences(summaries),
            *blocked,
            "The spec has no sensors, so only traffic and energy were measured.",
        ]
    sentences = answer(rows, figure)
    # They follow the headline, because a small terminal drops the last sentences.
    return [*sentences[:1], *demo_note(runs), *blocked, *sentences[1:]]


def lines(summaries: Sequence[Summary]) -> list[Line]:
    groups = architectures(counted(summaries))
    rows = [] if only_traffic(summaries) else store_lines(summaries)
    rows += flow_lines(summaries)
    for figure in _FIGURES:
        spreads = {name: Spread.of(map(figure.of, runs)) for name, runs in groups.items()}
        known_spreads = [spread for spread in spreads.values() if spread is not None]
        if figure.rare and all(spread.mean == 0 for spread in known_spreads):
            continue
        if known_spreads:
            rows.append(
                Line(figure.label, None, figure.unit.format, spreads, "Traffic and energy", figure.name)
            )
    return rows


def counted_time(summary: Summary) -> str:
    run = summary.run
    if summary.clients:
        return f"calls from {run_span(run.warmup_s, run.stop_s)}, deadline {run.deadline_s:g} s"
    return (
        f"traffic from {run_span(run.warmup_s, run.duration_s)}, flows and energy to {run_time(run.stop_s)}"
    )
