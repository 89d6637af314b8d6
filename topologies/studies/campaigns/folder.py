"""Reads a campaign's folder. Outcomes are streamed, and only their figures stay in memory.

A *condition* is one architecture with one value of each swept key and one number of crashes (see `design`).
Its runs differ only in their seeds and in their *victims*, the machines that `--kill` crashes.
"""

from __future__ import annotations

import heapq
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

import msgspec

from topologies.figures import Figure, own_columns
from topologies.results import Row
from topologies.running.grid import Condition
from topologies.statistics.differences import Difference
from topologies.statistics.estimates import Estimate
from topologies.studies.campaigns.coverage import Coverage, read_coverage
from topologies.studies.campaigns.design import NumberedGrid
from topologies.studies.campaigns.journal import RUNS, SHRUNK, Journal, read_design
from topologies.studies.campaigns.samples import Sample
from topologies.studies.campaigns.shrinking import Schedule
from topologies.studies.campaigns.trial import Outcome

WORST_MAX = 5
_REDEFINED = ("availability", "storage_availability")
_MISSING = -1


class Cell(msgspec.Struct, frozen=True):
    """The runs of one condition."""

    condition: Condition
    counts: dict[str, int]
    """The number of `runs`, of each state, and of runs that are `failed`, `promises_kept` and `invalid`."""
    figures: dict[str, Estimate]
    """The estimate of each figure.

    It excludes INVALID runs and runs that lack the figure. `Estimate.runs` counts the included runs.
    """


class Lead(msgspec.Struct, frozen=True):
    """How far the architecture with the highest mean leads another, given the same seeds and victims."""

    best: Condition
    other: Condition
    figure: str
    difference: Difference


class Shrunk(msgspec.Struct, frozen=True):
    """A failing run, reduced to the faults that matter."""

    number: int
    seed: int
    faults_before: int
    faults: Schedule
    sentence: str
    """The verdict on the reduced run."""
    note: str
    """Empty if no fault can be removed; otherwise why the search ended early."""
    file: str
    """A spec that replays it, relative to the campaign's folder."""


class CampaignFolder:
    """The stored runs of a campaign.

    A run that timed out under a limit below `timeout_s` counts as missing.
    """

    def __init__(self, folder: Path | str, timeout_s: float = 0.0) -> None:
        self.folder = Path(folder)
        self.grid = NumberedGrid(read_design(self.folder), self.folder)
        self._journal = Journal(self.folder / RUNS, Outcome)
        self._offsets = array("q", [_MISSING]) * len(self.grid)
        """For each run, the offset of its line in the journal."""
        # Both are true if an earlier release began the campaign and this release continued it.
        self._has_old_runs = False
        self._has_ledger_runs = False
        for offset, outcome in self._journal.scan():
            if not 0 <= outcome.number < len(self._offsets):
                continue
            if outcome.timeout_s and outcome.timeout_s < timeout_s:
                continue
            self._offsets[outcome.number] = offset
            if outcome.predates_ledger:
                self._has_old_runs = True
            elif outcome.row:
                self._has_ledger_runs = True

    def outcomes(self) -> Iterator[Outcome]:
        """The finished runs, in the order of their numbers.

        If an earlier release began the campaign, its runs lack the figures whose definition has changed.
        """
        for offset in self._offsets:
            if offset == _MISSING:
                continue
            outcome = self._journal.at(offset)
            if outcome.predates_ledger and self._has_ledger_runs:
                kept = {name: value for name, value in outcome.figures.items() if name not in _REDEFINED}
                outcome = msgspec.structs.replace(outcome, figures=kept)
            yield outcome

    def missing(self) -> Iterator[int]:
        """The numbers of the runs that have not finished."""
        return (number for number, offset in enumerate(self._offsets) if offset == _MISSING)

    def rows(self) -> Iterator[Row]:
        """Like `table`, one row at a time."""
        for outcome in self.outcomes():
            condition = self.grid.condition(outcome.number)
            first_columns = {
                "architecture": condition.architecture,
                **condition.settings,
                "seed": outcome.seed,
                "killed": " ".join(outcome.killed),
                "weight": outcome.weight,
                "verdict": outcome.state,
                "failures": "; ".join(outcome.failures),
                "sentence": outcome.sentence,
            }
            if not self.grid.point(outcome.number).spec.is_plain:
                first_columns |= {name: outcome.figures.get(name) for name in _REDEFINED}
            yield first_columns | {
                key: value for key, value in outcome.row.items() if key not in first_columns
            }

    def table(self) -> list[Row]:
        """One row per run, with its settings, victims, weight, verdict and headline metrics."""
        return list(self.rows())

    @cached_property
    def cells(self) -> tuple[Cell, ...]:
        """Counts and estimates for each architecture, swept setting and number of failures."""
        return tuple(
            Cell(condition, sample.counts, sample.estimates())
            for condition, sample in zip(self.grid.conditions, self._samples, strict=True)
        )

    @cached_property
    def own_columns(self) -> dict[str, Figure]:
        """The columns of the programs' figures, over all devices."""
        columns = own_columns(name for point in self.grid.points for name in point.spec.own_figures)
        return {name: figure for name, figure in columns.items() if not name.endswith("_of_")}

    @property
    def has_ledger(self) -> bool:
        """Whether any run has today's definitions of availability and of the verdict."""
        return self._has_ledger_runs

    @property
    def main_figure(self) -> str:
        """The figure that ranks the architectures. Runs of earlier releases lack `scheduled`."""
        if self.grid.design.kill:
            return "survivability"
        return "delivery" if self._has_old_runs else "scheduled"

    @cached_property
    def leads(self) -> tuple[Lead, ...]:
        """For each swept setting and number of failures, the best architecture against each other one."""
        figure = self.main_figure
        rivals = defaultdict[str, list[tuple[Cell, Sample]]](list)
        for cell, sample in zip(self.cells, self._samples, strict=True):
            if figure in cell.figures:
                circumstances = repr((cell.condition.settings, cell.condition.k))
                rivals[circumstances].append((cell, sample))

        def mean(rival: tuple[Cell, Sample]) -> float:
            cell, _ = rival
            return cell.figures[figure].mean

        leads = []
        for group in rivals.values():
            (best, best_sample), *others = sorted(group, key=mean, reverse=True)
            for other, other_sample in others:
                lead = best_sample.minus(other_sample, figure)
                if lead:
                    leads.append(Lead(best.condition, other.condition, figure, lead))
        return tuple(leads)

    def is_exact(self, number: int) -> bool:
        """Whether the runs with this run's condition try every set of victims."""
        k = self.grid.condition(number).k
        return bool(k) and k in self._coverage[self.grid.point_index(number)].exact

    @cached_property
    def _coverage(self) -> list[Coverage]:
        return read_coverage(self.folder, self.grid, self.outcomes())

    @cached_property
    def _samples(self) -> list[Sample]:
        samples = [
            Sample(self.grid.seeds, self.is_exact(n), self.own_columns)
            for n in range(len(self.grid.conditions))
        ]
        for outcome in self.outcomes():
            samples[outcome.number % len(samples)].add(outcome)
        return samples

    @property
    def counts(self) -> dict[str, int]:
        """The sums of the cells' counts."""
        totals: Counter[str] = Counter()
        for cell in self.cells:
            totals.update(cell.counts)
        return dict(totals)

    @cached_property
    def worst(self) -> tuple[Outcome, ...]:
        """The worst runs, including the worst of each architecture. `worst-1.toml` replays the first."""
        by_name: defaultdict[str, list[Outcome]] = defaultdict(list)
        for outcome in self.outcomes():
            name = self.grid.condition(outcome.number).architecture
            by_name[name] = heapq.nlargest(WORST_MAX, [*by_name[name], outcome], key=lambda run: run.badness)
        # Take the worst run of each architecture, and fill the remaining places from the other runs.
        chosen: list[Outcome] = []
        others: list[Outcome] = []
        for worst_run, *other_runs in by_name.values():
            chosen.append(worst_run)
            others += other_runs
        chosen += heapq.nlargest(WORST_MAX - len(chosen), others, key=lambda run: run.badness)
        return tuple(sorted(chosen, key=lambda run: run.badness, reverse=True))

    @cached_property
    def findings(self) -> list[tuple[Outcome, int]]:
        """For each kind of failure of an architecture: its worst run and the number of runs. Worst first."""
        worst: dict[tuple[str, ...], Outcome] = {}
        runs: Counter[tuple[str, ...]] = Counter()
        for outcome in self.outcomes():
            if outcome.failures:
                key = (self.grid.condition(outcome.number).architecture, *outcome.failures)
                worst[key] = max(worst.get(key, outcome), outcome, key=lambda run: run.badness)
                runs[key] += 1
        worst_first = sorted(worst, key=lambda key: worst[key].badness, reverse=True)
        return [(worst[key], runs[key]) for key in worst_first]

    @property
    def shrunk(self) -> tuple[Shrunk, ...]:
        """The smallest schedules of the first `findings`."""
        path = self.folder / SHRUNK
        if path.exists():
            return msgspec.json.decode(path.read_bytes(), type=tuple[Shrunk, ...])
        return ()
