"""Recognises a file of positions by its content, and chooses its reader."""

from __future__ import annotations

import lzma
import re
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import ParseError
from zipfile import BadZipFile, ZipFile, is_zipfile

import msgspec

from topologies.spec.files.sites.cooja import read_cooja
from topologies.spec.files.sites.geojson import read_geojson
from topologies.spec.files.sites.gpx import read_gpx
from topologies.spec.files.sites.kml import read_kml
from topologies.spec.files.sites.model import SiteGraph
from topologies.spec.files.sites.records import Records
from underlay.data.tables.opening.encodings import unicode_form

_START_BYTES = 65_536


class _Format(NamedTuple):
    name: str
    suffixes: tuple[str, ...]
    start_pattern: str
    read: Callable[[bytes], Records | SiteGraph]


_FORMATS = (
    _Format("GeoJSON", (".geojson",), r'[{\[].*"type"\s*:\s*"(Feature|FeatureCollection)"', read_geojson),
    _Format("KML", (".kml", ".kmz"), r"(?=<).*<(\w+:)?kml[\s>/]", read_kml),
    _Format("GPX", (".gpx",), r"(?=<).*<(\w+:)?gpx[\s>/]", read_gpx),
    _Format("a Cooja simulation", (".csc",), r"(?=<).*<simconf\b", read_cooja),
)


def read_sites(path: Path, data: bytes) -> Records | SiteGraph | None:
    """Read a file of positions. None if the file has another format. Raises ValueError."""
    start = data[:_START_BYTES].decode(unicode_form(data[:4096]) or "utf-8", "replace")
    start = start.lstrip("\ufeff\x1e \t\r\n")
    candidates = [candidate for candidate in _FORMATS if re.match(candidate.start_pattern, start, re.DOTALL)]
    candidates += [candidate for candidate in _FORMATS if path.suffix.lower() in candidate.suffixes]
    if not candidates:
        return None
    chosen = candidates[0]  # the content counts more than the suffix
    try:
        return chosen.read(data)
    except (ValueError, LookupError, ParseError, RecursionError, msgspec.ValidationError) as error:
        raise ValueError(f"cannot be read as {chosen.name}: {error}") from error


def kml_in_archive(path: Path, bytes_max: int) -> bytes | None:
    """The first `bytes_max` of a KMZ file's main document, or None for other files. Raises ValueError."""
    is_kmz = path.suffix.lower() == ".kmz"
    is_archive = path.is_file() and (is_kmz or is_zipfile(path))
    if not is_archive:
        return None
    try:
        with ZipFile(path) as archive:
            names = [name for name in archive.namelist() if name.lower().endswith(".kml")]
            if names:
                # The main document is the one nearest to the archive's root.
                with archive.open(min(names, key=lambda name: name.count("/"))) as file:
                    return file.read(bytes_max)
    except (OSError, EOFError, RuntimeError, BadZipFile, zlib.error, lzma.LZMAError) as error:
        raise ValueError(f"the archive cannot be unpacked: {error}") from error
    if is_kmz:
        raise ValueError("the archive holds no .kml file")
    return None
