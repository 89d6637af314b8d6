"""Draws the report's charts as SVG elements. Only means and ranges over seeds are computed here."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from topologies.formats import joules, percent, seconds, size
from topologies.metrics.delivery import QUANTILES
from topologies.metrics.summary import Summary
from topologies.metrics.survivability import shared_reachability, survivability
from topologies.reporting.canvas import SMALL_PX, Canvas, label_margin_px, share_chart
from topologies.reporting.grouping import architectures, shared_outages
from topologies.reporting.outage_labels import LINE_PX, Label, outage_labels
from topologies.reporting.palette import ALERT, GRID, INK, MUTED, PAPER, Palette

if TYPE_CHECKING:
    from matplotlib.axes import Axes

Floats = NDArray[np.float64]
Series = tuple[Floats, Floats]
"""Times and values of one run."""

ROWS_MAX = 36
_FRAMES_PX = {"wide": (1040, 52), "narrow": (400, 42)}
"""The width and the left margin of a chart over time."""


def age_over_time(summaries: Sequence[Summary], palette: Palette) -> dict[str, str]:
    """Mean age over the sources at the sink, with the failures named: a wide and a narrow chart."""

    def series(summary: Summary) -> Series:
        age = summary.age.series
        times = age.start_s + age.step_s * np.arange(len(age.mean_s), dtype=np.float64)
        return times, np.array(age.mean_s, dtype=np.float64)

    found = {}
    for frame, (width_px, left_px) in _FRAMES_PX.items():
        plot_px = width_px - left_px - label_margin_px(architectures(summaries))
        labels = outage_labels(shared_outages(summaries), summaries[0].run, plot_px)
        canvas = _over_time(summaries, series, palette, frame, height_px=300, step=False, labels=labels)
        canvas.axes.set_ylim(bottom=0)
        canvas.axes.locator_params(axis="y", nbins=5)
        canvas.axes.yaxis.set_major_formatter(lambda value, _: f"{value:g} s")
        found[frame] = canvas.svg(f"age-{frame}", "Age of information at the sink over time", palette)
    return found


def delivery_over_time(summaries: Sequence[Summary], palette: Palette) -> dict[str, str]:
    """Share delivered within the deadline, by the time of observation: a wide and a narrow chart."""

    def series(summary: Summary) -> Series:
        windows = summary.series
        times = windows.start_s + windows.step_s * np.arange(len(windows.expected), dtype=np.float64)
        expected = np.array(windows.expected, dtype=np.float64)
        on_time = np.array(windows.on_time, dtype=np.float64)
        ratios = np.divide(on_time, expected, out=np.full_like(expected, np.nan), where=expected > 0)
        return times, ratios

    found = {}
    for frame in _FRAMES_PX:
        canvas = _over_time(summaries, series, palette, frame, height_px=210, step=True)
        canvas.percent_axis(top=1.04)
        found[frame] = canvas.svg(f"delivery-{frame}", "Delivery within the deadline over time", palette)
    return found


def latency(summaries: Sequence[Summary], palette: Palette) -> str:
    """Draw the latency CDF over all pairs. A curve ends below 1 if some pairs were never delivered."""
    right_px = label_margin_px(f"{name} 99.9 %" for name in architectures(summaries))
    canvas = Canvas(480, 330, left=44, right=right_px, top=22, bottom=42)
    axes = canvas.axes
    finite = [q for s in summaries for q in s.delivery.quantiles_s if q is not None and q > 0]
    deadline_s = summaries[0].run.deadline_s
    low = max(1e-3, min(finite, default=0.01) / 2)
    high = 1.4 * max([*finite, deadline_s])
    grid = np.geomspace(low, high, 300)
    for name, runs in architectures(summaries).items():
        curves = np.array([_cumulative(run, grid) for run in runs])
        mean = curves.mean(axis=0)
        _range_band(axes, grid, curves, palette[name])
        last_s = max((q for run in runs for q in run.delivery.quantiles_s if q is not None), default=low)
        drawn = grid <= last_s
        final = mean[-1]
        axes.plot(grid[drawn], mean[drawn], color=palette[name], linewidth=2.2)
        axes.plot([last_s, high], [final, final], color=palette[name], linewidth=1, linestyle=(0, (1, 2.5)))
        axes.plot([last_s], [final], "o", color=palette[name], markersize=5, clip_on=False)
        canvas.label_end(float(final), f"{name} {percent(float(final))}", palette[name])
    axes.axvline(deadline_s, color=MUTED, linewidth=1, linestyle=(0, (4, 3)))
    axes.text(deadline_s, 1.06, "deadline", color=MUTED, fontsize=SMALL_PX, ha="center")
    axes.set_xscale("log")
    axes.set_xlim(low, high)
    canvas.percent_axis()
    axes.xaxis.set_major_formatter(lambda value, _: seconds(value))
    axes.minorticks_off()
    canvas.label_x("latency from observation to first arrival")
    return canvas.svg("latency", "Cumulative distribution of latency, undelivered included", palette)


def tradeoff(summaries: Sequence[Summary], palette: Palette, *, against: str) -> str:
    """Packets on air per delivered observation against median latency, or against delivery under failures."""
    values: dict[str, Callable[[Summary], float | None]] = {
        "latency": lambda run: run.delivery.p50_s,
        "survivability": lambda run: run.survivors.ratio,
        "outages": worst_outage_ratio,
    }
    canvas = Canvas(480, 300, left=52, right=24, top=22, bottom=42)
    axes = canvas.axes
    highest = 0.0
    means = {}
    undrawn = len(summaries)
    for name, runs in architectures(summaries).items():
        points = [
            (x, y, run.survivors.weight)
            for run in runs
            if (x := run.traffic.frames_per_delivered) is not None and (y := values[against](run)) is not None
        ]
        undrawn -= len(points)
        if points:
            xs, ys, weights = zip(*points, strict=True)
            if len(points) > 1:
                axes.plot(xs, ys, "o", color=palette[name], alpha=0.35, markersize=5, markeredgewidth=0)
            means[name] = fmean(xs, weights), fmean(ys, weights)
            highest = max(highest, *xs)
    axes.set_xlim(0, highest * 1.25 or 1)
    for name, (x, y) in means.items():
        axes.plot([x], [y], "o", color=palette[name], markersize=11, clip_on=False, zorder=4)
    axes.locator_params(nbins=6, steps=[1, 2, 5, 10])
    if against == "latency":
        latencies = [y for _, y in means.values() if y > 0]
        axes.set_ylim(0, 1.25 * max([y for _, y in means.values()], default=1.0) or 1.0)
        if latencies and max(latencies) > 8 * min(latencies):
            axes.set_yscale("log")
            axes.set_ylim(min(latencies) / 3, max(latencies) * 3)
            axes.minorticks_off()
        axes.yaxis.set_major_formatter(lambda y, _: seconds(y))
    else:
        canvas.percent_axis(top=1.08)
    axes.grid(axis="x", color=GRID, linewidth=1)
    canvas.label_points([(x, y, name, palette[name], x < highest * 0.8) for name, (x, y) in means.items()])
    canvas.label_x("packets on air for each delivered observation")
    if undrawn:
        note = f"{undrawn} of {len(summaries)} runs lack a finite value and are left out"
        axes.text(1, 1.03, note, transform=axes.transAxes, color=ALERT, fontsize=SMALL_PX, ha="right")
    return canvas.svg(f"front-{against}", f"Packets against {against}", palette)


def survival(summaries: Sequence[Summary], palette: Palette) -> str:
    """Delivery among survivors over the number of failures, and the share that was reachable at all."""
    curves = survivability(summaries)
    bounds = shared_reachability(curves)
    right_px = label_margin_px([*architectures(summaries), "reachable at all"])
    canvas = share_chart(480, "permanently failed machines", right=right_px)
    for number, (label, bound) in enumerate(bounds.items()):
        colour = INK if len(bounds) == 1 else palette[curves[number].architecture]
        canvas.axes.plot(list(bound), list(bound.values()), "_--", color=colour, linewidth=1.2, zorder=5)
        if len(bounds) == 1:
            canvas.label_end(bound[max(bound)], label, colour)
    for curve in curves:
        name = curve.architecture
        canvas.band(name, {point.k: point.estimate for point in curve.points}, palette[name])
    canvas.axes.locator_params(axis="x", integer=True)
    return canvas.svg("survival", "Delivery among survivors over the number of failures", palette)


def load(summaries: Sequence[Summary], palette: Palette) -> str:
    canvas = _by_device(summaries, lambda run: run.load.by_device, palette, size)
    return canvas.svg("load", "Bytes transmitted by each device", palette)


def energy(summaries: Sequence[Summary], palette: Palette) -> str:
    def spent_j(run: Summary) -> dict[str, float]:
        return {name: node.total_j for name, node in run.energy.by_device.items()}

    return _by_device(summaries, spent_j, palette, joules).svg(
        "energy", "Joules spent by each radio", palette
    )


def worst_outage_ratio(summary: Summary) -> float | None:
    """Return delivery during the run's worst outage."""
    return min((e.during.ratio for e in summary.effects if e.during.ratio is not None), default=None)


def _by_device(
    summaries: Sequence[Summary],
    amounts: Callable[[Summary], Mapping[str, float]],
    palette: Palette,
    write: Callable[[float], str],
) -> Canvas:
    """A dot plot of the `ROWS_MAX` highest devices, with each architecture's mean over its runs."""
    values = {}
    for name, runs in architectures(summaries).items():
        by_run = [amounts(run) for run in runs]
        known = dict.fromkeys(device for each in by_run for device in each)
        values[name] = {device: sum(each.get(device, 0.0) for each in by_run) / len(runs) for device in known}
    devices = list(dict.fromkeys(device for row in values.values() for device in row))
    if len(devices) > ROWS_MAX:
        largest = sorted(devices, key=lambda d: -max(row.get(d, 0.0) for row in values.values()))[:ROWS_MAX]
        devices = [device for device in devices if device in largest]
    row_px = 19
    labels = [device if len(device) <= 24 else f"{device[:15]}…{device[-8:]}" for device in devices]
    left_px = max([74.0, *(10 + 6.8 * len(label) for label in labels)])
    canvas = Canvas(480, 58 + row_px * len(devices), left=left_px, right=30, top=26, bottom=12)
    axes = canvas.axes
    highest = max((value for row in values.values() for value in row.values()), default=1.0) or 1.0
    rows = range(len(devices))
    there = ([row[device] for row in values.values() if device in row] for device in devices)
    canvas.segments([((min(xs), y), (max(xs), y)) for y, xs in enumerate(there)], GRID, linewidth=3, zorder=1)
    for n, (architecture, row) in enumerate(values.items()):
        xs = [row.get(device, float("nan")) for device in devices]
        # Offset the dots, so that equal values stay visible.
        ys = [y + 0.16 * (n - (len(values) - 1) / 2) for y in rows]
        axes.plot(
            xs,
            ys,
            "o",
            color=palette[architecture],
            markersize=8,
            markeredgecolor=PAPER,
            zorder=3,
            clip_on=False,
        )
    axes.set_yticks(list(rows), labels)
    axes.tick_params(axis="y", labelcolor=INK)
    axes.set_ylim(len(devices) - 0.4, -0.6)
    axes.set_xlim(0, highest * 1.06)
    axes.xaxis.tick_top()
    axes.spines["bottom"].set_visible(False)
    axes.grid(axis="y", visible=False)
    axes.grid(axis="x", color=GRID, linewidth=1)
    axes.locator_params(axis="x", nbins=5)
    axes.xaxis.set_major_formatter(lambda value, _: write(value) if value else "0")
    return canvas


def _over_time(
    summaries: Sequence[Summary],
    series: Callable[[Summary], Series],
    palette: Palette,
    frame: str,
    *,
    height_px: float,
    step: bool,
    labels: Sequence[Label] = (),
) -> Canvas:
    """Each architecture's mean and range over the seeds. Failures are shaded, with `labels` above them."""
    (width_px, left_px), wide = _FRAMES_PX[frame], frame == "wide"
    above_px = LINE_PX * max((label.line for label in labels), default=0)
    height_px = above_px + (height_px if wide else max(200, height_px - 40))
    groups, run = architectures(summaries), summaries[0].run
    canvas = Canvas(
        width_px, height_px, left=left_px, right=label_margin_px(groups), top=30 + above_px, bottom=34
    )
    axes = canvas.axes
    for name, runs in groups.items():
        times, values = _aligned([series(run) for run in runs])
        if not len(times):
            continue
        if step:
            # The last window is drawn to its end.
            times = np.append(times, run.stop_s)
            values = np.hstack([values, values[:, -1:]])
        _range_band(axes, times, values, palette[name], step=step)
        mean, style = _mean(values), "steps-post" if step else "default"
        axes.plot(times, mean, color=palette[name], linewidth=2.2, drawstyle=style, solid_joinstyle="round")
        if len(known := mean[~np.isnan(mean)]):
            canvas.label_end(float(known[-1]), name, palette[name])
    axes.set_xlim(run.warmup_s, run.stop_s)
    axes.locator_params(axis="x", nbins=12 if wide else 5, steps=[1, 2, 5, 10])
    axes.xaxis.set_major_formatter(lambda value, _: f"{value:.0f} s")
    _mark_outages(axes, summaries, labels)
    return canvas


def _aligned(runs: Sequence[Series]) -> Series:
    """Values of several runs over the same times, shape (runs, times)."""
    length = min(len(times) for times, _ in runs)
    return runs[0][0][:length], np.array([values[:length] for _, values in runs])


def _mean(values: Floats) -> Floats:
    """Average over the runs. The result is nan only where no run has a value."""
    known = ~np.isnan(values)
    total = np.where(known, values, 0.0).sum(axis=0)
    with np.errstate(invalid="ignore", divide="ignore"):
        mean: Floats = total / known.sum(axis=0)
    return mean


def _mark_outages(axes: Axes, summaries: Sequence[Summary], labels: Sequence[Label]) -> None:
    for outage in shared_outages(summaries):
        end_s = outage.until(summaries[0].run.stop_s)
        axes.axvspan(outage.start_s, end_s, color=ALERT, alpha=0.10, linewidth=0, zorder=0)
        axes.axvline(outage.start_s, color=ALERT, linewidth=1, zorder=1)
    for label in labels:
        axes.annotate(
            label.text, (0.0, 1.0), xycoords="axes fraction", xytext=(label.x_px, 8 + LINE_PX * label.line),
            textcoords="offset points", color=ALERT, fontsize=SMALL_PX, fontweight="bold",
        )  # fmt: skip


def _cumulative(run: Summary, grid: Floats) -> Floats:
    """Share of all pairs delivered within each latency of `grid`."""
    known = [(q, i / QUANTILES) for i, q in enumerate(run.delivery.quantiles_s) if q is not None]
    if not known:
        return np.zeros_like(grid)
    xs, shares = (np.array(each) for each in zip(*known, strict=True))
    cumulative: Floats = np.interp(grid, xs, shares, left=0.0)
    # The last arrival falls between two stored quantiles, so end at the exact share.
    cumulative[grid >= xs[-1]] = run.delivery.ratio_ever
    return cumulative


def _range_band(axes: Axes, xs: Floats, runs: Floats, colour: str, *, step: bool = False) -> None:
    """Shade from the lowest to the highest of several runs, ignoring those without a value there."""
    if len(runs) > 1:
        low, high = np.fmin.reduce(runs), np.fmax.reduce(runs)
        axes.fill_between(xs, low, high, color=colour, alpha=0.16, linewidth=0, step="post" if step else None)
