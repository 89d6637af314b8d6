"""Reads tracks from a table. A table without times is read as a list of fixed positions.

`gateway.tables` finds and parses the times.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import islice, zip_longest
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from gateway.meaning import DEVICE_NAMES
from gateway.tables.columns.headings import heading_of
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.detecting.detection import sniff
from gateway.tables.detecting.sniffing import device_of_file
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import readings
from gateway.tables.parsing.times import PER_SECOND
from topologies.network.motion.recording import Recording
from topologies.network.motion.sites import Use, recording_of
from topologies.spec.files.sites.columns import (
    Question,
    axes_of,
    letters,
    named_column,
    recognised,
    unit_of,
)
from topologies.spec.files.sites.coordinates import in_unit_of, is_south_or_west, to_degrees
from topologies.spec.files.sites.records import PositionOptions
from topologies.spec.files.sites.table import below_units, read_table, rows_of, table_layout
from topologies.spec.limits import DEVICES_MAX
from underlay.errors import InputError, unknown

_SPELLINGS = {
    "time": "t ts times timems tms seconds sec secondselapsed elapsed timestep timesteptime",
    "device": "device deviceid node nodeid vehicleid vehicle trackid track individuallocalidentifier",
}
"""The headings of each role, without case, punctuation and units. `gateway.tables` knows more."""
_ROLES = ("time", "device", "x", "y", "lat", "lon", "altitude")
_PLACES = ("room", "site", "location", "channel")
"""Headings of columns whose value can change while one device moves."""
_RUN_MAX_S = 1e8
_DAY_S = 86_400
_NO_COLUMN = -1


def table_recording(path: Path, options: PositionOptions, use: Use) -> Recording:
    """Read a table of tracks or of fixed positions. Raises InputError."""
    for role in options.columns:
        if role not in _ROLES:
            raise unknown("role", role, _ROLES, "columns")
    table = table_layout(path, options)
    role_columns, axes = _roles(table.names, options.columns)
    device = role_columns.get("device") or _spelled(DEVICE_NAMES.replace("_", ""), table.names)
    if options.columns.get("device") == "":
        device = ""
    has_time = "time" in role_columns
    lists_places = not has_time and _lists_places(path, table, device, options, use)
    if not lists_places:
        try:
            return _tracks_by_device(path, table, role_columns, axes, options, use)
        except NoTimeColumn:
            if has_time:
                raise
    if letters(device) == "device":
        options = options._replace(columns={"device": device, **options.columns})
    try:
        return recording_of(read_table(path, table, options), options, use)
    except Question as error:
        hint = f'{error.hint}\nIf the rows are a track, give columns = {{ time = "NAME" }}'
        raise Question(error.problem, hint=hint) from error


def _lists_places(path: Path, table: Layout, device: str, options: PositionOptions, use: Use) -> bool:
    """Whether each row is a device, even if the table has dates, such as those of their installation."""
    if options.duplicates or (use.several_devices and not device):
        return True
    rows = [cells for _, cells in islice(rows_of(path, table), DEVICES_MAX)]
    columns = dict(zip(table.names, zip_longest(*rows, fillvalue=""), strict=False))
    if device:
        parts = [device] if device in columns else device.split("+")
        name_columns = [columns.get(named_column(part, table.names), ()) for part in parts]
        names = zip(*name_columns, strict=False)
        # The rows are places if no device occurs twice.
        return len(set(names)) == len(rows)
    # Without a device column, look for a column of mostly distinct values that has one of the spec's names.
    for cells_of_column in columns.values():
        mostly_distinct = 2 * len(set(cells_of_column)) > len(rows)
        if mostly_distinct and use.names_any(cells_of_column):
            return True
    return False


def _tracks_by_device(
    path: Path,
    table: Layout,
    role_columns: dict[str, str],
    axes: tuple[str, str],
    options: PositionOptions,
    use: Use,
) -> Recording:
    """Decide which columns separate the tracks.

    In a table of readings, a `room` or a `channel` is part of the device's name. But a walker passes through
    several rooms and stays one device. Places separate tracks only if the spec asks for several or names one,
    or if each has a single position, as in a list of camera sites.
    """
    layout = _layout(path, replace(options.table, columns=_with_t_event(role_columns), sheet=table.sheet))
    guessed_columns = layout.added_to_device
    tags = tuple(column for column in layout.tags if column not in guessed_columns)
    without_guesses = replace(layout, tags=tags, added_to_device=())
    device_is_guessed = layout.device in guessed_columns
    is_one_track = options.columns.get("device") == ""
    if is_one_track or device_is_guessed:
        without_guesses = replace(
            without_guesses, device=_NO_COLUMN, tags=(), device_name=device_of_file(path, layout)
        )
    if device_is_guessed and not is_one_track:
        recording = _tracks(path, table, replace(layout, tags=()), role_columns, axes, options)
        if use.several_devices or use.names_any(recording.tracks):
            return recording
        is_place = letters(layout.names[layout.device]).startswith(_PLACES)
        if not (is_place and _has_motion(recording)):
            return recording
    return _tracks(path, table, without_guesses, role_columns, axes, options)


def _has_motion(recording: Recording) -> bool:
    for waypoints in recording.tracks.values():
        positions = {(x, y) for _, x, y in waypoints}
        if len(positions) > 1:
            return True
    return False


def _tracks(
    path: Path,
    table: Layout,
    layout: Layout,
    role_columns: dict[str, str],
    axes: tuple[str, str],
    positions: PositionOptions,
) -> Recording:
    """Read the rows as waypoints. Rows without a coordinate, as from a GPS without a fix, are skipped."""
    options = positions.table
    table, units = below_units(path, table, role_columns)
    fields = tuple(
        replace(field, unit=units.get(field.at, field.unit), numeric=True) for field in layout.fields
    )
    layout = replace(layout, first_line=max(table.first_line, layout.first_line), fields=fields)
    time_column = layout.time[0]
    heading = layout.names[time_column].lower()
    unit = units.get(time_column)
    if unit:
        title, _ = heading_of(heading)
        heading = f"{title} ({unit.lower()})"
        if unit.lower() in PER_SECOND and not options.time_format:
            layout = replace(layout, time_format=unit.lower())
    time_format = layout.time_format
    if not options.time_format and time_format in ("s", "excel"):
        is_recognised = "time" in role_columns and "time" not in positions.columns
        time_format = _unit_of_times(heading, time_format, recognised=is_recognised)
    _, time_unit = heading_of(heading)
    if time_unit in ("min", "h"):
        raise InputError(f"cannot use the unit of {heading!r}", hint="convert the times to seconds")
    recording = Recording(geographic=axes[0] == "lat" or bool(positions.crs))
    units_of = {field.name: field.unit or unit_of(layout.names[field.at]) for field in fields}

    def add(device: str, _row: int, _kind: str, time_s: float, _made_s: float, cells: dict[str, Any]) -> None:
        values = [cells[axis] for axis in axes]
        has_no_fix = recording.geographic and values == [0, 0]
        if None in values or has_no_fix:
            return
        _check_coordinates(axes, values)
        if not device:
            raise ValueError("the device is empty")
        if time_format.startswith("%H") and time_s < 0 and device in recording.tracks:  # past midnight
            previous_s, _, _ = recording.tracks[device][-1]
            time_s += _DAY_S * round((previous_s - time_s) / _DAY_S)
        # A time that is too large for a run must be a clock's timestamp.
        if abs(time_s) > _RUN_MAX_S:
            recording.dated = True
        recording.add(device, time_s, *_position(cells, axes, units_of, positions.crs))

    def refuse(line: int, problem: str) -> None:
        raise InputError(f"line {line}: {problem.replace('t_event', 'the time')}")

    layout = replace(layout, time_format=time_format, wide=False, sequence=_NO_COLUMN, t_gen=_NO_COLUMN)
    # `readings` is lazy. It calls `add` or `refuse` for each row only while it is consumed.
    for _ in readings(layout, blocks(path, layout), add, refuse):
        pass
    return recording


def _position(
    cells: Mapping[str, float], axes: tuple[str, str], units: Mapping[str, str], crs: str | None
) -> tuple[float, ...]:
    if axes[0] == "lat":
        return tuple(-abs(cells[axis]) if is_south_or_west(units[axis]) else cells[axis] for axis in axes)
    position = tuple(in_unit_of(crs, cells[axis], units[axis]) for axis in axes)
    return to_degrees(position, crs) if crs else position


def _unit_of_times(heading: str, guess: str, *, recognised: bool) -> str:
    """The format of times that are bare numbers. `recognised`: the heading is in `_SPELLINGS`."""
    if re.search(r"(?<![a-z])ms\b", heading):
        return "ms"
    _, unit = heading_of(heading)
    if guess == "excel" and not recognised and unit != "s":
        raise InputError("the times can be seconds or days", hint='set --time-format to "s" or "excel"')
    return "s"


def _check_coordinates(axes: tuple[str, str], values: list[Any]) -> None:
    for axis, value in zip(axes, values, strict=True):
        if not isinstance(value, int | float) or abs(value) > 1e300:
            raise ValueError(f"{axis} is {value!r:.40}, not a number")


def _layout(path: Path, options: TableOptions) -> Layout:
    """Detect the table's layout. Unlike readings, a track may have times of day without dates."""
    try:
        return sniff(path, options)
    except InputError as error:
        clock = re.match(r"'\d\d?:\d\d:\d\d(?P<fraction>\.\d+)?'", error.problem)
        if clock is None:
            raise
    time_format = "%H:%M:%S.%f" if clock["fraction"] else "%H:%M:%S"
    return sniff(path, replace(options, time_format=time_format))


def _roles(names: tuple[str, ...], columns: Mapping[str, str]) -> tuple[dict[str, str], tuple[str, str]]:
    """The column of each role, and the two roles that give the position."""
    axes = axes_of(names, columns)
    if axes is None:
        raise InputError(
            f"found neither x and y nor lat and lon among {', '.join(map(repr, names[:20]))}",
            hint='give columns = { x = "NAME", y = "NAME" }',
        )
    roles = {role: columns.get(role, _spelled(spellings, names)) for role, spellings in _SPELLINGS.items()}
    for axis in axes:
        # If several headings match, the shortest wins.
        roles[axis] = columns.get(axis) or min(recognised(axis, names), key=lambda name: len(letters(name)))
    return {role: column for role, column in roles.items() if column}, axes


def _spelled(spellings: str, names: tuple[str, ...]) -> str:
    """The column with the first of these headings, or ""."""
    headings = {letters(name): name for name in names}
    for spelling in spellings.split():
        if spelling in headings:
            return headings[spelling]
    return ""


def _with_t_event(columns: dict[str, str]) -> dict[str, str]:
    return {"t_event" if role == "time" else role: column for role, column in columns.items()}
