"""The steps that find a table's format, header and roles. `styles` and `detection` run them.

A job reads the parts of a file in parallel, and readers that guessed for themselves would disagree. So every
question is decided before. After that, the meaning of a row depends only on the row, its line number and the
layout.

The steps build on each other: packing, container and encoding; separator and header (`header_search`); the
columns' `roles`; the `notations`. An option that the user gives replaces its step. A likely guess is noted in
`Layout.diagnostics`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns import roles
from gateway.tables.columns.headings import SPELLINGS
from gateway.tables.copies import EACH_FILE
from gateway.tables.detecting.distinct import later_values
from gateway.tables.detecting.header_search import (
    detect_header,
    no_header_error,
)
from gateway.tables.detecting.headers import SAMPLE_ROWS, header_line_of
from gateway.tables.device_patterns import device_from, is_pattern, stem_of
from gateway.tables.layout import Container, Layout
from gateway.tables.opening import containers
from gateway.tables.opening.blocks import BLOCK_BYTES, json_objects, text_blocks
from gateway.tables.opening.encodings import warn_about_guess
from gateway.tables.opening.json_lines import BrokenJson, objects_in, objects_with_new_keys
from gateway.tables.opening.sheet_paths import sheet_of
from gateway.tables.option_checks import checked
from gateway.tables.options import TableOptions, mismatch
from gateway.tables.parsing.cells import name_of
from gateway.tables.schema import Column
from underlay.errors import InputError
from underlay.support.text import encoding_of, is_guess, is_wide

COLUMNS_MAX = 20_000
_TELLING_LINES = 20
"""A file is JSON lines if most of this many first lines are objects."""


def outline(path: Path, options: TableOptions) -> Layout:
    """The format and the headings of a table, or of a workbook's first sheet. Raises InputError."""
    if options.schema:
        raise InputError("applies only to tables of readings or events", key="--schema")
    options = checked(options)
    layout = container_of(path, *head_of(path), options)
    if layout.container == "text":
        layout, _, _ = search(path, layout, options)
    if layout.container == "workbook" and not layout.sheet:
        layout = replace(layout, sheet=next(iter(containers.sheet_names(path, layout.packing)), ""))
    return with_names(path, layout, options)


@contextmanager
def blaming(path: Path) -> Iterator[None]:
    """Name the file in errors."""
    try:
        yield
    except Ambiguous as error:
        raise type(error)(error.problem, error.choices, file=error.file or path) from error
    except InputError as error:
        key = error.key
        if not key and not error.file and sheet_of(path):
            key = f"sheet {sheet_of(path)!r}"
        raise type(error)(error.problem, file=error.file or path, key=key, hint=error.hint) from error
    except UnicodeError as error:
        raise InputError(f"cannot be decoded: {error}", file=path, key="--encoding") from error


# -- the file format


def head_of(path: Path) -> tuple[str, bytes]:
    """A file's compression and first lines.

    If these are shorter than `BLOCK_BYTES`, they are the whole file.
    """
    if not path.is_file() and path.exists():
        raise InputError("is not a regular file")
    packing = containers.packing_of(path)
    with containers.unpacked(path, packing) as file:
        return packing, file.read(BLOCK_BYTES) + file.readline(BLOCK_BYTES)


def _with_encoding(layout: Layout, data: bytes, options: TableOptions) -> Layout:
    """Take the encoding from the options, or detect it. A schema's encoding is checked against the data."""
    detected = encoding_of(data)
    has_evidence = is_wide(detected) or not data.isascii()
    if options.schema and has_evidence:
        family = _encoding_family(detected)
        if family != _encoding_family(options.encoding):
            raise mismatch(f"the encoding is {family}, not {options.encoding}")
    if options.encoding:
        return replace(layout, encoding=options.encoding)
    return replace(layout, encoding=detected).noting(*warn_about_guess(data, detected))


def _encoding_family(encoding: str) -> str:
    """`utf-8`, `utf-16` or `utf-32`, whatever the byte order. All code pages are one family."""
    if is_guess(encoding):
        return "a code page"
    return encoding.removesuffix("-sig")[: len("utf-16")]


def search(
    path: Path,
    layout: Layout,
    options: TableOptions,
    word: bytes = b"",
    on_rows: Sequence[Callable[[bytes], None]] = (),
) -> tuple[Layout, bool, bool]:
    """Scan the file's raw bytes for what its first lines cannot show. Parsing rows would be much slower.

    Returns the layout, whether `word` may occur twice, and whether there may be quotes. The layout's encoding
    is updated if the first character outside ASCII comes after the first block. Each of `on_rows` gets
    all lines below the header, or none if they are not plain bytes that end in line feeds.
    """
    if layout.container in ("workbook", "parquet") or is_wide(layout.encoding):
        return layout, True, True
    word_count = 0
    has_quotes = False
    is_ascii_so_far = True
    lines_above = layout.first_line - 1
    with containers.unpacked(path, layout.packing) as file:
        chunks = iter(lambda: file.read(BLOCK_BYTES) + file.readline(BLOCK_BYTES), b"")
        for n, chunk in enumerate(chunks):
            if is_ascii_so_far and not chunk.isascii():
                is_ascii_so_far = False
                if n > 0:  # the encoding was already guessed from the first chunk
                    layout = _with_encoding(layout, chunk, options)
            rows = chunk.split(b"\n", lines_above)[-1]
            if lines_above:
                lines_above = max(0, lines_above - chunk.count(b"\n"))
            if layout.line_end == "\n" and not lines_above:
                for add in on_rows:
                    add(rows)
            has_quotes = has_quotes or b'"' in chunk
            # A search for one byte is faster still, and the rows rarely have all letters of the word.
            if word and word_count < 2 and all(byte in chunk for byte in word):
                word_count += chunk.count(word)
    may_recur = word_count != 1 or layout.line_end == "\r"
    return layout, may_recur, has_quotes


def container_of(path: Path, packing: str, head: bytes, options: TableOptions) -> Layout:
    """The format that a file's first lines show. Raises InputError."""
    layout = Layout(packing=packing)
    if head.startswith(containers.PARQUET_START):
        return replace(layout, container="parquet")
    if head.startswith(containers.WORKBOOK_STARTS):
        return replace(layout, container="workbook", sheet=sheet_of(path) or options.sheet)
    layout = _with_encoding(layout, head, options)
    text = head.decode(layout.encoding, "replace").lstrip("\ufeff \t\r\n").rstrip("\0")
    is_binary = re.search("[\x01-\x08]|^\0|\x1a\n\0", text[:200])
    is_markup_or_pdf = re.match(r"<[?!]|<html|<table|%PDF", text, re.IGNORECASE)
    if is_binary or is_markup_or_pdf:
        hint = "in a folder, select the other files with a pattern such as 'logs/**/*.csv'"
        raise InputError("is not CSV, TSV, JSON, JSON lines, Parquet or a workbook", hint=hint)
    if re.match(r'(//|```).*\s+(\[\s*)?\{\s*"', text):
        raise InputError("JSON cannot have comments or code fences", hint="remove them")
    line_end = _line_end(text)
    layout = replace(layout, line_end=line_end, container=_text_container(path, text, line_end))
    if layout.container != "text" and len(head) >= BLOCK_BYTES:
        layout, _, _ = search(path, layout, options)
    return layout


def _line_end(text: str) -> str:
    """Lines end in a bare carriage return only if those far outnumber the line feeds."""
    if "\r" not in text:
        return "\n"
    line_feeds = text.count("\n")
    if line_feeds == 0 or text.count("\r") > 2 * line_feeds + 1:
        return "\r"
    return "\n"


def _text_container(path: Path, text: str, line_end: str) -> Container:
    """Tell delimited text, JSON and JSON lines apart, from the start of a file."""
    lines = text.split(line_end, _TELLING_LINES)[:_TELLING_LINES]
    object_count = sum(1 for line in lines if re.fullmatch(r'\{\s*".*\}\s*', line))
    if object_count > 1 and 2 * object_count > sum(1 for line in lines if line.strip()):
        return "jsonl"  # even if the first line is broken
    if not re.match(r"\{|\[\s*[][{]", text):
        return "text"
    first_line, _, rest = text.partition(line_end)
    has_jsonl_suffix = path.suffix.lower() in (".jsonl", ".ndjson")
    if has_jsonl_suffix and first_line.startswith("{") and first_line.strip() != "{":
        return "jsonl"
    has_balanced_braces = first_line.count("{") == first_line.count("}")
    is_whole_object = has_balanced_braces and re.fullmatch(r"\{.*\}\s*", first_line)
    if is_whole_object and re.match(r'\s*["\w]', rest):
        return "text"  # a line of metadata above a table, as in a K7 trace
    if first_line.rstrip().endswith("}") and rest.lstrip().startswith("{"):
        return "jsonl"
    return "json"


# -- the columns


def with_names(path: Path, layout: Layout, options: TableOptions) -> Layout:
    """Find the headings. Raises InputError."""
    if layout.container == "parquet":
        layout = replace(layout, names=tuple(containers.parquet_types(path, layout.packing)))
    elif layout.container in ("json", "jsonl"):
        layout = _json_header(path, layout, options)
    else:
        layout = detect_header(path, layout, options)
    if not layout.names:
        raise InputError("is empty")
    return layout


def with_roles(
    path: Path,
    layout: Layout,
    rows: list[list[str]],
    options: TableOptions,
    longer: Sequence[tuple[Path, Layout]],
    *,
    known: Mapping[int, Column] | None = None,
    timed: bool = True,
) -> Layout:
    """Give the columns their roles and types. Raises InputError.

    `longer` lists the files that may have more rows than the sample `rows`.
    """
    if len(layout.names) > COLUMNS_MAX:
        problem = f"has {len(layout.names):,} columns, and the limit is {COLUMNS_MAX:,}"
        raise InputError(problem, hint="write a row for each value, with the columns time, kind and value")
    options = replace(options, **partition_roles(path, layout, options))
    sample = [[row[at] for row in rows] for at in range(len(layout.names))]
    types = {}
    if layout.container == "parquet":
        types = containers.parquet_types(path, layout.packing)
    strings = [name for name in types if types[name] == "VARCHAR"]
    if types or layout.native:
        longer = ()
    later = partial(later_values, longer, options.missing)
    layout = roles.assign(
        layout, sample, options, device_of_file(path, layout), strings, later, known=known or {}, timed=timed
    )
    if layout.device < 0 and is_pattern(options.device):
        layout = replace(layout, device_name=device_of_file(path, layout, options.device))
    lacks_header = layout.container in ("text", "workbook") and not header_line_of(layout)
    is_explained = any(role in ("t_event", "value") or role not in SPELLINGS for role in options.column_map())
    needs_header = layout.shape != "events" and not is_explained
    if lacks_header and needs_header and rows:
        raise no_header_error(layout, rows[0])  # nothing says what the numbers are
    if layout.has_payloads:
        layout = replace(layout, diagnostics=())
        if options.missing:
            layout = layout.noting(rules.OPTION_IGNORED("--missing does not apply to payloads"))
    return layout


def partition_roles(path: Path, layout: Layout, options: TableOptions) -> dict[str, str]:
    """The device and kind from Hive partitions, as the gateway writes them."""
    if layout.container != "parquet":
        return {}
    open_roles = [
        role for role in ("device", "kind") if role not in layout.names and not getattr(options, role)
    ]
    by_role: dict[str, str] = {}
    for folder in path.absolute().parents:
        role, _, name = folder.name.partition("=")
        if name and role in open_roles:
            by_role.setdefault(role, name)
    return by_role


def device_of_file(path: Path, layout: Layout, stated: str = "") -> str:
    """The device of a table that names none. `stated` is `TableOptions.device`. Raises InputError."""
    if stated not in ("", EACH_FILE):
        return device_from(stated, path) if is_pattern(stated) else stated
    if layout.container == "parquet":
        device = containers.parquet_device(path)
        if device:
            return device
    return name_of(stem_of(path.name))


# -- the keys of JSON


class _Exported(msgspec.Struct):
    device: str
    sequence: int
    kind: str
    t_event: float
    value: object = None
    payload: object = msgspec.UNSET


def _json_header(path: Path, layout: Layout, options: TableOptions) -> Layout:
    objects = json_objects(path, layout)
    if layout.container == "jsonl":
        objects = objects_with_new_keys(text_blocks(path, layout))
    exported = []
    if layout.container == "jsonl" and not options.columns and options.time_format in ("", "s"):
        _, head = next(text_blocks(path, layout))
        with suppress(msgspec.ValidationError):
            rows = (row for row in objects_in(head) if isinstance(row, dict) and row)
            exported = [msgspec.convert(row, _Exported) for row in rows]
            # The gateway's own export has payloads, and times in seconds.
            if exported and exported[0].t_event < 1e11 and any(map(_has_payload, exported)):
                layout = replace(layout, native=True)
                objects = islice(json_objects(path, layout), SAMPLE_ROWS)
    names: dict[str, object] = {}
    for row in objects:  # a key may first appear in the last object
        names |= row
        if len(names) > SAMPLE_ROWS and not layout.native:
            raise InputError(
                f"has more than {SAMPLE_ROWS} different keys", hint="write one object per reading"
            )
    if not names and layout.container == "jsonl":
        _refuse_broken_lines(path, layout)
    if exported and "payload" in names:
        layout = replace(layout, native=True)
    return replace(layout, names=tuple(names))


def _refuse_broken_lines(path: Path, layout: Layout) -> None:
    """Name the cause if a file has no keys because none of its lines can be read."""
    for first, data in text_blocks(path, layout):
        for line, row in enumerate(objects_in(data), first):
            if isinstance(row, BrokenJson):
                raise InputError(f"no line can be read; line {line} is {row}")


def _has_payload(line: _Exported) -> bool:
    return line.payload is not msgspec.UNSET or isinstance(line.value, dict)
