"""Decides what the runs of one case show: which choices are best, or for which the answer is yes.

`topologies.ranking` ranks the choices by the question's figures, in their order.

A *choice* is one of the alternatives that the question compares, and a *case* is a version of the spec (see
`plan`). A `Contender` holds the runs of one choice, and a `Rank` adds its mean of one figure.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf, isinf
from typing import NamedTuple

from topologies import figures
from topologies.ranking.contenders import (
    TRADE_OFF_FACTOR,
    Contender,
    Criterion,
    Rank,
    Row,
    compared,
    ranked,
)
from topologies.ranking.elimination import Ranking, ranking, worst_kind_first
from topologies.ranking.ties import may_be_chance
from topologies.reporting.answer.main_reasons import main_limit
from topologies.spec.tables.expectations import parse_expectations
from topologies.spec.tables.question import QuestionSettings

VIABLE_RATIO = 0.5
"""A choice with less than this part of the best success rate is no alternative, however cheap it is."""
PROJECTED = ("lifetime_s", "mb_per_month")
"""Figures that are projected beyond the run. A run that is too short does not report them."""
_OF_ARRIVALS = ("reordered", "reordered_across", "lost", "stored_twice")
"""Counts that are meaningful only if something arrived. Otherwise their value of 0 is ignored."""


class TradeOff(NamedTuple):
    """A choice that lost, but is better than the leader in less important figures."""

    choice: Contender
    gains: list[Criterion]
    excluded_by: Criterion


class Tally(NamedTuple):
    """Counts how many runs of one choice meet the conditions of one `yes_if` entry."""

    met: int
    failed: int
    unknown: int
    """Runs that lack a figure or overspend their airtime, and fail no other condition."""

    @property
    def word(self) -> str:
        if self.failed:
            return "no"
        if self.unknown or not self.met:
            return "unknown"
        return "yes"


def criteria(question: QuestionSettings) -> dict[str, Criterion]:
    """The question's figures that are numbers, by name."""
    by_column = {}
    for name, noun in question.nouns.items():
        column = figures.named(name)
        assert column is not None
        if not column.unit.words:
            label = "on-time rate" if noun == "scheduled_ratio" else noun
            by_column[name] = criterion(name, label)
    return by_column


def criterion(name: str, noun: str = "") -> Criterion:
    """Build the criterion that compares choices by the named figure.

    A client latency that reaches the deadline comes from unanswered calls, so it counts as infinite.
    """
    column = figures.named(name)
    assert column is not None
    plain = compared(column, noun, name.removeprefix(column.name))
    is_client_time = name.startswith("client_") and column.unit is figures.SECONDS
    if not is_client_time or "mean" in name:
        return plain

    def value(row: Row) -> float | None:
        time_s = plain.value(row)
        if time_s is not None and time_s >= row["deadline_s"]:
            return inf
        return time_s

    return plain._replace(value=value)


def reported_mean(choice: Contender, name: str) -> float | None:
    """The mean of a figure over the choice's runs.

    A projected figure is None unless every run has it, because the runs without it may be the worst.
    """
    figure = criterion(name)
    if name in PROJECTED and len(choice.having(figure)) < len(choice.runs):
        return None
    return choice.mean(figure)


def deciding_names(question: QuestionSettings) -> list[str]:
    return [*question.figures, *(name for conditions in question.yes_if.values() for name in conditions)]


def deciding(
    question: QuestionSettings, choices: Sequence[Contender] = (), *, ranking_only: bool = False
) -> list[Criterion]:
    """The figures on which the answer is based.

    An on-time rate follows that of the worst kind of data, if that changes the ranking of `choices`.
    `ranking_only` keeps only those in `question.figures` for which higher or lower is better.
    """
    names = deciding_names(question)
    if ranking_only:
        names = [name for name in question.figures if _can_rank(name)]
    ordered: list[Criterion] = []
    for name, figure in criteria(question).items():
        if name in names:
            ordered += worst_kind_first(choices, figure) if figure.share else [figure]
    return ordered


def _can_rank(name: str) -> bool:
    column = figures.named(name)
    return column is not None and bool(column.better)


def rankings(question: QuestionSettings, cases: Mapping[str, Sequence[Contender]]) -> dict[str, Ranking]:
    return {
        case: ranking(choices, deciding(question.in_case(case), choices, ranking_only=True))
        for case, choices in cases.items()
    }


def moves(
    before: Sequence[Contender], after: Sequence[Contender], figure: Criterion, *, significant: bool = False
) -> dict[str, list[Contender]]:
    """Group the choices of `after` by whether their mean `falls` or `rises`. Ties are left out."""
    by_direction: dict[str, list[Contender]] = {}
    for earlier, later in zip(before, after, strict=True):
        old = earlier.mean(figure)
        new = later.mean(figure)
        if old is None or new is None:
            continue
        differs = figure.differs([old, new])
        if differs and significant:
            differs = not may_be_chance(Rank(earlier, old), Rank(later, new), figure)
        if differs or isinf(old) != isinf(new):
            direction = "falls" if new < old else "rises"
            by_direction.setdefault(direction, []).append(later)
    return by_direction


def saturated(choice: Contender) -> set[str]:
    """The bottlenecks of the run that `main_limit` describes."""
    limit = main_limit(choice.runs)
    for run in choice.runs:
        if run.row.get("limit") == limit:
            return set(run.row.get("bottlenecks", ()))
    return set()


def trade_offs(ranking: Ranking, deciding: Sequence[Criterion]) -> Iterator[TradeOff]:
    """The excluded choices that beat the leader in a later figure, the closest rival first.

    A figure is listed only if the choice also beats all closer rivals in it. With a single leader, this
    includes the figures that the ranking never reached.
    """
    if not ranking.steps or ranking.all_fail:
        return
    considered = deciding if len(ranking.leaders) == 1 else deciding[: len(ranking.steps)]
    # For each figure, this is the best choice so far. The leader holds every place at first.
    leader = ranking.steps[-1].best[0].contender
    to_beat = [leader] * len(considered)
    # The later a choice was excluded, the closer a rival it is.
    for n, step in reversed(list(enumerate(ranking.steps))):
        is_rate = step.criterion.share and step.criterion.more_is_better
        for rank in step.beaten:
            if is_rate and rank.mean < VIABLE_RATIO * step.best[0].mean:
                continue
            gains = []
            for later in range(n + 1, len(considered)):
                figure = considered[later]
                if _beats(rank.contender, to_beat[later], figure):
                    to_beat[later] = rank.contender
                    gains.append(figure)
            if gains:
                yield TradeOff(rank.contender, gains, step.criterion)


def _beats(one: Contender, other: Contender, figure: Criterion) -> bool:
    """Whether `one` is significantly better than `other`, and by enough to be worth reporting."""
    if ranking([one, other], [figure]).leaders != [one.name]:
        return False
    low, high = sorted(rank.mean for rank in ranked([one, other], figure))
    return figure.share or high >= TRADE_OFF_FACTOR * low


def tally(choice: Contender, conditions: Mapping[str, float | str]) -> Tally:
    bounds = parse_expectations(conditions)
    failed = unknown = 0
    for run in choice.runs:
        values = {name: criterion(name).value(run.row) for name in bounds}
        known = {name: value for name, value in values.items() if value is not None}
        if run.row.get("delivery_ratio_ever") == 0:
            known = {name: value for name, value in known.items() if value or name not in _OF_ARRIVALS}
        fails = not all(bound.holds(value) for name, value in known.items() for bound in bounds[name])
        if fails:
            failed += 1
        elif len(known) < len(bounds) or run.row.get("over_budget") or run.row.get("overload"):
            unknown += 1
    return Tally(len(choice.runs) - failed - unknown, failed, unknown)
