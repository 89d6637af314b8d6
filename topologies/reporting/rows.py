"""The rows that compare architectures, for both the full table in the terminal and the report."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from math import inf
from typing import NamedTuple

from topologies import figures
from topologies.checks.stated_power import BATTERY_FIGURES
from topologies.figures import AGE, COUNT, LATENCY, RATIO, SECONDS, Better, Figure, Unit
from topologies.formats import exact_seconds, percent
from topologies.metrics.failures.outage_names import describe_outage
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.effects import OutageEffect
from topologies.metrics.summary import Summary
from topologies.metrics.survivability import SurvivalCurve, survivability
from topologies.reporting import flows
from topologies.reporting.grouping import (
    architectures,
    counted,
    effect_of,
    is_too_short_for_traffic,
    least_recovery_s,
    or_infinity,
    recovered_after,
    shared_outages,
    shared_storage_outages,
    span,
    tier_effect_of,
    tier_kinds,
)
from topologies.reporting.reception import reception_rows
from topologies.statistics.estimates import Estimate, mean_of

PARTIAL = "†"
"""Marks a mean over only those runs that have the figure."""


class Spread(NamedTuple):
    """One metric over the runs of one architecture. `inf` is the time of an event that never happened."""

    values: tuple[float, ...]
    sampled: Estimate | None = None
    """The estimate, if the runs are a weighted sample of sets of victims."""
    missing: int = 0
    """The number of runs that have no value."""

    @staticmethod
    def of(values: Iterable[float | None]) -> Spread | None:
        """Collect one value from each run. Returns None if all are None."""
        values = list(values)
        known = tuple(value for value in values if value is not None)
        return Spread(known, missing=len(values) - len(known)) if known else None

    def estimate(self, *, share: bool = False) -> Estimate:
        """The mean with its 95 % interval. An infinite mean has none."""
        if self.sampled is not None:
            return self.sampled
        if inf in self.values:
            return Estimate(inf, inf, inf, "equal", len(self.values))
        return mean_of(self.values, share=share)

    @property
    def mean(self) -> float:
        return self.estimate().mean


Format = Callable[[float], str]
_Reader = Callable[[Summary], float | None]


class Line(NamedTuple):
    """One row of the comparison."""

    label: str
    better: Better
    format: Format
    spreads: dict[str, Spread | None]
    """By architecture. None if the metric does not apply."""
    part: str
    """The section heading."""
    key: str = ""
    """The name of the figure."""
    case: Outage | int | None = None
    """The outage, or the number of failed machines, for which the row ranks the architectures."""
    at_least: dict[str, float] | None = None
    """By architecture, a lower bound to show if the value is unknown."""

    def best(self) -> set[str]:
        """Return the architectures with the best formatted mean. Empty if all are tied."""
        means = {name: spread.mean for name, spread in self.spreads.items() if spread is not None}
        if self.better is None or len(means) < 2:
            return set()
        target = max(means.values()) if self.better == "more" else min(means.values())
        best = {name for name, mean in means.items() if self.format(mean) == self.format(target)}
        return best if len(best) < len(means) else set()

    def text(self, architecture: str) -> str:
        """Format a cell: `mean`, `mean (95 % interval)` if the seeds differ, or `–` if it does not apply."""
        spread = self.spreads[architecture]
        if spread is None:
            if self.at_least and self.at_least[architecture]:
                return f"≥ {self.format(self.at_least[architecture])}"
            return "–"
        estimate = spread.estimate(share=self.format is percent)
        mean = self.format(estimate.mean)
        if spread.missing:
            mean += PARTIAL
        infinite_count = spread.values.count(inf)
        if 0 < infinite_count < len(spread.values):
            return f"{mean} (in {infinite_count} of {len(spread.values)})"
        if estimate.basis == "exact":
            return f"{mean} (all sets)"
        if self.format(estimate.low) == self.format(estimate.high):
            return mean
        return f"{mean} ({estimate_range(estimate, self.format)})"


def lines(
    summaries: Sequence[Summary], outages_max: int | None = None, killed: Sequence[Summary] = ()
) -> list[Line]:
    """Build the rows of the comparison.

    Each outage that all runs share gets a section. If there are others, or more than `outages_max`, one
    section shows each run's worst values. `killed` holds all runs of `--kill`, which get a row for each k.
    """
    table = _Table(counted(summaries))
    kinds = tier_kinds(table.summaries)
    rows = table.storage() if len(kinds) > 1 else []  # a comparison of storage tiers starts with them
    for section in figures.SECTIONS:
        if section is not figures.Storage:
            shown = list(section.figures)
            if killed:  # `--kill` gives the survivors a section of their own
                survivors_figure = figures.Delivery.survivors_delivery_ratio
                shown = [figure for figure in shown if figure is not survivors_figure]
            rows += table.section(section.title, shown)
        elif len(kinds) == 1 and kinds != ["sink"]:
            rows += table.storage()
        if section is figures.Outages:
            rows += table.outages(outages_max)
    rows += flow_lines(summaries)
    rows += table.reception()
    curves = survivability(killed)
    for k in sorted({point.k for curve in curves for point in curve.points}):
        rows += _survival_lines(curves, k, table.groups)
    return rows


def without_batteries(rows: Iterable[Line]) -> list[Line]:
    """The rows for a spec that says nothing about power. The others would describe a default battery."""
    return [line for line in rows if not line.key.startswith(BATTERY_FIGURES)]


def store_lines(summaries: Sequence[Summary]) -> list[Line]:
    """The rows about the store's clients, its changes and its cost."""
    table = _Table(counted(summaries))
    sections = (figures.Clients, figures.Changes, figures.StorageCost)
    return [line for section in sections for line in table.section(section.title, section.figures)]


def flow_lines(summaries: Sequence[Summary]) -> list[Line]:
    """A section for each `[[traffic]]` flow."""
    rows: list[Line] = []
    names = architectures(summaries)
    for part, results in flows.by_flow(summaries).items():
        for figure in flows.FIGURES:
            spreads = {name: Spread.of(map(figure.of, results.get(name, ()))) for name in names}
            if any(spreads.values()):
                rows.append(Line(figure.label, None, figure.unit.format, spreads, part))
    return rows


def left_out(rows: Iterable[Line]) -> list[str]:
    """One sentence for each row whose mean lacks some runs. Its cells are marked with `PARTIAL`."""
    notes = []
    for line in rows:
        run_counts = [
            f"{name} {len(spread.values)} of {len(spread.values) + spread.missing}"
            for name, spread in line.spreads.items()
            if spread is not None and spread.missing
        ]
        if run_counts:
            runs = ", ".join(run_counts)
            notes.append(f"{PARTIAL} {line.part}, {line.label}: only some runs have this figure ({runs}).")
    return notes


def estimate_range(estimate: Estimate, format_: Format) -> str:
    """Format an interval with its unit only once, such as `27–30 %`."""
    low = format_(estimate.low)
    high = format_(estimate.high)
    if low == high:
        return low
    number, _, unit = low.partition(" ")
    if unit and high.endswith(f" {unit}"):
        return f"{number}–{high}"
    return f"{low}–{high}"


def _survival_lines(curves: Sequence[SurvivalCurve], k: int, groups: Iterable[str]) -> list[Line]:
    ratios: dict[str, Spread | None] = dict.fromkeys(groups)
    reachable = dict(ratios)
    for curve in curves:
        for point in curve.points:
            if point.k == k:
                ratios[curve.architecture] = Spread(point.ratios, point.estimate, point.left_out)
                reachable[curve.architecture] = Spread((point.reachable_ratio,))
    part = "Delivery among survivors"
    if not k:
        return [Line("none failed", "more", percent, ratios, part)]
    return [
        Line(f"{k} failed", "more", percent, ratios, part, case=k),
        Line(f"{k} failed, still connected", None, percent, reachable, part),
    ]


class _OutageFigure(NamedTuple):
    """A number that each outage of a run has."""

    label: str
    value: Callable[[OutageEffect], float | None]
    unit: Unit
    better: Better = "less"

    def during(self, outage: Outage, summary: Summary) -> float | None:
        return self.value(effect_of(summary, outage))

    def worst(self, summary: Summary) -> float | None:
        """The worst value among a run's outages. A sum would count observations twice where they overlap."""
        values = [self.value(effect) for effect in summary.effects]
        known = [value for value in values if value is not None]
        if self.value is recovered_after and None in values and inf not in known:
            return None  # the unknown time could be the longest
        if not known:
            return None
        return min(known) if self.better == "more" else max(known)


class _Table:
    """Makes the rows for a set of runs. A row for which no run has a value is left out."""

    def __init__(self, summaries: Sequence[Summary]) -> None:
        self.summaries = summaries
        self.groups = architectures(summaries)
        self._judged = all(summary.run.validity != "invalid" for summary in summaries)
        """Whether the best cells are marked. An INVALID run rules that out."""

    def section(self, part: str, defined: Iterable[Figure]) -> list[Line]:
        """The rows of those figures that have a label, and whose condition holds."""
        rows = []
        for figure in self._shown(defined):
            label = figure.label.format(deadline=self._deadline(figure), kind=figure.kind)
            better = figure.better
            if figure.path.startswith("traffic.") and any(map(is_too_short_for_traffic, self.summaries)):
                better = None
            rows += self._row(part, label, figure.of, figure.unit, better, figure.name)
        return rows

    def _deadline(self, figure: Figure) -> str:
        """The deadline that a figure refers to, if it is the same for all its runs and kinds."""
        deadlines_s = set()
        for summary in self.summaries:
            deadlines = summary.run.deadlines
            if figure.kind or figure.path.startswith("age."):
                deadlines_s.add(deadlines.of(figure.kind or ""))
            else:
                deadlines_s |= {deadlines.shortest_s, deadlines.longest_s}
        return exact_seconds(min(deadlines_s)) if len(deadlines_s) == 1 else "the deadline"

    def reception(self) -> list[Line]:
        rows: list[Line] = []
        for part, label, read_share in reception_rows(self.summaries):
            rows += self._row(part, label, read_share, RATIO, better=None)
        return rows

    def storage(self) -> list[Line]:
        """The storage tier's figures, and two rows for each of its outages that all runs share."""
        part = f"{figures.Storage.title}, {', '.join(tier_kinds(self.summaries))}"
        rows = self.section(part, figures.Storage.figures)
        for part, field, unit in (
            ("Storage tier unavailable, while", "unavailable_s", SECONDS),
            ("Longest storage latency, while", "longest_s", LATENCY),
        ):
            for outage in shared_storage_outages(self.summaries):
                label = f"{describe_outage(outage)}, {span(outage)}"
                rows += self._row(part, label, partial(_of_storage_outage, outage, field), unit, "less")
        return rows

    def outages(self, outages_max: int | None) -> list[Line]:
        """A section for each shared outage, and one with the worst values if any outage has no section."""
        shared = shared_outages(self.summaries)
        per_outage = self._outage_figures()
        are_too_many = outages_max is not None and len(shared) > outages_max
        listed = [] if are_too_many else shared
        all_rows: list[Line] = []
        for outage in listed:
            part = f"While {describe_outage(outage)}, {span(outage)}"
            for figure in per_outage:
                rows = self._outage_row(part, figure, outage)
                ranked_case = outage if figure.better else None
                all_rows += (row._replace(case=ranked_case) for row in rows)
        if any(len(summary.effects) > len(listed) for summary in self.summaries):
            alike = all(len(summary.effects) == len(shared) for summary in self.summaries)
            part = f"Worst of {len(shared)} outages" if alike else "Worst outage of each run"
            for figure in per_outage:
                if figure.better:  # without a direction there is no worst
                    all_rows += self._outage_row(part, figure, None)
        return all_rows

    def _outage_row(self, part: str, figure: _OutageFigure, outage: Outage | None) -> list[Line]:
        """The figure for one outage, or else its worst value among the outages of each run."""

        def effects_of(run: Summary) -> Sequence[OutageEffect]:
            return [effect_of(run, outage)] if outage else run.effects

        at_least = {}
        if figure.value is recovered_after:
            at_least = {name: least_recovery_s(map(effects_of, runs)) for name, runs in self.groups.items()}
        value: _Reader = partial(figure.during, outage) if outage else figure.worst
        return self._row(part, figure.label, value, figure.unit, figure.better, at_least=at_least)

    def _shown(self, defined: Iterable[Figure]) -> Iterator[Figure]:
        for figure in defined:
            if not figure.label or not self._applies(figure):
                continue
            if not figure.by_kind:
                yield figure
                continue
            kinds = figure.for_kinds(self.summaries)
            if len(kinds) > 1:
                yield from kinds

    def _applies(self, figure: Figure) -> bool:
        """Whether some run has the value that the figure needs: its own if it is rare, else its `when`."""
        needed_path = figure.path if figure.rare else figure.when
        if not needed_path:
            return True
        return any(figures.follow(needed_path, summary) for summary in self.summaries)

    def _outage_figures(self) -> list[_OutageFigure]:
        """The figures of each outage. Those for data in flight or not generated are omitted if always 0."""
        effects = [effect for summary in self.summaries for effect in summary.effects]
        rare = (
            _OutageFigure(figures.Delivery.under_way.label, lambda effect: effect.under_way, COUNT),
            _OutageFigure(figures.Delivery.never_made.label, lambda effect: effect.never_made, COUNT),
        )
        on_time = figures.Delivery.delivery_ratio.label
        return [
            _OutageFigure(on_time, lambda effect: effect.during.ratio, RATIO, "more"),
            _OutageFigure("delivered afterwards", lambda effect: effect.recovered, COUNT, None),
            _OutageFigure("lost or no route", lambda effect: effect.lost, COUNT),
            *(figure for figure in rare if any(map(figure.value, effects))),
            _OutageFigure("mean age", lambda effect: effect.during.age_mean_s, AGE),
            _OutageFigure("span of late or lost data", recovered_after, SECONDS),
        ]

    def _row(
        self,
        part: str,
        label: str,
        value: _Reader,
        unit: Unit,
        better: Better,
        key: str = "",
        at_least: dict[str, float] | None = None,
    ) -> list[Line]:
        def value_of(run: Summary) -> float | None:
            """An empty latency is infinite, unless there was nothing to measure."""
            if unit is LATENCY and run.delivery.expected:
                return or_infinity(value(run))
            return value(run)

        spreads = {name: Spread.of(map(value_of, runs)) for name, runs in self.groups.items()}
        if not self._judged:
            better = None
        line = Line(label, better, unit.format, spreads, part, key, at_least=at_least)
        has_bound = at_least and any(at_least.values())
        return [line] if any(spreads.values()) or has_bound else []


def _of_storage_outage(outage: Outage, field: str, summary: Summary) -> float | None:
    value: float | None = getattr(tier_effect_of(summary, outage), field)
    return value
