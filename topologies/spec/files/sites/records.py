"""What the formats of positions yield, and what a spec can state about them. `points` interprets both."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import MISSING_WORDS
from topologies.spec.files.names import one_line
from topologies.spec.tables.motion import Duplicates
from underlay.wording import counted


class PositionOptions(NamedTuple):
    """The keys of `[network]` or of a `track`."""

    columns: Mapping[str, str] = {}
    table: TableOptions = TableOptions()
    duplicates: Duplicates | None = None
    crs: str | None = None
    key: str = "network"
    """Where these keys are in the spec, for hints."""


class Record(NamedTuple):
    """A row, feature, placemark or waypoint."""

    where: str
    """How an error refers to it."""
    properties: Mapping[str, str]
    coordinates: Sequence[Any] = ()
    """East, north and perhaps the altitude, as written. A table has them among its properties."""

    def value(self, column: str) -> str:
        """The property, or "" if it is absent or a word such as NA."""
        text = self.properties.get(column, "")
        return "" if text.casefold() in MISSING_WORDS else text


class Line(NamedTuple):
    """A path on a map."""

    where: str
    properties: Mapping[str, str]
    coordinates: Sequence[Any]
    times: Sequence[str] = ()
    """In ISO 8601, one for each point, if the path was recorded."""


@dataclass
class Records:
    points: list[Record] = field(default_factory=list)
    lines: list[Line] = field(default_factory=list)
    header: Sequence[str] = ()
    """The column headings. Empty unless the file is a table."""
    units: dict[str, str] = field(default_factory=dict)
    """By column, from a row below the header."""
    separator: str = ","
    crs: str | None = None
    """The coordinate reference system, if the file names one."""
    is_gpx: bool = False
    left: list[str] = field(default_factory=list)

    def columns(self) -> list[str]:
        """The header, or the names of all properties of the points."""
        if self.header:
            return list(self.header)
        return list(dict.fromkeys(key for point in self.points for key in point.properties))

    def leave(self, count: int, noun: str, detail: str) -> None:
        """Record that `count` things in the file were ignored, unless `count` is 0."""
        if count:
            self.left.append(counted(count, noun) + detail)


def texts(properties: Mapping[str, Any]) -> dict[str, str]:
    """The properties of a map that have a value. Keys are in lower case, because layers differ in that."""
    values = {key: one_line(str(value)) for key, value in properties.items() if value is not None}
    return {one_line(key).lower(): text for key, text in values.items() if text}
