"""Draws a sweep for a page: curves over one key, and the winner over two. `sweep_figure` is for print."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isfinite, nan
from textwrap import fill
from typing import TYPE_CHECKING, NamedTuple

from topologies.figures import Unit
from topologies.reporting.charts.canvas import LETTER_PX, SMALL_PX, Canvas, label_margin_px
from topologies.reporting.charts.palette import GRID, INK, PAPER, Palette
from topologies.reporting.charts.sweep_axes import Axis, label_cells, scale_x, scale_y, side_by_side
from topologies.reporting.swept_values import are_numbers, value_text
from topologies.statistics.estimates import Estimate

if TYPE_CHECKING:
    from matplotlib.axes import Axes

CAPTION = (
    "Only the marked values were tried. A marker is the mean of the valid runs that have the figure, and a "
    "bar its 95 % confidence interval."
)
PAGE_CAPTION = f"{CAPTION} Rings and alternating colours mark values that coincide."
_WIDTH_PX = 480
_HEIGHT_PX = 300
_CELL_WIDTH_PX = 104
_CELL_HEIGHT_PX = 84
_CELL_LETTERS = 15


class Curves(NamedTuple):
    """One figure against a swept key. Only neighbouring numbers are joined by a line."""

    title: str
    lines: Mapping[str, Mapping[int, Estimate]]
    """The estimates of each series, by their place on `x`."""
    x: Axis
    unit: Unit
    scale: Sequence[Estimate] = ()
    """The y-axis also covers these, so that several panels can have the same one."""

    def on_y_axis(self) -> list[Estimate]:
        estimates = [estimate for line in self.lines.values() for estimate in line.values()]
        return [*estimates, *self.scale] if estimates else []

    def draw(self, palette: Palette, reachable: Mapping[int, Estimate] | None = None) -> Canvas:
        right_px = label_margin_px([*self.lines, "reachable" if reachable else ""], _WIDTH_PX) + 8
        canvas = Canvas(_WIDTH_PX, _HEIGHT_PX, left=72, right=right_px, top=14, bottom=58)
        axes = canvas.axes
        xs = scale_x(axes, self.x, axes.bbox.width / (0.6 * SMALL_PX))
        infinity = scale_y(axes, self.on_y_axis(), self.unit)
        for number, (name, line) in enumerate(self.lines.items()):
            if not line:
                continue
            colour = palette[name]
            shift = side_by_side(self.x, number, len(self.lines))
            means = [nan] * len(xs)
            for place, estimate in line.items():
                canvas.dot(xs[place] + shift, min(estimate.mean, infinity), name, palette, 5)
                if isfinite(estimate.mean):
                    means[place] = estimate.mean
                if estimate.low < estimate.high:
                    ends = [estimate.low, estimate.high]
                    axes.plot([xs[place] + shift] * 2, ends, "_-", color=colour, lw=0.8, ms=9, mew=1.5)
            if are_numbers(self.x.values):
                canvas.line(xs, means, color=colour, linewidth=2, linestyle=palette.pattern(name).linestyle)
            canvas.label_end(min(line[max(line)].mean, infinity), name, colour)
        if reachable:
            bounds = [estimate.mean for estimate in reachable.values()]
            axes.plot([xs[place] for place in reachable], bounds, "--", color=INK, linewidth=1.2)
            canvas.label_end(bounds[-1], "reachable", INK)
        return canvas


class Cell(NamedTuple):
    """One point of a winner map."""

    text: str
    leaders: Sequence[str]


class WinnerMap(NamedTuple):
    """Each cell has its outcome in words, and is tinted if it has a single winner."""

    title: str
    cells: Mapping[tuple[int, int], Cell]
    x: Axis
    y: Axis

    def draw(self, palette: Palette) -> Canvas:
        """For a page, whose legend explains a stripe in the colour of each leader."""
        from matplotlib.patches import Rectangle

        canvas = cell_grid(self.x, self.y, _CELL_WIDTH_PX, _CELL_HEIGHT_PX)
        self.fill_cells(canvas.axes, palette, _CELL_LETTERS, SMALL_PX)
        for (column, row), (_, leaders) in self.cells.items():
            for number, name in enumerate(leaders):
                width = 1 / len(leaders)
                corner = (column - 0.5 + number * width, row - 0.5)
                canvas.axes.add_patch(Rectangle(corner, width, 0.12, facecolor=palette[name]))
        return canvas

    def fill_cells(self, axes: Axes, palette: Palette, line_letters: int, text_pt: float) -> None:
        from matplotlib.patches import Rectangle

        for (column, row), (text, leaders) in self.cells.items():
            left, bottom = column - 0.5, row - 0.5
            tint = palette[leaders[0]] if len(leaders) == 1 else GRID
            axes.add_patch(Rectangle((left, bottom), 1, 1, facecolor=tint, alpha=0.25))
            axes.add_patch(Rectangle((left, bottom), 1, 1, fill=False, edgecolor=PAPER, lw=4, zorder=2))
            wrapped = fill(text, line_letters)
            axes.text(column, row + 0.05, wrapped, ha="center", va="center", color=INK, size=text_pt)


Panel = Curves | WinnerMap
"""A chart that is not drawn yet."""


def cell_grid(x: Axis, y: Axis, column_px: float, row_px: float) -> Canvas:
    """An empty map, whose cells have at least this size."""
    left_px = 34 + LETTER_PX * max(len(value_text(value)) for value in y.values)
    column_px = max(column_px, LETTER_PX * max(len(value_text(value)) for value in x.values))
    width_px = max(_WIDTH_PX, left_px + len(x.values) * column_px)
    height_px = 52 + max(180, row_px * len(y.values))
    canvas = Canvas(width_px, height_px, left=left_px, right=4, top=4, bottom=48)
    label_cells(canvas.axes, x, y)
    return canvas
