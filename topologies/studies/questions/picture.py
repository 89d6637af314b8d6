"""Draws the picture of a question: its deciding figures in every case, or throughput over time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import cycle
from math import ceil
from pathlib import Path
from textwrap import fill, wrap
from typing import Any

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from topologies.checks.site_wording import ground_sentences
from topologies.reporting.answer.contenders import Contender, Criterion
from topologies.reporting.answer.sweep import Outcome
from topologies.reporting.charts.bars import Bar, common_scale, draw_bars
from topologies.reporting.charts.images import save
from topologies.reporting.charts.overlaps import alternate_colours
from topologies.reporting.charts.palette import GRID, MUTED, SERIES_COLOURS
from topologies.reporting.charts.site_map import KEY, draw_site
from topologies.reporting.site import Site
from topologies.studies.questions.findings import Ranking, deciding, rankings
from topologies.studies.questions.options import in_words
from topologies.studies.questions.plan import AS_WRITTEN, QuestionPlan
from topologies.studies.questions.wording import Cases

PANELS_MAX = 4
_STYLE: Any = {"font.size": 10, "text.parse_math": False, "font.family": "sans-serif"}
_BAR_INCHES = 0.17
_PHONE_INCHES = 4.0
"""A picture of this width keeps the size of its text on a phone."""
_PHONE_LETTERS = 52
_PHONE_BOLD_LETTERS = 42
_LINE_INCHES = 0.19
_MARGIN = 0.03
_LETTER = 0.02
"""The widths of the margin and of a letter, as shares of such a picture's width."""
_MAP_WIDTH_PX = 470
_MAP_HEIGHT_PX = 320
_CAPTION_PX = 88
_KEY_PX = 46

Curve = tuple[Sequence[float], Sequence[float]]
"""The middles of equal windows, and their values."""


def draw_rankings(plan: QuestionPlan, cases: Cases, target: Path) -> None:
    """A narrow column with the winner of each case, the figure that decided, and the changed options."""
    with rc_context(_STYLE):
        column = _Column()
        column.write(plan.settings.asks, bold=True)
        column.write(plan.about, colour=MUTED)
        for case, ranking in rankings(plan.settings, cases).items():
            choices = cases[case]
            figure = ranking.decisive or deciding(plan.settings.in_case(case))[0]
            situation = "In this setup" if case == AS_WRITTEN else f"With {case}"
            direction = "higher" if figure.more_is_better else "lower"
            column.skip()
            column.write(f"{situation}: {_outcome(ranking).words(len(choices))}", bold=True)
            column.write(f"{figure.noun} ({direction} is better)")
            _draw_choices(column.add_axes([choice.name for choice in choices]), choices, figure)
            for step in ranking.steps:
                if step.worse and step.figure is not figure:  # Such a loser may have the best bar.
                    column.write(
                        f"worse in {step.figure.noun}: {', '.join(rank.name for rank in step.worse)}"
                    )
            for phrase in in_words(plan, case):
                column.write(phrase, colour=MUTED)
        _save(column.finish(), target)


def draw_cases(title: str, cases: Cases, figures: Sequence[Criterion], target: Path, *, ranks: bool) -> None:
    """A panel for each figure, with a bar for each case and choice. Whiskers are 95 % intervals."""
    names = [choice.name for choice in next(iter(cases.values()))]
    with rc_context(_STYLE):
        height = 1.6 + _BAR_INCHES * len(cases) * (len(names) + 1)
        drawing = Figure(figsize=(9, height), layout="constrained")
        figures = figures[:PANELS_MAX]
        panels = drawing.subplots(1, len(figures), sharey=True, squeeze=False)[0]
        for axes, figure in zip(panels, figures, strict=True):
            # Panels with the same unit share one scale.
            same_unit = [other for other in figures if other.format == figure.format]
            scale = common_scale(
                [bar for other in same_unit for bar in _bars(cases, other)], share=figure.share
            )
            draw_bars(axes, _bars(cases, figure), 0.9 * _bar_spacing(cases), scale)
            panel_title = fill(figure.noun, width=min(32, 96 // len(figures)))
            if ranks:
                direction = "higher" if figure.more_is_better else "lower"
                panel_title += f"\n({direction} is better)"
            axes.set_title(panel_title, fontsize=10, loc="left", color=MUTED)
        case_labels = [""]  # A single case needs no label.
        if len(cases) > 1:
            case_labels = [fill(case, width=26) for case in cases]
        panels[0].set_yticks(range(len(cases)), case_labels)
        panels[0].set_ylim(len(cases) - 0.5, -0.5)
        _finish(drawing, title, names, target)


def draw_over_time(title: str, noun: str, curves: Mapping[str, Curve], target: Path) -> None:
    with rc_context(_STYLE):
        drawing = Figure(figsize=(9, 3.8), layout="constrained")
        axes = drawing.subplots()
        for colour, (times_s, values) in zip(SERIES_COLOURS, curves.values(), strict=False):
            axes.plot(times_s, values, color=colour, linewidth=2, drawstyle="steps-mid")
        axes.set(xlabel="time (s)", ylabel=noun, ylim=(0, None))
        alternate_colours(axes, axes.get_lines())
        axes.grid(axis="y", color=GRID)
        axes.spines[["top", "right"]].set_visible(False)
        _finish(drawing, title, list(curves), target)


def draw_sites(sites: Mapping[str, Site], target: Path) -> None:
    """A map for each choice, two in a row."""
    rows = ceil(len(sites) / 2)
    row_px = _MAP_HEIGHT_PX + _CAPTION_PX
    width_px = 2 * _MAP_WIDTH_PX
    height_px = rows * row_px + _KEY_PX
    with rc_context(_STYLE):
        drawing = Figure(figsize=(width_px / 72, height_px / 72), dpi=72)
        for n, (name, site) in enumerate(sites.items()):
            row, column = divmod(n, 2)
            # The corner is given as shares of the drawing, whose origin is at the bottom left.
            left = column / 2
            bottom = 1 - (row + 1) * row_px / height_px
            axes = drawing.add_axes((left, bottom, 0.5, _MAP_HEIGHT_PX / height_px))
            draw_site(axes, site)
            caption = "\n".join(fill(sentence, 72) for sentence in site.sentences())
            place: Any = {"xycoords": "axes fraction", "textcoords": "offset points", "va": "top"}
            axes.annotate(name, (0, 1), (14, _CAPTION_PX - 12), size=14, weight="bold", **place)
            axes.annotate(caption, (0, 1), (14, _CAPTION_PX - 32), size=11, **place)
        key = " ".join([KEY, *ground_sentences(site.ground for site in sites.values())])
        drawing.text(14 / width_px, 10 / height_px, fill(key, 140), size=11, color=MUTED)
        _save(drawing, target)


class _Column:
    """Stacks text and panels downwards from y = 0. Heights are in lines of text."""

    def __init__(self) -> None:
        self._drawing = Figure()
        self._page = self._drawing.add_axes((0, 0, 1, 1))
        self._page.set_axis_off()
        self._lines = 0.5

    def skip(self) -> None:
        self._lines += 0.8

    def write(self, text: str, *, bold: bool = False, colour: str = "black") -> None:
        letters, size, weight = _PHONE_LETTERS, 9, "normal"
        if bold:
            letters, size, weight = _PHONE_BOLD_LETTERS, 10, "bold"
        for line in wrap(text, letters, break_on_hyphens=False):
            self._page.text(_MARGIN, -self._lines - 0.75, line, size=size, weight=weight, color=colour)
            self._lines += 1

    def add_axes(self, names: Sequence[str]) -> Axes:
        """Add a panel with a labelled row for each name. The rows are at 0, 1, 2 and so on."""
        labels = [wrap(name, _PHONE_LETTERS // 3) or [""] for name in names]
        left = _MARGIN + _LETTER * (1 + max(len(line) for label in labels for line in label))
        height = len(labels) * max(map(len, labels))
        bounds = (left, -self._lines - height - 0.1, 1 - _MARGIN - left, height)
        axes = self._page.inset_axes(bounds, transform=self._page.transData)
        axes.set_yticks(range(len(labels)), ["\n".join(label) for label in labels], size=9)
        axes.set_ylim(len(labels) - 0.5, -0.5)
        self._lines += height + 0.2
        return axes

    def finish(self) -> Figure:
        self.skip()
        self._page.set(xlim=(0, 1), ylim=(-self._lines, 0))
        self._drawing.set_size_inches(_PHONE_INCHES, self._lines * _LINE_INCHES)
        return self._drawing


def _draw_choices(axes: Axes, choices: Sequence[Contender], figure: Criterion) -> None:
    """A bar for each choice, on a linear scale from zero."""
    bars = []
    for row, (choice, colour) in enumerate(zip(choices, cycle(SERIES_COLOURS))):
        bars.append(_bar(choice, figure, row, colour))
    scale = common_scale(bars, share=figure.share)._replace(logarithmic=False)
    draw_bars(axes, bars, 0.8, scale)


def _outcome(result: Ranking) -> Outcome:
    if result.all_fail:
        return Outcome("no winner")
    leaders = tuple(result.leaders)
    if len(leaders) == 1:
        return Outcome("win", leaders)
    if result.unmeasured:
        return Outcome("incomplete")
    return Outcome("undecided" if result.is_open else "tie", leaders)


def _bar_spacing(cases: Cases) -> float:
    """The distance between two bars. A case has the height 1, which includes one empty place."""
    return 1 / (max(map(len, cases.values())) + 1)


def _bars(cases: Cases, figure: Criterion) -> list[Bar]:
    spacing = _bar_spacing(cases)
    bars = []
    for row, choices in enumerate(cases.values()):
        for n, (choice, colour) in enumerate(zip(choices, SERIES_COLOURS, strict=False), 1):
            bars.append(_bar(choice, figure, row + n * spacing - 0.5, colour))
    return bars


def _bar(choice: Contender, figure: Criterion, y: float, colour: str) -> Bar:
    mean = choice.mean(figure)
    estimate = choice.estimate(figure)
    text = "not measured" if mean is None else figure.format(mean)
    interval = (estimate.low, estimate.high) if estimate else None
    return Bar(y, mean, text, colour, interval)


def _finish(drawing: Figure, title: str, names: Sequence[str], target: Path) -> None:
    drawing.suptitle(fill(title, 90), fontweight="bold")
    patches = [Patch(color=colour) for colour in SERIES_COLOURS[: len(names)]]
    drawing.legend(patches, names, loc="outside lower center", ncols=min(len(names), 4), frameon=False)
    _save(drawing, target)


def _save(drawing: Figure, target: Path) -> None:
    # A value of None makes matplotlib omit the entry.
    metadata = dict.fromkeys(("Date", "Creator", "Format", "Type"))
    save(drawing, target, salt="question", format="svg", metadata=metadata)
