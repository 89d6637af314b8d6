"""Takes positions and tracks from a map or a Cooja simulation."""

from __future__ import annotations

from collections import Counter

from topologies.network.motion.recording import Recording
from topologies.spec.files.sites.model import Line, SiteGraph
from underlay.data.tables.cells import name_of
from underlay.data.tables.times import time_parser


def recording_of(graph: SiteGraph) -> Recording:
    """Points are fixed, and lines are tracks. Beside points, only named lines count. Raises ValueError."""
    lines = [
        Line(graph.nodes[node]["label"], [site.at_deg]) if site.at_deg else Line(node, [(x, y)])
        for node, site in graph.sites.items()
        for x, y, _ in [site.at_m]
    ]
    lines += [line for line in graph.lines if line.name or not graph.sites]
    geographic = all(site.at_deg for site in graph.sites.values())
    recording = Recording(geographic=geographic, dated=True, fixed=len(lines) == len(graph.sites))
    names = [name_of(line.name) or str(n) for n, line in enumerate(lines, 1)]
    uses, time_of = Counter(name.lower() for name in names), time_parser("iso")
    for n, (name, line) in enumerate(zip(names, lines, strict=True), 1):
        if uses[name.lower()] > 1:  # no device may take one of them by chance
            name = f"{name} ({n})"
        if not line.times:
            recording.untimed.add(name)
        elif len(line.times) != len(line.points):
            raise ValueError(f"track {name!r} has {len(line.points)} points but {len(line.times)} times")
        for step, point in enumerate(line.points):
            recording.add(name, time_of(line.times[step]) if line.times else step, *point)
    return recording
