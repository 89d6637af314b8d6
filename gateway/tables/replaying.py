"""Reads a table for the sensors that replay it. It may hold words for states, and needs no times."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from operator import itemgetter
from pathlib import Path

from msgspec.structs import replace

from gateway.meaning import STATES
from gateway.tables.checking.profile import Floats
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import heading_of
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.columns.views import Wanted, columns_called
from gateway.tables.detecting.headers import first_rows
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.blocks import Block, blocks, count_lines, rough_line_count
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import is_marker, value_parser
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.rules import COLUMN_GUESSED, HEADER_GUESSED
from gateway.tables.selection import layouts_for, recorded_layout
from gateway.tables.survey import describe
from underlay.errors import InputError
from underlay.support.stages import announce


class ReplayedTable:
    """A file, of which a sensor wants one `kind` or all. Raises InputError.

    `column` is the result of `column_beside_value`, if that column is to be read.
    """

    def __init__(self, path: Path, options: TableOptions, kind: str, column: int | None = None) -> None:
        self._path = path
        self._options = options
        self.layout = _layout(path, options, kind)
        if column is not None:
            self.layout = _with_only_column(self.layout, column, kind)

    @property
    def has_times(self) -> bool:
        return _has_times(self.layout)

    def contents(self) -> TableContents:
        """Read all rows, unless this version of the file has been read with the same layout.

        So the sensors that replay different columns of a wide table share one pass.
        """
        known = _contents_so_far(self._path, file_version(self._path))
        layout = replace(self.layout, diagnostics=())
        for contents in known:
            if contents.layout == layout:
                return contents
        contents = TableContents(self._path, layout)
        known.append(contents)
        return contents

    def column_beside_value(self, kind: str) -> int | None:
        """The index of the column that `kind` names, if the column `value` would be read under that name."""
        options = self._options
        is_stated = options.schema or options.kind or "value" in options.column_map()
        if is_stated or not kind:
            return None
        for field in _beside_value(self.layout):
            if columns_called(kind, [self.layout.names[field.at]]):
                return field.at
        return None

    def unread_states(self) -> list[str]:
        """The kinds of the columns of states that `contents` passes over."""
        read = {field.at for field in self.layout.fields} - {field.at for field in _beside_value(self.layout)}
        return [field.name for field in _state_columns(self._path, self.layout) if field.at not in read]


class TableContents:
    """What one pass over a file has found. It keeps 16 bytes for each reading. Raises InputError.

    Attributes:
        states: the device and kind of each series of states.
    """

    def __init__(self, path: Path, layout: Layout) -> None:
        self._path = path
        self.layout = layout
        self.states: set[tuple[str, str]] = set()
        self._series: dict[tuple[str, str], tuple[Floats, Floats]] = {}
        self._points: dict[tuple[str, str], list[tuple[float, float]]] = {}
        self.survey = describe(self._readings, on_series=self._keep)

    def points(self, kind: str, device: str) -> list[tuple[float, float]]:
        """The times and values of a series, in the order of time."""
        key = device, kind
        if key not in self._points:
            times_s, values = self._series[key]
            self._points[key] = sorted(zip(times_s.tolist(), values.tolist(), strict=True), key=itemgetter(0))
        return self._points[key]

    def _keep(self, device: str, kind: str, times_s: Floats, values: Floats) -> None:
        self._series[device, kind] = times_s, values

    def _readings(self, on_bad: Callable[[str, str], None]) -> Iterator[Reading]:
        """Yield the readings, with 0 and 1 for the words of states. Without times, their order is their time.

        A series that has numbers is no state: the `off` among a thermostat's temperatures is not 0 °C.
        """
        if _is_log(self.layout):  # None of its columns has only states.
            yield from self._readings_as_written(on_bad)
            return
        numeric_series: set[tuple[str, str]] = set()
        with_words: list[Reading] = []
        for reading in self._readings_as_written(on_bad):
            value = reading.value
            if isinstance(value, int | float):
                numeric_series.add((reading.device, reading.kind))
            if isinstance(value, str) and value.casefold() in STATES:
                with_words.append(reading)
            else:
                yield reading
        for reading in with_words:
            if (reading.device, reading.kind) in numeric_series:
                yield reading
            else:
                self.states.add((reading.device, reading.kind))
                yield reading._replace(fields={"value": STATES[reading.value.casefold()]})

    def _readings_as_written(self, on_bad: Callable[[str, str], None]) -> Iterator[Reading]:
        rows = readings(
            self.layout,
            self._announced_blocks(),
            Reading,
            lambda line, why: on_bad(f"line {line}", why),
        )
        if _has_times(self.layout):
            return rows
        return (row._replace(t_event=float(number)) for number, row in enumerate(rows))

    def _announced_blocks(self) -> Iterator[Block]:
        lines_total = rough_line_count(self._path, self.layout) or 0
        lines_read = 0
        for line, data in blocks(self._path, self.layout):
            announce(f"reading {self._path.name}", lines_read, lines_total)
            lines_read += count_lines(data)
            yield line, data


def file_version(path: Path) -> tuple[int, int] | None:
    """The size and change time, which make a changed file miss a cache."""
    try:
        status = path.stat()
    except OSError:
        return None  # The reader reports why.
    return status.st_size, status.st_ctime_ns


@lru_cache(maxsize=32)
def _contents_so_far(path: Path, version: tuple[int, int] | None) -> list[TableContents]:
    """One shared list for each version of a file. It is searched, because a layout cannot be hashed."""
    return []


def _has_times(layout: Layout) -> bool:
    return bool(layout.time or layout.native)


def _layout(path: Path, options: TableOptions, kind: str) -> Layout:
    try:
        layout = _timed_or_not(path, options, kind)
    except InputError:
        # Asking a table without numbers for a kind is an error, but it may have states of that kind.
        states = _as_states(path, _timed_or_not(path, options, "")) if kind else None
        if states is None:
            raise
        return states
    return _as_states(path, layout) or layout


def _with_only_column(layout: Layout, column: int, kind: str) -> Layout:
    """Read that column in place of `value`, whose unit does not apply to it."""
    fields = tuple(replace(field, name=kind) for field in layout.fields if field.at == column)
    layout = layout.noting(replacing=COLUMN_GUESSED)
    return replace(layout, wide=True, kind_name="", unit=-1, row_units=(), fields=fields)


def _beside_value(layout: Layout) -> list[Field]:
    """The further columns of a table whose rows are one reading each, all of one kind."""
    if layout.wide or layout.kind >= 0 or layout.has_payloads:
        return []
    return [field for field in layout.fields if field != layout.value]


def _timed_or_not(path: Path, options: TableOptions, kind: str) -> Layout:
    try:
        return recorded_layout(path, options, kind)
    except NoTimeColumn:
        return _untimed(path, options, kind)


def _untimed(path: Path, options: TableOptions, kind: str) -> Layout:
    wanted = Wanted(attributes=("kind", "value"), time=False)
    (layout,) = layouts_for([path], options, wanted=wanted)
    if layout.separator == " " and not options.separator:
        has_one_column = not any(cell for row in first_rows(path, layout) for cell in row[1:])
        if has_one_column:  # The blanks are those of a heading such as `Level (cm)`.
            return _untimed(path, replace(options, separator="tab"), kind)
    if len(layout.names) == 1:
        layout = _single_column(path, layout, options, kind)
    elif kind:
        (layout,) = layouts_for([path], options, kind, wanted=wanted)
    # Jobs take the rows of such a table for events, whose units are not tracked.
    return replace(layout, shape="readings")


def _single_column(path: Path, layout: Layout, options: TableOptions, kind: str) -> Layout:
    """Decide whether a single column has a heading. Without one, it has the wanted kind."""
    (heading,) = layout.names
    is_numbered = heading == "1"
    if options.header_line is None and heading.casefold() in STATES:
        layout = replace(layout, names=("1",), first_line=layout.first_line - 1)
        layout = layout.noting(replacing=HEADER_GUESSED)
    elif options.header_line is None and is_numbered and layout.first_line > 1:
        # The reader has taken the word above the numbers for a title.
        return _untimed(path, replace(options, header_line=layout.first_line - 1), kind)
    elif not is_numbered or options.columns:
        return layout
    return replace(layout, wide=True, fields=(Field(options.kind or kind or "value", at=0),))


def _as_states(path: Path, layout: Layout) -> Layout | None:
    """Make each column of states a kind, in a table that was taken for a log because it has no numbers."""
    if not _is_log(layout):
        return None
    fields = _state_columns(path, layout)
    if not fields:
        return None
    if not any(layout.names[field.at].casefold() in STATES for field in fields):
        layout = layout.noting(replacing=HEADER_GUESSED)  # Another word above states is their heading.
    return replace(layout, shape="readings", wide=True, fields=fields)


def _is_log(layout: Layout) -> bool:
    """Whether its rows are read as events without a number."""
    has_number = layout.wide or (layout.value and layout.value.numeric)
    return layout.kind_name == EVENT_KIND and not has_number


def _state_columns(path: Path, layout: Layout) -> tuple[Field, ...]:
    """The columns whose first rows hold only words for states, each named by its kind."""
    if layout.has_payloads:
        return ()
    rows = first_rows(path, layout)
    fields = []
    for column in layout.columns:
        if column.at in (layout.device, layout.kind, *layout.tags):
            continue
        cells = map(value_parser(layout, column), (row[column.at] for row in rows))
        words = {str(cell).casefold() for cell in cells if cell is not None and not is_marker(str(cell))}
        if words and words <= STATES.keys():
            kind, _unit = heading_of(layout.names[column.at])
            fields.append(Field(kind, column.at))
    return tuple(fields)
