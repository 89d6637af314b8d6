"""Lets a record supply any column of its row when a job asks for it."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from gateway.mapreduce.model.inputs import as_bad_file
from gateway.mapreduce.model.lookups import Lookups
from gateway.mapreduce.model.records import Record
from underlay.data.tables.cells import EMPTY_CELLS, value_parser
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.views import column_called

_NO_COLUMNS = ("", "value", EMPTY_CELLS)
"""These names have a meaning of their own in a record."""


class Columns:
    """Finds and parses the columns of one table. `viewed` is its layout as the job reads it."""

    def __init__(self, layout: Layout, viewed: Layout, lookups: Lookups) -> None:
        self._layout = layout
        self._viewed = viewed
        self._lookups = lookups
        self._called = lru_cache(maxsize=1024)(self._find)
        self.parser = lru_cache(maxsize=1024)(lambda field: value_parser(layout, field))

    def called(self, name: object) -> Field | None:
        """The column for a name that a record's fields lack."""
        if not isinstance(name, str) or name in _NO_COLUMNS:
            return None
        field = self._called(name)
        if field:
            self._lookups.on_column(self._viewed, field)
        else:
            self._lookups.on_absent(name)
        return field

    def completed(self, record: Record, cells: list[str]) -> Record:
        """Give a record access to the other cells of a file's row."""
        record.fields = RowFields.of(record.fields, self, lambda field: self.parser(field)(cells[field.at]))
        return record

    def _find(self, name: str) -> Field | None:
        with as_bad_file():
            return column_called(self._layout, name)


class RowFields(dict[str, Any]):
    """A record's fields. `[]`, `get` and `in` also find the other columns, but do not add them."""

    __slots__ = ("_cell", "_columns")
    _columns: Columns
    _cell: Callable[[Field], Any]

    @classmethod
    def of(cls, fields: dict[str, Any], columns: Columns, cell: Callable[[Field], Any]) -> RowFields:
        row = cls(fields)
        row._columns = columns
        row._cell = cell
        return row

    def __missing__(self, name: str) -> Any:
        field = self._columns.called(name)
        if field is None:
            raise KeyError(name)
        return self._cell(field)

    def __contains__(self, name: Any) -> bool:
        return dict.__contains__(self, name) or self._columns.called(name) is not None

    def get(self, name: str, default: Any = None) -> Any:
        try:
            return self[name]
        except KeyError:
            return default

    def copy(self) -> RowFields:
        return self.of(self, self._columns, self._cell)

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)
