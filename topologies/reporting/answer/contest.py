"""Chooses the criteria by which a comparison is ranked, and their order. `topologies.ranking` applies them.

`field` is the list of contenders that compete. `rate` is the first criterion, usually the on-time rate.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf, isinf

from topologies.deadlines import Deadlines
from topologies.ranking import contenders as by
from topologies.ranking.contenders import Contender, Criterion, ranked
from topologies.ranking.elimination import Standing, best_at, ranking, worst_kind_first
from topologies.reporting.answer import clients, viewers

DEADLINE_TIE = 0.01
"""Latencies that differ by at most this part of the deadline are called alike."""


def contest(field: Sequence[Contender], rate: Criterion) -> Standing:
    """Rank by `rate` and then by the tie-breakers. Returns the last step that told contenders apart.

    The rate of each contender's worst kind of data comes before `rate`. So does the ongoing rate if a late
    fault dilutes `rate`. Of those two, the one in which the contenders differ more is first. The viewers'
    share of fresh answers comes first if they differ still more in it, and otherwise next.

    One seed cannot show that two rates are equal, so costs then name no winner. See `cheapest`.
    """
    first, *other_shares = _shares(field, rate)
    standing = best_at(field, first)
    leaders = [rank.contender for rank in standing.leaders]
    later = [*other_shares, *_tie_breakers(leaders, rate)]
    if not is_single_run(leaders) and rate is not clients.SUCCESS:
        # The last tie-breaker is the cost in which the leaders differ by the largest factor.
        later.append(max(_costs(leaders), key=lambda cost: _spread(leaders, cost)))
    # Unlike a question's figures, these need not apply to the spec. Those that tell nothing are left out.
    later = [figure for figure in later if _is_complete(leaders, figure) and best_at(leaders, figure).rival]
    later.sort(key=lambda criterion: not criterion.share)
    steps = ranking([rank.contender for rank in ranked(field, first)], [first, *later]).steps
    deciding = [*steps[:1], *(step for step in steps if step.rival)]
    return deciding[-1] if deciding else standing


def is_single_run(field: Sequence[Contender]) -> bool:
    return all(len(contender.runs) == 1 for contender in field)


def is_tie(won: Standing) -> bool:
    """Whether the leaders did alike. Otherwise they differ, but the runs do not suffice to rank them."""
    if won.significant:
        return True
    if not is_single_run([rank.contender for rank in won.leaders]):
        return False
    gap = round(abs(won.leaders[0].mean - won.leaders[-1].mean), 9)
    return not won.criterion.share or gap <= min(won.criterion.noise, by.SHARE_NOISE)


def cheapest(tie: Standing, rate: Criterion) -> Standing | None:
    """The most important cost in which tied leaders clearly differ. None if there is none."""
    field = [rank.contender for rank in tie.leaders]
    for cost in (*_tie_breakers(field, rate), *differing_costs(field)):
        if not _spread(field, cost):
            continue
        standing = best_at(field, cost)
        if standing.beaten:
            return standing
    return None


def differing_criteria(field: Sequence[Contender], rate: Criterion) -> list[Criterion]:
    """The criteria before the costs in which the means do not tie, in the order of `contest`."""
    criteria = [*_shares(field, rate), *_tie_breakers(field, rate), by.OVERLOADED]
    criteria.sort(key=lambda criterion: not criterion.share)
    return [criterion for criterion in criteria if _spread(field, criterion)]


def differing_costs(field: Sequence[Contender]) -> list[Criterion]:
    """The costs in which the means do not tie, the largest factor first."""
    costs = [cost for cost in _costs(field) if _spread(field, cost)]
    # The 99th percentile rests on the fewest observations, so it comes last.
    return sorted(costs, key=lambda cost: (cost.noun.endswith(by.TAIL_LATENCY.noun), -_spread(field, cost)))


def main_costs(field: Sequence[Contender]) -> list[Criterion]:
    costs = [by.worst_kind(field, _against_deadline(by.LATENCY, field)), by.ENERGY]
    if by.can_rank_traffic(field):
        costs.insert(0, by.BYTES)
    return costs


def batteries_matter(field: Sequence[Contender]) -> bool:
    """Whether battery life is a key figure. Otherwise it only describes the default hardware."""
    return any(run.facts.battery_life_s or _sleeps(run) for contender in field for run in contender.runs)


def seeds_for_all_victims(won: Standing) -> int | None:
    """The number of seeds that try every set of victims, if a sample of them left a share undecided."""
    if won.significant or not won.criterion.share:
        return None
    runs = [run for rank in won.leaders for run in rank.contender.runs]
    sampled_runs = [run for run in runs if run.killed and not run.exact]
    possible_sets = max((run.row.get("survivors_sets") or 0 for run in sampled_runs), default=0)
    seed_count = len({run.seed for run in sampled_runs})
    return possible_sets if possible_sets > seed_count else None


def _against_deadline(latency: Criterion, field: Sequence[Contender]) -> Criterion:
    """The criterion, changed so that a difference within `DEADLINE_TIE` of the deadline is a tie.

    So is one within the machine's own lateness.
    """
    runs = [run for contender in field for run in contender.runs]
    deadline_s = min((Deadlines.of_row(run.row).shortest_s for run in runs), default=0.0)
    late_s = max((run.tolerated_lateness_s or 0.0 for run in runs), default=0.0)
    return latency._replace(floor=max(DEADLINE_TIE * deadline_s, late_s))


def _shares(field: Sequence[Contender], rate: Criterion) -> list[Criterion]:
    *shares, _ = worst_kind_first(field, rate)
    if by.is_diluted(field, rate) and _spread(field, by.ONGOING):
        shares.insert(0, by.ONGOING)
    shares.sort(key=lambda share: -_spread(field, share))
    shares.append(rate)
    if _spread(field, viewers.FRESH) > _spread(field, shares[0]):
        shares.insert(0, viewers.FRESH)
    else:
        shares.append(viewers.FRESH)
    return shares


def _tie_breakers(field: Sequence[Contender], rate: Criterion) -> Iterator[Criterion]:
    if rate is clients.SUCCESS:
        yield from (clients.AVAILABILITY, clients.THROUGHPUT, clients.MEAN_LATENCY)
        return
    yield from (by.DATA_LOST, by.HANDOVER)
    # The age comes first, so that a fast but old answer does not win.
    yield from (_against_deadline(viewers.AGE, field), _against_deadline(viewers.WAIT, field))
    if batteries_matter(field):
        # Energy alone ignores capacity and panels, and counts a larger battery's self-discharge against it.
        yield from (by.BATTERY_LIFE, by.ENERGY)
    if _storage_may_differ(field) and not by.late_runs_of(field):
        yield by.STORAGE_DOWN


def _costs(field: Sequence[Contender]) -> list[Criterion]:
    tail_latency = by.worst_kind(field, _against_deadline(by.TAIL_LATENCY, field))
    costs = [*main_costs(field), tail_latency, viewers.SOURCE_LOAD]
    if _storage_may_differ(field):
        costs.append(_against_deadline(by.STORAGE_LATENCY, field))
    return costs


def _storage_may_differ(field: Sequence[Contender]) -> bool:
    """Whether the runs are a sweep. Otherwise all contenders have the same storage tier."""
    return bool(by.swept_keys([run for contender in field for run in contender.runs]))


def _sleeps(run: by.RunRow) -> bool:
    """Whether devices slept. It uses the row, because a campaign lacks most `Facts`."""
    return (run.row.get("awake_ratio") or 1.0) < 1


def _spread(field: Sequence[Contender], criterion: Criterion) -> float:
    """The largest mean divided by the smallest. 0 for a tie, or if any run lacks a finite value."""
    means = [rank.mean for rank in ranked(field, criterion)]
    if not _is_complete(field, criterion) or not criterion.differs(means):
        return 0.0
    return max(means) / min(means) if min(means) else inf


def _is_complete(field: Sequence[Contender], criterion: Criterion) -> bool:
    """Whether every run has a finite value."""
    values = [criterion.value(run.row) for run in by.runs_of(field)]
    return all(value is not None and not isinf(value) for value in values)
