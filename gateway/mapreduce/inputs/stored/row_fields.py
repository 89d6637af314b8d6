"""Lets a record supply any column of its row when a job asks for it."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import as_bad_file
from gateway.mapreduce.inputs.stored.lookups import Lookups
from gateway.tables.columns.views import column_called
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import EMPTY_CELLS, value_parser

_NO_COLUMNS = ("", "value", EMPTY_CELLS)
"""These names have a meaning of their own in a record."""
_Cells = list[str] | Callable[[Field], Any]
"""The texts of a file's row, or a function that gives the value in a column."""


class Columns:
    """Finds and parses the columns of one table. `viewed` is its layout as the job reads it."""

    def __init__(self, layout: Layout, viewed: Layout, lookups: Lookups) -> None:
        self._layout = layout
        self._viewed = viewed
        self.lookups = lookups
        self._deciding = lookups.deciding_attributes(viewed)
        self._watching: Callable[[type], type[Record]] = lru_cache(self._subclass)
        self._called = lru_cache(maxsize=1024)(self._find)
        self.parser = lru_cache(maxsize=1024)(lambda field: value_parser(layout, field))

    def called(self, name: object) -> Field | None:
        """The column for a name that a record's fields lack."""
        if not isinstance(name, str) or name in _NO_COLUMNS:
            return None
        field = self._called(name)
        if field:
            self.lookups.on_column(self._viewed, field)
        else:
            self.lookups.on_absent(name)
        return field

    def attached(self, record: Record, cells: _Cells) -> Record:
        """Make a record get its other columns from `cells`, and report what the job reads."""
        # This runs for every record, so it creates one object and calls no helper.
        record.fields = fields = RowFields(record.fields)
        fields._columns = self
        fields._cells = cells
        if self._deciding:
            record.__class__ = self._watching(type(record))
        return record

    def _subclass(self, base: type[Record]) -> type[Record]:
        """A class that reports reads of the deciding attributes. Other records do not pay for that."""

        def plain(record: Record) -> Record:
            unwatched = object.__new__(base)
            unwatched.__dict__ = vars(record)
            return unwatched

        def reduce(record: Record) -> tuple[Any, ...]:
            self.lookups.on_copy(self._viewed)
            return object.__new__, (base,), vars(record)

        members: dict[str, Any] = {name: self._property(base, name) for name in self._deciding}
        members["__reduce__"] = reduce
        # Printing a whole record does not count as reading its attributes.
        members["__repr__"] = lambda record: repr(plain(record))
        members["__str__"] = lambda record: str(plain(record))
        return type(base.__name__, (base,), members)

    def _property(self, base: type[Record], name: str) -> property:
        def read(record: Record) -> Any:
            self.lookups.on_attribute(self._viewed, name)
            if name in vars(record):
                return vars(record)[name]
            return getattr(base, name).__get__(record)  # a cached property

        return property(read, lambda record, value: vars(record).update({name: value}))

    def _find(self, name: str) -> Field | None:
        with as_bad_file():
            return column_called(self._layout, name)


def _listing(method: Callable[[Any], Any]) -> Any:
    """Wrap a method of `dict` whose result depends on which columns the job names."""

    def reported(fields: RowFields) -> Any:
        fields._columns.lookups.on_listing()
        return method(fields)

    return reported


class RowFields(dict[str, Any]):
    """A record's fields. `[]`, `get` and `in` also find the other columns, but do not add them."""

    __slots__ = ("_cells", "_columns")
    _columns: Columns
    _cells: _Cells

    __iter__ = _listing(dict.__iter__)
    __len__ = _listing(dict.__len__)
    items = _listing(dict.items)
    keys = _listing(dict.keys)
    values = _listing(dict.values)

    def __bool__(self) -> bool:
        return dict.__len__(self) > 0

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
