"""Checks the guesses of `sniffing` against the data, so that the rows form the right series.

Whoever reads readings gets the layouts here. Later headers, units and the columns with the usual names of
identifiers are checked in the whole file. Other keys and the scale of times come from a sample.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import islice
from operator import itemgetter
from pathlib import Path

import msgspec
from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import UNIX_S_MAX
from underlay.data.tables.alternation import alternation
from underlay.data.tables.blocks import BLOCK_BYTES, blocks
from underlay.data.tables.cells import QUANTITY, doubtful_thousands, may_identify, number_of, value_parser
from underlay.data.tables.cut_rows import cut_rows
from underlay.data.tables.headers import below_units, with_sections
from underlay.data.tables.keys import Rows, missed_keys, unsettled_identifiers, unused_identifiers, with_keys
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.data.tables.repeated_hours import with_second_pass
from underlay.data.tables.rows import aligned_cells, time_cell
from underlay.data.tables.several_files import apart
from underlay.data.tables.sniffing import SAMPLE_ROWS, sniff
from underlay.data.tables.survey import sample_blocks
from underlay.data.tables.times import PER_SECOND, time_parser
from underlay.data.tables.units import Usage, units_in, with_one_unit
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_WRONG_SCALE_S = 1e7
"""Seconds that are read as milliseconds, and clocks that were never set, fall before April 1970."""
_COMBINATIONS_MAX = 200_000
_LIST = re.compile(r"\d{3}(,\d{3}){2,}")


def layout_of(path: Path, options: TableOptions, wanted_kind: str = "") -> Layout:
    """The layout of a table that is read alone. Raises InputError."""
    return layouts_of([path], options, wanted_kind)[0]


def layouts_of(
    paths: Sequence[Path], options: TableOptions, wanted_kind: str = "", missed: MissedKeys = "add-or-stop"
) -> list[Layout]:
    """The layouts of tables that are read together. Raises InputError."""
    found = [_examined(path, options, wanted_kind, missed) for path in paths]
    shared: dict[tuple[str, ...], set[int]] = {}
    for layout, keys in found:  # files with one header name their devices alike
        shared.setdefault(layout.names, set()).update(keys)
    layouts = [
        _keyed(path, layout, tuple(sorted(shared[layout.names])))
        for path, (layout, _) in zip(paths, found, strict=True)
    ]
    if len(paths) > 1:
        layouts = apart(paths, layouts, options, missed)
    used = [_units(path, layout) for path, layout in zip(paths, layouts, strict=True)]
    return with_one_unit(paths, layouts, used)


def summary(layouts: Iterable[Layout]) -> str:
    """Say in one line which columns are the device, the time and the value."""
    lines = list(dict.fromkeys(map(_summary, layouts)))
    more = [f"and {len(lines) - 3} more"] if len(lines) > 3 else []
    return " | ".join([*lines[:3], *more])


def _summary(layout: Layout) -> str:
    def named(places: Iterable[int], sign: str = ", ") -> str:
        names = [repr(layout.names[at][:60]) for at in places]
        return sign.join(names[:8]) + (f" and {len(names) - 8} more" if len(names) > 8 else "")

    device = [at for at in (layout.device, *layout.tags) if at >= 0]
    values = [field.at for field in (layout.fields if layout.wide else filter(None, [layout.value]))]
    prefix = f"{layout.device_prefix!r} and " if layout.device_prefix else ""
    parts = [
        f"device from {prefix}{named(device, '+')}" if device else f"device is {layout.device_name!r}",
        f"time from {named(layout.time, '+')}",
        "value from 'payload'"
        if layout.native and all(layout.names[at].startswith("payload.") for at in values)
        else f"value from {named([layout.payload] if layout.payload >= 0 else values)}",
        *([f"kind from {named([layout.kind])}"] if layout.kind >= 0 else []),
        *(f"{a} converted to {b}" for units in layout.units.values() for a, b in units.items()),
    ]
    used = {*device, *layout.time, *(field.at for field in layout.fields)}
    used |= {layout.kind, layout.unit, layout.sequence, layout.t_gen, layout.payload}
    if unused := [at for at, name in enumerate(layout.names) if name and at not in used]:
        parts.append(f"not used: {named(unused)}")
    if layout.container in ("text", "workbook") and (above := layout.first_line - layout.unit_lines - 2) > 0:
        parts.append(f"lines skipped above the header: {above}")
    return "; ".join(parts)


def _version(path: Path) -> object:
    """A key for caches. It never matches for a small file, which can change within one tick of the clock."""
    with suppress(OSError):
        if (status := path.stat()).st_size > BLOCK_BYTES:
            return status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns
    return object()


def _examined(
    path: Path, options: TableOptions, wanted_kind: str, missed: MissedKeys
) -> tuple[Layout, tuple[int, ...]]:
    try:
        return _cached_examined(path, _version(path), msgspec.msgpack.encode(options), wanted_kind, missed)
    except InputError as error:
        raise InputError(error.problem, file=path, key=error.key, hint=error.hint) from error


@lru_cache(maxsize=256)
def _cached_examined(
    path: Path, version: object, packed: bytes, kind: str, missed: MissedKeys
) -> tuple[Layout, tuple[int, ...]]:
    options = msgspec.msgpack.decode(packed, type=TableOptions)
    layout = sniff(path, options, kind)
    if layout.has_payloads:
        return layout, ()
    if layout.container in ("text", "workbook"):
        layout = with_sections(path, below_units(path, layout))
    sample, whole = _sample(path, layout)
    rows = [cells for cells in sample if len(cells) == len(layout.names)]
    if layout.separator == " " and 2 * sum(bool(QUANTITY.fullmatch(row[-1])) for row in rows) > len(sample):
        layout = replace(layout, strict_width=True)
    layout = layout.noting(*cut_rows(path, layout, sample, whole=whole))
    layout = replace(layout, time_range_s=_time_range_s(layout, rows))
    if not options.decimal:
        layout = _without_lists(layout, rows)
        layout = layout.noting(*_about_thousands(layout, rows))
    layout = layout.noting(*_about_spellings(layout, rows))
    if missed == "leave":
        return layout, ()
    stated = bool(options.device) or "device" in options.column_map()
    if not stated and not whole and (unsettled := unsettled_identifiers(layout, rows)):
        rows = [*rows, *_rows_of_each(path, layout, unsettled)]
    keys = missed_keys(layout, rows, stated=stated, strict=missed == "add-or-stop")
    doubts = tuple(alternation(with_keys(layout, keys), rows))
    if doubts := doubts or (tuple(unused_identifiers(layout, rows)) if stated else ()):
        layout = layout.noting(*doubts, replacing=rules.SINGLE_DEVICE)
    return layout, keys


def _sample(path: Path, layout: Layout) -> tuple[Rows, bool]:
    """Some rows, and whether they are all."""
    if layout.container == "parquet" or layout.sections:
        found = list(islice(blocks(path, layout), 2))
        found, whole = found[:1], len(found) < 2
    else:
        found, whole = sample_blocks(path, layout)
    rows = (cells for block in found for _, cells in aligned_cells(block, layout))
    heading, at = layout.names[layout.time[0]], layout.time[0]
    return [row for row in rows if len(row) > at and row[at] != heading and re.search(r"\d", row[at])], whole


def _rows_of_each(path: Path, layout: Layout, identifiers: Sequence[int]) -> Rows:
    """Read the whole file for a row of each combination of device, kind and identifiers."""
    key = itemgetter(*(at for at in (layout.device, layout.kind, *layout.tags) if at >= 0), *identifiers)
    width, time_at = len(layout.names), layout.time[0]
    found: dict[object, list[str]] = {}
    for block in blocks(path, layout):
        found |= {key(cells): cells for _, cells in aligned_cells(block, layout) if len(cells) == width}
        if len(found) > _COMBINATIONS_MAX:
            break
    return [row for row in found.values() if row[time_at] != layout.names[time_at]]


def _time_range_s(layout: Layout, rows: Rows) -> tuple[float, float] | None:
    """The range of plausible times, unless they count from the start of a run or reach back to 1970."""
    if layout.time_format not in PER_SECOND:
        return None
    parse, times_s = time_parser(layout.time_format), []
    for row in rows[:: len(rows) // SAMPLE_ROWS + 1]:
        with suppress(ValueError):
            times_s.append(parse(time_cell(row, layout)))
    recent = sum(time_s >= 10 * _WRONG_SCALE_S for time_s in times_s)
    historic = any(time_s < 0 or _WRONG_SCALE_S <= time_s < 10 * _WRONG_SCALE_S for time_s in times_s)
    if recent and 2 * recent >= len(times_s) and not historic:
        return _WRONG_SCALE_S, UNIX_S_MAX
    return None


def _without_lists(layout: Layout, rows: Rows) -> Layout:
    """`101,104,103` in every row is more likely a list than a hundred million."""
    for field in layout.fields:
        cells = (cell for row in rows if (cell := row[field.at].strip()))
        if not _LIST.fullmatch(first := next(cells, "")) or not all(map(_LIST.fullmatch, cells)):
            continue
        problem = f"{first!r:.40} in the column {layout.names[field.at]!r} can be a list or one number"
        if len(layout.fields) == 1 or (field is layout.value and not layout.wide):
            raise InputError(problem, hint="for one number, use --decimal .")
        skipped = rules.DATA_SKIPPED(f"{problem} and is not used", "Use --decimal . to read one number.")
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
            yield rules.AMBIGUOUS_NUMBER(problem, f"Use --decimal {other} if it is a fraction.")


def _about_spellings(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """The firmware versions 1.1 and 1.10 are one number."""
    for field in (field for field in layout.fields if may_identify(layout, field)):
        parse, first = value_parser(layout, field), dict[object, str]()
        for cell in islice(dict.fromkeys(row[field.at].strip() for row in rows), SAMPLE_ROWS):
            if isinstance(number := parse(cell), int | float) and first.setdefault(number, cell) != cell:
                cells = f"{first[number]!r} and {cell!r} in the column {field.name!r}"
                yield rules.AMBIGUOUS_NUMBER(f"{cells} are read as one number")
                break


def _keyed(path: Path, layout: Layout, keys: tuple[int, ...]) -> Layout:
    layout = with_keys(layout, keys)
    outdated = (keys and layout.second_pass) or (layout.sections and layout.timezone)
    return with_second_pass(path, layout) if outdated else layout


def _units(path: Path, layout: Layout) -> Usage:
    try:
        return _cached_units(path, _version(path), msgspec.msgpack.encode(layout))
    except InputError as error:
        raise InputError(error.problem, file=path, hint=error.hint) from error


@lru_cache(maxsize=256)
def _cached_units(path: Path, version: object, packed: bytes) -> Usage:
    layout = msgspec.msgpack.decode(packed, type=Layout)
    return frozenset() if layout.has_payloads else units_in(path, layout)
