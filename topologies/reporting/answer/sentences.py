"""Puts a `Headline` into words, the worst news first. The terminal, reports and campaigns share them.

The clauses come from `store`, `harms`, `scope`, `failures`, `result` and `weak_spots`. This module orders
them. The first two are the headline. Clauses that name a key of the spec are details, which follow it.

A contender is an architecture, a combination of swept settings, or both (see `ranking`). The field is the
list of those that compete, and the leaders are the best one and those too close to tell from it (see
`contest`). A harm is a problem such as lost data (see `decision`). Victims are the machines that `--kill`
crashes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from topologies.metrics.impact.fault_costs import bypass_clause
from topologies.ranking import contenders as by
from topologies.ranking.contenders import Criterion, RunRow, ranked, runs_of
from topologies.ranking.elimination import Standing, best_at
from topologies.reporting.answer import clients, lorawan, scope
from topologies.reporting.answer.contest import seeds_for_all_victims
from topologies.reporting.answer.decision import (
    GOOD_RATE,
    Harm,
    Headline,
    decide,
    overloaded_leaders,
)
from topologies.reporting.answer.failures import (
    failure_details,
    untried_devices,
    worst_failure,
)
from topologies.reporting.answer.finishing import hidden_misses
from topologies.reporting.answer.harms import harms_and_exclusions, storage_harms
from topologies.reporting.answer.main_reasons import main_limit, typical_run
from topologies.reporting.answer.phrases import (
    in_contenders,
    lead_in_words,
    naming_in_words,
    noun_of,
    sentence,
)
from topologies.reporting.answer.price import keepalive_note
from topologies.reporting.answer.programs import are_plain, chosen_result, doubts, interruption, plain_answer
from topologies.reporting.answer.result import result_clauses, unranked_result
from topologies.reporting.answer.store import store_clauses
from topologies.reporting.answer.sweep import trend_keys
from topologies.reporting.answer.viewers import viewer_clauses
from topologies.reporting.answer.weak_spots import (
    empty_battery,
    failing_kind,
    kinds_failing_in_some,
    ongoing_rate,
    weak_spots,
)
from topologies.reporting.swept_keys import is_condition
from underlay.wording import counted, listed

HEADLINE_SENTENCES = 2


def answer(rows: Sequence[RunRow], figure: str | None = None) -> list[str]:
    """Return the headline, and then sentences that qualify it. `figure` is the value of `--figure`."""
    if are_plain(rows):
        return plain_answer(rows, figure)
    ip_runs = lorawan.ip_runs(rows)
    opening, *details = _sentences(lorawan.competitors(rows) if ip_runs else rows)
    if ip_runs:
        details.insert(0, sentence(lorawan.ip_clause(ip_runs)))
    chosen = chosen_result(rows, figure)
    first = [opening, *chosen] if chosen and _has_bad_news(rows) else [*chosen, opening]
    return [" ".join([*first, *interruption(rows)]), *doubts(rows), *details]


def _has_bad_news(rows: Sequence[RunRow]) -> bool:
    headline = decide(rows)
    is_poor = not headline.ranks or headline.ranks[-1].mean < GOOD_RATE
    return is_poor or any(hidden_misses(headline.field)) or bool(harms_and_exclusions(headline, rows))


def opens_with_storage(rows: Sequence[RunRow]) -> bool:
    """Whether the first sentence of the headline is about storage."""
    if are_plain(rows):
        return False
    rows = lorawan.competitors(rows) if lorawan.ip_runs(rows) else rows
    headline = decide(rows, in_words=True)
    about_storage = [*storage_harms(headline), *store_clauses(runs_of(headline.field))]
    return bool(about_storage) and _news_with_store(headline, rows)[0] in about_storage


def _news_with_store(headline: Headline, rows: Sequence[RunRow]) -> list[str]:
    runs = runs_of(headline.field)
    news = _news(headline, rows)
    # The store comes first if nothing else failed. Only a violated guarantee is worse news.
    position = 1 if Harm.BROKEN in headline.harmed else 0
    if any(run.facts.network_was_hit for run in runs):
        position = HEADLINE_SENTENCES
    news[position:position] = store_clauses(runs)
    return news


def _sentences(rows: Sequence[RunRow]) -> list[str]:
    headline = decide(rows, in_words=True)
    if not headline.field:
        return [_only_invalid(rows)]
    runs = runs_of(headline.field)
    news = _news_with_store(headline, rows)
    news += _wrong_readings(runs)
    news += scope.assumptions(runs)
    details = [*failure_details(headline), *scope.not_covered(runs)]
    if headline.ranks:
        for clause in weak_spots(headline, rows):
            _add_without_repeating(news, clause)
        details += scope.ended_early(runs)
    details += [*_details(headline), *scope.limits(runs, headline.rate)]
    billed = [contender for contender in headline.field if contender.runs[0].facts.shows_monthly_data]
    note = next(filter(None, map(keepalive_note, billed)), "")
    if note and not any(note in clause for clause in news):
        details.append(note)
    caveat = scope.lateness_clauses(rows)
    opening = " ".join(map(sentence, news[:HEADLINE_SENTENCES]))
    premises = [*_sensor_forwarding(headline), *_guessed_hubs(runs)]
    return [opening, *map(sentence, [*caveat, *premises, *news[HEADLINE_SENTENCES:], *details])]


def _sensor_forwarding(headline: Headline) -> Iterator[str]:
    """Every device forwards by default, but most real sensors do not. The result would then be too good."""
    affected = [
        contender
        for contender in headline.field
        if any(run.row.get("sensor_forwarding") for run in contender.runs)
    ]
    clauses = Counter(filter(None, (run.row.get("sensor_forwarding") for run in runs_of(affected))))
    if clauses:
        clause, _ = clauses.most_common(1)[0]
        yield bypass_clause(clause, where=in_contenders(affected, headline.field))


def _guessed_hubs(runs: Sequence[RunRow]) -> Iterator[str]:
    hubs = sorted({run.facts.guessed_hub for run in runs if run.facts.guessed_hub})
    if hubs:
        yield f"this assumes that {' or '.join(hubs)} is the hub; set network.hub to choose"


def _wrong_readings(runs: Sequence[RunRow]) -> Iterator[str]:
    counts = [run.row.get("wrong_readings") or 0 for run in runs]
    if any(counts):
        fewest = f"{min(counts):,} to " if min(counts) < max(counts) else ""
        sensors = list(dict.fromkeys(sensor for run in runs for sensor in run.facts.bad_sensors))
        cause = listed(sensors, 3) if sensors else "a sensor was bad"
        yield f"{fewest}{counted(max(counts), 'reading')} had a wrong value: {cause}"


def _add_without_repeating(news: list[str], clause: str) -> None:
    """Append a clause. If it elaborates on the cause that ends an earlier one, it replaces that cause."""
    for position, earlier in enumerate(news):
        effect, _, cause = earlier.rpartition(": ")
        if effect and clause.startswith(f"{cause} "):
            news[position] = f"{effect}: {clause}"
            return
    news.append(clause)


def _only_invalid(rows: Sequence[RunRow]) -> str:
    """Give the rates, in the order of the runs and without a winner."""
    text = "The run is INVALID" if len(rows) == 1 else "All runs are INVALID"
    most_victims = max((run.k for run in rows), default=0)
    runs = [run for run in rows if run.k == most_victims]
    rate = clients.SUCCESS if clients.only_clients(runs) else by.delivery_figure(runs)
    contenders = by.grouped(runs, naming_in_words(runs))
    means = [(contender.name, contender.mean(rate)) for contender in contenders]
    rates = [f"{rate.format(mean)} for {name}" for name, mean in means if mean is not None]
    text += ", so the figures are unreliable."
    if rates:
        text += f" The {noun_of(rate, rate)} was {listed(rates)}."
    return text


def _news(headline: Headline, rows: Sequence[RunRow]) -> list[str]:
    """The main clauses, in order of importance: harms, objections and the result."""
    victims = headline.victim_count
    news = harms_and_exclusions(headline, rows)
    if not headline.ranks:
        return [*news, _nothing_measured(headline, victims)]
    objections = list(scope.objections([run for run in rows if run.k == victims]))
    result = [unranked_result(headline)] if objections else list(result_clauses(headline))
    if victims:
        result[0] = f"with {_victims(headline)} down, {result[0]}"
    has_trend = bool(trend_keys(headline)) and not objections
    ongoing = "" if has_trend else ongoing_rate(headline)  # a trend is already in terms of the ongoing rate
    travelling = list(hidden_misses(headline.field))
    hidden = [clause for clause in (*travelling[:1], ongoing, failing_kind(headline)) if clause]
    if hidden:
        news += hidden
        result[0] = f"overall, {result[0]}"
    failure = worst_failure(headline) if victims else ""
    if failure:
        result.insert(len(result) if has_trend else 0, failure)
    battery_news = empty_battery(headline)
    if battery_news:
        # An empty battery matters more than a win, and less than failed delivery.
        position = 1 if headline.winner is None and not hidden else 0
        result.insert(position, battery_news)
    other_kinds = travelling[1:]
    if not headline.named_kind or objections or by.swept_keys(rows):  # otherwise the result names them
        other_kinds += kinds_failing_in_some(headline)
    return [*news, *objections, *result, *other_kinds, *viewer_clauses(headline.field)]


def _victims(headline: Headline) -> str:
    """The names of the victims if all runs have the same, and otherwise their number."""
    sets = {tuple(sorted(run.killed or ())) for run in runs_of(headline.field)}
    return listed(min(sets)) if len(sets) == 1 else counted(headline.victim_count, "machine")


def _nothing_measured(headline: Headline, victims: int) -> str:
    if headline.rate is clients.SUCCESS:
        return "no client call ended in the measurement window"
    if victims:
        return "no surviving device observed anything"
    return "nothing was observed"


def _difference(won: Standing, rate: Criterion) -> Iterator[str]:
    """The confidence interval of the best contender's lead over the next one that is not tied."""
    other = won.beaten[0] if won.beaten and won.significant else won.leaders[-1]
    lead = lead_in_words(won, other)
    if lead:
        yield f"in {noun_of(won.criterion, rate)}, {lead}"


def _details(headline: Headline) -> Iterator[str]:
    """The clauses after the news: how certain the result is, and the bottleneck."""
    seeds = seeds_for_all_victims(headline.winner) if headline.winner else None
    runs = runs_of(headline.field)
    if headline.victim_count == 1 and untried_devices(runs):
        seeds = max(len(run.facts.possible_victims) for run in runs)
        if seeds <= len({run.seed for run in runs}):  # the victims were targeted, or runs were excluded
            seeds = None
    if seeds:
        yield f"use --seeds {seeds} to try every set of victims"
    elif headline.winner and not headline.by_setting and not any(map(is_condition, by.swept_keys(runs))):
        if headline.winner.criterion is not headline.rate:
            yield from _difference(headline.winner, headline.rate)
        yield from _difference(best_at(headline.field, headline.rate), headline.rate)
    overloaded = overloaded_leaders(headline)
    if overloaded and len(headline.field) > 1:
        yield f"the backlog grows in {listed(overloaded)}; raise duration_s to see whether the result lasts"
    if any(run.facts.hidden_by_shared for run in runs):
        yield "with shared = true, radios sense one hop instead of two; see links.radio.sensing_hops"
    several_have_traffic = len(ranked(headline.field, by.BYTES)) > 1
    if headline.winner and several_have_traffic and not by.can_rank_traffic(headline.field):
        yield "the run is too short to compare traffic, which includes the idle cool-down; raise duration_s"
    limit = main_limit(runs)
    if limit:
        limited = [contender for contender in headline.field if main_limit(contender.runs) == limit]
        typical_runs = (typical_run(runs_of(group)) for group in (limited, headline.field))
        is_headline_cause = all(run and run.facts.saturated for run in typical_runs)
        is_overload = all(run.row.get("overload") for run in runs_of(limited))
        if not is_headline_cause and not is_overload:
            yield f"bottleneck{in_contenders(limited, headline.field)}: {limit}"
