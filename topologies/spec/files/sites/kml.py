"""Reads the points and lines of KML 2.2. Links to other files are never followed."""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element

from topologies.spec.files.sites.model import Degrees, Line, SiteGraph, degrees, label_of
from topologies.spec.text_files import parse_xml


def read_kml(data: bytes) -> SiteGraph:
    """Raises ValueError, LookupError or ParseError."""
    root, graph, others = parse_xml(data), SiteGraph(), 0
    for n, placemark in enumerate(root.iterfind(".//{*}Placemark"), 1):
        properties = _properties(placemark)
        try:
            points = _coordinates(placemark, "Point")
            for point in points:
                graph.add_point(point, properties)
            line = _line(placemark, label_of(properties))
        except ValueError as error:
            raise ValueError(f"placemark {n}: {error}") from error
        if line.points:
            graph.lines.append(line)
        others += not points and not line.points
    links = len(root.findall(".//{*}NetworkLink"))
    if links and not graph.sites and not graph.lines:
        raise ValueError("it only links to other files; export the placemarks themselves")
    graph.leave(others, "placemark", " without a point")
    graph.leave(links, "link", " to another file")
    return graph


def _properties(placemark: Element) -> dict[str, str | None]:
    found = {each.get("name", ""): each.findtext("{*}value") for each in placemark.iterfind(".//{*}Data")}
    found |= {each.get("name", ""): each.text for each in placemark.iterfind(".//{*}SimpleData")}
    return found | {"name": placemark.findtext("{*}name") or found.get("name")}


def _line(placemark: Element, name: str) -> Line:
    if recorded := placemark.findall(".//{*}Track/{*}coord"):
        times = [(each.text or "").strip() for each in placemark.iterfind(".//{*}Track/{*}when")]
        fixes = [(each.text or "").replace(",", " ").split() for each in recorded]
        if len(times) == len(fixes):  # an empty coord is a missing fix
            times = [time for time, fix in zip(times, fixes, strict=True) if fix]
        return Line(name, [degrees(fix) for fix in fixes if fix], times)
    return Line(name, _coordinates(placemark, "LineString"))


def _coordinates(placemark: Element, geometry: str) -> list[Degrees]:
    """Spaces separate positions, but Google Earth also accepts them around commas."""
    text = " ".join(each.text or "" for each in placemark.iterfind(f".//{{*}}{geometry}/{{*}}coordinates"))
    positions = [each.rstrip(",").split(",") for each in re.sub(" ?, ?", ",", " ".join(text.split())).split()]
    if long := next((each for each in positions if len(each) > 3), None):
        raise ValueError(f"{','.join(long)!r:.50} is not longitude,latitude,altitude; use decimal points")
    return [degrees(each) for each in positions]
