"""The answer to a run, comparison or campaign, in a few sentences.

It is computed from rows of `summary.csv` alone, so the terminal, the report and a campaign say the same.
`contest` words one comparison. This module chooses what to compare, and adds what a reader must know to
trust the result: violated guarantees, devices that were down, excluded runs, and the number of seeds.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from topologies.reporting.answer.clients import AVAILABILITY, client_clauses, limit_clauses, only_clients
from topologies.reporting.answer.contenders import (
    MADE,
    NEVER_MADE,
    REACHABLE,
    SCHEDULED,
    SHARE_TIE,
    STORAGE_AVAILABLE,
    STORAGE_DOWN,
    STORAGE_LOST,
    SURVIVORS,
    Contender,
    Criterion,
    Rank,
    RunRow,
    contenders_of,
    delivery_figure,
    differing_kinds,
    grouped,
    label,
    main_limit,
    main_reason,
    main_storage_reason,
    naming,
    ranked,
    swept_keys,
    tied,
    undecided,
)
from topologies.reporting.answer.contest import Contest, contest, in_some, listed, of_what, ranking, span
from topologies.spec.model import Spec
from topologies.spec.options import VARIANTS

BROKEN_PROMISES = {
    "lost": "acknowledged data was lost",
    "stored_twice": "data was stored twice",
    "out_of_order": "data was stored out of order",
    "stale": "a cache served stale data",
    "not_linearizable": "the store was not linearizable",
    "not_recovered": "service did not recover after the last fault",
}
"""By column of `summary.csv`."""


class Answer(NamedTuple):
    sentences: list[str]
    causes: list[str]
    """The reasons for misses and the saturated resources that the sentences name."""


def answer(rows: Sequence[RunRow]) -> list[str]:
    """Return whole sentences. The first is the answer, and the others explain and qualify it.

    INVALID runs are left out, and a sentence says so. Under `--kill`, the runs with the most victims are
    compared by their delivery among survivors.
    """
    return answer_with_causes(rows).sentences


def answer_with_causes(rows: Sequence[RunRow]) -> Answer:
    valid = [run for run in rows if not run.invalid]
    if not valid:
        which = "the run is" if len(rows) == 1 else f"all {len(rows)} runs are"
        return Answer([f"There is no answer: {which} INVALID, so the figures only reflect this machine."], [])
    k = max(run.k for run in valid)
    runs = [run for run in valid if run.k == k]
    delivery = AVAILABILITY if only_clients(runs) else delivery_figure(runs)
    (first, *details), causes = _result(runs, delivery)
    if k:
        first = _under_kill(first, runs, valid)
    details += [f"{key} changed no figure; these runs may not use it" for key in _idle_keys(runs)]
    if keys := _window_keys(runs):
        first = (
            f"the settings of {listed(keys)} cannot be ranked, because their measurement windows differ; "
            f"in those windows, {first}"
        )
        details.insert(0, "the window ends at duration_s minus cooldown_s, which defaults to the deadline")
    first = _unpaired([run for run in rows if run.k == k]) + first
    if len(valid) < len(rows):
        first = f"in the valid runs, {first}"
    harm, harmed = _harm(contenders_of(valid))
    clauses = [first + harmed, *harm, *details, *_left_out(rows, runs, delivery), *_seeds(runs)]
    return Answer([_sentence(clause) for clause in clauses], causes)


def _result(runs: Sequence[RunRow], delivery: Criterion) -> tuple[list[str], list[str]]:
    """The clauses on what was measured, and the causes that they name."""
    contenders = contenders_of(runs)
    if only_clients(runs):
        limits = limit_clauses(contenders)
        return [*client_clauses(contenders), *limits], list(limits.values())
    if not ranked(contenders, delivery):
        return ["no surviving device observed anything" if runs[0].k else "nothing was observed"], []
    found = _compare(runs, delivery)
    prefix = "in those windows, " if _window_keys(runs) else ""
    clauses = [found.result, *(prefix + each for each in found.details)]
    stalled, serious = _storage(contenders, delivery) if STORAGE_DOWN not in found.named else ("", False)
    if serious:
        clauses[0] += f"; {stalled}"
    elif stalled:
        clauses.append(stalled)
    causes = _causes(contenders, delivery, found.reason)
    clauses += [*_not_generated(contenders, delivery), *causes, *client_clauses(contenders)]
    return clauses, [found.reason, *causes.values()]


def _under_kill(result: str, runs: Sequence[RunRow], for_any_k: Sequence[RunRow]) -> str:
    k, contenders = runs[0].k, contenders_of(runs)
    result = f"with {'one machine' if k == 1 else f'{k} machines'} permanently down, {result}"
    result += _reachable(contenders) + _worse_with_fewer(for_any_k, contenders, k)
    if replaced := [key for key in swept_keys(runs) if key.startswith(("fault", "random_fault"))]:
        return f"--kill replaces the spec's faults, so {listed(replaced)} was not tested; {result}"
    return result


def _unpaired(runs: Sequence[RunRow]) -> str:
    """Words before a ranking whose contenders met different random events, as in a report of two folders."""
    seeds = [{run.seed for run in each.runs} for each in contenders_of(runs)]
    shared, every = len(set.intersection(*seeds)), len(set.union(*seeds))
    if shared == every or "seed" in swept_keys(runs):
        return ""
    some = f"only {shared}" if shared else "none"
    return f"{some} of the {every} seeds ran in every case, so the ranking may be due to chance: "


def _idle_keys(runs: Sequence[RunRow]) -> list[str]:
    """The swept keys whose values all give the same figures, seed by seed."""

    def is_idle(key: str) -> bool:
        others = [each for each in runs[0].settings if each != key]
        twins = grouped(runs, lambda run: f"{run.name} {run.seed} {run.killed} {label(run, others)}")
        rows = ([{**run.row, "architecture": ""} for run in each.runs] for each in twins)
        return all(
            len(each) > 1 and "bytes_on_air" in each[0] and each.count(each[0]) == len(each) for each in rows
        )

    return list(filter(is_idle, swept_keys(runs)))


def _window_keys(runs: Sequence[RunRow]) -> list[str]:
    """The swept keys that move the measurement window. The deadline does so via the default cool-down."""
    keys = [key for key in swept_keys(runs) if key in ("duration_s", "warmup_s", "cooldown_s", "deadline_s")]
    if keys != ["deadline_s"]:
        return keys
    counts: dict[str, set[int | None]] = {}
    for run in runs:
        others = [key for key in run.settings if key not in keys]
        counts.setdefault(f"{run.name} {run.seed} {label(run, others)}", set()).add(run.row.get("scheduled"))
    return keys if any(len(each) > 1 for each in counts.values()) else []


def _compare(runs: Sequence[RunRow], delivery: Criterion) -> Contest:
    keys = swept_keys(runs)
    if keys and len({run.name for run in runs}) > 1:
        return _architectures_by_setting(runs, delivery, keys)
    found = contest(contenders_of(runs), delivery, keys)
    if len(keys) > 1 and found.figure is not None:
        found.details[:0] = [each for key in keys for each in _effects(runs, found.figure, key, keys)]
    return found


def _architectures_by_setting(runs: Sequence[RunRow], delivery: Criterion, keys: Sequence[str]) -> Contest:
    """Say whether the winner depends on the settings, then describe the setting with the widest gap.

    If a kind of data has other leaders than the total, the first sentence names them too.
    """
    settings = grouped(runs, lambda run: label(run, keys))
    fields = {each.name: grouped(each.runs, lambda run: run.name) for each in settings}
    ranks = _ranks(fields, delivery)
    first, figures = _winners(ranks, delivery, keys, of_what(runs, delivery)), [delivery]
    overall = _leaders(ranks, delivery)
    for kind, figure in differing_kinds(contenders_of(runs), delivery).items():
        of_kind = _ranks(fields, figure)
        if any({*overall.get(name, ())} - {*names} for name, names in _leaders(of_kind, figure).items()):
            first += f"; for {kind} data, {_winners(of_kind, figure, keys, 'on time')}"
            ranks, figures = of_kind, [figure, delivery]
            break
    widest = max(ranks, key=lambda name: (ranks[name][0].mean - ranks[name][-1].mean, -ranks[name][0].mean))
    found = contest(fields[widest], delivery)
    effects = [each for figure in figures for key in keys for each in _effects(runs, figure, key, keys)]
    details = [f"at {widest}, {each}" for each in (found.result, *found.details)]
    return Contest(first, details + effects, delivery, reason=found.reason)


def _ranks(fields: Mapping[str, Sequence[Contender]], figure: Criterion) -> dict[str, list[Rank]]:
    return {name: found for name, field in fields.items() if (found := ranked(field, figure))}


def _leaders(ranks: Mapping[str, Sequence[Rank]], figure: Criterion) -> dict[str, list[str]]:
    """By setting: those that are not shown to be worse than the best."""
    return {
        name: [rank.name for rank in (*tied(each, figure), *undecided(each, figure))]
        for name, each in ranks.items()
    }


def _winners(ranks: Mapping[str, Sequence[Rank]], delivery: Criterion, keys: Sequence[str], what: str) -> str:
    leaders = _leaders(ranks, delivery)
    decided = {name: names for name, names in leaders.items() if len(names) < len(ranks[name])}
    always = [name for name in next(iter(leaders.values())) if all(name in each for each in leaders.values())]
    if not decided:
        means = [rank.mean for each in ranks.values() for rank in each]
        first = (
            f"no architecture clearly led in delivery at any setting of {listed(keys)}; "
            f"they delivered {span(means, delivery)} {what}"
        )
        highest = {each[0].name if len(tied(each, delivery)) == 1 else "" for each in ranks.values()}
        if len(highest) == 1 and (name := min(highest)):
            first += f"; {name} always had the highest mean, but more seeds are needed"
    elif always:
        means = [rank.mean for each in ranks.values() for rank in each if rank.name in always]
        others = [rank.mean for each in ranks.values() for rank in each if rank.name not in always]
        alone = all(len(names) == len(always) for names in leaders.values())
        unsure = any(undecided(each, delivery) for each in ranks.values())
        shared = "led or was statistically tied" if unsure else "led or tied"
        first = (
            f"{listed(always)} {'led' if alone else shared} at every setting of {listed(keys)}, with "
            f"{span(means, delivery)} {what} (the others {span(others, delivery)})"
        )
    else:
        places: dict[tuple[str, ...], list[str]] = {}
        for name, names in decided.items():
            places.setdefault(tuple(sorted(names)), []).append(name)
        named = sorted(places, key=lambda who: len(who) > 1)[:3]  # sole winners first
        wins = [f"{listed(who)} at {listed(places[who], 2)}" for who in named]
        first = f"the winner changes with {listed(keys)}: {'; '.join(wins)}"
        if len(places) <= len(named) and (ties := len(ranks) - len(decided)):
            first += f"; no clear winner at {ties} more"
    return first


def _effects(runs: Sequence[RunRow], figure: Criterion, key: str, keys: Sequence[str]) -> list[str]:
    """The effect of one architecture's own option is told for it and for each of its variants, singly."""
    architectures = grouped(runs, lambda run: run.name)
    table, _, rest = key.replace("[", ".").partition(".")
    owner = rest.partition(".")[0] if table in ("variant", "protocol") else table
    is_common = table in Spec.__struct_fields__ and table == owner and table not in VARIANTS
    if is_common or len(architectures) == 1:
        return [_effect(runs, figure, key, keys)[0]]
    clauses = []
    for name, members in architectures:
        built_in = VARIANTS.get(name)
        clause, changed = _effect(members, figure, key, keys, f" in {name}")
        # A row does not tell what a user's variant is based on, so it is named if the key changed it.
        if name == owner or (table != "variant" and (built_in.of == owner if built_in else changed)):
            clauses.append(clause)
    return clauses or [_effect(runs, figure, key, keys)[0]]


def _effect(
    runs: Sequence[RunRow], figure: Criterion, key: str, keys: Sequence[str], where: str = ""
) -> tuple[str, bool]:
    """A clause, and whether the key changed the figure at any setting of the other keys."""
    others = [each for each in keys if each != key]

    def by_value(members: Sequence[RunRow]) -> list[Contender]:
        return grouped(members, lambda run: label(run, [key]))

    noun = (
        f"delivery of {figure.noun} data"
        if figure.share and figure not in (MADE, SCHEDULED, SURVIVORS)
        else figure.noun
    )
    rest = grouped(runs, lambda run: f"{run.name} {label(run, others)}")
    means = [[rank.mean for rank in ranked(by_value(each.runs), figure)] for each in rest]
    if all(len(each) < 2 for each in means):
        return f"{noun}{where} cannot be compared by {key}, because too few runs have it", False
    if not any(map(figure.differs, means)):
        return f"{key} had little effect on {noun}{where}", False
    return f"mean {noun}{where} by {key}: {ranking(ranked(by_value(runs), figure), figure)}", True


def _not_generated(contenders: Sequence[Contender], delivery: Criterion) -> list[str]:
    shares = [rank.mean for rank in ranked(contenders, NEVER_MADE)]
    if delivery is not SCHEDULED or not any(shares):
        return []
    made = [rank.mean for rank in ranked(contenders, MADE)]
    text = f"{span(shares, NEVER_MADE)} of the observations were not generated (devices were down or lagging)"
    return [f"{text}; of the rest, {span(made, MADE)} arrived on time" if made else text]


def _storage(contenders: Sequence[Contender], delivery: Criterion) -> tuple[str, bool]:
    """A clause if storage was unavailable, and whether that spoils the result of the best contender."""
    shares = [rank.mean for rank in ranked(contenders, STORAGE_AVAILABLE)]
    if not STORAGE_AVAILABLE.differs([1.0, *shares]):
        return "", False
    best = ranked(contenders, delivery)[0]
    available = best.contender.mean(STORAGE_AVAILABLE)
    unsafe = any(run.row.get("verdict") != "safe" for run in best.contender.runs)
    serious = unsafe and available is not None and available < best.mean
    return f"storage was available for {span(shares, STORAGE_AVAILABLE)} of the time", serious


def _causes(contenders: Sequence[Contender], delivery: Criterion, given_reason: str) -> dict[str, str]:
    """Clauses on the worst and the best contender's misses and on saturation, each with its cause."""
    ranks = ranked(contenders, delivery)
    found: dict[str, str] = {}

    def add(title: str, cause_of: Callable[[Sequence[RunRow]], str], candidates: Sequence[Rank]) -> None:
        if cause := next(filter(None, (cause_of(rank.contender.runs) for rank in candidates)), ""):
            sharing = [rank.name for rank in reversed(ranks) if cause_of(rank.contender.runs) == cause]
            found[f"{title}{in_some(sharing, contenders)}: {cause}"] = cause

    for rank in (ranks[-1], ranks[0]):
        if main_reason(rank.contender.runs) != given_reason and delivery.differs([1.0, rank.mean]):
            add("main reason for misses", main_reason, [rank])
    add("main reason for delays or losses in storage", main_storage_reason, ranks)
    add("saturated", main_limit, ranks[::-1])
    return found


def _worse_with_fewer(runs: Sequence[RunRow], at_most: Sequence[Contender], k: int) -> str:
    """Each number of victims has its own sample, so fewer victims can do more harm."""
    name, means = naming(runs), {each.name: each.mean(SURVIVORS) or 0.0 for each in at_most}
    worse = [
        (rank.mean, fewer, rank.name)
        for fewer in range(1, k)
        for rank in ranked(grouped((run for run in runs if run.k == fewer), name), SURVIVORS)
        if rank.mean < means.get(rank.name, 0.0) - SHARE_TIE
    ]
    if not worse:
        return ""
    mean, fewer, who = min(worse)
    return f"; but with {fewer} down and other victims, {who} delivered {SURVIVORS.format(mean)}"


def _reachable(contenders: Sequence[Contender]) -> str:
    shares = [rank.mean for rank in ranked(contenders, REACHABLE)]
    return f"; only {span(shares, REACHABLE)} were still connected" if shares and min(shares) < 1 else ""


def _harm(contenders: Sequence[Contender]) -> tuple[list[str], str]:
    """Clauses on broken promises and lost data, and the warning that the first sentence gets for them."""
    clauses, warning = [], ""

    def whose(names: Sequence[str]) -> str:
        return f" in {listed(names, 2)}" if len(contenders) > 1 else ""

    if losing := [each for each in contenders if each.mean(STORAGE_LOST)]:
        lost = [value for each in losing for _, value in each.having(STORAGE_LOST)]
        amount = f"{'up to ' if len(set(lost)) > 1 else ''}{max(lost):.0f}"
        warning = f"; storage lost {amount} delivered observations{whose([each.name for each in losing])}"
    broken = [
        (each.name, run) for each in contenders for run in each.runs if run.row.get("verdict") == "broken"
    ]
    if broken:
        names = list(dict.fromkeys(name for name, _ in broken))
        what = [text for key, text in BROKEN_PROMISES.items() if any(run.row.get(key) for _, run in broken)]
        warning += f"; a guarantee was violated{whose(names)}" + (f": {listed(what, 2)}" if what else "")
        if (total := sum(len(each.runs) for each in contenders)) > len(contenders):
            clauses.append(f"broken: {len(broken)} of {total} runs")
    return clauses, warning


def _left_out(rows: Sequence[RunRow], compared: Sequence[RunRow], delivery: Criterion) -> list[str]:
    clauses = []
    if invalid := [run for run in rows if run.invalid]:
        names = listed(list(dict.fromkeys(run.name for run in invalid)))
        clauses.append(f"excluded as INVALID: {len(invalid)} of {len(rows)} runs ({names})")
    empty = sum(delivery.value(run.row) is None for run in compared)
    if 0 < empty < len(compared):
        clauses.append(f"excluded because nothing was observed: {empty} of {len(compared)} runs")
    return clauses


def _seeds(runs: Sequence[RunRow]) -> list[str]:
    if runs[0].exact and all(
        len(each.runs) == len({frozenset(run.killed or ()) for run in each.runs}) > 1
        for each in contenders_of(runs)
    ):
        return ["each set of victims ran once; packet loss would differ with another seed"]
    if len({run.seed for run in runs}) > 1 or len(runs) == 1:
        return []
    victims = " with one set of victims" if runs[0].killed else ""
    return [f"single run{victims}. Use --seeds 10 for confidence intervals"]


def _sentence(clause: str) -> str:
    """A spec key or a setting keeps its case.

    >>> _sentence("star led"), _sentence("storage.hosts changed little")
    ('Star led.', 'storage.hosts changed little.')
    """
    return f"{clause[0].upper() if re.match(r'[a-z-]+[ ,:]', clause) else clause[0]}{clause[1:]}."
