"""Turns the points and lines of a file of positions into fixed places and tracks.

`spec.files.sites` parses the file, and `tracks` gives the result to devices. This module decides what stands
still and what moves. The rule is that a point is a fixed place, and a line is a track. If a file has points,
its unnamed lines are ignored. The motes of a Cooja simulation are fixed places too.

GPX is the exception, because its waypoints may be the places of several devices or the route of one. They are
places if the spec names one of them, or if several devices use a file that has several waypoints and at most
one track. Otherwise only the file's tracks count, and a file without any is one walk along its waypoints.

For one device, these two waypoints are a walk, which gets the name "1". For several, they are two places:

>>> from topologies.spec.files.sites.records import Record
>>> oak = Record("waypoint 1", {"name": "oak"}, (13.400, 52.500))
>>> pond = Record("waypoint 2", {"name": "pond"}, (13.401, 52.501))
>>> gpx = Records(points=[oak, pond], is_gpx=True)
>>> walk = recording_of(gpx, PositionOptions(), Use({"cam1", "cam2"}, several_devices=False))
>>> walk.fixed, list(walk.tracks)
(False, ['1'])
>>> places = recording_of(gpx, PositionOptions(), Use({"cam1", "cam2"}, several_devices=True))
>>> places.fixed, list(places.tracks)
(True, ['oak', 'pond'])
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from gateway.tables.parsing.times import time_parser
from topologies.network.motion.recording import Recording
from topologies.spec.files.sites.coordinates import to_degrees
from topologies.spec.files.sites.gpx import line_through
from topologies.spec.files.sites.identifiers import usual_name
from topologies.spec.files.sites.model import SiteGraph
from topologies.spec.files.sites.points import crs_of, points_of
from topologies.spec.files.sites.records import Line, PositionOptions, Records


class Use(NamedTuple):
    """How a spec uses a file. This decides whether waypoints or dated rows are a track or fixed places."""

    names: Collection[str]
    """In lower case: the devices of the network, and the names that tracks choose."""
    several_devices: bool
    """Whether one `track` of the spec gives the file to more than one device."""

    def names_any(self, names: Iterable[str]) -> bool:
        return any(name.lower() in self.names for name in names)


def recording_of_motes(graph: SiteGraph) -> Recording:
    """The fixed places of a Cooja simulation's devices, which it calls motes."""
    recording = Recording(fixed=True)
    for node, site in graph.sites.items():
        recording.add(node, 0.0, site.at_m[0], site.at_m[1])
    return recording


def recording_of(records: Records, options: PositionOptions, use: Use) -> Recording:
    """Convert a file's points to fixed positions, and its lines to tracks. Raises ValueError."""
    if not records.is_gpx:
        return _points_and_lines(records, _with_device_column(records, options, use))
    is_named = use.names_any(point.value("name") for point in records.points)
    has_too_few_tracks = use.several_devices and len(records.lines) < 2 and len(records.points) >= 2
    # Waypoints are fixed places only if the spec names one, or if several devices lack tracks of their own.
    are_places = is_named or has_too_few_tracks
    if not are_places:
        return _journey(records)
    places = _points_and_lines(replace(records, lines=[]), options)
    if records.lines:  # Keep both. `tracks` chooses between them for each `track` of the spec.
        return replace(_journey(records), places=places)
    return places


def _with_device_column(records: Records, options: PositionOptions, use: Use) -> PositionOptions:
    """Use as the device column the one that holds the spec's own names, such as cam1 and cam2."""
    matching = []
    for column in records.columns():
        cells = dict.fromkeys(point.value(column).lower() for point in records.points)
        matches = [cell for cell in cells if cell in use.names and not cell.isdecimal()]
        if len(matches) >= 2 and column.lower() != "role":
            matching.append(column)
    if len(matching) != 1:
        return options
    return options._replace(columns={"device": matching[0], **options.columns})


def _points_and_lines(records: Records, options: PositionOptions) -> Recording:
    """Build a recording from points and lines. If the file has points, unnamed lines are ignored."""
    site = points_of(records, options)
    lines = [line for line in records.lines if usual_name(line.properties) or not site.points]
    recording = Recording(
        geographic=site.geographic, dated=True, fixed=not lines, has_names=bool(site.named_by)
    )
    if not site.named_by:
        point_names = [""] * len(site.points)  # `_distinct` numbers them.
    else:
        point_names = [point.name for point in site.points]
    line_names = [usual_name(line.properties) for line in lines]
    names = _distinct(point_names + line_names)
    for name, point in zip(names, site.points, strict=False):
        recording.untimed.add(name)
        recording.add(name, 0.0, *point.position)
        if point.altitude_m is not None:
            recording.altitudes_m[name] = point.altitude_m
    crs = crs_of(records, options) if lines else None
    for name, line in zip(names[len(site.points) :], lines, strict=True):
        _add_line(recording, name, line, crs)
    return recording


def _journey(records: Records) -> Recording:
    """The tracks of a GPX file, or else a walk along its waypoints. Tracks with one name are joined."""
    recording = Recording(geographic=True, dated=True)
    lines = records.lines or [line_through(records.points, "the waypoints")]
    for n, line in enumerate(lines, 1):
        _add_line(recording, usual_name(line.properties) or str(n), line, crs=None)
    recording.one_journey = not recording.untimed and _tracks_are_consecutive(recording)
    return recording


def _tracks_are_consecutive(recording: Recording) -> bool:
    """Whether each track ends by the time that the next begins."""
    for track, next_track in pairwise(recording.tracks.values()):
        end_s, _, _ = track[-1]
        next_start_s, _, _ = next_track[0]
        if end_s > next_start_s:
            return False
    return True


def _distinct(names: Sequence[str]) -> list[str]:
    """Make the names unique: a missing name becomes its row number, and a repeated one `name (row)`.

    A device then cannot match one of the repeated names by accident.
    """
    names = [name or str(n) for n, name in enumerate(names, 1)]
    uses = Counter(name.lower() for name in names)
    return [f"{name} ({n})" if uses[name.lower()] > 1 else name for n, name in enumerate(names, 1)]


def _add_line(recording: Recording, name: str, line: Line, crs: str | None) -> None:
    if not line.times:
        recording.untimed.add(name)
    elif len(line.times) != len(line.coordinates):
        raise ValueError(f"track {name!r} has {len(line.coordinates)} points but {len(line.times)} times")
    time_of = time_parser("iso")
    for step, coordinates in enumerate(line.coordinates):
        try:
            # Without times, a point's index stands in for its time.
            time_s = time_of(line.times[step]) if line.times else len(recording.tracks.get(name, ()))
            recording.add(name, time_s, *to_degrees(coordinates, crs))
        except (ValueError, OverflowError) as error:
            raise ValueError(f"point {step + 1} of {line.where}: {error}") from error
