"""Finds a table's `Layout`: the file format, the header, the columns' roles and the notation of cells.

A cell alone is often ambiguous: `1,234` is about one or about a thousand, and `03/04/2024` is in March or
April. A job reads the parts of a file in parallel, and readers that guessed for themselves would disagree. So
every such question is decided here, once per file. After that, the meaning of a row depends only on the row,
its line number and the layout.

The steps build on each other: packing, container and encoding; separator and header; the columns' roles; the
decimal sign; the time format. Most look at the first `SAMPLE_ROWS` rows. Some read on until there is
evidence, such as a `13/04/2024` that puts the day first. An option that the user gives replaces its step. A
likely guess is recorded in `Layout.diagnostics`. Where a wrong guess would silently change numbers or dates,
the error names the option that decides.
"""

from __future__ import annotations

import codecs
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import islice, takewhile
from pathlib import Path
from zoneinfo import ZoneInfo

import msgspec
from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables import containers, roles, times
from underlay.data.tables.blocks import BLOCK_BYTES, blocks, json_objects, text_blocks
from underlay.data.tables.cells import QUANTITY, decimal_sign, name_of
from underlay.data.tables.encodings import encoding_of, unicode_form
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.repeated_hours import with_second_pass
from underlay.data.tables.rows import aligned_cells, cells_of, time_cell
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

SAMPLE_ROWS = 1000
ENCODING_BYTES = 64 << 20
"""How far to search for a character outside ASCII. A later invalid name is reported with its line."""
SUFFIXES = re.compile(
    r"(\.(csv|tsv|tab|json|jsonl|ndjson|parquet|xls[xmb]?|ods|gz|bz2|xz|zip))+$", re.IGNORECASE
)
_DECIMAL_BLOCKS_MAX = 32
_SEPARATORS = ("\t", ";", ",", "|", " ")
_ABOUT_UNITS = re.compile(r"\bunits?\b|°\s?[CF]\b|celsius|fahrenheit|kelvin", re.IGNORECASE)

Rows = list[tuple[int, list[str]]]


def sniff(path: Path, options: TableOptions, wanted_kind: str = "") -> Layout:
    """Find out how to read a table. Raises InputError with the cause and the option that helps.

    `wanted_kind` becomes the kind of a table that has one column of values and names no kind.
    """
    try:
        status = path.stat()
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=path) from error
    if not path.is_file():
        raise InputError("is not a regular file", file=path)
    if status.st_size <= BLOCK_BYTES:
        return _sniff(path, options, wanted_kind)
    version = (status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns)
    return _cached(path, version, msgspec.msgpack.encode(options), wanted_kind)


def outline(path: Path, options: TableOptions) -> Layout:
    """The format and the headings of a table, or of a workbook's first sheet. Raises InputError."""
    options = _checked(options)
    layout = _container(path, options)
    if layout.container == "workbook" and not layout.sheet:
        layout = replace(layout, sheet=next(iter(containers.sheet_names(path, layout.packing)), ""))
    return _named(path, layout, options)


@lru_cache(maxsize=256)
def _cached(path: Path, version: tuple[int, ...], options: bytes, wanted_kind: str) -> Layout:
    """Sniffing can take a pass over the file, and a command asks several times."""
    return _sniff(path, msgspec.msgpack.decode(options, type=TableOptions), wanted_kind)


def _sniff(path: Path, options: TableOptions, wanted_kind: str) -> Layout:
    try:
        options = _checked(options)
        layout = _container(path, options)
        if layout.container == "workbook" and not options.sheet:
            return _first_sheet(path, layout, options, wanted_kind)
        return _table(path, layout, options, wanted_kind)
    except InputError as error:
        raise type(error)(error.problem, file=path, key=error.key, hint=error.hint) from error
    except UnicodeError as error:
        raise InputError(f"cannot be decoded: {error}", file=path, key="--encoding") from error


def _checked(options: TableOptions) -> TableOptions:
    separator = {"tab": "\t", "\\t": "\t", "space": " "}.get(options.separator, options.separator)
    if len(separator.encode()) > 1 or separator in ('"', "\n", "\r"):
        raise InputError("must be one ASCII character, or `tab`", key="--separator")
    if options.shape not in ("", "readings", "events"):
        raise InputError("must be readings or events", key="--shape")
    if options.decimal not in ("", ".", ","):
        raise InputError("must be . or ,", key="--decimal")
    if options.time_format not in ("", *times.FORMATS) and "%" not in options.time_format:
        raise InputError(
            f"must be one of {', '.join(times.FORMATS)}, or a pattern with %", key="--time-format"
        )
    times.table_zone(options.timezone)
    try:
        "a".encode(options.encoding or "ascii")
    except LookupError:
        raise InputError(
            f"unknown encoding {options.encoding!r}", key="--encoding", hint="such as cp1252"
        ) from None
    return replace(
        options, separator=separator, encoding=options.encoding and codecs.lookup(options.encoding).name
    )


# -- the file format


def _container(path: Path, options: TableOptions) -> Layout:
    layout = Layout(packing=containers.packing_of(path))
    with containers.unpacked(path, layout.packing) as file:
        data = head = file.read(BLOCK_BYTES)
        if head.startswith(b"PAR1"):
            return replace(layout, container="parquet")
        if head.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")):
            return replace(layout, container="workbook", sheet=options.sheet)
        encoding = options.encoding or unicode_form(head[:1024])
        if not encoding:
            while data and data.isascii() and file.tell() < ENCODING_BYTES:
                data = file.read(BLOCK_BYTES)
            cells = [] if data.isascii() else re.split(rb"[,;\t\r\n]", data + file.readline(BLOCK_BYTES))
            unusual = [cell for cell in dict.fromkeys(cells) if not cell.isascii()][:SAMPLE_ROWS]
            encoding = encoding_of(b"\n".join(unusual))
            if encoding != "utf-8":
                hint = f"If {unusual[0].decode(encoding)[:30]!r} looks wrong, use --encoding."
                layout = layout.noting(rules.ENCODING_GUESSED(f"the text is read as {encoding}", hint))
    text = head.decode(encoding, "replace").lstrip("\ufeff \t\r\n")
    if re.search("[\x01-\x08]|^\0|\x1a\n\0", text[:200]) or re.match(
        r"<[?!]|<html|<table|%PDF", text, re.IGNORECASE
    ):
        raise InputError("is not CSV, TSV, JSON, JSON lines, Parquet or a workbook")
    if re.match(r'(//|```).*\s+(\[\s*)?\{\s*"', text):
        raise InputError("JSON cannot have comments or code fences", hint="remove them")
    line_end = "\r" if text.count("\r") > 2 * text.count("\n") + ("\n" in text) else "\n"
    layout = replace(layout, encoding=encoding, line_end=line_end)
    if not re.match(r"\{|\[\s*[][{]", text):
        return layout
    first, _, rest = text.partition(line_end)
    lines = first.rstrip().endswith("}") and rest.lstrip().startswith("{")
    named = path.suffix.lower() in (".jsonl", ".ndjson") and first.startswith("{") and first.strip() != "{"
    return replace(layout, container="jsonl" if lines or named else "json")


def _first_sheet(path: Path, layout: Layout, options: TableOptions, wanted_kind: str) -> Layout:
    sheets = containers.sheet_names(path, layout.packing)
    problems = []
    for sheet in sheets:
        try:
            found = _table(path, replace(layout, sheet=sheet), options, wanted_kind)
        except InputError as error:
            problems.append(InputError(error.problem, key=f"sheet {sheet!r}", hint=error.hint))
            continue
        problem = f"only the sheet {sheet!r} of {', '.join(map(repr, sheets))} is read"
        skipped = rules.DATA_SKIPPED(problem, "Choose one with --sheet.")
        return found.noting(skipped) if len(sheets) > 1 else found
    raise InputError("; ".join(map(str, problems)) or "has no visible sheet")


def _named(path: Path, layout: Layout, options: TableOptions) -> Layout:
    if layout.container == "parquet":
        layout = replace(layout, names=containers.parquet_names(path, layout.packing))
    elif layout.container in ("json", "jsonl"):
        layout = _json_header(path, layout, options)
    else:
        layout = _header(path, layout, options)
    if not layout.names:
        raise InputError("is empty")
    return layout


def _table(path: Path, layout: Layout, options: TableOptions, wanted_kind: str) -> Layout:
    layout = _named(path, layout, options)
    if layout.container == "parquet":
        for folder in path.absolute().parents:  # Hive partitions, as the gateway writes them
            role, _, name = folder.name.partition("=")
            if role in ("device", "kind") and role not in layout.names and not getattr(options, role):
                options = replace(options, **{role: name})
    width = len(layout.names)
    rows = [cells + [""] * (width - len(cells)) for _, cells in islice(_rows(path, layout), SAMPLE_ROWS)]
    rows = list(takewhile(lambda row: not _is_other_header(row, layout), rows))
    sample = [[row[at] for row in rows] for at in range(width)]
    stem = name_of(SUFFIXES.sub("", path.name) if SUFFIXES.search(path.name) else path.stem)
    stem = (containers.parquet_device(path) if layout.container == "parquet" else "") or stem
    layout = roles.assign(layout, sample, options, stem, wanted_kind)
    if layout.has_payloads:
        ignored = rules.OPTION_IGNORED("--missing does not apply to payloads")
        layout = replace(layout, diagnostics=(ignored,) if options.missing else ())
    decimal = options.decimal or _decimal(path, layout, rows)
    if not options.decimal and decimal == "," and (number := _with_point(layout, rows)):
        problem = f"the comma is read as the decimal separator, but {number!r} has a point"
        layout = layout.noting(rules.AMBIGUOUS_NUMBER(problem, "Use --decimal . to change that."))
    layout = replace(layout, decimal=decimal, missing=tuple(map(str, options.missing)))
    return _times(path, layout, options, [time_cell(row, layout) for row in rows])


def _is_other_header(cells: list[str], layout: Layout) -> bool:
    """Whether other columns begin here. `headers.with_sections` follows them later."""
    names = tuple(filter(None, map(name_of, cells)))
    shared = [name for name in names if name in layout.names and not name.isdecimal()]
    return len(shared) > 1 and names != tuple(filter(None, layout.names))


def _decimal(path: Path, layout: Layout, rows: list[list[str]]) -> str:
    places = [field.at for field in layout.fields if field.numeric]
    cells = dict.fromkeys(row[at] for row in rows for at in places)
    if layout.container != "text" and any(re.fullmatch(r"-?\d+\.\d+", cell) for cell in cells):
        return "."  # typed numbers were converted with a point, whatever the text cells use
    if layout.separator != "," and not re.search("[.,]", "".join(cells)):
        # Whole numbers show nothing, and a rain gauge can report 0 for weeks.
        cells |= dict.fromkeys(islice(_later_fractions(path, layout, rows, places), SAMPLE_ROWS))
    return decimal_sign(cells, layout.separator)


def _later_fractions(path: Path, layout: Layout, rows: list[list[str]], places: list[int]) -> Iterator[str]:
    """The values with a point or comma. A block is skipped if it has only those of its dates."""
    usual = len(re.findall("[.,]", "".join(rows[0]))) if rows else 0
    unusual = (
        (line, data)
        for line, data in blocks(path, layout)
        if data.count(b",") + data.count(b".") != usual * data.count(b"\n")
    )
    for block in islice(unusual, _DECIMAL_BLOCKS_MAX):
        later = (row[at] for _, row in cells_of(block, layout.separator) for at in places if at < len(row))
        yield from (cell for cell in later if "." in cell or "," in cell)


def _with_point(layout: Layout, rows: list[list[str]]) -> str:
    """A number whose point cannot separate thousands."""
    cells = (row[field.at].strip() for row in rows for field in layout.fields if field.numeric)
    return next((cell for cell in cells if re.fullmatch(r"[-+]?\d+\.(\d\d?|\d{4,})", cell)), "")


def _rows(path: Path, layout: Layout) -> Iterator[tuple[int, list[str]]]:
    for block in blocks(path, layout):
        yield from (row for row in aligned_cells(block, layout) if "".join(row[1]).strip())


# -- the header


class _Exported(msgspec.Struct):
    device: str
    sequence: int
    kind: str
    t_event: float
    value: object = None
    payload: object = msgspec.UNSET


def _json_header(path: Path, layout: Layout, options: TableOptions) -> Layout:
    objects = json_objects(path, layout)
    exported = []
    if layout.container == "jsonl" and not options.columns and options.time_format in ("", "s"):
        _, head = next(text_blocks(path, layout))
        with suppress(msgspec.DecodeError, UnicodeError):
            exported = msgspec.json.Decoder(_Exported).decode_lines(head)
            if exported and exported[0].t_event < 1e11 and any(map(_has_payload, exported)):
                layout, objects = replace(layout, native=True), islice(objects, SAMPLE_ROWS)
    names: dict[str, object] = {}
    for row in objects:  # a key may first appear in the last object
        names |= row
        if len(names) > SAMPLE_ROWS and not layout.native:
            raise InputError(
                f"has more than {SAMPLE_ROWS} different keys", hint="write one object per reading"
            )
    return replace(
        layout, names=tuple(names), native=layout.native or (bool(exported) and "payload" in names)
    )


def _has_payload(line: _Exported) -> bool:
    return line.payload is not msgspec.UNSET or isinstance(line.value, dict)


def _header(path: Path, layout: Layout, options: TableOptions) -> Layout:
    if layout.container == "text":
        layout = replace(layout, separator=options.separator or _separator(path, layout))
    rows = list(islice(_rows(path, layout), 200 + max(0, options.header_line or 0)))
    if not rows:
        return layout
    line = _header_line(rows, options) if options.header_line is None else options.header_line
    if line == 0:
        if "t_event" not in options.column_map():
            raise roles.NoTimeColumn(
                f"found no header above {layout.separator.join(rows[0][1])!r:.60}",
                hint="use column numbers, such as --columns t_event=1,value=2, or use --header-line",
            )
        return replace(layout, names=tuple(str(at + 1) for at in range(_usual_width(rows)[0])))
    header = dict(rows).get(line)
    if header is None:
        raise InputError(f"line {line} has no column names", key="--header-line")
    above = [at for at, cells in rows if at < line and len(cells) > 1 and times.is_date(cells[0])]
    if len(above) > 1 and options.header_line is None:
        problem = f"{len(above)} rows with a time above the header in line {line} are not used"
        layout = layout.noting(rules.DATA_SKIPPED(problem, "Choose another header with --header-line."))
    if _is_upper_heading(upper := dict(rows).get(line - 1, []), header):
        problem = f"line {line - 1}, {layout.separator.join(upper)!r:.60}, is not used"
        hint = "If it is part of the header, name the columns with --columns KIND=NUMBER."
        layout = layout.noting(rules.DATA_SKIPPED(problem, hint))
    skipped = ((at, layout.separator.join(filter(None, cells))) for at, cells in rows if at < line)
    if about_units := next((each for each in skipped if _ABOUT_UNITS.search(each[1])), None):
        at, text = about_units
        hint = "Put units in the column names, as in 'temperature (°F)'."
        layout = layout.noting(rules.DATA_SKIPPED(f"line {at}, {text!r:.60}, is not used", hint))
    return replace(
        layout, names=tuple(map(name_of, header)), first_line=line + 1 + "".join(header).count("\n")
    )


def _is_upper_heading(cells: list[str], header: list[str]) -> bool:
    """Whether a line has words above the header's columns, and none above the first, unlike a title."""
    filled = [cell for cell in map(str.strip, cells) if cell]
    words = not any(QUANTITY.fullmatch(cell) or times.is_date(cell) for cell in filled)
    return len(filled) > 1 and words and not cells[0].strip() and 2 * len(cells) > len(header)


def _separator(path: Path, layout: Layout) -> str:
    """The sign that gives the most rows the same number of cells. A comma loses a near tie."""
    block = next(text_blocks(path, layout), (1, b"\n"))
    counts: dict[str, tuple[bool, int]] = {}
    for sign in _SEPARATORS:
        rows = [row for row in islice(cells_of(block, sign), 200) if len(row[1]) > 1]
        headed = any(sum(map(roles.is_known, cells)) > 1 for _, cells in rows[:3])
        if rows and (sign != " " or not counts):
            counts[sign] = (headed, _usual_width(rows)[1] + 5 * (sign != "," and len(rows) > 5))
    return max(counts, key=counts.__getitem__, default=",")


def _usual_width(rows: Rows) -> tuple[int, int]:
    return Counter(len(cells) for _, cells in reversed(rows)).most_common(1)[0]


def _header_line(rows: Rows, options: TableOptions) -> int:
    """The row of text with the most known headings, then with the most cells. 0 if there is none."""
    stated = {name.casefold() for name in options.column_map().values() if not name.isdecimal()}
    width, _ = _usual_width([(line, list(filter(str.strip, cells))) for line, cells in rows])
    best, best_line, data_rows = (0, 0), 0, 0
    header: list[str] = []
    has_rows = False
    for line, cells in rows:
        filled = [cell for cell in map(name_of, cells) if cell]
        known = sum(roles.is_known(cell) or cell.casefold() in stated for cell in filled)
        dated = any(times.is_date(cell) or re.fullmatch(r"\d{9}[\d.]*", cell) for cell in filled)
        if dated or (not known and any(map(QUANTITY.fullmatch, filled))):
            data_rows = data_rows + 1 if len(filled) >= width else 0
            has_rows = has_rows or (best[0] > 0 and dated and 2 * len(filled) > len(header) > 1)
            if data_rows > 20:
                break
        elif len(filled) >= min(width, max(2, width / 2)) and (line < rows[-1][0] or len(rows) == 1):
            rating = (known, len(filled))
            if has_rows and 2 * len(set(header) & set(filled)) >= len(header):
                break  # a second table, which must not hide the first
            if rating > best or (rating == best and not known and width == 2):
                best, best_line, header, has_rows = rating, line, filled, False
    return best_line


# -- times


def _times(path: Path, layout: Layout, options: TableOptions, sample: list[str]) -> Layout:
    heading = " ".join(layout.names[at] for at in layout.time)
    column = (time_cell(cells, layout) for _, cells in _rows(path, layout) if len(cells) > max(layout.time))
    form = options.time_format or times.detect_format(sample, column, unix=heading == "t_event")
    zone = times.zone_in_heading(heading) or options.timezone
    layout = replace(layout, time_format=form, timezone=zone)
    if options.timezone and times.table_zone(options.timezone) != times.table_zone(zone):
        problem = f"the times are read in {zone}, as their heading says, not in {options.timezone}"
        layout = layout.noting(rules.OPTION_IGNORED(problem))
    if not options.time_format:
        layout = layout.noting(*times.other_reading(sample, form), *_about_format(form, heading, sample))
    if form in times.PER_SECOND:
        return layout
    local = False
    for cell in sample:
        with suppress(ValueError, OverflowError):
            local = local or times.moment_of(cell, form).tzinfo is None
    if local and not zone:
        return layout.noting(_without_zone(layout, heading))
    if local and isinstance(times.table_zone(zone), ZoneInfo):
        return with_second_pass(path, layout)
    return layout


def _about_format(form: str, heading: str, sample: list[str]) -> Iterator[Diagnostic]:
    guessed, hint = rules.TIME_FORMAT_GUESSED, "Change that with --time-format."
    if form == "excel":
        yield guessed("the times are read as a spreadsheet's day numbers", hint)
    elif form == "iso" and sample and re.fullmatch(r"\d{10}", sample[0].strip()):
        yield guessed(f"{sample[0]!r} is read as a date and an hour", "For Unix time, use --time-format s.")
    elif form == "s" and times.detect_format(sample, (), unix=False) == "excel":
        hint = "If they are day numbers, use --time-format excel."
        yield rules.AMBIGUOUS_TIME("the times fall on 1 January 1970", hint)
    elif form == "s" and heading != "t_event" and sample and re.fullmatch(r"\d{1,8}([.,]\d*)?", sample[-1]):
        yield guessed(f"{heading!r} is read as seconds since 1970", hint)


def _without_zone(layout: Layout, heading: str) -> Diagnostic:
    hint = "Set the zone with --timezone."
    if column := next(filter(times.ZONE_COLUMN.fullmatch, layout.names), ""):
        joined = "+".join([*(layout.names[at] for at in layout.time), column])
        hint = f"To apply the column {column!r}, use --columns 't_event={joined}'."
        return rules.AMBIGUOUS_ZONE("the times are read as UTC", hint)
    if re.search(r"(?i:UTC|GMT)|\([A-Z]{2,3}T\)", heading):
        return rules.AMBIGUOUS_ZONE(f"the zone in {heading!r} is unclear, so the times are read as UTC", hint)
    return rules.UTC_ASSUMED("the times have no zone and are read as UTC", hint)
