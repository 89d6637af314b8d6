"""Finds what tables mean, from the files and the options alone. `selection` applies that to a job.

`styles` groups the files, and `detection` decides what their columns mean. This module adds what differs from
file to file, such as later headers and repeated hours, and checks the guesses against a sample.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from operator import itemgetter
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import UNIX_S_MAX, unit_name
from underlay.data.tables.blocks import blocks
from underlay.data.tables.cells import QUANTITY, doubtful_thousands, may_identify, number_of, value_parser
from underlay.data.tables.column_types import ambiguous_list
from underlay.data.tables.cut_rows import cut_rows
from underlay.data.tables.detection import decided, renamed, stored_as
from underlay.data.tables.file_rules import apart
from underlay.data.tables.headers import (
    SAMPLE_ROWS,
    filled_rows,
    first_rows,
    recurring_heading,
    with_sections,
)
from underlay.data.tables.layout import Layout
from underlay.data.tables.notations import has_local_times
from underlay.data.tables.options import TableOptions, mismatch
from underlay.data.tables.repeated_hours import with_second_pass
from underlay.data.tables.rows import aligned_cells, time_cell
from underlay.data.tables.schema import Schema, stated
from underlay.data.tables.schema_layouts import check_cells, prefix_of
from underlay.data.tables.series_rules import Rows, check_series
from underlay.data.tables.sniffing import blaming, search
from underlay.data.tables.styles import Alike, grouped
from underlay.data.tables.survey import sample_blocks
from underlay.data.tables.times import PER_SECOND, WRONG_SCALE_S, time_parser
from underlay.data.tables.totals import with_total
from underlay.data.tables.units import Usage, units_in, with_one_unit
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_SAMPLED_FILES_MAX = 16


def layout_of(path: Path, options: TableOptions) -> Layout:
    """The layout of a table that is read alone. Raises InputError."""
    return layouts_of([path], options)[0]


def layouts_of(paths: Sequence[Path], options: TableOptions) -> list[Layout]:
    """The layouts of tables that are read together, with their open questions. Raises InputError."""
    return in_one_unit(paths, apart(paths, meanings_of(paths, options), options), options)


def meanings_of(paths: Sequence[Path], options: TableOptions, *, known_formats: bool = True) -> list[Layout]:
    """The layouts before the files' devices and units are compared. Raises InputError."""
    if not paths:
        return []
    with blaming(paths[0]):
        schema, options = stated(options)
    found: dict[Path, Layout] = {}
    groups = grouped(paths, options)
    filled = [list(filter(_has_rows, group)) for group in groups] if len(paths) > 1 else []
    for group in list(filter(None, filled)) or groups[:1]:
        found |= _completed(decided(group, options, schema, recognises=known_formats), options, schema)
    # A logger that saw nothing may not even write its header.
    for each in [each for group in groups for each in group if each.paths[0] not in found]:
        source, model = next(iter(found.items()))
        layout = stored_as(each.layout, replace(model, diagnostics=()))
        found |= {path: renamed(layout, source, path, options) for path in each.paths}
    layouts = [found[path] for path in paths]
    if schema and schema.device_prefix:
        layouts = [
            replace(found[path], device_prefix=prefix_of(path, schema.device_prefix)) for path in paths
        ]
    return layouts


def in_one_unit(paths: Sequence[Path], layouts: Sequence[Layout], options: TableOptions) -> list[Layout]:
    """Add the conversions that give each kind one unit. Raises InputError."""
    if not paths:
        return []
    schema, _ = stated(options)
    used = [_units(path, layout, schema) for path, layout in zip(paths, layouts, strict=True)]
    if schema and schema.units:  # as a further file, so that the target does not depend on the input
        listed = frozenset(
            (unit, kind, unit_name(unit)) for kind, units in schema.units.items() for unit in units
        )
        return with_one_unit([*paths, paths[0]], [*layouts, layouts[0]], [*used, listed])[:-1]
    return with_one_unit(paths, layouts, used)


def summary(layouts: Iterable[Layout], others: str = "not used") -> str:
    """Say in one line which columns are the device, the time and the value. `others` labels the rest."""
    lines = list(dict.fromkeys(_summary(layout, others) for layout in layouts))
    more = [f"and {len(lines) - 3} more"] if len(lines) > 3 else []
    return " | ".join([*lines[:3], *more])


def _summary(layout: Layout, others: str) -> str:
    def named(places: Iterable[int], sign: str = ", ") -> str:
        names = [repr(layout.names[at][:60]) for at in places]
        return sign.join(names[:8]) + (f" and {len(names) - 8} more" if len(names) > 8 else "")

    device = [at for at in (layout.device, *layout.tags) if at >= 0]
    values = [field.at for field in (layout.fields if layout.wide else filter(None, [layout.value]))]
    prefix = f"{layout.device_prefix!r} and " if layout.device_prefix else ""
    by_row = (
        layout.shape == "events" and not layout.wide and all(each.name != "value" for each in layout.fields)
    )
    parts = [
        f"device from {prefix}{named(device, '+')}" if device else f"device is {layout.device_name!r}",
        f"time from {named(layout.time, '+')}" if layout.time else "no times",
        "one event per row"
        if by_row
        else "value from 'payload'"
        if layout.native and all(layout.names[at].startswith("payload.") for at in values)
        else f"value from {named([layout.payload] if layout.payload >= 0 else values)}",
        *([f"kind from {named([layout.kind])}"] if layout.kind >= 0 else []),
        *([f"sequence from {named([layout.sequence])}"] if layout.sequence >= 0 else []),
        *(f"{a} converted to {b}" for units in layout.units.values() for a, b in units.items()),
    ]
    used = {*device, *layout.time, *(field.at for field in (*layout.fields, *layout.named))}
    used |= {layout.kind, layout.unit, layout.sequence, layout.t_gen, layout.payload}
    if unused := [at for at, name in enumerate(layout.names) if name and at not in used]:
        parts.append(f"{others}: {named(unused)}")
    if (
        layout.container in ("text", "workbook")
        and (above := layout.first_line - layout.unit_lines - layout.header_rows - 1) > 0
    ):
        parts.append(f"lines skipped above the header: {above}")
    if layout.format_name:
        parts.append(f"format: {layout.format_name}")
    return "; ".join(parts)


def _has_rows(files: Alike) -> bool:
    return files.layout.container != "text" or any(filled_rows(files.paths[0], files.layout))


def _completed(group: list[Alike], options: TableOptions, schema: Schema | None) -> dict[Path, Layout]:
    """The layouts of files with one header. They name their devices alike."""
    found: dict[Path, Layout] = {}
    local: list[Path] = []
    is_stated = bool(options.device) or "device" in options.column_map()
    if schema and not schema.name and any(column.role == "device" for column in schema.columns):
        is_stated = True
    step = sum(len(each.paths) for each in group) // _SAMPLED_FILES_MAX + 1
    for (first, *others), shared, _ in group:
        with blaming(first):
            layout, rows, whole = _examined(first, shared, options)
            files = {first: layout}
            model = replace(layout, sections=(), diagnostics=shared.diagnostics)
            for path in others:
                with blaming(path):
                    files[path], _ = _searched(path, renamed(model, first, path, options), options)
        has_known_series = layout.format_name and layout.device >= 0 and not layout.series_tags
        if layout.shape == "readings" and not (options.schema or has_known_series or layout.has_payloads):
            with blaming(first):
                files[first] = check_series(
                    list(files.items()), rows, whole=whole and not others, stated=is_stated
                )
            for path in others[::-step]:  # a sensor may have been added since
                with blaming(path):
                    own = first_rows(path, files[path])
                    files[path] = check_series([(path, files[path])], own, whole=True, stated=is_stated)
        found |= files
        if layout.timezone and (not rows or has_local_times(layout, rows[:: len(rows) // SAMPLE_ROWS + 1])):
            local += files
    questions = max((layout.questions for layout in found.values()), key=len)
    if questions:  # one answer holds for all files
        found = {path: replace(layout, questions=questions) for path, layout in found.items()}
    return found | {path: with_second_pass(path, found[path]) for path in local}


def _searched(path: Path, layout: Layout, options: TableOptions) -> tuple[Layout, bool]:
    """The layout with a late encoding and later headers, and whether the file may have quotes."""
    if layout.container not in ("text", "workbook"):
        return layout, False
    heading = recurring_heading(layout).encode(layout.encoding, "replace")
    layout, recurs, quoted = search(path, layout, options, heading)
    if recurs and not layout.has_payloads:
        layout = with_sections(path, layout)
    for line, width, places in layout.sections if options.schema else ():
        if width != len(places) or -1 in places:
            raise mismatch(f"the header in line {line} has other columns")
    return with_total(path, layout), quoted


def _examined(path: Path, layout: Layout, options: TableOptions) -> tuple[Layout, list[list[str]], bool]:
    """Check a layout against a sample. Also returns its complete rows, and whether it is the whole file."""
    layout, quoted = _searched(path, layout, options)
    if layout.has_payloads:
        return layout, first_rows(path, layout), False
    sample, whole = sample_rows(path, layout)
    rows = [cells for cells in sample if len(cells) == len(layout.names)]
    if options.schema:
        check_cells(path, layout, rows[-SAMPLE_ROWS:])
    else:
        strict = layout.separator == " " and 2 * sum(bool(QUANTITY.fullmatch(row[-1])) for row in rows) > len(
            sample
        )
        layout = replace(layout, strict_width=strict, time_range_s=_time_range_s(layout, rows))
    layout = layout.noting(*cut_rows(path, layout, sample, more_quotes=quoted and not whole))
    if not options.decimal:
        layout = _without_lists(layout, rows)
        layout = layout.noting(*_about_thousands(layout, rows))
    return layout.noting(*_about_spellings(layout, rows)), rows, whole


def sample_rows(path: Path, layout: Layout) -> tuple[Rows, bool]:
    """Some rows, and whether they are all."""
    if layout.container == "parquet" or layout.sections:
        found = list(islice(blocks(path, layout), 2))
        found, whole = found[:1], len(found) < 2
    else:
        found, whole = sample_blocks(path, layout)
    rows = (cells for block in found for _, cells in aligned_cells(block, layout))
    if not layout.time:
        return list(rows), whole
    heading, at = layout.names[layout.time[0]], layout.time[0]
    return [row for row in rows if len(row) > at and row[at] != heading and re.search(r"\d", row[at])], whole


def _time_range_s(layout: Layout, rows: Rows) -> tuple[float, float] | None:
    """The range of plausible times, unless they count from the start of a run or reach back to 1970."""
    if layout.time_format not in PER_SECOND:
        return None
    parse, times_s = time_parser(layout.time_format), []
    for row in rows[:: len(rows) // SAMPLE_ROWS + 1]:
        with suppress(ValueError):
            times_s.append(parse(time_cell(row, layout)))
    recent = sum(time_s >= 10 * WRONG_SCALE_S for time_s in times_s)
    historic = any(time_s < 0 or WRONG_SCALE_S <= time_s < 10 * WRONG_SCALE_S for time_s in times_s)
    if recent and 2 * recent >= len(times_s) and not historic:
        return WRONG_SCALE_S, UNIX_S_MAX
    return None


def _without_lists(layout: Layout, rows: Rows) -> Layout:
    """Leave out the fields that may be lists. Raises InputError if the value is one."""
    for field in layout.fields:
        if not (first := ambiguous_list(row[field.at] for row in rows)):
            continue
        problem = f"{first!r:.40} in the column {layout.names[field.at]!r} can be a list or one number"
        if len(layout.fields) == 1 or (field is layout.value and not layout.wide):
            raise InputError(problem, hint="for one number, use --decimal .")
        skipped = rules.DATA_SKIPPED(
            f"{problem}, so it is not read as a number",
            "Use --decimal . to read one number.",
            key=layout.names[field.at],
        )
        fields = tuple(each for each in layout.fields if each is not field)
        layout = replace(layout, fields=fields).noting(skipped)
    return layout


def _about_thousands(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """The decimal sign holds for the whole file, but the columns or parts of a file may differ in it."""
    other = "," if layout.decimal == "." else "."
    for field in (field for field in layout.fields if field.numeric):
        cells = dict.fromkeys(map(itemgetter(field.at), rows))
        if other in "".join(cells) and (number := doubtful_thousands(cells, layout.decimal)):
            value = number_of(number, layout.decimal)
            problem = f"{number!r} in the column {layout.names[field.at]!r} is read as {value}"
            hint = f"Use --decimal {other} if it is a fraction."
            yield rules.AMBIGUOUS_NUMBER(problem, hint, key=layout.names[field.at])


def _about_spellings(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """The firmware versions 1.1 and 1.10 are one number."""
    for field in (field for field in layout.fields if may_identify(layout, field)):
        parse, first = value_parser(layout, field), dict[object, str]()
        for cell in islice(dict.fromkeys(row[field.at].strip() for row in rows), SAMPLE_ROWS):
            if isinstance(number := parse(cell), int | float) and first.setdefault(number, cell) != cell:
                problem = f"{first[number]!r} and {cell!r} are read as one number"
                yield rules.AMBIGUOUS_NUMBER(problem, key=layout.names[field.at])
                break


def _units(path: Path, layout: Layout, schema: Schema | None) -> Usage:
    with blaming(path):
        used = frozenset() if layout.has_payloads else units_in(path, layout)
        for _, kind, unit in sorted(used):
            if schema and unit and unit not in map(unit_name, listed := schema.units.get(kind, [unit])):
                raise mismatch(f"{kind} is in {unit}, not in {' or '.join(listed)}")
        return used
