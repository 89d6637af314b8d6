"""Finds the schema that several files have in common, and saves it."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.checking.dated_files import with_dated_devices
from gateway.tables.checking.units import units_in
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.copies import EACH_FILE
from gateway.tables.detecting.known_formats import known_formats
from gateway.tables.detecting.partial_schemas import fits, matched
from gateway.tables.detecting.schema_layouts import schema_of
from gateway.tables.detecting.time_zones import zones_in
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.error_codes import option_word
from gateway.tables.parsing.times import PER_SECOND
from gateway.tables.schema import OPTIONAL_ROLES, Column, Schema, stated
from gateway.tables.series import layouts_of
from underlay.errors import InputError
from underlay.support.files import replacing


def schemas_of(files: dict[Path, Layout], options: TableOptions) -> list[tuple[Schema, list[Path]]]:
    """The different schemas of files that were read with `options`, each with its files."""
    stated_schema, options = stated(options)
    if stated_schema:
        units = {kind: set(names) for kind, names in stated_schema.units.items()}
    else:
        units = {}
    for path, layout in files.items():
        if layout.unit < 0:
            continue
        for _, kind, unit in units_in(path, layout):
            if unit:
                units.setdefault(kind, set()).add(unit)
    sorted_units = {kind: sorted(units[kind]) for kind in sorted(units)}
    schemas: dict[str, tuple[Schema, list[Path]]] = {}
    for path, layout in files.items():
        schema = schema_of(path, layout, options)
        if layout.unit >= 0:
            schema = replace(schema, units=sorted_units)
        _, paths = schemas.setdefault(repr(schema), (schema, []))
        paths.append(path)
    return list(schemas.values())


def common_schema(files: dict[Path, Layout], options: TableOptions) -> Schema:
    """The schema that reads all files as their layouts do. Raises InputError if there is none.

    Files can differ without contradicting each other: one in plain ASCII fits the encoding of any other.
    """
    problems = []
    for schema, (source, *_) in schemas_of(files, options):
        is_default_zone = schema.timezone == "UTC" and not options.timezone and not options.schema
        if is_default_zone and set(zones_in(source, files[source])) - {"UTC"}:
            schema = replace(schema, timezone="")  # it would override the days of the times' own offset
        try:
            with_schema = TableOptions(schema=schema.toml())
            apart = dict(zip(files, layouts_of(list(files), with_schema), strict=True))
            schema_layouts = with_dated_devices(apart, with_schema)
            if options.device == EACH_FILE and schema_layouts != apart:
                schema = replace(schema, device=EACH_FILE)
                schema_layouts = apart
            for (path, layout), other in zip(files.items(), schema_layouts.values(), strict=True):
                if _meaning(layout, len(layout.names)) != _meaning(other, len(layout.names)):
                    raise InputError("it would get other devices, kinds, times or fields", file=path)
        except InputError as error:
            problems.append(f"the schema of {source} is not saved: {error.file}: {error.problem}")
        else:
            return replace(schema, missing=(*schema.missing, *_dropped_codes(files)))
    raise InputError(problems[0], hint="save one schema for each kind of file")


def _dropped_codes(files: dict[Path, Layout]) -> list[str]:
    """The words for `missing` that leave out the files' error codes, unless a file has one as a number."""
    verdicts = defaultdict(set)
    for layout in files.values():
        for code in layout.codes:
            verdicts[option_word(layout, code)].add(code.verdict)
    return [word for word in verdicts if verdicts[word] == {"dropped"}]


def for_later_files(schema: Schema) -> Schema:
    """The partial schema that gives later files of a source the same meaning, whatever their syntax.

    It keeps the notations that one file may not show, such as the order of day and month.
    """
    columns = _with_format_patterns(_optional_columns(schema), schema.name)
    is_detectable = schema.time_format in ("iso", *PER_SECOND) and not schema.early_times
    time_format = "" if is_detectable else schema.time_format
    # Keep only the fact that there is no header. The line of a header is detected again.
    header_line = 0 if schema.header_line == 0 else None
    return Schema(
        version=schema.version,
        name=schema.name,
        partial=True,
        shape=schema.shape,
        header_line=header_line,
        missing=schema.missing,
        not_missing=schema.not_missing,
        time_format=time_format,
        timezone=schema.timezone,
        device=schema.device,
        device_prefix=schema.device_prefix,
        kind=schema.kind,
        columns=tuple(columns),
    )


def _optional_columns(schema: Schema) -> list[Column]:
    """The schema's columns, marked as optional where a later file may lack them."""
    has_text_value = any(column.role == "value" and column.type != "number" for column in schema.columns)
    columns = []
    for column in schema.columns:
        # A log without numbers has no value. Its first column only stands in for one.
        if schema.kind == EVENT_KIND and has_text_value and column.role in ("value", "field"):
            column = replace(column, role="other")
        columns.append(replace(column, optional=column.role in OPTIONAL_ROLES))
    return columns


def _with_format_patterns(columns: list[Column], format_name: str) -> list[Column]:
    """Add the patterns of a known format, which explain new columns."""
    headings = [column.heading for column in columns]
    for known in known_formats():
        if known.name == format_name and fits(known, headings):
            # A schema that an earlier release has stored lacks the rules for skipping rows.
            for at, column in matched(known, headings).items():
                if column.skip:
                    columns[at] = replace(columns[at], skip=column.skip)
            # Tags that were only fields so far are checked again.
            tags = [at for at, column in matched(known, headings).items() if column.role == "tag"]
            kept = [column for at, column in enumerate(columns) if not (at in tags and column.optional)]
            patterns = [column for column in known.columns if column.role in OPTIONAL_ROLES]
            return kept + [replace(column, optional=True) for column in patterns]
    return columns


def save(schema: Schema, target: Path) -> None:
    """Write the schema to a new file. Raises InputError.

    A file with different contents is never overwritten, because it may have been edited by hand.
    """
    text = schema.toml().encode()
    try:
        is_unchanged = target.is_file() and target.read_bytes() == text
        if target.exists() and not is_unchanged:
            raise InputError("exists already", file=target, hint="delete it, or choose another name")
        with replacing(target) as partial:
            partial.write_bytes(text)
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=target) from error


def _meaning(layout: Layout, width: int) -> object:
    """The parts of a layout that must be equal for the first `width` columns to give the same records."""
    fields = {(field.name, field.at) for field in layout.fields if field.at < width}
    device = layout.device, layout.tags, layout.device_name, layout.device_prefix
    return device, layout.kind, layout.kind_name, layout.time, layout.sequence, layout.t_gen, fields
