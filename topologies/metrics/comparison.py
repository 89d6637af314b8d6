"""Selects the rows that compare architectures, for both the terminal table and the report."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from math import inf, isinf
from statistics import fmean
from typing import Any, Literal, NamedTuple

from topologies.metrics.failed_machines import abridged_list
from topologies.metrics.outages import Outage, OutageEffect
from topologies.metrics.summary import Summary
from topologies.metrics.survivability import SurvivalCurve, survivability
from topologies.metrics.tier import TierEffect

GROUPS_LETTERS_MAX = 32
_RECOVERY = "delivery normal again after"
_NEVER_FELL = "never fell"


class Spread(NamedTuple):
    """One metric over the runs of one architecture. `inf` is the time of an event that never happened."""

    values: tuple[float, ...]
    weights: tuple[float, ...] = ()
    """Sampling weights. Empty if all runs count alike."""

    @property
    def mean(self) -> float:
        return fmean(self.values, self.weights) if self.weights else sum(self.values) / len(self.values)

    @property
    def low(self) -> float:
        return min(self.values)

    @property
    def high(self) -> float:
        return max(self.values)


Format = Callable[[float], str]


class Line(NamedTuple):
    """One row of the comparison."""

    label: str
    better: Literal["more", "less"] | None
    format: Format
    spreads: dict[str, Spread | None]
    """By architecture. None if the metric does not apply."""
    part: str
    """The section heading."""

    def best(self) -> set[str]:
        """Return the architectures with the best formatted mean. Empty if all are tied."""
        means = {name: spread.mean for name, spread in self.spreads.items() if spread is not None}
        if self.better is None or len(means) < 2:
            return set()
        target = (max if self.better == "more" else min)(means.values())
        best = {name for name, mean in means.items() if self.format(mean) == self.format(target)}
        return best if len(best) < len(means) else set()

    def text(self, architecture: str) -> str:
        """Format a cell: `mean`, `mean (low–high)` if the seeds differ, or `–` if it does not apply."""
        spread = self.spreads[architecture]
        if spread is None:
            return "–"
        mean, low, high = (self.format(value) for value in (spread.mean, spread.low, spread.high))
        return mean if low == high else f"{mean} ({_range(low, high)})"


def architectures(summaries: Iterable[Summary]) -> dict[str, list[Summary]]:
    """Group runs by architecture, in order of first appearance."""
    grouped: dict[str, list[Summary]] = {}
    for summary in summaries:
        grouped.setdefault(summary.run.architecture, []).append(summary)
    return grouped


def shared_outages(summaries: Sequence[Summary]) -> list[Outage]:
    """Return the edge network's outages that occur in every run, with the times of the first run."""
    return _shared([[effect.outage for effect in summary.effects] for summary in summaries])


def shared_storage_outages(summaries: Sequence[Summary]) -> list[Outage]:
    """Return the storage tier's outages that occur in every run."""
    return _shared([[effect.outage for effect in summary.tier.effects] for summary in summaries])


def effect_of(summary: Summary, outage: Outage) -> OutageEffect:
    """Look up the effect of a shared outage in one run."""
    return next(effect for effect in summary.effects if _identity(effect.outage) == _identity(outage))


def tier_effect_of(summary: Summary, outage: Outage) -> TierEffect:
    """Look up the effect of a shared storage outage in one run."""
    return next(effect for effect in summary.tier.effects if _identity(effect.outage) == _identity(outage))


def tier_kinds(summaries: Iterable[Summary]) -> list[str]:
    """Return the distinct kinds of storage, in order of first appearance."""
    return list(dict.fromkeys(summary.tier.kind for summary in summaries))


def describe_outage(outage: Outage) -> str:
    """Describe an outage as a clause.

    >>> describe_outage(Outage("crash", "hub", 40.0, 65.0))
    'the hub was down'
    """
    subject = outage.subject
    match outage.kind:
        case "crash" if outage.detail:
            return f"the battery of {with_article(subject)} was empty"
        case "crash":
            return f"{with_article(subject)} was down"
        case "pause":
            return f"{with_article(subject)} was paused"
        case "link-down":
            return f"the link {subject} was cut"
        case "one-way-cut":
            return f"the direction {subject} was cut"
        case "slow-disk":
            return f"the disk of {with_article(subject)} was slow"
        case "fail-disk":
            return f"the disk of {with_article(subject)} was failing"
        case "partition":
            return f"the network was split ({_groups(subject)})"
        case "slow-device":
            return f"{with_article(subject)} was slow"
        case "skew-clock":
            return f"the clock of {with_article(subject)} was wrong"
        case "stop-service":
            return f"the {outage.detail} service on {with_article(subject)} was down"
        case "duplicate-frames":
            return f"the link {subject} duplicated frames"
        case "reorder-frames":
            return f"the link {subject} reordered frames"
        case "corrupt-frames":
            return f"the link {subject} corrupted frames"
        case "process-ended":
            return f"a process on {with_article(subject)} was dead"
    return f"the link {subject} was degraded"


def _groups(subject: str) -> str:
    """The groups of a partition, short enough for a heading.

    >>> _groups(", ".join(f"cam{n}" for n in range(10)) + " | hub")
    'cam0 and 9 more | hub'
    """
    groups = subject.split(" | ")
    abridged = " | ".join(abridged_list(group.split(", "), 1) for group in groups)
    fitting = (text for text in (subject, abridged) if len(text) <= GROUPS_LETTERS_MAX)
    devices = sum(len(group.split(", ")) for group in groups)
    return next(fitting, f"{devices} machines apart" if devices > 1 else "one machine apart")


def with_article(device: str) -> str:
    """Add an article if the device is named after its role.

    >>> with_article("hub"), with_article("cam3")
    ('the hub', 'cam3')
    """
    return f"the {device}" if device in ("hub", "sink", "cache") else device


def lines(summaries: Sequence[Summary], outages_max: int | None = None) -> list[Line]:
    """Build the rows of the comparison.

    Each outage gets a section. If there are more than `outages_max`, one section shows the worst values. Only
    the runs with the fewest permanent failures are compared, except in the survivability rows.
    """
    everything, summaries = summaries, with_fewest_failures(summaries)
    groups = architectures(summaries)
    deadline = seconds(summaries[0].run.deadline_s) if summaries else ""
    found: list[Line] = []

    def add(
        part: str,
        label: str,
        value: Callable[[Summary], float | None],
        format_: Format,
        better: Literal["more", "less"] | None,
    ) -> None:
        spreads: dict[str, Spread | None] = {}
        for name, runs in groups.items():
            values = [value(run) for run in runs]
            known = tuple(each for each in values if each is not None)
            spreads[name] = Spread(known) if known else None
        if any(spread is not None for spread in spreads.values()):
            found.append(Line(label, better, format_, spreads, part))

    if len(tier_kinds(summaries)) > 1:  # a comparison of storage tiers starts with them
        _add_tier(add, tier_kinds(summaries), summaries)
    part = "Delivery"
    add(part, f"within {deadline}", lambda s: s.delivery.ratio, percent, "more")
    add(part, "eventually", lambda s: s.delivery.ratio_ever, percent, "more")
    if any(summary.dead_letters for summary in summaries):
        add(part, "refused as dead letters", lambda s: sum(s.dead_letters.values()), count, "less")
    lost = "permanently lost"
    if any(summary.tier.lost for summary in summaries):
        lost = "never arrived"  # distinct from losses in storage
        add(part, "arrived, then lost in storage", lambda s: s.tier.lost, count, "less")
        add(part, "arrivals stored at the end", lambda s: s.tier.held_ratio, percent, "more")
    add(part, "latency p50", lambda s: or_infinity(s.delivery.p50_s), seconds, "less")
    add(part, "latency p99", lambda s: or_infinity(s.delivery.p99_s), seconds, "less")
    if any(summary.run.subscribers == "all" for summary in summaries):
        add(part, f"to the sink, within {deadline}", lambda s: s.storage.ratio, percent, "more")
    part = "Roaming"
    add(part, "handovers", lambda s: s.roaming.handovers, count, None)
    add(part, "of which steered", lambda s: s.roaming.steered, count, None)
    add(part, "longest link silence", lambda s: s.roaming.silence_max_s, seconds, "less")
    add(part, "longest application pause", lambda s: s.roaming.pause_max_s, seconds, "less")
    part = "Age at the sink"
    add(part, "mean", lambda s: s.age.mean_s, age, "less")
    add(part, "peak", lambda s: s.age.peak_s, age, "less")
    add(part, f"time above {deadline}", lambda s: s.age.share_above, percent, "less")
    outages = shared_outages(summaries)
    if outages_max is not None and len(outages) > outages_max:
        _add_worst(add, outages, deadline, lost)
    else:
        for outage in outages:
            _add_outage(add, outage, deadline, lost)
    part = "Cost"
    add(part, "bytes on air / delivered", lambda s: s.traffic.bytes_per_delivered, size, "less")
    add(part, "of which control", lambda s: s.traffic.control_bytes_per_delivered, size, "less")
    add(part, "packets on air / delivered", lambda s: s.traffic.frames_per_delivered, plain, "less")
    add(part, "payload bytes, redundancy", lambda s: s.traffic.byte_redundancy, plain, "less")
    add(part, "load, max / mean", lambda s: s.load.max_over_mean, plain, "less")
    add(part, "energy / radio node", lambda s: s.energy.all.mean_j, joules, "less")
    add(part, "battery life, projected", lambda s: s.energy.lifetime_s, seconds, "more")
    kinds = tier_kinds(summaries)
    if len(kinds) == 1 and kinds != ["sink"]:
        _add_tier(add, kinds, summaries)
    part = "Caches"
    add(part, "hit ratio", lambda s: s.cache.hit_ratio if s.cache else None, percent, None)
    add(
        part, "origin load saved", lambda s: s.cache.origin_load_reduction if s.cache else None, percent, None
    )
    if any(summary.cache and summary.cache.outcomes.get("stale") for summary in summaries):
        add(
            part,
            "stale answers",
            lambda s: s.cache.outcomes.get("stale", 0) if s.cache else None,
            count,
            None,
        )
    if any(summary.survivors.k for summary in everything):
        curves = survivability(everything)
        numbers = sorted({point.k for curve in curves for point in curve.points})
        found += [line for k in numbers for line in _survival_lines(curves, k, groups)]
    return found


def with_fewest_failures(summaries: Sequence[Summary]) -> list[Summary]:
    """Select the runs with the fewest permanent failures."""
    least = min((summary.survivors.k for summary in summaries), default=0)
    return [summary for summary in summaries if summary.survivors.k == least]


def _survival_lines(curves: Sequence[SurvivalCurve], k: int, groups: Iterable[str]) -> list[Line]:
    ratios: dict[str, Spread | None] = dict.fromkeys(groups)
    reachable = dict(ratios)
    for curve in curves:
        for point in curve.points:
            if point.k == k:
                ratios[curve.architecture] = Spread(point.ratios, point.weights)
                reachable[curve.architecture] = Spread((point.reachable_ratio,))
    part = "Delivery among survivors"
    if not k:
        return [Line("none failed", "more", percent, ratios, part)]
    return [
        Line(f"{k} failed", "more", percent, ratios, part),
        Line(f"{k} failed, reachable at all", None, percent, reachable, part),
    ]


def _add_outage(add: Callable[..., None], outage: Outage, deadline: str, lost: str) -> None:
    part = f"While {describe_outage(outage)}, {span(outage)}"
    add(part, f"delivered within {deadline}", lambda s: effect_of(s, outage).during.ratio, percent, "more")
    add(part, "recovered afterwards", lambda s: effect_of(s, outage).recovered, count, None)
    add(part, lost, lambda s: effect_of(s, outage).lost, count, "less")
    add(part, "age, mean", lambda s: effect_of(s, outage).during.age_mean_s, age, "less")
    add(part, _RECOVERY, lambda s: recovered_after(effect_of(s, outage)), recovery_time, "less")


def _add_worst(add: Callable[..., None], outages: Sequence[Outage], deadline: str, lost: str) -> None:
    """Add the worst value of each metric. Outages may overlap, so sums would count observations twice."""

    def of_all(
        pick: Callable[[Iterable[float]], float], value: Callable[[OutageEffect], float | None]
    ) -> Any:
        def picked(summary: Summary) -> float | None:
            values = (value(effect_of(summary, outage)) for outage in outages)
            known = [each for each in values if each is not None]
            return pick(known) if known else None

        return picked

    def slowest_recovery_s(summary: Summary) -> float | None:
        """None if a recovery time is unknown and could be the longest."""
        times_s = [recovered_after(effect_of(summary, outage)) for outage in outages]
        known_s = [each for each in times_s if each is not None]
        return max(known_s) if inf in known_s or known_s == times_s else None

    part = f"Worst of {len(outages)} outages"
    add(part, f"delivered within {deadline}", of_all(min, lambda e: e.during.ratio), percent, "more")
    add(part, lost, of_all(max, lambda e: e.lost), count, "less")
    add(part, "age, mean", of_all(max, lambda e: e.during.age_mean_s), age, "less")
    add(part, _RECOVERY, slowest_recovery_s, recovery_time, "less")


def _add_tier(add: Callable[..., None], kinds: Iterable[str], summaries: Sequence[Summary]) -> None:
    part = f"Storage tier, {', '.join(kinds)}"
    add(part, "acknowledged as durable", lambda s: s.tier.kept_ratio, percent, "more")
    add(part, "acknowledged, then lost", lambda s: s.tier.lost, count, "less")
    add(part, "latency p50", lambda s: or_infinity(s.tier.p50_s), seconds, "less")
    add(part, "latency p99", lambda s: or_infinity(s.tier.p99_s), seconds, "less")
    add(part, "time unavailable", lambda s: s.tier.unavailable_s, seconds, "less")
    add(part, "longest unavailability", lambda s: s.tier.longest_s, seconds, "less")
    outages = shared_storage_outages(summaries)

    def add_each(part: str, value: Callable[[TierEffect], float]) -> None:
        for outage in outages:
            label = f"{describe_outage(outage)}, {span(outage)}"
            add(part, label, lambda s, o=outage: value(tier_effect_of(s, o)), seconds, "less")

    add_each("Storage tier unavailable, while", lambda effect: effect.unavailable_s)
    add_each("Longest storage latency, while", lambda effect: or_infinity(effect.longest_s))


def span(outage: Outage) -> str:
    """`40–65 s`, or `from 40 s on`."""
    start = f"{outage.start_s:.0f}"
    return f"from {start} s on" if outage.end_s is None else f"{start}–{outage.end_s:.0f} s"


def recovered_after(effect: OutageEffect) -> float | None:
    """Return the recovery time in seconds: `inf` if delivery did not recover, None if unknown."""
    return inf if effect.recovery.state == "not back" else effect.recovery.after_s


def recovery_time(value_s: float) -> str:
    """Format a recovery time. Zero means that delivery never fell below the threshold."""
    return seconds(value_s) if value_s else _NEVER_FELL


def or_infinity(value_s: float | None) -> float:
    """Convert a summary's None back to infinity."""
    return inf if value_s is None else value_s


def percent(ratio: float) -> str:
    """Format a ratio. Only exact values are shown as 0 % or 100 %.

    >>> percent(0.5), percent(0.9996), percent(1.0), percent(0.0004)
    ('50 %', '99.9 %', '100 %', '0.1 %')
    """
    if ratio in (0.0, 1.0):
        return f"{ratio * 100:.0f} %"
    shown = min(max(ratio * 100, 0.1), 99.9)
    return f"{shown:.1f} %" if shown < 10 or shown > 90 else f"{shown:.0f} %"


def seconds(value_s: float) -> str:
    """Three digits at most, in the unit that fits.

    >>> seconds(0.0153), seconds(1.234), seconds(9.004), seconds(7200), seconds(inf)
    ('15 ms', '1.2 s', '9 s', '2.0 h', '∞')
    """
    if isinf(value_s):
        return "∞"
    if value_s == 0:
        return "0 s"
    if value_s < 0.9995:
        return f"{value_s * 1000:.0f} ms" if value_s >= 0.01 else f"{value_s * 1000:.1f} ms"
    if value_s < 600:
        tenths = round(value_s, 1)
        return f"{tenths:.1f} s" if tenths < 10 and tenths % 1 else f"{tenths:.0f} s"
    if value_s < 5400:
        return f"{value_s / 60:.0f} min"
    return f"{value_s / 3600:.1f} h" if value_s < 172_800 else f"{value_s / 86_400:.0f} days"


def age(value_s: float) -> str:
    """Format an age of information, to a tenth of a second at most.

    >>> age(0.692), age(13.04), age(250.0)
    ('0.7 s', '13.0 s', '250 s')
    """
    return f"{value_s:.1f} s" if value_s < 100 else seconds(value_s)


def size(bytes_: float) -> str:
    """Bytes in powers of 1000.

    >>> size(950), size(12_345), size(2_500_000)
    ('950 B', '12.3 kB', '2.5 MB')
    """
    for limit, unit in ((1e3, "B"), (1e6, "kB"), (1e9, "MB"), (inf, "GB")):
        if bytes_ < limit * 0.9995:
            scaled = bytes_ / {"B": 1.0, "kB": 1e3, "MB": 1e6, "GB": 1e9}[unit]
            return f"{scaled:.0f} {unit}" if unit == "B" or scaled >= 99.95 else f"{scaled:.1f} {unit}"
    raise AssertionError("unreachable")


def joules(value_j: float) -> str:
    """
    >>> joules(0.0123), joules(24.0)
    ('12 mJ', '24.0 J')
    """
    if value_j < 0.9995:
        return f"{value_j * 1000:.0f} mJ"
    return f"{value_j:.1f} J" if value_j < 99.95 else f"{value_j:.0f} J"


def plain(value: float) -> str:
    """Format a number without a unit."""
    return f"{value:.2f}" if abs(value) < 10 else f"{value:.1f}"


def count(value: float) -> str:
    """Format a count or a mean of counts."""
    return f"{value:.0f}" if value == int(value) else f"{value:.1f}"


def _range(low: str, high: str) -> str:
    """`27 %` and `30 %` give `27–30 %`."""
    if low == _NEVER_FELL:
        return f"up to {high}"
    number, _, unit = low.partition(" ")
    return f"{number}–{high}" if unit and high.endswith(f" {unit}") else f"{low}–{high}"


def _shared(found: Sequence[Sequence[Outage]]) -> list[Outage]:
    """Return the outages of the first list that occur in every list."""
    common = [{_identity(outage) for outage in each} for each in found]
    return [
        outage
        for outage in (found[0] if found else ())
        if all(_identity(outage) in known for known in common)
    ]


def _identity(outage: Outage) -> tuple[str, str, str, int]:
    """The start is rounded because the emulation applies faults some milliseconds late."""
    return outage.kind, outage.subject, outage.detail, round(outage.start_s)
