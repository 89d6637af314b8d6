"""Draws a campaign's estimates as heat maps over two keys."""

from __future__ import annotations

from collections.abc import Mapping

from topologies.formats import percent
from topologies.reporting.charts.canvas import SMALL_PX, TEXT_PX, Canvas
from topologies.reporting.charts.palette import PAPER
from topologies.reporting.charts.sweep_axes import Axis
from topologies.reporting.charts.sweeps import cell_grid
from topologies.statistics.estimates import Estimate

_CELL_WIDTH_MIN_PX = 62
_CELL_HEIGHT_MIN_PX = 44


def heat_map(cells: Mapping[tuple[int, int], Estimate], x: Axis, y: Axis, lowest: float) -> Canvas:
    """Draw estimates over two keys.

    Each cell has its mean and interval. Colours run from light at 100 % to dark at `lowest`.
    """
    from matplotlib import colormaps
    from matplotlib.patches import Rectangle

    canvas = cell_grid(x, y, _CELL_WIDTH_MIN_PX, _CELL_HEIGHT_MIN_PX)
    axes = canvas.axes
    for (column, row), estimate in cells.items():
        darkness = (1 - estimate.mean) / (1 - lowest)
        colour = colormaps["OrRd"](0.04 + 0.92 * darkness)
        axes.add_patch(Rectangle((column - 0.5, row - 0.5), 1, 1, facecolor=colour, edgecolor=PAPER, lw=2))
        ink = "#ffffff" if darkness > 0.62 else "#1b1d21"  # the cells look the same in a dark page
        for text, up_px, size in (
            (percent(estimate.mean), 7, TEXT_PX + 2),
            (estimate.interval, -9, SMALL_PX),
        ):
            axes.annotate(
                text, (column, row), xytext=(0, up_px), textcoords="offset points", ha="center", va="center",
                color=ink, fontsize=size,
            )  # fmt: skip
    return canvas
