"""Chooses the scales and ticks of a sweep's charts, which are the same in a page and in print."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from math import isfinite, isinf, log
from textwrap import fill
from typing import TYPE_CHECKING, Any, NamedTuple

from topologies.figures import RATIO, Unit
from topologies.formats import SECONDS_MAX, SUSTAINED_S
from topologies.reporting.charts.canvas import percent_axis
from topologies.reporting.charts.palette import MUTED
from topologies.reporting.charts.ticks import SECONDS, clock_labels, log_labels
from topologies.reporting.swept_keys import axis_title
from topologies.reporting.swept_values import are_numbers, value_text
from topologies.statistics.estimates import Estimate

if TYPE_CHECKING:
    from matplotlib.axes import Axes

_LOG_FACTOR = 100
"""The y-axis is logarithmic if its values are positive and span this factor."""


class Axis(NamedTuple):
    """A swept key and its values."""

    key: str
    values: Sequence[Any]

    def place(self, settings: Mapping[str, Any]) -> int:
        return self.values.index(settings[self.key])

    def labels(self) -> list[str]:
        """The values as text. Calls of a script are reduced to the arguments that differ."""
        texts = [value_text(value) for value in self.values]
        calls = [text.split(",") for text in texts]
        if self.key != "network.file" or len(calls) < 2 or len({len(call) for call in calls}) > 1:
            return texts
        differing = [words for words in zip(*calls, strict=True) if len(set(words)) > 1]
        return [", ".join(words[n] for words in differing) for n in range(len(calls))]


def scale_x(axes: Axes, x: Axis, room_letters: float) -> Sequence[float]:
    """Label the tried values, and return their coordinates. `room_letters` fit along the axis."""
    texts = x.labels()
    axes.set_xlabel(axis_title(x.key), parse_math=False)
    if not are_numbers(x.values):
        letters = max(4, int(room_letters / len(texts)))
        axes.set_xlim(-0.5, len(texts) - 0.5)
        axes.set_xticks(range(len(texts)), [fill(text, letters) for text in texts], parse_math=False)
        return range(len(texts))
    if _is_logarithmic(x.values):
        if x.values[0] == 0:
            axes.set_xscale("symlog", linthresh=x.values[1])
        else:
            axes.set_xscale("log")
        axes.set_xlabel(f"{axis_title(x.key)}, log scale")
    axes.update_datalim([(value, 1) for value in x.values])
    axes.autoscale_view()
    axes.set_xlim(axes.get_xlim())
    to_fraction = axes.transData + axes.transAxes.inverted()
    ticks = {}
    free_from = -room_letters
    for value, text in zip(x.values, texts, strict=True):
        fraction, _ = to_fraction.transform((value, 1))
        centre = fraction * room_letters
        half = (len(text) + 1) / 2
        if centre - half >= free_from:  # otherwise it would overlap the previous label
            ticks[value] = text
            free_from = centre + half
    axes.set_xticks(list(ticks), list(ticks.values()))
    axes.minorticks_off()
    return x.values


def side_by_side(x: Axis, number: int, series: int) -> float:
    """How far a series is shifted. A category has a width, so its dots stand side by side."""
    return 0 if are_numbers(x.values) else 0.5 * ((number + 0.5) / series - 0.5)


def scale_y(axes: Axes, estimates: Sequence[Estimate], unit: Unit) -> float:
    """Scale the axis, and return the height at which infinite values are drawn."""
    from matplotlib.ticker import LogLocator, MaxNLocator

    if not estimates:
        axes.text(0.5, 0.5, "not measured", ha="center", color=MUTED, transform=axes.transAxes)
        axes.set_yticks([])
        return 1.0
    finite = [estimate for estimate in estimates if isfinite(estimate.mean)]
    lowest = min((estimate.mean for estimate in finite), default=0.0)
    highest = max((estimate.high for estimate in finite), default=0.0) or 1.0
    if unit is RATIO and highest <= 1:
        percent_axis(axes)
        return 1.0
    is_long_time = unit.name == "s" and SECONDS_MAX < highest <= SUSTAINED_S
    if 0 < _LOG_FACTOR * lowest <= highest:
        axes.set_yscale("log")
        axes.set_ylabel("log scale")
        axes.minorticks_off()
        bottom, top = lowest / 2, highest * 2
        ticks = [tick for tick in LogLocator(numticks=9).tick_values(bottom, top) if bottom <= tick <= top]
        labels = log_labels(bottom, top, SECONDS) if is_long_time else _labels(ticks, unit)
        infinity = top * (top / bottom) ** 0.12
    else:
        ticks = list(MaxNLocator(5, steps=[1, 2, 5, 10]).tick_values(min(0, lowest), highest))
        labels = clock_labels(highest, 5) if is_long_time and lowest >= 0 else _labels(ticks, unit)
        bottom, top = min(labels), max(labels)
        infinity = top + 0.12 * (top - bottom)
    if any(isinf(estimate.mean) for estimate in estimates):
        labels[infinity] = "∞"
        top = infinity
    axes.set_yticks(list(labels), list(labels.values()), parse_math=False)
    axes.set_ylim(bottom, top)
    return float(infinity)


def label_cells(axes: Axes, x: Axis, y: Axis) -> None:
    """Make the axes those of a map, whose cells are centred on whole numbers."""
    columns = x.labels()
    rows = y.labels()
    axes.set(xlim=(-0.5, len(columns) - 0.5), ylim=(-0.5, len(rows) - 0.5))
    axes.set_xticks(range(len(columns)), columns, parse_math=False)
    axes.set_yticks(range(len(rows)), rows, parse_math=False)
    axes.set_xlabel(axis_title(x.key), parse_math=False)
    axes.set_ylabel(axis_title(y.key), parse_math=False)
    axes.grid(visible=False)
    axes.spines[:].set_visible(False)


def _labels(ticks: Sequence[float], unit: Unit) -> dict[float, str]:
    return {tick: unit.format(tick) if tick else "0" for tick in ticks}


def _is_logarithmic(values: Sequence[float]) -> bool:
    """Whether the ascending values, except 0, span a factor of ten and lie more evenly on a log scale."""
    positive = [value for value in values if value > 0]
    if values[0] < 0 or len(positive) < 3 or positive[-1] < 10 * positive[0]:
        return False

    def widest_gap(places: Sequence[float]) -> float:
        return max(right - left for left, right in pairwise(places)) / (places[-1] - places[0])

    return widest_gap([log(value) for value in positive]) < widest_gap(positive)
