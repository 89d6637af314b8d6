"""Decides the roles, types and notations of files that share a header, by detection or from a schema.

A column's *role* is its meaning, such as the device or the time (see `roles`). The *notations* are the
decimal sign and the time format (see `notations`). An `Alike` is a group of files that write their cells in
the same way (see `styles`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from itertools import repeat
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.columns.headings import is_known
from gateway.tables.detecting.headers import SAMPLE_ROWS, first_rows, skip_unit_rows
from gateway.tables.detecting.known_formats import recognised, with_error_codes
from gateway.tables.detecting.notations import Evidence, evidence_in, with_notations
from gateway.tables.detecting.partial_schemas import labelled, matched, options_with, skip_rules_of
from gateway.tables.detecting.schema_layouts import check_day_order, check_times, pinned
from gateway.tables.detecting.sniffing import (
    blaming,
    device_of_file,
    partition_roles,
    search,
    with_roles,
)
from gateway.tables.detecting.styles import Alike, grouped
from gateway.tables.layout import Layout
from gateway.tables.opening.per_file import each_file
from gateway.tables.option_checks import checked
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import AmbiguousNumber, quantities
from gateway.tables.parsing.recording_times import format_for_file
from gateway.tables.parsing.repeated_hours import with_second_pass
from gateway.tables.schema import Schema

_POOLED_ROWS = 8 * SAMPLE_ROWS
"""The size of the sample that decides roles and types."""
_POOLED_ROWS_MIN = 20
"""The least that each examined file adds to that sample."""


def decided(
    group: list[Alike], options: TableOptions, schema: Schema | None, *, recognises: bool = True
) -> list[Alike]:
    """Complete the layouts of files that share a header. Raises InputError.

    Usually only the first file of each style is examined (see `styles`). A style shows whether numbers
    contain points or commas, but not which is the decimal sign. So every file is examined if both signs
    occur, or if the numbers in the first files are ambiguous.
    """

    def decide(files: list[Alike]) -> list[Alike]:
        paths = [alike.paths[0] for alike in files]
        if schema and not schema.partial:
            outlines = [alike.layout for alike in files]
            layouts = each_file(partial(pinned, schema), paths, outlines, repeat(options))
        else:
            detected = _detected(files, options, schema, recognises=recognises)
            layouts = each_file(skip_unit_rows, paths, detected)
        return [alike._replace(layout=layout) for alike, layout in zip(files, layouts, strict=True)]

    if any(len(alike.paths) > 1 for alike in group):
        with suppress(AmbiguousNumber):
            decided_group = decide(group)
            is_sign_stated = bool(options.decimal) and not options.schema
            if is_sign_stated or len(_possible_decimal_signs(decided_group)) == 1:
                return decided_group
    return decide([Alike([path], alike.layout) for alike in group for path in alike.paths])


def sniff(path: Path, options: TableOptions) -> Layout:
    """The layout of a table that forms no series, such as a track. Raises InputError."""
    with blaming(path):
        options = checked(options)
        files = grouped([path], options)[0]
        (layout,) = _detected(files, options, partial=None, recognises=False)
        layout = search(path, layout, options)[0]
        return with_second_pass(path, layout).keeping_codes()


def renamed(layout: Layout, path: Path, options: TableOptions) -> Layout:
    """Adapt another file's layout to the file `path`, whose name may give its device or its start time."""
    form = format_for_file(layout.time_format, path.name, time_columns=len(layout.time))
    layout = replace(layout, time_format=form)
    if layout.device >= 0 or "device" in partition_roles(path, layout, options):
        return layout
    return replace(layout, device_name=device_of_file(path, layout, options.device))


def _possible_decimal_signs(group: list[Alike]) -> set[str]:
    """The decimal signs that were chosen, and the signs that occur in numeric columns."""
    signs = {alike.layout.decimal for alike in group}
    for alike in group:
        numeric = {field.at for field in alike.layout.fields if field.numeric}
        signs |= {sign for at, sign in alike.signs if at in numeric}
    return signs


def _detected(
    files: Sequence[Alike], options: TableOptions, partial: Schema | None, *, recognises: bool = True
) -> list[Layout]:
    """Detect what a partial schema leaves open. Without one, each file may have a known format."""
    paths = [alike.paths[0] for alike in files]

    @lru_cache(maxsize=32)
    def rows_of(n: int) -> list[list[str]]:
        return first_rows(paths[n], files[n].layout)

    schemas = [partial] * len(files)
    if recognises and not partial:
        schemas = [recognised(path, files[n].layout.names, rows_of(n)) for n, path in enumerate(paths)]
    stated = [
        with_error_codes(options_with(schema, options), schema.name) if schema else options
        for schema in schemas
    ]
    layouts = _with_shared_roles(files, rows_of, stated, schemas)
    evidence = list(each_file(_evidence, paths, layouts, map(rows_of, range(len(paths))), stated))
    for n, path in enumerate(paths):
        with blaming(path):
            layouts[n] = with_notations(layouts[n], rows_of(n), stated[n], evidence[n], evidence)
            if partial and partial.time_format:
                check_times(layouts[n], rows_of(n))
                check_day_order(path, layouts[n])
    return layouts


def _evidence(path: Path, layout: Layout, rows: list[list[str]], options: TableOptions) -> Evidence:
    with blaming(path):
        return evidence_in(path, layout, rows, options)


def _with_shared_roles(
    files: Sequence[Alike],
    rows_of: Callable[[int], list[list[str]]],
    stated: Sequence[TableOptions],
    schemas: Sequence[Schema | None],
) -> list[Layout]:
    """Decide roles and types from the pooled rows of all files.

    Files are pooled separately only if they differ in something that the header does not show.
    """
    rows_per_file = min(SAMPLE_ROWS, max(_POOLED_ROWS_MIN, _POOLED_ROWS // len(files)))
    # A pool maps the index of each of its files to that file's sample.
    pools: dict[Hashable, dict[int, list[list[str]]]] = {}
    for n, alike in enumerate(files):
        rows = rows_of(n)
        traits = _traits(alike.layout, rows) if len(files) > 1 else ()
        schema_number = schemas.index(schemas[n])
        partitions = partition_roles(alike.paths[0], alike.layout, stated[n])
        pool = pools.setdefault((traits, schema_number, *partitions.items()), {})
        pool[n] = rows[:rows_per_file]

    by_index = {}
    for pool in pools.values():
        first = min(pool)
        source = files[first].paths[0]
        layout = replace(files[first].layout, diagnostics=())
        options = stated[first]
        schema = schemas[first]
        # Collect the files that may have rows beyond the sample, or that were not sampled at all.
        unread_files = [(files[n].paths[0], files[n].layout) for n in pool if len(pool[n]) == rows_per_file]
        for n in pool:
            unread_files += [(path, files[n].layout) for path in files[n].paths[1:]]
        with blaming(source):
            rows = [row for file_rows in pool.values() for row in file_rows]
            known = matched(schema, layout.names, rows) if schema else {}
            shared = with_roles(source, layout, rows, options, unread_files, known=known)
        if schema:
            shared = replace(labelled(shared, schema, options), skip_rules=skip_rules_of(known))
        for n in pool:
            file_layout = renamed(shared, files[n].paths[0], options)
            by_index[n] = stored_as(files[n].layout, file_layout)
    return [by_index[n] for n in range(len(files))]


def stored_as(own: Layout, shared: Layout) -> Layout:
    """Combine the meaning of the columns in `shared` with the file format of `own`."""
    stored = (
        "container",
        "native",
        "packing",
        "encoding",
        "line_end",
        "sheet",
        "first_line",
        "header_rows",
        "unit_lines",
        "comma_in_time",
        "row_widths",
        "sentinel_cells",
        "diagnostics",
    )
    return replace(shared, **{name: getattr(own, name) for name in stored}).noting(*shared.diagnostics)


def _traits(layout: Layout, rows: list[list[str]]) -> tuple[tuple[int, str], ...]:
    """The units in cells, as in `70 °F`, and the columns that lose their role because they are empty."""
    if not rows:
        return ()
    traits = []
    for at, name in enumerate(layout.names):
        cells = dict.fromkeys(row[at] for row in rows)
        numeric, unit = quantities(cells)
        has_unit = numeric and bool(unit)
        loses_role = not any(cells) and is_known(name)
        if has_unit or loses_role:
            traits.append((at, unit))
    return tuple(traits)
