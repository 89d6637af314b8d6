"""Derives a schema from a detected layout, and a file's layout from a schema that the file must match.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`). A column's *place*, or `at`, is its index from 0; -1 means no column.
"""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import get_args

from msgspec.structs import replace

from gateway.meaning import UNIX_S_MAX, unit_name
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import distinct_fields, heading_of, plain_kind
from gateway.tables.copies import EACH_FILE
from gateway.tables.detecting.header_rows import join_aligned_header, joined, skip_underline
from gateway.tables.detecting.headers import filled_rows, first_rows, header_line_of, skip_unit_rows
from gateway.tables.detecting.notations import shown_day_order, shown_decimal, zone_of_times
from gateway.tables.detecting.partial_schemas import skip_rules_of
from gateway.tables.detecting.sniffing import blaming, device_of_file, partition_roles
from gateway.tables.device_patterns import SUFFIXES
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.per_file import reads_file
from gateway.tables.opening.sheet_paths import sheet_of
from gateway.tables.options import TableOptions, mismatch
from gateway.tables.parsing import times
from gateway.tables.parsing.cells import QUANTITY, name_of, value_parser
from gateway.tables.parsing.recording_times import (
    FROM_NAME,
    format_for_file,
    is_offset,
    pattern_and_day,
)
from gateway.tables.parsing.rows import time_cell
from gateway.tables.schema import (
    OPTIONAL_ROLES,
    SINGLE_ROLES,
    VERSION,
    CellType,
    Column,
    Prefix,
    Role,
    Schema,
)
from underlay.errors import InputError
from underlay.wording import abridged_list

_TIME_HINT = "correct the file, or use --time-format"
_ERROR_WORDS_MAX = 2
"""A column of numbers may consist mostly of this many different words, such as a failing sensor's `ERR`."""


def schema_of(path: Path, layout: Layout, options: TableOptions) -> Schema:
    """The schema of a layout that was found with `options`."""
    time_format, _ = pattern_and_day(layout.time_format if layout.time else "")
    if is_offset(time_format):
        time_format = FROM_NAME
    is_text = layout.container == "text"
    is_unix = time_format in times.PER_SECOND
    timezone = options.timezone
    has_zone = bool(options.timezone or layout.timezone)
    if layout.time and not has_zone and not is_unix:
        timezone = "UTC"
    device = kind = ""
    if layout.device < 0 and options.device != EACH_FILE:
        device = options.device
    if not layout.wide and layout.kind < 0 and layout.kind_name != "value":
        kind = layout.kind_name
    # Leave out the syntax that does not apply to this format.
    encoding = layout.encoding
    if not is_text and encoding == "utf-8":
        encoding = ""
    separator = layout.separator if is_text else ""
    header_line = None
    if is_text or layout.sheet:
        header_line = header_line_of(layout)
    return Schema(
        version=VERSION,
        name=layout.format_name,
        format=layout.container,
        shape=layout.shape,
        gateway_export=layout.native,
        encoding=encoding,
        separator=separator,
        sheet=options.sheet if sheet_of(path) else layout.sheet,
        header_line=header_line,
        header_rows=layout.header_rows,
        skip_short_rows=layout.strict_width,
        decimal=layout.decimal,
        missing=layout.missing,
        not_missing=layout.not_missing,
        time_format=time_format,
        early_times=is_unix and not layout.time_range_s,
        timezone=timezone,
        device=device,
        device_prefix=_matching_prefix(path, layout),
        kind=kind,
        columns=_columns_of(layout),
    )


def prefix_of(path: Path, prefix: Prefix) -> str:
    """What `Schema.device_prefix` means for a file."""
    parts = {"folder": Path(os.path.abspath(path)).parent.name, "file": SUFFIXES.sub("", path.name)}
    return "".join(f"{parts[part]}/" for part in prefix.split("/") if part)


def pinned(schema: Schema, path: Path, outline: Layout, options: TableOptions) -> Layout:
    """The layout of a file whose format and headings are known. Raises InputError if it does not match."""
    with blaming(path):
        layout = _with_header(schema, path, outline)
        if len(schema.columns) in layout.row_widths:  # the further cells of longer rows stay unused
            further = (Column(name, "other", "mixed") for name in layout.names[len(schema.columns) :])
            schema = replace(schema, columns=(*schema.columns, *further))
        layout = _with_columns(layout, _placed(schema, layout.names), schema)
        layout = _with_options(schema, path, layout, options)
        layout = _below_checked_units(path, layout)
        check_cells(path, layout, first_rows(path, layout))
        check_day_order(path, layout)
        return layout


@reads_file
def check_day_order(path: Path, layout: Layout) -> None:
    """Raise InputError if a file shows another order of day and month."""
    if layout.time_format in ("dmy", "mdy"):
        order, cell = shown_day_order(path, layout)
        if order and not _is_time(cell, layout):
            raise mismatch(f"the time {cell!r:.50} is {order}, not {layout.time_format}", _TIME_HINT)


def check_times(layout: Layout, rows: list[list[str]]) -> None:
    """Raise InputError if most times have another format."""
    cells = [time_cell(row, layout) for row in rows]
    cells = [cell for cell in cells if any(map(str.isdecimal, cell))]
    bad = [cell for cell in cells if not _is_time(cell, layout)]
    if 2 * len(bad) > len(cells):
        raise mismatch(f"the time {bad[0]!r:.50} does not fit time_format {layout.time_format!r}", _TIME_HINT)


def check_cells(path: Path, layout: Layout, rows: list[list[str]]) -> None:
    """Raise InputError if the rows' types, units or notations differ from the layout's.

    A few bad rows are tolerated.
    """
    check_times(layout, rows)
    if layout.has_payloads:
        return
    sign, number = shown_decimal(path, layout, rows)
    if sign not in ("", layout.decimal):
        raise mismatch(f"{number!r} has the decimal sign {sign!r}, not {layout.decimal!r}")
    for field in layout.fields:
        if field.numeric:
            _check_numbers(layout, field, rows)


def _check_numbers(layout: Layout, field: Field, rows: list[list[str]]) -> None:
    """Raise InputError if a numeric column has another unit, or mostly text."""
    heading = layout.names[field.at]
    parse = value_parser(layout.keeping_codes(), field)
    parsed_cells = (parse(row[field.at]) for row in rows)
    values = [value for value in parsed_cells if value is not None]
    words = [value for value in values if isinstance(value, str) and value != heading]
    for word in words:
        quantity = QUANTITY.fullmatch(word)
        if quantity:
            _check_unit(layout, field, unit=quantity[2] or "")
    has_numbers = len(words) < len(values)
    is_failing_sensor = has_numbers and len(set(words)) <= _ERROR_WORDS_MAX
    if len(words) > len(values) / 2 and not is_failing_sensor:
        problem = f"the column {heading!r} has text such as {words[0]!r:.40}, not numbers"
        raise mismatch(problem, "change its type, or list the text under `missing`")


def _matching_prefix(path: Path, layout: Layout) -> Prefix:
    """The value of `Schema.device_prefix` that gives this file the layout's prefix, if any."""
    prefixes: tuple[Prefix, ...] = get_args(Prefix)
    for prefix in prefixes:
        if prefix_of(path, prefix) == layout.device_prefix:
            return prefix
    return ""


def _with_header(schema: Schema, path: Path, outline: Layout) -> Layout:
    """Check the file's format, and read its headings as the schema describes them."""
    is_json = {outline.container, schema.format} <= {"json", "jsonl"}  # a single line is both
    if outline.container != schema.format and not is_json:
        raise mismatch(f"the format is {outline.container}, not {schema.format}")
    if schema.header_rows > 1:
        line = header_line_of(outline)
        header = islice(filled_rows(path, replace(outline, first_line=line)), schema.header_rows)
        outline = join_aligned_header(path, outline, line) or joined(
            outline, dict(header), line, count=schema.header_rows
        )
        outline = skip_underline(outline, dict(islice(filled_rows(path, outline), 1)))
    if is_json:  # an absent key is an empty cell
        optional = (column.heading for column in schema.columns if column.role in OPTIONAL_ROLES)
        outline = replace(outline, names=tuple(dict.fromkeys((*outline.names, *optional))))
    return outline


def _with_options(schema: Schema, path: Path, layout: Layout, options: TableOptions) -> Layout:
    """Add the notations, and the device and kind where no column gives them."""
    options = replace(options, **partition_roles(path, layout, options))
    time_range_s = None
    if options.time_format in times.PER_SECOND and not schema.early_times:
        time_range_s = (times.WRONG_SCALE_S, UNIX_S_MAX)
    device = ""
    if layout.device < 0:
        device = device_of_file(path, layout, options.device)
    if layout.wide or layout.kind >= 0:
        kind = ""
    elif schema.shape == "events" and not layout.value:
        kind = options.kind or EVENT_KIND
    else:
        kind = options.kind or "value"
    return replace(
        layout,
        native=schema.gateway_export,
        shape=options.shape,
        device_name=device,
        kind_name=kind,
        decimal=options.decimal,
        time_format=format_for_file(options.time_format or "s", path.name, time_columns=len(layout.time)),
        timezone=zone_of_times(path, layout, options) or "UTC",
        time_range_s=time_range_s,
        strict_width=schema.skip_short_rows,
    ).with_missing(options)


def _below_checked_units(path: Path, layout: Layout) -> Layout:
    """Skip the file's lines of units. Raises InputError if they contradict the schema."""
    without_units = tuple(replace(field, unit="") for field in layout.fields)
    detected = skip_unit_rows(path, replace(layout, fields=without_units))
    for field, detected_field in zip(layout.fields, detected.fields, strict=True):
        _, heading_unit = heading_of(layout.names[field.at])
        if field.numeric and not heading_unit:
            _check_unit(layout, field, detected_field.unit)
    return replace(detected, fields=layout.fields)


def _check_unit(layout: Layout, field: Field, unit: str) -> None:
    if unit and unit_name(unit) != unit_name(field.unit):
        expected = f"not in {field.unit}" if field.unit else "but the schema gives no unit"
        raise mismatch(f"the column {layout.names[field.at]!r} is in {unit}, {expected}")


def _is_time(cell: str, layout: Layout) -> bool:
    first_s, last_s = layout.time_range_s or (times.FIRST_S, times.LAST_S)
    with suppress(ValueError, OverflowError):
        if layout.time_format in times.PER_SECOND:
            return first_s <= times.time_parser(layout.time_format)(cell) <= last_s
        return bool(times.moment_of(cell, layout.time_format))
    return False


def _columns_of(layout: Layout) -> tuple[Column, ...]:
    fields = {field.at: field for field in reversed(layout.fields)}
    return tuple(_column_of(layout, at, fields.get(at)) for at in range(len(layout.names)))


def _column_of(layout: Layout, at: int, field: Field | None) -> Column:
    role, part = _role_of(layout, at, field)
    typed_field = field or layout.columns[at]
    column = Column(layout.names[at], role, _cell_type(layout, at, typed_field), typed_field.unit, part=part)
    for rule in layout.skip_rules:
        if rule.at == at:
            column = replace(column, skip=rule.cell)
    if field is None:
        return column
    if role == "reading" or field.name != _field_name(column, layout.kind_name):
        return replace(column, name=field.name)
    return column


def _role_of(layout: Layout, at: int, field: Field | None) -> tuple[Role, int]:
    """A column's role and `Column.part`, which is 0 if the role's columns are joined from left to right."""
    places: dict[Role, tuple[int, ...]] = {role: (getattr(layout, role),) for role in SINGLE_ROLES}
    places |= {"device": (layout.device, *layout.tags), "t_event": layout.time}
    # In reverse, the time and the device win if a column has several roles.
    for role, parts in reversed(places.items()):
        if at in parts:
            if list(parts) == sorted(parts):
                return role, 0
            return role, parts.index(at) + 1
    if field and layout.wide:
        return "reading", 0
    if field and field is layout.value:
        return "value", 0
    if at in layout.bookkeeping:
        return "bookkeeping", 0
    if field:
        return "field", 0
    return "other", 0


def _cell_type(layout: Layout, at: int, field: Field) -> CellType:
    if field.text:
        return "text"
    if not field.numeric:
        return "mixed"
    if layout.columns[at].text:
        return "digits"
    if layout.shape == "events" and not layout.columns[at].numeric:
        return "mixed"  # it is empty so far
    return "number"


def _field_name(column: Column, kind: str) -> str:
    """The name of a column's field in a record, or "" if records omit it.

    The records of an event log without numbers include every column except those with the role `other`.
    """
    if column.name:
        return column.name
    if column.role == "reading":
        return plain_kind(column.heading)
    is_part_of_event = kind == EVENT_KIND and column.role != "other"
    if column.role == "field" or is_part_of_event:
        return column.heading
    return "value" if column.role == "value" else ""


def _placed(schema: Schema, names: tuple[str, ...]) -> dict[int, Column]:
    """The schema's columns, in its order, by their places in a file. Raises InputError."""
    free = dict(enumerate(names))
    placed = {}
    absent = []
    for column in schema.columns:
        at = next((at for at, name in free.items() if name_of(name) == name_of(column.heading)), None)
        if at is not None:
            placed[at] = column
            del free[at]
        elif column.heading or column.role not in ("other", "bookkeeping"):
            # Only an unused column without a heading may be absent: spreadsheets add and drop those.
            absent.append(column.heading)
    unexpected = [heading for heading in free.values() if heading]
    problems = []
    for difference, headings in (("missing", absent), ("unexpected", unexpected)):
        if headings:
            quoted = [f"{heading!r:.60}" for heading in headings]
            problems.append(f"{difference} column {abridged_list(quoted, 5)}")
    if problems:
        problem = "; ".join(problems)
        if not placed:
            raise mismatch(problem, "check separator and header_line")
        raise mismatch(problem)
    # Any columns that are left have no heading, and stay unused.
    return placed | dict.fromkeys(free, Column(heading="", role="other", type="mixed"))


def _with_columns(layout: Layout, columns: dict[int, Column], schema: Schema) -> Layout:
    """Give the layout the roles, names and types of the schema's `columns`. Raises InputError."""

    def places(role: Role) -> list[int]:
        with_role = [at for at, column in columns.items() if column.role == role]
        return sorted(with_role, key=lambda at: columns[at].part)

    def typed(at: int, name: str, *, as_reading: bool = False) -> Field:
        cell_type: str = columns[at].type
        if cell_type == "digits":
            cell_type = "number" if as_reading else "text"
        return Field(name, at, columns[at].unit, numeric=cell_type == "number", text=cell_type == "text")

    readings = places("reading")
    # In a wide table, only the readings become fields.
    field_places = readings or list(columns)
    fields = []
    for at in field_places:
        name = _field_name(columns[at], schema.kind)
        if name:
            fields.append(typed(at, name, as_reading=columns[at].role in ("reading", "value")))
    names = [field.name for field in fields]
    for name in names:
        if names.count(name) > 1:
            problem = f"the schema has several columns with the name {name!r}"
            raise InputError(problem, hint="give each its own `name`")
    if "value" not in names:  # then the first field is the value
        fields.sort(key=lambda field: columns[field.at].role != "value")
    device, *tags = places("device") or [-1]
    single_roles: dict[str, int] = {}
    for role in SINGLE_ROLES:
        for at in places(role):
            single_roles[role] = at
    return replace(
        layout,
        **single_roles,
        device=device,
        tags=tuple(tags),
        time=tuple(places("t_event")),
        bookkeeping=tuple(sorted(places("bookkeeping"))),
        format_name=schema.name,
        skip_rules=skip_rules_of(columns),
        fields=tuple(fields),
        wide=bool(readings),
        columns=distinct_fields([typed(at, name) for at, name in enumerate(layout.names)]),
    )
