"""Finds the zones in which the times of a file are written, from all its rows.

Parsing every time would take longer than a job does. A time's zone is at its *ending*, such as `+02:00` or
`CET`. So one time is parsed for each ending, and a regular expression skips the lines with a known one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from gateway.tables.detecting.mixed_zones import parquet_examples
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks, text_blocks
from gateway.tables.parsing.rows import aligned_cells, cells_of, time_cell
from gateway.tables.parsing.times import PER_SECOND, moment_of, table_zone

_ENDING = r"(?:[-+][\d:]+(?: \(.*\))?|[A-Za-z_/]+)$"
_ENDING_SQL = "strlen({time}), if(suffix({time}, 'Z'), 'Z', regexp_extract({time}, '" + _ENDING + "'))"


def zones_in(path: Path, layout: Layout) -> list[str]:
    """The offsets and named zones of a file's times, such as `UTC+02:00`. Raises InputError."""
    default_zone = str(table_zone(layout.timezone))
    if not layout.time:
        return []
    if layout.native or layout.time_format in PER_SECOND:
        return [default_zone]
    search = _Search(layout, default_zone)
    if layout.container == "parquet":
        search.add_rows(parquet_examples(path, layout, _ENDING_SQL))
        return list(search.zones) or [default_zone]
    for number, block in enumerate(blocks(path, layout)):
        rows = (cells for _, cells in aligned_cells(block, layout))
        if not search.zones:
            search.add_first_time(rows)
            if search.zones and (layout.has_one_offset or not search.has_zone_in_cells):
                break  # `mixed_zones` has compared the later times with this one
        if number == 0 and layout.container == "jsonl" and search.covers_json_lines(path):
            break
        if layout.sections:  # below another header, the time may be in another column
            search.add_rows(rows)
        else:
            search.add_lines(block[1])
    return list(search.zones)


class _Search:
    """The zones and endings of the times so far."""

    def __init__(self, layout: Layout, default_zone: str) -> None:
        self._layout = layout
        self._default_zone = default_zone
        self._endings: dict[bytes, None] = {}
        self.zones: dict[str, None] = {}
        self.has_zone_in_cells = False

    def add_first_time(self, rows: Iterable[list[str]]) -> None:
        for row in rows:
            self.add_rows([row])
            if self.zones:
                return

    def add_rows(self, rows: Iterable[list[str]]) -> None:
        for row in rows:
            with suppress(ValueError, OverflowError, IndexError):
                cell = time_cell(row, self._layout)
                zone = moment_of(cell, self._layout.time_format).tzinfo
                if zone:
                    self.has_zone_in_cells = True
                    self.zones[str(zone)] = None
                    if ending := re.search(_ENDING, cell):
                        self._endings[ending[0].encode()] = None
                elif not self.has_zone_in_cells:  # otherwise the row is cut off, or `mixed_zones` asks
                    self.zones[self._default_zone] = None

    def add_lines(self, data: bytes) -> None:
        """Parse the lines whose time has no known ending."""
        start = 0
        while start < len(data):
            known_lines = self._known_lines().match(data, start)
            assert known_lines
            start = data.find(b"\n", known_lines.end()) + 1 or len(data)
            line = data[known_lines.end() : start].rstrip()
            closing_quote = b'"' * (line.count(b'"') % 2)  # a cell may continue in the next line
            self.add_rows(cells for _, cells in cells_of((1, line + closing_quote), self._layout.separator))

    def covers_json_lines(self, path: Path) -> bool:
        """Whether the time's key has a known ending everywhere. That is much faster than decoding objects."""
        key = self._layout.names[self._layout.time[-1]].rpartition(".")[2].encode()
        other_time = re.compile(rb'"%b"(?!\s*:\s*"[^"]*+%b)' % (re.escape(key), self._known_ending()))
        texts = (data for _, data in text_blocks(path, self._layout))
        return all(b'"%b"' % key in data and not other_time.search(data) for data in texts)

    def _known_ending(self) -> bytes:
        # A capital before it would make another name, as in EST and CEST.
        tests = [rb"(?<=[^A-Z]%b)" % re.escape(ending) for ending in self._endings]
        return rb"(?:%b)" % b"|".join(tests or [rb"(?!)"])

    def _known_lines(self) -> re.Pattern[bytes]:
        """A pattern for any number of lines with known endings."""
        layout = self._layout
        separator = re.escape(layout.separator.encode())
        at = layout.time[-1]
        earlier_cells = rb'(?>"[^"]*+"%b|[^%b]*+%b){%d}' % (separator, separator, separator, at)
        if layout.separator == " ":
            earlier_cells = rb" *+(?>[^ ]++ ++){%d}" % at
        plain_cell = rb"[^%b\r\n]*+" % separator
        if at < len(layout.names) - 1:
            plain_cell = rb"[^%b]*+" % separator  # a class of one character is several times faster
        # The groups are atomic. Possessive ones match wrongly in Python 3.11.2, which Debian 12 has.
        return re.compile(
            rb'(?>%b(?:"[^"]*+|%b)%b[^\n]*+\n)*' % (earlier_cells, plain_cell, self._known_ending())
        )
