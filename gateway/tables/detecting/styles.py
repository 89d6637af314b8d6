"""Sorts files by header and style, so that one file can be examined for many.

Examining a file takes tens of milliseconds, and a logger writes thousands that are alike. But a header alone
does not show that they are: after an update, the same columns may have decimal commas or milliseconds. A
`Style` holds what such a change would alter, and is found without a Python step for each row.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Sequence
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.tables.columns.unit_symbols import is_unit
from gateway.tables.detecting.headers import UNIT_LINES_MAX, has_data, header_line_of
from gateway.tables.detecting.sheets import with_sheet
from gateway.tables.detecting.sniffing import (
    blaming,
    container_of,
    head_of,
    with_names,
)
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, text_blocks
from gateway.tables.opening.containers import flattened, unpacked
from gateway.tables.opening.json_lines import BrokenJson, objects_in
from gateway.tables.opening.per_file import each_file, reads_file
from gateway.tables.opening.row_repairs import COMMA_IN_TIME
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import QUANTITY
from gateway.tables.parsing.repeated_hours import all_lines_have
from gateway.tables.parsing.rows import cells_of
from gateway.tables.parsing.short_years import SHORT_DATE
from gateway.tables.parsing.times import NUMERIC_DATE, day_order

_FEW_FILES = 16
"""Among this many files, only those of one block get a style. Examining the others is affordable."""
_STYLED_BYTES_MAX = 4 << 20
"""Examining a larger file takes less time than reading its rows."""


class Style(NamedTuple):
    """How a file writes its cells."""

    signs: frozenset[tuple[int, str]]
    """Which columns have points and commas, in any row."""
    forms: Hashable
    """The lines of units, the forms of the first and last cells, and the order of day and month."""


class Alike(NamedTuple):
    """Files that share a layout. Only the first file is examined."""

    paths: list[Path]
    layout: Layout
    signs: frozenset[tuple[int, str]] = frozenset()


_Outline = tuple[Layout, Style | None]


class _NewHeader(Exception):
    """No earlier file has this header."""


def grouped(paths: Sequence[Path], options: TableOptions) -> list[list[Alike]]:
    """Group the files by header, and then by style. Raises InputError.

    The layouts have only formats and headings so far.
    """
    outlines = _Outlines(options, file_count=len(paths))
    by_path: dict[Path, _Outline] = {}
    if paths:
        by_path[paths[0]], outlines = _learn(paths[0], outlines)
    # A header affects how later files are read. So only files with a known one can be read in parallel.
    for path, outline in zip(paths[1:], each_file(outlines.if_known, paths[1:]), strict=True):
        if outline is None:
            outline, outlines = _learn(path, outlines)
        by_path[path] = outline
    groups: dict[Hashable, dict[Hashable, Alike]] = {}
    for path, (layout, style) in by_path.items():
        group = groups.setdefault((layout.container, layout.native, layout.separator, layout.names), {})
        # A file without a style is keyed by its path, so that it is examined itself.
        key = (style or path, layout.packing, layout.encoding, layout.first_line, repr(layout.diagnostics))
        if key not in group:
            signs = style.signs if style else frozenset()
            group[key] = Alike(paths=[], layout=layout, signs=signs)
        group[key].paths.append(path)
    return [list(group.values()) for group in groups.values()]


@reads_file
def _learn(path: Path, outlines: _Outlines) -> tuple[_Outline, _Outlines]:
    """Also return `outlines`, because another process would change only its copy."""
    return outlines.of(path), outlines


class _Outlines:
    """Finds the formats, headings and styles of files, and recognises the headers that it has seen."""

    def __init__(self, options: TableOptions, *, file_count: int) -> None:
        self._options = options
        self._has_several = file_count > 1
        self._has_many = file_count > _FEW_FILES
        self._known: dict[int, dict[Hashable, Layout]] = {}
        """The layouts seen so far, by `first_line` and then by the text above that line."""

    def if_known(self, path: Path) -> _Outline | None:
        """Like `of`, but None if a new header would have to be examined."""
        try:
            return self.of(path, learns=False)
        except _NewHeader:
            return None

    def of(self, path: Path, *, learns: bool = True) -> _Outline:
        """Find a file's format, headings and style."""
        with blaming(path):
            packing, head = head_of(path)
            layout = container_of(path, packing, head, self._options)
            is_only_padding = head.startswith(b"\0") and next(text_blocks(path, layout), None) is None
            if is_only_padding and self._has_several:  # reserved for rows that have not come yet
                return layout, None
            has_plain_lines = layout.container in ("text", "jsonl") and layout.line_end == "\n"
            if not self._has_several or not has_plain_lines:
                layout = with_sheet(path, layout, self._options)
                return with_names(path, layout, self._options), None
            is_whole = len(head) < BLOCK_BYTES
            if self._has_many and not is_whole:
                with unpacked(path, packing) as file:
                    data = file.read(_STYLED_BYTES_MAX)
                if len(data) < _STYLED_BYTES_MAX:
                    head, is_whole = data, True
            head = head.decode(layout.encoding, "replace").removeprefix("\ufeff").encode()
            if layout.container == "jsonl":
                layout = with_names(path, layout, self._options)
                style = _json_style(head) if is_whole else None
            else:
                layout, rows = self._with_names(path, layout, head, learns=learns)
                style = _text_style(rows, layout.separator) if is_whole else None
            return layout, style

    def _with_names(self, path: Path, layout: Layout, head: bytes, *, learns: bool) -> tuple[Layout, bytes]:
        """Find the headings, reusing those of an equal header. Also return the text below the header."""
        for first_line, headers in self._known.items():
            above, rows = _divided(head, first_line)
            known = headers.get(above)
            if not known:
                continue
            # Only the width of a row shows whether it begins with a name that has no heading.
            first_row, _, _ = rows.partition(b"\n")
            width = first_row.count(known.separator.encode()) + 1
            if width > len(known.names) and COMMA_IN_TIME.search(first_row):
                continue
            if known.names[0] or width == len(known.names):
                layout = replace(layout, separator=known.separator, names=known.names, first_line=first_line)
                return layout, rows
        if not learns:
            raise _NewHeader
        named = with_names(path, layout, self._options)
        above, rows = _divided(head, named.first_line)
        # Remember only a header of one line that has rows below it and caused no diagnostic.
        header_line = header_line_of(named)
        is_one_line = header_line > 0 and header_line == named.first_line - 1
        if is_one_line and rows.strip() and named.diagnostics == layout.diagnostics:
            self._known.setdefault(named.first_line, {})[above] = named
        return named, rows


def _divided(head: bytes, first_line: int) -> tuple[Hashable, bytes]:
    """Split the start of a file into the lines above the rows, and the rows.

    Digits are removed from titles, because they give the date of the export.
    """
    *above, rows = head.split(b"\n", first_line - 1)
    if not above:
        return (), rows
    *titles, header = above
    titles = [title.translate(None, b"0123456789") for title in titles]
    return (*titles, header), rows


def _text_style(data: bytes, separator: str) -> Style | None:
    """The style of some rows. None if they are irregular, so that the file must be examined itself."""
    unit_lines = []
    for _ in range(UNIT_LINES_MAX):
        line, _, rest = data.partition(b"\n")
        if not any(map(has_data, _split_rows(line, separator))):
            unit_lines.append(line)
            data = rest
    data = data.strip(b"\r\n")
    if not data:
        return Style(frozenset(), tuple(unit_lines))

    # Reduced to their punctuation, most lines are equal, so few need to be parsed.
    skeletons = dict.fromkeys(data.translate(None, _no_punctuation(separator)).split(b"\n"))
    widths = set()
    signs: set[tuple[int, str]] = set()
    for skeleton in skeletons:
        width, row_signs = _punctuation(skeleton, separator)
        widths.add(width)
        signs |= row_signs
    _, _, last_line = data.rpartition(b"\n")
    first_line, _, _ = data.partition(b"\n")
    first = next(_split_rows(first_line, separator), [])
    last = next(_split_rows(last_line, separator), [])
    widths |= {len(first), len(last)}
    if len(widths) > 1 or not first:
        return None
    dates = _date_styles(data, separator, first, last)
    return Style(frozenset(signs), forms=(*unit_lines, *dates, *map(_form_of, first + last)))


def _date_styles(data: bytes, separator: str, first: list[str], last: list[str]) -> Iterator[Hashable]:
    """Yield what each column of dates shows about the order of day, month and year."""
    for at, cell in enumerate(first):
        date = NUMERIC_DATE.search(cell)
        if not date:
            continue
        order, unclear = day_order([cell, last[at]])
        if not order and not all_lines_have(date[0], data + b"\n"):
            order, unclear = day_order(row[at] for row in _split_rows(data, separator) if at < len(row))
        # Either end of a short date may be the year, and perhaps only other files show which.
        ends: tuple[str, ...] = ()
        if SHORT_DATE.match(date[0]):
            first_part, date_separator = date.group(1, 2)
            last_part = date[0][-2:]
            ends = (first_part, date_separator, last_part)
        yield order, bool(unclear), ends


def _split_rows(lines: bytes, separator: str) -> Iterator[list[str]]:
    return (cells for _, cells in cells_of((1, lines), separator))


def _json_style(data: bytes) -> Style | None:
    """The style of some JSON lines.

    None if the first or last is broken, or if strings may hold decimal commas or dates of unknown order.
    """
    first_line, _, _ = data.strip().partition(b"\n")
    _, _, last_line = data.strip().rpartition(b"\n")
    cells = []
    for row in objects_in(first_line + b"\n" + last_line):
        if isinstance(row, BrokenJson):
            return None
        cells += [str(cell) for cell in flattened(row).values()]
    if re.search(rb',\d[^]"]*"', data) or any(map(NUMERIC_DATE.search, cells)):
        return None
    return Style(frozenset(), tuple(map(_form_of, cells)))


@lru_cache
def _no_punctuation(separator: str) -> bytes:
    return bytes(range(256)).translate(None, f'.,"\n{separator}'.encode())


@lru_cache(maxsize=4096)
def _punctuation(skeleton: bytes, separator: str) -> tuple[int, frozenset[tuple[int, str]]]:
    """The width of a row, or 0 if a quote stays open, and the columns of its points and commas."""
    line = skeleton.replace(b" ", b"|")  # blanks would run together
    _, cells = next(cells_of((1, line), separator.replace(" ", "|")), (1, []))
    points = [(at, ".") for at, cell in enumerate(cells) if "." in cell]
    commas = [(at, ",") for at, cell in enumerate(cells) if "," in cell]
    return len(cells), frozenset(points + commas)


def _form_of(cell: str) -> Hashable:
    """What detection sees in a cell: a number's unit, the scale of a Unix time, or the pattern of a date."""
    cell = cell.strip()
    number = QUANTITY.fullmatch(cell)
    if number:
        unit = number[2]
        has_exponent = "E+" in cell
        long_number = re.match(r"(?P<century>19|20)?\d{6,}", cell)
        if not long_number:
            return unit, has_exponent, None
        digit_count = len(long_number.group())
        may_begin_with_year = bool(long_number["century"])
        return unit, has_exponent, (digit_count, may_begin_with_year)
    # Reduce a date or time to its punctuation, without fractions of a second. A hexadecimal identifier is not
    # a date.
    if re.search(r"\d[-:/.]\w", cell) and not re.search(r"[a-f]\d|\d[a-f]", cell, re.IGNORECASE):
        without_fraction = re.sub(r"(?<=:\d\d)[.,]\d+", "", cell)
        return re.sub(r"\d\d?|[^\W\d]+", "0", without_fraction)
    if is_unit(cell):  # a column of units is recognised only if the examined files show several
        return cell
    return bool(cell), "%" in cell  # only the unit `%RH` shows that an iButton logged humidity
