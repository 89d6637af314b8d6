"""Opens a network file and chooses its reader."""

from __future__ import annotations

import re
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.options import TableOptions, as_spec_keys
from gateway.tables.parsing.cells import QUANTITY
from topologies.spec.files.edge_list import is_k7, names_links, read_edge_list
from topologies.spec.files.gml import read_gml
from topologies.spec.files.graph import KEY, FileGraph, file_error
from topologies.spec.files.graphml import read_graphml
from topologies.spec.files.mininet import read_miniedit
from topologies.spec.files.node_link import parse_json, read_node_link
from topologies.spec.files.sites.columns import axes_of, recognised
from topologies.spec.files.sites.points import site_graph
from topologies.spec.files.sites.reading import read_sites
from topologies.spec.files.sites.records import PositionOptions, Records
from topologies.spec.files.sites.table import read_table, rows_of, table_layout
from topologies.spec.text_files import TextFile, text_file, unpack
from underlay.errors import InputError

FILE_BYTES_MAX = 200_000_000
_PACKED_SUFFIXES = (".gz", ".xz", ".bz2", ".zip")
_START_CHARACTERS = 4096
_OTHER_FORMATS = {
    "an SNDlib file": r"\A\?SNDlib|<network[^>]*sndlib",
    "a containerlab file": r"^topology:\s*$(?s:.*)^\s+(nodes|kinds|links):",
    "a GEXF file": r"<gexf\b",
    "a draw.io file": r"<mxfile\b",
    "a Graphviz DOT file": r"^\s*(strict\s+)?(di)?graph\b[^\n\[,;]*\s*\{",
    "a Pajek file": r"^\*[Vv]ertices\s+\d",
    "a BRITE file": r"\ATopology: \(",
    "an ns-2 script": r"\$ns_?\s+(duplex|simplex)-link|\[new Simulator\]",
    "a GNS3 project": r'"project_id"\s*:',
}
"""Patterns for the beginning of a file."""
_CONVERT = (
    "convert it to GraphML, GML, GeoJSON, JSON with `nodes` and `links`, "
    "or a CSV with the columns source and target"
)
_WORKBOOKS = (".xlsx", ".xls", ".ods")
_OTHER_SUFFIXES = {
    **dict.fromkeys((".dot", ".gv"), "a Graphviz DOT file"),
    **dict.fromkeys((".yml", ".yaml"), "a YAML file"),
    **dict.fromkeys(_WORKBOOKS, "a workbook without coordinates"),
    **dict.fromkeys((".shp", ".gpkg", ".topojson"), "a GIS layer"),
    ".gephi": "a Gephi project",
    ".ned": "an OMNeT++ NED file",
    ".imn": "a CORE or IMUNES file",
}


def read_file(file: str, folder: Path, seed: int, options: PositionOptions | None = None) -> FileGraph:
    """Read the value of `network.file`. Raises InputError."""
    script_and_call = split_script(file)
    if script_and_call:
        from topologies.spec.files.scripts import read_script  # imports Mininet

        script, call = script_and_call
        path = folder / script
        return read_script(path, read_content(path), call, seed)
    path = folder / file
    data = read_content(path)
    options = options or PositionOptions()
    try:
        source = text_file(data, options.table, options.key)
        content = _by_format(path, source, options)
        graph = site_graph(content, options) if isinstance(content, Records) else content
    except InputError as error:
        if (error.key or "").startswith("network"):
            raise
        raise file_error(f"{path}: {error.problem}", as_spec_keys(error.hint or "")) from error
    except ValueError as error:
        raise file_error(f"{path}: {error}") from error
    if not isinstance(content, Records) and (options.duplicates or _describes_points(options)):
        hint = "name its coordinates in network.columns, or remove `columns`, `duplicates` and `table`"
        raise file_error(f"{path} is not a map or a table of points", hint)
    graph.diagnostics += [replace(guess, key=KEY) for guess in source.guesses]
    return graph


def _describes_points(options: PositionOptions) -> bool:
    """Whether the spec has keys for a table of points. The encoding applies to any file."""
    return bool(options.columns) or replace(options.table, encoding="") != TableOptions()


def _by_format(path: Path, file: TextFile, options: PositionOptions) -> FileGraph | Records:
    start = file.start()[:_START_CHARACTERS]
    if is_k7(start):
        return read_edge_list(path, file.text())
    sites = read_sites(path, file)
    if sites:
        return sites
    suffix = path.suffix.lower()
    if suffix in _PACKED_SUFFIXES:
        # For a compressed file, the suffix before the last one names the format.
        suffix = Path(path.stem).suffix.lower()
    if suffix in _WORKBOOKS:
        points = _table_of_points(path, options)
        if points:
            return points
    _refuse_other_formats(path, suffix, start)
    if start.startswith("<") or suffix in (".graphml", ".xml"):
        return read_graphml(path, file.text())
    if suffix == ".mn":
        return read_miniedit(path, file.text())
    # A list, a comment or Markdown's fence would otherwise be reported as a wrong table of edges.
    if start.startswith("{") or (suffix == ".json" and start.startswith(("[", "//", "/*", "```"))):
        return _read_json(path, file.text())
    if suffix == ".gml" or re.search(r"^\s*graph\s*\[", start, re.MULTILINE):
        return read_gml(path, file.text())
    return _table_of_points(path, options) or read_edge_list(path, file.text())


def _read_json(path: Path, text: str) -> FileGraph:
    document = parse_json(path, text)
    keys = set(document) if isinstance(document, dict) else set()
    if {"hosts", "links"} <= keys:
        return read_miniedit(path, text)
    if "nodes" in keys and ("links" in keys or "edges" in keys):
        return read_node_link(path, document)
    raise file_error(f"{path} is JSON without `nodes` and `links` or `edges`", _CONVERT)


def _refuse_other_formats(path: Path, suffix: str, start: str) -> None:
    """Raise InputError for a format that is recognised but not supported."""
    other = _OTHER_SUFFIXES.get(suffix)
    for name, pattern in _OTHER_FORMATS.items():
        if re.search(pattern, start, re.MULTILINE):
            other = name
            break
    if other:
        raise file_error(f"{path} is {other}, which Birdhouse does not read", _CONVERT)


def _table_of_points(path: Path, options: PositionOptions) -> Records | None:
    """Read a table of points. Returns None unless it has coordinates and no links."""
    try:
        layout = table_layout(path, options)
    except InputError:
        if _describes_points(options):
            raise
        return None  # the reader of edges says what is wrong
    axes = axes_of(layout.names, options.columns)
    if axes is None:
        return None
    if names_links(list(layout.names)) and not options.columns:
        return None
    if axes == ("x", "y") and not options.columns:
        # The supposed header may be a link between nodes called x and y, or east and north.
        x_column = layout.names.index(recognised("x", layout.names)[0])
        cells = (row[x_column] if x_column < len(row) else "" for _, row in rows_of(path, layout))
        if not any(map(QUANTITY.match, cells)):
            return None
    return read_table(path, layout, options)


def split_script(file: str) -> tuple[str, str] | None:
    """The script and the call in a value of `network.file`. None if it names no script."""
    match = re.fullmatch(r"(.*?\.py)(?::(.*))?", file)
    if not match:
        return None
    script, call = match.groups(default="")
    return script, call


def read_content(path: Path) -> bytes:
    """A file's bytes, decompressed. Raises InputError."""
    try:
        data = unpack(path, FILE_BYTES_MAX + 1)
    except InputError as error:
        problem = error.problem.removeprefix("cannot be read: ")
        raise file_error(f"cannot read {path}: {problem}", error.hint) from error
    except ValueError as error:  # a path with a null character
        raise file_error(f"cannot read {path}: {error}") from error
    if len(data) > FILE_BYTES_MAX:
        raise file_error(f"{path} is larger than {FILE_BYTES_MAX // 10**6} MB")
    return data
