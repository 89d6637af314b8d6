"""Reads the rows of a table with one point on each: its latitude, longitude and properties."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from topologies.spec.files.sites.model import SiteGraph, number

_AXIS = re.compile(r"(?:gps|decimal)?(?:(lat|latitude)|(lon|lng|long|longitude))(?:deg|degrees|dd)?")
_NAME = re.compile(r"(site|station|place|location|node|device|sensor|box)(name|id)?")


def has_coordinates(header: Sequence[str]) -> bool:
    return {"latitude", "longitude"} <= set(map(_key, header))


def read_points(header: Sequence[str], rows: Iterable[tuple[int, list[str]]]) -> SiteGraph:
    """`rows` are line numbers with their cells. Raises ValueError."""
    graph, keys = SiteGraph(), list(map(_key, header))
    if keys.count("latitude") > 1 or keys.count("longitude") > 1:
        raise ValueError("it has several columns of latitudes or longitudes")
    if not {"name", "device", "label", "title"}.intersection(keys):
        named = next((key for key in keys if _NAME.fullmatch(_letters(key))), None)
        keys = ["name" if key == named else key for key in keys]
    for line, cells in rows:
        if any(cells[len(keys) :]):
            raise ValueError(f"line {line} has {len(cells)} columns instead of {len(keys)}")
        given = {
            key: re.sub(r"^(-?\d+),(\d+)$", r"\1.\2", cell) for key, cell in zip(keys, cells, strict=False)
        }
        try:
            latitude = number(given.pop("latitude", "") or None, "latitude", -90, 90)
            longitude = number(given.pop("longitude", "") or None, "longitude", -180, 180)
            graph.add_point((latitude, longitude), given)
        except ValueError as error:
            raise ValueError(f"line {line}: {error}") from error
    return graph


def _key(heading: str) -> str:
    if axis := _AXIS.fullmatch(_letters(heading)):
        return "latitude" if axis[1] else "longitude"
    return heading.lower()


def _letters(heading: str) -> str:
    return re.sub(r"[\W_]", "", heading.lower())
