"""Terminal tables that compare architectures, captured protocols, or two runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from rich import box
from rich.markup import escape
from rich.padding import Padding
from rich.table import Column, Table

from topologies.captures import CaptureAnalysis, protocol_rows
from topologies.metrics.across_runs.difference import Diff
from topologies.metrics.summary import Summary
from topologies.reporting import without_sensors
from topologies.reporting.device_labels import NO_LABELS, DeviceLabels
from topologies.reporting.grouping import architectures, fabric_label, unshared_outages
from topologies.reporting.rows import left_out, lines, without_batteries
from topologies.reporting.verdicts import tally, verdict_lines

OUTAGES_MAX = 4
"""With more outages, the table shows only the worst values. The report and summary.json list them all."""
_HEADINGS_WIDTH_MAX = 50
"""Wider headings get a compact layout, so that no word is split on a terminal of 80 columns."""
_PARITY_TEXTS = {True: "within", False: "[bold red]outside[/]", None: ""}


def comparison(
    summaries: Sequence[Summary], labels: DeviceLabels = NO_LABELS, *, power_is_stated: bool = True
) -> Table:
    """A column for each architecture, a row for each number; means over the seeds, with intervals.

    The best of a row is bold. A run that is not valid is marked in its column's heading and below the table.
    The rows about batteries need `power_is_stated`.
    """
    groups = architectures(summaries)
    if without_sensors.applies(summaries):
        rows = without_sensors.lines(summaries)
    else:
        rows = lines(summaries, OUTAGES_MAX)
    if not power_is_stated:
        rows = without_batteries(rows)
    footnotes = [*left_out(rows), *unshared_outages(summaries), *_validity_footnotes(summaries)]
    notes = footnotes + verdict_lines(summaries)
    compact = sum(len(name) + 3 for name in groups) > _HEADINGS_WIDTH_MAX
    headings = (_heading(name, runs, compact) for name, runs in groups.items())
    table = _table(_title(summaries), escape(labels.in_text("\n".join(notes))) or None, "", *headings)
    if compact:
        table.padding = (0, 0, 0, 0)
    part = ""
    for line in rows:
        if line.part != part:
            part = line.part
            table.add_section()
            table.add_row(f"[bold]{escape(labels.in_text(part))}[/bold]")
        best = line.best()
        cells = (f"[bold green]{line.text(name)}[/]" if name in best else line.text(name) for name in groups)
        table.add_row(Padding(escape(labels.in_text(line.label)), (0, 0, 0, 2)), *cells)
    if groups:
        table.add_section()
        table.add_row("Verdict", *map(tally, groups.values()), style="bold")
    return table


def protocols(analyses: Mapping[str, CaptureAnalysis]) -> Table:
    """Captured bytes on air by protocol, a column for each run; protocols with none at all are left out."""
    table = _table("bytes on air by protocol", _agreement(analyses), "", *map(escape, analyses))
    for protocol, shares in protocol_rows(analyses):
        table.add_row(protocol, *shares)
    return table


def difference(diff: Diff) -> Table:
    """Tabulate the metrics of two runs, the largest relative change first."""
    table = _table(escape(f"{diff.a} → {diff.b}"), _facts(diff), "metric", "a", "b", "change")
    if diff.across_fabrics:
        table.add_column("parity")
    for change in diff.changes:
        # An unchanged metric is shown only if it has a parity result.
        if change.a == change.b and change.within is None:
            continue
        relative = f"{change.relative:+.1%}" if change.relative is not None else ""
        cells = [_number(change.a), _number(change.b), relative]
        if diff.across_fabrics:
            cells.append(_PARITY_TEXTS[change.within])
        table.add_row(change.name, *cells)
    return table


def _heading(name: str, runs: Sequence[Summary], compact: bool) -> str:
    mark = "" if all(run.run.validity == "valid" for run in runs) else " *"
    heading = escape(name.replace(", ", ",\n").replace("=", "=\n") + mark)
    return heading.replace("-", "-\n") if compact else heading


def _table(title: str, caption: str | None, first: str, *headings: str) -> Table:
    """A column of labels, headed `first`, and a column of numbers for each heading."""
    return Table(
        Column(first, overflow="fold"),
        *(Column(heading, justify="right", overflow="fold") for heading in headings),
        title=title,
        title_style="bold",
        title_justify="left",
        caption=caption,
        caption_justify="left",
        box=box.SIMPLE_HEAD,
        min_width=64,  # a single column would squeeze title and caption
    )


def _title(summaries: Sequence[Summary]) -> str:
    if not summaries:
        return "no runs"
    run = summaries[0].run
    seeds = sorted({summary.run.seed for summary in summaries})
    seeded = f"seed {seeds[0]}" if len(seeds) == 1 else f"{len(seeds)} seeds, mean (95 % CI)"
    fabric = fabric_label(summaries)
    if without_sensors.applies(summaries):
        return f"{escape(run.name)} · {fabric} · {seeded}\n{without_sensors.counted_time(summaries[0])}"
    receivers = "the sink" if run.subscribers == "storage" else "every birdhouse and the sink"
    goal = "until finished or delivered" if any(each.finished for each in summaries) else f"to {receivers}"
    return f"{escape(run.name)} · {fabric} · {goal} · {seeded}"


def _validity_footnotes(summaries: Sequence[Summary]) -> list[str]:
    runs = [summary.run for summary in summaries]
    footnotes = []
    for run in runs:
        if run.validity != "valid":
            state = run.validity.upper() if run.tolerated_lateness_s is None else "late, but counted"
            footnotes.append(f"* {run.architecture}, seed {run.seed}: {state}, {run.reason}")
    return footnotes


def _agreement(analyses: Mapping[str, CaptureAnalysis]) -> str:
    wrong = [name for name, analysis in analyses.items() if not analysis.agrees]
    if wrong:
        return f"[bold red]captures and the link emulator's counters disagree: {', '.join(wrong)}[/]"
    return "captures and the link emulator's counters agree, frame by frame"


def _facts(diff: Diff) -> str:
    facts = [str(setting) for setting in diff.settings]
    if all(change.a == change.b for change in diff.changes):
        facts.append("all figures are equal")
    if diff.same_trace:
        facts.append("the traces are the same, byte for byte")
    elif diff.first_difference is not None:
        facts.append(f"the traces first differ at line {diff.first_difference}")
    return "\n".join(facts)


def _number(value: float | None) -> str:
    return "–" if value is None else f"{value:.6g}"
