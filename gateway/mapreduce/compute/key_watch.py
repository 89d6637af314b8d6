"""Follows each unit of a kind through a repeated map task, after the first run has found several.

What it records depends on its `Purpose`. It never calls a user's code.
"""

from __future__ import annotations

import re
from array import array
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from fnmatch import fnmatchcase
from itertools import combinations
from typing import Literal

import numpy as np
from xxhash import xxh3_64_intdigest

from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.records import AnyRecord, Record
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.payload_units import stated_unit, value_field
from gateway.mapreduce.inputs.units import UnitUse
from gateway.mapreduce.model.getters import names_of_fields, unwrapped
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Collector
from gateway.mapreduce.model.outputs import outputs_of
from gateway.mapreduce.model.query import ATTRIBUTES, VALUE
from gateway.meaning import unit_name
from gateway.tables.checking.units import heading_unit, units_as_read
from gateway.tables.columns.headings import heading_of
from gateway.tables.layout import Layout

KEYS_MAX = 20_000
"""The number of keys that a task may report, so that its report fits in a value of the store."""
_ANY = ""
"""Stands for every device or every kind."""
_WORD = re.compile(r"""[^\s'"()\[\]{},;:|=_]+""")

Purpose = Literal["clashes", "units in keys", "user code"]
"""What a watch finds out about each unit.

- `clashes`: which keys of the result it reaches. A key with both W and VA stops the job.
- `units in keys`: whether a key names it. If none does, the readings are converted.
- `user code`: only whether the job's code accepts a reading in it. The job must then state its `units`.
"""


class KeyWatch:
    """Collects a map task's `UnitUse` for each unit of some kinds."""

    def __init__(self, job: Job, kinds: Sequence[str], purpose: Purpose) -> None:
        self._job = job
        self._operator = job.does
        self._kinds = kinds
        self._purpose = purpose
        self._table_units: dict[tuple[str, str], str] | None = None
        """By device and kind, either of which may be `_ANY`. None while the records have payloads."""
        self._columns: list[tuple[str, str, str]] = []
        self._value_names: list[str] = []
        """What the job calls the table's column of values."""
        self._destinations: dict[tuple[str, str], array[int]] = defaultdict(lambda: array("Q"))
        """The hashes of the keys, by kind and unit."""
        self._is_in_key = defaultdict[tuple[str, str], bool](bool)
        """Whether some key names the unit, by kind and unit."""

    def watching(self, collector: Collector) -> Collector:
        """Make a collector show its records to this watch."""
        return _WatchedCollector(collector, self)

    def begin_file(self, layout: Layout | None, names: Sequence[str]) -> None:
        self._table_units = None
        self._columns = []
        self._value_names = []
        if layout and not layout.has_payloads:
            self._table_units = {(device, kind): unit for device, kind, unit in units_as_read(layout) if unit}
            self._columns = list(column_units(layout, names))
            if layout.value and not layout.wide:
                fields = (*layout.fields, *layout.named)
                self._value_names = [field.name for field in fields if field.at == layout.value.at]

    def add(self, record: Record) -> None:
        with Counters(), suppress(keys.BadKey):  # the job's own counters must not count these calls
            for names, kind, unit in self._numbers(record):
                for pattern in self._kinds:
                    if kind == pattern or fnmatchcase(kind, pattern):
                        self._add_number(record, names, pattern, unit)

    def report(self) -> dict[str, dict[str, UnitUse]]:
        uses: dict[str, dict[str, UnitUse]] = {kind: {} for kind in self._kinds}
        for (kind, unit), is_in_key in self._is_in_key.items():
            uses[kind][unit] = UnitUse(is_in_key=is_in_key)
        for (kind, unit), hashes in _sample(self._destinations).items():
            uses[kind][unit] = UnitUse(destinations=tuple(hashes))
        return uses

    def _add_number(self, record: Record, names: tuple[str, ...], kind: str, unit: str) -> None:
        operator = self._operator
        if self._purpose == "user code":
            self._is_in_key[kind, unit] = True  # it may be, so nothing is converted
        elif self._purpose == "units in keys":
            keys_text = " ".join(repr(key) for key, _ in outputs_of(operator, record).values())
            self._is_in_key[kind, unit] |= unit in map(unit_name, _WORD.findall(keys_text))
        elif isinstance(operator, Grouping):
            for place, (key, _) in outputs_of(operator, record).items():
                if _reads_number(operator.columns[place].value, record, names):
                    for cell in self._cells(operator, key, place, record.t_event):
                        key_hash = xxh3_64_intdigest(ascii(keys.pack(cell)).encode())
                        self._destinations[kind, unit].append(key_hash)

    def _cells(self, grouping: Grouping, key: keys.Key, place: int, t_event: float) -> list[keys.Key]:
        """The parts of the result in which an output is combined with others."""
        filling = self._job.filling
        if not takes_numbers(grouping.columns[place].aggregate):
            return []
        # A value that is carried into other windows can meet any value of its key.
        is_carried = filling is not None and filling.method in ("previous", "last", "linear")
        if grouping.windows is None or grouping.time_weighted or is_carried:
            return [(key, place)]
        return [(key, place, start) for start in grouping.windows.starts(t_event)]

    def _numbers(self, record: Record) -> Iterator[tuple[tuple[str, ...], str, str]]:
        """The fields, kind and unit of each number that has a unit."""
        value_unit = self._unit_of(record) if type(record.value) in (int, float) else None
        if value_unit:
            added = [name for name in record.added_fields if self._is_value(record, name)]
            yield (value_field(record), *self._value_names, *added), record.kind, value_unit
        for name, kind, unit in self._columns:
            if type(record.fields.get(name)) in (int, float):
                yield (name,), kind, unit

    def _is_value(self, record: Record, name: str) -> bool:
        """Whether an added field is a stored reading's value, and not another cell of its imported row."""
        kinds = [imported.kind for imported in self._job.imported.kinds if imported.name == name]
        if kinds and record.kind not in (name, *kinds):
            return False
        return record.fields[name] is record.value

    def _unit_of(self, record: Record) -> str | None:
        units = self._table_units
        if units is None:
            return stated_unit(record)
        device, kind = record.device, record.kind
        return (
            units.get((device, kind))
            or units.get((_ANY, kind))
            or units.get((device, _ANY))
            or units.get((_ANY, _ANY))
        )


def column_units(layout: Layout, names: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """The name, kind and unit of each column that a job names, if it has the unit of its heading."""
    if layout.units or layout.unit >= 0:  # the values are converted, or each row states its unit
        return
    fields = layout.named if layout.wide else (*layout.fields, *layout.named)
    for field in fields:
        if field.name in names and field.unit:
            kind = heading_of(layout.names[field.at])[0]
            yield field.name, kind, heading_unit(layout, field)


def _reads_number(getter: object, record: Record, names: Sequence[str]) -> bool:
    """Whether a built-in getter reads the number in the fields `names`."""
    if getter is not VALUE and getter in ATTRIBUTES.values():
        return False
    fields = names_of_fields(unwrapped(getter)) or (value_field(record),)
    return any(field in names for field in fields)


def _sample(by_unit: Mapping[tuple[str, str], array[int]]) -> dict[tuple[str, str], list[int]]:
    """Limit the key hashes that are reported for each kind and unit.

    Every task keeps the lowest hashes, so that the tasks' samples overlap. If two units of a kind share keys,
    one of those keys is always kept.
    """
    hashes = {group: np.unique(key_hashes) for group, key_hashes in by_unit.items()}
    reported = {group: key_hashes[: KEYS_MAX // len(hashes)].tolist() for group, key_hashes in hashes.items()}
    for one, other in combinations(hashes, 2):
        kind, _ = one
        other_kind, _ = other
        if kind == other_kind:
            shared = np.intersect1d(hashes[one], hashes[other])[:1].tolist()
            reported[one] += shared
            reported[other] += shared
    return reported


class _WatchedCollector:
    def __init__(self, collector: Collector, watch: KeyWatch) -> None:
        self._collector = collector
        self._watch = watch
        self.size_bytes = 0

    def take(self, record: AnyRecord) -> None:
        assert isinstance(record, Record)
        original = _copy(record)
        self._collector.take(record)
        self.size_bytes = self._collector.size_bytes
        self._watch.add(original)

    def drain(self) -> Iterator[Pair]:
        self.size_bytes = 0
        return self._collector.drain()


def _copy(record: Record) -> Record:
    """Copy a record, because the original must show whether the job itself has decoded it."""
    duplicate = copy(record)
    duplicate.fields = duplicate.fields.copy()
    return duplicate
