"""Collects evidence on whether a job combines values of different units, such as °C and °F.

For each unit, it records what the job's code does with a value (`value_trials`), and which keys of the result
the value reaches. `model.unit_evidence` draws the conclusions.

A *treatment* is a hash of how an output changes with the value. A *place* is the number of that output. An
*origin* is the device and the labels of a reading in some unit.
"""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from fnmatch import fnmatchcase
from itertools import combinations

import numpy as np

from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Collector, Grouping
from gateway.mapreduce.model.payload_units import stated_unit, value_field
from gateway.mapreduce.model.records import AnyRecord, Record
from gateway.mapreduce.model.sorted_runs import Pair
from gateway.mapreduce.model.unit_evidence import UnitUse
from gateway.mapreduce.model.units import OPERANDS_MAX, Origin, Watch
from gateway.mapreduce.model.usage import may_read_payloads
from gateway.mapreduce.unit_trials.equivalence import Equivalence, equivalence
from gateway.mapreduce.unit_trials.value_trials import (
    UNKNOWN_ORIGIN,
    Treatment,
    Trials,
    hash_of,
    origin_of,
    outputs_of,
)
from underlay.data.meaning import base_unit, convert, unit_name
from underlay.data.tables.checking.units import units_as_read
from underlay.data.tables.columns.headings import heading_of
from underlay.data.tables.layout import Layout

KEYS_MAX = 20_000
"""The number of keys that a task may report, so that its report fits in a value of the store."""
_OUTLINES_MAX = 50
"""The most outlines (`Trials.outline`) that are examined for one series.

Without a limit, a factor that changes with every record would need trials for every record.
"""
_TRIES_MAX = 10
"""How often `equivalence` examines an output that does not respond, as with a weight of 0."""
_ANY = ""
"""Stands for every device or every kind."""


class KeyWatch:
    """Collects a map task's `UnitUse` for each unit of some kinds."""

    def __init__(self, job: Job, kinds: Mapping[str, Watch]) -> None:
        self._job = job
        self._operator = job.does
        self._kinds = kinds
        self._has_code = may_read_payloads(self._operator)
        self._table_units: dict[tuple[str, str], str] | None = None
        """By device and kind, either of which may be `_ANY`. None while the records have payloads."""
        self._columns: list[tuple[str, str, str]] = []
        self._value_names: list[str] = []
        """What the job calls the table's column of values."""
        self._treatments = defaultdict[object, dict[object, dict[int, Treatment]]](dict)
        """By series, outline and output."""
        self._verdicts: dict[object, bool] = {}
        """The results of `Trials.is_interchangeable`, by series and output."""
        self._operands = defaultdict[str, dict[tuple[str, str], Origin]](dict)
        self._attempts = Counter[object]()
        self._tries = Counter[object]()
        self._equivalences: dict[object, Equivalence | None] = {}
        self._quantities = defaultdict[tuple[str, str], set[int]](set)
        self._reached: dict[tuple[str, str], array[int]] = defaultdict(lambda: array("Q"))
        self._unproven_at: dict[tuple[str, str], array[int]] = defaultdict(lambda: array("Q"))
        self._interchangeable_at: dict[tuple[str, str], array[int]] = defaultdict(lambda: array("Q"))
        self._scales = defaultdict[tuple[str, str], set[int]](set)
        self._destinations: dict[tuple[str, str], array[int]] = defaultdict(lambda: array("Q"))
        self._varying: set[tuple[str, str]] = set()
        self._needs_origin: set[tuple[str, str]] = set()
        """This and the seven attributes above are keyed by kind and unit."""

    def collector(self) -> Collector:
        """The operator's collector, which shows its records to this watch."""
        return _WatchedCollector(self._operator.collector(), self)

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
        destinations = _sample(self._destinations)
        interchangeable_at = _sample(self._interchangeable_at)
        reached = _sample(self._reached)
        unproven_at = _sample(self._unproven_at)
        uses: dict[str, dict[str, UnitUse]] = {kind: {} for kind in self._kinds}
        for (kind, unit), scales in self._scales.items():
            lowest = sorted(scales)[: KEYS_MAX // len(self._scales)]
            uses[kind][unit] = UnitUse(
                scales=tuple(lowest),
                destinations=tuple(destinations.get((kind, unit), ())),
                interchangeable_at=tuple(interchangeable_at.get((kind, unit), ())),
                varies=(kind, unit) in self._varying,
                needs_origin=(kind, unit) in self._needs_origin,
                quantities=tuple(sorted(self._quantities[kind, unit])[:_OUTLINES_MAX]),
                tried_operands=bool(self._kinds[kind].operands),
                reached=tuple(reached.get((kind, unit), ())),
                unproven_at=tuple(unproven_at.get((kind, unit), ())),
            )
        return uses

    def operands(self) -> dict[str, tuple[Origin, ...]]:
        return {kind: tuple(by_series.values()) for kind, by_series in self._operands.items()}

    def _add_number(self, record: Record, names: tuple[str, ...], kind: str, unit: str) -> None:
        trials = Trials(self._operator, record, names)
        outline = trials.outline() if self._has_code else None
        scales = self._scales[kind, unit]
        if (kind, unit) not in self._needs_origin and trials.needs_origin(unit):
            self._needs_origin.add((kind, unit))
        if self._has_code:
            self._exchange_origins(trials, record, names, kind, unit)
        # The true value comes last, in case the code remembers the previous one.
        outputs = outputs_of(self._operator, _copy(record))
        operands = self._operands[kind]
        if outputs and (unit, record.device) not in operands and len(operands) <= OPERANDS_MAX:
            operands[unit, record.device] = origin_of(record, unit)
        device = record.device if self._has_code else _ANY
        treatments_by_case = self._treatments[device, record.kind, names, unit]
        case = (outline, *outputs)
        if case not in treatments_by_case and len(treatments_by_case) < _OUTLINES_MAX:
            treatments = treatments_by_case[case] = trials.treatments(unit)
            known_treatments = [other for other in treatments_by_case.values() if other]
            if treatments and any(other != treatments for other in known_treatments):
                # The code treats the values of one series in more than one way.
                self._varying.add((kind, unit))
            # End with the true value again, after these trials.
            outputs_of(self._operator, _copy(record))
        for place, treatment in treatments_by_case.get(case, {}).items():
            scales.add(treatment.scale)
            if treatment.role is not None and place in outputs:
                key, _ = outputs[place]
                for cell in self._cells(key, place, record.t_event):
                    self._destinations[kind, unit].append(hash_of((keys.pack(cell), treatment.role)))

    def _exchange_origins(
        self, trials: Trials, record: Record, names: tuple[str, ...], kind: str, unit: str
    ) -> None:
        """Record the keys at which the job would treat this number alike if it came from another source.

        The number is also tried after conversion to the other units, because a filter may accept only those
        values.
        """
        other_origins = [origin for origin in self._kinds[kind].examples if origin.unit != unit]
        number = record.fields.get(names[0])
        if not isinstance(number, int | float):
            return
        convertible = [origin for origin in other_origins if base_unit(origin.unit) == base_unit(unit)]
        converted_numbers = [convert(number, unit, origin.unit) for origin in convertible]
        for value in (number, *converted_numbers):
            for place, (key, _) in trials.outputs(value).items():
                case = record.device, record.kind, names, unit, place
                if convertible and self._equivalences.get(case) is None and self._tries[case] < _TRIES_MAX:
                    self._tries[case] += 1
                    operands = [
                        one
                        for one in self._kinds[kind].operands
                        if (one.unit, one.device) != (unit, record.device)
                    ]
                    self._equivalences[case] = equivalence(
                        trials, place, value, unit, convertible, operands=operands
                    )
                evidence = self._equivalences.get(case)
                if evidence:
                    self._add_equivalence(evidence, kind, unit, self._cells(key, place, record.t_event))
                needs_trial = case not in self._verdicts and self._attempts[case] < _OUTLINES_MAX
                if value and needs_trial:
                    self._attempts[case] += 1
                    verdict = trials.is_interchangeable(value, place, [*other_origins, UNKNOWN_ORIGIN])
                    if verdict is not None:
                        self._verdicts[case] = verdict
                if self._verdicts.get(case):
                    for cell in self._cells(key, place, record.t_event):
                        self._interchangeable_at[kind, unit].append(hash_of(keys.pack(cell)))

    def _add_equivalence(self, evidence: Equivalence, kind: str, unit: str, cells: list[keys.Key]) -> None:
        hashes = [hash_of(keys.pack(cell)) for cell in cells]
        self._reached[kind, unit].extend(hashes)
        if not evidence.is_proven:
            self._unproven_at[kind, unit].extend(hashes)
        if evidence.quantities is not None:
            self._quantities[kind, unit].add(evidence.quantities)

    def _cells(self, key: keys.Key, place: int, t_event: float) -> list[keys.Key]:
        """The parts of the result in which an output is combined with others."""
        grouping, filling = self._operator, self._job.filling
        if not isinstance(grouping, Grouping):
            return [key]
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
            yield field.name, kind, unit_name(field.unit)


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
    """Copy a record for a trial.

    A job may change its record. And the record itself must show whether the job has decoded it.
    """
    duplicate = copy(record)
    duplicate.fields = duplicate.fields.copy()
    return duplicate
