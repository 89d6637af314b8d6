"""Gives each device the track that the spec describes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import accumulate, chain, groupby, pairwise
from math import dist
from operator import itemgetter
from pathlib import Path
from string import ascii_lowercase, digits

from gateway.tables.options import TableOptions, as_spec_keys
from gateway.tables.parsing.cells import name_of
from topologies.network.motion.placement import Placement
from topologies.network.motion.recording import Recording
from topologies.network.roles import Roles
from topologies.spec.files.sites.columns import Question, setting
from topologies.spec.files.sites.coordinates import is_projected, to_degrees
from topologies.spec.files.sites.model import projected
from topologies.spec.files.sites.records import PositionOptions
from topologies.spec.layout import Layout
from topologies.spec.limits import check_waypoints
from topologies.spec.model import DeviceSettings, Spec
from topologies.spec.shapes import Geometric
from topologies.spec.tables.motion import TrackSettings
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, unknown
from underlay.network import seeded
from underlay.radio.motion import Point, Track, Waypoint, random_waypoints

WALKING_MPS = 1.34
_SAME_PLACE_M = 50.0
"""Fixes with the same time may differ by this much, because many loggers round times to seconds."""
_PLACE_KEYS = ("position_m", "position_deg", "altitude_m")
_OPTIONS = {
    "points": (),
    "path_m": ("speed_mps",),
    "file": ("speed_mps", "name", "columns", "table", "duplicates"),
    "area_m": ("speed_mps", "pause_s"),
}


def placement_of(spec: Spec, layout: Layout, names: Roles, folder: Path) -> Placement:
    """The tracks and altitudes of the devices that have a position. Raises InputError."""
    builder = _Builder(spec, names, folder)
    if isinstance(spec.network, Geometric):
        side_m = spec.network.side_m
        builder.tracks = {
            place.name: Track.fixed(place.x * side_m, place.y * side_m) for place in layout.places
        }
    for place in layout.places:
        position_keys = {key: value for key, value in place.attributes.items() if key in _PLACE_KEYS}
        if position_keys:
            builder.apply(DeviceSettings(devices=place.name, **position_keys), "network.file")
    stated: set[Point] = set()
    for n, settings in enumerate(spec.device):
        builder.apply(settings, f"device[{n}]")
        if settings.altitude_m is not None:
            devices = names.devices(settings.devices, f"device[{n}].devices")
            stated.update(builder.tracks[device].position_m(0.0) for device in devices)
    for further in names.sinks[1:]:  # It shares the first sink's channels, so it needs a position too.
        if further not in builder.tracks and names.sink in builder.tracks and spec.channel:
            builder.tracks[further] = builder.tracks[names.sink]
    ground = tuple((x, y, altitude_m) for (x, y), altitude_m in builder.ground_m.items())
    return Placement(
        builder.tracks,
        builder.altitudes_m,
        builder.origin_deg,
        builder.labels,
        ground,
        frozenset(stated),
        tuple(builder.diagnostics),
    )


class _Builder:
    """Collects the devices' tracks from the layout and from each `[[device]]`."""

    def __init__(self, spec: Spec, names: Roles, folder: Path) -> None:
        self.tracks: dict[str, Track] = {}
        self.altitudes_m: dict[str, float] = {}
        self._spec = spec
        self._names = names
        self._folder = folder
        self.origin_deg: Point | None = None
        self.ground_m: dict[Point, float] = {}
        self.labels: dict[str, str] = {}
        self.diagnostics: list[Diagnostic] = []
        self._crs = spec.network.crs_name()
        try:
            self._is_projected = is_projected(self._crs)
        except InputError as error:
            raise InputError(error.problem, key="network.crs", hint=error.hint) from error
        self._waypoints = 0
        self._recordings: dict[str, Recording] = {}

    def apply(self, settings: DeviceSettings, key: str) -> None:
        devices = self._names.devices(settings.devices, f"{key}.devices")
        if settings.position_m or settings.position_deg or settings.track:
            for device in devices:  # these belong to its former position
                self.altitudes_m.pop(device, None)
                self.labels.pop(device, None)
        self._place(settings, devices, key)
        if settings.altitude_m is not None:
            for device in devices:
                if device not in self.tracks or self.tracks[device].moves:
                    hint = "give its position in this table or an earlier one"
                    raise InputError(f"{device} has no fixed position", key=f"{key}.altitude_m", hint=hint)
                self.altitudes_m[device] = settings.altitude_m
                self.ground_m[self.tracks[device].position_m(0.0)] = settings.altitude_m

    def _place(self, settings: DeviceSettings, devices: Sequence[str], key: str) -> None:
        if settings.position_m and settings.position_deg:
            raise InputError("give either position_m or position_deg", key=key)
        position = self._projected(*settings.position_deg) if settings.position_deg else None
        if settings.position_m:
            try:
                position = self._local(*settings.position_m)
            except ValueError as error:
                raise InputError(str(error), key=f"{key}.position_m") from error
        if position:
            self.tracks |= dict.fromkeys(devices, Track.fixed(*position))
        track = settings.track
        if not isinstance(track, TrackSettings):
            return
        if position and not track.area_m:
            raise InputError("give either a position or a track", key=key)
        try:
            _check_options(track)
            for device, waypoints in zip(devices, self._waypoint_lists(track, devices), strict=True):
                self._add_track(device, _track(waypoints, track))
        except (ValueError, OverflowError) as error:
            raise InputError(str(error), key=f"{key}.track") from error
        except InputError as error:
            raise _in_spec_terms(error, track, key) from error

    def _add_track(self, device: str, track: Track) -> None:
        """Keep a track, and count its waypoints in all laps against the limit."""
        self.tracks[device] = track
        laps = 1.0
        if track.repeat:
            laps = max(1.0, self._spec.duration_s / (track.times_s[-1] - track.times_s[0]))
        self._waypoints += round(len(track.times_s) * laps)
        check_waypoints(self._waypoints)

    def _waypoint_lists(self, track: TrackSettings, devices: Sequence[str]) -> Iterable[Sequence[Waypoint]]:
        if track.area_m:
            return (self._random(track, track.area_m, device) for device in devices)
        if track.file is not None:
            return self._recorded(track, self._folder / Path(track.file).expanduser(), devices)
        if track.points:
            waypoints = [(time_s, *self._local(x, y)) for time_s, x, y in track.points]
        else:
            path_m = [self._local(x, y) for x, y in track.path_m or ()]
            waypoints = _paced(path_m, track)
        return [waypoints] * len(devices)

    def _random(self, track: TrackSettings, area_m: Point, device: str) -> list[Waypoint]:
        start_m = self.tracks[device].position_m(0.0) if device in self.tracks else None
        rng = seeded(self._spec.seed, "track", device)
        waypoints = []
        for waypoint in random_waypoints(area_m, _speeds(track), track.pause_s or 0.0, rng, start_m):
            waypoints.append(waypoint)
            check_waypoints(self._waypoints + len(waypoints))
            time_s, _, _ = waypoint
            if time_s + track.start_s >= self._spec.duration_s:
                break
        return waypoints

    def _recorded(self, track: TrackSettings, path: Path, devices: Sequence[str]) -> Iterator[list[Waypoint]]:
        recording = self._recording(track, path, several_devices=len(devices) > 1)
        if recording.places and self._takes_places(recording.tracks, recording.places.tracks, track, devices):
            recording = recording.places
        tracks = recording.tracks
        zero_s = _start_time_s(recording)
        # For a single device that chooses no track, consecutive tracks are joined into one.
        chooses_by_name = track.name is not None or bool(self._named(tracks))
        if recording.one_journey and len(devices) == 1 and not chooses_by_name:
            tracks = {path.name: list(chain.from_iterable(tracks.values()))}
        if recording.fixed and track.name is None and not self._named(tracks):
            tracks = {name: tracks[name] for name in self._free_places(list(tracks), track, devices)}
        for device, name in zip(devices, self._chosen(list(tracks), track, devices), strict=True):
            if name in recording.altitudes_m:
                self.altitudes_m[device] = recording.altitudes_m[name]
            # No label is needed if the point has the device's name or its number, such as 3 for cam3.
            is_renamed = device not in self._named([name]) and device.lstrip(ascii_lowercase) != name
            if recording.has_names and is_renamed:
                self.labels[device] = f"{device} ({name})"
            points = [
                (time_s - zero_s, *self._metres(recording, a, b))
                for time_s, a, b in sorted(tracks[name], key=itemgetter(0))
            ]
            if track.speed_mps or name in recording.untimed:
                yield _paced([(x, y) for _, x, y in points], track)
            else:
                yield list(_one_per_time(points, name))

    def _free_places(self, places: list[str], track: TrackSettings, devices: Sequence[str]) -> list[str]:
        """Return the places for these devices, if no place is named after a device.

        Places that a `[[device]]` selects by name are excluded, if exactly one place per device then remains.
        """
        taken = self._taken(track.file, places)
        if taken and len(places) - len(taken) == len(devices):
            return [place for place in places if place not in taken]
        _check_unnamed_places(places, devices, len(taken))
        return places

    def _recording(self, track: TrackSettings, path: Path, *, several_devices: bool) -> Recording:
        table = track.table or TableOptions()
        columns = table.column_map() | (track.columns or {})
        options = PositionOptions(
            columns=columns,
            table=table,
            duplicates=track.duplicates,
            crs=self._crs,
            key="track",
        )
        source = repr((path, options, several_devices))
        if source not in self._recordings:
            from topologies.network.motion.files import read_tracks
            from topologies.network.motion.sites import Use

            names = [*self._names.roles, *self._names.spellings, *self._chosen_by_name(track.file)]
            use = Use({name.lower() for name in names}, several_devices)
            recording = self._recordings[source] = read_tracks(path, options, use)
            self.diagnostics += recording.diagnostics
            # The file's first point can be the origin, even if no device takes it.
            first_track = next(iter(recording.tracks.values()))
            self._metres(recording, *_position_of(first_track[0]))
            places = recording.places or recording
            for name, altitude_m in places.altitudes_m.items():
                waypoint = places.tracks[name][0]
                position_m = self._metres(places, *_position_of(waypoint))
                self.ground_m.setdefault(position_m, altitude_m)
        return self._recordings[source]

    def _takes_places(
        self, tracks: Collection[str], places: Collection[str], track: TrackSettings, devices: Sequence[str]
    ) -> bool:
        """Whether these devices take a file's waypoints and not its tracks."""
        if track.name is not None:
            return name_of(str(track.name)) not in tracks
        if devices[0] in self._named(tracks):
            return False
        return devices[0] in self._named(places) or len(tracks) < len(devices)

    def _metres(self, recording: Recording, first: float, second: float) -> Point:
        if recording.geographic:
            return self._projected(first, second)
        return self._local(first, second)

    def _chosen_by_name(self, file: str | None) -> list[str]:
        tracks = (table.track for table in self._spec.device if isinstance(table.track, TrackSettings))
        return [name_of(str(track.name)) for track in tracks if track.file == file and track.name is not None]

    def _taken(self, file: str | None, rows: list[str]) -> set[str]:
        """The rows of a file that some `[[device]]` chooses by name."""
        names = self._chosen_by_name(file)
        for name in names:
            if name not in rows:
                raise unknown("track", name, rows, "name")
        return set(names)

    def _named(self, track_names: Iterable[str]) -> dict[str, str]:
        """The tracks that have a device's name, by device."""
        spelled = {self._names.spellings.get(name, name.lower()): name for name in track_names}
        return {device: name for device, name in spelled.items() if device in self._names.roles}

    def _chosen(self, track_names: list[str], track: TrackSettings, devices: Sequence[str]) -> list[str]:
        """The name of each device's track in a file."""
        if track.name is not None:
            name = name_of(str(track.name))
            if name not in track_names:
                raise unknown("track", name, track_names, "name")
            return [name] * len(devices)
        track_of = self._named(track_names)
        if len(track_names) > 1 and track_of:
            for device in devices:
                if device not in track_of:
                    raise InputError(
                        f"has no track for {device}", hint="add one, or choose another by `name`"
                    )
            return [track_of[device] for device in devices]
        if len(track_names) != len(devices):
            hint = f'choose one with name = "{track_names[0]}", or name the tracks after the devices'
            if len(devices) == 1:
                hint += '; if all rows of a table are one track, give columns = { device = "" }'
            raise InputError(
                f"the number of tracks ({len(track_names)}) differs "
                f"from the number of devices ({len(devices)})",
                hint=hint,
            )
        if all(map(str.isdecimal, track_names)):
            return sorted(track_names, key=int)
        return track_names

    def _local(self, x: float, y: float) -> Point:
        """Convert a position to the site's metres.

        A grid's coordinates go through degrees, so that they agree with all other positions.
        """
        if self._is_projected:
            return self._projected(*to_degrees((x, y), self._crs))
        return x, y

    def _projected(self, latitude: float, longitude: float) -> Point:
        """Metres east and north of the spec's first geographic point (equirectangular)."""
        if self.origin_deg is None:
            self.origin_deg = (latitude, longitude)
        return projected((latitude, longitude), self.origin_deg)


def _position_of(waypoint: Waypoint) -> Point:
    _, x, y = waypoint
    return x, y


def _start_time_s(recording: Recording) -> float:
    """The time in the file that corresponds to the start of the run."""
    if not recording.dated:
        return 0.0
    first_waypoints = [
        min(points) for name, points in recording.tracks.items() if name not in recording.untimed
    ]
    return min((time_s for time_s, _, _ in first_waypoints), default=0.0)


def _check_unnamed_places(rows: Sequence[str], devices: Sequence[str], taken: int) -> None:
    """Raise InputError unless the rows can be assigned to the devices in order.

    Row names such as `cam01` are refused, because they were probably meant to match the devices' names.
    """
    stem = devices[0].rstrip(digits)
    resembles_devices = any(row.lower().startswith(stem) for row in rows)
    if len(rows) == len(devices) and not taken and not resembles_devices:
        return
    word = next((name for name in rows if not name.isdecimal()), None)
    if len(rows) > 1 and word:
        hint = f"name the rows after the devices, such as {devices[0]}, or number them"
        if taken:
            hint = f"the rows that no `name` chooses must number {len(devices)}, not {len(rows) - taken}"
        elif len(rows) > len(devices):
            hint = (
                f"name the rows after the devices, or choose the rows of the hub and relays with "
                f'track = {{ file = "...", name = "{word}" }}; the other rows are then taken in order'
            )
        hint += '; to keep the file\'s names, use network = { shape = "file", file = "..." }'
        raise InputError(f"{word!r} is not a device in this network", hint=hint)
    if len(rows) != len(devices):
        raise InputError(
            f"has no times, and the number of its rows ({len(rows)}) is not {len(devices)}",
            hint='name the devices in a column, or for a track give columns = { time = "NAME" }',
        )


def _check_options(track: TrackSettings) -> None:
    kinds = [kind for kind in _OPTIONS if getattr(track, kind) is not None]
    if len(kinds) != 1:
        raise InputError(f"give exactly one of {', '.join(_OPTIONS)}")
    kind = kinds[0]
    for option in chain.from_iterable(_OPTIONS.values()):
        if getattr(track, option) is not None and option not in _OPTIONS[kind]:
            raise InputError(f"{option} does not apply to {kind}", hint="remove it")
    if isinstance(track.speed_mps, tuple) and not track.area_m:
        raise InputError("only random waypoints take a range of speeds", hint="give one speed_mps")


def _speeds(track: TrackSettings) -> tuple[float, float]:
    speed_mps = track.speed_mps or WALKING_MPS
    if isinstance(speed_mps, tuple):
        return (min(speed_mps), max(speed_mps))
    return (speed_mps, speed_mps)


def _paced(path_m: Sequence[Point], track: TrackSettings) -> list[Waypoint]:
    """Give each point of a path the time at which the track's speed reaches it."""
    speed_mps, _ = _speeds(track)
    times_s = accumulate((dist(a, b) / speed_mps for a, b in pairwise(path_m)), initial=0.0)
    waypoints = ((time_s, x, y) for time_s, (x, y) in zip(times_s, path_m, strict=True))
    return list(_one_per_time(waypoints, "path_m"))


def _one_per_time(waypoints: Iterable[Waypoint], name: str) -> Iterator[Waypoint]:
    """Keep the first waypoint of each time. Raises InputError if the others are far from it.

    Times are rounded to microseconds, so that they stay distinct when they are shifted.
    """
    for time_s, (first, *others) in groupby(waypoints, lambda waypoint: round(waypoint[0], 6)):
        _, x, y = first
        if any(dist((x, y), (other_x, other_y)) > _SAME_PLACE_M for _, other_x, other_y in others):
            raise InputError(
                f"{name!r} is in two places at {time_s:g} s",
                hint='identify devices with columns = { device = "NAME" }, or replace the times by speed_mps',
            )
        yield time_s, x, y


def _track(waypoints: Sequence[Waypoint], settings: TrackSettings) -> Track:
    start_m = _position_of(waypoints[0])
    if all((x, y) == start_m for _, x, y in waypoints):
        return Track.fixed(*start_m)
    repeat = settings.repeat or settings.area_m is not None  # a network that stays up outlasts duration_s
    if repeat and _position_of(waypoints[-1]) != start_m:
        # An open path repeats by going back the way that it came, with the times mirrored.
        turn_s, _, _ = waypoints[-1]
        way_back = [(2 * turn_s - time_s, x, y) for time_s, x, y in reversed(waypoints[:-1])]
        waypoints = [*waypoints, *way_back]
    return Track.through(((time_s + settings.start_s, x, y) for time_s, x, y in waypoints), repeat=repeat)


def _in_spec_terms(error: InputError, track: TrackSettings, key: str) -> InputError:
    """Reword a file reader's error, so that it names the spec's keys and not the flags of a command."""
    parts = (track.file, as_spec_keys(error.key or ""), error.problem)
    problem = ": ".join(part for part in parts if part)
    hint = as_spec_keys(error.hint or "").replace("t_event", "time").replace("value=2", "x=2,y=3")
    if isinstance(error, Question):  # a track that is only a file's name takes no further keys
        hint = f"write {setting('track.file', track.file or '')}, and {hint}"
    return InputError(problem, key=f"{key}.track", hint=hint)
