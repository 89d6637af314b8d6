"""Plots a job's result as lines over time or as bars by key. `job_layout` decides what is shown.

A job usually gives one row for each key, such as a device, and each window of time. Each key becomes a line,
which breaks where rows are missing. A job can also fill a window without readings with an estimate. Its row
then has 0 in the column `n`, the number of readings, and the line is dotted there.

A single line gets a band from `min` to `max`. A result that has only counts and sums (`Layout.has_counts`),
and more keys than there are colours, becomes a heat map with a row for each key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import tzinfo
from itertools import pairwise
from math import inf, isfinite, isnan, nan
from operator import itemgetter
from pathlib import Path
from re import split
from statistics import median_low
from typing import TYPE_CHECKING, Literal

from edge.sensors.datasets import SENSOR_UNITS
from gateway.mapreduce.output.results import Table
from gateway.times import zone_of
from topologies.job_results import JobResult, file_name, read_jobs
from topologies.manifest import Manifest
from topologies.reporting.charts.images import (
    PAGE_INCHES,
    PRINT_DPI,
    add_fallback_fonts,
    characters_of,
    fallback_fonts,
    format_of,
    image_bytes,
)
from topologies.reporting.charts.job_layout import Layout, Row, is_number, time_s
from topologies.reporting.charts.line_labels import LineEnd, label_ends
from topologies.reporting.charts.overlaps import alternate_colours
from topologies.reporting.charts.palette import GRID, INK, MARKERS, SERIES_COLOURS
from topologies.reporting.device_labels import NO_LABELS, DeviceLabels
from underlay.support.install_hints import system_package_hint

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D

LINES_MAX = len(SERIES_COLOURS)
"""Further lines are drawn in grey."""
BARS_MAX = 30
COUNTED_MAX = 80
"""The bars or rows of a chart of counts, which should hold a site's list of species."""
PANELS_MAX = 6
_NAME_LENGTH_MAX = 40
_PANEL_LABEL_LENGTH_MAX = 26
"""A longer label would be higher than one of several panels."""
_VECTOR_CELLS_MAX = 5000
_SHORT_LINE_POINTS = 40
"""A line with fewer points marks all of them."""
_MARKED_POINTS = 10
"""One of several long lines marks about so many points, which tell it from the others in grey."""
_MARKERS = dict(zip(SERIES_COLOURS, MARKERS, strict=True))
_GAP_STEPS = 1.6
"""A line breaks between points that are more than this many usual steps apart."""
_DAY_S = 86_400
_PERIODS = {1 / 24: "hourly", 1: "daily", 7: "weekly", 365.25 / 12: "monthly", 365.25: "yearly"}
"""The title of the job `hourly`, by the days in its window."""
_READING_COLUMNS = {
    "hourly": ("mean", "min", "max"),
    "percentiles": ("p50", "p90", "p99"),
    "resample": ("value",),
}
"""By ready-made job, the columns that have the unit of the readings."""

Point = tuple[float, Row]
"""A time in days, and the row for it."""


def job_figure(
    name: str,
    table: Table,
    window_s: float,
    *,
    columns: Sequence[str] = (),
    units: Mapping[str, str] = SENSOR_UNITS,
    column_units: Mapping[str, str] | None = None,
    reading_columns: Sequence[str] = (),
    unit: str = "",
    timezone: str = "",
    heading: str = "",
    with_truth: bool = False,
    for_display: bool = False,
) -> Figure | None:
    """Plot a result. Returns None if it has no numbers. Raises InputError if one of `columns` has none.

    Args:
        window_s: if not 0, the last key column is a time.
        units: the units of the readings, by kind or field.
        column_units: the units of whole columns. They override `units`.
        reading_columns: the columns that have the unit of the readings. Known for ready-made jobs.
        unit: overrides all units.
        heading: the input column that was aggregated. It labels the axis if there is only one kind.
        with_truth: whether the table comes from `--truth`. The true values are then drawn too.
        for_display: whether to make a `cell_figure`.
    """
    layout = Layout(table, window_s, zone_of(timezone or ""), columns, with_truth=with_truth)
    if not layout.drawn:
        return None
    panels = layout.panels[:PANELS_MAX]
    notes = []
    if len(layout.panels) > PANELS_MAX:
        notes.append(f"{PANELS_MAX} of {len(layout.panels)} panels")
    figure = _empty_figure(layout, len(panels), for_display=for_display)
    reading_columns = reading_columns or _READING_COLUMNS.get(name, ())
    panels_by_unit: dict[str, list[Axes]] = {}
    colours = _colours(layout, panels)
    line_ends: dict[Axes, list[LineEnd]] = {}
    for axes, (subject, index) in zip(figure.axes, panels, strict=True):
        column = table.columns[index]
        kind = layout.kinds[subject]
        known_unit = units.get(column, "")
        if column in reading_columns:
            known_unit = _unit_of_readings(units, kind, heading)
            if heading and len(set(layout.kinds.values())) == 1:
                kind = heading
        if column_units:
            known_unit = column_units.get(column, known_unit)
        shown_unit = unit or known_unit
        quantity = _quantity(kind, column, shown_unit)
        panel_notes, line_ends[axes] = _panel(axes, layout, subject, index, quantity, colours)
        notes += panel_notes
        if shown_unit:
            panels_by_unit.setdefault(shown_unit, []).append(axes)

    if layout.time is None:
        for same_unit in panels_by_unit.values():
            _share_scale(same_unit)
    else:
        if with_truth and len(set(layout.kinds.values())) == 1:  # Equal errors should look equally large.
            for first, *others in panels_by_unit.values():
                for axes in others:
                    axes.sharey(first)
                first.autoscale(axis="y")
        time_label = "start of window" if window_s else table.columns[layout.time]
        _time_axis(figure.axes[-1], time_label, layout.zone)
    for axes, ends in line_ends.items():  # Only now are the ranges of shared axes final.
        label_ends(axes, ends)
    runs = [layout.runs[subject] for subject, _ in panels]
    _add_titles(figure, _title(name, layout, notes), runs, for_display=for_display)
    add_fallback_fonts(figure)
    return figure


def save_figure(figure: Figure, path: Path) -> str:
    """Save as SVG, PNG or PDF. Returns a warning if characters could not be drawn, else an empty string."""
    _, lacking = fallback_fonts(characters_of(figure))
    # An SVG can leave the text to the viewer's fonts.
    path.write_bytes(image_bytes(figure, path, salt="job", outlines=not lacking, dpi=PRINT_DPI))
    if format_of(path) == "svg" or not lacking:
        return ""
    return f"no installed font has {lacking[:10]!r}; plot to .svg, or {system_package_hint('Noto fonts')}"


def draw_results(folder: Path) -> None:
    """Write `job-<name>.svg` for each job of a run that has a result."""
    jobs = read_jobs(folder)
    labels = DeviceLabels.of([Manifest.read(folder)])
    for n, job in enumerate(jobs):
        if not job.digest:
            continue
        figure = figure_of(job, labels)
        if figure is not None:
            save_figure(figure, folder / file_name(jobs, n, ".svg"))


def figure_of(job: JobResult, labels: DeviceLabels = NO_LABELS) -> Figure | None:
    """The plot of a run's job."""
    units = SENSOR_UNITS | job.replayed_units
    return job_figure(job.name, labels.in_table(job.table), job.window_s, units=units, timezone=job.timezone)


def _unit_of_readings(units: Mapping[str, str], kind: str, heading: str) -> str:
    if heading:
        return units.get(heading, "")
    return units.get(kind) or units.get("value", "")


def _share_scale(panels: Sequence[Axes]) -> None:
    """Give equal values bars of equal length in all `panels`."""
    limits = [limit for axes in panels for limit in axes.get_xlim()]
    for axes in panels:
        axes.set_xlim(min(limits), max(limits))


def _title(name: str, layout: Layout, notes: Sequence[str]) -> str:
    if name == "hourly":
        name = _PERIODS.get(layout.window_s / _DAY_S, "windows")
    title = f"{name}: {layout.title}"
    if notes:
        title += f"  ({'; '.join(dict.fromkeys(notes))})"
    return title


def _add_titles(figure: Figure, title: str, runs: Sequence[str], *, for_display: bool) -> None:
    """`runs` names the run of each panel, if the result is that of a comparison."""
    if any(runs):
        figure.suptitle(title, color=INK, fontsize=10, fontweight="bold", wrap=True)
        for axes, run in zip(figure.axes, runs, strict=True):
            axes.set_title(run, loc="left", color=INK, fontsize=9.5)
    else:
        # In a notebook, a call of `set_title` should replace it.
        place: Literal["center", "left"] = "center" if for_display else "left"
        figure.axes[0].set_title(title, loc=place, color=INK, fontsize=10, fontweight="bold", wrap=True)


def _empty_figure(layout: Layout, panels: int, *, for_display: bool) -> Figure:
    from matplotlib.figure import Figure

    new_figure: Callable[..., Figure] = Figure
    if for_display:
        from topologies.reporting.charts.cell_figure import cell_figure  # imports pyplot

        new_figure = cell_figure
    panel_inches = 2.0
    if layout.time is None:
        rows_max = max(len(rows) for rows in layout.rows.values())
        bar_count = min(_keys_max(layout), rows_max)
        panel_inches = max(1.5, 0.15 * bar_count)
    else:
        heat_map_rows = _heat_map_rows(layout)
        if heat_map_rows:
            panel_inches = 0.8 + 0.15 * heat_map_rows
    if any(layout.runs.values()):
        panel_inches += 0.25  # for its title
    size_inches = (PAGE_INCHES, max(3.8, 0.8 + panel_inches * panels))
    figure = new_figure(figsize=size_inches, dpi=120, layout="constrained")
    figure.subplots(panels, sharex=layout.time is not None)
    return figure


def _keys_max(layout: Layout) -> int:
    return COUNTED_MAX if layout.has_counts else BARS_MAX


def _heat_map_rows(layout: Layout) -> int:
    """The number of rows of the heat map, or 0 if the result is drawn as lines."""
    if not (layout.has_counts and layout.window_s):
        return 0
    key_count = len({_name(row, layout.varying) for row in layout.table.rows})
    return min(key_count, COUNTED_MAX) if key_count > LINES_MAX else 0


def _panel(
    axes: Axes, layout: Layout, kind: str, column: int, quantity: str, colours: Mapping[str, str]
) -> tuple[list[str], list[LineEnd]]:
    """Draw one column for one kind of data. Returns notes for the title, and the lines to label."""
    ends: list[LineEnd] = []
    if layout.time is None:
        notes = _bars(
            axes,
            layout.rows[kind],
            layout.varying or layout.labels,
            column,
            _keys_max(layout),
            layout.truths.get(column),
        )
        axes.set_xlabel(quantity, color=INK, fontsize=9)
    elif _heat_map_rows(layout):
        notes = _heat_map(axes, _series(layout, kind, layout.time), column, layout.window_s, quantity)
    else:
        notes, ends = _lines(axes, _series(layout, kind, layout.time), layout, column, colours)
        if len(layout.panels) > 1 and len(quantity) > _PANEL_LABEL_LENGTH_MAX:
            quantity = quantity.replace(" (", "\n(", 1)
        axes.set_ylabel(quantity, color=INK, fontsize=9)
    axes.spines[["top", "right"]].set_visible(False)
    axes.spines[["left", "bottom"]].set_color(GRID)
    axes.tick_params(colors=INK, labelsize=8.5, length=0)
    return notes, ends


def _colours(layout: Layout, panels: Sequence[tuple[str, int]]) -> dict[str, str]:
    """The colour of each name, in all panels. It is grey if the name's panels have no colour left.

    If the colours do not suffice, they go to the lines that are furthest from their true values. Panels
    differ in their units, so an error counts as a share of the largest one in its panel.
    """
    if layout.time is None:
        return {}
    panels_of: dict[str, set[int]] = {}
    error_shares: dict[str, float] = {}
    for panel, (kind, column) in enumerate(panels):
        truth = layout.truths.get(column)
        series = _series(layout, kind, layout.time)
        errors = {name: _largest_error(series[name], column, truth) if truth else 0.0 for name in series}
        largest = max(filter(isfinite, errors.values()), default=0.0) or 1.0
        for name, error in errors.items():
            panels_of.setdefault(name, set()).add(panel)
            error_shares[name] = max(error_shares.get(name, 0.0), error / largest)
    names = sorted(panels_of, key=_natural)
    if len(names) > LINES_MAX:
        names.sort(key=lambda name: -error_shares[name])
    colours = dict.fromkeys(names, GRID)
    used_in: dict[str, set[int]] = {colour: set() for colour in SERIES_COLOURS}
    for name in names:
        for colour, used in used_in.items():
            if used.isdisjoint(panels_of[name]):
                colours[name] = colour
                used.update(panels_of[name])
                break
    return colours


def _series(layout: Layout, kind: str, time_column: int) -> dict[str, list[Point]]:
    """The points of each line, by its name.

    If the colours suffice, the lines of other kinds are included without points. No two names then share
    a colour.
    """
    names = dict.fromkeys(_name(row, layout.varying) for row in layout.table.rows)
    series: dict[str, list[Point]] = {}
    if len(names) <= LINES_MAX:
        series = {name: [] for name in names}
    for row in layout.rows[kind]:
        if row[time_column] is not None:
            day = time_s(row[time_column], layout.zone) / _DAY_S
            series.setdefault(_name(row, layout.varying), []).append((day, row))
    return series


def _quantity(kind: str, column: str, unit: str) -> str:
    """The label of the value axis, such as `temperature, mean (°C)`."""
    if column.endswith("_s"):
        column = column.removesuffix("_s")
        unit = unit or "s"
    label = f"{_short(kind)}, {column}" if kind else column
    if unit and f"({unit})" not in kind:
        label += f" ({unit})"
    return label


def _lines(
    axes: Axes, series: Mapping[str, list[Point]], layout: Layout, column: int, colours: Mapping[str, str]
) -> tuple[list[str], list[LineEnd]]:
    """Draw a line per key, and a dashed one for its true values. Returns notes, and the lines to label."""
    columns, window_s, truth = layout.table.columns, layout.window_s, layout.truths.get(column)
    ends: list[LineEnd] = []
    coloured_lines: list[Line2D] = []
    notes: list[str] = []
    grey_count = sum(colour == GRID for colour in colours.values())
    if grey_count:
        notes.append(f"{grey_count} more in grey")
    has_min_and_max = "min" in columns and "max" in columns
    draws_average = columns[column] in ("mean", "median", "p50")
    for key in sorted(series, key=_natural):
        points_by_time = sorted(series[key], key=itemgetter(0))
        drawn = [
            (day, row[at])
            for day, row in points_by_time
            for at in (truth or column, column)
            if is_number(row[at])
        ]
        if not drawn:
            continue
        points = list(_with_gaps(points_by_time, window_s))
        times = [time for time, _ in points]
        values = _numbers(points, column)
        colour = colours[key]

        # Filled windows are gaps in the solid line. A dotted line beneath it shows through there.
        solid_values = list(values)
        filled_indices = _filled_windows(points, columns, column) if window_s else []
        for filled_index in filled_indices:
            solid_values[filled_index] = nan
        if filled_indices:
            axes.plot(times, values, color=colour, linewidth=1.2, linestyle=":")
            notes.append("dotted: filled")
        line = _line(axes, times, solid_values, colour, is_alone=len(series) == 1)
        if truth is not None:
            true_line = _line(axes, times, _numbers(points, truth), colour, is_alone=len(series) == 1)
            true_line.set(linestyle="--", linewidth=1.2, markerfacecolor="white", zorder=line.zorder - 0.5)
            notes.append("dashed: true")

        if colour != GRID and key:
            coloured_lines.append(line)
            _, symbol = _MARKERS[colour]
            ends.append(LineEnd(*drawn[-1], f"{symbol} {_short(key)}", colour))
        if len(series) == 1 and draws_average and has_min_and_max and truth is None:
            lows = _numbers(points, columns.index("min"))
            highs = _numbers(points, columns.index("max"))
            axes.fill_between(times, lows, highs, color=colour, alpha=0.15, linewidth=0)
    axes.grid(axis="y", color=GRID, linewidth=0.8)
    axes.ticklabel_format(axis="y", useOffset=False, scilimits=(-5, 9))
    axes.margins(x=0.02)
    alternate_colours(axes, coloured_lines)
    return notes, ends


def _largest_error(points: Sequence[Point], column: int, truth: int) -> float:
    """Infinite if a value is missing on one side."""
    errors = [0.0]
    for _, row in points:
        if is_number(row[column]) and is_number(row[truth]):
            errors.append(abs(row[column] - row[truth]))
        elif row[column] != row[truth]:
            return inf
    return max(errors)


def _filled_windows(points: Sequence[Point], columns: Sequence[str], column: int) -> list[int]:
    """The indices of the points that have a value in `column`, although their window had no readings."""
    if "n" not in columns:
        return []  # the result does not say how many readings a window had
    if columns[column] == "n":
        return []  # the number of readings is itself drawn, and its 0 is a true value
    values = _numbers(points, column)
    reading_counts = _numbers(points, columns.index("n"))
    return [index for index, value in enumerate(values) if isfinite(value) and reading_counts[index] == 0]


def _line(axes: Axes, times: list[float], values: list[float], colour: str, *, is_alone: bool) -> Line2D:
    """Draw a line. A short one marks all its points, and a long one always those between two gaps."""
    is_short = len(values) < _SHORT_LINE_POINTS
    is_named = colour != GRID
    sampled = range(0)
    if is_named and not is_alone and not is_short:
        step = len(values) // _MARKED_POINTS
        # Each colour starts elsewhere, so that equal lines do not cover each other's markers.
        sampled = range(step * SERIES_COLOURS.index(colour) // LINES_MAX, len(values), step)
    marked: list[bool] = []
    for index in range(len(values)):
        gap_before = index == 0 or isnan(values[index - 1])
        gap_after = index == len(values) - 1 or isnan(values[index + 1])
        is_isolated = gap_before and gap_after
        marked.append(is_short or is_isolated or index in sampled)
    (line,) = axes.plot(times, values, "o-", color=colour, lw=1.4, markevery=marked, ms=3, zorder=1)
    if is_named:
        marker, _ = _MARKERS[colour]
        line.set(marker=marker, markersize=4.5, zorder=3)
    return line


def _time_axis(axes: Axes, name: str, zone: tzinfo) -> None:
    from matplotlib.dates import AutoDateLocator, ConciseDateFormatter

    if axes.dataLim.width == 0 and len(axes.figure.axes) == 1:
        axes.set_xlim(axes.dataLim.x0 - 0.5, axes.dataLim.x0 + 0.5)  # the default would span years
    locator = AutoDateLocator(zone)  # type: ignore[no-untyped-call]
    axes.xaxis.set_major_locator(locator)
    axes.xaxis.set_major_formatter(ConciseDateFormatter(locator, zone))  # type: ignore[no-untyped-call]
    axes.xaxis.offsetText.set(color=INK, fontsize=8.5)
    axes.set_xlabel(f"{name} ({zone})", color=INK, fontsize=9)


def _with_gaps(points: list[Point], window_s: float) -> Iterator[Point]:
    """Yield the points, with an extra row of NaN wherever data is missing. NaN interrupts a line."""
    if window_s:
        usual_step = window_s / _DAY_S
    else:
        steps = [later - earlier for (earlier, _), (later, _) in pairwise(points) if later > earlier]
        usual_step = median_low(steps) if steps else 0.0
    yield points[0]
    for (before, _), (time, row) in pairwise(points):
        if time - before > _GAP_STEPS * usual_step:
            yield (before + time) / 2, [nan] * len(row)
        yield time, row


def _heat_map(
    axes: Axes, series: Mapping[str, list[Point]], column: int, window_s: float, quantity: str
) -> list[str]:
    """Draw a row per key, the largest total first. Returns a note if some keys are omitted."""
    from matplotlib.collections import PolyCollection
    from matplotlib.colors import LogNorm, Normalize
    from matplotlib.ticker import LogLocator, MaxNLocator

    totals = {key: sum(filter(isfinite, _numbers(points, column))) for key, points in series.items()}
    shown = sorted(totals, key=lambda key: -totals[key])[:COUNTED_MAX]
    width = window_s / _DAY_S
    values: list[float] = []
    cells: list[list[tuple[float, float]]] = []
    for y, key in enumerate(shown):
        top = y - 0.42
        bottom = y + 0.42
        for day, row in series[key]:
            if row[column]:
                values.append(row[column])
                cells.append([(day, top), (day + width, top), (day + width, bottom), (day, bottom)])
    # A few species have most detections, and a linear scale would give all others one colour.
    smallest = min(values, default=0)
    is_skewed = smallest > 0 and max(values) > 20 * smallest
    boxes = PolyCollection(
        cells,
        array=values,
        cmap="viridis_r",
        norm=LogNorm() if is_skewed else Normalize(),
        edgecolors="face",
        linewidths=0.3,
        rasterized=len(cells) > _VECTOR_CELLS_MAX,
    )
    axes.add_collection(boxes)
    axes.margins(x=0.01)
    axes.set_yticks(range(len(shown)), [f"{_short(key)} ({_figure(totals[key])})" for key in shown])
    axes.set_ylim(len(shown) - 0.4, -0.6)
    axes.grid(axis="y", color=GRID, linewidth=0.5)
    axes.set_axisbelow(True)
    ticks = LogLocator(subs=(1, 3)) if is_skewed else MaxNLocator(5, integer=True)
    scale = axes.figure.colorbar(
        boxes, cax=axes.inset_axes((1.02, 0.6, 0.025, 0.4)), ticks=ticks, format="%g"
    )
    scale.set_label(f"{quantity} per window", color=INK, fontsize=9)
    scale.minorticks_off()
    scale.ax.set_frame_on(False)
    scale.ax.tick_params(colors=INK, labelsize=8.5, length=0)
    return [f"the {COUNTED_MAX} largest of {len(totals)}"] if len(totals) > COUNTED_MAX else []


def _bars(
    axes: Axes, rows: list[Row], labels: Sequence[int], column: int, bars_max: int, truth: int | None
) -> list[str]:
    """Draw a bar per key, the largest first, with a mark for the column `truth`. Returns notes."""

    def length(row: Row) -> float:
        return float(row[column]) if is_number(row[column]) else 0.0

    rows = [row for row in rows if is_number(row[column]) or is_number(row[truth or column])]
    rows.sort(key=lambda row: -length(row))
    # Reversed, because matplotlib draws the first bar at the bottom.
    shown = rows[:bars_max][::-1]
    names = [_short(_name(row, labels)) for row in shown]
    axes.barh(
        range(len(shown)), list(map(length, shown)), tick_label=names, color=SERIES_COLOURS[0], height=0.7
    )
    notes = [f"the {bars_max} largest of {len(rows)}"] if len(rows) > bars_max else []
    for y, row in enumerate(shown):
        text = _figure(row[column]) if is_number(row[column]) else "missing"
        end = max(length(row), 0)
        if truth is not None and is_number(row[truth]):
            axes.vlines(row[truth], y - 0.42, y + 0.42, color=INK, linewidth=1.5)
            notes.append("marks: true")
            end = max(end, row[truth])
            if row[truth] != row[column]:
                text += f" (true: {_figure(row[truth])})"
        axes.annotate(
            text, (end, y), xytext=(4, 0), textcoords="offset points", color=INK, fontsize=8.5, va="center"
        )
    axes.margins(x=0.1, y=min(0.05, 1.5 / len(shown)))
    axes.set_xticks([])
    return notes


def _figure(value: float) -> str:
    return f"{value:,.0f}" if 1000 <= abs(value) < 1e15 else f"{value:.4g}"


def _natural(text: str) -> list[tuple[int, str]]:
    """A key for natural sorting: cam2 comes before cam10."""
    key: list[tuple[int, str]] = []
    for part in split(r"(\d+)", text):
        if part.isdecimal():
            key.append((int(part), ""))
        elif part:
            key.append((-1, part))  # text sorts before any number
    return key


def _name(row: Row, labels: Sequence[int]) -> str:
    """The name of a row's line or bar: its cells in the columns `labels`."""
    return ", ".join("(empty)" if row[column] is None else str(row[column]) for column in labels)


def _short(name: str) -> str:
    half = _NAME_LENGTH_MAX // 2
    return name if len(name) <= _NAME_LENGTH_MAX else f"{name[:half]}…{name[-half:]}"


def _numbers(points: Sequence[Point], column: int) -> list[float]:
    return [row[column] if is_number(row[column]) else nan for _, row in points]
