"""Words what a good overall rate can hide.

For example, 98 % of the observations may be on time although no photograph is, because photographs are few.
The rate also says nothing about batteries or storage. `sentences` explains the terms.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from math import isclose

from topologies.formats import SUSTAINED_S, battery_life, percent, run_time
from topologies.ranking import contenders as by
from topologies.ranking.contenders import Contender, Criterion, Rank, RunRow, ranked, runs_of
from topologies.ranking.elimination import Standing
from topologies.reporting.answer import clients
from topologies.reporting.answer.decision import (
    FAILING_RATE,
    GOOD_RATE,
    LARGE_GAP,
    Headline,
)
from topologies.reporting.answer.phrases import (
    because,
    in_contenders,
    mean_of_each,
    means,
    naming_in_words,
    rates_of,
)
from underlay.wording import listed


def weak_spots(headline: Headline, rows: Sequence[RunRow]) -> Iterator[str]:
    """What the overall rate of the best contender hides."""
    leaders = headline.winner.leaders if headline.winner else headline.ranks
    best = leaders[0].contender
    floor = (best.mean(headline.rate) or 0.0) - LARGE_GAP
    yield from _lost_sources(best, headline)
    if not headline.worst_kind or by.swept_keys(rows):  # otherwise the result names it
        yield from _weak_kind(best, floor, headline)
    yield from _worse_with_fewer_victims(best, floor, headline, rows)
    yield from _storage_trouble(best, headline)
    yield from _unfinished_changes(headline)
    has_projection = any(run.facts.battery_life_s for run in best.runs)
    # A projection would contradict a battery that ran empty.
    if headline.winner and has_projection and not _empty_times_s(best.runs):
        yield from _battery_life(headline.winner, headline)


def ongoing_rate(headline: Headline) -> str:
    """The rate since a permanent or repeating fault began. Empty unless the overall rate hides it."""
    field = headline.field
    if not by.is_diluted(field, headline.rate):
        return ""
    runs = runs_of(field)
    starts = {run_time(run.row["ongoing_since_s"], 0) for run in runs if run.row.get("ongoing_scheduled")}
    since = f"after the fault at {min(starts)}" if len(starts) == 1 else "after faults began"
    ranks = ranked(field, by.ONGOING)
    amount = means(field, by.ONGOING)
    if by.ONGOING.differs([rank.mean for rank in ranks]):
        if by.swept_keys(runs):
            ranks = [ranks[0], ranks[-1]]
        amount = listed([f"{percent(rank.mean)} in {rank.name}" for rank in ranks], len(ranks))
    return f"{since}, the on-time rate was {amount}"


def empty_battery(headline: Headline) -> str:
    """Say when the first battery ran empty during a run. Empty if none did."""
    drained = [contender for contender in headline.field if _empty_times_s(contender.runs)]
    if not drained:
        return ""
    first_s = min(_empty_times_s(runs_of(drained)))
    return f"a battery was empty after {battery_life(first_s)}{in_contenders(drained, headline.field)}"


def _lost_sources(best: Contender, headline: Headline) -> Iterator[str]:
    """A permanent failure near the end of the window hardly lowers the rate, so it must be named."""
    first, *others = (run.facts.lost_sources for run in best.runs)
    looks_good = (best.mean(headline.rate) or 0.0) >= GOOD_RATE
    is_reported = by.is_diluted([best], headline.rate) or _empty_times_s(best.runs)
    if first and all(others) and looks_good and not is_reported and not headline.victim_count:
        yield first


def _empty_times_s(runs: Sequence[RunRow]) -> list[float]:
    return [run.facts.empty_at_s for run in runs if run.facts.empty_at_s is not None]


def failing_kind(headline: Headline) -> str:
    """The worst kind of data that every contender failed to deliver, if the overall rate hides it."""
    kind = _kind_failing_in_all(headline)
    if not kind:
        return ""
    return _little_on_time(headline.field, by.differing_kinds(headline.field, headline.rate)[kind])


def _kind_failing_in_all(headline: Headline) -> str:
    kinds = by.differing_kinds(headline.field, headline.rate)
    ranks = {kind: ranked(headline.field, figure) for kind, figure in kinds.items()}
    # The best contender's rate for each kind of data that all contenders have.
    best = (
        (kind_ranks[0].mean, kind)
        for kind, kind_ranks in ranks.items()
        if len(kind_ranks) == len(headline.ranks)
    )
    share, kind = min(best, default=(1.0, ""))
    overall_rate = headline.ranks[0].mean
    if overall_rate < FAILING_RATE:  # the overall rate hides nothing
        return ""
    fails_clearly = share < FAILING_RATE and share < overall_rate - LARGE_GAP
    return kind if fails_clearly else ""


def kinds_failing_in_some(headline: Headline) -> Iterator[str]:
    """Each kind of data that a contender mostly failed to deliver, unless `failing_kind` names it."""
    for kind, figure in by.differing_kinds(headline.field, headline.rate).items():
        failing = [rank.contender for rank in ranked(headline.field, figure) if _is_hidden(rank, headline)]
        if failing and kind != _kind_failing_in_all(headline):
            if len(failing) <= 3 and len(mean_of_each(failing, figure)) > 1:
                yield "only " + rates_of(failing, figure, f"of the {kind} data was on time")
            else:
                yield _little_on_time(failing, figure) + in_contenders(failing, headline.field)


def _is_hidden(kind_rank: Rank, headline: Headline) -> bool:
    """Whether a kind of data failed in a contender whose overall rate does not show that."""
    overall_rate = kind_rank.contender.mean(headline.rate) or 0.0
    limit = FAILING_RATE if overall_rate >= FAILING_RATE else overall_rate / 4
    return kind_rank.mean < min(limit, overall_rate - LARGE_GAP)


def _little_on_time(field: Sequence[Contender], kind: Criterion) -> str:
    amount = f"only {means(field, kind)}" if ranked(field, kind)[0].mean else "none"
    return f"{amount} of the {kind.kind} data was on time"


def _weak_kind(best: Contender, floor: float, headline: Headline) -> Iterator[str]:
    """The worst kind of data, if its on-time rate is below `floor`."""
    kinds = by.differing_kinds([best], headline.rate)
    shares = [(rank.mean, kind) for kind, figure in kinds.items() for rank in ranked([best], figure)]
    share, kind = min(shares, default=(1.0, ""))
    if share >= floor or failing_kind(headline) or _is_hidden(Rank(best, share), headline):
        return
    text = _little_on_time([best], kinds[kind])
    if len(headline.field) > 1:
        text += f", even in {best.name}"
    yield text


def _worse_with_fewer_victims(
    best: Contender, floor: float, headline: Headline, rows: Sequence[RunRow]
) -> Iterator[str]:
    name_of = naming_in_words(runs_of(headline.field))
    valid_runs = [run for run in rows if not run.invalid and name_of(run) == best.name]
    fewer = [run for run in valid_runs if 0 < run.k < best.runs[0].k]
    ranks = ranked(by.grouped(fewer, lambda run: str(run.k)), headline.rate)
    if ranks and ranks[-1].mean < floor:
        yield f"with {ranks[-1].name} down and other victims, {best.name} had only {percent(ranks[-1].mean)}"


def _storage_trouble(best: Contender, headline: Headline) -> Iterator[str]:
    where = in_contenders([best], headline.field)
    if not headline.harmed:
        storage_causes = [run.row.get("storage_reason") or "" for run in best.runs]
        client_causes = [run.row.get("client_reason") or "" for run in best.runs]
        if any(storage_causes):
            yield because(f"some data was not stored in time{where}", storage_causes)
        elif any(client_causes):
            yield because(f"client calls stalled at times{where}", client_causes)
    if best.mean(clients.STALE):
        yield f"{means([best], clients.STALE)} of the reads were stale{where}"


def _unfinished_changes(headline: Headline) -> Iterator[str]:
    stuck = [
        contender
        for contender in headline.field
        if any(run.row.get("changes_unfinished") for run in contender.runs)
    ]
    if stuck:
        yield f"a change had not finished when the run ended{in_contenders(stuck, headline.field)}"


def _battery_life(won: Standing, headline: Headline) -> Iterator[str]:
    """State the winner's battery life, and that of a contender that delivers well and lasts much longer."""
    best = won.leaders[0].contender
    life = by.BATTERY_LIFE
    winner_life_s = best.mean(life)
    if not winner_life_s:
        return
    text = f"{life.noun}: {life.format(winner_life_s)}"
    if len(headline.field) > 1:  # "Shortest ... in star" would read as a ranking.
        lives = ranked(headline.field, life)
        equal = [rank.contender for rank in lives if life.format(rank.mean) == life.format(winner_life_s)]
        where = in_contenders(equal, headline.field)
        text = f"the first battery{where} is empty after {life.format(winner_life_s)}"
        if isclose(winner_life_s, SUSTAINED_S):
            text = f"no battery{where} runs out"
    basis = life_basis(best.runs)
    text += basis
    # Only contenders with at least this rate count as delivering well.
    floor = min(GOOD_RATE, headline.ranks[0].mean - LARGE_GAP)
    good_contenders = [rank.contender for rank in headline.ranks if rank.mean >= floor]
    longest = ranked([best, *good_contenders], life)[0]
    is_in_winner_clause = not headline.by_setting and won.criterion is life and won.significant
    if longest.mean >= by.TRADE_OFF_FACTOR * winner_life_s:
        yield f"{text}, against {life.format(longest.mean)} for {longest.name}"
    elif basis or not is_in_winner_clause:
        yield text


def life_basis(runs: Sequence[RunRow]) -> str:
    """What a battery life assumes, in parentheses after a space. It may be empty."""
    boards = Counter(run.facts.battery_board for run in runs if run.facts.battery_board)
    assumptions = [board for board, _ in boards.most_common(1)]
    if any(run.facts.battery_is_assumed for run in runs):
        assumptions.append("assumed capacity")
    return f" ({', '.join(assumptions)})" if assumptions else ""
