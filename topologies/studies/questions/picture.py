"""Draws the picture of a question: its deciding figures in every case, or throughput over time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isfinite
from pathlib import Path
from textwrap import fill
from typing import Any

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from topologies.reporting.answer.contenders import Criterion
from topologies.reporting.charts.images import save
from topologies.reporting.charts.palette import GRID, MUTED, SERIES_COLOURS
from topologies.studies.questions.wording import Cases

PANELS_MAX = 3
_STYLE: Any = {"font.size": 10, "text.parse_math": False, "font.family": "sans-serif"}
_BAR_INCHES = 0.17

Curve = tuple[Sequence[float], Sequence[float]]
"""Times, and the values at them."""


def draw_cases(title: str, cases: Cases, figures: Sequence[Criterion], target: Path, *, ranks: bool) -> None:
    """A panel for each figure, with a bar for each case and choice. Whiskers are 95 % intervals."""
    names = [each.name for each in next(iter(cases.values()))]
    figures = figures[:PANELS_MAX]
    with rc_context(_STYLE):
        height = 1.6 + _BAR_INCHES * len(cases) * (len(names) + 1)
        drawing = Figure(figsize=(9, height), layout="constrained")
        panels = drawing.subplots(1, len(figures), sharey=True, squeeze=False)[0]
        for axes, figure in zip(panels, figures, strict=True):
            _bars(axes, cases, figure)
            better = f"\n({'higher' if figure.more_is_better else 'lower'} is better)" if ranks else ""
            axes.set_title(fill(figure.noun, 32) + better, fontsize=10, loc="left", color=MUTED)
        panels[0].set_yticks(range(len(cases)), [fill(case, 26) for case in cases])
        panels[0].set_ylim(len(cases) - 0.5, -0.5)
        _finish(drawing, title, names, target)


def draw_over_time(title: str, noun: str, curves: Mapping[str, Curve], target: Path) -> None:
    with rc_context(_STYLE):
        drawing = Figure(figsize=(9, 3.8), layout="constrained")
        axes = drawing.subplots()
        for colour, (times_s, values) in zip(SERIES_COLOURS, curves.values(), strict=False):
            axes.plot(times_s, values, color=colour, linewidth=2)
        axes.set(xlabel="time (s)", ylabel=noun, ylim=(0, None))
        axes.grid(axis="y", color=GRID)
        axes.spines[["top", "right"]].set_visible(False)
        _finish(drawing, title, list(curves), target)


def _bars(axes: Axes, cases: Cases, figure: Criterion) -> None:
    """Bars start at zero and carry their values, so the panel needs no axis."""
    longest = 0.0
    for row, choices in enumerate(cases.values()):
        thickness = 1 / (len(choices) + 1)
        for n, (choice, colour) in enumerate(zip(choices, SERIES_COLOURS, strict=False)):
            y, mean, end = row + (n + 1) * thickness - 0.5, choice.mean(figure), 0.0
            if mean is not None and isfinite(mean) and (estimate := choice.estimate(figure)):
                axes.barh(y, mean, 0.9 * thickness, color=colour)
                end = max(estimate.high, 0.0)
                if estimate.low < estimate.high:
                    axes.plot([estimate.low, estimate.high], [y, y], color="black", linewidth=1)
            text = "not measured" if mean is None else figure.format(mean)
            axes.annotate(text, (end, y), (4, 0), textcoords="offset points", va="center", fontsize=8.5)
            longest = max(longest, end)
    axes.set(xticks=[], xlim=(0, 1.3 * longest or 1))
    axes.spines[["top", "right", "bottom"]].set_visible(False)
    axes.tick_params(length=0)


def _finish(drawing: Figure, title: str, names: Sequence[str], target: Path) -> None:
    drawing.suptitle(fill(title, 90), fontweight="bold")
    patches = [Patch(color=colour) for colour in SERIES_COLOURS[: len(names)]]
    drawing.legend(patches, names, loc="outside lower center", ncols=min(len(names), 4), frameon=False)
    metadata = dict.fromkeys(("Date", "Creator", "Format", "Type"))
    save(drawing, target, salt="question", format="svg", metadata=metadata)
