"""Notes which keys get the values of each unit, for the kinds that have a clash. See `model.units`.

Code may also convert a value by its device, or tag it for the reducer. So each key is noted together with the
value's *treatment*: what the code makes of some test numbers in its place. Only units that reach one key with
the same treatment are mixed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from fnmatch import fnmatchcase
from itertools import zip_longest
from typing import Any

from xxhash import xxh3_64_intdigest

from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import Collector, Functions, Grouping, Operator
from gateway.mapreduce.model.payload_units import stated_unit
from gateway.mapreduce.model.query import VALUE
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.units import KeysByUnit
from underlay.data.meaning import unit_name
from underlay.data.tables.headings import heading_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.units import units_as_read

KEYS_MAX = 50_000
"""A task with more reports the smallest hashes, so that its report fits in a value of the store."""
_TEST_NUMBERS = (1_000_003.7, 1.7, -1_000_003.7)


class KeyWatch:
    """A window is part of a key, unless the job `crosses_windows` by filling or weighting by time."""

    def __init__(self, operator: Operator, kinds: Sequence[str], *, crosses_windows: bool) -> None:
        self._crosses_windows = crosses_windows
        self._operator = operator
        self._table_units: dict[tuple[str, str], str] | None = None
        """By device and kind, either of which may be empty. None while the records have payloads."""
        self._hashes: dict[str, dict[str, set[int]]] = {kind: {} for kind in kinds}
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
        sizes = [len(hashes) for by_unit in self._hashes.values() for hashes in by_unit.values()]
        limit = KEYS_MAX // len(sizes) if sum(sizes) > KEYS_MAX else KEYS_MAX
        return {
            kind: {unit: tuple(sorted(hashes)[:limit]) for unit, hashes in by_unit.items()}
            for kind, by_unit in self._hashes.items()
        }

    def filter(self, record: Record) -> bool:
        """Apply a grouping's filter, and note the cells of the result that the record's value reaches."""
        grouping = self._operator
        assert isinstance(grouping, Grouping)
        if grouping.where is not None and not grouping.where(record):
            return False
        starts: Sequence[float] = [0.0]
        if grouping.windows and not self._crosses_windows:
            starts = grouping.windows.starts(record.t_event)
        getters = dict.fromkeys(each.value for each in grouping.columns if takes_numbers(each.aggregate))
        for number, getter in enumerate(getters):
            if getter(record) is not None:
                self._note(getter, record, [(*grouping.key(record), start, number) for start in starts])
        return True

    def _pairs(self, record: Record) -> list[Any]:
        assert isinstance(self._operator, Functions)
        return list(self._operator.mapper(record) or ())

    def _map(self, record: Record) -> Iterator[Any]:
        pairs = self._pairs(record)
        yield from pairs  # first, so that the collector reports a bad one
        if pairs:
            self._note(self._emitted, record, [key for key, _ in pairs])

    def _emitted(self, record: Record) -> list[Any]:
        """The values, and the numbers in their keys, which may be the bins of a histogram."""
        return [
            ([part for part in _parts(key) if not isinstance(part, str)], value)
            for key, value in self._pairs(record)
        ]

    def _note(self, function: Callable[[Record], Any], record: Record, reached: list[keys.Key]) -> None:
        """Note the keys for each watched kind and unit on which a function's result depends."""
        cells = copy(record)  # the record itself must show whether the job has read its value
        numbers = [(cells.value, record.kind, self._unit_of(cells))]
        numbers += [(cells.fields.get(name), kind, unit) for name, kind, unit in self._columns]
        for number, kind, unit in numbers:
            for pattern, by_unit in self._hashes.items():
                is_watched = kind == pattern or fnmatchcase(kind, pattern)
                if unit and is_watched and (treatment := _treatment(number, function, cells)):
                    hashes = (xxh3_64_intdigest(keys.pack(key) + treatment.encode()) for key in reached)
                    by_unit.setdefault(unit, set()).update(hashes)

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


def _treatment(value: Any, function: Callable[[Record], Any], record: Record) -> str:
    """The texts in the result, and the numbers that follow the value. Empty if it only counts readings."""
    if type(value) not in (int, float):
        return ""
    if function is VALUE:
        return "unchanged" if value == record.value else ""
    results = []
    with Counters():  # the job's own counters must not count these calls
        for other in _TEST_NUMBERS:
            trial = copy(record)
            trial.fields = {name: other if cell == value else cell for name, cell in trial.fields.items()}
            if record.value == value:
                trial.value = other
            try:
                results.append(list(_parts(function(trial))))
            except Exception:  # the job's code rejects that value
                results.append([])
        if all(result == list(_parts(function(record))) for result in results):
            return ""
    return ascii(
        [
            (place, parts)
            for place, parts in enumerate(zip_longest(*results))
            if isinstance(parts[0], str) or parts.count(parts[0]) < len(parts)
        ]
    )


def _parts(result: Any) -> Iterator[Any]:
    if isinstance(result, dict):
        result = list(result.items())
    if isinstance(result, list | tuple):
        for part in result:
            yield from _parts(part)
    else:
        yield result
