"""Notes which keys get the values of each unit, for the kinds that have a clash. See `model.units`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from fnmatch import fnmatchcase
from typing import Any

from xxhash import xxh3_64_intdigest

from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import Collector, Functions, Grouping, Operator
from gateway.mapreduce.model.payload_units import stated_unit
from gateway.mapreduce.model.query import VALUE
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.units import ANY_KEY, KeysByUnit
from underlay.data.meaning import unit_name
from underlay.data.tables.headings import heading_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.units import units_as_read

KEYS_MAX = 20_000
"""For each task, so that its report fits in a value of the store."""
_LARGE = 1_000_003.7


class KeyWatch:
    """Windows do not count as part of a key, because filling and time weighting cross them."""

    def __init__(self, operator: Operator, kinds: Sequence[str]) -> None:
        self._operator = operator
        self._table_units: dict[tuple[str, str], str] | None = None
        """By device and kind, either of which may be empty. None while the records have payloads."""
        self._hashes: dict[str, dict[str, set[int]]] = {kind: {} for kind in kinds}
        self._count = 0
        self._columns: list[tuple[str, str, str]] = []

    def collector(self) -> Collector:
        """The operator's collector, which shows its keys to this watch."""
        operator = self._operator
        if isinstance(operator, Grouping):
            return Grouping(operator.key_parts, operator.columns, self.filter, operator.windows).collector()
        assert isinstance(operator, Functions)
        return Functions(self._map, operator.reducer, operator.combiner).collector()

    def begin_file(self, layout: Layout | None, names: Sequence[str]) -> None:
        self._table_units, self._columns = None, []
        if layout and not layout.has_payloads:
            self._table_units = {(device, kind): unit for device, kind, unit in units_as_read(layout) if unit}
            self._columns = list(column_units(layout, names))

    def report(self) -> dict[str, KeysByUnit]:
        return {
            kind: {unit: tuple(sorted(hashes)) for unit, hashes in by_unit.items()}
            for kind, by_unit in self._hashes.items()
        }

    def filter(self, record: Record) -> bool:
        """Apply a grouping's filter, and note the cells of the result that the record's value reaches."""
        grouping = self._operator
        assert isinstance(grouping, Grouping)
        if grouping.where is not None and not grouping.where(record):
            return False
        for column in grouping.columns:
            if takes_numbers(column.aggregate) and column.value(record) is not None:
                for hashes in self._used_by(column.value, record):
                    self._add(hashes, (*grouping.key(record), column.name))
        return True

    def _pairs(self, record: Record) -> list[Any]:
        assert isinstance(self._operator, Functions)
        return list(self._operator.mapper(record) or ())

    def _map(self, record: Record) -> Iterator[Any]:
        pairs = self._pairs(record)
        yield from pairs  # first, so that the collector reports a bad one
        for hashes in self._used_by(self._pairs, record) if pairs else ():
            for key, _ in pairs:
                if isinstance(key, tuple) and record.device in key:  # its numbers are usually windows
                    self._add(hashes, tuple(part for part in key if isinstance(part, str)))
                else:
                    self._add(hashes, key)

    def _used_by(self, function: Callable[[Record], Any], record: Record) -> Iterator[set[int]]:
        """The hashes of each watched kind and unit on which a function's result depends."""
        cells = copy(record)  # the record itself must show whether the job has read its value
        numbers = [(cells.value, record.kind, self._unit_of(cells))]
        numbers += [(cells.fields.get(name), kind, unit) for name, kind, unit in self._columns]
        for number, kind, unit in numbers:
            for pattern, by_unit in self._hashes.items():
                is_watched = kind == pattern or fnmatchcase(kind, pattern)
                if unit and is_watched and _depends_on(number, function, cells):
                    yield by_unit.setdefault(unit, set())

    def _add(self, hashes: set[int], key: keys.Key) -> None:
        hashed = xxh3_64_intdigest(keys.pack(key))
        if hashed not in hashes:
            self._count += 1
            hashes.add(hashed if self._count <= KEYS_MAX else ANY_KEY)

    def _unit_of(self, record: Record) -> str | None:
        units = self._table_units
        if units is None:
            return stated_unit(record)
        device, kind = record.device, record.kind
        return (
            units.get((device, kind))
            or units.get(("", kind))
            or units.get((device, ""))
            or units.get(("", ""))
        )


def column_units(layout: Layout, names: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """The name, kind and unit of each column that a job names, if it has the unit of its heading."""
    for field in layout.named if layout.wide else (*layout.fields, *layout.named):
        if field.name in names and field.unit and not layout.units and layout.unit < 0:
            yield field.name, heading_of(layout.names[field.at])[0], unit_name(field.unit)


def _depends_on(value: Any, function: Callable[[Record], Any], record: Record) -> bool:
    """Whether a much larger or smaller value changes the result. If it only counts readings, it does not."""
    if type(value) not in (int, float):
        return False
    if function is VALUE:
        return bool(value == record.value)
    with Counters():  # the job's own counters must not count these calls
        for other in (_LARGE, -_LARGE):
            trial = copy(record)
            trial.fields = {name: other if cell == value else cell for name, cell in trial.fields.items()}
            if record.value == value:
                trial.value = other
            try:
                if function(trial) != function(record):
                    return True
            except Exception:  # the job's code rejects that value
                return True
    return False
