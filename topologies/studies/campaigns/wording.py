"""The sentences and tables about a campaign, for both the terminal and the report."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator
from math import comb
from typing import Any, NamedTuple

from topologies.formats import percent
from topologies.metrics.failed_machines import NAMES_MAX
from topologies.reporting.answer.contenders import RunRow
from topologies.reporting.answer.sentences import answer as answer_to
from topologies.results import Row
from topologies.statistics.differences import in_words
from topologies.statistics.estimates import unseen_share
from topologies.studies.campaigns.coverage import read_coverage
from topologies.studies.campaigns.results import Campaign
from topologies.studies.campaigns.trial import FIGURES, STATES, Outcome
from underlay.wording import abridged_list

FAULTS_SHOWN = 20


class Finding(NamedTuple):
    title: str
    sentences: list[str]
    faults: list[str]
    command: str
    traceback: str


def answer(campaign: Campaign) -> list[str]:
    """Whole sentences: who wins or what held everybody back, the verdicts, and then the details."""
    runs = []
    grid, outcomes = campaign.grid, campaign.outcomes
    failing = Counter(
        grid.condition(each.number).architecture for each in outcomes() if each.state == "error"
    )
    if len(failing) == len({each.architecture for each in grid.conditions}):
        failing.clear()
    for outcome in campaign.outcomes():
        # The seeds that an architecture survives may be the easy ones, so it cannot be ranked by them.
        if outcome.row and grid.condition(outcome.number).architecture not in failing:
            condition = campaign.grid.condition(outcome.number)
            killed = None if condition.k is None else outcome.killed
            run = RunRow(
                condition.architecture, condition.settings, outcome.seed, outcome.weight, outcome.row, killed
            )
            known = campaign.cells[outcome.number % len(campaign.cells)].figures.get(campaign.main_figure)
            whole = known is not None and known.runs == campaign.grid.seeds
            runs.append(run._replace(exact=whole and campaign.is_exact(outcome.number)))
    first, *details = answer_to(runs) if runs else ["There is no answer: every run ended in an error."]
    if failing:
        ended = f"{_counted(failing.total(), 'run')} of {' and '.join(failing)} ended in an error"
        first = f"{ended}, so only the rest is compared. {first}"
    elif runs and (errors := campaign.counts["error"]):
        first = f"{first[:-1]}; this leaves out {_counted(errors, 'run')} that ended in an error."
    return [first, verdicts(campaign), *details]


def verdicts(campaign: Campaign) -> str:
    counts = campaign.counts
    states = [
        f"{counts[state]:,} {state.replace('error', 'ended in an error')}"
        for state in STATES
        if counts[state]
    ]
    text = f"{_counted(counts['runs'], 'run')}: {', '.join(states)}."
    unmet = counts["failed"] - counts["broken"] - counts["error"]
    return f"{text} {unmet:,} missed an expectation." if unmet else text


def left_out(campaign: Campaign) -> Iterator[str]:
    """Sentences on the runs that are left out of some means, and why."""
    counts, shown = campaign.counts, _shown_figures(campaign)
    if counts["error"]:
        yield f"Left out of the means: {_counted(counts['error'], 'run')} that ended in an error."
    if counts["invalid"]:
        invalid = _counted(counts["invalid"], "INVALID run")
        yield f"Left out of the means: {invalid}, whose links did not behave as specified."
    old, lacking = 0, Counter[str]()
    for outcome in campaign.outcomes():
        old += outcome.predates_ledger
        if outcome.row and not outcome.invalid:
            lacking.update(name for name in shown if name not in outcome.figures)
    for runs in dict.fromkeys(lacking.values()):
        names = [f'"{FIGURES[name]}"' for name in lacking if lacking[name] == runs]
        yield f"Left out of {' and '.join(names)}: {_counted(runs, 'run')} without that figure."
    if old:
        mixed = " Those availabilities are left out." if campaign.has_ledger else ""
        yield (
            f"An earlier release made {_counted(old, 'run')}, with fewer checks, and with availability as "
            f"the share of time in which the sink's newest data was younger than the deadline.{mixed}"
        )


def notes(campaign: Campaign) -> Iterator[str]:
    """What limits the conclusions, the most important first."""
    counts, seeds = campaign.counts, campaign.grid.seeds
    bases = {
        cell.figures[name].basis
        for cell in campaign.cells
        for name in _shown_figures(campaign)
        if name in cell.figures
    }
    text = "Brackets hold 95 % intervals from the spread of the runs. " * ("sample" in bases)
    if seeds == 1:
        yield "One seed gives no interval."
    else:
        rare = f"up to {percent(unseen_share(seeds))} of all seeds"
        yield f"{text}{seeds:,} seeds can miss an outage or a broken promise that hits {rare}."
    if campaign.grid.design.fabric == "mininet":
        factors = [row.get("dilation") or 1 for row in campaign.rows()]
        if max(factors, default=1) > 1:
            yield f"Mininet ran with a dilation of up to {max(factors):g}; summary.csv has each run's."
    if "exact" in bases:
        yield '"All sets" is exact over the victims. Another seed would still lose other packets.'
    if unchecked := counts["safe"] + counts["degraded"] - counts["promises_kept"]:
        yield f"In {_counted(unchecked, 'run')}, a promise could not be checked; summary.csv says why."
    if campaign.grid.design.kill:
        yield from _coverage(campaign)


def leads(campaign: Campaign) -> list[str]:
    """One sentence for each paired difference."""
    return [
        f"{', '.join([FIGURES[lead.figure].capitalize(), *lead.best.circumstances()])}: "
        f"{in_words(lead.difference, lead.best.architecture, lead.other.architecture)}"
        + f", in the {lead.difference.pairs} seeds that both have"
        * (lead.difference.pairs < campaign.grid.seeds)
        + "."
        for lead in campaign.leads
    ]


def cell_rows(campaign: Campaign) -> list[Row]:
    """The most important columns come first."""
    counts, figures = campaign.counts, _shown_figures(campaign)
    return [
        {
            "runs of": cell.condition.label(),
            **{FIGURES[name]: str(cell.figures.get(name, "–")) for name in figures[:2]},
            **{key: cell.counts[key] for key in ("failed", *STATES) if counts[key]},
            **{FIGURES[name]: str(cell.figures.get(name, "–")) for name in figures[2:]},
        }
        for cell in campaign.cells
    ]


def worst_rows(campaign: Campaign) -> list[Row]:
    figure = campaign.main_figure
    return [
        {
            "replay": f"worst-{rank}.toml",
            "run": _run(campaign, outcome),
            "delivered": percent(outcome.figures[figure]) if figure in outcome.figures else "–",
            "verdict": outcome.state,
            "why": outcome.sentence,
        }
        for rank, outcome in enumerate(campaign.worst, 1)
    ]


def findings(campaign: Campaign) -> Iterator[Finding]:
    by_number = {each.number: each for each in campaign.shrunk}
    for outcome, runs in campaign.findings:
        title = f"{', '.join(outcome.failures)} in {_counted(runs, 'run')}; worst: {_run(campaign, outcome)}"
        if (shrunk := by_number.get(outcome.number)) is None:
            advice = "A larger --shrink shrinks it."
            if outcome.timeout_s:
                advice = "The report shows where it was. Resuming with a larger --timeout repeats it."
            yield Finding(title, [outcome.sentence, advice], [], "", outcome.traceback)
            continue
        size = f"Shrunk from {_counted(shrunk.faults_before, 'fault')} to {len(shrunk.faults)}."
        faults = [_fault(**fault) for fault in shrunk.faults[:FAULTS_SHOWN]]
        faults += [f"and {len(shrunk.faults) - FAULTS_SHOWN} more"] * (len(shrunk.faults) > FAULTS_SHOWN)
        sentences = [shrunk.note or (size if faults else "It fails without any fault."), shrunk.sentence]
        command = f"birdhouse run {shlex.quote(str(campaign.folder / shrunk.file))}"
        yield Finding(title, sentences, faults, command, outcome.traceback)


def _shown_figures(campaign: Campaign) -> list[str]:
    others = (
        ("reachable",) if campaign.grid.design.kill else ("delivery", "availability", "storage_availability")
    )
    names = dict.fromkeys((campaign.main_figure, *others))
    return [name for name in names if any(name in cell.figures for cell in campaign.cells)]


def _coverage(campaign: Campaign) -> Iterator[str]:
    grid = campaign.grid
    points = read_coverage(campaign.folder, grid, campaign.outcomes())
    lists = dict.fromkeys((each.machines, each.names) for each in points if each.machines)
    for machines, _ in lists:
        for k in range(1, (grid.design.kill or 0) + 1):
            total, seeds = comb(machines, k), grid.design.seeds
            sets = (
                f"all {total:,} sets"
                if total <= seeds
                else f"a weighted sample of {seeds:,} of {total:,} sets"
            )
            yield f"{k} of {machines} machines failed: {sets}."
    failed = {device for outcome in campaign.outcomes() for device in outcome.killed}
    spared = list(dict.fromkeys(device for _, devices in lists for device in devices if device not in failed))
    if spared:
        yield f"Never failed: {abridged_list(spared, NAMES_MAX)}."
    yield "summary.csv names the victims of every run."


def _run(campaign: Campaign, outcome: Outcome) -> str:
    victims = f", without {' + '.join(outcome.killed)}" if outcome.killed else ""
    return f"{campaign.grid.condition(outcome.number).label('k')}, seed {outcome.seed}{victims}"


def _fault(at_s: float, kind: str, device: str = "", for_s: float | None = None, **keys: Any) -> str:
    words = [
        kind,
        device,
        *(f"{key}={value}" for key, value in keys.items() if key != "streams"),
        f"for {for_s:g} s" if for_s else "",
    ]
    return f"at {at_s:g} s: {' '.join(filter(None, words))}"


def _counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'s' * (number != 1)}"
