"""Lets a record supply any column of its row when a job asks for it."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import as_bad_file
from gateway.tables.columns.views import column_called
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import EMPTY_CELLS, value_parser

_RESERVED_NAMES = ("", "value", EMPTY_CELLS)
"""These names have a meaning of their own in a record."""
_Cells = list[str] | Callable[[Field], Any]
"""The texts of a file's row, or a function that gives the value in a column."""


class Columns:
    """Finds and parses the columns of one table."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self.called = lru_cache(maxsize=1024)(self._find)
        self.parser = lru_cache(maxsize=1024)(lambda field: value_parser(layout, field))

    def attached(self, record: Record, cells: _Cells) -> Record:
        """Make a record get its other columns from `cells`."""
        # This runs for every record, so it creates one object and calls no helper.
        record.fields = fields = RowFields(record.fields)
        fields._columns = self
        fields._cells = cells
        return record

    def _find(self, name: object) -> Field | None:
        """The column for a name that a record's fields lack."""
        if not isinstance(name, str) or name in _RESERVED_NAMES:
            return None
        with as_bad_file():
            return column_called(self._layout, name)


class RowFields(dict[str, Any]):
    """A record's fields. `[]`, `get` and `in` also find the other columns, but do not add them."""

    __slots__ = ("_cells", "_columns")
    _columns: Columns
    _cells: _Cells

    def __missing__(self, name: str) -> Any:
        field = self._columns.called(name)
        if field is None:
            raise KeyError(name)
        if callable(self._cells):
            return self._cells(field)
        return self._columns.parser(field)(self._cells[field.at])

    def __contains__(self, name: Any) -> bool:
        return dict.__contains__(self, name) or self._columns.called(name) is not None

    def get(self, name: str, default: Any = None) -> Any:
        try:
            return self[name]
        except KeyError:
            return default

    def copy(self) -> RowFields:
        fields = RowFields(self)
        fields._columns = self._columns
        fields._cells = self._cells
        return fields

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)
