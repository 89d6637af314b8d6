"""Finds what tables mean, from the files and the options alone. `selection` applies that to a job.

`styles` groups the files, and `detection` decides what their columns mean. This module adds what differs from
file to file, such as later headers and repeated hours, and checks the guesses against a sample.

A *series* is the readings of one device and kind. An `Alike` is a group of files that write their cells in
the same way, so only its first file is examined in full (see `styles`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, compress, islice
from operator import itemgetter
from pathlib import Path

from msgspec.structs import replace

from gateway.meaning import UNIX_S_MAX, unit_name
from gateway.tables import rules
from gateway.tables.checking.code_search import SentinelSearch
from gateway.tables.checking.file_rules import apart
from gateway.tables.checking.series_rules import Rows, check_series
from gateway.tables.checking.stray_quotes import about_stray_quotes
from gateway.tables.checking.units import (
    Usage,
    mixed_kinds,
    shared_units,
    units_in,
    with_one_unit,
    with_unit_assigned,
)
from gateway.tables.columns.column_types import ambiguous_list
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.columns.time_parts import column_with_digits
from gateway.tables.columns.views import EVERYTHING, Wanted
from gateway.tables.detecting.detection import decided, renamed, stored_as
from gateway.tables.detecting.headers import (
    SAMPLE_ROWS,
    first_rows,
    has_rows,
    recurring_heading,
    with_sections,
)
from gateway.tables.detecting.mixed_zones import ZoneSearch
from gateway.tables.detecting.notations import has_local_times
from gateway.tables.detecting.schema_layouts import check_cells, prefix_of
from gateway.tables.detecting.skipped_rows import with_skipped_rows
from gateway.tables.detecting.sniffing import blaming, search
from gateway.tables.detecting.styles import Alike, grouped
from gateway.tables.detecting.totals import note_total_rows
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import each_file, reads_file
from gateway.tables.options import TableOptions, mismatch, states_no_times
from gateway.tables.parsing.cells import (
    QUANTITY,
    doubtful_thousands,
    may_identify,
    number_of,
    value_parser,
)
from gateway.tables.parsing.repeated_hours import with_second_pass
from gateway.tables.parsing.rows import aligned_cells, padded_if_regular, time_cell
from gateway.tables.parsing.times import PER_SECOND, WRONG_SCALE_S, time_parser
from gateway.tables.parsing.undated import with_date_note
from gateway.tables.parsing.zone_column import joins_zones
from gateway.tables.schema import Schema, stated
from gateway.tables.survey import sample_blocks
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_SAMPLED_FILES_MAX = 16


def layouts_of(paths: Sequence[Path], options: TableOptions) -> list[Layout]:
    """The layouts of tables that are read together, with their open questions. Raises InputError."""
    return in_one_unit(paths, apart(paths, meanings_of(paths, options), options), options)


def meanings_of(paths: Sequence[Path], options: TableOptions, *, known_formats: bool = True) -> list[Layout]:
    """The layouts before the files' devices and units are compared. Raises InputError."""
    if not paths:
        return []
    with blaming(paths[0]):
        schema, options = stated(options)
        if states_no_times(options):
            raise NoTimeColumn(
                "t_event=none leaves no times, but they are needed",
                key="--columns",
                hint="name the column of times",
            )
    by_path: dict[Path, Layout] = {}
    groups = grouped(paths, options)
    groups_with_rows = []
    if len(paths) > 1:
        for group in groups:
            are_filled = each_file(
                has_rows, [alike.paths[0] for alike in group], [alike.layout for alike in group]
            )
            with_rows = list(compress(group, are_filled))
            if with_rows:
                groups_with_rows.append(with_rows)
    if not groups_with_rows and not groups[0][0].layout.names:
        raise InputError("is empty", file=paths[0])
    # Detect only from the files that have rows. With a single file, or no rows at all, take the first group.
    for group in groups_with_rows or groups[:1]:
        decided_group = decided(group, options, schema, recognises=known_formats)
        for path, layout in _completed(decided_group, options, schema).items():
            by_path[path] = with_date_note(path, layout, is_stated=bool(options.time_format))
    # A logger that saw nothing may not even write its header.
    empty_files = [alike for alike in chain.from_iterable(groups) if alike.paths[0] not in by_path]
    for alike in empty_files:
        model = next(iter(by_path.values()))
        layout = stored_as(alike.layout, replace(model, diagnostics=()))
        by_path |= {path: renamed(layout, path, options) for path in alike.paths}
    layouts = [by_path[path] for path in paths]
    if schema and schema.device_prefix:
        layouts = [
            replace(by_path[path], device_prefix=prefix_of(path, schema.device_prefix)) for path in paths
        ]
    return layouts


def in_one_unit(
    paths: Sequence[Path], layouts: Sequence[Layout], options: TableOptions, wanted: Wanted = EVERYTHING
) -> list[Layout]:
    """Add the conversions that give each kind one unit. Raises InputError."""
    if not paths:
        return []
    schema, _ = stated(options)
    used = list(each_file(partial(_units, schema=schema), paths, layouts))
    shared = list(each_file(_shared_units, paths, layouts))
    if any(shared):
        mixed = mixed_kinds([one | other for one, other in zip(used, shared, strict=True)])
        layouts = list(layouts)
        for n, path in enumerate(paths):
            with blaming(path):
                layouts[n] = with_unit_assigned(layouts[n], shared[n], mixed, wanted)
        # A table that has only one kind left takes that kind's units from the column.
        assigned = [n for n, layout in enumerate(layouts) if shared[n] and len(layout.fields) == 1]
        usages = each_file(
            partial(_units, schema=None), [paths[n] for n in assigned], [layouts[n] for n in assigned]
        )
        for n, usage in zip(assigned, usages, strict=True):
            used[n] = usage
    # Treat the schema's units as another file, so that the target unit does not depend on the input.
    if schema and schema.units:
        schema_usage = set()
        for kind, units in schema.units.items():
            for unit in units:
                device = unit  # one device for each unit, so that they cannot conflict within a series
                schema_usage.add((device, kind, unit_name(unit)))
        *converted, _ = with_one_unit(
            [*paths, paths[0]], [*layouts, layouts[0]], [*used, frozenset(schema_usage)], wanted
        )
        return converted
    return with_one_unit(paths, layouts, used, wanted)


def summary(layouts: Iterable[Layout], others: str = "not used", wanted: Wanted | None = None) -> str:
    """Say in one line which columns are the device, the time and the value. `others` labels the rest."""
    lines = list(dict.fromkeys(_summary(layout, others, wanted or Wanted()) for layout in layouts))
    text = " | ".join(lines[:3])
    if len(lines) > 3:
        text += f" | and {len(lines) - 3} more"
    return text


def _summary(layout: Layout, others: str, wanted: Wanted) -> str:
    parts = [_describe_device(layout), _describe_time(layout), _describe_value(layout)]
    read = tuple(field for field in (*layout.fields, *layout.named) if field.name in wanted.inspected)
    if read and not (wanted.numbers or wanted.counts or "value" in wanted.attributes):
        # The job takes its values from fields, so it never sees the table's default value.
        parts[-1] = f"fields {_headings(layout, sorted({field.at for field in read}))}"
        if "device" not in wanted.attributes:
            del parts[0]
    if layout.kind >= 0:
        parts.append(f"kind from {_headings(layout, [layout.kind])}")
    if layout.sequence >= 0:
        parts.append(f"sequence from {_headings(layout, [layout.sequence])}")
    of_columns = [units for units in layout.column_units.values() if units not in layout.units.values()]
    for conversions in (*layout.units.values(), *of_columns):
        parts += [f"{unit} converted to {target}" for unit, target in conversions.items()]
    unused = [at for at in _unused_columns(layout) if layout.names[at] not in wanted.mentions]
    if unused:
        parts.append(f"{others}: {_headings(layout, unused)}")
    lines_above = layout.first_line - layout.unit_lines - layout.header_rows - 1
    if layout.container in ("text", "workbook") and lines_above > 0:
        parts.append(f"lines skipped above the header: {lines_above}")
    if layout.format_name:
        parts.append(f"format: {layout.format_name}")
    return "; ".join(parts)


def _describe_device(layout: Layout) -> str:
    places = [at for at in (layout.device, *layout.tags) if at >= 0]
    if not places:
        return f"device is {layout.device_name!r}"
    headings = _headings(layout, places, "+")
    if layout.device_prefix:
        return f"device from {layout.device_prefix!r} and {headings}"
    return f"device from {headings}"


def _describe_time(layout: Layout) -> str:
    if not layout.time:
        return "no times"
    return f"time from {_headings(layout, layout.time, '+')}"


def _describe_value(layout: Layout) -> str:
    places = []
    if layout.wide:
        places = [field.at for field in layout.fields]
    elif layout.shape == "events" and all(field.name != "value" for field in layout.fields):
        return "one event per row"
    elif layout.value:
        places = [layout.value.at]
    if layout.native and all(layout.names[at].startswith("payload.") for at in places):
        return "value from 'payload'"
    if layout.payload >= 0:
        places = [layout.payload]
    return f"value from {_headings(layout, places)}"


def _unused_columns(layout: Layout) -> list[int]:
    used = {field.at for field in (*layout.fields, *layout.named)}
    used |= {layout.device, *layout.tags, *layout.time}
    used |= {layout.kind, layout.unit, layout.sequence, layout.t_gen, layout.payload}
    return [at for at, name in enumerate(layout.names) if name and at not in used]


def _headings(layout: Layout, places: Iterable[int], separator: str = ", ") -> str:
    names = [repr(layout.names[at][:60]) for at in places]
    text = separator.join(names[:8])
    if len(names) > 8:
        text += f" and {len(names) - 8} more"
    return text


def _completed(group: list[Alike], options: TableOptions, schema: Schema | None) -> dict[Path, Layout]:
    """Complete the layout of each file in a group with the same header.

    All name their devices the same way.
    """
    layouts: dict[Path, Layout] = {}
    with_local_times: list[Path] = []
    is_stated = bool(options.device) or "device" in options.column_map()
    if schema and not schema.name and any(column.role == "device" for column in schema.columns):
        is_stated = True
    step = sum(len(alike.paths) for alike in group) // _SAMPLED_FILES_MAX + 1
    complete = partial(_completed_alike, options=options, is_stated=is_stated, step=step)
    singles = [alike for alike in group if len(alike.paths) == 1]
    of_singles = each_file(
        complete, [alike.paths[0] for alike in singles], [alike.layout for alike in singles]
    )
    for alike in group:
        first, *others = alike.paths
        completed, are_local = complete(first, alike.layout, others) if others else next(of_singles)
        layouts.update(zip(alike.paths, completed, strict=True))
        if are_local or joins_zones(alike.layout):
            with_local_times += alike.paths
    questions = max((layout.questions for layout in layouts.values()), key=len)
    if questions:  # one answer holds for all files
        layouts = {path: replace(layout, questions=questions) for path, layout in layouts.items()}
    with_passes = each_file(with_second_pass, with_local_times, [layouts[path] for path in with_local_times])
    return layouts | dict(zip(with_local_times, with_passes, strict=True))


def _completed_alike(
    first: Path,
    shared: Layout,
    others: Sequence[Path] = (),
    *,
    options: TableOptions,
    is_stated: bool,
    step: int,
) -> tuple[list[Layout], bool]:
    """The layouts of files that are alike, and whether their times are local."""
    with blaming(first):
        layout, rows, whole = _examined(first, shared, options)
    files = {first: layout}
    model = replace(
        layout,
        sections=(),
        partial_zone="",
        diagnostics=shared.diagnostics,
    )
    search_other = partial(_searched_like, model=model, options=options)
    files.update(zip(others, each_file(search_other, others), strict=True))
    if _needs_series_check(layout, options):
        with blaming(first):
            files[first] = check_series(
                list(files.items()), rows, whole=whole and not others, stated=is_stated
            )
        # Also check a few other files, starting with the last: a sensor may have been added since.
        for path in others[::-step]:
            with blaming(path):
                file_rows = first_rows(path, files[path])
                files[path] = check_series([(path, files[path])], file_rows, whole=True, stated=is_stated)
    are_local = bool(layout.timezone) and (not rows or has_local_times(layout, _evenly_spaced(rows)))
    return list(files.values()), are_local


def _searched_like(path: Path, *, model: Layout, options: TableOptions) -> Layout:
    with blaming(path):
        layout, _ = _searched(path, renamed(model, path, options), options)
    return layout


def _needs_series_check(layout: Layout, options: TableOptions) -> bool:
    """Whether the table has series that neither a schema nor its format defines."""
    if layout.shape != "readings" or options.schema or layout.has_payloads:
        return False
    has_known_series = layout.format_name and layout.device >= 0 and not layout.series_tags
    return not has_known_series


def _evenly_spaced(rows: Rows) -> list[list[str]]:
    """At most `SAMPLE_ROWS` of the rows."""
    step = len(rows) // SAMPLE_ROWS + 1
    return list(rows[::step])


def _searched(path: Path, layout: Layout, options: TableOptions) -> tuple[Layout, bool]:
    """Scan the whole file for its encoding, later headers, skipped rows, totals, sentinels and zones.

    Return the updated layout, and whether the file may have quotes.
    """
    zones = ZoneSearch(layout)
    if layout.container not in ("text", "workbook"):
        return zones.finish(path, with_skipped_rows(path, layout)), False
    heading = recurring_heading(layout).encode(layout.encoding, "replace")
    sentinels = SentinelSearch(layout)
    layout, recurs, quoted = search(path, layout, options, heading, (zones.add, sentinels.add))
    if recurs and not layout.has_payloads:
        layout = with_sections(path, layout)
    if options.schema:
        for line, width, places in layout.sections:
            if width != len(places) or -1 in places:
                raise mismatch(f"the header in line {line} has other columns")
    layout = note_total_rows(path, with_skipped_rows(path, layout))
    return zones.finish(path, sentinels.finish(layout)), quoted


@reads_file
def _examined(path: Path, layout: Layout, options: TableOptions) -> tuple[Layout, list[list[str]], bool]:
    """Check a layout against a sample.

    Return the updated layout, the sample's complete rows, and whether the sample is the whole file.
    """
    layout, quoted = _searched(path, layout, options)
    if layout.has_payloads:
        return layout, first_rows(path, layout), False
    sample, whole = sample_rows(path, layout)
    rows = [cells for cells in sample if len(cells) == len(layout.names)]
    if options.schema:
        check_cells(path, layout, rows[-SAMPLE_ROWS:])
    else:
        # Between blanks, an empty cell vanishes and shifts the rest. So if most rows are full and end in a
        # number, short rows are rejected.
        strict = False
        if layout.separator == " ":
            ending_in_number = [row for row in rows if QUANTITY.fullmatch(row[-1])]
            strict = 2 * len(ending_in_number) > len(sample)
        layout = replace(layout, strict_width=strict, time_range_s=_time_range_s(layout, rows))
    layout = layout.noting(*about_stray_quotes(path, layout, sample, more_quotes=quoted and not whole))
    if not options.decimal:
        layout = _without_lists(layout, rows)
        layout = layout.noting(*_about_thousands(layout, rows))
    return layout.noting(*_about_spellings(layout, rows)), rows, whole


@reads_file
def sample_rows(path: Path, layout: Layout) -> tuple[Rows, bool]:
    """Return a sample of rows, and whether it is the whole file."""
    if layout.container == "parquet" or layout.sections:
        sampled = list(islice(blocks(path, layout), 2))
        # The second block was read only to learn whether the first is the whole file.
        whole = len(sampled) < 2
        sampled = sampled[:1]
    else:
        sampled, whole = sample_blocks(path, layout)
    rows = (cells for block in sampled for _, cells in aligned_cells(block, layout))
    rows = (padded_if_regular(cells, layout) for cells in rows)
    if not layout.time:
        return list(rows), whole
    at = column_with_digits(layout.names, layout.time)
    heading = layout.names[at]
    timed_rows = []
    for row in rows:
        has_time = len(row) > at and re.search(r"\d", row[at])
        if has_time and row[at] != heading:  # a repeated heading may have digits too
            timed_rows.append(row)
    return timed_rows, whole


def _time_range_s(layout: Layout, rows: Rows) -> tuple[float, float] | None:
    """The range of plausible times, unless they count from the start of a run or reach back to 1970."""
    if layout.time_format not in PER_SECOND:
        return None
    parse = time_parser(layout.time_format)
    times_s = []
    for row in _evenly_spaced(rows):
        with suppress(ValueError):
            times_s.append(parse(time_cell(row, layout)))
    # "Recent" is from 1973 on. Times before April 1970 may be errors of scale, but a negative time or one
    # between those dates shows that the data is really old.
    recent_s = 10 * WRONG_SCALE_S
    if any(time_s < 0 or WRONG_SCALE_S <= time_s < recent_s for time_s in times_s):
        return None
    recent_count = sum(time_s >= recent_s for time_s in times_s)
    if times_s and recent_count >= len(times_s) / 2:
        return WRONG_SCALE_S, UNIX_S_MAX
    return None


def _without_lists(layout: Layout, rows: Rows) -> Layout:
    """Leave out the fields that may be lists. Raises InputError if the value is one."""
    for field in layout.fields:
        first = ambiguous_list(row[field.at] for row in rows)
        if not first:
            continue
        problem = f"{first!r:.40} in the column {layout.names[field.at]!r} can be a list or one number"
        is_value = field is layout.value and not layout.wide
        if is_value or len(layout.fields) == 1:
            raise InputError(problem, hint="for one number, use --decimal .")
        skipped = rules.DATA_SKIPPED(
            f"{problem}, so it is not read as a number",
            "Use --decimal . to read one number.",
            key=layout.names[field.at],
        )
        fields = tuple(other for other in layout.fields if other is not field)
        layout = replace(layout, fields=fields).noting(skipped)
    return layout


def _about_thousands(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """Warn of a separator of thousands that may be a decimal sign. The parts of a file may differ in it."""
    other_sign = "," if layout.decimal == "." else "."
    for field in layout.fields:
        if not field.numeric:
            continue
        cells = dict.fromkeys(map(itemgetter(field.at), rows))
        if other_sign not in "".join(cells):
            continue
        number = doubtful_thousands(cells, layout.decimal)
        if number:
            value = number_of(number, layout.decimal)
            problem = f"{number!r} in the column {layout.names[field.at]!r} is read as {value}"
            hint = f"Use --decimal {other_sign} if it is a fraction."
            yield rules.AMBIGUOUS_NUMBER(problem, hint, key=layout.names[field.at])


def _about_spellings(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """Warn if different cells are read as one number, like the firmware versions 1.1 and 1.10."""
    for field in layout.fields:
        if not may_identify(layout, field):
            continue
        parse = value_parser(layout, field)
        spellings: dict[float, str] = {}
        distinct_cells = dict.fromkeys(row[field.at].strip() for row in rows)
        for cell in islice(distinct_cells, SAMPLE_ROWS):
            number = parse(cell)
            if not isinstance(number, int | float):
                continue
            first_spelling = spellings.setdefault(number, cell)
            if first_spelling != cell:
                problem = f"{first_spelling!r} and {cell!r} are read as one number"
                yield rules.AMBIGUOUS_NUMBER(problem, key=layout.names[field.at])
                break


def _shared_units(path: Path, layout: Layout) -> Usage:
    with blaming(path):
        return shared_units(path, layout)


def _units(path: Path, layout: Layout, schema: Schema | None) -> Usage:
    with blaming(path):
        used = frozenset() if layout.has_payloads else units_in(path, layout)
        for _, kind, unit in sorted(used):
            if not schema or not unit:
                continue
            listed = schema.units.get(kind, [unit])
            if unit not in map(unit_name, listed):
                raise mismatch(f"{kind} is in {unit}, not in {' or '.join(listed)}")
        return used
