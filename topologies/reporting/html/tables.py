"""Prepares the report's tables of failures, kinds of observation, airtime and caches.

A table's row maps the heading of each column to its cell, so a column is added here and nowhere else.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

from topologies.formats import age, percent, seconds
from topologies.metrics.failures.outage_names import describe_outage
from topologies.metrics.failures.outages import Outage, overlapping
from topologies.metrics.impact.effects import OutageEffect
from topologies.metrics.network.caching import OUTCOMES
from topologies.metrics.records.access import DeviceAccess
from topologies.metrics.summary import Summary
from topologies.reporting.grouping import (
    architectures,
    effect_of,
    least_recovery_s,
    or_infinity,
    recovered_after,
    shared_outages,
    span,
)
from topologies.reporting.rows import Format, Line, Spread
from underlay.wording import abridged_list

ACCESS_ROWS_MAX = 50

Cells = dict[str, str]
"""The cells of a row, by the headings of their columns."""
CellGroups = dict[str, Cells]
"""The same under a second line of headings, each of which spans some columns."""


def failures(summaries: Sequence[Summary]) -> list[tuple[str, str, dict[str, CellGroups]]]:
    """Return the title, the note and each architecture's row, for each shared outage."""
    tables = []
    shared = shared_outages(summaries)
    in_force: list[Outage] = []
    for index, outage in enumerate(shared):
        # The outages are in order of time, so only those in force at its start or begun during it overlap it.
        in_force = [other for other in in_force if other.until(inf) > outage.start_s] + [outage]
        begun = bisect_left(shared, outage.until(inf), key=lambda other: other.start_s)
        nearby = [*in_force, *shared[index + 1 : begun]]
        notes: list[str] = []
        if outage.subject not in describe_outage(outage):
            notes.append(f"Groups: {outage.subject}.")
        others = [f"{describe_outage(other)} ({span(other)})" for other in overlapping(outage, nearby)]
        if others:
            notes.append(f"These figures include other failures: {abridged_list(others, 3)}.")
        rows = {
            name: _failure_row([effect_of(run, outage) for run in group])
            for name, group in architectures(summaries).items()
        }
        tables.append((f"{describe_outage(outage)}, {span(outage)}", " ".join(notes), rows))
    return tables


def _failure_row(effects: Sequence[OutageEffect]) -> CellGroups:
    rates: Cells = {}
    ages: Cells = {}
    for when in ("before", "during", "after"):
        windows = [getattr(effect, when) for effect in effects]
        rates[when] = cell((window.ratio for window in windows), percent)
        ages[when] = cell((window.age_mean_s for window in windows if window.end_s > window.start_s), age)
    return {
        "on-time rate of generated data": rates,
        "mean age at the sink": ages,
        "generated during it, and arrived": {
            "generated": total(effect.during.expected for effect in effects),
            "during": total(effect.through for effect in effects),
            "after": total(effect.recovered for effect in effects),
            "after, late": total(effect.recovered_late for effect in effects),
        },
        "did not arrive": {
            "in flight": total(effect.under_way for effect in effects),
            "lost": total(effect.lost for effect in effects),
            "not generated": total(effect.never_made for effect in effects),
        },
        "late or lost data": {"span": _span(effects)},
    }


def _span(effects: Sequence[OutageEffect]) -> str:
    spreads = {"": Spread.of(map(recovered_after, effects))}
    at_least = {"": least_recovery_s([effect] for effect in effects)}
    return Line(label="", better=None, format=seconds, spreads=spreads, part="", at_least=at_least).text("")


def total(values: Iterable[float]) -> str:
    """The sum, with narrow spaces between the thousands."""
    return f"{sum(values):,.0f}".replace(",", "\u202f")


def cell(values: Iterable[float | None], write: Format) -> str:
    """The mean of one value for each run, as in the table of metrics."""
    return Line(label="", better=None, format=write, spreads={"": Spread.of(values)}, part="").text("")


def kinds(groups: Mapping[str, Sequence[Summary]], deadline: str) -> dict[str, dict[str, Cells]]:
    """The rows by kind of observation and architecture."""
    rows: defaultdict[str, dict[str, Cells]] = defaultdict(dict)
    for name, runs in groups.items():
        for kind in dict.fromkeys(kind for run in runs for kind in run.by_kind):
            deliveries = [run.by_kind[kind] for run in runs if kind in run.by_kind]
            rows[kind][name] = {
                "generated": total(delivery.observations for delivery in deliveries),
                f"within {deadline}": cell((delivery.ratio for delivery in deliveries), percent),
                "p50": cell((or_infinity(delivery.p50_s) for delivery in deliveries), seconds),
                "p99": cell((or_infinity(delivery.p99_s) for delivery in deliveries), seconds),
            }
    return dict(sorted(rows.items()))


class AccessTable(NamedTuple):
    """One channel under one architecture, summed over the seeds."""

    architecture: str
    channel: str
    rows: list[tuple[str, Cells]]
    """The whole channel, then the devices with the most collisions."""
    more: int
    """The number of devices left out."""


def access_tables(groups: Mapping[str, Sequence[Summary]]) -> Iterator[AccessTable]:
    for architecture, runs in groups.items():
        duration_s = sum(run.run.duration_s for run in runs)
        channels: defaultdict[str, dict[str, list[DeviceAccess]]] = defaultdict(dict)
        for run in runs:
            for access in run.access:
                channels[access.channel].setdefault(access.device, []).append(access)
        for channel, devices in sorted(channels.items()):
            rows = _channel_rows(devices, duration_s)
            yield AccessTable(architecture, channel, rows, more=max(0, len(devices) - ACCESS_ROWS_MAX))


def _channel_rows(
    by_device: Mapping[str, Sequence[DeviceAccess]], duration_s: float
) -> list[tuple[str, Cells]]:
    def collisions(device: str) -> int:
        return sum(access.collisions for access in by_device[device])

    worst_first = sorted(by_device, key=collisions, reverse=True)
    whole_channel = [access for device in worst_first for access in by_device[device]]
    rows = [("all devices", _access_row(whole_channel, duration_s))]
    rows += [(device, _access_row(by_device[device], duration_s)) for device in worst_first[:ACCESS_ROWS_MAX]]
    return rows


def _access_row(parts: Sequence[DeviceAccess], duration_s: float) -> Cells:
    sent = sum(part.transmissions for part in parts)
    collisions = sum(part.collisions for part in parts)
    airtime_s = sum(part.airtime_s for part in parts)
    return {
        "frames": f"{sent:,}",
        "collided": f"{collisions:,}",
        "share": percent(collisions / max(1, sent)),
        "retries": f"{sum(part.retries for part in parts):,}",
        "abandoned": f"{sum(part.abandoned for part in parts):,}",
        "airtime": seconds(airtime_s),
        "of the time": f"{100 * airtime_s / duration_s:.2f} %",
    }


class CacheRow(NamedTuple):
    """Cache metrics of one architecture over all seeds."""

    architecture: str
    requests: str
    outcomes: list[tuple[str, float, str]]
    """(outcome, share, formatted share)."""
    hit_ratio: str
    saved: str
    age_mean: str
    age_p99: str
    violations: int
    stale: int
    overdue: str


def caches(groups: dict[str, list[Summary]]) -> list[CacheRow]:
    rows = []
    for name, group in groups.items():
        uses = [run.cache for run in group if run.cache is not None]
        if not uses:
            continue
        outcomes: Counter[str] = Counter()
        for use in uses:
            outcomes += Counter(use.outcomes)
        del outcomes["error"]  # These are not among the answered requests.
        requests = sum(outcomes.values())
        known = [*OUTCOMES, *sorted(set(outcomes) - set(OUTCOMES))]
        shares = {outcome: outcomes[outcome] / requests for outcome in known if outcomes[outcome]}
        row = CacheRow(
            architecture=name,
            requests=total([requests]),
            outcomes=[(outcome, share, percent(share)) for outcome, share in shares.items()],
            hit_ratio=cell((use.hit_ratio for use in uses), percent),
            saved=cell((use.origin_load_reduction for use in uses), percent),
            age_mean=cell((use.age_mean_s for use in uses), age),
            age_p99=cell((use.age_p99_s for use in uses), age),
            violations=sum(use.violations for use in uses),
            stale=outcomes["stale"],
            overdue=age(max(use.stale_overdue_max_s or 0.0 for use in uses)),
        )
        rows.append(row)
    return rows
