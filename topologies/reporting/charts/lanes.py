"""A time line with named lanes, as inline SVG for the report or as a file for print.

It knows nothing of stores or jobs. The legend is part of the drawing, and has the styles that are used.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from textwrap import wrap
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from topologies.formats import SECONDS_MAX, run_time
from topologies.reporting.charts.canvas import SMALL_PX, Canvas, abridged
from topologies.reporting.charts.images import PAGE_INCHES, add_fallback_fonts
from topologies.reporting.charts.palette import GRID, INK, MUTED, Palette
from topologies.reporting.charts.ticks import time_axis

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

WIDTHS_PX = {"wide": 1040, "narrow": 380}
_PRINT_PX = 640
_LINE_PX = 14
_LETTER_PX = 6.5
_GAP_PX = 6
_CALLOUT_LINES_MAX = 6
_SPAN_PX_MIN = 1.5


class Style(NamedTuple):
    name: str
    """Its entry in the legend. Empty for none."""
    colour: str
    """RED, INK, MUTED or one of SERIES_COLOURS."""
    opacity: float = 0.3
    """Of a span's fill. Labels are hard to read above 0.5."""
    outline: str = "none"
    """A span's edge: "solid", "dashed" or "dotted". It tells styles apart in grey print."""
    marker: str = ""
    """A mark's shape, by matplotlib's name."""


class Span(NamedTuple):
    start_s: float
    end_s: float
    style: Style
    label: str = ""
    """Written inside, if it fits."""
    callout: bool = False
    """Write the label above the lane if it does not fit inside."""
    low: float = 0.0
    high: float = 1.0
    """The part of the lane's height that it covers, from the bottom."""


class Mark(NamedTuple):
    at_s: float
    style: Style
    label: str = ""
    """Written above the lane."""


class Lane(NamedTuple):
    name: str
    spans: Sequence[Span] = ()
    """They are drawn style by style, in the order of first use in the chart. Bare outlines come last."""
    marks: Sequence[Mark] = ()
    height_px: float = 20


class Chart(NamedTuple):
    title: str
    """Drawn in print only, since a page has a caption."""
    lanes: Sequence[Lane]
    start_s: float
    end_s: float
    share: Callable[[float], float] | None = None
    """Where a time lies on the axis, from 0 to 1, if time does not pass evenly."""
    notes: Sequence[str] = ()
    """Sentences below the legend."""
    ticks: Mapping[float, str] | None = None
    """The times to label, the most important first. Those without room are left out."""

    def svgs(self, name: str) -> dict[str, str]:
        """The values of the macro `wide_or_narrow`. `name` must be unique in the page."""
        drawings = {}
        for frame, width_px in WIDTHS_PX.items():
            drawing = _Drawing(self, width_px)
            canvas = Canvas(width_px, drawing.height_px, left=0, right=0, top=0, bottom=0)
            drawing.paint(canvas.axes, 1.0)
            drawings[frame] = canvas.svg(f"{name}-{frame}", self.title, Palette(()))
        return drawings


def time_text(t_s: float, end_s: float, digits: int = 1) -> str:
    """A time in the unit of an axis that ends at `end_s`.

    >>> time_text(130, 180), time_text(130, 3600)
    ('130.0 s', '2 min 10 s')
    """
    return f"{t_s:.{digits}f} s" if end_s <= SECONDS_MAX else run_time(t_s, digits)


def lanes_figure(charts: Sequence[Chart], new_figure: Callable[..., Figure] | None = None) -> Figure:
    """The charts one below the other, as wide as the text of a printed page."""
    from matplotlib.figure import Figure

    drawings = [_Drawing(chart, _PRINT_PX, titled=True) for chart in charts]
    heights_px = [drawing.height_px for drawing in drawings]
    inches = PAGE_INCHES / _PRINT_PX
    figure = (new_figure or Figure)(figsize=(PAGE_INCHES, sum(heights_px) * inches), dpi=120)
    grid = figure.add_gridspec(
        len(charts), left=0, right=1, top=1, bottom=0, hspace=0, height_ratios=heights_px
    )
    for row, drawing in enumerate(drawings):
        drawing.paint(figure.add_subplot(grid[row]), 72 * inches)
    add_fallback_fonts(figure)
    return figure


class _Drawing:
    """Lays a chart out from top to bottom. Coordinates are pixels from the top left corner."""

    def __init__(self, chart: Chart, width_px: float, *, titled: bool = False) -> None:
        self._chart, self._width_px = chart, width_px
        self._letters = int(width_px / _LETTER_PX)
        name_letters = min(max((len(lane.name) for lane in chart.lanes), default=0), self._letters // 4)
        self._left_px, self._right_px = (name_letters + 2) * _LETTER_PX, width_px - 20
        self._boxes: defaultdict[Style, list[list[tuple[float, float]]]] = defaultdict(list)
        self._points: defaultdict[Style, list[tuple[float, float]]] = defaultdict(list)
        self._texts: list[tuple[float, float, str, dict[str, Any]]] = []
        self._omitted = 0
        self._y_px = 2.0
        if titled:
            self._paragraph(chart.title, fontweight="bold")
            self._y_px += _GAP_PX
        top_px = self._y_px
        for lane in chart.lanes:
            self._lane(lane, name_letters)
        ticks_px = self._ticks()
        self._grid = ticks_px, top_px, self._y_px  # a vertical line at each tick, across all lanes
        self._y_px += _LINE_PX + _GAP_PX
        self._legend()
        omitted = [f"Labels without room: {self._omitted}."] if self._omitted else []
        self._paragraph(" ".join([*chart.notes, *omitted]), color=MUTED)
        self.height_px = self._y_px + _GAP_PX

    def paint(self, axes: Axes, points_per_px: float) -> None:
        from matplotlib.patches import PathPatch
        from matplotlib.path import Path

        axes.set(xlim=(0, self._width_px), ylim=(self.height_px, 0))
        axes.set_axis_off()
        lines: dict[str, Any] = {"linewidth": points_per_px, "clip_on": False}
        axes.vlines(*self._grid, GRID, zorder=0, **lines)
        # Bare outlines come last, so that no other edge covers them.
        for style, boxes in sorted(self._boxes.items(), key=lambda item: not item[0].opacity):
            if style.opacity or style.outline != "none":
                outline = Path.make_compound_path_from_polys(np.array(boxes))
                fill = style.colour, style.opacity
                axes.add_artist(PathPatch(outline, fc=fill, ec=style.colour, ls=style.outline, **lines))
        for style, points in self._points.items():
            axes.plot(
                *zip(*points, strict=True), style.marker, color=style.colour, ms=7 * points_per_px, **lines
            )
        for x, y, text, options in self._texts:
            axes.text(x, y, text, va="center", fontsize=SMALL_PX * points_per_px, parse_math=False, **options)

    def _x(self, t_s: float) -> float:
        chart = self._chart
        share = chart.share(t_s) if chart.share else (t_s - chart.start_s) / (chart.end_s - chart.start_s)
        return self._left_px + (self._right_px - self._left_px) * min(1.0, max(0.0, share))

    def _lane(self, lane: Lane, name_letters: int) -> None:
        callouts = [(self._x(mark.at_s), mark.label) for mark in lane.marks if mark.label]
        marks_px = [self._x(mark.at_s) for mark in lane.marks]
        inside = []
        for span in lane.spans:
            left = self._x(span.start_s)
            right = left + _LETTER_PX * len(span.label) + 4
            fits = right <= self._x(span.end_s) and not any(left < x < right for x in marks_px)
            inside.append(fits and (span.high - span.low) * lane.height_px >= SMALL_PX)
            if span.callout and span.label and not inside[-1]:
                callouts.append((left, span.label))
        self._callouts(callouts)
        bottom = self._y_px + lane.height_px
        middle = bottom - lane.height_px / 2
        self._write(self._left_px - _GAP_PX, middle, abridged(lane.name, name_letters), ha="right")
        for span, labelled in zip(lane.spans, inside, strict=True):
            left = self._x(span.start_s)
            low, high = bottom - span.low * lane.height_px, bottom - span.high * lane.height_px
            self._box(span.style, left, max(self._x(span.end_s), left + _SPAN_PX_MIN), low, high)
            if labelled:
                self._write(left + 3, (low + high) / 2, span.label)
        for mark in lane.marks:
            self._points[mark.style].append((self._x(mark.at_s), middle))
        self._y_px = bottom + _GAP_PX

    def _callouts(self, labels: Sequence[tuple[float, str]]) -> None:
        """Write labels above a lane, each with an arrow at its time, on as few lines as possible."""
        taken: list[tuple[int, float, float]] = []  # line, left and right
        for x, label in sorted(labels):
            # A label stands right of its arrow if it fits there, and otherwise on the side with more room.
            on_right = x + _LETTER_PX * (len(label) + 2) <= self._width_px or x < self._width_px / 2
            room_px = self._width_px - x if on_right else x
            rows = _wrapped(label, int(room_px / _LETTER_PX) - 1)
            text_px = _LETTER_PX * (max(map(len, rows)) + 2)
            left, right = (x - _GAP_PX, x + text_px) if on_right else (x - text_px, x + _GAP_PX)
            busy = {line for line, from_px, to_px in taken if from_px < right and left < to_px}
            first = next(line for line in count() if busy.isdisjoint(range(line, line + len(rows))))
            if first + len(rows) > _CALLOUT_LINES_MAX:
                self._omitted += 1
                continue
            for line, row in enumerate(rows, first):
                taken.append((line, left, right))
                y = self._y_px + _LINE_PX * (line + 0.5)
                self._write(
                    x + (_GAP_PX if on_right else -_GAP_PX), y, row, ha="left" if on_right else "right"
                )
            self._write(x, self._y_px + _LINE_PX * (first + len(rows) - 0.5), "↓", ha="center")
        self._y_px += _LINE_PX * max((line + 1 for line, _, _ in taken), default=0)

    def _ticks(self) -> list[float]:
        """Write the times below the lanes, and return their places."""
        from matplotlib.figure import Figure

        chart = self._chart
        steps = max(2, int((self._right_px - self._left_px) // 80))
        if chart.ticks:
            labels: dict[float, str] = {}
            room_px = _LETTER_PX * (max(map(len, chart.ticks.values())) + 3)
            for t_s, label in chart.ticks.items():
                if all(abs(self._x(t_s) - self._x(other_s)) > room_px for other_s in labels):
                    labels[t_s] = label
        else:
            axis = Figure().add_subplot(xlim=(chart.start_s, chart.end_s)).xaxis
            time_axis(axis, chart.start_s, chart.end_s, steps)
            times_s = [t_s for t_s in axis.get_majorticklocs() if chart.start_s <= t_s <= chart.end_s]
            labels = {t_s: axis.get_major_formatter()(t_s) for t_s in times_s}
        for t_s, label in labels.items():
            x = min(self._x(t_s), self._width_px - _LETTER_PX * len(label) / 2)
            self._write(x, self._y_px + _LINE_PX / 2, label, ha="center", color=MUTED)
        return [self._x(t_s) for t_s in labels]

    def _legend(self) -> None:
        x = 0.0
        for style in [style for style in (*self._boxes, *self._points) if style.name]:
            entry_px = 30 + _LETTER_PX * len(style.name)
            if x and x + entry_px > self._width_px:
                x = 0.0
                self._y_px += _LINE_PX + 2
            y = self._y_px + _LINE_PX / 2
            if style.marker:
                self._points[style].append((x + 8, y))
            else:
                self._box(style, x + 1, x + 15, y + 5, y - 5)
            self._write(x + 20, y, style.name)
            x += entry_px
        self._y_px += _LINE_PX + _GAP_PX

    def _paragraph(self, text: str, **options: Any) -> None:
        for line in _wrapped(text, self._letters):
            self._write(1, self._y_px + _LINE_PX / 2, line, **options)
            self._y_px += _LINE_PX

    def _box(self, style: Style, left: float, right: float, low: float, high: float) -> None:
        self._boxes[style].append([(left, low), (left, high), (right, high), (right, low)])

    def _write(self, x: float, y: float, text: str, **options: Any) -> None:
        self._texts.append((x, y, text, {"color": INK, **options}))


def _wrapped(text: str, letters: int) -> list[str]:
    """Break a text into lines, but not between a number and its unit.

    >>> _wrapped("down from 30.0 s on", 14)
    ['down from', '30.0 s on']
    """
    lines = wrap(re.sub(r"(?<=\d) (?=%|(?:m?s|min|h|d|[kMG]?B)\b)", "\0", text), letters)
    return [line.replace("\0", " ") for line in lines]
