"""Draws the network with its crashed devices, plain or with the traffic of each link.

It writes SVG itself: a drawing has no axes, and matplotlib would take many times as long.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from math import sqrt

from topologies.manifest import Manifest
from topologies.metrics.summary import Summary
from topologies.reporting.charts.canvas import SMALL_PX, abridged
from topologies.reporting.charts.palette import Palette

DRAWN_MAX = 400
"""Larger networks are not drawn, because the picture would be unreadable."""
LABELLED_MAX = 24
_WIDTH_PX, _HEIGHT_PX, _MARGIN_PX = 340, 300, 26
_LETTERS_MAX = 20

Places = Mapping[str, tuple[float, float]]


def places(manifest: Manifest) -> Places:
    """Return positions in the unit square: the manifest's, or else a deterministic spring layout."""
    given = {
        device.name: (device.x, device.y)
        for device in manifest.devices
        if device.x is not None and device.y is not None
    }
    if len(given) == len(manifest.devices):
        return given
    import networkx

    graph: networkx.Graph[str] = networkx.Graph()
    graph.add_nodes_from(device.name for device in manifest.devices)
    graph.add_edges_from((link.a, link.b) for link in manifest.links)
    laid_out = networkx.spring_layout(graph, seed=1, iterations=200, method="force")
    return {name: ((float(x) + 1) / 2, (float(y) + 1) / 2) for name, (x, y) in laid_out.items()}


def carried(runs: Sequence[Summary]) -> dict[str, float]:
    """Return the mean bytes on air per link, in both directions. Channels are keyed `name/sender`."""
    total: defaultdict[str, float] = defaultdict(float)
    for run in runs:
        for row in run.links:
            name = f"{row.link}/{row.source}" if row.target == "*" else row.link
            total[name] += row.bytes_on_air / len(runs)
    return dict(total)


def network(manifest: Manifest, runs: Sequence[Summary]) -> str:
    """The physical graph, with the devices that crashed in any of `runs`."""
    return _svg(manifest, runs, _in_pixels(places(manifest)), [], "The network", links="var(--muted)")


def topology(manifest: Manifest, runs: Sequence[Summary], most_bytes: float, palette: Palette) -> str:
    """One architecture's traffic on the physical graph; `most_bytes` is the widest line."""
    at, colour, amounts = _in_pixels(places(manifest)), palette.css(manifest.architecture), carried(runs)
    traffic = [
        f'<path d="{_line(at, link.a, link.b)}" stroke="{colour}" stroke-linecap="round" opacity="0.85" '
        f'stroke-width="{0.8 + 8 * sqrt(amounts[link.name] / most_bytes):.1f}"/>'
        for link in manifest.links
        if amounts.get(link.name)
    ]
    senders = {key.partition("/")[2]: amount for key, amount in amounts.items() if "/" in key}
    traffic += [
        f'<circle cx="{x}" cy="{y}" r="{5 + 11 * sqrt(senders[device] / most_bytes):.1f}" fill="{colour}" '
        'opacity="0.3"/>'
        for device, (x, y) in at.items()
        if senders.get(device)
    ]
    about = f"Bytes on each link, {manifest.architecture}"
    return _svg(manifest, runs, at, traffic, about, links="var(--rule)")


def _svg(
    manifest: Manifest, runs: Sequence[Summary], at: Places, traffic: Sequence[str], about: str, *, links: str
) -> str:
    leaves = {device.name for device in manifest.devices if not device.forwards}
    # Leaves on one channel hear each other, but no route to the sink uses that.
    drawn = (link for link in manifest.links if not (link.channel and {link.a, link.b} <= leaves))
    lines = "".join(_line(at, link.a, link.b) for link in drawn)
    return (
        f'<svg class="map" viewBox="0 0 {_WIDTH_PX} {_HEIGHT_PX}" role="img" aria-label="{escape(about)}">'
        f'<path d="{lines}" stroke="{links}"/>{"".join([*traffic, *_devices(manifest, runs, at)])}</svg>'
    )


def _devices(manifest: Manifest, runs: Sequence[Summary], at: Places) -> Iterator[str]:
    """The markers, then the labels. A label is on the side that faces away from the device's neighbours."""
    crashed = {outage.subject for run in runs for outage in run.outages if outage.kind == "crash"}
    crowded, labels = len(at) > LABELLED_MAX, []
    below_peers: defaultdict[str, float] = defaultdict(float)
    for link in manifest.links:
        below_peers[link.a] += at[link.a][1] - at[link.b][1]
        below_peers[link.b] += at[link.b][1] - at[link.a][1]
    for device in manifest.devices:
        (x, y), down = at[device.name], device.name in crashed
        radius = (2.5 if crowded else 4) if device.role in ("birdhouse", "storage") else 6
        kind = device.role + " crashed" * down
        corner = 0 if device.role in ("sink", "storage") else radius
        yield (
            f'<rect class="{kind}" x="{x - radius:g}" y="{y - radius:g}" width="{2 * radius}" '
            f'height="{2 * radius}" rx="{corner}"><title>{escape(device.label or device.name)}</title></rect>'
        )
        if down:
            yield f'<path class="crashed" d="M{x} {y}m-3-3l6 6m0-6l-6 6"/>'
        if down or not crowded or device.role != "birdhouse":
            text = abridged(device.label or device.name, _LETTERS_MAX)
            half_px = 0.3 * SMALL_PX * len(text)
            x = min(max(x, half_px), _WIDTH_PX - half_px)
            y += -radius - 5 if below_peers[device.name] < 0 else radius + 2 + SMALL_PX
            labels.append(f'<text class="{kind}" x="{x:g}" y="{y:g}">{escape(text)}</text>')
    yield from labels


def _line(at: Places, a: str, b: str) -> str:
    return f"M{at[a][0]} {at[a][1]}L{at[b][0]} {at[b][1]}"


def _in_pixels(at: Places) -> Places:
    """Stretch the positions to fill the drawing."""

    def stretched(values: Sequence[float], size_px: float) -> list[float]:
        low, extent = min(values), max(values) - min(values)
        shares = ((value - low) / extent if extent else 0.5 for value in values)
        return [round(_MARGIN_PX + share * (size_px - 2 * _MARGIN_PX), 1) for share in shares]

    xs, ys = zip(*at.values(), strict=True)
    return dict(zip(at, zip(stretched(xs, _WIDTH_PX), stretched(ys, _HEIGHT_PX), strict=True), strict=True))
