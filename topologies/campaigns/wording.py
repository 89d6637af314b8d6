"""The sentences and tables about a campaign, for both the terminal and the report."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from math import comb
from typing import Any, NamedTuple

from topologies.build.failure_selection import candidates
from topologies.campaigns.results import Campaign
from topologies.campaigns.trial import FIGURES, STATES, Outcome
from topologies.metrics.comparison import percent
from topologies.metrics.failed_machines import NAMES_MAX, abridged_list
from topologies.results import Row

FAULTS_SHOWN = 20


class Finding(NamedTuple):
    title: str
    sentences: list[str]
    faults: list[str]
    command: str
    traceback: str


def headline(campaign: Campaign) -> str:
    counts = campaign.counts
    states = [
        f"{counts[state]:,} {state.replace('error', 'ended in an error')}"
        for state in STATES
        if counts[state]
    ]
    text = f"{_counted(counts['runs'], 'run')}: {', '.join(states)}."
    if unmet := counts["failed"] - counts["broken"] - counts["error"]:
        return f"{text} {unmet:,} missed an expectation."
    return f"{text} Every promise was kept." if counts["promises_kept"] == counts["runs"] else text


def notes(campaign: Campaign) -> Iterator[str]:
    """What limits the conclusions."""
    counts = campaign.counts
    yield "Figures are means with 95 % intervals, in which a run counts as one trial."
    if not counts["failed"]:
        most = max(1 - cell.figures["passed"].low for cell in campaign.cells)
        yield f"No run was broken, but this many seeds cannot rule out that {percent(most)} of runs are."
    if unchecked := counts["safe"] + counts["degraded"] - counts["promises_kept"]:
        yield f"In {_counted(unchecked, 'run')}, a promise could not be checked; summary.csv says why."
    if counts["error"]:
        yield "Runs that ended in an error have no delivery or availability, and are left out of those means."
    if counts["invalid"]:
        yield f"INVALID: in {_counted(counts['invalid'], 'run')}, the links did not behave as specified."
    if campaign.grid.design.kill:
        yield from _coverage(campaign)


def main_figure(campaign: Campaign) -> str:
    return "survivability" if campaign.grid.design.kill else "delivery"


def cell_rows(campaign: Campaign) -> list[Row]:
    cells, counts = campaign.cells, campaign.counts
    others = ("reachable",) if campaign.grid.design.kill else ("availability", "storage_availability")
    figures = [
        name for name in (main_figure(campaign), *others) if any(name in cell.figures for cell in cells)
    ]
    return [
        {
            "runs of": cell.condition.label(),
            **{key: cell.counts[key] for key in (*STATES, "failed") if counts[key]},
            **{FIGURES[name]: str(cell.figures.get(name, "–")) for name in figures},
        }
        for cell in cells
    ]


def worst_rows(campaign: Campaign) -> list[Row]:
    figure = main_figure(campaign)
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


def _coverage(campaign: Campaign) -> Iterator[str]:
    grid = campaign.grid
    lists = dict.fromkeys(tuple(candidates(point.topology)) for point in grid.points)
    for devices in lists:
        for k in range(1, (grid.design.kill or 0) + 1):
            total, seeds = comb(len(devices), k), grid.design.seeds
            sets = (
                f"all {total:,} sets"
                if total <= seeds
                else f"a weighted sample of {seeds:,} of {total:,} sets"
            )
            yield f"{k} of {len(devices)} machines failed: {sets}."
    failed = {device for outcome in campaign.outcomes() for device in outcome.killed}
    spared = list(dict.fromkeys(device for devices in lists for device in devices if device not in failed))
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
