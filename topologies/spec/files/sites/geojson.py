"""Reads the points and lines of GeoJSON (RFC 7946)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import msgspec

from topologies.spec.files.sites.model import Line, SiteGraph, degrees, label_of
from topologies.spec.text_files import decode

_IN_DEGREES = re.compile(r"CRS:?8[34]|\b(4326|4979|4258|4269|4283|7844)\b")
"""WGS 84, and the datums of Europe, North America and Australia, which nearly equal it."""


class _Object(msgspec.Struct):
    """A collection, a feature or a geometry."""

    type: str = "Feature"
    id: Any = None
    properties: dict[str, Any] | tuple[()] | None = None
    features: list[_Object] = []
    geometry: _Object | None = None
    geometries: list[_Object] = []
    coordinates: list[Any] | None = None
    crs: Any = None


def read_geojson(data: bytes) -> SiteGraph:
    """Raises ValueError."""
    graph, others = SiteGraph(), 0
    for n, feature in enumerate(_features(decode(data)), 1):
        before = len(graph.sites) + len(graph.lines)
        try:
            _add(graph, feature.geometry or feature, {"id": feature.id} | dict(feature.properties or {}))
        except ValueError as error:
            raise ValueError(f"feature {n}: {error}") from error
        others += before == len(graph.sites) + len(graph.lines)
    graph.leave(others, "feature", " without a point")
    return graph


def _features(text: str) -> Iterator[_Object]:
    """The file may be a sequence of documents, as in RFC 8142."""
    decoder, content, at = json.JSONDecoder(), re.compile(r"\S"), 0
    while start := content.search(text, at):
        document, at = decoder.raw_decode(text, start.start())
        for each in msgspec.convert(document if isinstance(document, list) else [document], list[_Object]):
            if each.crs and not _IN_DEGREES.search(str(each.crs)):
                raise ValueError("its crs is not WGS 84; export the layer as EPSG:4326")
            yield from each.features or [each]


def _add(graph: SiteGraph, geometry: _Object, properties: dict[str, Any]) -> None:
    for member in geometry.geometries:
        _add(graph, member, properties)
    if not geometry.coordinates:
        return
    kind = geometry.type.removeprefix("Multi")
    parts = [geometry.coordinates] if kind == geometry.type else geometry.coordinates
    if kind == "Point":
        for part in parts:
            graph.add_point(degrees(part), properties)
    elif kind == "LineString":
        points = [degrees(each) for each in _joined(parts)]
        graph.lines.append(Line(label_of(properties), points, _times(properties)))


def _times(properties: dict[str, Any]) -> list[str]:
    """GeoJSON has no times. Converters from GPX and KML put them into one of these properties."""
    nested = properties.get("coordinateProperties")
    times = properties.get("coordTimes") or (nested if isinstance(nested, dict) else properties).get("times")
    return [str(each) for each in _joined(times)] if isinstance(times, list) else []


def _joined(parts: list[Any]) -> list[Any]:
    return [each for part in parts for each in (part if isinstance(part, list) else [part])]
