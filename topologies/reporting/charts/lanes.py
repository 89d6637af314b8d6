"""A time line with named lanes, as inline SVG for the report or as a file for print.

It knows nothing of stores or jobs. The legend is part of the drawing, and has the styles that are used.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from textwrap import wrap
from typing import Any, NamedTuple

from topologies.formats import run_time
from topologies.reporting.charts.canvas import SMALL_PX, Canvas, abridged
from topologies.reporting.charts.images import PRINT_DPI, add_fallback_fonts, image_bytes
from topologies.reporting.charts.palette import GRID, INK, MUTED, Palette
from topologies.reporting.charts.ticks import time_axis

WIDTHS_PX = {"wide": 1040, "narrow": 380}
_PRINT_PX = 720
_LINE_PX = 14
_LETTER_PX = 6.5
_GAP_PX = 6
_CALLOUT_LINES_MAX = 4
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
    """Later ones are drawn over earlier ones."""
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

    def svgs(self, name: str) -> dict[str, str]:
        """The values of the macro `wide_or_narrow`. `name` must be unique in the page."""
        return {
            frame: _Drawing(self, width_px).canvas().svg(f"{name}-{frame}", self.title, Palette(()))
            for frame, width_px in WIDTHS_PX.items()
        }

    def image(self, target: Path) -> bytes:
        """The chart in the format that the suffix of `target` names. Raises InputError."""
        figure = _Drawing(self, _PRINT_PX, titled=True).canvas().figure
        add_fallback_fonts(figure)
        return image_bytes(figure, target, salt="lanes", dpi=PRINT_DPI)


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
        top_px = self._y_px
        for lane in chart.lanes:
            self._lane(lane, name_letters)
        self._grid = [((x, top_px), (x, self._y_px)) for x in self._ticks()]
        self._y_px += _LINE_PX + _GAP_PX
        self._legend()
        omitted = [f"Labels without room: {self._omitted}."] if self._omitted else []
        self._paragraph(" ".join([*chart.notes, *omitted]), color=MUTED)

    def canvas(self) -> Canvas:
        import numpy as np
        from matplotlib.patches import PathPatch
        from matplotlib.path import Path as Outline

        canvas = Canvas(self._width_px, self._y_px + 2, left=0, right=0, top=0, bottom=0)
        axes = canvas.axes
        axes.set(xlim=(0, canvas.width_px), ylim=(canvas.height_px, 0))
        axes.set_axis_off()
        canvas.segments(self._grid, GRID, linewidth=1, zorder=0, clip_on=False)
        for style, boxes in self._boxes.items():
            axes.add_artist(
                PathPatch(
                    Outline.make_compound_path_from_polys(np.array(boxes)), clip_on=False,
                    facecolor=(style.colour, style.opacity), edgecolor=style.colour, linestyle=style.outline,
                )
            )  # fmt: skip
        for style, points in self._points.items():
            axes.plot(*zip(*points, strict=True), style.marker, color=style.colour, ms=6, clip_on=False)
        for x, y, text, options in self._texts:
            axes.text(x, y, text, va="center", fontsize=SMALL_PX, parse_math=False, **options)
        return canvas

    def _x(self, t_s: float) -> float:
        chart = self._chart
        share = chart.share(t_s) if chart.share else (t_s - chart.start_s) / (chart.end_s - chart.start_s)
        return self._left_px + (self._right_px - self._left_px) * min(1.0, max(0.0, share))

    def _lane(self, lane: Lane, name_letters: int) -> None:
        callouts = [(self._x(mark.at_s), mark.label) for mark in lane.marks if mark.label]
        inside = []
        for span in lane.spans:
            left = self._x(span.start_s)
            fits = _LETTER_PX * len(span.label) + 4 <= self._x(span.end_s) - left
            inside.append(fits and (span.high - span.low) * lane.height_px >= SMALL_PX)
            if span.callout and not inside[-1]:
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
        lines: list[list[tuple[float, float]]] = []
        placed = []
        for x, label in sorted(labels):
            text = abridged(label, self._letters - 3)
            text_px = _LETTER_PX * (len(text) + 1)
            # A label stands right of its arrow if there is room, else left of it, else on a line above.
            rows = [(x + _GAP_PX, text, "left")]
            if x + text_px > self._width_px:
                rows = [(max(x - _GAP_PX, text_px), text, "right")]
            left, right = (x, x + text_px) if rows[0][2] == "left" else (x - text_px, x)
            if left < 0:
                left, right = 0, self._width_px
            free = (n for n, line in enumerate(lines) if all(b < left or right < a for a, b in line))
            number = next(free, len(lines))
            if number >= _CALLOUT_LINES_MAX:
                self._omitted += 1
                continue
            if number == len(lines):
                lines.append([])
            lines[number].append((left - _GAP_PX, right))
            placed.append((number, x, *rows[0], left == 0))
        for number, x, text_x, text, side, covers in placed:
            y = self._y_px + _LINE_PX * (number + 0.5)
            self._write(text_x, y, text, ha=side)
            if not covers:
                self._write(x, y, "↓", ha="center")
        self._y_px += _LINE_PX * len(lines)

    def _ticks(self) -> list[float]:
        """Write the times below the lanes, and return their places."""
        from matplotlib.figure import Figure

        chart = self._chart
        steps = max(2, int((self._right_px - self._left_px) // 80))
        if chart.share:
            labels = {t_s: run_time(t_s, 0) for t_s in self._evenly_placed(steps)}
        else:
            axis = Figure().add_subplot(xlim=(chart.start_s, chart.end_s)).xaxis
            time_axis(axis, chart.start_s, chart.end_s, steps)
            times_s = [t_s for t_s in axis.get_majorticklocs() if chart.start_s <= t_s <= chart.end_s]
            labels = {t_s: axis.get_major_formatter()(t_s) for t_s in times_s}
        for t_s, label in labels.items():
            x = min(self._x(t_s), self._width_px - _LETTER_PX * len(label) / 2)
            self._write(x, self._y_px + _LINE_PX / 2, label, ha="center", color=MUTED)
        return [self._x(t_s) for t_s in labels]

    def _evenly_placed(self, steps: int) -> list[float]:
        """The times at equal distances on an uneven axis, found by bisection."""
        assert self._chart.share is not None
        times_s = []
        for step in range(steps + 1):
            low_s, high_s = self._chart.start_s, self._chart.end_s
            for _ in range(40):
                middle_s = (low_s + high_s) / 2
                low_s, high_s = (
                    (middle_s, high_s) if self._chart.share(middle_s) < step / steps else (low_s, middle_s)
                )
            times_s.append(high_s)
        return times_s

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
        for line in wrap(text, self._letters):
            self._write(1, self._y_px + _LINE_PX / 2, line, **options)
            self._y_px += _LINE_PX

    def _box(self, style: Style, left: float, right: float, low: float, high: float) -> None:
        self._boxes[style].append([(left, low), (left, high), (right, high), (right, low)])

    def _write(self, x: float, y: float, text: str, **options: Any) -> None:
        self._texts.append((x, y, text, {"color": INK, **options}))
