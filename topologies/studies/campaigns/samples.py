"""Collects the outcomes of one condition, and hands their figures to the estimator.

A *condition* is one architecture with one value of each swept key and one number of crashes (see `design`). A
run's *victims* are the machines that `--kill` crashes in it.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from math import isnan, nan

from topologies.ranking.contenders import SHARE_TIE
from topologies.statistics.differences import Difference, difference, reweighted
from topologies.statistics.estimates import Estimate, mean_of, share_of_runs
from topologies.studies.campaigns.trial import FIGURES, FLAGS, STATES, Outcome


class Sample:
    """The runs of one condition. If `exact`, its `seeds` planned runs try every set of victims."""

    def __init__(self, seeds: int, exact: bool, own: Iterable[str] = ()) -> None:
        """`own` names the columns of the programs' figures."""
        self.counts = dict.fromkeys(("runs", *STATES, "failed", "promises_kept", "invalid"), 0)
        self._planned = seeds
        self._exact = exact
        self._sets: int | None = None
        self._seeds: list[int] = []
        self._victims: list[tuple[str, ...]] = []
        self._weights = array("d")
        self._values = {name: array("d") for name in (*FIGURES, *own)}
        """NaN where a run lacks the figure."""

    def add(self, outcome: Outcome) -> None:
        self.counts["runs"] += 1
        self.counts[outcome.state] += 1
        if outcome.failures:
            self.counts["failed"] += 1
        if outcome.promises_kept:
            self.counts["promises_kept"] += 1
        if outcome.invalid:
            self.counts["invalid"] += 1
        else:
            self._sets = outcome.row.get("survivors_sets", self._sets)
            self._seeds.append(outcome.seed)
            self._victims.append(outcome.killed)
            self._weights.append(outcome.weight)
            for name, values in self._values.items():
                value = outcome.figures.get(name) if name in FIGURES else outcome.row.get(name)
                values.append(nan if value is None else value)

    def estimates(self) -> dict[str, Estimate]:
        """Estimate each figure that at least one valid run has."""
        estimates = {}
        for name in self._values:
            runs = list(self._having(name).values())
            if runs:
                values = [self._values[name][run] for run in runs]
                weights, victims, exact = self._sampling(runs)
                estimates[name] = mean_of(
                    values, weights, share=name in FIGURES, exact=exact, victims=victims
                )
                if name in FLAGS:  # exact only if no set of victims has both outcomes
                    estimates[name] = share_of_runs(values, weights, exact=estimates[name].basis == "exact")
        return estimates

    def minus(self, other: Sample, figure: str) -> Difference | None:
        """The difference over the seeds for which both have the figure. None if there is no such seed."""
        theirs = other._having(figure)
        # Map each run's position in this sample to the position of the same seed in the other.
        pairs = {run: theirs[seed] for seed, run in self._having(figure).items() if seed in theirs}
        if not pairs:
            return None
        weights, victims, exact = self._sampling(list(pairs))
        our_values = [self._values[figure][run] for run in pairs]
        their_values = [other._values[figure][run] for run in pairs.values()]
        their_weights, their_victims, _ = other._sampling(list(pairs.values()))
        if (their_weights, their_victims) != (weights, victims):
            return difference(
                *reweighted(our_values, weights, their_values, their_weights),
                negligible=SHARE_TIE,
                share=True,
            )
        return difference(
            our_values,
            their_values,
            weights,
            negligible=SHARE_TIE,
            share=True,
            exact=exact,
            victims=victims,
            sets=self._sets,
        )

    def _having(self, figure: str) -> dict[int, int]:
        """The position of each run that has the figure, by seed."""
        return {seed: run for run, seed in enumerate(self._seeds) if not isnan(self._values[figure][run])}

    def _sampling(self, runs: list[int]) -> tuple[list[float], list[tuple[str, ...]], bool]:
        """Return the runs' weights, their victims, and whether the sample is exact.

        A sample can be exact only if it has every planned run.
        """
        weights = [self._weights[run] for run in runs]
        victims = [self._victims[run] for run in runs]
        return weights, victims, self._exact and len(runs) == self._planned
