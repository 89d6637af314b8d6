"""Reads track files. The content decides the format: GPX, a map, Cooja, ns-2's `setdest`, or a table."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from math import dist, inf
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element, ParseError

from topologies.network.motion.recording import Recording
from topologies.network.motion.sites import recording_of
from topologies.network.motion.tables import read_table
from topologies.spec.files.sites.reading import kml_in_archive, read_sites
from topologies.spec.limits import TRACK_BYTES_MAX
from topologies.spec.text_files import parse_xml
from underlay.data.tables.cells import name_of, number_of
from underlay.data.tables.containers import packing_of, unpacked
from underlay.data.tables.encodings import unicode_form
from underlay.data.tables.options import TableOptions
from underlay.data.tables.times import time_parser
from underlay.errors import InputError
from underlay.radio.motion import Point, Track, Waypoint

_NUMBER = r"\s+([-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d{1,2})?)"
_NODE = r"\\?\$[A-Za-z_]+\(?(\d{1,9})\)?\s+"
_START = re.compile(rf"{_NODE}set\s+([XYZ])_{_NUMBER}")
_MOVE = re.compile(rf'\$ns_?\s+at{_NUMBER}\s+["{{]\s*{_NODE}setdest{_NUMBER * 3}\s*["}}]')
_JUMP = re.compile(rf'\$ns_?\s+at{_NUMBER}\s+["{{]\s*{_NODE}set\s+([XYZ])_{_NUMBER}\s*["}}]')
_JUMP_S = 1e-5
"""How long a timed `set X_` takes. A track cannot be in two places at one time."""


class _Command(NamedTuple):
    """A timed command of ns-2. A jump has an infinite speed, and keeps one coordinate."""

    time_s: float
    x: float | None
    y: float | None
    speed_mps: float


def read_tracks(path: Path, columns: dict[str, str], options: TableOptions) -> Recording:
    """`columns` and `options` apply to a table. Raises InputError."""
    if path.exists() and not path.is_file():
        raise InputError("is not a regular file")
    try:
        data = kml_in_archive(path, TRACK_BYTES_MAX + 1)
    except ValueError as error:
        raise InputError(str(error)) from error
    if data is None:
        with unpacked(path, packing_of(path)) as file:
            data = file.read(TRACK_BYTES_MAX + 1)
    if len(data) > TRACK_BYTES_MAX:
        raise InputError(f"is larger than {TRACK_BYTES_MAX // 10**6} MB", hint="keep fewer points")
    text = data.decode(unicode_form(data[:1024]) or "utf-8", "replace").lstrip("\ufeff")
    try:
        if not columns and (sites := read_sites(path, data)):
            recording = recording_of(sites)
        elif re.match(r"\s*<", text):
            recording = _gpx(data)
        elif re.search(r"\$\S{1,40}\s+(setdest|set\s+[XY]_)\s", text):
            recording = _setdest(text)
        else:
            recording = read_table(path, columns, options)
    except ValueError as error:
        raise InputError(str(error)) from error
    if not recording.tracks:
        raise InputError("has no positions")
    return recording


def _gpx(data: bytes) -> Recording:
    try:
        root = parse_xml(data)
    except (ParseError, LookupError) as error:
        raise ValueError(f"is not valid XML: {error}") from error
    if root.tag.rpartition("}")[2] != "gpx":
        raise InputError("is XML, but not GPX or KML", hint="export the track as GPX, KML or CSV")
    recording, time_of = Recording(geographic=True, dated=True), time_parser("iso")
    for number, (element, points) in enumerate(_gpx_ways(root), 1):
        name = name_of(element.findtext("{*}name", "")) or str(number)
        # Route planners write no times, or the same one everywhere.
        stamps = [point.findtext("{*}time", "").strip() for point in points]
        timed = len(set(stamps) - {""}) >= min(2, len(points))
        if not timed:
            recording.untimed.add(name)
        for n, (point, stamp) in enumerate(zip(points, stamps, strict=True), 1):
            if timed and not stamp:  # an editor inserted it
                continue
            try:
                if not point.get("lat") or not point.get("lon"):
                    raise ValueError("lat or lon is missing")
                time_s = time_of(stamp) if timed else len(recording.tracks.get(name, ()))
                recording.add(name, time_s, number_of(point.attrib["lat"]), number_of(point.attrib["lon"]))
            except (ValueError, OverflowError) as error:
                raise ValueError(f"point {n} of track {name!r}: {error}") from error
    ways = recording.tracks.values()
    recording.one_journey = not recording.untimed and all(a[-1][0] <= b[0][0] for a, b in pairwise(ways))
    return recording


def _gpx_ways(root: Element) -> list[tuple[Element, list[Element]]]:
    """The file's tracks, or else its routes, or else its waypoints. Segments are joined."""
    for group, tag in (("{*}trk", "trkpt"), ("{*}rte", "rtept"), (".", "wpt")):
        found = [(each, points) for each in root.findall(group) if (points := each.findall(f".//{{*}}{tag}"))]
        if found:
            return found
    return []


def _setdest(text: str) -> Recording:
    starts: dict[int, dict[str, float]] = {}
    moves: dict[int, list[_Command]] = {}
    for number, whole in enumerate(text.splitlines(), 1):
        line = whole.partition("#")[0].strip().strip("; \t\ufeff\x1a\0")
        if start := _START.fullmatch(line):
            starts.setdefault(int(start[1]), {})[start[2]] = float(start[3])
        elif move := _MOVE.fullmatch(line):
            time_s, node, x, y, speed_mps = map(float, move.groups())
            if time_s < 0 or speed_mps < 0:
                raise ValueError(f"line {number}: time and speed must not be negative")
            moves.setdefault(int(node), []).append(_Command(time_s, x, y, speed_mps))
        elif jump := _JUMP.fullmatch(line):
            time_s, to = float(jump[1]), {jump[3]: float(jump[4])}
            if time_s < 0:
                raise ValueError(f"line {number}: the time must not be negative")
            if time_s == 0:
                starts.setdefault(int(jump[2]), {}).update(to)
            elif "Z" not in to:
                moves.setdefault(int(jump[2]), []).append(_Command(time_s, to.get("X"), to.get("Y"), inf))
        elif re.search(r"setdest|set\s+[XY]_", line, re.IGNORECASE):
            raise InputError(
                f"line {number}: cannot read {line!r:.70}",
                hint='write $node_(0) set X_ 10, or $ns_ at 2 "$node_(0) setdest X Y SPEED"; Tcl is not run',
            )
    recording = Recording()
    for index in sorted(starts | moves):
        at = starts.get(index, {})
        if "X" not in at or "Y" not in at:
            raise InputError(
                f"node {index} has no initial position", hint=f"add $node_({index}) set X_ and set Y_"
            )
        for waypoint in _followed((at["X"], at["Y"]), sorted(moves.get(index, []), key=lambda m: m[0])):
            recording.add(str(index), *waypoint)
    return recording


def _followed(here: Point, commands: list[_Command]) -> Iterator[Waypoint]:
    """A command interrupts the previous one, and the speed 0 stops the node."""
    yield 0.0, *here
    free_s = 0.0
    for n, (time_s, x, y, speed_mps) in enumerate(commands, 1):
        time_s, there = max(time_s, free_s), (here[0] if x is None else x, here[1] if y is None else y)
        arrival_s = time_s + dist(here, there) / speed_mps if speed_mps else time_s
        if speed_mps == inf:
            yield time_s, *here
            here, free_s = there, time_s + _JUMP_S
            yield free_s, *here
        elif arrival_s > time_s:
            yield time_s, *here
            end_s = max(time_s, min(arrival_s, commands[n].time_s if n < len(commands) else inf))
            here = Track((time_s, arrival_s), (here, there)).position_m(end_s)
            yield end_s, *here
