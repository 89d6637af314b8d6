"""Turns the records of any format into points with a name, a position, an altitude and device keys.

A record is a table's row, or a feature, placemark or waypoint, as the file has it (see `records`).
"""

from __future__ import annotations

import re
from dataclasses import replace
from math import remainder
from typing import NamedTuple

from gateway.tables.parsing.cells import decimal_sign, number_of
from topologies.spec.files.conversion import DEVICE_KEYS
from topologies.spec.files.graph import listed
from topologies.spec.files.sites.columns import (
    axes_of,
    column_of,
    measures_position,
    metres_per,
    question,
    setting,
    unit_of,
)
from topologies.spec.files.sites.coordinates import angle, in_unit_of, to_degrees
from topologies.spec.files.sites.identifiers import name_columns, names_of
from topologies.spec.files.sites.model import SiteGraph, metres, number
from topologies.spec.files.sites.records import PositionOptions, Record, Records
from underlay.errors import InputError, unknown

_ROLES = ("device", "x", "y", "lat", "lon", "altitude")
_KEYS = ("role", "range_m", *DEVICE_KEYS)
_NO_ALTITUDE = (-999, -9999, -32768)
"""What elevation models give outside their data."""
_FAR_FROM_ZERO_DEG = 3


class Point(NamedTuple):
    name: str
    position: tuple[float, float]
    """Latitude and longitude, or x and y in metres."""
    altitude_m: float | None
    settings: dict[str, str]
    """Its role, range and keys of `[[device]]`."""


class Points(NamedTuple):
    points: list[Point]
    geographic: bool
    named_by: list[str]
    left: list[str]
    """What was not used, as phrases for `birdhouse check`."""


def points_of(records: Records, options: PositionOptions) -> Points:
    """Name and locate the records. If the file is ambiguous, the InputError offers settings."""
    for role in options.columns:
        if role not in _ROLES:
            raise unknown("role", role, _ROLES, "columns")
    locator = _Locator(records, options)
    columns = records.columns()
    unplaced = [record.where for record in records.points if not locator.has_position(record)]
    placed = [record for record in records.points if locator.has_position(record)]
    records = replace(records, points=placed, left=list(records.left))
    records.leave(len(unplaced), "row", f" without a position: {listed(unplaced)}")

    setting_columns = [column for column in columns if column.lower() in _KEYS]
    other_columns = [
        column for column in columns if column not in (*setting_columns, *locator.axes, locator.altitude)
    ]
    name_candidates = [column for column in other_columns if not measures_position(column)]
    named_by = name_columns(records.points, columns, name_candidates, options)
    names = names_of(records.points, named_by, name_candidates, options)
    records.leave(len(records.points) - len(names), "point", " with a repeated name")
    unused = [column for column in other_columns if column not in named_by]
    if unused:
        records.left.append(f"properties: {listed(unused, 20)}")

    points = []
    for index, name in names.items():
        record = records.points[index]
        settings = {
            key.lower(): _with_decimal_point(record.value(key))
            for key in setting_columns
            if record.value(key)
        }
        try:
            points.append(Point(name, locator.position(record), locator.altitude_m(record), settings))
        except ValueError as error:
            raise InputError(f"{record.where}: {error}") from error
    if locator.geographic:
        _check_null_island(points)
    if not any(point.altitude_m for point in points):  # converters write 0 for "unknown"
        points = [point._replace(altitude_m=None) for point in points]
    if not locator.geographic:
        _check_metres(points, locator, options)
    return Points(points, locator.geographic, named_by, records.left)


def _check_metres(points: list[Point], locator: _Locator, options: PositionOptions) -> None:
    """Raise InputError if x and y could also be degrees, and the spec does not decide."""
    if "x" not in options.columns and _look_like_degrees(points):
        choices = (
            setting("network.crs", "EPSG:4326", "longitude and latitude"),
            setting(f"{options.key}.columns.x", locator.axes[0], "metres"),
        )
        raise question("x and y could be degrees or metres", choices)


def site_graph(records: Records, options: PositionOptions) -> SiteGraph:
    """The points as the nodes of a network. Raises InputError or ValueError."""
    site = points_of(records, options)
    graph = SiteGraph(left=site.left)
    graph.leave(len(records.lines), "line")
    if site.named_by:
        graph.taken.append(f"names from {'+'.join(site.named_by)!r}")
    for point in site.points:
        range_m = None
        if "range_m" in point.settings:
            range_m = number(point.settings.pop("range_m"), f"range_m of {point.name}", 0)
        graph.add_node(point.name, point.settings | {"label": point.name})
        graph.place(point.name, point.position, site.geographic, point.altitude_m, range_m)
    return graph


def crs_of(records: Records, options: PositionOptions) -> str | None:
    """The system of a map's coordinates. The spec's applies only if they cannot be degrees."""
    if records.crs:
        return records.crs
    positions = [point.coordinates for point in records.points]
    positions += [position for line in records.lines for position in line.coordinates[:1]]
    for position in positions:
        try:
            to_degrees(position, None)
        except ValueError:
            continue
        return None
    return options.crs


class _Locator:
    """Reads the position and the altitude of a file's records."""

    def __init__(self, records: Records, options: PositionOptions) -> None:
        columns = records.columns()
        self._options = options
        self._units = {column: unit_of(column) for column in columns} | records.units
        self._roles: tuple[str, ...] = ()
        # Positions come from columns in a table, and in a map only if the spec names such columns.
        if records.header or options.columns.keys() - {"device", "altitude"}:
            self._roles = axes_of(columns, options.columns) or ()
            if not self._roles:
                raise InputError("name both x and y, or both lat and lon", key="columns")
        self.axes = [column_of(role, columns, options.columns, options.key) for role in self._roles]
        self._crs = options.crs if self.axes else crs_of(records, options)
        self.geographic = "x" not in self._roles or bool(self._crs)

        self._reads_altitudes = options.columns.get("altitude") != ""
        self.altitude = ""
        if self._reads_altitudes:
            self.altitude = column_of("altitude", columns, options.columns, options.key)
        self._decimal = options.table.decimal or "."
        if not options.table.decimal and (self.altitude or "x" in self._roles):
            cells = (
                point.value(column) for point in records.points for column in (*self.axes, self.altitude)
            )
            self._decimal = decimal_sign(cells, records.separator)

    def has_position(self, record: Record) -> bool:
        return not self.axes or any(map(record.value, self.axes))

    def position(self, record: Record) -> tuple[float, float]:
        if not self.axes:
            return to_degrees(record.coordinates, self._crs)
        first, second = self.axes
        if "lat" in self._roles:
            latitude = angle(record.value(first), "latitude", self._units.get(first, ""))
            longitude = angle(record.value(second), "longitude", self._units.get(second, ""))
            return latitude, remainder(longitude, 360)
        x = in_unit_of(self._crs, *self._quantity(record, first, "x"))
        y = in_unit_of(self._crs, *self._quantity(record, second, "y"))
        if self._crs:
            return to_degrees((x, y), self._crs)
        x, y, _ = metres((x, y))
        return x, y

    def altitude_m(self, record: Record) -> float | None:
        """Read the altitude from its column or, if there is no such column, from the third coordinate."""
        if not self._reads_altitudes:
            return None
        try:
            if record.value(self.altitude):
                altitude, unit = self._quantity(record, self.altitude, "the altitude")
            elif not self.altitude and len(record.coordinates) > 2 and record.coordinates[2] is not None:
                altitude = number(record.coordinates[2], "the altitude")
                unit = "m"
            else:
                return None
            if altitude in _NO_ALTITUDE:
                return None
            return number(altitude * metres_per(unit), "the altitude", -500, 9000)
        except (ValueError, InputError) as error:
            no_altitudes = setting(f"{self._options.key}.columns.altitude", "")
            hint = f"correct it, or ignore altitudes with {no_altitudes}"
            raise InputError(f"{record.where}: {error}", hint=hint) from error

    def _quantity(self, record: Record, column: str, name: str) -> tuple[float, str]:
        """A number, and the unit that its cell or its column gives."""
        text = record.value(column)
        if not text:
            raise ValueError(f"{name} is missing")
        digits = re.sub(r"([kcm]?m|ft)$", "", text)
        unit_in_cell = text.removeprefix(digits)
        try:
            return float(number_of(digits, self._decimal)), unit_in_cell or self._units[column]
        except (ValueError, OverflowError):
            raise ValueError(f"{name} is {text!r:.40}, which is not a number") from None


def _with_decimal_point(text: str) -> str:
    return re.sub(r"^(-?\d+),(\d+)$", r"\1.\2", text)


def _check_null_island(points: list[Point]) -> None:
    """Raise InputError for points at 0, 0 that are far from all others.

    A GPS receiver without a fix writes 0, 0. As the origin of the map, it would distort all distances.
    """
    zeros = [point.name for point in points if not any(point.position)]
    offsets_deg = [max(map(abs, point.position)) for point in points if any(point.position)]
    if zeros and min(offsets_deg, default=0) > _FAR_FROM_ZERO_DEG:
        problem = f"latitude and longitude are 0 for {listed(zeros)}, far from the other points"
        raise InputError(problem, hint="give the position, or leave it empty")


def _look_like_degrees(points: list[Point]) -> bool:
    """Whether x and y are valid degrees and span less than 1. QGIS exports degrees as X and Y."""
    if len(points) < 2:
        return False
    positions = [point.position for point in points]
    xs = [x for x, _ in positions]
    ys = [y for _, y in positions]
    extent = max(max(xs) - min(xs), max(ys) - min(ys))
    are_valid_degrees = max(map(abs, xs)) <= 180 and max(map(abs, ys)) <= 90
    return are_valid_degrees and 0 < extent < 1
