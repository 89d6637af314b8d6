"""Draws a sweep's panels, or the latency of each kind of data, in one figure for print and for editing.

The figure has its printed size, so its text needs no scaling. Series differ in their markers and dashes,
because a page may be grey. Markers are hollow, so that those of equal values all stay visible. Each series is
one labelled line of its axes, which a user can restyle.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import ceil, inf, nan
from textwrap import fill

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine
from matplotlib.lines import Line2D

from topologies.reporting.charts.distributions import LatencyCurves, range_band
from topologies.reporting.charts.images import PAGE_INCHES, add_fallback_fonts
from topologies.reporting.charts.palette import GRID, MUTED, ImagePalette
from topologies.reporting.charts.sweep_axes import label_cells, scale_x, scale_y, side_by_side
from topologies.reporting.charts.sweeps import Curves, Panel, WinnerMap
from topologies.reporting.charts.ticks import log_ticks
from topologies.reporting.swept_values import are_numbers, value_text

TEXT_PT = 8.0
_LETTER_INCHES = 0.62 * TEXT_PT / 72
_LINE_INCHES = 1.3 * TEXT_PT / 72
_PANEL_INCHES = PAGE_INCHES / 2
_CURVES_INCHES = 2.0
"""The height of a panel of curves."""
_Y_LABELS_INCHES = 0.7
_LEGEND_KEY_LETTERS = 8
"""The room for a legend entry's line and marker."""
_CELL_LETTERS_MIN = 8
"""A map with so many columns that fewer letters fit into a cell becomes wider than a page."""


def sweep_figure(
    panels: Sequence[Panel], series: Sequence[str], new_figure: Callable[..., Figure] = Figure
) -> Figure:
    """Curves stand two in a row, so a single panel has the width of one column of a paper."""
    figure = new_figure(dpi=120, layout=ConstrainedLayoutEngine(hspace=0.06, wspace=0.04))
    palette = ImagePalette(series)
    maps = [panel for panel in panels if isinstance(panel, WinnerMap)]
    if maps:
        _draw_maps(figure, maps, palette)
    else:
        curves = [panel for panel in panels if isinstance(panel, Curves)]
        _draw_grid(figure, [(panel.title, partial(_curves, panel, palette)) for panel in curves])
    add_fallback_fonts(figure)
    return figure


def latency_figure(
    by_kind: Mapping[str, LatencyCurves], series: Sequence[str], new_figure: Callable[..., Figure] = Figure
) -> Figure:
    """A panel with the distribution of the latency for each kind of data."""
    figure = new_figure(dpi=120, layout=ConstrainedLayoutEngine(hspace=0.06, wspace=0.04))
    palette = ImagePalette(series)
    _draw_grid(figure, [(kind, partial(_latency, curves, palette)) for kind, curves in by_kind.items()])
    add_fallback_fonts(figure)
    return figure


def _draw_grid(figure: Figure, panels: Sequence[tuple[str, Callable[[Axes], dict[str, Line2D]]]]) -> None:
    """Each panel is a title, and a function that draws it and returns the line of each series."""
    columns = min(2, len(panels))
    rows = ceil(len(panels) / columns)
    keys: dict[str, Line2D] = {}
    for number, (title, draw) in enumerate(panels, 1):
        keys = draw(_add_axes(figure, (rows, columns, number), title, _PANEL_INCHES)) | keys
    width_inches = columns * _PANEL_INCHES
    legend_inches = add_legend(figure, keys, width_inches)
    figure.set_size_inches(width_inches, rows * _CURVES_INCHES + legend_inches)


def _latency(curves: LatencyCurves, palette: ImagePalette, axes: Axes) -> dict[str, Line2D]:
    grid_s = curves.grid_s
    drawn = {}
    for number, (name, shares) in enumerate(curves.shares.items()):
        marker, dashes, _ = palette.pattern(name)
        range_band(axes, grid_s, 100 * shares, palette[name])
        (drawn[name],) = axes.plot(grid_s, 100 * shares.mean(axis=0), label=name, color=palette[name], lw=1.2)
        # Each series has its markers elsewhere, so that equal curves all stay visible.
        spacing = (0.2 * (number + 0.5) / len(curves.shares), 0.2)
        drawn[name].set(linestyle=dashes, marker=marker, markersize=4.5, fillstyle="none", markevery=spacing)
    for deadline_s in curves.deadlines_s:
        axes.axvline(deadline_s, color=MUTED, linewidth=0.8)
        text = f"deadline {deadline_s:g} s"
        axes.annotate(
            text,
            (deadline_s, 0),
            (-2, 5),
            textcoords="offset points",
            rotation=90,
            ha="right",
            size=TEXT_PT - 1,
        )
    axes.set(xscale="log", xlim=(grid_s[0], grid_s[-1]), xlabel="Latency (s)")
    axes.set(ylim=(-2, 103), yticks=range(0, 101, 25), ylabel="Delivered (% of scheduled)")
    ticks = log_ticks(grid_s[0], grid_s[-1])
    axes.set_xticks(ticks, [f"{tick:g}" for tick in ticks])
    axes.tick_params(axis="x", which="minor", labelbottom=False)
    axes.grid(axis="y", color=GRID, linewidth=0.5)
    return drawn


def _curves(panel: Curves, palette: ImagePalette, axes: Axes) -> dict[str, Line2D]:
    xs = scale_x(axes, panel.x, (_PANEL_INCHES - _Y_LABELS_INCHES) / _LETTER_INCHES)
    infinity = scale_y(axes, panel.on_y_axis(), panel.unit)
    axes.grid(axis="y", color=GRID, linewidth=0.5)
    drawn = {}
    for number, (name, line) in enumerate(panel.lines.items()):
        if not line:
            continue
        marker, dashes, _ = palette.pattern(name)
        places = [x + side_by_side(panel.x, number, len(panel.lines)) for x in xs]
        style = {"color": palette[name], "marker": marker, "markersize": 5.5, "fillstyle": "none"}
        means = [nan] * len(xs)
        for place, estimate in line.items():
            if estimate.mean == inf:  # No line leads to it.
                axes.plot(places[place], infinity, clip_on=False, **style)  # type: ignore[arg-type]
                continue
            means[place] = estimate.mean
            if estimate.low < estimate.high:
                ends = [estimate.low, estimate.high]
                axes.plot([places[place]] * 2, ends, "_", ls=dashes, color=palette[name], lw=0.7, ms=5)
        (drawn[name],) = axes.plot(places, means, label=name, linewidth=1.2, clip_on=False, zorder=3)
        drawn[name].set(linestyle=dashes if are_numbers(panel.x.values) else "none", in_layout=False, **style)
    return drawn


def add_legend(figure: Figure, keys: dict[str, Line2D], width_inches: float) -> float:
    """Name the series above the panels, and return the height that this takes."""
    if not any(keys):  # The only series of a plain network has no name.
        return 0.0
    room_letters = int(width_inches / _LETTER_INCHES)
    names = [fill(name, room_letters - _LEGEND_KEY_LETTERS) for name in keys]
    columns = len(names)
    if sum(len(name) + _LEGEND_KEY_LETTERS for name in names) > room_letters:
        columns = max(1, room_letters // (max(map(len, names)) + _LEGEND_KEY_LETTERS))
    figure.legend(
        list(keys.values()), names, loc="outside upper center", ncols=columns, fontsize=TEXT_PT,
        frameon=False, handlelength=3.2, handletextpad=0.5, columnspacing=1.2,
    )  # fmt: skip
    lines = len(names) + sum(name.count("\n") for name in names)
    return (1 + ceil(lines / columns)) * _LINE_INCHES


def _draw_maps(figure: Figure, maps: Sequence[WinnerMap], palette: ImagePalette) -> None:
    x, y = maps[0].x, maps[0].y
    labels_inches = 0.4 + _LETTER_INCHES * max(len(value_text(value)) for value in y.values)
    letters_min = max(_CELL_LETTERS_MIN, *(len(value_text(value)) for value in x.values))
    # A cell has a letter's width as its margin.
    letters = max(letters_min, int((PAGE_INCHES - labels_inches) / len(x.values) / _LETTER_INCHES) - 1)
    width_inches = max(PAGE_INCHES, labels_inches + len(x.values) * (letters + 1) * _LETTER_INCHES)
    lines = 1
    for number, panel in enumerate(maps, 1):
        axes = _add_axes(figure, (len(maps), 1, number), panel.title, width_inches)
        label_cells(axes, x, y)
        axes.tick_params(length=0)
        panel.fill_cells(axes, palette, letters, TEXT_PT)
        lines = max(lines, *(text.get_text().count("\n") + 1 for text in axes.texts))
    row_inches = (lines + 2) * _LINE_INCHES
    figure.set_size_inches(width_inches, len(maps) * (0.7 + max(1.2, len(y.values) * row_inches)))


def _add_axes(figure: Figure, position: tuple[int, int, int], title: str, width_inches: float) -> Axes:
    axes = figure.add_subplot(*position)
    title_letters = int((width_inches - _Y_LABELS_INCHES) / (1.1 * _LETTER_INCHES))  # bold is wider
    axes.set_title(fill(title, title_letters), fontsize=TEXT_PT, fontweight="bold")
    axes.spines[["top", "right"]].set_visible(False)
    axes.tick_params(labelsize=TEXT_PT, length=2.5)
    axes.xaxis.label.set_fontsize(TEXT_PT)
    axes.yaxis.label.set_fontsize(TEXT_PT)
    axes.set_axisbelow(True)
    return axes
