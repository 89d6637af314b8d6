"""What `run` and `compare` print by default: one screen that ends with the answer.

If not everything fits, the least important rows and notes go first, and the last lines say that `--all`
shows more. Warnings about INVALID runs, lost data and unmet expectations always stay.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence
from math import ceil
from pathlib import Path
from typing import NamedTuple

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from topologies.formats import exact_seconds
from topologies.job_results import read_jobs
from topologies.metrics.failed_machines import failed_machine_notes
from topologies.metrics.incidents import incidents_by_run
from topologies.reporting import without_sensors
from topologies.reporting.answer.clients import THROUGHPUT, only_clients
from topologies.reporting.answer.contenders import (
    Contender,
    contenders_of,
    delivery_figure,
    main_limit,
    main_reason,
    naming,
    ranked,
)
from topologies.reporting.answer.contest import listed
from topologies.reporting.answer.sentences import answer
from topologies.reporting.fabric_words import dilation_words
from topologies.reporting.network_sketch import printable
from topologies.reporting.rows import PARTIAL
from topologies.reporting.shown_runs import ShownRun
from topologies.reporting.terminal.screen_table import (
    entries,
    least_important,
    one_below_another,
    side_by_side,
)
from topologies.reporting.verdicts import worst_runs

WIDTH = 80
HEIGHT = 39
"""With the shell's prompt, this fills 40 lines."""
NOTE_LINES_MAX = 3
PAGES_MAX = 3
_GLUE = "\ue000"
"""Stands for a space at which no line may break."""
_CONTENDERS_MIN = 6
"""A long list of contenders is cut down to this many before the notes go."""


class Note(NamedTuple):
    text: str
    priority: int
    """As in `screen_table.Entry`."""


def screen(runs: Sequence[ShownRun], folder: Path) -> list[Text]:
    """Only a line with a path can be wider than `WIDTH`: it stays whole, so that it can be copied.

    Each round of the loop lays out the screen. If it is too high, one thing is removed: a contender from the
    middle of a long list, the least important note or row, or at last a sentence of the answer.
    """
    name = naming([run.row for run in runs])
    runs = [run.called(name(run.row)) for run in runs]
    sentences = answer([run.row for run in runs])
    contenders = contenders_of([run.row for run in runs])
    names = [each.name + " *" * any(run.invalid for run in each.runs) for each in contenders]
    figures, notes = entries(contenders), [*_warnings(runs), *_explanations(runs, contenders, sentences)]
    if any(PARTIAL in cell for entry in figures for cell in entry.cells):
        notes.insert(0, Note(f"{PARTIAL} The mean of only those runs that have this figure.", 0))
    upright = side_by_side(names, figures, WIDTH) is not None
    rows_max, top, bottom = len(names), _title(runs), footer(runs, folder, folded=True)
    said, order = _wrapped_answer(sentences), _by_delivery(contenders)
    wrapped = {
        note: _wrapped(note.text, NOTE_LINES_MAX, style="" if note.priority else "bold red") for note in notes
    }
    hidden = 0
    while True:
        table = side_by_side(names, figures, WIDTH) if upright else one_below_another(names, figures, WIDTH)
        assert table is not None
        if not upright:
            table = _cut(table, order, rows_max)
        remarks = [line for note in notes for line in wrapped[note]]
        remarks += [Text(f"{hidden} more {'note' if hidden == 1 else 'notes'} with --all")] * bool(hidden)
        parts = [top, table, remarks, [line for each in said for line in each], bottom]
        lines = [line for part in parts if part for line in (Text(), *part)][1:]
        if sum(max(1, ceil(line.cell_len / WIDTH)) for line in lines) <= HEIGHT:
            return lines
        note = max(reversed(notes), key=lambda each: each.priority, default=Note("", 0))
        entry = least_important(figures)
        if not upright and rows_max > _CONTENDERS_MIN and note.priority < 3:
            rows_max -= 1
        elif note.priority and (not upright or note.priority >= entry.priority):
            notes.remove(note)
            hidden += 1
        elif upright and entry.priority:
            figures.remove(entry)
        elif len(said) > 1:
            said.pop()
        else:
            return lines


def answer_to(runs: Sequence[ShownRun]) -> list[str]:
    """The sentences of the answer."""
    if without_sensors.only_traffic([run.summary for run in runs]):
        return [without_sensors.ANSWER]
    return answer([run.row for run in runs])


def answer_lines(runs: Sequence[ShownRun]) -> list[Text]:
    """The whole answer, wrapped."""
    return [line for each in _wrapped_answer(answer_to(runs)) for line in each]


def footer(runs: Sequence[ShownRun], folder: Path, *, folded: bool) -> list[Text]:
    """Where to read on. `why` is suggested for the run that missed the most."""
    worst = min(runs, key=lambda run: (run.row.invalid, run.row.row.get("scheduled_ratio") or 0.0))
    lines = ["more figures: --all"] * folded + [f"reasons: birdhouse why {shlex.quote(str(worst.folder))}"]
    if without_sensors.only_traffic([run.summary for run in runs]):
        lines = []
    elif cell_len(joined := "; ".join(lines)) <= WIDTH:
        lines = [joined]
    pages = sorted(folder.glob("report*.html"))
    if len(pages) > PAGES_MAX:
        lines.append(f"report: {pages[0]}")
        lines.insert(-1, f"{len(pages) - 1} more reports lie beside this one, one for each setting")
    else:
        lines += [f"report: {page}" for page in pages] or [f"results: {folder}"]
    return [Text(line) for line in lines]


def _title(runs: Sequence[ShownRun]) -> list[Text]:
    run = runs[0].summary.run
    seeds = max(len({run.seed for run in each.runs}) for each in contenders_of([each.row for each in runs]))
    seed = f"seed {run.seed}" if len({each.row.seed for each in runs}) == 1 else "one seed each"
    fabric = "SIMULATED" if any(each.summary.run.simulated for each in runs) else run.fabric
    fabric += dilation_words(each.summary.run for each in runs)
    receivers = {"the sink" if each.summary.run.subscribers == "storage" else "every device" for each in runs}
    seeded = seed if seeds == 1 else f"means of {seeds} seeds"
    subject = f"to {' or '.join(sorted(receivers))}"
    if only_clients([each.row for each in runs]):
        subject = "clients of the store"
    title = f"{run.name} · {fabric} · {subject} · {seeded}"
    windows = {(each.manifest.warmup_s, each.manifest.stop_s, each.manifest.deadline_s) for each in runs}
    counted = "the counted time or the deadline differs between the runs"
    if len(windows) == 1:
        counted = (
            f"counted from {run.warmup_s:g} to {run.stop_s:g} s, deadline {exact_seconds(run.deadline_s)}"
        )
    if k := max(each.manifest.kills or 0 for each in runs):
        counted += f"; other rows: with {k} down"
    return [*_wrapped(title, 2, style="bold"), *_wrapped(counted, 2)]


def _warnings(runs: Sequence[ShownRun]) -> Iterable[Note]:
    """One note for each kind of trouble that must never be hidden, however many runs have it."""

    def among(affected: Sequence[ShownRun]) -> str:
        names = listed(list(dict.fromkeys(run.manifest.architecture for run in affected)), 2)
        return names if len(runs) == 1 else f"{len(affected)} of {len(runs)} runs ({names})"

    if invalid := [run for run in runs if run.row.invalid]:
        text = f"* INVALID: {among(invalid)}, not in a mean with valid runs: {invalid[0].summary.run.reason}"
        yield Note(text if len(runs) > 1 else f"* INVALID: {invalid[0].summary.run.reason}", 0)
    if losing := [run for run in runs if run.summary.tier.lost]:
        lost = sum(run.summary.tier.lost or 0 for run in losing)
        yield Note(
            f"LOST in storage: {lost} observations that had arrived, warm-up included, in {among(losing)}",
            0,
        )
    if unmet := [run for run in runs if run.summary.unmet]:
        more = sum(len(run.summary.unmet) for run in unmet) - 1
        yield Note(
            f"NOT MET in {among(unmet)}: {unmet[0].summary.unmet[0]}" + f", and {more} more" * bool(more), 0
        )
    if broken := [run for run in runs if run.summary.verdict.state == "broken"]:
        yield Note(f"BROKEN: {among(broken)}: {broken[0].summary.verdict.sentence}", 0)
    if unverified := [run for run in runs if run.summary.run.validity == "not verified"]:
        yield Note(f"NOT VERIFIED: {among(unverified)}: {unverified[0].summary.run.reason}", 1)
    if repeated := [run for run in runs if run.summary.run.set_aside]:
        yield Note(f"repeated after an attempt that was late: {among(repeated)}", 2)


def _explanations(
    runs: Sequence[ShownRun], contenders: Sequence[Contender], sentences: Sequence[str]
) -> Iterable[Note]:
    """What the answer does not say already."""
    said, summaries = " ".join(sentences), [run.summary for run in runs]
    for name, found in incidents_by_run(summaries):
        yield from (Note(f"{name}: {what}", 2) for what in found if not what.startswith("storage lost"))
    k = max(run.row.k for run in runs)  # the table is about the runs with the most victims
    for words, of in (("main reason", main_reason), ("at its limit", main_limit)):
        sharing: dict[str, list[str]] = {}
        for each in contenders:
            if text := of([run for run in each.without_invalid().runs if run.k == k]):
                sharing.setdefault(text, []).append(each.name)
        for text, names in sharing.items():
            if text not in said:
                yield Note(f"{words}{f' in {listed(names, 3)}' * (len(contenders) > 1)}: {text}", 3)
    for worst in worst_runs(summaries):
        if worst.verdict.state == "degraded":
            which = f" ({worst.which})" if worst.which else ""
            yield Note(f"{worst.architecture}{which} is degraded: {worst.verdict.sentence}", 5)
    if any(run.row.killed for run in runs):
        notes = failed_machine_notes([(run.manifest, run.summary) for run in runs])
        yield from (Note(note, 1 if note.startswith("Never") else 6) for note in notes)
    costs = [run.summary.tier_cost for run in runs if run.summary.clients and run.summary.tier_cost]
    if assumed := sorted({host.disk for cost in costs for host in cost.hosts.values() if host.disk_assumed}):
        yield Note(f"the price assumes {listed(assumed)} where no [[device]] sets a disk", 6)
    yield from _jobs(runs)


def _jobs(runs: Sequence[ShownRun]) -> Iterable[Note]:
    jobs = [(run, job) for run in runs for job in read_jobs(run.folder)]
    for name in dict.fromkeys(job.name for _, job in jobs):
        results = [(run, job) for run, job in jobs if job.name == name]
        if failed := [(run, job) for run, job in results if job.problem]:
            run, job = failed[0]
            yield Note(f"job {name} in {run.manifest.architecture}: {job.state}, {job.problem}", 1)
        else:
            rows = sorted(job.rows for _, job in results)
            amount = " to ".join(map(str, dict.fromkeys((rows[0], rows[-1]))))
            yield Note(f"job {name}: {amount} rows, in the run's folder", 6)
            run, job = max(results, key=lambda each: each[1].missed)
            if job.missed:
                yield Note(f"job {name} in {run.manifest.architecture}: {job.shortfall}", 1)


def _by_delivery(contenders: Sequence[Contender]) -> list[int]:
    """The positions of the contenders, the best first."""
    runs = [run for each in contenders for run in each.runs]
    k = max(run.k for run in runs)
    compared = [each.with_victims(k).without_invalid() for each in contenders]
    figure = THROUGHPUT if only_clients(runs) else delivery_figure(runs)
    places = {rank.name: n for n, rank in enumerate(ranked(compared, figure))}
    return sorted(range(len(contenders)), key=lambda n: places.get(contenders[n].name, len(places)))


def _cut(table: list[Text], order: Sequence[int], rows_max: int) -> list[Text]:
    """Keep the rows of the best and the worst contenders."""
    if rows_max >= len(order):
        return table
    headings, rows = table[: -len(order)], table[-len(order) :]
    best, worst = order[: rows_max // 2], order[-(rows_max // 2) :]
    gap = Text(f"… {len(order) - len(best) - len(worst)} more between these")
    return [*headings, *(rows[n] for n in best), gap, *(rows[n] for n in worst)]


def _wrapped_answer(sentences: Sequence[str]) -> list[list[Text]]:
    """The lines of each sentence. The first sentence is bold."""
    return [_wrapped(each, style="" if n else "bold") for n, each in enumerate(sentences)]


def _wrapped(text: str, lines_max: int | None = None, *, style: str = "") -> list[Text]:
    """Users' text stays text. A number stays with its unit."""
    glued = re.sub(r"(?<=\d) (?=%|(?:s|ms|min|h|B|kB|MB|J|mJ)\b)", _GLUE, printable(text))
    lines = [line.plain.rstrip() for line in Text(glued).wrap(Console(width=WIDTH), WIDTH - 2)]
    if lines_max is not None and len(lines) > lines_max:
        lines = [*lines[: lines_max - 1], lines[lines_max - 1].rpartition(" ")[0] + " …"]
    return [Text("  " * bool(n) + line.replace(_GLUE, " "), style) for n, line in enumerate(lines)]
