"""Finds the best contender. Each criterion is applied only to those that tied in the previous ones."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf, isinf, sqrt
from typing import NamedTuple

from topologies.reporting.answer import clients
from topologies.reporting.answer import contenders as by
from topologies.reporting.answer.contenders import Contender, Criterion, Rank, ranked, tied, undecided

DEADLINE_TIE = 0.01
"""Latencies that differ by at most this part of the deadline are called alike."""


class Winner(NamedTuple):
    leaders: list[Rank]
    """Several are tied, or too close for the seeds to tell apart."""
    beaten: list[Rank]
    """Those that lost on `criterion`, the best first."""
    criterion: Criterion
    significant: bool
    """False if the leaders' means differ, but the difference may be noise."""


def best_at(field: Sequence[Contender], criterion: Criterion) -> Winner:
    ranks = ranked(field, criterion)
    close = undecided(ranks, criterion)
    if criterion is by.SCHEDULED:
        close += [
            rank for rank in ranks[len(tied(ranks, criterion)) :] if _within_counting_noise(ranks[0], rank)
        ]
    leaders = [*tied(ranks, criterion), *close]
    return Winner(leaders, [rank for rank in ranks if rank not in leaders], criterion, not close)


def contest(field: Sequence[Contender], rate: Criterion) -> Winner:
    """Only data loss overrules a difference that may be noise. A lower cost does not."""
    found = best_at(field, rate)
    for criterion in _tie_breakers([rank.contender for rank in found.leaders], rate):
        left = [rank.contender for rank in found.leaders]
        if _spread(left, criterion):
            narrowed = best_at(left, criterion)
            if found.significant or (criterion is by.DATA_LOST and narrowed.beaten):
                found = narrowed._replace(
                    significant=narrowed.significant and (found.significant or not narrowed.leaders[1:])
                )
    return found


def main_costs(field: Sequence[Contender]) -> list[Criterion]:
    return [by.BYTES, _against_deadline(by.LATENCY, field), by.ENERGY]


def seeds_for_all_victims(won: Winner) -> int | None:
    """The number of seeds that try every set of victims, if a sample of them left a share undecided."""
    runs = [run for rank in won.leaders for run in rank.contender.runs if run.killed and not run.exact]
    if won.significant or not won.criterion.share:
        return None
    sets = max((run.row.get("survivors_sets") or 0 for run in runs), default=0)
    return sets if sets > len({run.seed for run in runs}) else None


def _against_deadline(latency: Criterion, field: Sequence[Contender]) -> Criterion:
    deadline_s = min((run.row.get("deadline_s") or 0.0 for each in field for run in each.runs), default=0.0)
    return latency._replace(floor=DEADLINE_TIE * deadline_s)


def _within_counting_noise(a: Rank, b: Rank) -> bool:
    """Single runs have no interval, so two binomial standard errors serve as a lower bound of their noise."""
    if len(a.contender.runs) > 1 or len(b.contender.runs) > 1:
        return False
    variance = sum(rank.mean * (1 - rank.mean) / rank.contender.runs[0].row["scheduled"] for rank in (a, b))
    return a.mean - b.mean < 2 * sqrt(variance)


def _tie_breakers(field: Sequence[Contender], rate: Criterion) -> Iterator[Criterion]:
    if rate is clients.SUCCESS:
        yield from (clients.AVAILABILITY, clients.THROUGHPUT, clients.MEAN_LATENCY)
        return
    yield from (by.DATA_LOST, *by.differing_kinds(field, rate).values(), by.HANDOVER)
    if any(run.facts.battery_life_s or _sleeps(run) for each in field for run in each.runs):
        # Energy alone ignores capacity and panels, and counts a larger battery's self-discharge against it.
        yield from (by.BATTERY_LIFE, by.ENERGY)
    costs = [*main_costs(field), _against_deadline(by.TAIL_LATENCY, field)]
    if by.swept_keys([run for each in field for run in each.runs]):  # architectures share their storage tier
        yield by.STORAGE_DOWN
        costs.append(_against_deadline(by.STORAGE_LATENCY, field))
    yield max(costs, key=lambda cost: _spread(field, cost))


def _sleeps(run: by.RunRow) -> bool:
    """Unlike `Facts`, this is also known in a campaign."""
    return (run.row.get("awake_ratio") or 1.0) < 1


def _spread(field: Sequence[Contender], criterion: Criterion) -> float:
    """The largest mean over the smallest. 0 for a tie, or unless every run has a finite value."""
    means = [rank.mean for rank in ranked(field, criterion)]
    complete = all(len(each.having(criterion)) == len(each.runs) for each in field)
    if not complete or any(map(isinf, means)) or not criterion.differs(means):
        return 0.0
    return max(means) / min(means) if min(means) else inf
