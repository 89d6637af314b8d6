"""Reads a table with one link per row: its two ends, and any link values or measurements.

K7, the trace format of the 6TiSCH simulator, is such a table below one line of JSON.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from pathlib import Path
from unicodedata import normalize

from anyascii import anyascii

from gateway.tables.detecting.named_header import SEPARATORS, find_header
from gateway.tables.parsing.rows import cells_of
from topologies.rules import specs as rules
from topologies.spec.files.graph import FileGraph, file_error
from topologies.spec.files.links import FILE_KEYS
from topologies.spec.files.names import identifier, one_line
from topologies.spec.files.quantities import Meaning, factor, meaning_of, name_has_unit
from topologies.spec.files.survey_rows import MISSING, Survey

_NODE = "(node|device|host|site|end|endpoint)"
_SOURCE = re.compile(rf"(source|src|from|origin|start|sender|transmitter){_NODE}?(id|name)?")
_TARGET = re.compile(rf"(target|dst|dest|destination|to|end|receiver){_NODE}?(id|name)?")
_LETTERED = re.compile(rf"{_NODE}?[au1] {_NODE}?[bv2]")
_K7 = re.compile(r"\s*\{[^\r\n]*\}(?=[,;\s]*[\r\n][^\r\n]*\bsrc\b)", re.IGNORECASE)
_SKIPPED = ("#", "sep=")
_HEAD_ROWS = 30
_NO_HEADER_LINE = 0
_FIRST_TWO_COLUMNS = (0, 1)
_HINT = (
    "write a header such as source,target,bandwidth_mbps,delay_ms and one link per line; "
    'for points, write name,lat,lon or set network.columns = { x = "NAME", y = "NAME" }'
)

_Row = tuple[int, list[str]]
"""A line number, from 1, and the cells."""


def is_k7(start: str) -> bool:
    return bool(_K7.match(start))


def read_edge_list(path: Path, text: str) -> FileGraph:
    """Read delimited text. Lines above the header and lines that start with # are skipped."""
    try:
        k7 = _K7.match(text)
        if k7:
            text = text[k7.end() :]
        return _graph(text.split("\n"), path, k7=bool(k7) or ".k7" in path.suffixes)
    except ValueError as error:
        raise file_error(f"cannot read {path} as a CSV of edges: {error}", _HINT) from error


def names_links(header: list[str]) -> bool:
    """Whether the header has the two ends of a link."""
    return bool(_named_ends(header)) or _is_lettered(header)


def _named_ends(header: list[str]) -> tuple[int, int] | None:
    keys = [re.sub(r"[\W_]", "", cell.lower()) for cell in header]
    sources = [column for column, key in enumerate(keys) if _SOURCE.fullmatch(key)]
    targets = [column for column, key in enumerate(keys) if _TARGET.fullmatch(key)]
    return (sources[0], targets[0]) if sources and targets else None


def _is_lettered(header: list[str]) -> bool:
    """Whether the first two headings are a pair such as "a,b", "u,v" or "node1,node2"."""
    return bool(_LETTERED.fullmatch(" ".join(header[:2]).lower().replace("_", "")))


def _graph(lines: list[str], path: Path, *, k7: bool) -> FileGraph:
    graph = FileGraph()
    separator, (header_line, header), ends = _header(lines)
    source_column, target_column = ends
    if header_line == _NO_HEADER_LINE:
        graph.taken.append("every line as a link, because there is no header")
    names = _column_names(header)
    survey = graph.survey = Survey(names, rounds=k7)
    for line, cells in _rows(lines, separator):
        if line <= header_line or cells == header or lines[line - 1].startswith(_SKIPPED):
            continue
        # A row of units may stand between the header and the first link.
        if not graph.edges:
            units = _units(names, cells, line)
            if units:
                graph.units.update(units)
                continue
        if any(cells[len(header) :]):
            raise ValueError(f"line {line} has {len(cells)} columns instead of {len(header)}")
        if not all(column < len(cells) and cells[column] for column in ends):
            raise ValueError(f"line {line} does not name both ends of a link")
        hop = normalize("NFC", cells[source_column]), normalize("NFC", cells[target_column])
        # A survey repeats a hop in many rows, and only the first adds the edge.
        if hop not in survey.rows:
            attributes = _attributes(names, cells, (*ends, *survey.columns.values()))
            graph.add_edge(*hop, attributes, f"{path}, line {line}")
        if survey.columns:
            survey.add(hop, cells, line)
    _report_doubts(graph, path, separator)
    return graph


def _column_names(header: list[str]) -> list[str]:
    """Spec keys become lower case, except where a capital B means bytes. Raises ValueError."""
    names = [name.lower() if name.lower() in FILE_KEYS and "Bps" not in name else name for name in header]
    for name in names:
        if meaning_of(name) and names.count(name) > 1:
            raise ValueError(f"the column {name} appears twice")
    return names


def _attributes(names: list[str], cells: list[str], used: tuple[int, ...]) -> dict[str, str]:
    return {
        name or f"column {at + 1}": cell
        for at, (name, cell) in enumerate(zip(names, cells, strict=False))
        if at not in used and cell.lower() not in MISSING
    }


def _report_doubts(graph: FileGraph, path: Path, separator: str) -> None:
    values = "\n".join(str(cell) for edge in graph.edges for cell in edge.attributes.values())
    has_decimal_commas = separator == ";" or re.search(r"(?m)^\d+,\d+\b", values)
    grouped = re.search(r"(?m)^[1-9]\d{0,2}\.\d{3}(?![\d.,])", values)  # such as 1.500
    if has_decimal_commas and grouped:
        message = f"{grouped[0]} in {path.name} is read as {float(grouped[0]):g}"
        graph.report(rules.VALUE_AMBIGUOUS, message, "Write thousands without a separator.")
    spellings: dict[str, list[str]] = {}
    for node in graph.nodes:
        spellings.setdefault(identifier(anyascii(node)), []).append(repr(node))
    similar = [" and ".join(variants[:3]) for variants in spellings.values() if len(variants) > 1]
    if similar:
        graph.report(rules.NODE_NAMES, "similar names are treated as separate devices", subjects=similar)


def _units(names: list[str], cells: list[str], line: int) -> dict[str, str]:
    """The unit of each link value, if this is a row of units. Raises ValueError."""
    units: dict[str, tuple[Meaning, str]] = {}
    for name, cell in zip(names, cells, strict=False):
        meaning = meaning_of(name)
        unit = cell.strip("()[] ")
        if meaning and unit.lower() not in MISSING:
            units[name] = (meaning, unit)
    if not any(factor(meaning.key, unit) for meaning, unit in units.values()):
        return {}
    for name, (meaning, unit) in units.items():
        scale = factor(meaning.key, unit)
        contradicts_name = name_has_unit(name) and scale != factor(meaning.key, meaning.unit)
        if not scale or contradicts_name:
            raise ValueError(f"line {line} is a row of units, but {unit!r} is not a unit of {name}")
    return {name: unit for name, (_, unit) in units.items()}


def _header(lines: list[str]) -> tuple[str, _Row, tuple[int, int]]:
    """The separator, the header and the columns of the two ends."""
    # First look for a row that names both ends, such as "source,target", with any separator.
    header = find_header(_block(lines), lambda cells: bool(_named_ends(cells)), _HEAD_ROWS)
    if header and (ends := _named_ends(header.cells)):
        return header.separator, (header.line, list(map(one_line, header.cells))), ends
    # Otherwise the first two columns are the ends, and the first row is either a header or a link.
    for separator in SEPARATORS:
        rows = list(islice(_rows(lines, separator, strict=False), _HEAD_ROWS))
        rows = [(line, cells) for line, cells in rows if not lines[line - 1].startswith(_SKIPPED)]
        if not rows:
            continue
        line, cells = rows[0]
        if len(cells) < 2:
            continue
        is_header = _names_values(cells) or (len(rows) > 1 and _names_only_ends(cells, lines, separator))
        if is_header:
            return separator, (line, cells), _FIRST_TWO_COLUMNS
        if any(cell not in ("", "{}") for cell in cells[2:]):  # networkx writes {} for no attributes
            raise ValueError("it has more than two columns, and no header that names them")
        return separator, (_NO_HEADER_LINE, [""] * len(cells)), _FIRST_TWO_COLUMNS
    raise ValueError("it has no header, and does not start with a link")


def _names_values(row: list[str]) -> bool:
    """Whether a row has headings of link values after the two ends. Raises ValueError."""
    if not any(meaning_of(cell) or cell.lower() in FILE_KEYS for cell in row[2:]):
        return False
    if row[0].lower() in ("", "id", "link", "name") or any(map(meaning_of, row[:2])):
        raise ValueError("the header does not say which columns are the two ends")
    return True


def _names_only_ends(row: list[str], lines: list[str], separator: str) -> bool:
    """Whether a row such as "a,b" or "node1,node2" is a header: no other line uses these names."""
    if not _is_lettered(row):
        return False
    uses = sum(end in cells for _, cells in _rows(lines, separator) for end in row[:2])
    return uses == 2


def _rows(lines: list[str], separator: str, *, strict: bool = True) -> Iterator[_Row]:
    """The filled rows. With `strict`, a row that cannot be split raises ValueError."""

    def refuse(line: int, problem: str) -> None:
        if strict and not lines[line - 1].startswith(_SKIPPED):
            raise ValueError(f"line {line}: {problem}")

    clean = lru_cache(maxsize=1 << 14)(one_line)
    for line, cells in cells_of(_block(lines), separator, refuse):
        cells = list(map(clean, cells))
        if any(cells):
            yield line, cells


def _block(lines: list[str]) -> tuple[int, bytes]:
    return 1, "\n".join(lines).encode()
