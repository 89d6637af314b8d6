"""Chooses the few rows of the table "Key figures" from the report's full table of metrics."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from topologies.figures import Cost, Delivery, Figure, Roaming, Storage
from topologies.metrics.failures.outage_names import describe_outage
from topologies.metrics.failures.outages import Outage, overlapping
from topologies.metrics.summary import Summary
from topologies.ranking.contenders import SCHEDULED, RunRow, contenders_of, worst_kind
from topologies.reporting.answer.decision import Harm, decide
from topologies.reporting.grouping import (
    architectures,
    effect_of,
    shared_outages,
    shared_storage_outages,
    span,
    tier_kinds,
)
from topologies.reporting.key_figures import kinds_apart
from topologies.reporting.power import is_about_batteries, monthly_data_label
from topologies.reporting.rows import Line, Spread


class KeyTable(NamedTuple):
    headline: Line | None
    """The most important row, which is shown in large type."""
    groups: dict[str, list[Line]]
    """The other rows, by their headings. The first heading may be empty."""

    @property
    def has_monthly_data(self) -> bool:
        return any(row.key == Cost.mb_per_month.name for rows in self.groups.values() for row in rows)


def key_table(
    rows: Sequence[Line], summaries: Sequence[Summary], k: int, *, power_is_stated: bool
) -> KeyTable:
    """Choose from `rows`, which are about `summaries`. `k` is the most machines that `--kill` crashed."""
    headline = _delivery_headline(rows, k)
    general = _general_rows(rows, summaries, power_is_stated=power_is_stated)
    general_title = f"With {summaries[0].survivors.k} failed" if k else ""
    groups = {general_title: general}

    storage_failed = _storage_failed(summaries)
    outage = most_decisive_outage(summaries)
    if storage_failed or is_about_storage(summaries):
        was_unavailable = any(run.tier.unavailable_s for run in summaries)
        storage = _pick(rows, Storage.tier_latency_p50_s, Storage.tier_latency_p99_s)
        storage += _pick(rows, Storage.lost_in_storage, Storage.tier_unavailable_s)
        if storage_failed and was_unavailable:
            storage.append(_availability(summaries))
        prefers_storage = storage_failed or k == 0
        if storage and prefers_storage:
            # Delivery says little about storage, so availability or write latency becomes the headline.
            if headline:
                general.insert(0, headline)
            # The median latency is the first row, and the downtime or availability the last.
            headline = storage.pop() if was_unavailable else storage.pop(0)
            headline = headline._replace(label=f"storage: {headline.label}")
        groups[Storage.title] = storage
    elif outage is not None:
        groups[_outage_title(outage, summaries)] = [row for row in rows if row.case == outage]
    else:
        groups["Handovers"] = _pick(rows, Roaming.link_silence_max_s, Roaming.application_pause_max_s)
    return KeyTable(headline, {title: group for title, group in groups.items() if group})


def _pick(rows: Sequence[Line], *figures: Figure) -> list[Line]:
    """The rows of those `figures` that the runs have."""
    by_key = {row.key: row for row in rows}
    return [by_key[figure.name] for figure in figures if figure.name in by_key]


def _delivery_headline(rows: Sequence[Line], k: int) -> Line | None:
    for row in rows:
        if row.case == k:
            return row._replace(label=f"survivors on time, {k} down")
    rates = _pick(rows, Delivery.scheduled_ratio, Delivery.delivery_ratio)
    return rates[0] if rates else None


def _general_rows(rows: Sequence[Line], summaries: Sequence[Summary], *, power_is_stated: bool) -> list[Line]:
    general = _pick(rows, Delivery.latency_p50_s, Cost.air_bytes_per_delivered)
    contenders = contenders_of(_run_rows(summaries))
    kinds = kinds_apart(contenders)
    if kinds:
        worst = worst_kind(contenders, SCHEDULED)
        keys = {Delivery.latency_p50_s_of_.name + kind for kind in kinds}
        keys |= {contender.worst_of(worst).column for contender in contenders if worst.kinds}
        general = [row for row in rows if row.key in keys] + _pick(rows, Cost.air_bytes_per_delivered)
    if not general:  # nothing was observed
        general = _pick(rows, Cost.load_max_over_mean, Cost.energy_mean_j)
    if any(summary.finished for summary in summaries):
        general += _pick(rows, Delivery.finished_ratio)
    if any(summary.wrong_readings for summary in summaries):
        general += _pick(rows, Delivery.wrong_readings)
    if is_about_batteries(summaries, power_is_stated=power_is_stated):
        general += _pick(rows, Cost.lifetime_s)
    if label := monthly_data_label(summaries):
        general += [row._replace(label=label) for row in _pick(rows, Cost.mb_per_month)]
    return general


def _outage_title(outage: Outage, summaries: Sequence[Summary]) -> str:
    title = f"While {describe_outage(outage)}, {span(outage)}"
    others = len(overlapping(outage, shared_outages(summaries)))
    if others == 1:
        title += ", overlapping another failure"
    elif others > 1:
        title += f", overlapping {others} other failures"
    return title


def _availability(summaries: Sequence[Summary]) -> Line:
    """Build the row of storage availability. The full table lacks it if the sink itself is the storage."""
    figure = Storage.storage_availability
    spreads = {name: Spread.of(map(figure.of, runs)) for name, runs in architectures(summaries).items()}
    return Line(figure.label, better=None, format=figure.unit.format, spreads=spreads, part=Storage.title)


def _run_rows(summaries: Sequence[Summary]) -> list[RunRow]:
    return [
        RunRow(summary.run.architecture, settings={}, seed=summary.run.seed, weight=1.0, row=summary.row)
        for summary in summaries
    ]


def _storage_failed(summaries: Sequence[Summary]) -> bool:
    """Whether the on-time rate at the sink would hide that storage did worse."""
    rows = _run_rows(summaries)
    return any(
        harm in (Harm.NOTHING_STORED, Harm.UNAVAILABLE, Harm.STORED_LATE) for harm in decide(rows).harmed
    )


def is_about_storage(summaries: Sequence[Summary]) -> bool:
    """Whether the runs differ in their storage tiers, or only storage failed."""
    if len(tier_kinds(summaries)) > 1:
        return True
    network_failed = any(summary.effects for summary in summaries)
    return bool(shared_storage_outages(summaries)) and not network_failed


def most_decisive_outage(summaries: Sequence[Summary]) -> Outage | None:
    """Select the shared outage with the widest delivery gap between architectures, then the most harmful."""
    outages = shared_outages(summaries)

    def missed(outage: Outage) -> int:
        windows = [effect_of(run, outage).during for run in summaries]
        return sum(window.expected - window.on_time for window in windows)

    return max(outages, key=lambda outage: (_gap(summaries, outage), missed(outage)), default=None)


def _gap(summaries: Sequence[Summary], outage: Outage) -> float:
    ratios: list[float] = []
    for runs in architectures(summaries).values():
        spread = Spread.of(effect_of(run, outage).during.ratio for run in runs)
        if spread is not None:
            ratios.append(spread.mean)
    return max(ratios) - min(ratios) if ratios else 0.0
