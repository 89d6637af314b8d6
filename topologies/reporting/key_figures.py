"""Selects the figures of the short table that the terminal and notebooks show."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple

from topologies.figures import Age, Changes, Clients, Cost, Delivery, Figure, Flows, StorageCost
from topologies.metrics.summary import Summary
from topologies.metrics.verdict import STATES
from topologies.reporting import flows
from topologies.reporting.answer import contenders as figures
from topologies.reporting.answer.clients import only_clients
from topologies.reporting.answer.contenders import (
    Contender,
    Criterion,
    compared,
    differing_kinds,
    ranked,
    tied,
)
from topologies.reporting.power import is_about_batteries
from topologies.reporting.rows import PARTIAL, estimate_range

KINDS_MAX = 4
_NEVER = "never"
"""A latency percentile that falls among the observations that did not arrive."""
_OF_GENERATED = "on-time rate, of generated"
_FAMILIES = (
    ("on-time rate", _OF_GENERATED),
    (Delivery.latency_p50_s.label, Delivery.latency_p99_s.label),
    (Clients.client_success_ratio.label, Clients.client_availability.label),
)
"""Rows that measure nearly the same thing. Other rows are equal only by coincidence."""
_FATES = (Delivery.late, Delivery.under_way, Delivery.lost_on_the_way, Delivery.no_path, Delivery.never_made)
_INCIDENTS = (Delivery.dead_letters, Delivery.collisions, Delivery.queue_dropped, Delivery.reordered)
_FLOW = (("goodput", flows.GOODPUT, 2), ("loss", flows.LOSS, 3), ("delay p50", flows.DELAY, 4))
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
    (Changes.throughput_before_per_s, 2),
    (Changes.throughput_after_per_s, 2),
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
    """If space is short, the entries with the highest numbers go first. Those with 0 stay."""
    best: frozenset[int] = frozenset()
    partial: bool = False
    """Whether a mean leaves out runs that lack the figure."""


def entries(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> list[Entry]:
    """The figures worth showing. A row is left out if it repeats an earlier row of its family."""
    found: dict[object, Entry] = {}
    for n, entry in enumerate(_candidates(contenders, summaries)):
        family = next((each for each in _FAMILIES if entry.label in each), n)
        found.setdefault((family, *entry.cells), entry)
    return list(found.values())


def _candidates(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> list[Entry]:
    """Under `--kill`, all but the first are about the runs with most victims."""
    runs = [run for each in contenders for run in each.runs]
    if only_clients(runs):
        return [*_store(contenders, 0), *_flows(contenders, summaries), *_verdicts(contenders)]
    numbers = sorted({run.k for run in runs})
    delivery = figures.delivery_figure(runs)
    found: list[Entry] = []
    if delivery is figures.SURVIVORS:
        for k in numbers:
            at_k = [each.with_victims(k) for each in contenders]
            priority = 0 if k == numbers[-1] else 3
            found += _with_interval(f"survivors on time, {k} down", at_k, delivery, priority)
            found += _kinds(at_k, delivery) if k == numbers[-1] else ()
            if k:
                found += _entry("  still connected", at_k, figures.REACHABLE, priority + 2, judged=False)
        contenders = [each.with_victims(numbers[-1]) for each in contenders]
    else:
        scheduled = delivery is figures.SCHEDULED
        found += _with_interval("on-time rate" if scheduled else _OF_GENERATED, contenders, delivery, 0)
        found += _kinds(contenders, delivery)
        if scheduled:
            found += _entry(_OF_GENERATED, contenders, figures.MADE, 1)
    found += _entry("scheduled", contenders, compared(Delivery.scheduled), 4, judged=False)
    found += _counts(contenders, _FATES, 2)
    found += _entry(Delivery.latency_p50_s.label, contenders, figures.LATENCY, 2)
    found += _entry(Delivery.latency_p99_s.label, contenders, figures.TAIL_LATENCY, 5)
    found += _entry("mean age at the sink", contenders, compared(Age.age_mean_s), 7)
    found += _entry("longest handover gap", contenders, figures.HANDOVER, 1)
    found += _entry(Cost.air_bytes_per_delivered.label, contenders, figures.BYTES, 2)
    found += _batteries(contenders, summaries)
    if any(each.mean(figures.STORAGE_DOWN) for each in contenders):
        found += _entry("storage unavailable", contenders, figures.STORAGE_DOWN, 2)
    if any(each.mean(figures.STORAGE_LOST) for each in contenders):
        label = Delivery.lost_after_arrival.label
        found += _entry(label, contenders, figures.STORAGE_LOST, 3, judged=False)
    found += _flows(contenders, summaries)
    return [*found, *_counts(contenders, _INCIDENTS, 3), *_store(contenders, 3), *_verdicts(contenders)]


def _batteries(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> Iterator[Entry]:
    if is_about_batteries(summaries):
        yield from _entry("shortest battery life", contenders, compared(Cost.lifetime_s), 1)
        yield from _entry(Cost.mb_per_month.label, contenders, compared(Cost.mb_per_month), 2)
    else:
        yield from _entry(Cost.battery_energy_mean_j.label, contenders, figures.ENERGY, 6)


def _flows(contenders: Sequence[Contender], summaries: Sequence[Summary]) -> Iterator[Entry]:
    """The rows of each flow, or the totals of many. `summaries` must have the contenders' names."""
    by_flow = flows.by_flow(summaries)
    if len(by_flow) > flows.SHOWN_MAX:
        yield from _entry(
            f"goodput of {len(by_flow)} flows", contenders, compared(Flows.flow_goodput_kbps), 2
        )
        yield from _entry("highest loss of a flow", contenders, compared(Flows.flow_loss_ratio_max), 3)
        return
    for results in by_flow.values():
        table = next(iter(results.values()))[0].table
        for label, figure, priority in _FLOW:
            means = [flows.mean(figure, results.get(each.name, ())) for each in contenders]
            if any(each is not None for each in means):
                cells = ["–" if each is None else figure.unit.format(each) for each in means]
                yield Entry(f"traffic[{table}] {label}", cells, priority)


def heading(contender: Contender) -> str:
    """An asterisk marks a contender that has an INVALID run."""
    return f"{contender.name} *" if any(run.invalid for run in contender.runs) else contender.name


def footnotes(found: Sequence[Entry]) -> list[str]:
    return [f"{PARTIAL} Mean of the runs that have this figure."] if any(e.partial for e in found) else []


def _counted(contender: Contender) -> Contender:
    """INVALID runs count only if the contender has no others."""
    valid = contender.without_invalid()
    return valid if valid.runs else contender


def _entry(
    label: str, contenders: Sequence[Contender], figure: Criterion, priority: int, *, judged: bool = True
) -> list[Entry]:
    counted = [_counted(each) for each in contenders]
    if not ranked(counted, figure):
        return []
    ranks = ranked((each for each in counted if not any(run.invalid for run in each.runs)), figure)
    leaders = [rank.name for rank in tied(ranks, figure)] if judged else []
    best = [n for n, each in enumerate(counted) if each.name in leaders and len(leaders) < len(ranks)]
    partial = any(0 < len(each.having(figure)) < len(each.runs) for each in counted)
    return [Entry(label, [_cell(each, figure) for each in counted], priority, frozenset(best), partial)]


def _cell(contender: Contender, figure: Criterion) -> str:
    values = [value for _, value in contender.having(figure)]
    if (mean := contender.mean(figure)) is None:
        return "–"
    if mean == inf:
        return _NEVER if min(values) == inf else f"{figure.format(min(values))} to {_NEVER}"
    return figure.format(mean) + (PARTIAL if len(values) < len(contender.runs) else "")


def _with_interval(
    label: str, contenders: Sequence[Contender], figure: Criterion, priority: int
) -> list[Entry]:
    found = _entry(label, contenders, figure, priority)
    estimates = [_counted(each).estimate(figure) for each in contenders]
    if any(each is not None and each.basis in ("sample", "exact") for each in estimates):
        words = {"equal": "no spread", "one run": "one run", "exact": "all sets"}
        cells = [
            "–" if e is None else words.get(e.basis) or estimate_range(e, figure.format) for e in estimates
        ]
        found.append(Entry("  95 % CI", cells, priority + 1))
    return found


def _kinds(contenders: Sequence[Contender], delivery: Criterion) -> Iterator[Entry]:
    for kind, figure in list(differing_kinds(contenders, delivery).items())[:KINDS_MAX]:
        yield from _entry(f"  {textwrap.shorten(kind, 24, placeholder='…')}", contenders, figure, 2)


def _counts(contenders: Sequence[Contender], columns: Iterable[Figure], priority: int) -> Iterator[Entry]:
    """The counts that are not zero everywhere."""
    for column in columns:
        figure = compared(column)
        if any(each.mean(figure) for each in contenders):
            yield from _entry(column.label, contenders, figure, priority, judged=False)


def _store(contenders: Sequence[Contender], below: int) -> Iterator[Entry]:
    """Beside observations, a cost is shown only if it differs."""
    for column, priority in _STORE:
        figure = compared(column)
        means = [rank.mean for rank in ranked(contenders, figure)]
        same_cost = below and column in StorageCost.figures and not figure.differs(means)
        if not same_cost and (any(means) or not column.rare):
            yield from _entry(column.label, contenders, figure, priority + below, judged=bool(column.better))


def _verdicts(contenders: Sequence[Contender]) -> list[Entry]:
    states = [[run.row.get("verdict") for run in each.runs] for each in contenders]
    if all(len(set(each)) <= 1 for each in states):
        return [Entry("verdict", [str(each[0]) if each else "–" for each in states], 0)]
    return [
        Entry(f"runs {state}", [str(each.count(state)) for each in states], 0 if state == "broken" else 1)
        for state in STATES
        if any(state in each for each in states)
    ]
