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

    def collector(self) -> Collector:
        """The operator's collector, which shows its keys to this watch."""
        operator = self._operator
        if isinstance(operator, Grouping):
            return Grouping(operator.key_parts, operator.columns, self.filter, operator.windows).collector()
        assert isinstance(operator, Functions)
        return Functions(self._map, operator.reducer, operator.combiner).collector()

    def begin_file(self, layout: Layout | None) -> None:
        self._table_units = None
        if layout and not layout.has_payloads:
            self._table_units = {(device, kind): unit for device, kind, unit in units_as_read(layout) if unit}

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
            if not takes_numbers(column.aggregate) or column.value(record) is None:
                continue
            if column.value is VALUE or _depends_on_value(column.value, record):
                self._add(record, (*grouping.key(record), column.name))
        return True

    def _pairs(self, record: Record) -> list[Any]:
        assert isinstance(self._operator, Functions)
        return list(self._operator.mapper(record) or ())

    def _map(self, record: Record) -> Iterator[Any]:
        pairs = self._pairs(record)
        yield from pairs  # first, so that the collector reports a bad one
        if not pairs or not _depends_on_value(self._pairs, record):
            return
        for key, _ in pairs:
            if isinstance(key, tuple) and record.device in key:  # its numbers are usually windows
                self._add(record, tuple(part for part in key if isinstance(part, str)))
            else:
                self._add(record, key)

    def _add(self, record: Record, key: keys.Key) -> None:
        unit = self._unit_of(record)
        for kind, by_unit in self._hashes.items():
            if unit and (kind == record.kind or fnmatchcase(record.kind, kind)):
                hashes = by_unit.setdefault(unit, set())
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


def _depends_on_value(function: Callable[[Record], Any], record: Record) -> bool:
    """Whether a much larger or smaller value changes the result. If it only counts readings, it does not."""
    value = copy(record).value  # the record itself must show whether the job has read its value
    if type(value) not in (int, float):
        return False
    with Counters():  # the job's own counters must not count these calls
        for other in (_LARGE, -_LARGE):
            trial = copy(record)
            trial.fields = {name: other if cell == value else cell for name, cell in trial.fields.items()}
            trial.value = other
            try:
                if function(trial) != function(record):
                    return True
            except Exception:  # the job's code rejects that value
                return True
    return False
