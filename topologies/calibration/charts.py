"""Draws measured against simulated loss and gaps, and delivery over time."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import numpy as np
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter, PercentFormatter, StrMethodFormatter

from topologies.calibration.comparison import Reception, block_ratios
from topologies.calibration.log import Log
from topologies.calibration.results import ReceiverResult
from topologies.reporting.charts.canvas import abridged
from topologies.reporting.charts.images import PAGE_INCHES, PRINT_DPI, image_bytes
from topologies.reporting.charts.palette import GRID, INK, SERIES_COLOURS
from underlay.support.files import replacing, writing

_STYLES = (
    ("measured", INK, "o", "solid"),
    ("fitted", SERIES_COLOURS[0], "s", "dashed"),
    ("independent loss", SERIES_COLOURS[1], "x", "dotted"),
)
_LOWER_INCHES = 2.8
"""The height of the second row of panels, with the legend."""
_UNITS_S = {"days": 86_400, "hours": 3600, "minutes": 60}


def draw(log: Log, receivers: Sequence[ReceiverResult], path: Path) -> None:
    loss_inches = 1.0 + 0.28 * len(receivers)
    figure = Figure(figsize=(PAGE_INCHES, loss_inches + _LOWER_INCHES), layout="constrained")
    with rc_context({"font.size": 8}):
        panels = figure.subplot_mosaic(
            [["loss", "loss"], ["gaps", "drift"]], height_ratios=[loss_inches, _LOWER_INCHES]
        )
        _loss(panels["loss"], receivers)
        _gaps(panels["gaps"], receivers[-1])
        _drift(panels["drift"], log, receivers[-1])
        keys = panels["loss"].get_legend_handles_labels()
        figure.legend(*keys, loc="outside lower center", ncols=4, frameon=False)
        write(figure, path)


def write(figure: Figure, path: Path) -> None:
    for axes in figure.axes:
        axes.spines[["top", "right"]].set_visible(False)
        axes.grid(color=GRID, linewidth=0.5)
        axes.set_axisbelow(True)
    with writing(path), replacing(path, durable=False) as partial:
        partial.write_bytes(image_bytes(figure, path, salt="calibration", dpi=PRINT_DPI))


def _kinds(receiver: ReceiverResult) -> tuple[Reception, ...]:
    return receiver.measured, receiver.fitted, receiver.independent


def _loss(axes: Axes, receivers: Sequence[ReceiverResult]) -> None:
    rows = np.arange(len(receivers))
    # Loss is 1 minus delivery, so the ends of the interval swap.
    lows = [1 - receiver.prediction.high for receiver in receivers]
    highs = [1 - receiver.prediction.low for receiver in receivers]
    for n, (label, colour, marker, _) in enumerate(_STYLES):
        ratios = [1 - _kinds(receiver)[n].delivery_ratio for receiver in receivers]
        axes.plot(ratios, rows + (n - 1) * 0.2, marker, color=colour, label=label, ms=5, clip_on=False)
    axes.hlines(rows, lows, highs, SERIES_COLOURS[0], alpha=0.3, lw=6, label="95 % prediction interval")
    axes.set_yticks(rows, [abridged(receiver.name, 18) for receiver in receivers], parse_math=False)
    axes.set(title="Loss", ylim=(len(rows) - 0.4, -0.6), xlim=(0, None), xlabel="frames lost")
    axes.xaxis.set_major_formatter(PercentFormatter(1))


def _gaps(axes: Axes, receiver: ReceiverResult) -> None:
    for kind, (_, colour, marker, line) in zip(_kinds(receiver), _STYLES, strict=True):
        if kind.gaps:
            # Summing from the longest gap down gives the share of gaps with at least each length.
            counts = list(kind.gaps.values())
            at_least = np.flip(np.cumsum(np.flip(counts)))
            shares = at_least / sum(counts)
            axes.loglog(list(kind.gaps), shares, color=colour, ls=line, marker=marker, ms=3, ds="steps-pre")
    axes.set_title(f"Gaps, {abridged(receiver.name, 18)}", parse_math=False)
    axes.set(xlabel="consecutive frames lost", ylabel="share of gaps at least this long")
    _, right = axes.get_xlim()
    axes.set_xlim(0.9, max(right, 11))
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter(StrMethodFormatter("{x:g}"))
        axis.set_minor_formatter(NullFormatter())


def _time_unit(duration_s: float) -> tuple[str, int]:
    """The name and length of the largest unit that fits more than three times into the duration."""
    for unit, unit_s in _UNITS_S.items():
        if duration_s > 3 * unit_s:
            return unit, unit_s
    return "seconds", 1


def _drift(axes: Axes, log: Log, receiver: ReceiverResult) -> None:
    unit, unit_s = _time_unit(log.times_s[-1])
    blocks = min(len(log.times_s) // 50, 32)
    times = [part.mean() / unit_s for part in np.array_split(log.times_s, blocks)]
    axes.plot(times, block_ratios(log.combined, blocks), "o-", color=INK, ms=3)
    axes.axhline(receiver.fitted.delivery_ratio, color=SERIES_COLOURS[0], ls="dashed")
    axes.set(title="Delivery over time", xlabel=unit)
    axes.yaxis.set_major_formatter(PercentFormatter(1))
