"""Puts a `Headline` into words, the worst news first. The terminal, reports and campaigns share them.

The clauses come from `harms`, `scope`, `result` and `weak_spots`. This module orders them, fits the first
ones into a short headline, and adds details such as confidence intervals.

A contender is an architecture, a combination of swept settings, or both (see `contenders`). The field is the
list of those that compete, and the leaders are the best one and those too close to tell from it (see
`contest`). A harm is a problem such as lost data (see `decision`). Victims are the machines that `--kill`
crashes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.formats import percent
from topologies.reporting.answer import clients, scope
from topologies.reporting.answer import contenders as by
from topologies.reporting.answer.contenders import Criterion, RunRow, ranked, runs_of
from topologies.reporting.answer.contest import (
    Winner,
    best_at,
    seeds_for_all_victims,
)
from topologies.reporting.answer.decision import (
    Headline,
    decide,
)
from topologies.reporting.answer.harms import harms_and_exclusions
from topologies.reporting.answer.main_reasons import main_limit, typical_run
from topologies.reporting.answer.phrases import (
    in_contenders,
    listed,
    noun_of,
    sentence,
)
from topologies.reporting.answer.result import rate_of_all, result_clauses
from topologies.reporting.answer.ties import paired
from topologies.reporting.answer.viewers import viewer_clauses
from topologies.reporting.answer.weak_spots import (
    empty_battery,
    failing_kind,
    kinds_failing_in_some,
    ongoing_rate,
    weak_spots,
)
from topologies.statistics.differences import in_words, points
from underlay.wording import counted

WORDS_MAX = 28
"""Weak spots that would make the headline longer follow it as details."""


def answer(rows: Sequence[RunRow]) -> list[str]:
    """Return the headline, and then sentences that qualify it."""
    headline = decide(rows)
    if not headline.field:
        return [_only_invalid(rows)]
    runs = runs_of(headline.field)
    opening = " ".join(map(sentence, [*_news(headline, rows), *scope.not_covered(runs)]))
    rest: list[str] = []
    if headline.ranks:
        rest += map(sentence, [*scope.ended_early(runs), *weak_spots(headline, rows)])
    while rest and _word_count(f"{opening} {rest[0]}") <= WORDS_MAX:
        opening += f" {rest.pop(0)}"
    details = [*_details(headline), *scope.limits(runs, headline.rate)]
    return [opening, *rest, *map(sentence, details)]


def _only_invalid(rows: Sequence[RunRow]) -> str:
    """Give the rates, in the order of the runs and without a winner."""
    text = "The run is INVALID" if len(rows) == 1 else "All runs are INVALID"
    most_victims = max((run.k for run in rows), default=0)
    runs = [run for run in rows if run.k == most_victims]
    rate = clients.SUCCESS if clients.only_clients(runs) else by.delivery_figure(runs)
    means = [(contender.name, contender.mean(rate)) for contender in by.contenders_of(runs)]
    rates = [f"{rate.format(mean)} for {name}" for name, mean in means if mean is not None]
    text += ", so the figures are unreliable."
    if rates:
        text += f" The {noun_of(rate, rate)} was {listed(rates)}."
    return text


def _word_count(text: str) -> int:
    return len([word for word in text.split() if word != "%"])


def _news(headline: Headline, rows: Sequence[RunRow]) -> list[str]:
    """The clauses that every headline has, in order of importance: harms, objections and the result."""
    victims = headline.victim_count
    news = harms_and_exclusions(headline, rows)
    if not headline.ranks:
        return [*news, _nothing_measured(headline, victims)]
    objections = list(scope.objections([run for run in rows if run.k == victims]))
    result = [rate_of_all(headline)] if objections else list(result_clauses(headline))
    if victims:
        result[0] = f"with {counted(victims, 'machine')} down, {result[0]}"
    failing = failing_kind(headline)
    hidden = [clause for clause in (ongoing_rate(headline), failing) if clause]
    if hidden:
        news += hidden
        result[0] = f"overall, {result[0]}"
    battery_news = empty_battery(headline)
    if battery_news:
        # An empty battery matters more than a win, and less than failed delivery.
        position = 1 if hidden or headline.winner is None else 0
        result.insert(position, battery_news)
    return [*news, *objections, *result, *kinds_failing_in_some(headline), *viewer_clauses(headline.field)]


def _nothing_measured(headline: Headline, victims: int) -> str:
    if headline.rate is clients.SUCCESS:
        return "no client call ended in the measurement window"
    if victims:
        return "no surviving device observed anything"
    return "nothing was observed"


def _difference(won: Winner, rate: Criterion) -> Iterator[str]:
    """The confidence interval of the best contender's lead over the next one that is not tied."""
    criterion = won.criterion
    best = won.leaders[0]
    other = won.beaten[0] if won.beaten and won.significant else won.leaders[-1]

    def signed(amount: float) -> str:
        sign = "-" if amount < 0 else ""
        return sign + criterion.format(abs(amount))

    if other is best:
        return
    lead = paired(best, other, criterion)
    if lead and lead.pairs > 1:
        format_amount = points if criterion.share else signed
        text = in_words(lead, best.name, other.name, format_amount)
        yield f"in {noun_of(criterion, rate)}, {text}"


def _worst_victims(headline: Headline) -> Iterator[str]:
    rates = [
        (rate, contender.name, run)
        for contender in headline.field
        for run, rate in contender.having(headline.rate)
    ]
    rate, name, run = min(rates, key=lambda item: item[0])
    yield f"worst case so far: {name} delivered {percent(rate)} with {listed(run.killed or ())} down"


def _details(headline: Headline) -> Iterator[str]:
    """The clauses after the news: how certain the result is, and the bottleneck."""
    seeds = seeds_for_all_victims(headline.winner) if headline.winner else None
    if seeds:
        yield f"use --seeds {seeds} to try every set of victims"
        yield from _worst_victims(headline)
    elif headline.winner and not headline.by_setting:
        if headline.winner.criterion is not headline.rate:
            yield from _difference(headline.winner, headline.rate)
        yield from _difference(best_at(headline.field, headline.rate), headline.rate)
    several_have_traffic = len(ranked(headline.field, by.BYTES)) > 1
    if headline.winner and several_have_traffic and not by.can_rank_traffic(headline.field):
        yield "the run is too short to compare traffic, which includes the idle cool-down; raise duration_s"
    limit = main_limit(runs_of(headline.field))
    if limit:
        limited = [contender for contender in headline.field if main_limit(contender.runs) == limit]
        typical_runs = (typical_run(runs_of(group)) for group in (limited, headline.field))
        is_headline_cause = all(run and run.facts.saturated for run in typical_runs)
        is_overload = all(run.row.get("overload") for run in runs_of(limited))
        if not is_headline_cause and not is_overload:
            yield f"bottleneck{in_contenders(limited, headline.field)}: {limit}"
