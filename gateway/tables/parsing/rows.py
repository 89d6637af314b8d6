"""Turns blocks of delimited text into readings. A row's result does not depend on the rows around it.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`). A column's *place*, or `at`, is its index from 0; -1 means no column.
"""

from __future__ import annotations

import csv
import re
from bisect import bisect_right
from collections.abc import Callable, Collection, Container, Iterable, Iterator
from functools import lru_cache, partial
from itertools import chain, islice
from math import inf
from typing import Any, NamedTuple, TypeVar

from msgspec.structs import replace

from gateway.meaning import convert, unit_name
from gateway.tables.layout import Code, Field, Layout
from gateway.tables.opening.blocks import BROKEN_LINE, Block
from gateway.tables.opening.last_rows import CUT_LINE
from gateway.tables.opening.lines import LONG_LINE, TOO_LONG
from gateway.tables.parsing.cells import EMPTY_CELLS, GAP_FIELDS, name_of, number_of, value_parser
from gateway.tables.parsing.missing_times import NO_TIME, is_data_without_time, lacks_time, lacks_values
from gateway.tables.parsing.times import FORMATS, RepeatedTime
from gateway.tables.parsing.zone_column import parser_of_times

T = TypeVar("T")
OnBadRow = Callable[[int, str], None]
"""Called with the line and the reason for each row that is left out."""
_Parsers = list[tuple[str, int, Callable[[str], Any]]]
"""The name, column and cell parser of each field."""
DASHES = "-–— "
_KINDS_MAX = 4096
"""The parsers of so many kinds are kept."""
_MARKED_LINES = {LONG_LINE.decode(): f"it is {TOO_LONG}", CUT_LINE.decode(): "the file ends within this row"}
"""The texts that stand for bad lines, and the reason for each."""
_UNDECODED = re.compile("[\udc80-\udcff]")

# A gateway's export has whole photographs in cells, and the default limit is 128 KiB.
csv.field_size_limit(max(csv.field_size_limit(), 1 << 27))


class Reading(NamedTuple):
    """One reading of a table. Without a column for it, `sequence` is the line number minus one."""

    device: str
    sequence: int
    kind: str
    t_event: float
    t_gen: float
    fields: dict[str, Any]

    @property
    def value(self) -> Any:
        """The field `value`, or else the first one."""
        fields = self.fields
        return fields["value"] if "value" in fields else next(iter(fields.values()), None)


def cells_of(
    block: Block, separator: str, on_bad: OnBadRow = lambda *_: None
) -> Iterator[tuple[int, list[str]]]:
    """Split a block into rows of unquoted cells, with their line numbers."""
    first, data = block
    text = data.decode(errors="surrogateescape")
    if "\r" in text:
        text = text.replace("\r\n", "\n")
    lines = text.removesuffix("\n").split("\n")
    if '"' in text:
        rows = _quoted(lines, first, separator, on_bad)
    else:
        sign = None if separator == " " else separator
        rows = enumerate((line.split(sign) for line in lines), first)
    return _without_marked_lines(rows, on_bad) if "\0" in text else rows


def _without_marked_lines(
    rows: Iterable[tuple[int, list[str]]], on_bad: OnBadRow
) -> Iterator[tuple[int, list[str]]]:
    for line, cells in rows:
        if len(cells) == 1 and cells[0] in _MARKED_LINES:
            on_bad(line, _MARKED_LINES[cells[0]])
        else:
            yield line, cells


def aligned_cells(
    block: Block, layout: Layout, on_bad: OnBadRow = lambda *_: None
) -> Iterator[tuple[int, list[str]]]:
    """Like `cells_of`, but for any container. Rows below a later header get the columns of the first."""
    rows = cells_of(block, layout.separator, on_bad)
    if layout.container in ("json", "jsonl", "parquet"):  # a line feed in a cell is no line of the file
        first_line, _ = block
        rows = enumerate((cells for _, cells in rows), first_line)
    if layout.container == "jsonl" and BROKEN_LINE.encode() in block[1]:
        return _unbroken(rows, on_bad)
    return _aligned(rows, layout, on_bad) if layout.sections else rows


def _unbroken(rows: Iterable[tuple[int, list[str]]], on_bad: OnBadRow) -> Iterator[tuple[int, list[str]]]:
    for line, cells in rows:
        if len(cells) == 1 and cells[0].startswith(BROKEN_LINE):
            on_bad(line, cells[0].removeprefix(BROKEN_LINE))
        else:
            yield line, cells


def readings(
    layout: Layout,
    found: Iterable[Block],
    make: Callable[[str, int, str, float, float, dict[str, Any]], T],
    on_bad: OnBadRow,
    skipped: Container[int] = (),
    after_row: Callable[[list[str], str, int, float], Iterable[T]] | None = None,
    before_row: Callable[[int], None] | None = None,
    complete: Callable[[T, list[str]], T] | None = None,
) -> Iterator[T]:
    """Yield `make(...)` for each reading. It takes the fields of `Reading` and may raise ValueError.

    The lines in `skipped` are passed over. `after_row` takes a good row's cells, device, sequence and time.
    What it returns follows the row's readings. `before_row` takes the line of each row that is not skipped.
    `complete` takes each reading with the cells of its row, and its result is yielded instead.
    """
    # The loop runs for every row, so its steps are inline, and it reads the layout from local variables.
    width = len(layout.names)
    wide = layout.wide
    device_at = layout.device
    kind_at = layout.kind
    sequence_at = layout.sequence
    t_gen_at = layout.t_gen
    time_at = min(layout.time, default=0)
    has_one_time_column = len(layout.time) == 1
    time_of = _time_parser_of(layout)
    parsers_of = lru_cache(_KINDS_MAX)(partial(_row_parsers, layout))
    parsers, named_parsers = parsers_of("", ())
    stored_codes = layout.stored_codes
    parsers_vary = stored_codes or (kind_at >= 0 and (layout.codes or layout.missing))
    device = layout.device_name
    kind = layout.kind_name
    device_has_parts = bool(layout.tags or layout.device_prefix)
    units = layout.units
    column_units = layout.column_units
    copies = layout.copies
    gaps = layout.gaps and not layout.has_payloads
    cell_fields = layout.named if wide else (*layout.fields, *layout.named)
    by_place = {field.at: field for field in layout.fields}
    first_s, last_s = layout.time_range_s or (-inf, inf)
    for line, cells in _rows_of(found, layout, on_bad):
        if line in skipped:
            continue
        if before_row:
            before_row(line)
        try:
            cell_count = len(cells)
            if cell_count != width:
                cells = fitted(cells, layout)
            if not layout.time and (line in layout.total_lines or is_filler(cells, layout)):
                continue  # in a table with times, such lines are left out because they have no time

            # Find what the row's readings share: times, device, sequence and named fields.
            time_text = cells[time_at] if has_one_time_column else time_cell(cells, layout)
            try:
                t_event = time_of(time_text)
            except RepeatedTime as repeated:
                t_event = _choose_pass(repeated, line, layout)
            except ValueError:
                if not lacks_time(cells, layout):
                    raise
                if "t_event" not in layout.unread:
                    if lacks_values(cells, layout):
                        raise ValueError(NO_TIME) from None
                    raise
                if not (layout.has_no_times and cell_count >= width and is_data_without_time(cells, layout)):
                    raise ValueError(NO_TIME) from None
                t_event = 0.0  # as in a table without a column of times
            else:
                if not first_s <= t_event <= last_s:
                    raise _implausible_time(cells, layout)
            if device_has_parts:
                device = checked_name(device_of(cells, layout))
            elif device_at >= 0:
                device = checked_name(cells[device_at])
            sequence = line - 1
            if sequence_at >= 0:
                try:
                    sequence = sequence_of(cells[sequence_at], layout)
                except ValueError:
                    if "sequence" not in layout.unread:
                        raise
            t_gen = t_event
            if t_gen_at >= 0 and cells[t_gen_at]:
                try:
                    t_gen = float(number_of(cells[t_gen_at], layout.decimal))
                except ValueError:
                    if "t_gen" not in layout.unread:
                        raise ValueError(f"the t_gen {cells[t_gen_at]!r:.40} is not a number") from None
            if kind_at >= 0 and not wide:
                kind = checked_name(cells[kind_at])
            if parsers_vary:
                parsers, named_parsers = parsers_of(kind, stored_codes.get(device, {}).get(t_event, ()))
            named: dict[str, Any] = {}
            if named_parsers:
                named = {field: parse(cells[at]) for field, at, parse in named_parsers}
            is_gap_row = gaps and not any(cells[field.at].strip() for field in layout.fields)
            if gaps and not is_gap_row:
                empty = [field.name for field in cell_fields if not cells[field.at].strip()]
                if empty:
                    named[EMPTY_CELLS] = empty

            if wide:
                if column_units:
                    _convert_fields(named, cell_fields, kind, cells, layout)
                # Each cell with a value is a reading, and its column is the kind.
                for field, at, parse in parsers:
                    if copies and copies.has(line, at):
                        continue
                    value = parse(cells[at])
                    if value is None:
                        if is_gap_row or (gaps and cells[at].strip()):
                            reading = make(device, sequence, field, t_event, t_gen, GAP_FIELDS | named)
                            yield complete(reading, cells) if complete else reading
                        continue
                    if units:
                        value = _converted(value, field, by_place[at], cells, layout)
                    reading = make(device, sequence, field, t_event, t_gen, {"value": value, **named})
                    yield complete(reading, cells) if complete else reading
            else:
                # The whole row is one reading.
                fields = {}
                for field, at, parse in parsers:
                    fields[field] = parse(cells[at])
                fields |= named
                if units or column_units:
                    _convert_fields(fields, cell_fields, kind, cells, layout)
                reading = make(device, sequence, kind, t_event, t_gen, fields)
                yield complete(reading, cells) if complete else reading
            if after_row:
                yield from after_row(cells, device, sequence, t_event)
        except ValueError as error:
            if not is_filler(cells, layout):
                on_bad(line, str(error))


def _rows_of(blocks: Iterable[Block], layout: Layout, on_bad: OnBadRow) -> Iterator[tuple[int, list[str]]]:
    """The rows of all blocks, without copies. Copies of single cells are left out later."""
    rows = chain.from_iterable(aligned_cells(block, layout, on_bad) for block in blocks)
    copies = layout.copies
    if not copies or (layout.wide and copies.columns):
        return rows
    return ((line, cells) for line, cells in rows if not copies.has(line))


def time_cell(cells: list[str], layout: Layout) -> str:
    """The text of a row's time."""
    if len(layout.time) == 1:
        return cells[layout.time[0]].strip()
    return " ".join([cells[at].strip() for at in layout.time])


def device_of(cells: list[str], layout: Layout) -> str:
    """The name of a row's device."""
    if layout.device < 0:
        return layout.device_name
    return layout.device_prefix + "/".join([name_of(cells[at]) for at in (layout.device, *layout.tags)])


def fitted(cells: list[str], layout: Layout) -> list[str]:
    """Add or remove empty cells at the end of a row. Raises ValueError if readings would be affected."""
    width = len(layout.names)
    widths = layout.row_widths
    is_regular = len(cells) in widths
    if widths and not is_regular and "".join(cells[widths[0] :]).strip() and len(cells) < width:
        raise ValueError(f"{len(cells)} columns, but other rows have {' or '.join(map(str, widths))}")
    if layout.strict_width:
        last_needed_at = width - 1
    else:
        value = layout.value
        value_at = value.at if value and not is_regular else 0
        last_needed_at = max(layout.device, layout.kind, value_at, layout.payload, *layout.time, *layout.tags)
    if len(cells) <= last_needed_at or "".join(cells[width:]).strip():
        raise ValueError(f"{len(cells)} columns, but the header has {width}")
    return cells[:width] + [""] * (width - len(cells))


def padded_if_regular(cells: list[str], layout: Layout) -> list[str]:
    """Give a row the table's width, if it has one of `Layout.row_widths`."""
    if len(cells) not in layout.row_widths:
        return cells
    return cells + [""] * (len(layout.names) - len(cells))


def _aligned(
    rows: Iterable[tuple[int, list[str]]], layout: Layout, on_bad: OnBadRow
) -> Iterator[tuple[int, list[str]]]:
    starts = [start for start, _, _ in layout.sections]
    for line, cells in rows:
        # Count the later headers up to this line. With none, the row is still below the first header.
        header_count = bisect_right(starts, line)
        if not header_count:
            yield line, cells
            continue
        start, width, places = layout.sections[header_count - 1]
        if line == start or is_filler(cells, layout):
            continue
        if len(cells) < width or "".join(cells[width:]).strip():
            on_bad(line, f"{len(cells)} columns, but the header in line {start} has {width}")
        else:
            yield line, [cells[at] if at >= 0 else "" for at in places]


def units_of(kind: str, field: Field, cells: list[str], layout: Layout) -> tuple[str, str]:
    """A value's unit, and the unit of its series."""
    # A column of units does not apply if the row has several readings.
    unit = field.unit
    if layout.unit >= 0:
        has_several_readings = layout.wide and len(layout.fields) > 1
        is_other_column = field.at in layout.column_units and layout.value and field.at != layout.value.at
        if not has_several_readings and not is_other_column:
            unit = cells[layout.unit] or unit
    unit = unit_name(unit)
    conversions = layout.column_units.get(field.at) or layout.units.get(kind) or layout.units.get("", {})
    return unit, conversions.get(unit, unit)


def _converted(value: Any, kind: str, field: Field, cells: list[str], layout: Layout) -> Any:
    if not isinstance(value, int | float):
        return value
    return convert(value, *units_of(kind, field, cells, layout))


def converted_places(layout: Layout) -> Collection[int]:
    """The columns whose cells are converted if a record has them as fields."""
    if layout.units and layout.value and not layout.wide:
        return (layout.value.at, *layout.column_units)
    return layout.column_units


def _convert_fields(
    values: dict[str, Any], fields: Iterable[Field], kind: str, cells: list[str], layout: Layout
) -> None:
    """Convert a row's values to the units of their series, and correct the field that names the unit."""
    places = converted_places(layout)
    for field in fields:
        if field.at in places:
            values[field.name] = _converted(values[field.name], kind, field, cells, layout)
        elif field.at == layout.unit and layout.value:
            _, values[field.name] = units_of(kind, layout.value, cells, layout)


def _row_parsers(layout: Layout, kind: str, stored_codes: tuple[Code, ...]) -> tuple[_Parsers, _Parsers]:
    """The parsers of the fields with the payload, which stays text, and those of the named fields."""
    layout = replace(layout, codes=(*layout.codes, *stored_codes))

    def parsers_of(fields: Iterable[Field]) -> _Parsers:
        return [(field.name, field.at, value_parser(layout, field, kind)) for field in fields]

    parsers = parsers_of(layout.fields)
    if layout.payload >= 0:
        parsers.append(("payload", layout.payload, str))
    return parsers, parsers_of(layout.named)


def _time_parser_of(layout: Layout) -> Callable[[str], float]:
    if not layout.time:
        return lambda _: 0.0
    return parser_of_times(layout)


def _implausible_time(cells: list[str], layout: Layout) -> ValueError:
    cell = time_cell(cells, layout)
    return ValueError(f"the time {cell!r:.40} is not in {FORMATS[layout.time_format]} like the others")


def _quoted(
    lines: list[str], first: int, separator: str, on_bad: OnBadRow
) -> Iterator[tuple[int, list[str]]]:
    # An extra empty line reveals a quote that is never closed. Only the line with that quote is left out.
    ended = [line.rstrip("\r") + "\n" for line in lines] + ["\n"]
    at = 0
    while at < len(lines):
        start = at
        reader = csv.reader(islice(ended, at, None), delimiter=separator, skipinitialspace=True)
        try:
            for cells in reader:
                end = start + reader.line_num
                if end > len(lines):
                    break
                if end > at + 1:  # an open quote must not swallow the rows up to the next quote
                    next(csv.reader(ended[at:end], delimiter=separator, skipinitialspace=True, strict=True))
                yield first + at, cells
                at = end
        except csv.Error:
            pass
        if at < len(lines):
            on_bad(first + at, "a quote is not closed")
            at += 1


@lru_cache(maxsize=1 << 14)
def checked_name(cell: str) -> str:
    """The name of a device or kind. Raises ValueError."""
    if _UNDECODED.search(cell):
        raise ValueError("its device or kind is not in the encoding of the lines above; use --encoding")
    return name_of(cell)


def sequence_of(cell: str, layout: Layout) -> int:
    """Parse a sequence number. Raises ValueError."""
    if cell.isdecimal():
        return int(cell)
    try:
        number = number_of(cell, layout.decimal)
        if number % 1 == 0:
            return int(number)
    except ValueError:
        pass
    raise ValueError(f"the sequence {cell!r:.40} is not a whole number")


def _choose_pass(repeated: RepeatedTime, line: int, layout: Layout) -> float:
    """The moment that a line means by a local time that occurs twice. See `repeated_hours`."""
    earlier_s, later_s = repeated.moments_s
    if any(first <= line <= last for first, last in layout.second_pass):
        return later_s
    return earlier_s


def is_filler(cells: list[str], layout: Layout) -> bool:
    """Whether a row is empty, a comment, or the header again, as after a logger's restart."""
    text = "".join(cells).strip().strip("\x1a\0")
    if skips_dashes(layout) and not text.strip(DASHES):
        return True
    is_comment = text.startswith("#") and len(cells) != len(layout.names)
    is_influx_annotation = text.startswith(("#group", "#datatype", "#default"))
    if not text or is_comment or is_influx_annotation:
        return True
    return tuple(map(name_of, cells)) == layout.names


def skips_dashes(layout: Layout) -> bool:
    """Whether a line such as `,,-` is empty. In a single column, a dash is a missing value."""
    return not layout.time and len(layout.names) > 1 and layout.container in ("text", "workbook")
