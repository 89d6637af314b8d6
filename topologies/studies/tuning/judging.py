"""Decides whether a change is kept, by the criteria of a comparison's headline and in their order.

The headline also asks for a confidence interval that excludes zero. With two or three seeds that would reject
most real gains. A lucky choice does little harm here, because the reported figures come from other seeds.
"""

from __future__ import annotations

from collections.abc import Sequence

from topologies.reporting.answer.contenders import Contender, Criterion, RunRow, delivery_figure, ranked
from topologies.reporting.answer.contest import differing_costs, differing_criteria
from topologies.reporting.answer.decision import FAILING_RATE, OUTAGES, Harm, decide
from topologies.reporting.answer.ties import within_noise


def improves(before: Sequence[RunRow], after: Sequence[RunRow]) -> bool:
    """Whether the runs `after` a change are better than those `before`, which have the same seeds."""
    if _standing(before) != _standing(after):
        return _standing(after) > _standing(before)
    old = Contender("before", before)
    new = Contender("after", after)
    field = [old, new]
    criteria = differing_criteria(field, delivery_figure(before))
    for cost in differing_costs(field):
        best, other = ranked(field, cost)
        if not within_noise(best, other, cost):
            criteria.append(cost)
    if not criteria:
        return False
    deciding = criteria[0]
    return ranked(field, deciding)[0].contender is new and _wins_more_seeds(new, old, deciding)


def _standing(runs: Sequence[RunRow]) -> tuple[bool, bool]:
    """Whether a headline could name these runs as the winner, and whether they deliver without a violation.

    Both need a passing rate. Otherwise a change could cure an overload by delivering nothing.
    """
    headline = decide(runs)
    delivers = any(rank.mean >= FAILING_RATE for rank in headline.ranks)
    harms = headline.harmed.keys() - OUTAGES
    return delivers and not harms, delivers and Harm.BROKEN not in harms


def _wins_more_seeds(new: Contender, old: Contender, criterion: Criterion) -> bool:
    lead = 0
    for (_, ours), (_, theirs) in zip(new.having(criterion), old.having(criterion), strict=True):
        if criterion.differs([ours, theirs]):
            is_better = (ours > theirs) == criterion.more_is_better
            lead += 1 if is_better else -1
    return lead > 0
