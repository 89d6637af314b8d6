"""Ranks contenders by ordered criteria. `compare` and `question` differ only in the criteria that they give.

Each criterion eliminates the contenders that are significantly worse, and the next one breaks the tie among
the rest. For example, if two architectures have the same on-time rate, their traffic can decide.

The ranking stops if the seeds cannot show whether a contender is worse. One that may deliver much less must
not win because it is cheaper.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import NamedTuple

from topologies.ranking.contenders import Contender, Criterion, Rank, ranked, worst_kind
from topologies.ranking.ties import may_be_chance, may_hide_a_difference, tied


class Standing(NamedTuple):
    """What one criterion showed about the contenders that were left. Each list has the best first."""

    criterion: Criterion
    best: list[Rank]
    """The contender with the best mean, and those that tie with it."""
    undecided: list[Rank]
    """The seeds do not show whether these are worse than `best[0]`."""
    beaten: list[Rank]
    lost_on: Mapping[str, Criterion]
    """By name, the criterion that eliminated each loser: this one or an earlier one."""

    @property
    def leaders(self) -> list[Rank]:
        """The contenders that are not shown to be worse than another."""
        return self.best + self.undecided

    @property
    def significant(self) -> bool:
        return not self.undecided

    @property
    def rival(self) -> Rank | None:
        """The first undecided contender, or else the first beaten one. None if all tie."""
        return next(iter(self.undecided + self.beaten), None)

    @property
    def all_fail(self) -> bool:
        return self.criterion.share and self.criterion.more_is_better and not self.best[0].mean


class Ranking(NamedTuple):
    steps: list[Standing]
    """One for each criterion that was applied."""
    leaders: list[str]
    """The contenders that are not shown to be worse than another, in their given order."""
    unmeasured: Criterion | None
    """The criterion that stopped the ranking, because the leaders have it in different seeds, or in none."""
    lacking: list[str]
    """The leaders that lack that criterion in some run."""

    @property
    def is_open(self) -> bool:
        return bool(self.steps and self.steps[-1].undecided)

    @property
    def is_settled(self) -> bool:
        return not (self.is_open or self.unmeasured)

    @property
    def all_fail(self) -> bool:
        return bool(self.steps) and self.steps[-1].all_fail

    def is_best(self, name: str) -> bool | None:
        """Whether this contender beats all others. None if the runs leave that open."""
        if name in self.leaders and not self.is_settled:
            return None
        return self.leaders == [name]


def ranking(contenders: Sequence[Contender], criteria: Sequence[Criterion]) -> Ranking:
    """Rank the contenders by the criteria, the most important first.

    A contender that exceeds a duty cycle cannot win, unless all do.

    An overload is only a forecast, so measured success counts for more, and costs count for less. Success is
    the first criterion, and any shares (such as a delivery ratio) that come directly after it. An overloaded
    contender is excluded only if it ties for the lead in those with one that is not overloaded.

    For example, the criteria are the on-time rate and then traffic, and only star is overloaded. With 100 %
    against gossip's 90 %, star wins. If both have 100 %, gossip wins, even if it has more traffic.
    """
    allowed = [contender for contender in contenders if not contender.is_over_budget] or list(contenders)
    overloaded = {contender.name for contender in allowed if contender.is_overloaded}
    if overloaded:
        shares = takewhile(lambda criterion: criterion.share, criteria[1:])
        measured = _eliminate(allowed, [*criteria[:1], *shares])
        if measured.is_settled and not overloaded.issuperset(measured.leaders):
            losers = overloaded.intersection(measured.leaders)
            allowed = [contender for contender in allowed if contender.name not in losers]
    return _eliminate(allowed, criteria)


def worst_kind_first(contenders: Sequence[Contender], rate: Criterion) -> list[Criterion]:
    """The criteria that rank by an on-time rate: that of each contender's worst kind, and then `rate`.

    The worst kind is left out if all tie in it, or if `rate` alone has the same result.
    """

    def outcome(standing: Standing) -> list[set[str]]:
        return [{rank.name for rank in group} for group in (standing.best, standing.undecided)]

    worst = best_at(contenders, worst_kind(contenders, rate))
    if not worst.rival or outcome(worst) == outcome(best_at(contenders, rate)):
        return [rate]
    return [worst.criterion, rate]


def best_at(contenders: Sequence[Contender], criterion: Criterion) -> Standing:
    """Apply one criterion to the contenders that have it."""
    ranks = ranked(contenders, criterion)
    alike = tied(ranks, criterion)
    best = ranks[:1]
    undecided: list[Rank] = []
    beaten: list[Rank] = []
    for rank in ranks[1:]:
        if rank in alike:
            group = undecided if may_hide_a_difference(ranks[0], rank, criterion) else best
        else:
            group = undecided if may_be_chance(ranks[0], rank, criterion) else beaten
        if group is undecided and criterion.pooled and criterion.share:
            # A rare kind is noisy. The pooled rate settles the doubt, unless it contradicts the worst kind.
            losers = best_at([ranks[0].contender, rank.contender], criterion.pooled).lost_on
            if losers and rank in alike:
                group = best
            elif rank.name in losers:
                group = beaten
        group.append(rank)
    return Standing(criterion, best, undecided, beaten, lost_on={rank.name: criterion for rank in beaten})


def _eliminate(contenders: Sequence[Contender], criteria: Sequence[Criterion]) -> Ranking:
    remaining = list(contenders)
    steps: list[Standing] = []
    lost_on: dict[str, Criterion] = {}
    unmeasured = None
    lacking: list[str] = []
    for criterion in criteria:
        if not _is_measured(remaining, criterion):
            unmeasured = criterion
            lacking = [left.name for left in remaining if len(left.having(criterion)) < len(left.runs)]
            break
        step = best_at(remaining, criterion)
        lost_on = {**lost_on, **step.lost_on}
        steps.append(step._replace(lost_on=lost_on))
        remaining = [rank.contender for rank in step.leaders]
        if len(remaining) == 1 or step.undecided or step.all_fail:  # If all fail, the cheapest must not win.
            break
    leaders = [contender.name for contender in contenders if contender.name not in lost_on]
    return Ranking(steps, leaders, unmeasured, lacking)


def _is_measured(contenders: Sequence[Contender], criterion: Criterion) -> bool:
    """Whether all have the criterion, and none lacks it in a seed in which another has it.

    The runs that lack a figure may be the worst. A seed that did not run, as after an interrupt, is no gap.
    """
    having = [
        {run.seed for run in contender.runs if criterion.value(run.row) is not None}
        for contender in contenders
    ]
    measured_seeds = set().union(*having)
    for contender, seeds in zip(contenders, having, strict=True):
        if not seeds or any(run.seed in measured_seeds - seeds for run in contender.runs):
            return False
    return bool(contenders)
