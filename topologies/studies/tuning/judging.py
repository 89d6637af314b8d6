"""Decides whether a change is kept, by the criteria of a comparison's headline and in their order.

The headline also asks for a confidence interval that excludes zero. With two or three seeds that would reject
most real gains. A lucky choice does little harm here, because the reported figures come from other seeds.
"""

from __future__ import annotations

from collections.abc import Sequence

from topologies.formats import percent
from topologies.ranking.contenders import Contender, Criterion, RunRow, delivery_figure, ranked
from topologies.ranking.elimination import best_at
from topologies.ranking.ties import within_noise
from topologies.reporting.answer.contest import differing_costs, differing_criteria
from topologies.reporting.answer.decision import FAILING_RATE, OUTAGES, Harm, decide


def improvement(before: Sequence[RunRow], after: Sequence[RunRow]) -> Criterion | None:
    """The figure by which the runs `after` a change beat those `before`, on the same seeds, if they do."""
    if _standing(after) < _standing(before):
        return None
    if _standing(after) > _standing(before):
        return _cured_harm(before, after) or delivery_figure(before)
    old = Contender("before", before)
    new = Contender("after", after)
    field = [old, new]
    criteria = differing_criteria(field, delivery_figure(before))
    # A worst kind with few observations must not outweigh the other rates by chance.
    criteria.sort(key=lambda criterion: _is_noisy_kind(field, criterion))
    for cost in differing_costs(field):
        best, other = ranked(field, cost)
        if not within_noise(best, other, cost):
            criteria.append(cost)
    if not criteria:
        return None
    deciding = criteria[0]
    if ranked(field, deciding)[0].contender is new and _wins_more_seeds(new, old, deciding):
        return deciding
    return None


def _is_noisy_kind(field: Sequence[Contender], criterion: Criterion) -> bool:
    return bool(criterion.kinds and best_at(field, criterion).undecided)


def _standing(runs: Sequence[RunRow]) -> tuple[bool, bool]:
    """Whether a headline could name these runs as the winner, and whether they deliver without a violation.

    Both need a passing rate. Otherwise a change could cure a harm by delivering nothing.
    """
    delivers = any(rank.mean >= FAILING_RATE for rank in decide(runs).ranks)
    harms = _harms(runs).difference(OUTAGES)
    return delivers and not harms, delivers and Harm.BROKEN not in harms


def _harms(runs: Sequence[RunRow]) -> set[Harm]:
    return set().union(*decide(runs).measured_harms.values())


def _cured_harm(before: Sequence[RunRow], after: Sequence[RunRow]) -> Criterion | None:
    """The share of runs with the harm that a change has removed. None if it has removed none."""
    cured = _harms(before) - _harms(after)
    if not cured:
        return None
    harm = next(harm for harm in Harm if harm in cured)
    figure: Criterion = harm.value
    if harm in OUTAGES:
        return figure
    return Criterion(f"{figure.noun} (runs)", lambda row: float(bool(figure.value(row))), percent, share=True)


def _wins_more_seeds(new: Contender, old: Contender, criterion: Criterion) -> bool:
    lead = 0
    old_values = {(run.seed, run.k): value for run, value in old.having(criterion)}
    for run, ours in new.having(criterion):
        theirs = old_values.get((run.seed, run.k), ours)
        if criterion.differs([ours, theirs]):
            is_better = (ours > theirs) == criterion.more_is_better
            lead += 1 if is_better else -1
    return lead > 0
