"""The sentences and tables about a campaign, for both the terminal and the report.

A *condition* is one architecture with one value of each swept key and one number of crashes (see `design`). A
*cell* has the counts and estimates of one condition (see `folder`).
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator
from math import comb
from typing import Any, NamedTuple

from topologies.formats import percent
from topologies.ranking.contenders import Facts, RunRow
from topologies.reporting.answer.sentences import answer as answer_to
from topologies.results import Row
from topologies.rules import studies as rules
from topologies.statistics.differences import in_words
from topologies.statistics.estimates import Estimate, unseen_share
from topologies.studies.campaigns.coverage import read_coverage
from topologies.studies.campaigns.folder import CampaignFolder
from topologies.studies.campaigns.trial import FIGURES, STATES, Outcome
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

FAULTS_SHOWN = 20
NAMES_MAX = 20
_FIGURES_BEFORE_COUNTS = 2


class Finding(NamedTuple):
    title: str
    sentences: list[str]
    faults: list[str]
    command: str
    traceback: str


def answer(campaign: CampaignFolder, figure: str | None = None) -> list[str]:
    """State the campaign's answer: the winner or the common bottleneck, the verdicts, and then details."""
    failing = _failing(campaign)
    runs = ranked_runs(campaign)
    first, *details = (
        answer_to(runs, figure) if runs else ["There is no answer: every run ended in an error."]
    )
    errors = campaign.counts["error"]
    if failing:
        ended = f"{counted(failing.total(), 'run')} of {' and '.join(failing)} ended in an error"
        return [
            f"{ended}, so only the other architectures are compared.",
            first,
            verdicts(campaign),
            *details,
        ]
    if runs and errors:
        without_full_stop = first[:-1]
        first = f"{without_full_stop}; this excludes {counted(errors, 'run')} that ended in an error."
    return [first, verdicts(campaign), *details]


def ranked_runs(campaign: CampaignFolder) -> list[RunRow]:
    """The runs on which the answer and the charts of a sweep rest."""
    failing = _failing(campaign)
    # The seeds that an architecture survives may be the easy ones, so it cannot be ranked by them.
    return [
        _run_row(campaign, outcome)
        for outcome in campaign.outcomes()
        if outcome.row and campaign.grid.condition(outcome.number).architecture not in failing
    ]


def _failing(campaign: CampaignFolder) -> Counter[str]:
    """The architectures that are not ranked, with their numbers of errors."""
    grid = campaign.grid
    crashed = (outcome for outcome in campaign.outcomes() if outcome.state == "error")
    failing = Counter(grid.condition(outcome.number).architecture for outcome in crashed)
    # If every architecture had errors, excluding them would leave nothing to compare.
    if len(failing) == len({condition.architecture for condition in grid.conditions}):
        failing.clear()
    return failing


def verdicts(campaign: CampaignFolder) -> str:
    counts = campaign.counts
    labels = {"error": "ended in an error"}
    states = [f"{counts[state]:,} {labels.get(state, state)}" for state in STATES if counts[state]]
    text = f"{counted(counts['runs'], 'run')}: {', '.join(states)}."
    # A run fails by an error, by a broken verdict, or else by an unmet expectation.
    unmet = counts["failed"] - counts["broken"] - counts["error"]
    return f"{text} {unmet:,} missed an expectation." if unmet else text


def exclusions(campaign: CampaignFolder) -> Iterator[Diagnostic]:
    counts = campaign.counts
    shown = _shown_figures(campaign)
    for state, reason in (("error", "that ended in an error"), ("invalid", "with an INVALID emulation")):
        if counts[state]:
            yield rules.RUNS_EXCLUDED(f"the means exclude {counted(counts[state], 'run')} {reason}")
    old_runs = 0
    revisions = set()
    first_model = campaign.grid.first_model
    runs_without_figure = Counter[str]()
    for outcome in campaign.outcomes():
        if outcome.predates_ledger:
            old_runs += 1
        if outcome.row and not outcome.invalid:
            revisions.add((outcome.revision, outcome.model or first_model))
            own = [name for name in campaign.own_columns if outcome.row.get(name) is not None]
            runs_without_figure.update(name for name in shown if name not in (*outcome.figures, *own))
    for name, runs in runs_without_figure.items():
        yield rules.RUNS_EXCLUDED(f"a mean excludes {counted(runs, 'run')} without a value", subjects=[name])
    if old_runs:
        message = f"{counted(old_runs, 'run')} of an earlier release defined availability differently"
        hint = "The mean availability excludes them." if campaign.has_ledger else ""
        yield rules.OLD_RUNS(message, hint)
    elif len(revisions) > 1:
        hint = "The changelog lists the results that differ. A new campaign uses one release throughout."
        yield rules.OLD_RUNS("the means include runs of an earlier release", hint)


def notes(campaign: CampaignFolder) -> Iterator[str]:
    """What limits the conclusions, the most important first."""
    counts = campaign.counts
    seeds = campaign.grid.seeds
    shown = _shown_figures(campaign)
    bases: set[str] = set()
    for cell in campaign.cells:
        bases.update(cell.figures[name].basis for name in shown if name in cell.figures)
    text = "Brackets show 95 % confidence intervals. " if "sample" in bases else ""
    if seeds == 1:
        yield "Single run. Use --seeds 10 for confidence intervals."
    else:
        rare = f"up to {percent(unseen_share(seeds))} of all runs"
        yield f"{text}With {seeds:,} seeds, a problem that affects {rare} can go unnoticed."
    if campaign.grid.design.fabric == "mininet":
        factors = [row.get("dilation") or 1 for row in campaign.rows()]
        if max(factors, default=1) > 1:
            yield f"Mininet ran with a dilation of up to {max(factors):g}; summary.csv has each run's."
    if "exact" in bases:
        yield '"All sets" covers every set of failed machines. Packet loss still varies by seed.'
    unchecked = counts["safe"] + counts["degraded"] - counts["promises_kept"]
    if unchecked:
        yield f"In {counted(unchecked, 'run')}, a guarantee could not be checked; summary.csv says why."
    if campaign.grid.design.kill:
        yield from _coverage(campaign)


def leads(campaign: CampaignFolder) -> Iterator[str]:
    """One sentence for each paired difference."""
    for lead in campaign.leads:
        text = in_words(lead.difference, lead.best.architecture, lead.other.architecture)
        if lead.difference.pairs < campaign.grid.seeds:
            text += f", over their {lead.difference.pairs} common seeds"
        subject = ", ".join([FIGURES[lead.figure].capitalize(), *lead.best.circumstances()])
        yield f"{subject}: {text}."


def cell_rows(campaign: CampaignFolder) -> list[Row]:
    """One table row for each condition, with the most important columns first."""
    counts = campaign.counts
    figures = _shown_figures(campaign)
    is_plain = campaign.grid.points[0].spec.is_plain
    rows: list[Row] = []
    for cell in campaign.cells:
        estimates = [_heading_and_text(campaign, name, cell.figures.get(name)) for name in figures]
        row: Row = {"runs" if is_plain else "architecture": cell.condition.label()}
        row.update(estimates[:_FIGURES_BEFORE_COUNTS])
        row.update({key: cell.counts[key] for key in ("failed", *STATES) if counts[key]})
        row.update(estimates[_FIGURES_BEFORE_COUNTS:])
        rows.append(row)
    return rows


def _heading_and_text(campaign: CampaignFolder, name: str, estimate: Estimate | None) -> tuple[str, str]:
    if name in FIGURES:
        return FIGURES[name], str(estimate or "–")
    if estimate is None:
        return name, "–"
    text = f"{estimate.mean:.4g}"
    if estimate.basis == "sample":
        text += f" ({estimate.low:.4g}–{estimate.high:.4g})"
    return name, text


def worst_rows(campaign: CampaignFolder) -> list[Row]:
    figure = campaign.main_figure
    rows = []
    for rank, outcome in enumerate(campaign.worst, 1):
        row: Row = {"replay": f"worst-{rank}.toml", "run": _run(campaign, outcome)}
        if campaign.grid.points[0].spec.sensor:
            row["on time"] = percent(outcome.figures[figure]) if figure in outcome.figures else "–"
        rows.append(row | {"verdict": outcome.state, "why": outcome.sentence})
    return rows


def findings(campaign: CampaignFolder) -> Iterator[Finding]:
    by_number = {shrunk_run.number: shrunk_run for shrunk_run in campaign.shrunk}
    for outcome, runs in campaign.findings:
        title = f"{', '.join(outcome.failures)} in {counted(runs, 'run')}; worst: {_run(campaign, outcome)}"
        shrunk = by_number.get(outcome.number)
        if shrunk is None:
            advice = "Raise --shrink to minimise this failure too."
            if outcome.timeout_s:
                advice = "The report shows where it stopped. Resume with a larger --timeout to retry it."
            yield Finding(
                title, [outcome.sentence, advice], faults=[], command="", traceback=outcome.traceback
            )
            continue
        faults = [_fault(**fault) for fault in shrunk.faults[:FAULTS_SHOWN]]
        more = shrunk.faults[FAULTS_SHOWN:]
        if more:
            faults.append(f"and {len(more)} more")
        if shrunk.note:
            result = shrunk.note
        elif faults:
            result = f"Shrunk from {counted(shrunk.faults_before, 'fault')} to {len(shrunk.faults)}."
        else:
            result = "It fails without any fault."
        sentences = [result, shrunk.sentence]
        command = f"birdhouse run {shlex.quote(str(campaign.folder / shrunk.file))}"
        yield Finding(title, sentences, faults, command, outcome.traceback)


def _run_row(campaign: CampaignFolder, outcome: Outcome) -> RunRow:
    """An outcome in the form from which a comparison's answer is written."""
    condition = campaign.grid.condition(outcome.number)
    killed = None if condition.k is None else outcome.killed
    estimate = campaign.cells[outcome.number % len(campaign.cells)].figures.get(campaign.main_figure)
    has_all_seeds = estimate is not None and estimate.runs == campaign.grid.seeds
    return RunRow(
        name=condition.architecture,
        settings=condition.settings,
        seed=outcome.seed,
        weight=outcome.weight,
        row=outcome.row,
        killed=killed,
        facts=Facts(
            ground=outcome.ground,
            too_short_for_traffic=outcome.too_short_for_traffic,
            private_links=outcome.private_links,
            lost_sources=outcome.lost_sources,
            plain=campaign.grid.points[0].spec.is_plain,
            failed_programs=outcome.failed_programs,
            ended_programs=outcome.ended_programs,
            interruption=outcome.interruption,
        ),
        exact=has_all_seeds and campaign.is_exact(outcome.number),
    )


def _shown_figures(campaign: CampaignFolder) -> list[str]:
    if campaign.grid.design.kill:
        others = ["reachable"]
    else:
        others = ["delivery", "availability", "storage_availability"]
    own = campaign.own_columns
    others += [name for name in campaign.grid.points[0].spec.expect if name in own]
    others += [name for name in own if name.endswith(("_median", "_gap_max_s"))]
    names = dict.fromkeys((campaign.main_figure, *others))
    available = {name for cell in campaign.cells for name in cell.figures}
    return [name for name in names if name in available]


def _coverage(campaign: CampaignFolder) -> Iterator[str]:
    grid = campaign.grid
    points = read_coverage(campaign.folder, grid, campaign.outcomes())
    victim_pools = dict.fromkeys((point.machines, point.names) for point in points if point.machines)
    for machines, _ in victim_pools:
        for k in range(1, (grid.design.kill or 0) + 1):
            total = comb(machines, k)
            seeds = grid.design.seeds
            tried = "all" if total <= seeds else f"a weighted sample of {seeds:,} of"
            yield f"{k} of {machines} machines failed: {tried} {total:,} sets."
    failed = {device for outcome in campaign.outcomes() for device in outcome.killed}
    possible_victims = dict.fromkeys(device for _, devices in victim_pools for device in devices)
    spared = [device for device in possible_victims if device not in failed]
    if spared:
        yield f"Never failed: {abridged_list(spared, NAMES_MAX)}."
    yield "summary.csv lists the failed machines of every run."


def _run(campaign: CampaignFolder, outcome: Outcome) -> str:
    victims = f", without {' + '.join(outcome.killed)}" if outcome.killed else ""
    return campaign.grid.condition(outcome.number).run_label(outcome.seed, "k") + victims


def _fault(at_s: float, kind: str, device: str = "", for_s: float | None = None, **keys: Any) -> str:
    options = (f"{key}={value}" for key, value in keys.items() if key != "streams")
    words = [kind, device, *options]
    if for_s:
        words.append(f"for {for_s:g} s")
    return f"at {at_s:g} s: {' '.join(filter(None, words))}"
