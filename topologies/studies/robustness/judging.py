"""Decides whether an assumption changed the winner, or only noise did.

The winner is the one that the comparison's headline names. That choice has thresholds: a lead of 1.1 points
wins, but a lead of 0.9 is a tie, which cost decides. Noise alone can therefore change the winner. A change
counts only if the lead itself also differs significantly, compared seed by seed.

The *baseline* is the comparison as specified. A *trial* repeats it with one assumption changed (see `study`).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from math import isfinite

from topologies.ranking.contenders import Contender, Criterion, RunRow, ranked
from topologies.ranking.elimination import best_at
from topologies.reporting.answer.contest import seeds_for_all_victims
from topologies.reporting.answer.decision import Headline, decide
from topologies.reporting.robustness import Effect, Outcome
from topologies.statistics.differences import difference


def outcome(rows: Sequence[RunRow]) -> Outcome:
    headline = decide(rows)
    figure, ranks = headline.rate, headline.ranks
    best = headline.winner
    if best:
        figure = best.criterion
        ranks = ranked((rank.contender for rank in (*best.leaders, *best.beaten)), figure)
    values = {rank.name: figure.format(rank.mean) for rank in ranks}
    if len(headline.field) == 1:
        return Outcome((), figure.noun, values, only_contender=headline.field[0].name)
    seeds = seeds_for_all_victims(best) if best else None
    return Outcome(_winners(headline), figure.noun, values, _undecided(headline), seeds)


def effect(baseline: Sequence[RunRow], trial: Sequence[RunRow]) -> Effect:
    """Decide whether a trial changed the baseline's winner. Both have the same contenders and seeds."""
    before = decide(baseline)
    after = decide(trial)
    if len(before.field) == 1:  # There is no winner that could change.
        return "same"
    old = _winners(before)
    new = _winners(after)
    if old == new:
        if _undecided(before) or _undecided(after):
            return "unclear"
        return "same"
    figures = [before.rate, *(harm.value for harm in (*before.harmed, *after.harmed))]
    if before.winner is None or after.winner is None:
        moved = any(_moved(before, after, figure, [name]) for name, figure in product(old or new, figures))
        return "changes" if moved else "unclear"
    # An old winner is still among the leaders, and the new ranking is not significant.
    if set(old) & set(new) and not after.winner.significant:
        return "unclear"
    figures += [before.winner.criterion, after.winner.criterion]
    # Pair each old winner with each new one, unless both of them win in both cases.
    pairs = [[a, b] for a, b in product(old, new) if a not in new or b not in old]
    for pair, figure in product(pairs, figures):
        order_changed = _ahead(before, figure, pair) != _ahead(after, figure, pair)
        if order_changed and _moved(before, after, figure, pair):
            return "changes"
    return "unclear"


def _winners(headline: Headline) -> tuple[str, ...]:
    if not headline.winner:
        return ()
    return tuple(sorted({rank.name for rank in headline.winner.leaders}))


def _undecided(headline: Headline) -> bool:
    return headline.winner is not None and not headline.winner.significant


def _named(headline: Headline, names: Sequence[str]) -> list[Contender]:
    contenders: list[Contender] = []
    for name in names:
        contenders += [contender for contender in headline.field if contender.name == name]
    return contenders


def _ahead(headline: Headline, figure: Criterion, names: Sequence[str]) -> set[str]:
    return {rank.name for rank in best_at(_named(headline, names), figure).leaders}


def _moved(before: Headline, after: Headline, figure: Criterion, names: Sequence[str]) -> bool:
    """Whether one contender's value, or the gap between two, differs significantly between the cases."""
    old = _by_seed(_named(before, names), figure)
    new = _by_seed(_named(after, names), figure)
    runs = [run for run in before.field[0].runs if run.seed in old and run.seed in new]
    if not runs:
        return False
    change = difference(
        [new[run.seed] for run in runs],
        [old[run.seed] for run in runs],
        [run.weight for run in runs],
        negligible=figure.negligible(0.0),
        exact=figure.share and all(run.exact for run in runs),
        victims=[tuple(sorted(run.killed or ())) for run in runs],
    )
    return change.conclusion in ("better", "worse")


def _by_seed(contenders: Sequence[Contender], figure: Criterion) -> dict[int, float]:
    """The first contender's value, minus the second's if there is one."""
    if not contenders:
        return {}
    first = _finite_values(contenders[0], figure)
    if len(contenders) == 1:
        return first
    second = _finite_values(contenders[1], figure)
    return {seed: first[seed] - second[seed] for seed in first if seed in second}


def _finite_values(contender: Contender, figure: Criterion) -> dict[int, float]:
    return {run.seed: value for run, value in contender.having(figure) if isfinite(value)}
