"""Finds times without a zone among times with an offset from UTC, anywhere in a file.

Parsing every time would take longer than a job does. So each line is reduced to its *skeleton*, the few bytes
that separate cells or can belong to a zone. `2025-05-14T10:00+02:00,21.5` becomes `--T:+:,`. Most files have
only a few skeletons, and one line is parsed for each. Only if those lines differ are the others read too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import timedelta, timezone
from pathlib import Path

import numpy as np
from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Choice, Question
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks, text_blocks
from gateway.tables.opening.containers import parquet_rows
from gateway.tables.opening.row_repairs import repaired
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import aligned_cells, cells_of, time_cell
from gateway.tables.parsing.times import moment_of
from gateway.tables.parsing.zone_column import joins_zones

MIXED_ZONES = "only some times have a zone; --timezone takes any zone"
_HINT = "Set the zone with --timezone."
_FORMATS_WITH_OPTIONAL_ZONE = ("iso", "dmy", "mdy", "ymd")
_ZONE_BYTES = b"+-:Z/T"
"""A zone has one of these, as in `-05`, `CET` or `Asia/Tokyo`."""
_FORM_SQL = "strlen({time}), suffix({time}, 'Z'), contains({time}, '+'), {time} like '%:%-%'"
_OFFSET = re.compile(rb"(?:Z|[-+]\d\d:?\d\d|\+\d\d)\Z")
_SKELETONS_MAX = 1 << 16


class ZoneSearch:
    """Searches one file. To save a pass, a caller that reads its raw text gives the rows to `add`."""

    def __init__(self, layout: Layout) -> None:
        has_stated_zone = bool(layout.timezone) or joins_zones(layout)
        may_have_zones = bool(layout.time) and layout.time_format in _FORMATS_WITH_OPTIONAL_ZONE
        self._applies = may_have_zones and not has_stated_zone
        self._layout = layout
        self._raw_forms: _Forms | None = None
        self._endings: set[bytes] = set()
        """The results of `_common_offset` so far."""

    def add(self, chunk: bytes) -> None:
        """Examine the next lines."""
        if self._layout.time and not self._layout.timezone and (not self._endings or self._has_one_offset()):
            self._endings.add(_common_offset(chunk, self._layout))
        if not self._applies:
            return
        forms = self._raw_forms = self._raw_forms or _Forms(self._layout)
        if not self._has_one_offset() or not (forms.has_z or forms.has_other_zone):
            forms.add_lines(chunk)

    def _has_one_offset(self) -> bool:
        return len(self._endings) == 1 and b"" not in self._endings

    def finish(self, path: Path, layout: Layout) -> Layout:
        """Note the result in the file's layout. Raises InputError."""
        layout = replace(layout, has_one_offset=self._has_one_offset() and not layout.sections)
        if not self._applies:
            return layout
        forms = self._raw_forms
        if forms is None or layout.sections:  # below another header, the time may be in another column
            forms = _read_forms(path, layout)
        if not forms.has_local or not (forms.has_z or forms.has_other_zone):
            return layout
        if forms.has_other_zone:  # a skeleton does not tell +00:00 from +01:00
            local_time, offset = _local_time_and_offset(path, layout)
            if not local_time:
                return layout
            if offset:
                warning = rules.AMBIGUOUS_ZONE(f"{local_time!r:.40} has no zone, unlike other times", _HINT)
                layout = replace(layout, partial_zone=str(timezone(offset)))
                return layout.noting(warning, replacing=rules.UTC_ASSUMED)
        return layout.noting(rules.UTC_ASSUMED("the times have no zone and are read as UTC", _HINT))


def offset_question(layout: Layout) -> Question:
    """What to ask about a layout with a `partial_zone`."""
    zones = (layout.partial_zone, "UTC")
    choices = (Choice(f"the others are in {zone}", TableOptions(timezone=zone)) for zone in zones)
    return Question("time", MIXED_ZONES, tuple(choices))


def has_partial_zone(path: Path, layout: Layout) -> bool:
    """Whether a file would raise that question if no zone were stated. Raises InputError."""
    layout = replace(layout, timezone="")
    return bool(ZoneSearch(layout).finish(path, layout).partial_zone)


class _Forms:
    """Notes whether times end without a zone, in `Z`, or in another zone."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._separator = layout.separator.encode()
        self._other_bytes = bytes(range(256)).translate(None, _ZONE_BYTES + b"\n" + self._separator)
        self._skeletons: set[bytes] = set()
        self.has_local = False
        self.has_z = False
        self.has_other_zone = False

    def add_lines(self, data: bytes) -> None:
        """Parse a line of each new skeleton."""
        text = data.translate(None, self._other_bytes)
        if b'"' not in data and self._has_one_known_start(text):
            return
        # Without this, the signs of 20 columns of numbers could give a million skeletons.
        text = text.replace(self._separator + b"-", self._separator)
        skeletons = text.removesuffix(b"\n").split(b"\n")
        if self._skeletons.issuperset(skeletons):
            return
        if len(self._skeletons) > _SKELETONS_MAX:
            self._skeletons.clear()
        for skeleton, line in zip(skeletons, data.split(b"\n"), strict=False):
            if skeleton not in self._skeletons and self.add_rows(self._rows_in(line)):
                self._skeletons.add(skeleton)

    def add_rows(self, rows: Iterable[list[str]]) -> bool:
        """Parse the times of all rows. Return whether any is valid."""
        has_time = False
        for cell, offset in _offsets(rows, self._layout):
            has_time = True
            if offset is None:
                self.has_local = True
            elif cell.endswith("Z"):
                self.has_z = True
            else:
                self.has_other_zone = True
        return has_time

    def _has_one_known_start(self, text: bytes) -> bool:
        """Whether all skeletons agree with a known one up to the end of the time. This is the usual case."""
        layout = self._layout
        first, _, _ = text.partition(b"\n")
        if first.replace(self._separator + b"-", self._separator) not in self._skeletons:
            return False
        *cells, _ = first.split(self._separator, max(layout.time) + 1)
        if len(cells) <= max(layout.time) or layout.separator == " " or layout.comma_in_time:
            return False
        start = self._separator.join([*cells, b""])
        return text.count(b"\n" + start) == text.removesuffix(b"\n").count(b"\n")

    def _rows_in(self, line: bytes) -> Iterator[list[str]]:
        closing_quote = b'"' * (line.count(b'"') % 2)  # a cell may continue in the next line
        data = repaired(1, line.removesuffix(b"\r") + closing_quote + b"\n", self._layout)
        return (cells for _, cells in cells_of((1, data), self._layout.separator))


def _common_offset(chunk: bytes, layout: Layout) -> bytes:
    """The offset in which the times of all lines end. Empty if there is none, or if a line is irregular."""
    separator = layout.separator.encode()
    quoted = b"".join(chunk.split(b'"')[1::2]) if b'"' in chunk else b""
    if separator in quoted or b"\n" in quoted or separator == b" " or layout.comma_in_time:
        return b""
    data = chunk.replace(b'"', b"").replace(b"\r", b"").rstrip(b"\n") + b"\n"
    text = np.frombuffer(data, np.uint8)
    cell_ends = np.flatnonzero((text == separator[0]) | (text == ord("\n")))
    width = len(layout.names)
    regular_line = separator * (width - 1) + b"\n"
    if text[cell_ends].tobytes() != regular_line * (len(cell_ends) // width):
        return b""
    time_ends = cell_ends[layout.time[-1] :: width]
    match = _OFFSET.search(data, 0, time_ends[0])
    if not match:
        return b""
    are_equal = all((text[time_ends - n] == byte).all() for n, byte in enumerate(reversed(match[0]), 1))
    follow_digits = are_equal and text[time_ends - len(match[0]) - 1].tobytes().isdigit()
    return match[0] if follow_digits else b""


def _read_forms(path: Path, layout: Layout) -> _Forms:
    """The forms of a file's times, in a pass of its own."""
    key = layout.names[layout.time[0]].rpartition(".")[2]
    if layout.container == "jsonl" and len(layout.time) == 1 and re.fullmatch(r"[\w@ -]+", key, re.ASCII):
        # Searching for the key is much faster than decoding the objects.
        value = re.compile(rb'%b"\s*:\s*"([^"]*)' % key.encode())
        forms = _Forms(Layout(separator="\t", names=(key,), time=(0,), time_format=layout.time_format))
        for _, data in text_blocks(path, layout):
            forms.add_lines(b"\n".join(value.findall(data)).replace(b"\\/", b"/") + b"\n")
        return forms
    forms = _Forms(layout)
    if layout.container == "parquet":
        forms.add_rows(parquet_examples(path, layout, _FORM_SQL))
    elif layout.sections:
        forms.add_rows(_all_rows(path, layout))
    else:
        for _, data in blocks(path, layout):
            forms.add_lines(data)
    return forms


def parquet_examples(path: Path, layout: Layout, form_sql: str) -> Iterator[list[str]]:
    """Yield a row for each form of the times, if those are text. Its other cells are empty.

    `form_sql` is the SQL that tells forms apart, with `{time}` for the time.
    """
    with parquet_rows(path, layout.packing) as rows:
        if str(rows.whole.types[layout.time[-1]]) != "VARCHAR":
            return
        time = f"#{layout.time[-1] + 1}"
        form = form_sql.format(time=time)
        cells = ", ".join(f"any_value(#{at + 1})::VARCHAR" for at in layout.time)
        examples = rows.whole.aggregate(cells, form).fetchall()
    for example in examples:
        by_place = dict(zip(layout.time, example, strict=True))
        yield [by_place.get(at) or "" for at in range(len(layout.names))]


def _local_time_and_offset(path: Path, layout: Layout) -> tuple[str, timedelta | None]:
    """The first time without a zone, and the first offset other than zero."""
    local_time = ""
    first_offset = None
    for cell, offset in _offsets(_all_rows(path, layout), layout):
        if offset is None:
            local_time = local_time or cell
        first_offset = first_offset or offset
        if local_time and first_offset:
            break
    return local_time, first_offset


def _offsets(rows: Iterable[list[str]], layout: Layout) -> Iterator[tuple[str, timedelta | None]]:
    """Yield each valid time, with its offset from UTC if it has a zone."""
    # If a short row ends in its time, a power cut may have removed the zone.
    cells_min = min(max(layout.time) + 2, len(layout.names))
    for row in rows:
        if len(row) >= cells_min:
            cell = time_cell(row, layout)
            with suppress(ValueError, OverflowError):
                yield cell, moment_of(cell, layout.time_format).utcoffset()


def _all_rows(path: Path, layout: Layout) -> Iterator[list[str]]:
    return (cells for block in blocks(path, layout) for _, cells in aligned_cells(block, layout))
