"""Chooses the runs whose time lines a report or `--plot` shows, and builds their charts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData, has_end_record
from topologies.reporting.answer.store import STORE_NAMES
from topologies.reporting.charts.lanes import Chart, time_text
from topologies.reporting.charts.store_lanes import StoreLanes
from topologies.reporting.playback.axis import Axis
from topologies.reporting.playback.section import TRACE_BYTES_MAX
from topologies.reporting.shown_runs import ShownRun, labels_of


def store_charts(shown: Sequence[ShownRun], trace_bytes_max: float = TRACE_BYTES_MAX) -> list[Chart]:
    """A time line for each kind of store: of its first seed's runs, the one that was unavailable longest.

    Runs whose trace is incomplete, or larger than `trace_bytes_max`, are passed over.
    """
    by_kind: defaultdict[str, list[ShownRun]] = defaultdict(list)
    for run in shown:
        is_small = (run.folder / "trace.jsonl").stat().st_size <= trace_bytes_max
        if run.manifest.storage in STORE_NAMES and is_small and has_end_record(run.folder):
            by_kind[run.manifest.storage].append(run)
    charts = []
    for kind, runs in by_kind.items():
        first_seed = [run for run in runs if run.row.seed == runs[0].row.seed]
        # Differences below a tenth of a second do not show.
        run = max(first_seed, key=lambda run: round(run.summary.tier.unavailable_s, 1))
        title = f"The {STORE_NAMES[kind]} store over time"
        if len(runs) > 1:
            title += f" ({run.row.name}, seed {run.row.seed}; one of {len(runs)} runs)"
        charts.append(_store_chart(run, title))
    return charts


def _store_chart(run: ShownRun, title: str) -> Chart:
    end_s = run.manifest.duration_s
    store = StoreLanes(DeliveryAnalysis(TraceData.of(run.folder)))
    labelled = labels_of([run]).in_text
    lanes = [
        lane._replace(
            name=labelled(lane.name),
            spans=[span._replace(label=labelled(span.label)) for span in lane.spans],
            marks=[mark._replace(label=labelled(mark.label)) for mark in lane.marks],
        )
        for lane in store.lanes
    ]
    axis = Axis(end_s, ((outage.start_s, outage.until(end_s)) for outage in run.summary.outages))
    if not axis.stretched:
        return Chart(title, lanes, 0.0, end_s, notes=store.notes)
    stretch = f"The axis is uneven: the time around faults is {axis.stretch:.0f} times as wide."
    times_s = [0, end_s, *(round(t_s) for period in (*axis.faults, *axis.stretched) for t_s in period)]
    ticks = {t_s: time_text(t_s, end_s, 0) for t_s in times_s}
    return Chart(title, lanes, 0.0, end_s, axis.share, [*store.notes, stretch], ticks)


def printed_charts(shown: Sequence[ShownRun], figure: str | None) -> list[Chart]:
    """The time lines that `--figure` names: `store`, or by default all. Empty for any other name."""
    return store_charts(shown, float("inf")) if figure in ("store", None) else []
