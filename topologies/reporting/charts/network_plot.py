"""Draws a network into an image file for `birdhouse check --plot`."""

from __future__ import annotations

from itertools import cycle
from math import sqrt
from pathlib import Path

import msgspec
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure

from topologies.network.topology import Topology
from topologies.reporting.charts.images import (
    drawable_labels,
    drawable_title,
    image_bytes,
    without_glyph_warnings,
)
from topologies.reporting.link_paths import link_paths
from topologies.reporting.map_labels import Box, place_labels
from topologies.reporting.network_sketch import Positions, clearance, labels_by_rank, positions
from topologies.spec.layout import Role
from underlay.support.files import writing

LABELS_MAX = 150
VECTOR_LINKS_MAX = 25_000
"""More links are embedded as a bitmap, because viewers become slow."""

_INK, _ALERT = "#22262a", "#c62828"
_LINK_COLOURS = ("#9aa5b1", "#0072b2", "#009e73", "#cc79a7", "#e69f00", "#56b4e9")
_LINK_WIDTHS = (1.0, 2.2, 3.4)
_CHANNEL_DASHES = ("dashed", "dotted", "dashdot")
_MARKERS: dict[Role, tuple[str, str, float]] = {
    "birdhouse": ("o", "white", 45),
    "relay": ("D", "#56b4e9", 55),
    "storage": ("s", "#b8c0c8", 60),
    "hub": ("h", "#e69f00", 190),
    "sink": ("s", _INK, 110),
    "host": ("s", "white", 60),
}
"""Shape, colour and area in square points."""


def plot_network(topology: Topology, title: str, target: Path) -> None:
    """Write the image in the format that the file's suffix names. Raises InputError."""
    topology = msgspec.structs.replace(topology, labels=drawable_labels(topology.labels, target))
    title = drawable_title(title, target)
    with rc_context({"text.parse_math": False}), without_glyph_warnings():
        image = image_bytes(_figure(topology, title), target, salt=title, dpi=200, bbox_inches="tight")
    with writing(target):
        target.write_bytes(image)


def _figure(topology: Topology, title: str) -> Figure:
    places = positions(topology)
    # Up to about 25 devices fit the width of a page. More need a larger image, to keep their names.
    side_inches = min(13.0, max(5.5, 1.25 * sqrt(len(places))))
    figure = Figure(figsize=(side_inches, side_inches))
    axes = figure.add_axes((0, 0, 1, 1), aspect="equal")
    axes.set_axis_off()
    axes.set_title(title, loc="left", fontweight="bold")
    # Markers and lines shrink in networks of more than 150 devices.
    scale = min(1.0, sqrt(150 / len(places)))
    _links(axes, topology, places, scale)
    _devices(axes, topology, places, scale)
    if topology.sinks:
        _ring_single_points_of_failure(axes, topology, places, scale)
    bounds = axes.dataLim.padded(0.05)
    # The limits of y are swapped, so that it grows downwards.
    axes.set(xlim=(bounds.x0, bounds.x1), ylim=(bounds.y1, bounds.y0))
    axes.apply_aspect()
    _labels(figure, axes, topology, places)
    axes.legend(
        loc="upper center", bbox_to_anchor=(0.5, 0), ncols=4, frameon=False, fontsize=9, labelspacing=1
    )
    return figure


def _links(axes: Axes, topology: Topology, places: Positions, scale: float) -> None:
    """Give each profile a colour, and for grey print a width, or its own dashes if it is a shared channel."""
    groups: dict[tuple[str, bool], list[tuple[str, str]]] = {}
    for link in topology.network.links:
        name = "link" if link.profile == "ideal" else f"{link.profile} link"  # files override "ideal"
        groups.setdefault((name, False), []).append((link.a, link.b))
    for channel in topology.network.channels:
        groups.setdefault((f"{channel.profile} channel", True), []).extend(channel.pairs)
    largest_first = sorted(groups, key=lambda key: len(groups[key]), reverse=True)
    widths, dashes = cycle(_LINK_WIDTHS), cycle(_CHANNEL_DASHES)
    for (name, is_shared), colour in zip(largest_first, cycle(_LINK_COLOURS)):
        pairs = groups[name, is_shared]
        paths = link_paths([(places[a], places[b]) for a, b in pairs], places.values(), clearance(places))
        lines = LineCollection(paths, colors=colour, label=name, zorder=1)
        width, style = (1.0, next(dashes)) if is_shared else (next(widths), "solid")
        lines.set(linestyle=style, linewidth=width * (0.3 + scale), rasterized=len(pairs) > VECTOR_LINKS_MAX)
        axes.add_collection(lines)


def _devices(axes: Axes, topology: Topology, places: Positions, scale: float) -> None:
    for role, (marker, colour, area) in _MARKERS.items():
        names = topology.of_role(role)
        if names:
            xs, ys = zip(*(places[name] for name in names), strict=True)
            size = area * scale if role == "birdhouse" else area
            label = f"{role} ({len(names):,})" if len(names) > 1 else role
            axes.scatter(
                xs, ys, size, colour, marker=marker, edgecolors=_INK, linewidths=sqrt(scale), label=label
            )


def _ring_single_points_of_failure(axes: Axes, topology: Topology, places: Positions, scale: float) -> None:
    critical_devices = topology.single_points_of_failure()
    if critical_devices:
        xs, ys = zip(*(places[name] for name in critical_devices), strict=True)
        sizes = [330 if name == topology.hub else 190 * scale for name in critical_devices]
        axes.scatter(xs, ys, sizes, "none", edgecolors=_ALERT, label="single point of failure")


def _labels(figure: Figure, axes: Axes, topology: Topology, places: Positions) -> None:
    """Put each name on a free side of its device, if there is one."""
    renderer = FigureCanvasAgg(figure).get_renderer()  # type: ignore[no-untyped-call]
    backing = {"facecolor": "white", "edgecolor": "none", "alpha": 0.75, "pad": 0.5}
    texts = {}
    sizes = {}
    for name, label in labels_by_rank(topology, LABELS_MAX).items():
        is_hub_or_sink = name in (topology.aliases.get("hub"), topology.aliases.get("sink"))
        text = axes.text(0, 0, label, color=_INK, bbox=backing, ha="center", va="center")
        text.set(fontsize=10 if is_hub_or_sink else 8, fontweight="bold" if is_hub_or_sink else "normal")
        extent = text.get_window_extent(renderer)
        texts[name] = text
        sizes[name] = (extent.width, extent.height)
    markers = {}
    for name, (x, y) in zip(places, axes.transData.transform(list(places.values())), strict=True):
        side_px = {"hub": 24, "birdhouse": 14}.get(topology.roles[name], 20)
        markers[name] = Box(x, -y, side_px, side_px)  # In matplotlib's pixels, y grows upwards.
    boxes = place_labels(sizes, markers, topology.network.edges())
    for name, text in texts.items():
        if name in boxes:
            x, y = axes.transData.inverted().transform((boxes[name].x, -boxes[name].y))
            text.set_position((x, y))
        else:
            text.remove()
