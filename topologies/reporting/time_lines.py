"""Chooses the runs whose time lines a report or `--plot` shows, and builds their charts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from math import inf

from topologies.metrics.records.job_attempts import read_histories
from topologies.metrics.records.trace_data import has_end_record
from topologies.reporting.answer.phrases import naming_in_words
from topologies.reporting.answer.store import STORE_NAMES
from topologies.reporting.charts.job_lanes import job_chart
from topologies.reporting.charts.lanes import Chart, time_text
from topologies.reporting.playback.axis import Axis
from topologies.reporting.playback.excerpts import TRACE_BYTES_MAX, Excerpt, Excerpts, excerpt_of
from topologies.reporting.shown_runs import ShownRun, labels_of


def store_charts(
    shown: Sequence[ShownRun], trace_bytes_max: float = TRACE_BYTES_MAX, excerpts: Excerpts | None = None
) -> list[Chart]:
    """A time line for each kind of store: of its first seed's runs, the one that was unavailable longest.

    Runs whose trace is incomplete, or larger than `trace_bytes_max`, are passed over.
    """
    excerpts = {} if excerpts is None else excerpts
    by_kind: defaultdict[str, list[ShownRun]] = defaultdict(list)
    for run in shown:
        if run.manifest.storage in STORE_NAMES and _is_readable(run, trace_bytes_max):
            by_kind[run.manifest.storage].append(run)
    charts = []
    for kind, runs in by_kind.items():
        first_seed = [run for run in runs if run.row.seed == runs[0].row.seed]
        # Differences below a tenth of a second do not show.
        run = max(first_seed, key=lambda run: round(run.summary.tier.unavailable_s, 1))
        title = f"The {STORE_NAMES[kind]} store over time{_which(run, runs)}"
        charts.append(_labelled(_store_chart(run, excerpt_of(run.folder, excerpts), title), run))
    return charts


def job_charts(
    shown: Sequence[ShownRun], trace_bytes_max: float = TRACE_BYTES_MAX, excerpts: Excerpts | None = None
) -> list[tuple[str, Chart]]:
    """The name and time line of each job of one run: the first of those that repeated the most tasks.

    The same runs are passed over as in `store_charts`.
    """
    with_attempts = [run for run in shown if run.summary.job_repeated_tasks is not None]
    runs = [run for run in with_attempts if _is_readable(run, trace_bytes_max)]
    if not runs:
        return []
    run = max(runs, key=lambda run: run.summary.job_repeated_tasks or 0)
    charts = []
    excerpt = excerpts.get(run.folder) if excerpts else None
    for job in excerpt.jobs if excerpt else read_histories(run.folder):
        title = f"The job “{job.name}” over time{_which(run, runs)}"
        chart = job_chart(title, job, run.manifest, run.summary.outages)
        charts.append((job.name, _labelled(chart, run)))
    return charts


def _which(run: ShownRun, runs: Sequence[ShownRun]) -> str:
    """The end of a title, which tells the run from the others."""
    if len(runs) == 1:
        return ""
    name = naming_in_words([other.row for other in runs])(run.row)
    return f" ({name}, seed {run.row.seed}; one of {len(runs)} runs)"


def _is_readable(run: ShownRun, trace_bytes_max: float) -> bool:
    return (run.folder / "trace.jsonl").stat().st_size <= trace_bytes_max and has_end_record(run.folder)


def _store_chart(run: ShownRun, excerpt: Excerpt, title: str) -> Chart:
    end_s = run.manifest.duration_s
    lanes, notes = excerpt.store_lanes, excerpt.store_notes
    axis = Axis(end_s, ((outage.start_s, outage.until(end_s)) for outage in run.summary.outages))
    if not axis.stretched:
        return Chart(title, lanes, 0.0, end_s, notes=notes)
    stretch = f"The axis is uneven: the time around faults is {axis.stretch:.0f} times as wide."
    times_s = [0, end_s, *(round(t_s) for period in (*axis.faults, *axis.stretched) for t_s in period)]
    ticks = {t_s: time_text(t_s, end_s, 0) for t_s in times_s}
    return Chart(title, lanes, 0.0, end_s, axis.share, [*notes, stretch], ticks)


def _labelled(chart: Chart, run: ShownRun) -> Chart:
    """The chart with the names that the user gave the devices."""
    labelled = labels_of([run]).in_text
    lanes = [
        lane._replace(
            name=labelled(lane.name),
            spans=[span._replace(label=labelled(span.label)) for span in lane.spans],
            marks=[mark._replace(label=labelled(mark.label)) for mark in lane.marks],
        )
        for lane in chart.lanes
    ]
    return chart._replace(lanes=lanes, notes=list(map(labelled, chart.notes)))


def printed_charts(shown: Sequence[ShownRun], figure: str | None) -> list[Chart]:
    """The time lines that `--figure` names: `store`, `job`, or by default all. Empty for any other name."""
    excerpts: Excerpts = {}
    store = store_charts(shown, inf, excerpts) if figure in ("store", None) else []
    jobs = job_charts(shown, inf, excerpts) if figure in ("job", None) else []
    return store + [chart for _, chart in jobs]
