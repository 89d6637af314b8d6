"""The notebook view of a run or a comparison: the answer, a chart of the report, and all key figures."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from topologies.notebook_view import Chart, View, location_note
from topologies.ranking.contenders import RunRow, contenders_of, naming, swept_keys
from topologies.reporting.answer.programs import are_plain
from topologies.reporting.charts.palette import SERIES_COLOURS, Palette
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.grouping import counted, fabric_label
from topologies.reporting.key_figures import entries, footnotes, headings
from topologies.reporting.program_tables import fault_notes, grids, plain_facts
from topologies.reporting.shown_runs import ShownRun, labels_of
from topologies.reporting.verdicts import unmet_expectations
from topologies.reporting.without_sensors import answer_to

_CHART_PX = 760
_COLOURS = {"ink": "#1a1a1a", "muted": "#666666", "rule": "#dddddd", "paper": "#ffffff", "alert": "#c62828"}
_COLOURS |= {f"series-{number}": colour for number, colour in enumerate(SERIES_COLOURS, 1)}
"""The CSS variables of a chart. In a report, the style sheet defines them."""


def runs_view(runs: Sequence[ShownRun], folder: Path) -> View:
    rows = [run.row for run in runs]
    if are_plain(rows):
        return _plain_view(runs, folder)
    name_of = naming(rows)
    contenders = contenders_of(rows)
    summaries = [run.summary.called(name_of(run.row)) for run in runs]
    title = f"{runs[0].manifest.heading} · {fabric_label(summaries)}"
    seeds = max(contender.seeds for contender in contenders)
    if seeds > 1:
        title += f" · means of {seeds} seeds"
    unmet = unmet_expectations(summaries)
    most_victims = max(row.k for row in rows)
    hardest_hit = [summary for summary, row in zip(summaries, rows, strict=True) if row.k == most_victims]
    figures = entries(contenders, hardest_hit)
    notes = [*footnotes(figures), *fault_notes(runs), location_note(folder)]
    if most_victims:
        notes.insert(0, f"Unless a row says otherwise, it shows the runs with {most_victims} down.")
    columns = ["", *headings(contenders)]
    labels = labels_of(runs)
    table = [[labels.in_text(entry.label), *entry.cells] for entry in figures]
    answer = list(map(labels.in_text, answer_to(runs)))
    return View(title, answer, unmet, columns, table, notes=notes, diagnostics=diagnostics_of(runs))


def _plain_view(runs: Sequence[ShownRun], folder: Path) -> View:
    """A view has one table, so the rows of the others become notes."""
    in_text = labels_of(runs).in_text
    first, *others = grids(runs)
    notes = [*first.notes, *fault_notes(runs)]
    for traffic in others[-1:]:
        for label, *cells in traffic.rows:
            parts = [
                f"{title} {cell}" for title, cell in zip(traffic.headings[1:], cells, strict=True) if cell
            ]
            notes.append(f"{label.strip()}: {', '.join(parts)}")
    return View(
        " · ".join([runs[0].manifest.heading, *plain_facts(runs)]),
        list(map(in_text, answer_to(runs))),
        unmet_expectations([run.summary for run in runs]),
        first.headings,
        [[in_text(label), *cells] for label, *cells in first.rows],
        notes=[*map(in_text, notes), location_note(folder)],
        diagnostics=diagnostics_of(runs),
    )


def sweep_chart(rows: Sequence[RunRow]) -> Chart | None:
    """The image that `compare --plot` saves. None if the runs are no sweep, or none is valid."""
    from topologies.reporting.charts.images import image_bytes
    from topologies.reporting.charts.sweep_figure import sweep_figure  # imports matplotlib
    from topologies.reporting.charts.sweeps import CAPTION
    from topologies.reporting.sweep import CHARTS_MAX, Sweep

    sweep = Sweep(rows)
    panels = sweep.main_panels()[:CHARTS_MAX]
    if not panels:
        return None
    image = image_bytes(sweep_figure(panels, sweep.series), Path("sweep.svg"), salt="sweep")
    return Chart(CAPTION, image.decode())


def runs_chart(runs: Sequence[ShownRun]) -> Chart | None:
    """A sweep's chart, else delivery over time, the clients' throughput, or the programs' samples."""
    from topologies.reporting.charts import samples, time_charts  # imports matplotlib
    from topologies.reporting.charts.images import image_bytes

    rows = [run.row for run in runs]
    if swept_keys(rows):
        return sweep_chart(rows)
    name_of = naming(rows)
    most_victims = max(run.row.k for run in runs)
    summaries = counted([run.summary.called(name_of(run.row)) for run in runs if run.row.k == most_victims])
    palette = Palette(summary.run.architecture for summary in summaries)
    if any(summary.delivery.expected for summary in summaries):
        caption = "On-time rate of generated data over time."
        drawings = time_charts.delivery(summaries, palette, _CHART_PX)
    elif all(summary.clients for summary in summaries):
        caption = "Answered calls per second."
        drawings = time_charts.throughput(summaries, palette)
    elif runs[0].manifest.sample_sources:
        figure = samples.samples_figure(runs[:1], samples.samples_of(runs[0]))
        image = image_bytes(figure, Path("samples.svg"), salt="samples")
        return Chart(f"The samples of seed {runs[0].row.seed}. {samples.CAPTION}", image.decode())
    else:
        return None
    return Chart(caption, _svg_document(drawings["wide"]))


def _svg_document(element: str) -> str:
    """Give a report's `<svg>` element what it otherwise gets from the page: namespaces, font and colours."""
    opening_tag, _, content = element.partition(">")
    view_box = re.findall(r'viewBox="[^"]+"', opening_tag)[0]
    namespaces = 'xmlns="http://www.w3.org/2000/svg" xmlns:xlink="http://www.w3.org/1999/xlink"'
    colours = "; ".join(f"--{name}: {colour}" for name, colour in _COLOURS.items())
    style = f"font-family: sans-serif; stroke-linejoin: round; {colours}"
    return f'<svg {namespaces} {view_box} width="{_CHART_PX}" style="{style}">{content}'
