"""Draws the report's charts of distributions, trade-offs and devices. See also `time_charts`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf
from statistics import fmean
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from topologies.formats import percent
from topologies.metrics.summary import Summary
from topologies.metrics.survivability import shared_reachability, survivability
from topologies.metrics.timeliness.delivery import QUANTILES
from topologies.reporting.charts.canvas import (
    SMALL_PX,
    Canvas,
    Segment,
    abridged,
    label_margin_px,
    share_chart,
)
from topologies.reporting.charts.palette import ALERT, GRID, INK, MUTED, PAPER, Palette
from topologies.reporting.charts.ticks import BYTES, JOULES, SECONDS, Units, tick_text
from topologies.reporting.grouping import architectures, or_infinity

if TYPE_CHECKING:
    from matplotlib.axes import Axes

Floats = NDArray[np.float64]

ROWS_MAX = 36


class LatencyCurves:
    """The latency CDF of each run, for one kind of data or for all kinds together.

    It covers all scheduled pairs. A curve therefore meets the deadline at the on-time rate, and stays below 1
    by the share that never arrived.
    """

    def __init__(self, summaries: Sequence[Summary], kind: str | None = None) -> None:
        summaries = [run for run in summaries if kind is None or kind in run.ledger.by_kind]
        kinds = [kind] if kind else [name for run in summaries for name in run.ledger.by_kind]
        self.deadlines_s = sorted({run.run.deadlines.of(name) for run in summaries for name in kinds or [""]})
        positive_s = [
            latency_s for run in summaries for latency_s in _quantiles_s(run, kind) if latency_s > 0
        ]
        high = 1.4 * max(positive_s + self.deadlines_s)
        preferred_low = max(1e-3, min(positive_s, default=0.01) / 2)
        # Start early enough to show every deadline and a factor of 10.
        low = min(preferred_low, self.deadlines_s[0] / 2, high / 10)
        self.grid_s = np.geomspace(low, high, 300)
        self.shares: dict[str, Floats] = {}
        """By architecture, with a row for each run and a column for each latency of `grid_s`."""
        self.last_arrival_s: dict[str, float] = {}
        for name, runs in architectures(summaries).items():
            self.shares[name] = np.array([_cumulative(run, kind, self.grid_s) for run in runs])
            self.last_arrival_s[name] = max(max(_quantiles_s(run, kind), default=low) for run in runs)


def charted_kinds(summaries: Sequence[Summary]) -> list[str]:
    """The kinds of data whose latency can be drawn. An old run without its trace lacks their quantiles."""
    if any(run.by_kind and not run.kind_quantiles_s for run in summaries):
        return []
    return sorted(
        {kind for run in summaries for kind, fates in run.ledger.by_kind.items() if fates.scheduled}
    )


def latency(summaries: Sequence[Summary], palette: Palette, kind: str | None = None, number: int = 0) -> str:
    """Draw `LatencyCurves`. Each chart of a page needs its own `number`."""
    right_px = label_margin_px([f"{name} 99.9 %" for name in architectures(summaries)], 480)
    canvas = Canvas(480, 300, left=44, right=right_px, top=22, bottom=42)
    axes = canvas.axes
    curves = LatencyCurves(summaries, kind)
    grid = curves.grid_s
    for name, shares in curves.shares.items():
        mean = shares.mean(axis=0)
        range_band(axes, grid, shares, palette[name])
        last_s = curves.last_arrival_s[name]
        drawn = grid <= last_s
        final = mean[-1]
        pattern = palette.pattern(name)
        xs = np.append(grid[drawn], last_s)
        ys = np.append(mean[drawn], final)
        canvas.line(xs, ys, color=palette[name], linewidth=2.2, linestyle=pattern.linestyle)
        # A dotted line continues the curve from the last arrival to the right edge.
        axes.plot([last_s, grid[-1]], [final, final], color=palette[name], lw=1, linestyle=(0, (1, 2.5)))
        canvas.dot(last_s, final, name, palette, size_px=5)
        canvas.label_end(float(final), f"{name} {percent(float(final))}", palette[name])
    for deadline_s in curves.deadlines_s:
        axes.axvline(deadline_s, color=MUTED, linewidth=1, linestyle=(0, (4, 3)))
    word = "deadlines" if len(curves.deadlines_s) > 1 else "deadline"
    axes.text(curves.deadlines_s[-1], 1.06, word, color=MUTED, fontsize=SMALL_PX, ha="right")
    canvas.log_axis(axes.xaxis, grid[0], grid[-1], SECONDS)
    canvas.percent_axis()
    canvas.label_x("latency from observation to first arrival")
    return canvas.svg(
        f"latency{number or ''}", "Cumulative distribution of latency, undelivered included", palette
    )


def _quantiles_s(run: Summary, kind: str | None) -> list[float]:
    """The finite quantiles of the latency, which are the first ones."""
    quantiles_s = run.kind_quantiles_s.get(kind, ()) if kind else run.delivery.quantiles_s
    return [latency_s for latency_s in quantiles_s if latency_s is not None]


def tradeoff(summaries: Sequence[Summary], palette: Palette, *, against: str) -> str:
    """Packets per delivered observation against median latency, or against delivery under failures.

    A large dot is an architecture's mean, and the pale ones are its runs.
    """
    canvas = Canvas(480, 300, left=52, right=24, top=22, bottom=42)
    axes = canvas.axes
    means = {}
    all_points = []
    for name, runs in architectures(summaries).items():
        points = _tradeoff_points(runs, against)
        if not points:
            continue
        all_points += points
        xs, ys, weights = zip(*points, strict=True)
        if len(points) > 1:
            marker = palette.pattern(name).marker
            axes.plot(xs, ys, marker, color=palette[name], alpha=0.35, markersize=5, markeredgewidth=0)
        means[name] = fmean(xs, weights), fmean(ys, weights)
        canvas.dot(*means[name], name, palette, size_px=11)

    packets_max = max((x for x, _, _ in all_points), default=0.0)
    axes.set_xlim(0, packets_max * 1.25 or 1)
    axes.locator_params(nbins=6, steps=[1, 2, 5, 10])
    if against == "latency":
        _latency_axis(canvas, [y for _, y, _ in all_points])
    else:
        canvas.percent_axis(top=1.08)
    axes.grid(axis="x", color=GRID, linewidth=1)
    # A name goes to the right of its dot, unless the dot is near the right edge.
    canvas.label_points(
        [(x, y, name, palette[name], x < packets_max * 0.65) for name, (x, y) in means.items()]
    )
    canvas.label_x("packets on all links for each delivered observation")
    left_out = len(summaries) - len(all_points)
    if left_out:
        note = f"{left_out} of {len(summaries)} runs lack a finite value and are left out"
        axes.text(1, 1.03, note, transform=axes.transAxes, color=ALERT, fontsize=SMALL_PX, ha="right")
    return canvas.svg(f"front-{against}", f"Packets against {against}", palette)


def _tradeoff_points(runs: Sequence[Summary], against: str) -> list[tuple[float, float, float]]:
    """(packets, value, weight) of each run that has both figures."""
    points = []
    for run in runs:
        if against == "latency":
            value = run.delivery.p50_s
        elif against == "survivability":
            value = run.survivors.ratio
        else:
            value = worst_outage_ratio(run)
        packets = run.traffic.frames_per_delivered
        if packets is not None and value is not None:
            points.append((packets, value, run.survivors.weight))
    return points


def _latency_axis(canvas: Canvas, latencies_s: Sequence[float]) -> None:
    """Fit the y axis to the latencies. It is logarithmic if they differ widely."""
    low_s = min(latencies_s, default=0.0)
    high_s = max(latencies_s, default=0.0)
    canvas.axes.set_ylim(0, 1.25 * high_s or 1.0)
    canvas.axes.yaxis.set_major_formatter(lambda y, _: tick_text(y, SECONDS))
    if low_s > 0 and high_s > 8 * low_s:
        canvas.log_axis(canvas.axes.yaxis, low_s / 3, high_s * 3, SECONDS)


def survival(summaries: Sequence[Summary], palette: Palette) -> str:
    """Delivery among survivors over the number of failures, and the share that was reachable at all."""
    curves = survivability(summaries)
    bounds = shared_reachability(curves)
    right_px = label_margin_px([*architectures(summaries), "reachable at all"], 480)
    canvas = share_chart(480, "permanently failed machines", right=right_px)
    for number, (label, bound) in enumerate(bounds.items()):
        colour = INK if len(bounds) == 1 else palette[curves[number].architecture]
        canvas.axes.plot(list(bound), list(bound.values()), "_--", color=colour, linewidth=1.2, zorder=5)
        if len(bounds) == 1:
            canvas.label_end(bound[max(bound)], label, colour)
    for curve in curves:
        name = curve.architecture
        canvas.band(name, {point.k: point.estimate for point in curve.points}, palette)
    canvas.axes.locator_params(axis="x", integer=True)
    return canvas.svg("survival", "Delivery among survivors over the number of failures", palette)


def load(summaries: Sequence[Summary], palette: Palette) -> str:
    canvas = _by_device(summaries, lambda run: run.load.by_device, palette, BYTES)
    return canvas.svg("load", "Bytes transmitted by each device", palette)


def energy(summaries: Sequence[Summary], palette: Palette) -> str:
    def spent_j(run: Summary) -> dict[str, float]:
        return {name: node.total_j for name, node in run.energy.by_device.items() if not node.unmetered}

    canvas = _by_device(summaries, spent_j, palette, JOULES)
    return canvas.svg("energy", "Joules spent by each device", palette)


def write_latency(summaries: Sequence[Summary], palette: Palette) -> str:
    """Draw each architecture's median and p99. A value is infinite if it is infinite in any run."""
    values: dict[str, dict[str, float]] = {}
    for name, runs in architectures(summaries).items():
        tiers = [run.tier for run in runs if run.tier.given]
        values[name] = {}
        if tiers:
            values[name]["median"] = fmean(or_infinity(tier.p50_s) for tier in tiers)
            values[name]["p99"] = fmean(or_infinity(tier.p99_s) for tier in tiers)
    canvas = _dots(values, ["median", "p99"], palette, SECONDS, row_px=80)
    return canvas.svg("writes", "Latency of writes", palette)


def worst_outage_ratio(summary: Summary) -> float | None:
    """Return delivery during the run's worst outage."""
    return min(
        (effect.during.ratio for effect in summary.effects if effect.during.ratio is not None), default=None
    )


def _by_device(
    summaries: Sequence[Summary],
    amounts: Callable[[Summary], Mapping[str, float]],
    palette: Palette,
    units: Units,
) -> Canvas:
    """A dot plot of the `ROWS_MAX` highest devices, with each architecture's mean over its runs."""
    values: dict[str, dict[str, float]] = {}
    for name, runs in architectures(summaries).items():
        by_run = [amounts(run) for run in runs]
        values[name] = {}
        for device in dict.fromkeys(device for run_amounts in by_run for device in run_amounts):
            total = sum(run_amounts.get(device, 0.0) for run_amounts in by_run)
            values[name][device] = total / len(runs)

    def highest_mean(device: str) -> float:
        return max(row.get(device, 0.0) for row in values.values())

    devices = list(dict.fromkeys(device for row in values.values() for device in row))
    if len(devices) > ROWS_MAX:
        largest = sorted(devices, key=highest_mean, reverse=True)[:ROWS_MAX]
        devices = [device for device in devices if device in largest]
    return _dots(values, devices, palette, units, row_px=min(30, max(19, 4 * len(values))))


def _dots(
    values: Mapping[str, Mapping[str, float]],
    names: Sequence[str],
    palette: Palette,
    units: Units,
    row_px: float,
) -> Canvas:
    """A row for each of `names`, with a dot for each architecture that has a value for it."""
    labels = [abridged(name, 24) for name in names]
    left_px = max([74.0, *(10 + 6.8 * len(label) for label in labels)])
    canvas = Canvas(480, 58 + row_px * len(names), left=left_px, right=30, top=26, bottom=12)
    axes = canvas.axes
    amounts = [value for row in values.values() for value in row.values()]
    highest = max((value for value in amounts if value < inf), default=1.0) or 1.0
    # Infinite values are drawn a little beyond the highest finite one.
    infinity = 1.25 * highest
    positions: dict[str, dict[str, float]] = {}
    for architecture, by_name in values.items():
        positions[architecture] = {name: min(value, infinity) for name, value in by_name.items()}
    rows = range(len(names))
    canvas.segments(_row_spans(positions, names), GRID, linewidth=3, zorder=1)
    for n, (architecture, x_by_name) in enumerate(positions.items()):
        xs = [x_by_name.get(name, float("nan")) for name in names]
        # Each architecture has its own height within a row. Only x is a value.
        spacing = min(0.16, 0.7 / len(values))
        steps_from_middle = n - (len(values) - 1) / 2
        ys = [y + spacing * steps_from_middle for y in rows]
        axes.plot(
            xs,
            ys,
            palette.pattern(architecture).marker,
            color=palette[architecture],
            markersize=8,
            markeredgecolor=PAPER,
            zorder=3,
            clip_on=False,
        )
    axes.set_yticks(list(rows), labels, parse_math=False)
    axes.tick_params(axis="y", labelcolor=INK)
    axes.set_ylim(max(1, len(names)) - 0.4, -0.6)
    _value_axis(axes, highest, units, infinity if inf in amounts else None)
    return canvas


def _row_spans(positions: Mapping[str, Mapping[str, float]], names: Sequence[str]) -> list[Segment]:
    """For each row of a dot plot, the line from its lowest to its highest dot."""
    spans: list[Segment] = []
    for y, name in enumerate(names):
        xs = [x_by_name[name] for x_by_name in positions.values() if name in x_by_name]
        left = min(xs, default=0.0)
        right = max(xs, default=0.0)
        spans.append(((left, y), (right, y)))
    return spans


def _value_axis(axes: Axes, highest: float, units: Units, infinity: float | None) -> None:
    """Put the x axis above a dot plot. `infinity` is the place of infinite values, if there are any."""
    axes.set_xlim(0, highest * 1.06)
    axes.xaxis.tick_top()
    axes.spines["bottom"].set_visible(False)
    axes.grid(axis="y", visible=False)
    axes.grid(axis="x", color=GRID, linewidth=1)
    axes.locator_params(axis="x", nbins=5)
    axes.xaxis.set_major_formatter(lambda value, _: tick_text(value, units))
    if infinity is not None:
        ticks = [tick for tick in axes.get_xticks() if tick <= highest * 1.06]
        axes.set_xticks([*ticks, infinity], [*(tick_text(tick, units) for tick in ticks), "∞"])


def _cumulative(run: Summary, kind: str | None, grid: Floats) -> Floats:
    """Share of the scheduled pairs delivered within each latency of `grid`."""
    latencies_s = _quantiles_s(run, kind)
    if not latencies_s:
        return np.zeros_like(grid)
    delivery, fates = (
        (run.by_kind[kind], run.ledger.by_kind[kind]) if kind else (run.delivery, run.ledger.fates)
    )
    cumulative: Floats = np.interp(grid, latencies_s, np.arange(len(latencies_s)) / QUANTILES, left=0.0)
    # The last arrival falls between two stored quantiles, so end at the exact share.
    cumulative[grid >= latencies_s[-1]] = delivery.ratio_ever
    # The quantiles cover only the observations that were generated.
    return cumulative * (delivery.expected / (delivery.expected + fates.never_made))


def range_band(axes: Axes, xs: Floats, runs: Floats, colour: str, *, step: bool = False) -> None:
    """Shade from the lowest to the highest of several runs, ignoring those without a value there."""
    if len(runs) > 1:
        low = np.fmin.reduce(runs)
        high = np.fmax.reduce(runs)
        axes.fill_between(xs, low, high, color=colour, alpha=0.16, linewidth=0, step="post" if step else None)
