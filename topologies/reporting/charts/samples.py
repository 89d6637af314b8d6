"""Draws the samples of a run's programs over time, with the faults marked, for a page and for print.

Samples with values are a line for each series, which is broken at gaps. Samples without are upright marks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from msgspec.structs import replace

from topologies.figures import STATISTICS
from topologies.metrics.program_figures import INTERRUPTION_FACTOR, Series, by_name, series_of
from topologies.metrics.records.trace_data import TraceData
from topologies.reporting.charts import time_charts
from topologies.reporting.charts.canvas import abridged
from topologies.reporting.charts.distributions import Floats
from topologies.reporting.charts.images import PAGE_INCHES, add_fallback_fonts
from topologies.reporting.charts.outage_labels import outage_labels
from topologies.reporting.charts.palette import GRID, MUTED, ImagePalette, Palette
from topologies.reporting.charts.sweep_figure import TEXT_PT, add_legend
from topologies.reporting.charts.ticks import time_axis
from topologies.reporting.shown_runs import ShownRun
from underlay.errors import InputError, unknown

Samples = Mapping[str, Mapping[str, Series]]
"""By figure, and by the name of the series."""

CAPTION = "A line ends at a gap in the samples. An upright mark is a sample without a value."
_COLUMNS = 1000
"""A chart tells this many times apart."""
_LANES_NAMED_MAX = 12
_PANEL_INCHES = 1.5
_LABELS_PX = 500
"""The width of a printed panel, on the scale of the letters that `outage_labels` assumes."""
_FAULT = "#b3261e"
_INVALID = "INVALID run: these samples may describe the machine, and not the network"


def samples_of(run: ShownRun) -> Samples:
    """Raises InputError."""
    found = series_of(TraceData.of(run.folder)) if run.manifest.sample_sources else {}
    return {figure: by_name(by_source) for figure, by_source in found.items()}


def swept_samples(runs: Mapping[str, ShownRun], figure: str) -> Samples:
    """One figure's series in all these runs, named after their runs. Raises InputError."""
    lines: dict[str, Series] = {}
    for point, run in runs.items():
        own = samples_of(run).get(figure, {})
        lines |= {f"{point}, {name}" if len(own) > 1 else point: series for name, series in own.items()}
    return {figure: lines}


def chosen_samples(run: ShownRun, name: str | None) -> Samples:
    """The samples that a figure or one of its columns is about, or else all. Raises InputError."""
    samples = samples_of(run)
    if not samples:
        hint = "add `figures` to a [[program]], use --figure store or job, or give the folder of a sweep"
        raise InputError("the run has no samples to draw", file=run.folder, key="--plot", hint=hint)
    if name is None:
        return samples
    choices: dict[str, Samples] = {figure: {figure: by_series} for figure, by_series in samples.items()}
    for figure, by_series in samples.items():
        for statistic in STATISTICS:
            choices.setdefault(f"{figure}_{statistic}", {figure: by_series})
        # `samples` has the series in the order of their sources.
        devices = [source.device for source in run.manifest.sample_sources if source.figure == figure]
        for device, (line, series) in zip(devices, by_series.items(), strict=True):
            for statistic in STATISTICS:
                column = f"{figure}_{statistic}_of_{device}"
                choices[column] = {figure: {**choices.get(column, {}).get(figure, {}), line: series}}
    if name not in choices:
        raise unknown("figure", name, list(choices), "--figure")
    return choices[name]


def page_charts(
    run: ShownRun, figure: str, by_series: Mapping[str, Series], palette: Palette, name: str
) -> dict[str, str]:
    """The wide and the narrow chart of one figure. `name` must be unique in the page."""
    end_s = run.manifest.duration_s
    whole = replace(run.summary, run=replace(run.summary.run, warmup_s=0.0, stop_s=end_s))
    drawings = {}
    for frame, canvas in time_charts.frames([whole], time_charts.PAGE_PX, names=()):
        _draw(canvas.axes, by_series, palette, end_s, width=1.5)
        if np.isnan(np.concatenate([series.values for series in by_series.values()])).all():
            # The margin is narrow, and the legend has the whole names.
            lanes = [abridged(label.get_text(), 7) for label in canvas.axes.get_yticklabels()]
            canvas.axes.set_yticklabels(lanes, parse_math=False)
        drawings[frame] = canvas.svg(f"{name}-{frame}", f"{figure} over time", palette)
    return drawings


def samples_figure(
    runs: Sequence[ShownRun], samples: Samples, new_figure: Callable[..., Figure] = Figure
) -> Figure:
    """A panel for each figure, at the width of a printed page. It marks the faults that all runs share."""
    figure = new_figure(dpi=120, layout="constrained")
    palette = ImagePalette(name for by_series in samples.values() for name in by_series)
    end_s = max(run.manifest.duration_s for run in runs)
    spans = [[(each.label, round(each.until(end_s), 1)) for each in run.summary.outages] for run in runs]
    outages = [
        outage
        for outage, span in zip(runs[0].summary.outages, spans[0], strict=True)
        if all(span in others for others in spans)
    ]
    panels = figure.subplots(len(samples), sharex=True, squeeze=False)[:, 0]
    keys: dict[str, Line2D] = {}
    for axes, (name, by_series) in zip(panels, samples.items(), strict=True):
        keys |= _draw(axes, by_series, palette, end_s, width=0.9)
        axes.set_ylabel(name, fontsize=TEXT_PT)
        axes.spines[["top", "right"]].set_visible(False)
        axes.tick_params(labelsize=TEXT_PT, length=2.5)
        axes.set(axisbelow=True, xlim=(0, end_s))
        for outage in outages:
            axes.axvspan(outage.start_s, outage.until(end_s), color=_FAULT, alpha=0.1, linewidth=0, zorder=0)
            axes.axvline(outage.start_s, color=_FAULT, linewidth=0.6, zorder=1)
    time_axis(panels[-1].xaxis, 0, end_s, 10)
    panels[-1].set_xlabel("time", fontsize=TEXT_PT)
    labels = outage_labels(outages, 0, end_s, _LABELS_PX, 0)
    for label in labels:
        panels[0].annotate(
            label.text, (label.x_px / _LABELS_PX, 1), xycoords="axes fraction", color=_FAULT,
            xytext=(0, 3 + 1.2 * TEXT_PT * label.line), textcoords="offset points", fontsize=TEXT_PT,
        )  # fmt: skip
    labels_inches = 1.2 * TEXT_PT / 72 * max((label.line + 1 for label in labels), default=0)
    legend_inches = add_legend(figure, keys, PAGE_INCHES)
    figure.set_size_inches(PAGE_INCHES, 0.4 + len(panels) * _PANEL_INCHES + labels_inches + legend_inches)
    if any(run.manifest.is_unreliable for run in runs):
        figure.suptitle(_INVALID, color=_FAULT, fontsize=TEXT_PT)
    figure.align_ylabels()
    add_fallback_fonts(figure)
    return figure


def thinned(series: Series, end_s: float) -> tuple[Floats, Floats]:
    """The line through the samples with values. NaN breaks it at each gap that the chart can show.

    Of the samples in one column of the chart, the first, the lowest, the highest and the last are kept.
    """
    has_value = ~np.isnan(series.values)
    times_s, values = series.times_s[has_value], series.values[has_value]
    if not len(times_s):
        return times_s, values
    gaps_s = np.diff(times_s)
    usual_s = float(np.median(gaps_s[gaps_s > 0])) if gaps_s.any() else 0.0
    is_gap = gaps_s > max(INTERRUPTION_FACTOR * usual_s, end_s / _COLUMNS)
    columns = _columns(times_s, end_s)
    firsts = np.flatnonzero(np.diff(columns, prepend=-1))
    lasts = np.append(firsts[1:], len(columns)) - 1
    by_value = np.lexsort((values, columns))
    kept = np.unique(np.concatenate([firsts, lasts, by_value[firsts], by_value[lasts]]))
    # A gap is wider than a column, so the samples at both its ends are kept.
    breaks = np.searchsorted(kept, np.flatnonzero(is_gap)) + 1
    return np.insert(times_s[kept], breaks, np.nan), np.insert(values[kept], breaks, np.nan)


def _draw(
    axes: Axes, by_series: Mapping[str, Series], palette: Palette, end_s: float, width: float
) -> dict[str, Line2D]:
    """Return the line of each series that has values."""
    lines = {}
    has_values = any(not np.isnan(series.values).all() for series in by_series.values())
    lanes: list[float] = []
    for n, (name, series) in enumerate(by_series.items()):
        colour = palette[name]
        times_s, values = thinned(series, end_s)
        if len(times_s):
            # A sample between two gaps has no line, so it needs a dot.
            is_break = np.isnan(np.pad(values, 1, constant_values=np.nan))
            (lines[name],) = axes.plot(
                times_s, values, color=colour, linewidth=width, linestyle=palette.pattern(name).linestyle,
                marker=".", markersize=3 * width, markevery=is_break[:-2] & is_break[2:], label=name,
            )  # fmt: skip
        marks_s = series.times_s[np.isnan(series.values)]
        _, firsts = np.unique(_columns(marks_s, end_s), return_index=True)
        # Each series has a lane. Together they fill the chart, or its lowest tenth if there are values too.
        lane = (0.1 if has_values else 1.0) / len(by_series)
        lanes.append(lane * (len(by_series) - n - 0.5))
        bottom, top = lanes[-1] - 0.3 * lane, lanes[-1] + 0.3 * lane
        xs = np.repeat(marks_s[firsts], 3)
        ys = np.tile([bottom, top, np.nan], len(firsts))
        upright = axes.get_xaxis_transform()
        axes.plot(xs, ys, color=colour, lw=0.8 * width, solid_capstyle="butt", snap=False, transform=upright)
    if has_values:
        low, high = axes.get_ylim()
        axes.set_ylim(0 if axes.dataLim.ymin >= 0 else low, high + 0.05 * abs(high))
        axes.locator_params(axis="y", nbins=5)
        axes.yaxis.set_major_formatter(lambda value, _: f"{value:,.10g}")
        axes.grid(axis="y", color=GRID, linewidth=0.5 * width)
        return lines
    names: Sequence[str] = list(by_series) if len(by_series) <= _LANES_NAMED_MAX else ()
    axes.set_ylim(0, 1)
    axes.set_yticks(lanes[: len(names)], names, parse_math=False)
    axes.grid(visible=False)
    if not any(len(series.times_s) for series in by_series.values()):
        axes.text(
            0.5, 0.5, "no line matched", ha="center", color=MUTED, size=TEXT_PT, transform=axes.transAxes
        )
    return lines


def _columns(times_s: Floats, end_s: float) -> Floats:
    return np.floor(times_s * _COLUMNS / end_s)
