"""Draws a sweep: curves over one key and the winner over two, for a page or together in one image."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from math import ceil, isfinite, isinf, log, nan
from pathlib import Path
from textwrap import fill
from typing import TYPE_CHECKING, Any, NamedTuple

from topologies.figures import RATIO, Unit
from topologies.reporting.charts.canvas import LETTER_PX, SMALL_PX, TEXT_PX, Canvas, label_margin_px
from topologies.reporting.charts.images import image_bytes
from topologies.reporting.charts.palette import GRID, INK, MUTED, PAPER, ImagePalette, Palette
from topologies.reporting.swept_keys import axis_title
from topologies.reporting.swept_values import are_numbers, value_text
from topologies.statistics.estimates import Estimate

if TYPE_CHECKING:
    from matplotlib.figure import SubFigure

CAPTION = (
    "Only the marked values were tried. A dot is the mean of the valid runs that have the figure, and a bar "
    "its 95 % confidence interval. Rings and alternating colours mark values that coincide."
)
_WIDTH_PX = 480
_HEIGHT_PX = 300
_TITLE_PX = 40
_CELL_WIDTH_PX = 104
_CELL_HEIGHT_PX = 84
_CELL_LETTERS = 15
_LOG_FACTOR = 100
"""The y-axis is logarithmic if its values are positive and span this factor."""


class Axis(NamedTuple):
    """A swept key and its values."""

    key: str
    values: Sequence[Any]

    def place(self, settings: Mapping[str, Any]) -> int:
        return self.values.index(settings[self.key])


class Cell(NamedTuple):
    """One point of a winner map."""

    text: str
    leaders: Sequence[str]


class Panel(NamedTuple):
    """A chart that is not drawn yet."""

    title: str
    draw: Callable[[Palette, SubFigure | None], Canvas]

    def svg(self, name: str, palette: Palette) -> str:
        return self.draw(palette, None).svg(name, self.title, palette)


def image(panels: Sequence[Panel], series: Sequence[str], target: Path) -> bytes:
    """The panels, two in a row, in the format that the suffix of `target` names."""
    from matplotlib.figure import Figure

    palette = ImagePalette(series)
    columns = min(2, len(panels))
    rows = ceil(len(panels) / columns)
    sample = panels[0].draw(palette, None)  # the panels of one kind have one size
    size_inches = (columns * sample.width_px / 72, rows * (_TITLE_PX + sample.height_px) / 72)
    figure = Figure(figsize=size_inches, dpi=72)
    grid = figure.add_gridspec(2 * rows, columns, height_ratios=[_TITLE_PX, sample.height_px] * rows)
    for number, panel in enumerate(panels):
        row, column = divmod(number, columns)
        title = fill(panel.title, int(sample.width_px / LETTER_PX))
        heading = figure.add_subfigure(grid[2 * row, column])
        heading.text(0.02, 0.1, title, size=TEXT_PX, weight="bold", parse_math=False)
        panel.draw(palette, figure.add_subfigure(grid[2 * row + 1, column])).finish()
    return image_bytes(figure, target, salt="sweep", dpi=144)


def curves(
    lines: Mapping[str, Mapping[int, Estimate]],
    x: Axis,
    unit: Unit,
    palette: Palette,
    within: SubFigure | None = None,
    *,
    reachable: Mapping[int, Estimate] | None = None,
    scale: Sequence[Estimate] = (),
) -> Canvas:
    """Draw estimates by their place on `x`. Only neighbouring numbers are joined by a line.

    The y-axis also covers `scale`, so that several panels can have the same one.
    """
    right_px = label_margin_px([*lines, "reachable" if reachable else ""], _WIDTH_PX) + 8
    canvas = Canvas(_WIDTH_PX, _HEIGHT_PX, left=72, right=right_px, top=14, bottom=58, within=within)
    xs = _x_axis(canvas, x)
    estimates = [estimate for line in lines.values() for estimate in line.values()]
    infinity = _y_axis(canvas, [*estimates, *scale] if estimates else [], unit)
    is_numeric = are_numbers(x.values)
    for number, (name, line) in enumerate(lines.items()):
        if not line:
            continue
        colour = palette[name]
        # A category has a width, so its dots stand side by side.
        shift = 0 if is_numeric else 0.5 * ((number + 0.5) / len(lines) - 0.5)
        means = [nan] * len(xs)
        for place, estimate in line.items():
            canvas.dot(xs[place] + shift, min(estimate.mean, infinity), name, palette, 5)
            if isfinite(estimate.mean):
                means[place] = estimate.mean
            if estimate.low < estimate.high:
                ends = [estimate.low, estimate.high]
                canvas.axes.plot([xs[place] + shift] * 2, ends, "_-", color=colour, lw=0.8, ms=9, mew=1.5)
        if is_numeric:
            canvas.line(xs, means, color=colour, linewidth=2, linestyle=palette.pattern(name).linestyle)
        canvas.label_end(min(line[max(line)].mean, infinity), name, colour)
    if reachable:
        bounds = [estimate.mean for estimate in reachable.values()]
        canvas.axes.plot([xs[place] for place in reachable], bounds, "--", color=INK, linewidth=1.2)
        canvas.label_end(bounds[-1], "reachable", INK)
    return canvas


def winner_map(
    cells: Mapping[tuple[int, int], Cell],
    x: Axis,
    y: Axis,
    palette: Palette,
    within: SubFigure | None = None,
) -> Canvas:
    """Each cell has its outcome in words, and a stripe in the colour of each leader."""
    from matplotlib.patches import Rectangle

    canvas = cell_grid(x, y, _CELL_WIDTH_PX, _CELL_HEIGHT_PX, within)
    axes = canvas.axes
    for (column, row), (text, leaders) in cells.items():
        left, bottom = column - 0.5, row - 0.5
        tint = palette[leaders[0]] if len(leaders) == 1 else GRID
        axes.add_patch(Rectangle((left, bottom), 1, 1, facecolor=tint, alpha=0.25))
        for number, name in enumerate(leaders):
            width = 1 / len(leaders)
            axes.add_patch(Rectangle((left + number * width, bottom), width, 0.12, facecolor=palette[name]))
        axes.add_patch(Rectangle((left, bottom), 1, 1, fill=False, edgecolor=PAPER, lw=4, zorder=2))
        wrapped = fill(text, _CELL_LETTERS)
        axes.text(column, row + 0.05, wrapped, ha="center", va="center", color=INK, size=SMALL_PX)
    return canvas


def cell_grid(x: Axis, y: Axis, column_px: float, row_px: float, within: SubFigure | None = None) -> Canvas:
    """An empty map, whose cells have at least this size and are centred on whole numbers."""
    columns = [value_text(value) for value in x.values]
    rows = [value_text(value) for value in y.values]
    left_px = 34 + LETTER_PX * max(map(len, rows))
    column_px = max(column_px, LETTER_PX * max(map(len, columns)))
    width_px = max(_WIDTH_PX, left_px + len(columns) * column_px)
    height_px = 52 + max(180, row_px * len(rows))
    canvas = Canvas(width_px, height_px, left=left_px, right=4, top=4, bottom=48, within=within)
    axes = canvas.axes
    axes.set(xlim=(-0.5, len(columns) - 0.5), ylim=(-0.5, len(rows) - 0.5))
    axes.set_xticks(range(len(columns)), columns, parse_math=False)
    axes.set_yticks(range(len(rows)), rows, parse_math=False)
    canvas.label_x(axis_title(x.key))
    axes.set_ylabel(axis_title(y.key), fontsize=SMALL_PX, labelpad=6, parse_math=False)
    axes.grid(visible=False)
    axes.spines["bottom"].set_visible(False)
    return canvas


def _x_axis(canvas: Canvas, x: Axis) -> Sequence[float]:
    """Label the tried values, and return their coordinates."""
    axes = canvas.axes
    texts = [value_text(value) for value in x.values]
    canvas.label_x(axis_title(x.key))
    if not are_numbers(x.values):
        letters = max(4, int(axes.bbox.width / len(texts) / (0.6 * SMALL_PX)))
        axes.set_xlim(-0.5, len(texts) - 0.5)
        axes.set_xticks(range(len(texts)), [fill(text, letters) for text in texts], parse_math=False)
        return range(len(texts))
    if _is_logarithmic(x.values):
        if x.values[0] == 0:
            axes.set_xscale("symlog", linthresh=x.values[1])
        else:
            axes.set_xscale("log")
        canvas.label_x(f"{axis_title(x.key)}, log scale")
    axes.update_datalim([(value, 1) for value in x.values])
    axes.autoscale_view()
    axes.set_xlim(axes.get_xlim())
    ticks = {}
    free_from_px = 0.0
    for value, text in zip(x.values, texts, strict=True):
        centre_px, _ = axes.transData.transform((value, 1))
        half_px = LETTER_PX * len(text) / 2 + 2
        if centre_px - half_px >= free_from_px:  # otherwise it would overlap the previous label
            ticks[value] = text
            free_from_px = centre_px + half_px
    axes.set_xticks(list(ticks), list(ticks.values()))
    axes.minorticks_off()
    return x.values


def _is_logarithmic(values: Sequence[float]) -> bool:
    """Whether the ascending values, except 0, span a factor of ten and lie more evenly on a log scale."""
    positive = [value for value in values if value > 0]
    if values[0] < 0 or len(positive) < 3 or positive[-1] < 10 * positive[0]:
        return False

    def widest_gap(places: Sequence[float]) -> float:
        return max(right - left for left, right in pairwise(places)) / (places[-1] - places[0])

    return widest_gap([log(value) for value in positive]) < widest_gap(positive)


def _y_axis(canvas: Canvas, estimates: Sequence[Estimate], unit: Unit) -> float:
    """Scale the axis, and return the height at which infinite values are drawn."""
    from matplotlib.ticker import LogLocator, MaxNLocator

    axes = canvas.axes
    if not estimates:
        axes.text(0.5, 0.5, "not measured", ha="center", color=MUTED, transform=axes.transAxes)
        axes.set_yticks([])
        return 1.0
    finite = [estimate for estimate in estimates if isfinite(estimate.mean)]
    lowest = min((estimate.mean for estimate in finite), default=0.0)
    highest = max((estimate.high for estimate in finite), default=0.0) or 1.0
    if unit is RATIO and highest <= 1:
        canvas.percent_axis()
        return 1.0
    if 0 < _LOG_FACTOR * lowest <= highest:
        axes.set_yscale("log")
        axes.set_ylabel("log scale", fontsize=SMALL_PX)
        axes.minorticks_off()
        bottom, top = lowest / 2, highest * 2
        ticks = [tick for tick in LogLocator(numticks=9).tick_values(bottom, top) if bottom <= tick <= top]
        infinity = top * (top / bottom) ** 0.12
    else:
        ticks = list(MaxNLocator(5, steps=[1, 2, 5, 10]).tick_values(min(0, lowest), highest))
        bottom, top = ticks[0], ticks[-1]
        infinity = top + 0.12 * (top - bottom)
    labels = {tick: unit.format(tick) if tick else "0" for tick in ticks}
    if any(isinf(estimate.mean) for estimate in estimates):
        labels[infinity] = "∞"
        top = infinity
    axes.set_yticks(list(labels), list(labels.values()), parse_math=False)
    axes.set_ylim(bottom, top)
    return float(infinity)
