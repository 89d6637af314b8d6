"""The headline of a tuned comparison, and its figures beside those of the defaults."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.ranking import contenders as by
from topologies.ranking.contenders import Criterion, RunRow
from topologies.ranking.ties import tied
from topologies.reporting.answer import lorawan, viewers
from topologies.reporting.answer.contest import cheapest
from topologies.reporting.answer.decision import Headline, decide, deciding_criteria
from topologies.reporting.answer.finishing import hidden_misses
from topologies.reporting.answer.harms import harms_and_exclusions
from topologies.reporting.answer.phrases import means, names_by_rates, noun_of, rate_unit, sentence
from topologies.reporting.answer.result import advantage
from topologies.reporting.answer.weak_spots import empty_battery, failing_kind, ongoing_rate
from topologies.reporting.shown_runs import ShownRun
from topologies.reporting.tuning import Figures
from topologies.reporting.verdicts import worst_state
from underlay.wording import listed

_EVERYBODY = {2: "both", 3: "all three", 4: "all four"}


def headline(rows: Sequence[RunRow], *, helped: bool = True) -> str:
    """The rates, the viewers if they differ, and the worst news or the main difference."""
    ip_runs = lorawan.ip_runs(rows)
    if ip_runs:
        return f"{headline(lorawan.competitors(rows), helped=helped)} {sentence(lorawan.ip_clause(ip_runs))}"
    result = decide(rows)
    if not result.ranks:
        return "Nothing was observed, so there is nothing to tune."
    remarks = [
        *harms_and_exclusions(result, rows),
        *hidden_misses(result.field),
        ongoing_rate(result),
        failing_kind(result),
        empty_battery(result),
        _difference(result),
    ]
    opening = "Tuned," if helped else "Tuning found no gain:"
    clauses = [", ".join(_rates(result)), _viewers(result), next(filter(None, remarks), "")]
    return f"{opening} {'; '.join(filter(None, clauses))}."


def side_by_side(
    before: Sequence[ShownRun], after: Sequence[ShownRun], reasons: Sequence[Criterion]
) -> Figures:
    """The rate, the figures that decide either comparison, the `reasons` for the changes, and the costs."""
    default = decide([run.row for run in before])
    tuned = decide([run.row for run in after])
    names = list(dict.fromkeys(run.name for run in before))
    criteria = [tuned.rate, viewers.FRESH, *deciding_criteria(default), *deciding_criteria(tuned)]
    criteria += [*reasons, by.worst_kind([*default.field, *tuned.field], by.LATENCY), by.BYTES]
    has_batteries = any(run.row.facts.battery_life_s for run in before)
    criteria.append(by.BATTERY_LIFE if has_batteries else by.ENERGY)
    figures: Figures = {}
    for criterion in criteria:
        if by.ranked([*default.field, *tuned.field], criterion):
            label = "traffic per delivery" if criterion is by.BYTES else noun_of(criterion, tuned.rate)
            figures[label] = {
                name: (_mean(default, name, criterion), _mean(tuned, name, criterion)) for name in names
            }
    figures["worst verdict"] = {name: (_verdict(before, name), _verdict(after, name)) for name in names}
    return figures


def _rates(result: Headline) -> Iterator[str]:
    """Each distinct rate and who has it, the best first. If the worst kind decides, its rate follows."""
    ((amount, note), leaders), *others = names_by_rates(result.field, result.rate, result.worst_kind).items()
    who = listed(leaders, len(leaders))
    if not others:
        who = _EVERYBODY.get(len(leaders), who)
    verb = "delivers" if len(leaders) == 1 else "deliver"
    yield f"{who} {verb} {amount} {rate_unit(result.rate)}{note}"
    for (amount, note), its_names in others:
        yield f"{listed(its_names, len(its_names))} {amount}{note}"


def _viewers(result: Headline) -> str:
    """Who gives viewers fewer fresh answers than the best. Empty if nobody does."""
    ranks = by.ranked(result.field, viewers.FRESH)
    behind = ranks[len(tied(ranks, viewers.FRESH)) :]
    if not behind:
        return ""
    shares = [f"{viewers.FRESH.format(rank.mean)} with {rank.name}" for rank in behind]
    best = [rank.contender for rank in ranks if rank not in behind]
    return f"viewers get {means(best, viewers.FRESH)} fresh answers, but only {listed(shares)}"


def _difference(result: Headline) -> str:
    """What separates the contenders with the best rate. Empty if nothing does."""
    won = result.winner
    if won is None:
        return ""
    if won.criterion in (result.rate, result.worst_kind, viewers.FRESH) and not won.significant:
        return "more --seeds are needed to name a winner"
    if _viewers(result):  # that clause has named the difference
        return ""
    is_decided = won.beaten and won.criterion not in (result.rate, result.worst_kind)
    lead = won if is_decided else cheapest(won, result.rate)
    if lead is None:
        return ""
    least, most = lead.leaders[0], lead.beaten[-1]
    if lead.criterion is by.BYTES and least.mean:
        return f"{most.name} sends {most.mean / least.mean:.1f} times as much as {least.name}"
    # A contender whose figure varies much counts among the leaders even with a poor mean. It is not named.
    return advantage(lead._replace(undecided=[]), result.rate)


def _mean(result: Headline, name: str, criterion: Criterion) -> str:
    (contender,) = (contender for contender in result.field if contender.name == name)
    mean = contender.mean(criterion)
    return "-" if mean is None else criterion.format(mean)


def _verdict(runs: Sequence[ShownRun], name: str) -> str:
    return worst_state([run.summary for run in runs if run.name == name])
