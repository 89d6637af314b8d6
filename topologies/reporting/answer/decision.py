"""Decides what the headline says: what went wrong, and who won. It produces no text.

A contender is an architecture, a combination of swept settings, or both (see `ranking`). Victims are the
machines that `--kill` crashes, and `k` is their number.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from topologies.deadlines import Deadlines
from topologies.ranking import contenders as by
from topologies.ranking.contenders import Contender, Criterion, Rank, RunRow, ranked
from topologies.ranking.elimination import Standing, best_at, worst_kind_first
from topologies.reporting.answer import clients
from topologies.reporting.answer.contest import cheapest, contest
from topologies.reporting.answer.phrases import naming_in_words

FAILING_RATE = 0.5
"""Nobody wins with a lower rate."""
GOOD_RATE = 0.95
"""A lower rate or availability is more important news than who is cheapest."""
LARGE_GAP = 0.05


def _stored_nothing(row: by.Row) -> bool:
    return row.get("tier_kept") == 0 and bool(row.get("storage_reason")) and not row.get("tier_lost")


def _stored_late(row: by.Row) -> bool:
    if (row.get("scheduled_ratio") or 0.0) < FAILING_RATE:  # most were late before they reached storage
        return False
    if not row.get("storage_reason"):
        return False
    latency_s = by.STORAGE_LATENCY.value(row) or 0.0
    return bool(latency_s > Deadlines.of_row(row).longest_s)


class Harm(Enum):
    """The problems that a headline reports, the worst first. Each value is the criterion that detects it."""

    BROKEN = Criterion("broken", lambda row: row.get("verdict") == "broken", str)
    LOST = by.STORAGE_LOST
    WRITES_LOST = clients.WRITES_LOST
    NOTHING_STORED = Criterion("nothing stored", _stored_nothing, str)
    OVER_BUDGET = Criterion("over budget", lambda row: bool(row.get("over_budget")), str)
    OVERLOADED = by.OVERLOADED
    UNAVAILABLE_TO_CLIENTS = clients.AVAILABILITY
    UNAVAILABLE = by.STORAGE_AVAILABLE
    STORED_LATE = Criterion("stored late", _stored_late, str)


OUTAGES = (Harm.UNAVAILABLE, Harm.UNAVAILABLE_TO_CLIENTS)
OVERLOADS = (Harm.OVER_BUDGET, Harm.OVERLOADED)
_EVIDENCE = {
    Harm.LOST: by.STORAGE_LOST,
    Harm.WRITES_LOST: clients.WRITES_LOST,
    Harm.UNAVAILABLE_TO_CLIENTS: clients.AVAILABILITY,
    Harm.UNAVAILABLE: by.STORAGE_DOWN,
    Harm.STORED_LATE: by.STORAGE_LATENCY,
}
"""The figure that shows a harm in a table."""


class Headline(NamedTuple):
    field: list[Contender]
    """The contenders, each with only its valid runs at the largest number of victims."""
    rate: Criterion
    ranks: list[Rank]
    """By `rate`. Empty if nothing was measured."""
    harmed: dict[Harm, list[Contender]]
    """Each contender appears under its worst harm."""
    measured_harms: dict[str, set[Harm]]
    """All harms of each contender but an overload, which is a forecast."""
    winner: Standing | None
    """None if even the best contender failed."""
    gap: Standing | None
    """Without a winner: a difference that is too large to leave out."""
    by_setting: dict[str, Standing | None]
    """The winner at each setting. Empty unless several architectures are swept."""

    @property
    def victim_count(self) -> int:
        """How many machines `--kill` crashed. The number is the same in all ranked runs."""
        return self.field[0].runs[0].k

    @property
    def lasting_rate(self) -> Criterion:
        """The ongoing rate if a late fault dilutes `rate`, and otherwise `rate`."""
        return by.ONGOING if by.is_diluted(self.field, self.rate) else self.rate

    @property
    def worst_kind(self) -> Criterion | None:
        """The on-time rate of the worst kind of data, if it changed who leads."""
        used = [self.winner.criterion, *self.winner.lost_on.values()] if self.winner else []
        return next((criterion for criterion in used if criterion.pooled is self.rate), None)

    @property
    def named_kind(self) -> Criterion | None:
        """The worst kind's rate if it decided, or if the overall rates hide more of it in some contenders."""
        if self.worst_kind or not self.winner:
            return self.worst_kind
        worst = by.worst_kind(self.field, self.rate)
        gaps = [(each.mean(self.rate) or 0.0) - (each.mean(worst) or 0.0) for each in self.field]
        return worst if max(gaps) - min(gaps) > LARGE_GAP else None


def winner(rows: Sequence[RunRow]) -> Standing | None:
    """None if all contenders failed, or nothing valid was measured."""
    return decide(rows).winner


def decide(rows: Sequence[RunRow], *, in_words: bool = False) -> Headline:
    """Judge the valid runs. Under `--kill`, only those with the most victims are ranked.

    `in_words` names the contenders for sentences, and not for the columns of a table.
    """
    naming = naming_in_words if in_words else by.naming
    valid = sorted((run for run in rows if not run.invalid), key=lambda run: run.name)
    victim_count = max((run.k for run in valid), default=0)
    runs = [run for run in valid if run.k == victim_count]
    field = by.grouped(runs, naming(runs))
    rate = clients.SUCCESS if clients.only_clients(runs) else by.delivery_figure(runs)
    harmed: dict[Harm, list[Contender]] = {harm: [] for harm in Harm}
    measured_harms = {}
    for contender in by.grouped(valid, naming(valid)):
        harms = list(_harms(contender, victim_count, rate))
        measured_harms[contender.name] = set(harms) - {Harm.OVERLOADED}
        if harms:
            harmed[harms[0]].append(contender)
    harmed = {harm: affected for harm, affected in harmed.items() if affected}
    best = _best(field, rate, measured_harms)
    gap = None
    if best is None:
        availabilities = [harm.value for harm in OUTAGES if harm in harmed]
        gap = _gap(field, [*availabilities, *worst_kind_first(field, rate), by.DATA_LOST])
    by_setting = {}
    keys = by.swept_keys(runs)
    if keys and len({run.name for run in runs}) > 1:
        for setting, its_runs in by.grouped(valid, lambda run: by.label(run, keys)):
            by_setting[setting] = winner(its_runs)
    return Headline(
        field=field,
        rate=rate,
        ranks=ranked(field, rate),
        harmed=harmed,
        measured_harms=measured_harms,
        winner=best,
        gap=gap,
        by_setting=by_setting,
    )


def overloaded_leaders(headline: Headline) -> list[str]:
    """The contenders that lead, at any setting, although their backlogs grow."""
    winners = filter(None, headline.by_setting.values() or [headline.winner])
    leaders = [rank.contender for won in winners for rank in won.leaders]
    return sorted({leader.name for leader in leaders if leader.is_overloaded})


def deciding_criteria(headline: Headline) -> list[Criterion]:
    """The criteria on which the answer rests, besides the rate."""
    criteria = [_EVIDENCE[harm] for harm in headline.harmed if harm in _EVIDENCE]
    if by.is_diluted(headline.field, headline.rate):
        criteria.append(by.ONGOING)
    if headline.worst_kind:
        criteria.append(headline.worst_kind)
    if headline.gap:
        criteria.append(headline.gap.criterion)
    winners = list(headline.by_setting.values()) or [headline.winner]
    for won in filter(None, winners):
        criteria.append(won.criterion)
        cheapest_leader = cheapest(won, headline.rate)
        if cheapest_leader:
            criteria.append(cheapest_leader.criterion)
    return [criterion for criterion in criteria if criterion is not headline.rate]


def _best(field: Sequence[Contender], rate: Criterion, harms: dict[str, set[Harm]]) -> Standing | None:
    """The winner of the contest. None if every leader was harmed or delivered too little."""
    # An outage is a matter of degree, so it excludes nobody: a threshold would pick winners within noise.
    eligible = [contender for contender in field if harms.get(contender.name, set()).issubset(OUTAGES)]
    best = contest(eligible, rate)
    for leader in best.leaders:
        lasting_rate = by.ONGOING if by.is_diluted([leader.contender], rate) else rate
        leader_rate = leader.contender.mean(lasting_rate) or 0.0
        if not harms.get(leader.name) and leader_rate >= FAILING_RATE:
            return best
    return None


def _harms(contender: Contender, victim_count: int, rate: Criterion) -> Iterator[Harm]:
    """Yield the contender's harms, the worst first.

    An outage counts only in the runs with `victim_count` victims, and a storage outage only if availability
    is below the on-time rate. Other harms, such as lost data, count with any number of victims.
    """
    compared = contender.with_victims(victim_count)
    for harm in Harm:
        if harm is Harm.UNAVAILABLE and any(run.facts.store_was_hit for run in by.late_runs_of([compared])):
            continue  # The machine may have prolonged the failover. The clause on the store gives its length.
        if harm in OUTAGES:
            availability = compared.mean(harm.value)
            threshold = GOOD_RATE
            on_time_rate = compared.mean(rate)
            if harm is Harm.UNAVAILABLE and on_time_rate is not None:
                threshold = min(GOOD_RATE, on_time_rate)
            if availability is not None and availability < threshold:
                yield harm
        elif contender.mean(harm.value):
            yield harm


def _gap(field: Sequence[Contender], shares: Sequence[Criterion]) -> Standing | None:
    """The ranking by the first share in which the best and the worst contender are far apart."""
    for share in shares:
        ranking = best_at(field, share)
        if ranking.beaten and abs(ranking.leaders[0].mean - ranking.beaten[-1].mean) > LARGE_GAP:
            return ranking
    return None
