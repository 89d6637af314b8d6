"""Writes the names of a panel's lines where they end, without overlap."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from topologies.reporting.charts.canvas import spread_out

if TYPE_CHECKING:
    from matplotlib.axes import Axes

_LABEL_WIDTH = 0.2
"""The room for a label, as a share of the panel's width."""
_MARGIN = 0.01


class LineEnd(NamedTuple):
    """The last point of a line."""

    x: float
    y: float
    name: str
    colour: str


def label_ends(axes: Axes, ends: Sequence[LineEnd]) -> None:
    """The ranges of the axes must be final."""
    left, right = axes.get_xlim()
    low, high = axes.get_ylim()
    gap = 0.05 if len(axes.figure.axes) == 1 else 0.09
    in_fractions = [
        end._replace(x=(end.x - left) / (right - left), y=(end.y - low) / (high - low)) for end in ends
    ]
    for x, column in _columns(in_fractions):
        heights = spread_out([end.y for end in column], gap, end=1.0)
        for height, end in zip(heights, column, strict=True):
            axes.annotate(
                end.name,
                (x + _MARGIN, height),
                xycoords="axes fraction",
                color=end.colour,
                fontsize=8.5,
                va="center",
                annotation_clip=False,
                # Inside the panel, other lines may pass behind the label.
                bbox={"facecolor": "white", "alpha": 0.6, "linewidth": 0, "pad": 1} if x < 1 else None,
                zorder=4,
            )


def _columns(ends: Sequence[LineEnd]) -> Iterator[tuple[float, list[LineEnd]]]:
    """Group the lines whose labels could overlap, each group with its x. The first is beside the panel."""
    x = 1.0
    while ends:
        yield x, [end for end in ends if end.x > x - _LABEL_WIDTH]
        ends = [end for end in ends if end.x <= x - _LABEL_WIDTH]
        x = max((end.x for end in ends), default=0.0)
