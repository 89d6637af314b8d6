"""The notebook view of a run or a comparison. Its text and figures are those of the terminal."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from topologies.notebook_view import View, location_note
from topologies.reporting.answer.contenders import contenders_of, naming
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.grouping import fabric_label
from topologies.reporting.key_figures import entries, footnotes, heading
from topologies.reporting.shown_runs import ShownRun
from topologies.reporting.verdicts import worst_runs
from topologies.reporting.without_sensors import answer_to


def runs_view(runs: Sequence[ShownRun], folder: Path) -> View:
    rows = [run.row for run in runs]
    name, contenders = naming(rows), contenders_of(rows)
    summaries = [run.summary.called(name(run.row)) for run in runs]
    title = f"{summaries[0].run.name} · {fabric_label(summaries)}"
    if (seeds := max(each.seeds for each in contenders)) > 1:
        title += f" · means of {seeds} seeds"
    unmet = [
        f"NOT MET in {worst.architecture}: {text}"
        for worst in worst_runs(summaries)
        for met, text in worst.expectations
        if not met
    ]
    k = max(row.k for row in rows)
    figures = entries(contenders, [each for each, row in zip(summaries, rows, strict=True) if row.k == k])
    notes = [*footnotes(figures), location_note(folder)]
    if k:
        notes.insert(0, f"Unless a row says otherwise, it shows the runs with {k} down.")
    headings, table = ["", *map(heading, contenders)], [[each.label, *each.cells] for each in figures]
    return View(title, answer_to(runs), unmet, headings, table, notes=notes, diagnostics=diagnostics_of(runs))
