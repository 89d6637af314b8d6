"""The part of the answer that is about the store's clients, from rows of `summary.csv`.

Success decides. Among contenders that are alike in it, availability decides, then throughput, then latency.
"""

from __future__ import annotations

from collections.abc import Sequence

from topologies.figures import Changes, Clients
from topologies.reporting.answer.contenders import (
    Contender,
    Criterion,
    RunRow,
    compared,
    main_limit,
    ranked,
    tied,
    undecided,
)
from topologies.reporting.answer.contest import in_some, listed, ranking, span

SUCCESS = compared(Clients.client_success_ratio, "success rate")
AVAILABILITY = compared(Clients.client_availability, "availability")
THROUGHPUT = compared(Clients.client_throughput_per_s, "throughput")
MEAN_LATENCY = compared(Clients.client_latency_mean_s, "mean latency")
_DECIDING = (SUCCESS, AVAILABILITY, THROUGHPUT, MEAN_LATENCY)
_STALE, _STALENESS = compared(Clients.stale_read_ratio), compared(Clients.staleness_max_s)
_LOST = compared(Clients.client_writes_lost)


def only_clients(runs: Sequence[RunRow]) -> bool:
    """Whether the runs have clients, and no observations."""
    return all(
        run.row.get("client_calls") is not None and not (run.row.get("scheduled") or run.row.get("expected"))
        for run in runs
    )


def client_clauses(contenders: Sequence[Contender]) -> list[str]:
    """The result, and then its details. Empty without clients and changes."""
    clauses = []
    if ranked(contenders, AVAILABILITY):
        clauses += [*_winners(contenders), _service(contenders)]
        if losing := [each for each in contenders if each.mean(_LOST)]:
            clauses[0] += f"; the store lost {_span(losing, _LOST)} acknowledged writes"
            clauses[0] += " per run" if len(losing[0].runs) > 1 else ""
            clauses[0] += _where(losing, contenders)
    elif any(run.row.get("client_calls") == 0 for each in contenders for run in each.runs):
        clauses.append("no client made a call in the measurement window")
    if stale := [each for each in contenders if each.mean(_STALE)]:
        clauses.append(
            f"stale reads{_where(stale, contenders)}: {_span(stale, _STALE)}, "
            f"out of date for up to {_span(stale, _STALENESS)}"
        )
    return clauses + _changes(contenders)


def limit_clauses(contenders: Sequence[Contender]) -> dict[str, str]:
    """Clauses on the bottlenecks of the fastest and the slowest contender, each with its bottleneck."""
    ranks = ranked(contenders, THROUGHPUT)
    limits = {main_limit(rank.contender.runs): rank.name for rank in (*ranks[:1], *ranks[-1:])}
    among = contenders if len(limits) > 1 or len(ranks) > 2 else []
    return {f"bottleneck{in_some([name], among)}: {limit}": limit for limit, name in limits.items() if limit}


def _winners(contenders: Sequence[Contender]) -> list[str]:
    field, steps = contenders, []
    for figure in _DECIDING:
        ranks = ranked(field, figure)
        leaders = tied(ranks, figure)
        if len(leaders) < len(ranks):
            field = [rank.contender for rank in leaders]
            best = "highest" if figure.more_is_better else "lowest"
            steps.append(
                f"{listed([each.name for each in field])} had the {best} {figure.noun}, "
                f"{_span(field, figure)} ({ranking(ranks[len(leaders) :], figure)})"
            )
            if close := undecided(ranks, figure):
                names = listed([rank.name for rank in close])
                steps[-1] += f", but the lead over {names} is not statistically significant"
                break
    if not steps and len(contenders) > 1:
        steps = [f"client performance was similar in {listed([each.name for each in contenders])}"]
    return ["; of these, ".join(steps)] if steps else []


def _service(contenders: Sequence[Contender]) -> str:
    if not ranked(contenders, SUCCESS):
        return "the clients waited for the whole measurement window"
    text = (
        f"the store answered {_span(contenders, SUCCESS)} of the clients' calls, "
        f"{_span(contenders, THROUGHPUT)}"
    )
    if all(rank.mean == 1 for rank in ranked(contenders, SUCCESS)):
        text += f", in {_span(contenders, MEAN_LATENCY)} on average"
    else:
        text += "; the latency of an unanswered call is taken to be the deadline"
    if any(rank.mean < 1 for rank in ranked(contenders, AVAILABILITY)):
        text += f"; it was available for {_span(contenders, AVAILABILITY)} of the time"
    return text


def _changes(contenders: Sequence[Contender]) -> list[str]:
    moved, balance, before, after, unfinished = (
        compared(each)
        for each in (
            Changes.moved_bytes,
            Changes.balance_s,
            Changes.throughput_before_per_s,
            Changes.throughput_after_per_s,
            Changes.changes_unfinished,
        )
    )
    if stuck := [each for each in contenders if each.mean(unfinished)]:
        return [f"a change had not finished when the run ended{_where(stuck, contenders)}"]
    parts = []
    if ranked(contenders, before) and ranked(contenders, after):
        rates = _span(contenders, before), _span(contenders, after)
        parts.append(f"throughput was {rates[0]} before the changes and {rates[1]} after them")
    if any(each.mean(balance) for each in contenders):
        parts.append(
            f"{_span(contenders, moved)} moved in total; the longest change took {_span(contenders, balance)}"
        )
    return ["; ".join(parts)] if parts else []


def _span(contenders: Sequence[Contender], figure: Criterion) -> str:
    return span([rank.mean for rank in ranked(contenders, figure)], figure)


def _where(some: Sequence[Contender], everybody: Sequence[Contender]) -> str:
    return in_some([each.name for each in some], everybody)
