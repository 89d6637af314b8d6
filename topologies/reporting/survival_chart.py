"""Draws delivery among survivors over the number of failures."""

from __future__ import annotations

from collections.abc import Sequence

from topologies.metrics.summary import Summary
from topologies.metrics.survivability import shared_reachability, survivability
from topologies.reporting.canvas import LETTER_PX, SMALL_PX, Canvas
from topologies.reporting.charts import label_margin_px, percent_axis
from topologies.reporting.palette import INK, PAPER, Palette


def survival(summaries: Sequence[Summary], palette: Palette) -> str:
    """survivability(k) with its intervals, and the share that was reachable at all."""
    curves = survivability(summaries)
    bounds = shared_reachability(curves)
    room = max(label_margin_px(summaries), 14.0 + LETTER_PX * len("reachable at all"))
    canvas = Canvas(480, 300, left=44, right=room, top=14, bottom=42)
    axes = canvas.axes
    ends = []
    for number, (label, bound) in enumerate(bounds.items()):
        colour = INK if len(bounds) == 1 else palette[curves[number].architecture]
        axes.plot(list(bound), list(bound.values()), "_--", color=colour, linewidth=1.2, zorder=5)
        if len(bounds) == 1:
            ends.append((bound[max(bound)], label, colour))
    for curve in curves:
        ks = [point.k for point in curve.points]
        ratios = [point.ratio for point in curve.points]
        colour = palette[curve.architecture]
        lows, highs = [p.low for p in curve.points], [p.high for p in curve.points]
        axes.fill_between(ks, lows, highs, color=colour, alpha=0.09, linewidth=0)
        axes.plot(
            ks, ratios, "o-", color=colour, linewidth=2.2, markersize=6, markeredgecolor=PAPER, clip_on=False
        )
        ends.append((ratios[-1], curve.architecture, colour))
    axes.set_ylim(0, 1.02)
    percent_axis(axes)
    axes.locator_params(axis="x", integer=True)
    axes.set_xlabel("permanently failed machines", fontsize=SMALL_PX, labelpad=6)
    canvas.label_ends(ends)
    return canvas.svg("survival", "Delivery among survivors over the number of failures", palette)
