"""The answer to a run, comparison or campaign, in a few sentences.

It is computed from rows of `summary.csv` alone, so the terminal, the report and a campaign say the same.
`contest` words one comparison. This module chooses what to compare, and adds what a reader must know to
trust the result: broken promises, devices that were down, runs that were left out, and the number of seeds.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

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
from topologies.reporting.answer.contest import contest, listed, of_what, ranking, span
from topologies.spec.model import Spec
from topologies.spec.options import VARIANTS

BROKEN_PROMISES = {
    "lost": "acknowledged data was lost",
    "stored_twice": "data was stored twice",
    "out_of_order": "data was stored out of order",
    "stale": "a cache served stale data",
    "not_linearizable": "the store was not linearizable",
    "not_recovered": "service did not come back after the last fault",
}
"""By column of `summary.csv`."""


def answer(rows: Sequence[RunRow]) -> list[str]:
    """Return whole sentences. The first is the answer, and the others explain and qualify it.

    INVALID runs are left out, and a sentence says so. Under `--kill`, the runs with the most victims are
    compared by their delivery among survivors.
    """
    valid = [run for run in rows if not run.invalid]
    if not valid:
        which = "the run is" if len(rows) == 1 else f"all {len(rows)} runs are"
        return [f"There is no answer: {which} INVALID, so the figures describe this machine and no protocol."]
    k = max(run.k for run in valid)
    runs = [run for run in valid if run.k == k]
    delivery, contenders = delivery_figure(runs), contenders_of(runs)
    if only_clients(runs):
        first, *details = *client_clauses(contenders), *limit_clauses(contenders)
        delivery = AVAILABILITY
    elif ranked(contenders, delivery):
        first, *details = _compare(runs, delivery)
        said = " ".join([first, *details])
        stalled, grave = _storage(contenders, delivery) if STORAGE_DOWN.noun not in first else ("", False)
        if grave:
            first += f"; {stalled}"
        elif stalled:
            details.append(stalled)
        details += [*_never_made(contenders, delivery), *_held_back(contenders, delivery, said)]
        details += client_clauses(contenders)
    else:
        first, details = "no surviving device observed anything" if k else "nothing was observed", []
    if k:
        first = f"with {'one machine' if k == 1 else f'{k} machines'} down for good, {first}"
        first += _reachable(contenders) + _worse_with_fewer(valid, contenders, k)
    if k and (replaced := [key for key in swept_keys(runs) if key.startswith(("fault", "random_fault"))]):
        first = f"--kill replaces the spec's faults, so {listed(replaced)} was not tried; {first}"
    details += [f"{key} changed no figure at all; these runs may not use it" for key in _idle_keys(runs)]
    if keys := _window_keys(runs):
        first = (
            f"the settings of {listed(keys)} cannot be ranked, because they count different times; "
            f"over those times, {first}"
        )
        details = [f"over those times, {each}" if " is better than " in each else each for each in details]
        details.insert(
            0, "duration_s minus cooldown_s ends the counted time; the cool-down is by default the deadline"
        )
    first = _unpaired([run for run in rows if run.k == k]) + first
    if len(valid) < len(rows):
        first = f"in the valid runs, {first}"
    harm, harmed = _harm(contenders_of(valid))
    clauses = [first + harmed, *harm, *details, *_left_out(rows, runs, delivery), *_seeds(runs)]
    return [_sentence(clause) for clause in clauses]


def _unpaired(runs: Sequence[RunRow]) -> str:
    """Words before a ranking whose contenders met different random events, as in a report of two folders."""
    seeds = [{run.seed for run in each.runs} for each in contenders_of(runs)]
    shared, every = len(set.intersection(*seeds)), len(set.union(*seeds))
    if shared == every or "seed" in swept_keys(runs):
        return ""
    some = f"only {shared}" if shared else "none"
    return f"{some} of the {every} seeds ran in every case, so chance may decide the ranking: "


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
    """The swept keys that move the counted time. The deadline does so only through the default cool-down."""
    keys = [key for key in swept_keys(runs) if key in ("duration_s", "warmup_s", "cooldown_s", "deadline_s")]
    if keys != ["deadline_s"]:
        return keys
    counts: dict[str, set[int | None]] = {}
    for run in runs:
        others = [key for key in run.settings if key not in keys]
        counts.setdefault(f"{run.name} {run.seed} {label(run, others)}", set()).add(run.row.get("scheduled"))
    return keys if any(len(each) > 1 for each in counts.values()) else []


def _compare(runs: Sequence[RunRow], delivery: Criterion) -> list[str]:
    keys = swept_keys(runs)
    if keys and len({run.name for run in runs}) > 1:
        return _architectures_by_setting(runs, delivery, keys)
    result, details, figure = contest(contenders_of(runs), delivery, keys)
    if len(keys) > 1 and figure is not None:
        details[:0] = [each for key in keys for each in _effects(runs, figure, key, keys)]
    return [result, *details]


def _architectures_by_setting(runs: Sequence[RunRow], delivery: Criterion, keys: Sequence[str]) -> list[str]:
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
    result, details, _ = contest(fields[widest], delivery)
    effects = [each for figure in figures for key in keys for each in _effects(runs, figure, key, keys)]
    return [first, *(f"at {widest}, {each}" for each in (result, *details)), *effects]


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
        led = "led" if alone else "led, or was too close to tell," if unsure else "led or tied"
        first = (
            f"{listed(always)} {led} at every setting of {listed(keys)}, with "
            f"{span(means, delivery)} {what} (the others {span(others, delivery)})"
        )
    else:
        places: dict[str, list[str]] = {}
        for name, names in decided.items():
            places.setdefault(listed(sorted(names)), []).append(name)
        named = sorted(places.items(), key=lambda item: " and " in item[0])[:3]  # sole winners first
        wins = [f"{who} at {listed(where, 2)}" for who, where in named]
        first = f"the winner changes with {listed(keys)}: {'; '.join(wins)}"
        if len(places) <= len(named) and (level := len(ranks) - len(decided)):
            first += f"; nobody clearly led at {level} more"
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
        return f"{key} hardly changed {noun}{where}", False
    return f"mean {noun}{where} by {key}: {ranking(ranked(by_value(runs), figure), figure)}", True


def _never_made(contenders: Sequence[Contender], delivery: Criterion) -> list[str]:
    shares = [rank.mean for rank in ranked(contenders, NEVER_MADE)]
    if delivery is not SCHEDULED or not any(shares):
        return []
    made = [rank.mean for rank in ranked(contenders, MADE)]
    text = (
        f"{span(shares, NEVER_MADE)} of the schedule was never made, because devices were down or behind time"
    )
    return [f"{text}; of the rest, {span(made, MADE)} arrived on time" if made else text]


def _storage(contenders: Sequence[Contender], delivery: Criterion) -> tuple[str, bool]:
    """A clause if storage was unavailable, and whether that spoils the result of the best contender."""
    shares = [rank.mean for rank in ranked(contenders, STORAGE_AVAILABLE)]
    if not STORAGE_AVAILABLE.differs([1.0, *shares]):
        return "", False
    best = ranked(contenders, delivery)[0]
    available = best.contender.mean(STORAGE_AVAILABLE)
    unsafe = any(run.row.get("verdict") != "safe" for run in best.contender.runs)
    grave = unsafe and available is not None and available < best.mean
    return f"storage was available for {span(shares, STORAGE_AVAILABLE)} of the time", grave


def _held_back(contenders: Sequence[Contender], delivery: Criterion, said: str) -> list[str]:
    """The main reasons of the worst and the best contender, and what was at its limit."""
    ranks = ranked(contenders, delivery)
    found: list[str] = []

    def where(text: str, of: Callable[[Sequence[RunRow]], str]) -> str:
        sharing = [rank.name for rank in reversed(ranks) if of(rank.contender.runs) == text]
        return "" if len(sharing) == len(contenders) else f" in {listed(sharing, 3)}"

    for rank in (ranks[-1], ranks[0]):
        reason = main_reason(rank.contender.runs)
        if reason and reason not in said and delivery.differs([1.0, rank.mean]):
            found.append(f"the main reason for misses{where(reason, main_reason)}: {reason}")
            said += reason
    for reason in list(filter(None, (main_storage_reason(rank.contender.runs) for rank in ranks)))[:1]:
        which = where(reason, main_storage_reason)
        found.append(f"the main reason for delays or losses in storage{which}: {reason}")
    limits = [limit for rank in reversed(ranks) if (limit := main_limit(rank.contender.runs))]
    return found + [f"at its limit{where(limit, main_limit)}: {limit}" for limit in limits[:1]]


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
    return (
        f"; only {span(shares, REACHABLE)} were still connected at all" if shares and min(shares) < 1 else ""
    )


def _harm(contenders: Sequence[Contender]) -> tuple[list[str], str]:
    """Clauses on broken promises and lost data, and the warning that the first sentence gets for them."""
    clauses, warning = [], ""

    def whose(names: Sequence[str]) -> str:
        return f" in {listed(names, 2)}" * (len(contenders) > 1)

    if losing := [each for each in contenders if each.mean(STORAGE_LOST)]:
        lost = [value for each in losing for _, value in each.having(STORAGE_LOST)]
        amount = f"{'up to ' * (len(set(lost)) > 1)}{max(lost):.0f}"
        warning = f"; storage lost {amount} of those that arrived{whose([each.name for each in losing])}"
    broken = [
        (each.name, run) for each in contenders for run in each.runs if run.row.get("verdict") == "broken"
    ]
    if broken:
        names = list(dict.fromkeys(name for name, _ in broken))
        what = [text for key, text in BROKEN_PROMISES.items() if any(run.row.get(key) for _, run in broken)]
        warning += f"; a promise was broken{whose(names)}" + (f": {listed(what, 2)}" if what else "")
        if (total := sum(len(each.runs) for each in contenders)) > len(contenders):
            clauses.append(f"broken: {len(broken)} of {total} runs")
    return clauses, warning


def _left_out(rows: Sequence[RunRow], compared: Sequence[RunRow], delivery: Criterion) -> list[str]:
    clauses = []
    if invalid := [run for run in rows if run.invalid]:
        names = listed(list(dict.fromkeys(run.name for run in invalid)))
        clauses.append(f"left out as INVALID: {len(invalid)} of {len(rows)} runs ({names})")
    empty = sum(delivery.value(run.row) is None for run in compared)
    if 0 < empty < len(compared):
        clauses.append(f"left out because nothing was observed: {empty} of {len(compared)} runs")
    return clauses


def _seeds(runs: Sequence[RunRow]) -> list[str]:
    if runs[0].exact and all(
        len(each.runs) == len({frozenset(run.killed or ()) for run in each.runs}) > 1
        for each in contenders_of(runs)
    ):
        return ["each set of victims ran once; another seed would lose other packets"]
    if len({run.seed for run in runs}) > 1 or len(runs) == 1:
        return []
    victims = " and one set of victims" if runs[0].killed else ""
    return [f"this is one seed{victims}; --seeds N tells chance from design"]


def _sentence(clause: str) -> str:
    """A spec key or a setting keeps its case.

    >>> _sentence("star led"), _sentence("storage.hosts changed little")
    ('Star led.', 'storage.hosts changed little.')
    """
    return f"{clause[0].upper() if re.match(r'[a-z-]+[ ,]', clause) else clause[0]}{clause[1:]}."
