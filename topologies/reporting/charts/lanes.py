"""Draws lines that would hide each other side by side, like the lines of a metro map."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.lines import Line2D

LANE_PT = 2.4
_BUNDLE_MAX_PT = 12.0
"""A wider bundle would misplace its outer lines, so its lines get thinner instead."""
_SAMPLES = 200
_HIDDEN_SHARE = 0.15
"""Of a line's length. Lines that only cross stay where they are."""
_TOUCHING_PT = 1.5


def separate(axes: Axes, lines: Sequence[Line2D]) -> None:
    """Shift the lines that coincide by one line width each. Call it when the ranges of the axes are final.

    The highest line gets the top lane. Sideways, lines move only to the right: nothing appears too early.
    """
    from matplotlib.transforms import Bbox, ScaledTranslation, TransformedBbox

    axes.get_ylim()  # applies the autoscaling, which the transforms need
    heights = [_heights_pt(axes, line) for line in lines]
    for bundle in _bundles(heights):
        lane_pt = min(LANE_PT, _BUNDLE_MAX_PT / len(bundle))
        bundle.sort(key=lambda n: (-np.nanmean(heights[n]), -n))  # the order of the labels at the ends
        for lane, n in enumerate(bundle):
            line = lines[n]
            # A falling slope that moved down and to the right would still cover its twin.
            sideways = line.get_drawstyle() != "default" or _rises(heights[n])
            right_pt, up_pt = lane * lane_pt if sideways else 0.0, ((len(bundle) - 1) / 2 - lane) * lane_pt
            shift = ScaledTranslation(right_pt / 72, up_pt / 72, axes.figure.dpi_scale_trans)
            line.set_transform(axes.transData + shift)
            line.set_linewidth(min(line.get_linewidth(), lane_pt))
            line.set_clip_box(TransformedBbox(Bbox([[0, -0.05], [1, 1.05]]), axes.transAxes))


def _heights_pt(axes: Axes, line: Line2D) -> NDArray[np.float64]:
    """The line's height at even steps across the chart, and nan where it is absent."""
    xs, ys = axes.transData.transform(line.get_path().vertices).T
    # The transform turns both coordinates of a gap into nan.
    xs = np.fmax.accumulate(np.nan_to_num(xs, nan=-np.inf))
    across = np.linspace(axes.bbox.x0, axes.bbox.x1, _SAMPLES)
    return np.asarray(np.interp(across, xs, ys, left=np.nan, right=np.nan) * 72 / axes.figure.dpi)


def _bundles(heights: Sequence[NDArray[np.float64]]) -> list[list[int]]:
    """The groups of lines that hide each other."""
    groups = list(range(len(heights)))
    for a, b in combinations(range(len(heights)), 2):
        length = min(np.isfinite(heights[a]).sum(), np.isfinite(heights[b]).sum())
        if (np.abs(heights[a] - heights[b]) < _TOUCHING_PT).sum() > _HIDDEN_SHARE * length:
            groups = [groups[a] if each == groups[b] else each for each in groups]
    found = ([n for n, each in enumerate(groups) if each == group] for group in dict.fromkeys(groups))
    return [bundle for bundle in found if len(bundle) > 1]


def _rises(heights: NDArray[np.float64]) -> bool:
    steps = np.diff(heights)
    return bool((steps > 0).any() and not (steps < 0).any())
