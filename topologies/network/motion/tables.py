"""Reads tracks, or fixed positions, from a table.

`underlay.data.tables` detects the format; this module finds the coordinates. That package needs a column of
times. So a first look at the table names a coordinate as that column, and does not read it as one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from topologies.network.motion.recording import Recording
from underlay.data.tables.blocks import blocks
from underlay.data.tables.cells import MISSING_WORDS, name_of, value_parser
from underlay.data.tables.detection import sniff
from underlay.data.tables.headings import heading_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.rows import cells_of, fitted, readings
from underlay.data.tables.sniffing import outline
from underlay.data.tables.time_columns import NoTimeColumn
from underlay.data.tables.times import PER_SECOND
from underlay.errors import InputError, unknown

_SPELLINGS = {
    "time": "t ts times timems tms seconds sec secondselapsed elapsed timestep timesteptime",
    "device": "device deviceid node nodeid vehicleid vehicle trackid track individuallocalidentifier",
    "x": "x xm posx xpos positionx vehiclex east easting",
    "y": "y ym posy ypos positiony vehicley north northing",
    "lat": "lat latitude latdeg gpslat locationlat positionlat",
    "lon": "lon lng long longitude londeg gpslon locationlong positionlong",
}
"""Without case, punctuation and units. `underlay.data.tables` knows more headings of times and devices."""
_PLACE_NAMES = ("name", "label", "id", "mote", "moteid", "site")
"""Further headings of the device in a table without times. In a track they may name the single point."""
_UNIT = re.compile(r"[kcm]?m|ft|met(er|re)s?|°\s?[NE]?|deg(rees?)?([ _](north|east|[NE]))?", re.IGNORECASE)
_METRES = {"": 1.0, "m": 1.0, "km": 1e3, "cm": 1e-2, "mm": 1e-3, "ft": 0.3048}
_RUN_MAX_S = 1e8
_DAY_S = 86_400


def read_table(path: Path, columns: dict[str, str], options: TableOptions) -> Recording:
    """A track skips rows that lack a coordinate, as from a receiver without a fix. Raises InputError."""
    columns = options.column_map() | columns
    for role in columns:
        if role not in _SPELLINGS:
            raise unknown("role", role, _SPELLINGS, "columns")
    expected = {name: name for name in ("x", "y", "lat", "lon", "latitude", "longitude")}
    number = next(filter(str.isdecimal, columns.values()), None)
    expected |= {"t_event": number} if number else {}  # then the table needs no header
    names = outline(path, replace(options, columns=expected | _with_t_event(columns))).names
    stated, axes = _roles(names, columns)
    untimed = sniff(
        path, replace(options, columns=_with_t_event(stated | {"time": stated[axes[0]]}), time_format="s")
    )
    untimed, units = _below_units(path, untimed)
    try:
        layout = _layout(path, replace(options, columns=_with_t_event(stated)))
    except NoTimeColumn as error:
        if "time" in stated:
            raise
        return _places(path, untimed, axes, error)
    layout = replace(layout, first_line=untimed.first_line, fields=untimed.fields)
    heading = names[layout.time[0]].lower()
    if unit := units.get(layout.time[0]):
        heading = f"{heading_of(heading)[0]} ({unit.lower()})"
        if unit.lower() in PER_SECOND and not options.time_format:
            layout = replace(layout, time_format=unit.lower())
    time_format = layout.time_format
    if not options.time_format and time_format in ("s", "excel"):
        time_format = _unit_of_times(
            heading, time_format, recognised="time" in stated.keys() - columns.keys()
        )
    if heading_of(heading)[1] in ("min", "h"):
        raise InputError(f"cannot use the unit of {heading!r}", hint="convert the times to seconds")
    recording = Recording(geographic=axes[0] == "lat")
    scales = _scales(layout, recording)

    def add(device: str, _row: int, _kind: str, time_s: float, _made_s: float, cells: dict[str, Any]) -> None:
        values = [cells[axis] for axis in axes]
        if None in values or (recording.geographic and values == [0, 0]):
            return
        _check_coordinates(axes, values)
        if not device:
            raise ValueError("the device is empty")
        if time_format.startswith("%H") and time_s < 0 and device in recording.tracks:  # past midnight
            time_s += _DAY_S * round((recording.tracks[device][-1][0] - time_s) / _DAY_S)
        recording.dated |= abs(time_s) > _RUN_MAX_S
        recording.add(device, time_s, *(cells[axis] * scales[axis] for axis in axes))

    def refuse(line: int, problem: str) -> None:
        raise InputError(f"line {line}: {problem.replace('t_event', 'the time')}")

    layout = replace(layout, time_format=time_format, wide=False, sequence=-1, t_gen=-1)
    for _ in readings(layout, blocks(path, layout), add, refuse):
        pass
    return recording


def _places(path: Path, layout: Layout, axes: tuple[str, str], no_times: InputError) -> Recording:
    """One position for each device. Rows without a name are numbered."""
    recording = Recording(geographic=axes[0] == "lat", fixed=True)
    scales, fields = _scales(layout, recording), {field.name: field for field in layout.fields}
    parsers = [(value_parser(layout, fields[axis]), fields[axis].at) for axis in axes]
    if layout.device < 0:
        layout = replace(layout, device=_column_of_names(path, layout))
    for line, cells in _rows(path, layout):
        try:
            cells = fitted(cells, layout)
            name = name_of(cells[layout.device]) if layout.device >= 0 else str(len(recording.tracks) + 1)
            values: list[Any] = [parse(cells[at]) for parse, at in parsers]
            _check_coordinates(axes, values)
            if not name:
                raise ValueError("the device is empty")
            if name in recording.tracks:
                raise InputError(
                    f"line {line}: {name!r} has a second position, but {no_times.problem}", hint=no_times.hint
                )
            recording.add(
                name, 0.0, *(value * scales[axis] for axis, value in zip(axes, values, strict=True))
            )
        except ValueError as error:
            raise InputError(f"line {line}: {error}") from error
    return recording


def _column_of_names(path: Path, layout: Layout) -> int:
    """The column with a usual heading, or else the first with different words in all rows, or else -1."""
    headings = [re.sub(r"[\W_]", "", heading_of(name)[0]) for name in layout.names]
    if usual := next((name for name in _PLACE_NAMES if name in headings), None):
        return headings.index(usual)
    coordinates = {field.at for field in layout.fields}
    for at, column in enumerate(zip(*(cells for _, cells in _rows(path, layout)), strict=False)):
        words = {cell for cell in column if re.search(r"[^\W\d]", cell)}
        if at not in coordinates and len(words) == len(column):
            return at
    return -1


def _rows(path: Path, layout: Layout) -> Iterator[tuple[int, list[str]]]:
    """The rows below the header, without empty ones, comments and repeated headers."""

    def refuse(line: int, problem: str) -> None:
        raise InputError(f"line {line}: {problem}")

    for block in blocks(path, layout):
        for line, cells in cells_of(block, layout.separator, refuse):
            text = "".join(cells).strip().strip("\x1a\0")
            comment = text.startswith("#") and len(cells) != len(layout.names)
            if text and not comment and tuple(map(name_of, cells)) != layout.names:
                yield line, cells


def _below_units(path: Path, layout: Layout) -> tuple[Layout, dict[int, str]]:
    """If the first row gives units: the layout of the rows below it, and the units by column."""
    line, cells = next(_rows(path, layout), (0, []))
    units = {at: name_of(cell).strip("()[]") for at, cell in enumerate(cells)}
    units = {at: unit for at, unit in units.items() if unit and unit.casefold() not in MISSING_WORDS}
    stated = [units[field.at] for field in layout.fields if field.at in units]
    if not all(map(_UNIT.fullmatch, stated)) or (units and not stated):
        return layout, {}
    fields = tuple(
        replace(field, unit=units.get(field.at, field.unit), numeric=True) for field in layout.fields
    )
    return replace(layout, first_line=line + 1, fields=fields), units


def _scales(layout: Layout, recording: Recording) -> dict[str, float]:
    return {field.name: 1.0 if recording.geographic else _metres(field.unit) for field in layout.fields}


def _unit_of_times(heading: str, guess: str, *, recognised: bool) -> str:
    """The format of times that are bare numbers. `recognised`: the heading is in `_SPELLINGS`."""
    if re.search(r"(?<![a-z])ms\b", heading):
        return "ms"
    if guess == "excel" and not recognised and heading_of(heading)[1] != "s":
        raise InputError("the times can be seconds or days", hint='set --time-format to "s" or "excel"')
    return "s"


def _check_coordinates(axes: tuple[str, str], values: list[Any]) -> None:
    for axis, value in zip(axes, values, strict=True):
        if value is None:
            raise ValueError(f"{axis} is missing")
        if not isinstance(value, int | float) or abs(value) > 1e300:
            raise ValueError(f"{axis} is {value!r:.40}, not a number")


def _layout(path: Path, options: TableOptions) -> Layout:
    """Unlike readings, a track can do with times of day."""
    try:
        return sniff(path, options)
    except InputError as error:
        clock = re.match(r"'\d\d?:\d\d:\d\d(\.\d+)?'", error.problem)
        if clock is None:
            raise
    return sniff(path, replace(options, time_format="%H:%M:%S.%f" if clock[1] else "%H:%M:%S"))


def _roles(names: tuple[str, ...], columns: dict[str, str]) -> tuple[dict[str, str], tuple[str, str]]:
    """The column of each role, and the two roles that give the position."""
    headings = {re.sub(r"[\W_]", "", heading_of(name)[0]): name for name in names}
    found = {
        role: headings[spelling]
        for role, spellings in _SPELLINGS.items()
        for spelling in reversed(spellings.split())
        if spelling in headings
    } | columns
    # Beside a latitude, x and y are often an accelerometer's.
    axes = ("lat", "lon") if {"lat", "lon"} <= found.keys() and "x" not in columns else ("x", "y")
    if not set(axes) <= found.keys():
        raise InputError(
            f"found neither x and y nor lat and lon among {', '.join(map(repr, names[:20]))}",
            hint='give columns = { x = "NAME", y = "NAME" }',
        )
    return {role: found[role] for role in ("time", "device", *axes) if role in found}, axes


def _with_t_event(columns: dict[str, str]) -> dict[str, str]:
    return {"t_event" if role == "time" else role: column for role, column in columns.items()}


def _metres(unit: str) -> float:
    short = re.sub(r"^met(er|re)s?$", "m", unit.lower())
    if short not in _METRES:
        raise InputError(f"{unit!r} is not a unit of x and y", hint="use m, km, cm, mm or ft; or lat and lon")
    return _METRES[short]
