"""Selects the figures of the short table that the terminal and notebooks show.

Each figure has a priority, and the terminal keeps only the most important ones. A figure that decides the
answer gets priority 0, so the table always has the evidence for the sentence above it.

A contender is an architecture, a combination of swept settings, or both (see `answer.contenders`). Victims
are the machines that `--kill` crashes, and `k` is their number.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple

from topologies.figures import (
    COLUMNS,
    Age,
    Changes,
    Clients,
    Cost,
    Delivery,
    Figure,
    Flows,
    StorageCost,
    Viewers,
)
from topologies.metrics.summary import Summary
from topologies.metrics.verdict import STATES
from topologies.ranking import contenders as figures
from topologies.ranking.contenders import (
    Contender,
    Criterion,
    compared,
    departure,
    differing_kinds,
    late_runs_of,
    ranked,
)
from topologies.ranking.ties import tied
from topologies.reporting import flows
from topologies.reporting.answer.clients import only_clients
from topologies.reporting.answer.contest import DEADLINE_TIE
from topologies.reporting.answer.decision import decide, deciding_criteria
from topologies.reporting.answer.finishing import travelling_rates
from topologies.reporting.answer.programs import is_own, main_criteria, own_figures
from topologies.reporting.answer.viewers import FRESH, SOURCE_LOAD
from topologies.reporting.power import is_about_batteries, is_about_months, monthly_data_label
from topologies.reporting.rows import PARTIAL, estimate_range

KINDS_MAX = 4
APART_FACTOR = 2
"""Kinds whose median latencies differ by more than this factor get their own rows. A rule of thumb."""
_INFINITE = "∞"
"""A latency percentile that falls among the observations that did not arrive."""
_OF_GENERATED = Delivery.delivery_ratio.label
_FAMILIES = (
    (Viewers.viewer_fresh_ratio.label, Viewers.viewer_answered_ratio.label),
    ("on-time rate", _OF_GENERATED),
    (Delivery.latency_p50_s.label, Delivery.latency_p99_s.label),
    (Clients.client_success_ratio.label, Clients.client_availability.label),
)
"""Rows that measure nearly the same thing. Other rows are equal only by coincidence."""
_FATES = (Delivery.late, Delivery.under_way, Delivery.lost_on_the_way, Delivery.no_path, Delivery.never_made)
_INCIDENTS = (Delivery.dead_letters, Delivery.collisions, Delivery.queue_dropped)
_WITHOUT_INTERVAL = {"equal": "all equal", "one run": "one run", "exact": "all sets"}
"""By the basis of an estimate: why it has no confidence interval."""
_FLOW = (("goodput", flows.GOODPUT, 2), ("loss", flows.LOSS, 3), ("delay p50", flows.DELAY, 4))
_VIEWERS = (
    (Viewers.viewer_answered_ratio, 2),
    (Viewers.viewer_fresh_ratio, 0),
    (Viewers.viewer_wait_mean_s, 1),
    (Viewers.viewer_age_mean_s, 1),
    (Viewers.source_load_kbps, 1),
)
_STORE = (
    (Clients.client_success_ratio, 0),
    (Clients.client_shed, 2),
    (Clients.client_availability, 1),
    (Clients.client_throughput_per_s, 0),
    (Clients.client_read_p50_s, 2),
    (Clients.client_write_p50_s, 2),
    (Clients.client_slowest_s, 3),
    (Clients.stale_read_ratio, 2),
    (Clients.staleness_max_s, 4),
    (Clients.propagation_p50_s, 4),
    (Changes.throughput_before_per_s, 1),
    (Changes.throughput_after_per_s, 1),
    (Changes.moved_ratio, 4),
    (Changes.balance_s, 3),
    (Changes.change_slowest_s, 4),
    (StorageCost.tier_bytes_per_write, 5),
    (StorageCost.tier_host_data_max_bytes, 6),
    (StorageCost.tier_copies, 5),
    (StorageCost.tier_load_max_over_mean, 6),
    (StorageCost.tier_usd_per_gb, 6),
)
"""The figures of the store, each with its priority in runs without observations."""


class Entry(NamedTuple):
    """One figure of all contenders."""

    label: str
    cells: list[str]
    priority: int
    """If space is short, the entries with the highest numbers are dropped first. Those up to 0 stay."""
    best: frozenset[int] = frozenset()
    partial: bool = False
    """Whether a mean leaves out runs that lack the figure."""
    key: str = ""
    """The `Criterion.key` of the figure."""


def entries(
    contenders: Sequence[Contender], summaries: Sequence[Summary], chosen: Criterion | None = None
) -> list[Entry]:
    """Select the figures. Under `--kill`, all except on-time rates use only the runs with most victims.

    The `chosen` figure is dropped last. In a sweep with viewers, it defaults to the load on a source.
    """
    runs = [run for contender in contenders for run in contender.runs]
    most_victims = max(run.k for run in runs)
    hardest_hit = [contender.with_victims(most_victims) for contender in contenders]
    if only_clients(runs):
        hardest_hit = list(contenders)
        rows = [*_store(contenders, demotion=0), *_flows(contenders, summaries)]
    else:
        rows = [*_on_time_rates(contenders), *_network_and_storage(hardest_hit, summaries)]
    rows += _programs(hardest_hit)
    for criterion in deciding_criteria(decide(runs)):
        rows = _with_deciding(rows, hardest_hit, criterion)
    rows = list(_without_repeats(rows))
    if chosen is None and figures.swept_keys(runs) and ranked(contenders, FRESH):
        chosen = SOURCE_LOAD
    if chosen:
        key = figures.BYTES.key if chosen.key == Cost.air_bytes_per_delivered.name else chosen.key
        judged = not is_own(chosen, runs)
        rows = _with_deciding(rows, hardest_hit, chosen._replace(column=key), priority=-1, judged=judged)
        after = next((n for n, row in enumerate(rows, 1) if row.key == key), 0)
        if after and not figures.swept_keys(runs) and key != decide(runs).rate.key:  # the rate has its own
            rows[after:after] = _interval(hardest_hit, chosen, priority=0)
    return [*rows, *_verdicts(hardest_hit)]


def _programs(contenders: Sequence[Contender]) -> Iterator[Entry]:
    runs = figures.runs_of(contenders)
    for name in own_figures(runs):
        for priority, figure in enumerate(main_criteria(runs, name), start=1):
            yield from _entry(figure.noun, contenders, figure, priority, judged=False)


def _with_deciding(
    rows: Sequence[Entry],
    contenders: Sequence[Contender],
    figure: Criterion,
    priority: int = 0,
    *,
    judged: bool = True,
) -> list[Entry]:
    """Give the figure's row this priority, or add such a row."""
    if any(row.key == figure.key for row in rows):
        return [row._replace(priority=priority) if row.key == figure.key else row for row in rows]
    return [*rows, *_entry(figure.noun, contenders, figure, priority, judged=judged)]


def _without_repeats(rows: Sequence[Entry]) -> Iterator[Entry]:
    """Leave out the less important row of a family if both have the same cells."""
    repeats = []
    for family in _FAMILIES:
        members = sorted((row for row in rows if row.label in family), key=lambda row: row.priority)
        repeats += [row for row in members[1:] if row.cells == members[0].cells]
    return (row for row in rows if row not in repeats)


def _on_time_rates(contenders: Sequence[Contender]) -> Iterator[Entry]:
    delivery = figures.delivery_figure([run for contender in contenders for run in contender.runs])
    if delivery is figures.SURVIVORS:
        yield from _survivors(contenders)
    elif delivery is figures.SCHEDULED:
        yield from _with_interval("on-time rate", contenders, delivery, priority=0)
        yield from _kinds(contenders, delivery)
        yield from _entry(_OF_GENERATED, contenders, figures.MADE, priority=1)
    else:
        yield from _with_interval(_OF_GENERATED, contenders, delivery, priority=0)
        yield from _kinds(contenders, delivery)


def _survivors(contenders: Sequence[Contender]) -> Iterator[Entry]:
    """The on-time rate for each number of victims."""
    victim_counts = sorted({run.k for contender in contenders for run in contender.runs})
    for k in victim_counts:
        at_k = [contender.with_victims(k) for contender in contenders]
        priority = 0 if k == victim_counts[-1] else 2
        yield from _with_interval(f"survivors on time, {k} down", at_k, figures.SURVIVORS, priority)
        if k == victim_counts[-1]:
            yield from _kinds(at_k, figures.SURVIVORS)
        if k:
            yield from _entry("  still connected", at_k, figures.REACHABLE, priority + 1, judged=False)


def _network_and_storage(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> Iterator[Entry]:
    yield from _entry(
        Delivery.scheduled.label, contenders, compared(Delivery.scheduled), priority=5, judged=False
    )
    finished = compared(Delivery.finished_ratio)
    finishes = bool(_total(contenders, finished))
    if finishes:
        yield from _entry(Delivery.finished_ratio.label, contenders, finished, priority=1, judged=False)
    for rate in travelling_rates(contenders)[:KINDS_MAX]:
        kind = textwrap.shorten(rate.kind, 24, placeholder="…")
        yield from _entry(f"travelling {kind} on time", contenders, rate, priority=0)
    yield from _fates(contenders, priority=3 if kinds_apart(contenders) else 2)  # the kinds need a row more
    yield from _latency(Delivery.latency_p50_s, contenders, priority=0 if finishes else 2)
    yield from _latency(Delivery.latency_p99_s, contenders, priority=4)
    yield from _entry("mean age at the sink", contenders, compared(Age.age_mean_s), priority=7)
    yield from _entry("longest handover gap", contenders, figures.HANDOVER, priority=1)
    yield from _entry(
        Cost.air_bytes_per_delivered.label,
        contenders,
        figures.BYTES,
        priority=2,
        judged=figures.can_rank_traffic(contenders),
    )
    for column, priority in _VIEWERS:
        yield from _entry(column.label, contenders, compared(column), priority)
    yield from _batteries(contenders, summaries)
    if _total(contenders, figures.STORAGE_DOWN):
        yield from _entry("storage unavailable", contenders, figures.STORAGE_DOWN, priority=2)
    if _total(contenders, figures.STORAGE_LOST):
        yield from _entry(
            Delivery.lost_after_arrival.label, contenders, figures.STORAGE_LOST, priority=3, judged=False
        )
    yield from _flows(contenders, summaries)
    yield from _counts(contenders, [Delivery.wrong_readings, Delivery.missed_by_sleepers], priority=0)
    yield from _counts(contenders, _INCIDENTS, priority=3)
    yield from _counts(contenders, [Delivery.reordered], priority=6)
    yield from _store(contenders, demotion=3)


def kinds_apart(contenders: Sequence[Contender]) -> list[str]:
    """The kinds of data, the slowest first, if their median latencies differ much. Otherwise empty."""
    kinds = figures.kinds_of(contenders, figures.LATENCY)
    for contender in contenders:
        medians_s = [rank.mean for kind in kinds for rank in ranked([contender], kind)]
        negligible_s = DEADLINE_TIE * max(
            (run.row.get("deadline_s") or 0 for run in contender.runs), default=0
        )
        if medians_s and max(medians_s) > APART_FACTOR * min(medians_s) + negligible_s:
            return [kind.kind for kind in sorted(kinds, key=lambda kind: -_total(contenders, kind))][
                :KINDS_MAX
            ]
    return []


def _latency(column: Figure, contenders: Sequence[Contender], priority: int) -> Iterator[Entry]:
    """A row for each kind if they differ much, because the pooled latency is that of the most numerous."""
    kinds = kinds_apart(contenders)
    if not kinds:
        yield from _entry(column.label, contenders, compared(column), priority)
    for kind in kinds:
        figure = compared(COLUMNS[f"{column.name}_of_"], kind=kind)
        label = f"{column.label}, {textwrap.shorten(kind, 24, placeholder='…')}"
        is_extreme = kind in (kinds[0], kinds[-1])
        yield from _entry(label, contenders, figure, priority if is_extreme else priority + 1)


def _fates(contenders: Sequence[Contender], priority: int) -> Iterator[Entry]:
    """What became of the observations that were not on time, the most common fate first."""
    most_common, *others = sorted(_FATES, key=lambda fate: -_total(contenders, compared(fate)))
    yield from _counts(contenders, [most_common], priority)
    yield from _counts(contenders, others, priority=3)


def _total(contenders: Sequence[Contender], figure: Criterion) -> float:
    return sum(rank.mean for rank in ranked(contenders, figure))


def _batteries(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> Iterator[Entry]:
    power_is_stated = any(run.facts.power_is_stated for contender in contenders for run in contender.runs)
    if is_about_batteries(summaries, power_is_stated=power_is_stated):
        yield from _entry("shortest battery life", contenders, compared(Cost.lifetime_s), priority=1)
    if label := monthly_data_label(summaries):
        yield from _entry(label, contenders, compared(Cost.mb_per_month), priority=2)
    if power_is_stated and not is_about_months(summaries):
        yield from _entry(Cost.battery_energy_mean_j.label, contenders, figures.ENERGY, priority=6)


def _flows(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> Iterator[Entry]:
    """The rows of each flow, or the totals of many. `summaries` must have the contenders' names."""
    by_flow = flows.by_flow(summaries)
    if len(by_flow) > flows.SHOWN_MAX:
        yield from _entry(
            f"goodput of {len(by_flow)} flows", contenders, compared(Flows.flow_goodput_kbps), priority=2
        )
        yield from _entry(
            "highest loss of a flow", contenders, compared(Flows.flow_loss_ratio_max), priority=3
        )
        return
    for results in by_flow.values():
        first_results, *_ = results.values()
        table = first_results[0].table  # which [[traffic]] table of the spec defines the flow
        for label, figure, priority in _FLOW:
            means = [flows.mean(figure, results.get(contender.name, ())) for contender in contenders]
            if any(mean is not None for mean in means):
                cells = ["–" if mean is None else figure.unit.format(mean) for mean in means]
                yield Entry(f"traffic[{table}] {label}", cells, priority)


def headings(contenders: Sequence[Contender]) -> list[str]:
    """The column headings. Clients use no dissemination, so their only column is named after the store."""
    runs = contenders[0].runs
    if len(contenders) == 1 and only_clients(runs):
        contenders = [Contender(runs[0].row["tier_kind"], runs)]
    return [heading(contender) for contender in contenders]


def heading(contender: Contender) -> str:
    """The contender's column heading, with an asterisk if it has an INVALID or late run."""
    is_marked = any(run.row.get("validity") == "invalid" for run in contender.runs)
    return f"{contender.name} *" if is_marked else contender.name


def footnotes(rows: Sequence[Entry]) -> list[str]:
    """Explain the symbols that appear in these rows."""
    notes = []
    if any(row.partial for row in rows):
        notes.append(f"{PARTIAL} Mean of the runs that have this figure.")
    infinite = [row.key for row in rows if any(_INFINITE in cell for cell in row.cells)]
    if figures.STORAGE_LATENCY.key in infinite:
        notes.append(f"{_INFINITE} Observations that were not stored count as infinitely late.")
    elif infinite:
        notes.append(f"{_INFINITE} Observations that did not arrive count as infinitely late.")
    return notes


def _counted(contender: Contender) -> Contender:
    """Remove the contender's INVALID runs, unless it has no others."""
    valid = contender.without_invalid()
    return valid if valid.runs else contender


def _entry(
    label: str, contenders: Sequence[Contender], figure: Criterion, priority: int, *, judged: bool = True
) -> list[Entry]:
    """One row, or none if no contender has the figure. `judged` marks the best cells."""
    counted = [_counted(contender) for contender in contenders]
    if not ranked(counted, figure):
        return []
    cells = [_cell(contender, figure) for contender in counted]
    best = _best_positions(counted, figure) if judged else []
    partial = any(0 < len(contender.having(figure)) < len(contender.runs) for contender in counted)
    return [Entry(label, cells, priority, best=frozenset(best), partial=partial, key=figure.key)]


def _best_positions(contenders: Sequence[Contender], figure: Criterion) -> list[int]:
    """The positions of the best valid contenders. Empty if all are tied.

    A late run is exact enough only for a share.
    """
    if not figure.share and late_runs_of(contenders):
        return []
    valid = [contender for contender in contenders if not any(run.invalid for run in contender.runs)]
    ranks = ranked(valid, figure)
    leaders = [rank.name for rank in tied(ranks, figure)]
    if len(leaders) == len(ranks):
        return []
    return [position for position, contender in enumerate(contenders) if contender.name in leaders]


def _cell(contender: Contender, figure: Criterion) -> str:
    mean = contender.mean(figure)
    if mean is None:
        return "–"
    values = [value for _, value in contender.having(figure)]
    if min(values) == inf:
        return _INFINITE
    if mean == inf:
        return f"{figure.format(min(values))} to {_INFINITE}"
    if len(values) < len(contender.runs):
        return figure.format(mean) + PARTIAL
    return figure.format(mean)


def _with_interval(
    label: str, contenders: Sequence[Contender], figure: Criterion, priority: int
) -> Iterator[Entry]:
    yield from _entry(label, contenders, figure, priority)
    yield from _interval(contenders, figure, priority + 1)


def _interval(contenders: Sequence[Contender], figure: Criterion, priority: int) -> Iterator[Entry]:
    estimates = [_counted(contender).estimate(figure) for contender in contenders]
    if not any(estimate and estimate.basis in ("sample", "exact") for estimate in estimates):
        return
    cells = []
    for estimate in estimates:
        if estimate is None:
            cells.append("–")
        else:
            cells.append(_WITHOUT_INTERVAL.get(estimate.basis) or estimate_range(estimate, figure.format))
    yield Entry("  95 % CI", cells, priority)


def _kinds(contenders: Sequence[Contender], delivery: Criterion) -> Iterator[Entry]:
    """The on-time rate of each kind of data. The kind that fared worst matters most."""
    kinds = list(differing_kinds(contenders, delivery).values())[:KINDS_MAX]
    worst = min(kinds, key=lambda figure: _total(contenders, figure), default=None)
    for figure in kinds:
        label = textwrap.shorten(figure.kind, 24, placeholder="…")
        is_weak_spot = figure is worst and departure(contenders, figure, delivery) > figures.SHARE_TIE
        priority = 1 if is_weak_spot else 5
        yield from _entry(f"  {label}", contenders, figure, priority)


def _counts(contenders: Sequence[Contender], columns: Iterable[Figure], priority: int) -> Iterator[Entry]:
    """The counts that are not zero everywhere."""
    for column in columns:
        figure = compared(column)
        if _total(contenders, figure):
            yield from _entry(column.label, contenders, figure, priority, judged=False)


def _store(contenders: Sequence[Contender], demotion: int) -> Iterator[Entry]:
    """The store's rows. A `demotion` is added to their priority numbers, and hides costs that are equal."""
    for column, priority in _STORE:
        figure = compared(column)
        means = [rank.mean for rank in ranked(contenders, figure)]
        is_equal_cost = column in StorageCost.figures and not figure.differs(means)
        if demotion and is_equal_cost:
            continue
        if column.rare and not any(means):
            continue
        yield from _entry(column.label, contenders, figure, priority + demotion, judged=bool(column.better))


def _verdicts(contenders: Sequence[Contender]) -> list[Entry]:
    states = [[run.row.get("verdict") for run in contender.runs] for contender in contenders]
    # One row suffices if each contender's runs agree. Otherwise each verdict gets a row of counts.
    if all(len(set(run_states)) <= 1 for run_states in states):
        cells = [str(run_states[0]) if run_states else "–" for run_states in states]
        return [Entry("verdict", cells, priority=0)]
    rows: list[Entry] = []
    for state in STATES:
        counts = [run_states.count(state) for run_states in states]
        if any(counts):
            priority = 0 if state == "broken" else 1
            rows.append(Entry(f"runs {state}", [str(count) for count in counts], priority))
    return rows
