"""Chooses what each kind of result shows in a notebook. Words and figures are those of the commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import singledispatch
from pathlib import Path
from typing import Any

from topologies.checks.checking import Checked
from topologies.explaining.why import Why
from topologies.job_results import JobResult
from topologies.metrics.difference import Diff
from topologies.notebook_view import ROWS_MAX, View
from topologies.reporting.answer.contenders import contenders_of, naming
from topologies.reporting.answer.sentences import answer
from topologies.reporting.fabric_words import dilation_words
from topologies.reporting.html.jobs import plain
from topologies.reporting.rows import PARTIAL
from topologies.reporting.shown_runs import ShownRun, shown_runs
from topologies.reporting.terminal.screen_table import entries
from topologies.reporting.terminal.table import remarks
from topologies.reporting.verdicts import worst_runs
from topologies.results import Comparison, Run
from topologies.studies.campaigns import wording as campaign_wording
from topologies.studies.campaigns.results import Campaign
from topologies.studies.lifetime import table as lifetime_table
from topologies.studies.lifetime import wording as lifetime_wording
from topologies.studies.lifetime.results import LifetimeStudy
from underlay.errors import InputError

WARNINGS_MAX = 8


def view(result: object) -> View:
    """A folder that cannot be read any more gives the error's message, not a traceback."""
    try:
        return _view(result)
    except InputError as error:
        return View(repr(result), warnings=[str(error)])


def one_line(result: object) -> str:
    """The `repr` of a result whose fields would fill pages."""
    shown = view(result)
    return f"<{type(result).__name__} {': '.join([shown.title, *shown.answer[:1]])}>"


@singledispatch
def _view(result: object) -> View:
    raise TypeError(f"{type(result).__name__} has no view")


@_view.register
def _run(run: Run) -> View:
    group = run.with_baseline()
    found = _runs(shown_runs([each.folder for each in group.runs], group.names), run.folder)
    return found._replace(notes=[*(f"Job {job.name}: {_outcome(job)}" for job in run.jobs), *found.notes])


@_view.register
def _comparison(comparison: Comparison) -> View:
    marker = comparison.folder / Comparison.INCOMPLETE
    incomplete = [marker.read_text(encoding="utf-8").strip()] if marker.exists() else []
    if not comparison.runs:
        return View(repr(comparison), ["No run has finished."], incomplete)
    found = _runs(shown_runs([run.folder for run in comparison.runs], comparison.names()), comparison.folder)
    return found._replace(warnings=[*incomplete, *found.warnings])


@_view.register
def _campaign(campaign: Campaign) -> View:
    title = f"{campaign.grid.points[0].spec.name} · campaign"
    if missing := sum(1 for _ in campaign.missing()):
        words = f"Unfinished: {missing:,} of {len(campaign.grid):,} runs are missing."
        return View(title, [words], notes=[f"`birdhouse campaign {campaign.folder}` goes on."])
    return _with_table(
        View(
            title,
            campaign_wording.answer(campaign),
            list(campaign_wording.left_out(campaign)),
            notes=[*campaign_wording.notes(campaign), _where(campaign.folder)],
        ),
        campaign_wording.cell_rows(campaign),
    )


@_view.register
def _lifetime(study: LifetimeStudy) -> View:
    note = "Brackets hold 95 % intervals. They cover sampling, not the assumed failure rates and weather."
    return _with_table(
        View(
            f"{study.name} · lifetime, MODELLED",
            lifetime_wording.answer(study),
            list(lifetime_wording.warnings(study)),
            notes=[note, _where(study.folder)],
        ),
        lifetime_table.short_rows(study.outlooks),
    )


@_view.register
def _checked(checked: Checked) -> View:
    from birdhouse.cli.tables import check_table  # imports the whole command line

    columns = (map(str, column.cells) for column in check_table(checked).columns)
    number = len(checked.warnings)
    extent = " as far as it was checked" if checked.unchecked else ""
    words = f"The spec is valid{extent}, with {number or 'no'} warning{'s' * (number != 1)}."
    return View(checked.name, [words], checked.warnings, rows=list(zip(*columns, strict=True)))


@_view.register
def _diff(diff: Diff) -> View:
    changes = [each for each in diff.changes if each.a != each.b or each.within is not None]
    differing = sum(each.a != each.b for each in changes)
    traces = "are the same" if diff.same_trace else f"first differ at line {diff.first_difference}"
    rows = [
        {
            "figure": each.name,
            "a": plain(each.a),
            "b": plain(each.b),
            "change": "" if each.relative is None else f"{100 * each.relative:+.1f} %",
        }
        | (
            {"parity": {True: "within", False: "OUTSIDE", None: ""}[each.within]}
            if diff.across_fabrics
            else {}
        )
        for each in changes
    ]
    sentences = [
        f"Figures that differ: {differing} of {len(diff.changes)}. The traces {traces}.",
        *(f"{each.name}: {each.a} → {each.b}" for each in diff.settings),
    ]
    outside = [f"Outside the parity band: {each.name}." for each in changes if each.within is False]
    return _with_table(View(f"{diff.a} → {diff.b}", sentences, [*diff.warnings, *outside]), rows)


@_view.register
def _why(why: Why) -> View:
    """Each indented block of the text becomes a row, beside its heading."""
    sentences: list[str] = []
    blocks: dict[str, list[str]] = {}
    block = sentences
    for line in why.lines():
        if line.startswith("\n"):
            block = blocks.setdefault(line.strip("\n:"), [])
        else:
            block.append(line.removeprefix("  "))
    rows = [(heading, "\n".join(lines)) for heading, lines in blocks.items()]
    return View(" · ".join(filter(None, (why.run, why.subject))), sentences, rows=rows)


@_view.register
def _job(job: JobResult) -> View:
    return View(
        job.name,
        [_outcome(job)],
        [f"Bad records that were skipped: {job.bad_records:,}."] * bool(job.bad_records),
        job.table.columns,
        [[plain(cell) for cell in row] for row in job.table.rows[:ROWS_MAX]],
        len(job.table.rows),
    )


def _runs(runs: Sequence[ShownRun], folder: Path) -> View:
    rows = [run.row for run in runs]
    name, contenders = naming(rows), contenders_of(rows)
    summaries = [run.summary.called(name(run.row)) for run in runs]
    first = summaries[0].run
    fabric = "SIMULATED" if any(each.run.simulated for each in summaries) else first.fabric
    seeds = max(len({run.seed for run in each.runs}) for each in contenders)
    title = [first.name, fabric + dilation_words(each.run for each in summaries)]
    title += [f"means of {seeds} seeds"] * (seeds > 1)
    warnings = [
        f"NOT MET in {worst.architecture}: {text}"
        for worst in worst_runs(summaries)
        for met, text in worst.expectations
        if not met
    ] + remarks(summaries)
    warnings += dict.fromkeys(note for run in runs for note in run.manifest.notes)
    if more := len(warnings[WARNINGS_MAX:]):
        warnings[WARNINGS_MAX:] = [f"The report has {more:,} more."]
    table = [[entry.label, *entry.cells] for entry in entries(contenders)]
    notes = [_where(folder)]
    if any(PARTIAL in cell for row in table for cell in row):
        notes.insert(0, f"{PARTIAL} The mean of only those runs that have this figure.")
    if k := max(row.k for row in rows):
        notes.insert(0, f"Rows that name no number of machines are about the runs with {k} down.")
    headings = ["", *(each.name + " *" * any(run.invalid for run in each.runs) for each in contenders)]
    return View(" · ".join(title), answer(rows), warnings, headings, table, notes=notes)


def _with_table(found: View, rows: Sequence[Mapping[str, Any]]) -> View:
    cells = [[str(cell) for cell in row.values()] for row in rows[:ROWS_MAX]]
    return found._replace(headings=list(rows[0]) if rows else [], rows=cells, rows_total=len(rows))


def _outcome(job: JobResult) -> str:
    if job.state != "done":
        return f"{job.state} ({job.problem or 'no reason given'})."
    return f"{job.rows:,} rows from {job.records:,} records."


def _where(folder: Path) -> str:
    page = folder / "report.html"
    return f"report: {page}" if page.exists() else f"results: {folder}"
