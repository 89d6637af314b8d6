"""Draws the report's charts over time, each in a wide and a narrow form, with the faults shaded."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, pairwise
from math import ceil
from statistics import fmean

import numpy as np

from topologies.formats import SECONDS_MAX
from topologies.metrics.storage.tier import TierEffect
from topologies.metrics.summary import Summary
from topologies.reporting.charts.canvas import SMALL_PX, Canvas, label_margin_px
from topologies.reporting.charts.distributions import Floats, range_band
from topologies.reporting.charts.outage_labels import LINE_PX, outage_labels
from topologies.reporting.charts.palette import ALERT, INK, Palette
from topologies.reporting.charts.ticks import SECONDS, tick_text, time_axis
from topologies.reporting.grouping import architectures, shared_faults
from underlay.support.intervals import union

Series = tuple[Floats, Floats]
"""Times and values of one run."""

PAGE_PX = 1040
_NARROW_PX = 380
_LEFT_PX = 52
_SHADES = 4
_CHANGE_LINES = 4


def age(summaries: Sequence[Summary], palette: Palette, width_px: float = PAGE_PX) -> dict[str, str]:
    """Mean age over the sources at the sink."""

    def series(summary: Summary) -> Series:
        ages = summary.age.series
        times = ages.start_s + ages.step_s * np.arange(len(ages.mean_s), dtype=np.float64)
        return times, np.array(ages.mean_s, dtype=np.float64)

    drawings = {}
    for frame, canvas in frames(summaries, width_px):
        _lines(canvas, summaries, series, palette, step=False)
        canvas.axes.set_ylim(bottom=0)
        canvas.axes.locator_params(axis="y", nbins=5)
        canvas.axes.yaxis.set_major_formatter(lambda value, _: tick_text(value, SECONDS))
        _, top_s = canvas.axes.get_ylim()
        if top_s > SECONDS_MAX:
            time_axis(canvas.axes.yaxis, 0, top_s, 5)
        drawings[frame] = canvas.svg(f"age-{frame}", "Age of information at the sink over time", palette)
    return drawings


def delivery(summaries: Sequence[Summary], palette: Palette, width_px: float = PAGE_PX) -> dict[str, str]:
    """Share delivered within the deadline, by the time of observation."""
    drawings = {}
    for frame, canvas in frames(summaries, width_px):
        _lines(canvas, summaries, on_time_series, palette, step=True)
        canvas.percent_axis(top=1.04)
        drawings[frame] = canvas.svg(f"delivery-{frame}", "Delivery within the deadline over time", palette)
    return drawings


def on_time_series(summary: Summary) -> Series:
    """The start of each window and its on-time rate, which is nan if nothing was due in it."""
    regular = summary.scheduled_series or summary.series
    windows = [(window.start_s, window.expected, window.on_time) for window in regular.at_faults]
    if not windows:
        for n, (expected, on_time) in enumerate(zip(regular.expected, regular.on_time, strict=True)):
            windows.append((regular.start_s + n * regular.step_s, expected, on_time))
    ratios = [on_time / expected if expected else np.nan for _, expected, on_time in windows]
    return np.array([start_s for start_s, _, _ in windows]), np.array(ratios)


def throughput(summaries: Sequence[Summary], palette: Palette) -> dict[str, str]:
    """The clients' answered calls per second, with a line at each change. Every run must have clients."""

    def series(summary: Summary) -> Series:
        assert summary.clients is not None
        windows = summary.clients.series
        times = windows.start_s + windows.step_s * np.arange(len(windows.values), dtype=np.float64)
        return times, np.array(windows.values, dtype=np.float64)

    changes: set[tuple[float, str]] = set()
    for run in summaries:
        if run.changes:
            changes.update((change.at_s, change.label) for change in run.changes.each)
    drawings = {}
    for frame, canvas in frames(summaries, PAGE_PX):
        axes = canvas.axes
        _lines(canvas, summaries, series, palette, step=True)
        _, top_per_s = axes.get_ylim()
        axes.set_ylim(0, max(1.0, top_per_s))
        axes.locator_params(axis="y", nbins=5)
        axes.yaxis.set_major_formatter(lambda value, _: f"{value:.10g}/s")
        for n, (at_s, label) in enumerate(sorted(changes)):
            first_s, last_s = axes.get_xlim()
            if first_s <= at_s < last_s:
                axes.axvline(at_s, color=INK, linewidth=1, linestyle="dashed")
                axes.annotate(
                    label, (at_s, 0.0), xycoords=axes.get_xaxis_transform(),
                    xytext=(4, 6 + LINE_PX * (n % _CHANGE_LINES)), textcoords="offset points",
                    color=INK, fontsize=SMALL_PX, parse_math=False,
                )  # fmt: skip
        drawings[frame] = canvas.svg(f"throughput-{frame}", "Throughput of the clients over time", palette)
    return drawings


def write_waits(summaries: Sequence[Summary], palette: Palette, width_px: float = PAGE_PX) -> dict[str, str]:
    """The longest wait of a write in each storage fault of each run, and a line at the median of all writes.

    The scale is logarithmic. A write that was never acknowledged is drawn at the top, which is marked ∞.
    """
    waits_s = [effect.longest_s for effect in _with_writes(summaries)]
    waits_s += [run.tier.p50_s for run in summaries if run.tier.given]
    finite_s = [wait_s for wait_s in waits_s if wait_s] or [1.0]
    low_s = min(finite_s) / 3
    never_s = max(finite_s) * 10
    infinity = never_s if None in waits_s else None
    drawings = {}
    for frame, canvas in frames(summaries, width_px):
        for name, runs in architectures(summaries).items():
            _draw_waits(canvas, name, runs, palette, low_s, never_s)
        canvas.log_axis(canvas.axes.yaxis, low_s, never_s * 0.3, SECONDS, infinity=infinity)
        drawings[frame] = canvas.svg(
            f"waits-{frame}", "Longest wait of a write in each storage fault", palette
        )
    return drawings


def _draw_waits(
    canvas: Canvas, name: str, runs: Sequence[Summary], palette: Palette, low_s: float, never_s: float
) -> None:
    """Draw one architecture's dots and median. The y axis shows zero at `low_s`, and ∞ at `never_s`."""

    def height(wait_s: float | None) -> float:
        return never_s if wait_s is None else max(wait_s, low_s)

    first_s, last_s = canvas.axes.get_xlim()
    for effect in _with_writes(runs):
        middle_s = (max(first_s, effect.outage.start_s) + effect.outage.until(last_s)) / 2
        canvas.dot(middle_s, height(effect.longest_s), name, palette, size_px=7)

    medians_s = [height(run.tier.p50_s) for run in runs if run.tier.given]
    if not medians_s:
        return
    median_s = never_s if never_s in medians_s else fmean(medians_s)
    linestyle = palette.pattern(name).linestyle
    canvas.line((first_s, last_s), (median_s, median_s), color=palette[name], linestyle=linestyle)
    canvas.label_end(median_s, name, palette[name])


def _with_writes(runs: Sequence[Summary]) -> list[TierEffect]:
    return [effect for run in runs for effect in run.tier.effects if effect.given]


def fault_shares(summaries: Sequence[Summary]) -> list[tuple[float, float, float]]:
    """(start, end, share of the runs) for each period in which a fault was in effect in some run."""
    # By how much the number of runs with a fault changes at each time.
    changes: Counter[float] = Counter()
    for run in summaries:
        outage_periods = [(outage.start_s, outage.until(run.run.duration_s)) for outage in run.outages]
        for start_s, end_s in union(outage_periods):
            changes[start_s] += 1
            changes[end_s] -= 1
    periods = []
    affected = 0
    for start_s, end_s in pairwise(sorted(changes)):
        affected += changes[start_s]
        if affected:
            periods.append((start_s, end_s, affected / len(summaries)))
    return periods


def frames(
    summaries: Sequence[Summary], wide_px: float, names: Sequence[str] | None = None
) -> Iterator[tuple[str, Canvas]]:
    """Yield the wide and the narrow chart, with their time axis and the faults but without data.

    The right margin has room for `names`, which default to the architectures.
    """
    if names is None:
        names = list(architectures(summaries))
    shares = fault_shares(summaries)
    losses_s = sorted({loss.at_s for run in summaries for loss in run.disk_losses})
    first_s, last_s = _time_range(summaries, losses_s)
    named_faults = shared_faults(summaries)
    for frame, width_px, height_px in (("wide", wide_px, 270), ("narrow", _NARROW_PX, 230)):
        # A phone has no room for names beside the lines, and relies on the legend.
        line_names = names if frame == "wide" else []
        right_px = label_margin_px(line_names, width_px)
        labels = outage_labels(named_faults, first_s, last_s, width_px - _LEFT_PX - right_px, right_px)
        above_px = LINE_PX * max((label.line for label in labels), default=0)
        canvas = Canvas(
            width_px, height_px + above_px, left=_LEFT_PX, right=right_px, top=26 + above_px, bottom=30
        )
        axes = canvas.axes
        axes.set_xlim(first_s, last_s)
        time_axis(axes.xaxis, first_s, last_s, int(width_px // 90))
        _shade(canvas, shares, [max(outage.start_s, first_s) for outage in named_faults] + losses_s)
        for label in labels:
            axes.annotate(
                label.text, (0.0, 1.0), xycoords="axes fraction",
                xytext=(label.x_px, 11 + LINE_PX * label.line), textcoords="offset points",
                color=ALERT, fontsize=SMALL_PX, fontweight="bold", parse_math=False,
            )  # fmt: skip
        yield frame, canvas


def _time_range(summaries: Sequence[Summary], losses_s: Sequence[float]) -> tuple[float, float]:
    """The measurement window, widened for faults and lost disks that lie outside it."""
    first_s = min(summary.run.warmup_s for summary in summaries)
    last_s = max(summary.run.stop_s for summary in summaries)
    for summary in summaries:
        for outage in summary.outages:
            end_s = outage.until(summary.run.duration_s)
            if end_s <= first_s:
                first_s = outage.start_s
            if outage.start_s >= last_s:
                last_s = end_s
    return min([first_s, *losses_s]), max([last_s, *losses_s])


def _shade(canvas: Canvas, shares: Sequence[tuple[float, float, float]], starts_s: Sequence[float]) -> None:
    """Shade the periods with faults, darker if more runs had one. A line marks each time in `starts_s`."""
    from matplotlib.patches import PathPatch
    from matplotlib.path import Path

    def shade(period: tuple[float, float, float]) -> int:
        _, _, share = period
        return ceil(share * _SHADES)

    # With this transform, x is a time and y runs from 0 at the bottom to 1 at the top.
    upright = canvas.axes.get_xaxis_transform()
    for level, periods in groupby(sorted(shares, key=shade), key=shade):
        spans_s = union((start_s, end_s) for start_s, end_s, _ in periods)
        boxes = [((start_s, 0), (start_s, 1), (end_s, 1), (end_s, 0)) for start_s, end_s in spans_s]
        outline = Path.make_compound_path_from_polys(np.array(boxes))
        opacity = 0.03 + 0.09 * level / _SHADES
        canvas.axes.add_artist(PathPatch(outline, color=ALERT, alpha=opacity, zorder=0, transform=upright))
    canvas.segments([((t, 0), (t, 1)) for t in starts_s], ALERT, linewidth=1, zorder=1, transform=upright)


def _lines(
    canvas: Canvas,
    summaries: Sequence[Summary],
    series: Callable[[Summary], Series],
    palette: Palette,
    *,
    step: bool,
) -> None:
    """Each architecture's mean and range over the seeds."""
    for name, runs in architectures(summaries).items():
        times, values = _aligned([series(run) for run in runs])
        if not len(times):
            continue
        if step:
            # The last window is drawn to its end.
            times = np.append(times, max(times[-1], runs[0].run.stop_s))
            values = np.hstack([values, values[:, -1:]])
        range_band(canvas.axes, times, values, palette[name], step=step)
        mean = _mean(values)
        canvas.line(
            times, mean, color=palette[name], linewidth=2.2, linestyle=palette.pattern(name).linestyle,
            drawstyle="steps-post" if step else "default", solid_joinstyle="round",
        )  # fmt: skip
        known = mean[~np.isnan(mean)]
        if len(known):
            canvas.label_end(float(known[-1]), name, palette[name])


def _aligned(runs: Sequence[Series]) -> Series:
    """Resample runs to the union of their times, with shape (runs, times). A value holds until the next."""
    common = np.unique(np.concatenate([times for times, _ in runs]))
    resampled: list[Floats] = []
    for times, values in runs:
        padded_values = np.append(np.nan, values)  # nan serves the times before the run's first
        latest_indices = np.searchsorted(times, common, "right")
        resampled.append(padded_values[latest_indices])
    return common, np.array(resampled)


def _mean(values: Floats) -> Floats:
    """Average over the runs. The result is nan only where no run has a value."""
    known = ~np.isnan(values)
    total = np.where(known, values, 0.0).sum(axis=0)
    with np.errstate(invalid="ignore", divide="ignore"):
        mean: Floats = total / known.sum(axis=0)
    return mean
