"""What `run` and `compare` print by default: one screen that opens with the answer.

The table has the most important figures, and `--details` shows the rest. If the screen is still too full, the
least important rows and notes go first. INVALID runs, lost data, unmet expectations and the
defaults that can decide the answer always stay. Warnings are printed elsewhere.

A contender is an architecture, a combination of swept settings, or both (see `answer.contenders`). Victims
are the machines that `--kill` crashes, and `k` is their number.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence
from functools import partial
from math import ceil, inf
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from topologies.cards import assumption_sentences, card_lines
from topologies.explaining.replay_commands import truth_command
from topologies.formats import run_span, run_time, seconds, time_lapse
from topologies.metrics.ledger.profile_loss import assumed_loss
from topologies.metrics.summary import Summary
from topologies.notebook_view import location_note
from topologies.ranking.contenders import Contender, contenders_of, delivery_figure, naming, ranked
from topologies.ranking.elimination import worst_kind_first
from topologies.reporting import late_runs
from topologies.reporting.answer import lorawan
from topologies.reporting.answer.clients import THROUGHPUT, only_clients
from topologies.reporting.answer.decision import OUTAGES, decide
from topologies.reporting.answer.main_reasons import main_reason, main_storage_reason
from topologies.reporting.answer.phrases import in_some
from topologies.reporting.answer.programs import own_figures
from topologies.reporting.answer.sentences import answer
from topologies.reporting.demo import demo_note
from topologies.reporting.device_labels import DeviceLabels
from topologies.reporting.grouping import architectures, counted, fabric_label
from topologies.reporting.key_figures import entries, footnotes, headings
from topologies.reporting.power import (
    assumed_wakeups,
    battery_line,
    first_empty,
    is_about_batteries,
    main_parts,
    shortest_life,
)
from topologies.reporting.program_tables import fault_notes
from topologies.reporting.shown_runs import ShownRun, cards_of_runs, labels_of, states_power
from topologies.reporting.sweep import chosen_figure
from topologies.reporting.terminal.screen_table import least_important, one_below_another, side_by_side
from topologies.reporting.tuning import is_worth_tuning
from topologies.reporting.verdicts import severity
from topologies.reporting.without_sensors import answer_to, only_traffic
from topologies.rules.capacity import SERIES_DRIFT, TLS_ASSUMED
from topologies.spec.options import PLAIN_LORAWAN
from underlay.diagnostics import visible
from underlay.wording import abridged_list, listed, printable, size

WIDTH = 80
HEIGHT = 39
"""With the shell's prompt, this fills 40 lines."""
FIGURES_MAX = 8
"""The table is longer only if more figures decide the answer."""
NOTE_LINES_MAX = 3
ASSUMPTION_LINES_MAX = 5
"""The defaults of the first group of devices are shown whole, even if they need more."""
_GLUE = "\ue000"
"""Stands for a space at which no line may break."""
_CONTENDERS_MIN = 6
"""A long list of contenders is never cut below this length."""


class Note(NamedTuple):
    lines: list[Text]
    priority: int
    """As in `key_figures.Entry`."""


def screen(runs: Sequence[ShownRun], folder: Path, figure: str | None = None) -> list[Text]:
    """Lay out the result. Only paths and commands can exceed `WIDTH`, so that they can be copied."""
    name_of = naming([run.row for run in runs])
    content = _Content([run.called(name_of(run.row)) for run in runs], folder, figure)
    while True:
        lines = content.lines()
        # A line that exceeds the width takes several rows on the terminal.
        height = sum(max(1, ceil(line.cell_len / WIDTH)) for line in lines)
        if height <= HEIGHT or not content.shorten():
            return lines


class _Content:
    """The parts of the screen. `shorten` removes one at a time until they fit."""

    def __init__(self, runs: Sequence[ShownRun], folder: Path, figure: str | None) -> None:
        rows = [run.row for run in runs]
        contenders = contenders_of(rows)
        self._title = _title(runs, contenders)
        self._footer = footer(runs, folder, folded=True)
        labels = labels_of(runs)
        headline, *details = answer(rows, figure)
        self._sentences = _wrapped_answer([headline, *demo_note(runs), *details], labels)
        self._names = headings(contenders)
        most_victims = max(row.k for row in rows)
        hardest_hit = [run.summary for run in runs if run.row.k == most_victims]
        figures = entries(
            contenders, hardest_hit, chosen_figure(figure, own=own_figures(rows)) if figure else None
        )
        self._figures = [entry._replace(label=labels.in_text(entry.label)) for entry in figures]
        while len(self._figures) > FIGURES_MAX and least_important(self._figures).priority:
            self._figures.remove(least_important(self._figures))
        self._in_columns = side_by_side(self._names, self._figures, WIDTH) is not None
        self._order = _by_delivery(contenders)
        self._rows_max = len(contenders)
        self._hidden_notes = 0
        notes = partial(_notes, labels)
        battery_runs = _if_about_batteries(hardest_hit, runs)
        cards = cards_of_runs(runs)
        # Runs without a card say in their notes on batteries what they assume.
        runs_with_card, older_runs = ((), battery_runs) if cards is None else (battery_runs, ())
        self._assumptions = _assumptions(runs, about_batteries=bool(battery_runs))
        self._notes = [
            *notes(_failures(runs), priority=0),
            *notes(_lateness(runs), priority=1),
            *notes(_drifting_replays(runs), priority=1),
            *notes(_battery(runs_with_card), priority=1),
            *notes(_battery_range(older_runs), priority=1),
            *notes(fault_notes(runs), priority=2),
            *notes(_backup_sims(runs), priority=2),
            *notes(_causes(contenders), priority=3),
            *notes(_assumed_loss(runs), priority=3),
            *notes(_power(older_runs), priority=4),
            *notes(_encryption(runs), priority=5),
            *notes(_degraded(runs), priority=5),
            *notes(_jobs(runs), priority=6),
            *notes(_storage_faults(runs), priority=6),
            *notes(_changes(runs), priority=6),
        ]

    def lines(self) -> list[Text]:
        if self._in_columns:
            table = side_by_side(self._names, self._figures, WIDTH)
            shown = self._figures
        else:
            table, shown = one_below_another(self._names, self._figures, WIDTH)
            table = _cut(table, self._order, self._rows_max)
        # A cut row may have had the only cell with a footnote's symbol.
        table_text = "".join(line.plain for line in table or ())
        notes = [Text(footnote) for footnote in footnotes(shown) if footnote[0] in table_text]
        notes += [line for note in self._notes for line in note.lines]
        if self._hidden_notes:
            noun = "note" if self._hidden_notes == 1 else "notes"
            notes.append(Text(f"{self._hidden_notes} more {noun} with --details"))
        notes += self._assumptions
        parts = [
            [line for sentence in self._sentences for line in sentence],
            self._title,
            table,
            notes,
            self._footer,
        ]
        lines: list[Text] = []
        for part in parts:
            if not part:
                continue
            if lines:
                lines.append(Text())  # an empty line between the parts
            lines += part
        return lines

    def shorten(self) -> bool:
        """Remove the least important note, row or sentence. Return False if everything must stay."""
        figure = least_important(self._figures)
        figure_priority = figure.priority if self._in_columns else 0  # dropping a column saves no line
        # The last note is the least important.
        # It goes before a row of equal priority, but never at priority 0.
        if self._notes and self._notes[-1].priority >= max(1, figure_priority):
            self._notes.pop()
            self._hidden_notes += 1
        elif figure_priority:
            self._figures.remove(figure)
        elif not self._in_columns and self._rows_max > _CONTENDERS_MIN:
            self._rows_max -= 1
        elif len(self._sentences) > 1:
            self._sentences.pop()
        else:
            return False
        return True


def answer_lines(runs: Sequence[ShownRun], figure: str | None = None) -> list[Text]:
    """The whole answer, wrapped."""
    sentences = _wrapped_answer(answer_to(runs, figure), labels_of(runs))
    return [line for sentence in sentences for line in sentence]


def device_lines(runs: Sequence[ShownRun], *, show_all: bool) -> list[Text]:
    """The notes on batteries and SIMs, and the defaults that can decide the runs or all cards."""
    labels = labels_of(runs)
    cards = cards_of_runs(runs)
    note_on = _battery_range if cards is None else _battery
    battery_runs = _if_about_batteries([run.summary for run in runs], runs)
    texts = [*note_on(battery_runs), *_backup_sims(runs)]
    lines = [line for text in texts for line in wrapped(labels.in_text(text))]
    if show_all:
        return [*lines, *(Text(printable(labels.in_text(line))) for line in card_lines(cards or (), str))]
    return [*lines, *_assumptions(runs, about_batteries=bool(battery_runs))]


def _assumptions(runs: Sequence[ShownRun], *, about_batteries: bool) -> list[Text]:
    """The defaults that can decide the answer. The protocol can only if it has misses or costs battery."""
    has_misses = any((run.row.row.get("scheduled_ratio") or 0.0) < 1 for run in runs)
    cards = cards_of_runs(runs) or ()
    labels = labels_of(runs)
    omitted_keys = [] if has_misses or about_batteries else ["architectures"]
    if about_batteries:  # The note on the first empty battery names its board and current.
        omitted_keys += ["profile", "power.sleep_ma"]
    lines: list[Text] = []
    for sentence in assumption_sentences(cards, str, omitted_keys):
        more = wrapped(labels.in_text(sentence))
        if lines and len(lines) + len(more) > ASSUMPTION_LINES_MAX:
            return [*lines, Text("--details shows the other assumptions.")]
        lines += more
    return lines


def footer(runs: Sequence[ShownRun], folder: Path, *, folded: bool) -> list[Text]:
    """Where to read on. `why` is suggested for the run that missed the most."""
    if lorawan.ip_runs([run.row for run in runs]):
        runs = [run for run in runs if run.row.name == PLAIN_LORAWAN]
    worst = min(runs, key=lambda run: (run.row.invalid, run.row.row.get("scheduled_ratio") or 0.0))
    lines = ["more figures: --details"] if folded else []
    if folded and is_worth_tuning(runs):
        lines[0] += "; other settings: --tune"
    lines.append(f"reasons: birdhouse why {shlex.quote(str(worst.folder))}")
    one_line = "; ".join(lines)
    if only_traffic([run.summary for run in runs]):
        lines = []
    elif cell_len(one_line) <= WIDTH:
        lines = [one_line]
    lines += _advice_on_wrong_values(runs)
    lines.append(location_note(folder))
    return [*_advice_on_late_runs(runs), *map(Text, lines)]


def _advice_on_wrong_values(runs: Sequence[ShownRun]) -> list[str]:
    """Suggest the run in which most wrong readings are likely to have arrived. A job sees only those."""
    affected = [run for run in runs if run.summary.bad_sensors]
    if not affected:
        return []

    def suitability(run: ShownRun) -> tuple[bool, float]:
        arrived_ratio = run.summary.storage.ratio_ever or 0.0
        return not run.row.invalid, run.summary.wrong_readings * arrived_ratio

    best = max(affected, key=suitability)
    return [f"wrong values: {truth_command(str(best.folder), best.summary.bad_sensors[0].kind)}"]


def _advice_on_late_runs(runs: Sequence[ShownRun]) -> list[Text]:
    manifests = [run.manifest for run in runs]
    caution = late_runs.caution(manifests)
    commands = [
        Text(printable(f"{purpose}: {command}")) for purpose, command in late_runs.remedies(manifests)
    ]
    return [*wrapped(caution), *commands] if caution else commands


def _title(runs: Sequence[ShownRun], contenders: Sequence[Contender]) -> list[Text]:
    fabric = fabric_label([run.summary for run in runs])
    title = f"{runs[0].manifest.heading} · {fabric} · {_subject(runs)} · {_seeds(runs, contenders)}"
    return [*wrapped(title, lines_max=2), *wrapped(_measurement_window(runs), lines_max=2)]


def _subject(runs: Sequence[ShownRun]) -> str:
    if only_clients([run.row for run in runs]):
        return "clients of the store"
    receivers = {"the sink" if run.summary.run.subscribers == "storage" else "every device" for run in runs}
    if any(run.summary.finished for run in runs):
        return "until finished or delivered"
    return f"to {' or '.join(sorted(receivers))}"


def _seeds(runs: Sequence[ShownRun], contenders: Sequence[Contender]) -> str:
    seeds = max(contender.seeds for contender in contenders)
    if seeds > 1:
        return f"means of {seeds} seeds"
    if len({run.row.seed for run in runs}) > 1:
        return "one seed each"
    return f"seed {runs[0].summary.run.seed}"


def _measurement_window(runs: Sequence[ShownRun]) -> str:
    windows = {(run.manifest.warmup_s, run.manifest.stop_s, run.manifest.deadlines.text()) for run in runs}
    if len(windows) == 1:
        first = runs[0].summary.run
        window = run_span(first.warmup_s, first.stop_s)
        text = f"measured from {window}, deadline {first.deadlines.text()}"
    else:
        text = "the measurement window or the deadline differs between the runs"
    k = max(run.manifest.kills or 0 for run in runs)
    if k:
        text += f"; figures with {k} down unless stated; survivors are measured from the last crash on"
    return text


def _notes(labels: DeviceLabels, texts: Iterable[str], priority: int) -> list[Note]:
    style = "" if priority else "bold red"
    return [Note(wrapped(labels.in_text(text), NOTE_LINES_MAX, style=style), priority) for text in texts]


def _failures(runs: Sequence[ShownRun]) -> Iterable[str]:
    """One line for each kind of failure that must never be hidden, however many runs have it."""

    def among(affected: Sequence[ShownRun]) -> str:
        names = listed(list(dict.fromkeys(run.name for run in affected)), 2)
        return names if len(runs) == 1 else f"{len(affected)} of {len(runs)} runs ({names})"

    invalid = [run for run in runs if run.row.invalid]
    if invalid:
        which = f"{among(invalid)}, not averaged with valid runs: " if len(runs) > 1 else ""
        worst = max(invalid, key=lambda run: run.manifest.verdict.late_ratio)
        if len(invalid) > 1:
            which += "at worst, "
        yield f"* INVALID: {which}{worst.manifest.validity_reason}"
    losing = [run for run in runs if run.summary.tier.lost]
    if losing:
        lost = sum(run.summary.tier.lost or 0 for run in losing)
        yield f"LOST in storage: {lost} observations that had arrived, warm-up included, in {among(losing)}"
    unmet = [run for run in runs if run.summary.unmet]
    if unmet:
        expectations = [str(expectation) for run in unmet for expectation in run.summary.unmet]
        yield f"NOT MET in {among(unmet)}: {abridged_list(expectations, 1)}"
    broken = [run for run in runs if run.summary.verdict.state == "broken"]
    if broken:
        yield f"BROKEN: {among(broken)}: {broken[0].summary.verdict.sentence}"


def _lateness(runs: Sequence[ShownRun]) -> Iterable[str]:
    """Explain the asterisk of late runs that count. `--details` has the measurements."""
    names = dict.fromkeys(run.name for run in runs if run.row.tolerated_lateness_s is not None)
    if names:
        yield f"* late, but counted: {listed(list(names), 3)}"


def _drifting_replays(runs: Sequence[ShownRun]) -> Iterable[str]:
    """One note, also if several files or runs have it. `--details` has the others."""
    for run in runs:
        for diagnostic in visible(run.summary.diagnostics, run.manifest.ignore):
            if diagnostic.code == SERIES_DRIFT.code:
                return [str(diagnostic)]
    return []


def _encryption(runs: Sequence[ShownRun]) -> Iterable[str]:
    """What the architectures assume about TLS and connections. Each assumption stands once."""
    diagnostics = [
        diagnostic
        for run in runs
        for diagnostic in visible(run.summary.diagnostics, run.manifest.ignore)
        if diagnostic.code == TLS_ASSUMED.code
    ]
    return map(str, visible(diagnostics, ()))


def _causes(contenders: Sequence[Contender]) -> Iterable[str]:
    """Each contender's main reasons, if they differ. A common reason is in the headline."""
    # The table shows the runs with most victims.
    most_victims = max(run.k for contender in contenders for run in contender.runs)
    for label, cause_of in (("main reason", main_reason), ("reason in storage", main_storage_reason)):
        affected: dict[str, list[str]] = {}
        for contender in contenders:
            runs = contender.with_victims(most_victims).without_invalid().runs
            affected.setdefault(cause_of(runs), []).append(contender.name)
        for cause, names in affected.items():
            if cause and len(affected) > 1:
                yield f"{label}{in_some(names, contenders)}: {cause}"


def _assumed_loss(runs: Sequence[ShownRun]) -> Iterable[str]:
    """The notes on assumed frame loss that are true of all runs."""
    first, *others = (
        visible(assumed_loss(run.manifest, run.summary.ledger), run.manifest.ignore) for run in runs
    )
    return (str(diagnostic) for diagnostic in first if all(diagnostic in other for other in others))


def _shortest_lived(summaries: Sequence[Summary]) -> tuple[str, Sequence[Summary]]:
    """The name and runs of the contender whose battery is empty first. The table compares all of them."""
    groups = architectures(counted(summaries))

    def life_s(name: str) -> float:
        life = shortest_life(groups[name])
        return life.mean_s if life else inf

    name = min(groups, key=life_s)
    return name, groups[name]


def _if_about_batteries(summaries: Sequence[Summary], runs: Sequence[ShownRun]) -> Sequence[Summary]:
    """The summaries if battery life is a key figure, and otherwise none."""
    return summaries if is_about_batteries(summaries, power_is_stated=states_power(runs)) else ()


def _battery(summaries: Sequence[Summary]) -> Iterable[str]:
    if not summaries:
        return
    name, runs = _shortest_lived(summaries)
    battery, power = battery_line(runs), main_parts(runs)
    if battery:
        yield f"first empty battery in {name}: {battery}"
    elif power:
        yield f"mean power in {name}: {power}"


def _battery_range(summaries: Sequence[Summary]) -> Iterable[str]:
    if not summaries:
        return
    name, runs = _shortest_lived(summaries)
    text = assumed_wakeups(runs)
    if text:
        yield f"in {name}, {text}"


def _backup_sims(runs: Sequence[ShownRun]) -> Iterable[str]:
    """What the SIMs carried that have no monthly data, because only one-time faults made them send."""
    amounts = []
    for name, group in architectures(run.summary for run in runs).items():
        totals = [
            sum(run.energy.by_device[sim].one_off_bytes or 0 for sim in run.energy.sims) for run in group
        ]
        if any(totals):
            amounts.append(f"{size(fmean(totals))} in {name}")
    if amounts:
        yield f"backup SIMs carried {listed(amounts)} during the faults, which is not projected to a month"


def _power(summaries: Sequence[Summary]) -> Iterable[str]:
    if not summaries:
        return
    name, runs = _shortest_lived(summaries)
    battery = first_empty(runs)
    if battery:
        yield f"first empty battery in {name}: {battery}"
    power = main_parts(runs)
    if power:
        yield f"mean power in {name}: {power}"


def _degraded(runs: Sequence[ShownRun]) -> Iterable[str]:
    """One line for each cause, with its worst run, unless the answer or a main reason already gives it."""
    harmed = decide([run.row for run in runs]).harmed
    unavailable = {contender.name for harm in OUTAGES for contender in harmed.get(harm, ())}
    by_cause: dict[str, list[Summary]] = {}
    for name, group in architectures(run.summary for run in runs).items():
        worst = max(group, key=severity)
        if worst.verdict.state != "degraded" or name in unavailable:
            continue
        degraded_checks = worst.verdict.named("degraded")
        if degraded_checks and degraded_checks[0] == "missed_deadline":
            continue  # the main reason explains it
        if worst.verdict.causes[0] in ("overloaded", "unmeasured"):
            continue  # the headline says so
        by_cause.setdefault(worst.verdict.causes[0], []).append(worst)
    for group in by_cause.values():
        worst = max(group, key=severity)
        names = listed([summary.run.architecture for summary in group])
        verb = "is" if len(group) == 1 else "are"
        text = f"{names} {verb} degraded"
        if len(group) > 1 or len({run.row.seed for run in runs}) > 1:
            text += f" (worst run: {worst.run.architecture}, seed {worst.run.seed})"
        yield f"{text}: {worst.verdict.sentence}"


def _jobs(runs: Sequence[ShownRun]) -> Iterable[str]:
    jobs = [job for run in runs for job in run.jobs() if job.state == "done"]
    for name in dict.fromkeys(job.name for job in jobs):
        row_counts = [job.rows for job in jobs if job.name == name]
        amount = str(min(row_counts))
        if max(row_counts) > min(row_counts):
            amount += f" to {max(row_counts)}"
        noun = "row" if amount == "1" else "rows"
        line = f"job {name}: {amount} {noun}, saved in the run's folder"
        repeated = [job.repeated_tasks for job in jobs if job.name == name]
        if any(repeated):
            limit = "up to " if min(repeated) < max(repeated) else ""
            tasks = "task" if max(repeated) == 1 else "tasks"
            line += f"; {limit}{max(repeated)} {tasks} ran again"
            times_s = [job.seconds for job in jobs if job.name == name]
            limit = "up to " if min(times_s) < max(times_s) else ""
            line += f", and the job took {limit}{seconds(max(times_s))}"
        speed, *other_speeds = dict.fromkeys(job.time_lapse for job in jobs)
        if speed and not other_speeds:
            line += f"; {time_lapse(speed)}"
        yield line


def _storage_faults(runs: Sequence[ShownRun]) -> Iterable[str]:
    """The faults that hit the store, if they are the same in all runs."""
    first, *others = ([effect.outage.label for effect in run.summary.tier.effects] for run in runs)
    if first and all(labels == first for labels in others):
        noun = "fault" if len(first) == 1 else "faults"
        yield f"{noun} in storage: {listed(first, 3)}"


def _changes(runs: Sequence[ShownRun]) -> Iterable[str]:
    """The planned changes, if they are the same in all runs. The table has how long they took."""
    first, *others = (
        [f"{each.label} at {run_time(each.at_s)}" for each in changes.each] if changes else []
        for changes in (run.summary.changes for run in runs)
    )
    if first and all(labels == first for labels in others):
        yield f"{'change' if len(first) == 1 else 'changes'}: {listed(first, 3)}"


def _by_delivery(contenders: Sequence[Contender]) -> list[int]:
    """The positions of the contenders, the best first."""
    runs = [run for contender in contenders for run in contender.runs]
    most_victims = max(run.k for run in runs)
    compared = [contender.with_victims(most_victims).without_invalid() for contender in contenders]
    figure = THROUGHPUT if only_clients(runs) else worst_kind_first(compared, delivery_figure(runs))[0]
    places = {rank.name: n for n, rank in enumerate(ranked(compared, figure))}
    last_place = len(places)  # for contenders that lack the figure
    return sorted(range(len(contenders)), key=lambda n: places.get(contenders[n].name, last_place))


def _cut(table: list[Text], order: Sequence[int], rows_max: int) -> list[Text]:
    """Keep the rows of the best and the worst contenders."""
    if rows_max >= len(order):
        return table
    heading_lines = table[: -len(order)]
    rows = table[-len(order) :]
    best = order[: rows_max // 2]
    worst = order[-(rows_max // 2) :]
    gap = Text(f"… {len(order) - len(best) - len(worst)} more between these")
    return [*heading_lines, *(rows[n] for n in best), gap, *(rows[n] for n in worst)]


def _wrapped_answer(sentences: Sequence[str], labels: DeviceLabels) -> list[list[Text]]:
    """The lines of each sentence. The first sentence is bold."""
    texts = map(labels.in_text, sentences)
    return [wrapped(text, style="bold" if n == 0 else "") for n, text in enumerate(texts)]


def wrapped(text: str, lines_max: int | None = None, *, style: str = "") -> list[Text]:
    """Wrap plain text, without interpreting markup. A number stays on one line with its unit."""
    glued = re.sub(r"(?<=\d) (?=%|(?:s|ms|min|h|B|kB|MB|J|mJ)\b)", _GLUE, printable(text))
    lines = [line.plain.rstrip() for line in Text(glued).wrap(Console(width=WIDTH), WIDTH - 2)]
    if lines_max is not None and len(lines) > lines_max:
        lines = lines[:lines_max]
        without_last_word, _, _ = lines[-1].rpartition(" ")
        lines[-1] = f"{without_last_word} …"
    indented_lines = lines[:1] + [f"  {line}" for line in lines[1:]]
    return [Text(line.replace(_GLUE, " "), style) for line in indented_lines]
