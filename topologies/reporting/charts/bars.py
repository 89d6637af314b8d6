"""Draws horizontal bars on a linear scale from zero, with their values in place of an axis."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from matplotlib.axes import Axes

_INFINITE = 1.2
_WIDTH = 1.45
"""The lengths of an infinite bar and of the panel, relative to a full bar. The rest is room for the value."""


class Bar(NamedTuple):
    y: float
    value: float | None
    text: str
    colour: str
    interval: tuple[float, float] | None = None


def common_scale(bars: Sequence[Bar], *, share: bool) -> float:
    """The value of a full bar, so that all these bars and whiskers fit. For shares, it is at least 100 %."""
    ends = [bar.value or 0.0 for bar in bars] + [bar.interval[1] for bar in bars if bar.interval]
    if share:
        ends.append(1.0)
    return max((end for end in ends if 0 < end < inf), default=1.0)


def draw_bars(axes: Axes, bars: Sequence[Bar], thickness: float, scale: float, ink: str = "black") -> None:
    """Draw bars with their values and whiskers. An infinite one is hatched, and longer than all others."""
    for bar in bars:
        if bar.value == inf:
            end = _INFINITE * scale
            axes.barh(bar.y, end, thickness, fill=False, edgecolor=bar.colour, hatch="////")
        else:
            end = bar.value or 0.0
            axes.barh(bar.y, end, thickness, color=bar.colour)
        if bar.interval and bar.interval[0] < bar.interval[1]:
            axes.plot(bar.interval, [bar.y, bar.y], color=ink, linewidth=1)
            end = bar.interval[1]
        place = (max(end, 0), bar.y)
        axes.annotate(bar.text, place, (4, 0), textcoords="offset points", va="center", color=ink)
    axes.set(xticks=[], xlim=(0, _WIDTH * scale))
    axes.spines[["top", "right", "bottom"]].set_visible(False)
    axes.tick_params(length=0)
