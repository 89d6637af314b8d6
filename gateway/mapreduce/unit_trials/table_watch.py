"""Tries a job on the series that a table or an import has converted. `expectation` has the rule.

A task first reports those series. When it is repeated, it compares its own with those of all tasks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import cache, partial
from math import frexp, isfinite

from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import Functions, Operator
from gateway.mapreduce.model.payload_units import value_field
from gateway.mapreduce.model.records import AnyRecord, Record
from gateway.mapreduce.model.unit_evidence import Verdict
from gateway.mapreduce.model.units import WrittenSeries, sample_of
from gateway.mapreduce.unit_trials.equivalence import changing_numbers, numbers_in
from gateway.mapreduce.unit_trials.expectation import (
    compare_operands,
    compare_series,
    outline_of,
    repeats_conversion,
    trial_quantities,
)
from gateway.mapreduce.unit_trials.proofs import Rows
from gateway.mapreduce.unit_trials.thresholds import has_joint_threshold, has_lone_threshold
from gateway.mapreduce.unit_trials.value_trials import Trials, hash_of, origin_of, outputs_of
from underlay.data.meaning import convert

_FACTORS = (0.001, 1, 1000)
_TRIED_MAX = 8
"""After this many series of one kind and unit, a task tries only those with a new outline."""


class TableWatch:
    """Keeps a record of each series. `kinds` has the series to compare with, if the task is repeated."""

    def __init__(self, operator: Operator, kinds: Mapping[str, Sequence[WrittenSeries]]) -> None:
        self._operator = operator
        self._kinds = kinds
        self._records = defaultdict[str, dict[object, Record]](dict)
        self._settled: set[object] = set()
        self._from_store = False
        self._ranges = defaultdict[object, dict[object, tuple[float, float]]](dict)
        """For each converted series, the least and the greatest value in each range of about 2%."""

    def watched(self, records: Iterable[AnyRecord], *, from_store: bool) -> Iterator[AnyRecord]:
        self._from_store = from_store
        for record in records:
            if isinstance(record, Record) and (record.conversion or record.kind in self._kinds):
                self._add(record)
            yield record

    def series(self) -> dict[str, tuple[WrittenSeries, ...]]:
        return {
            kind: sample_of(_series_of(self._operator, one) for one in records.values() if one.conversion)
            for kind, records in self._records.items()
        }

    def verdicts(self) -> dict[str, tuple[Verdict, ...]]:
        with Counters():  # the job's own counters must not count these calls
            return {kind: tuple(sorted(set(self._try_kind(kind)))) for kind in self._kinds}

    def _add(self, record: Record) -> None:
        key = _key_of(record)
        if record.kind in self._kinds and record.conversion and len(set(record.conversion)) > 1:
            self._note_value(record)
        if key in self._settled:
            return
        with Counters():
            sample = _copy(record)
            if type(sample.value) not in (int, float):
                return
            self._records[record.kind][key] = sample
            # Trials need a record that passes the job's filters, such as one on the time.
            if record.kind not in self._kinds or outputs_of(self._operator, _copy(record)):
                self._settled.add(key)

    def _note_value(self, record: Record) -> None:
        value = vars(record)["value"] if "value" in vars(record) else copy(record).value
        if type(value) in (int, float) and isfinite(value):
            fraction, exponent = frexp(value)
            ranges, size = self._ranges[_key_of(record)], (int(fraction * 64), exponent)
            low, high = ranges.get(size, (value, value))
            ranges[size] = min(low, value), max(high, value)

    def _try_kind(self, kind: str) -> Iterator[Verdict]:
        known = self._kinds[kind]
        for target in sorted({series.target for series in known if series.is_converted}):
            local = [(_series_of(self._operator, one, target), one) for one in self._records[kind].values()]
            local = [(series, record) for series, record in local if series.target == target]
            others = sample_of(one for one in (*known, *dict(local)) if one.target == target)
            tried = defaultdict[str, int](int)
            untried = defaultdict[tuple[str, int], set[float]](set)
            for series, record in local:
                untried[series.origin.unit, series.outline].update(*self._ranges[_key_of(record)].values())
            for series, record in local:
                real = untried.pop((series.origin.unit, series.outline), None)
                if real is not None or tried[series.origin.unit] < _TRIED_MAX:
                    verdicts = list(self._try_series(series, record, others, sorted(real or ())))
                    if verdicts:
                        tried[series.origin.unit] += 1
                    yield from verdicts

    def _try_series(
        self, own: WrittenSeries, record: Record, known: Sequence[WrittenSeries], real: Sequence[float]
    ) -> Iterator[Verdict]:
        unit, target = own.origin.unit, own.target
        quantities = trial_quantities(target, record.value)
        names = _value_names(record)
        trials = {own: Trials(self._operator, record, names)}
        for other in known:
            moved = copy(record)
            if other.origin.device == record.device:
                if other.origin.unit == unit:
                    continue
                moved.t_event = other.t_event  # only the time tells the units of one device apart
            trials[other] = Trials(self._operator, moved, names).with_origin(other.origin, other.factors)

        @cache
        def results(
            series: WrittenSeries, place: int, in_unit: str, growth: tuple[float, ...] = (1, 1.01)
        ) -> Rows:
            values = [
                [convert(quantity * step, target, in_unit) for step in growth] for quantity in quantities
            ]
            return changing_numbers(trials[series].results(values, place))

        def probe(series: WrittenSeries, place: int, values: Sequence[Sequence[float]]) -> Rows:
            leaves = trials[series].results(values, place)
            return [
                [row[0], len(one), *row[1:]]
                for row, one in zip(changing_numbers(leaves), leaves, strict=False)
            ]

        def formula(place: int, other_unit: str, value: float, other_value: float) -> list[float]:
            values = {unit: value, other_unit: other_value}
            operands = [(trials[one], values.get(one.origin.unit, value)) for one in trials if one != own]
            return numbers_in(trials[own].joint_result(value, operands, place))

        others = [series for series in trials if series.origin.unit != unit]
        written = [convert(value, target, unit) for value in real]
        # An import stores every temperature in °C, so that conversion is no sign of mixed units.
        is_mixed = bool(others) or not (self._from_store and target == "°C")
        for place in _places(trials[own], [*quantities, *real, *written]):
            if real and is_mixed:
                probes = [partial(probe, other, place) for other in others]
                if has_lone_threshold(partial(probe, own, place), probes, real, unit, target):
                    yield "doubt" if others else "repeats"  # another task may have a series to compare with
            if repeats_conversion(results(own, place, target, (1,)), quantities, unit, target):
                yield "repeats"
            for other in others:
                one, another = partial(results, own, place), partial(results, other, place)
                yield from sorted(compare_series(one, unit, another, other.origin.unit, target))
            if self._is_operand(trials[own], [trials[other] for other in others], record.value, place):
                for other_unit in sorted({other.origin.unit for other in others}):
                    joint = partial(formula, place, other_unit)
                    if not joint(quantities[-1], 2 * quantities[-1]):  # the reducer cannot be observed
                        yield "doubt"
                    if real and has_joint_threshold(joint, real, unit, target):
                        yield "doubt"
                    yield from sorted(compare_operands(joint, unit, other_unit, target))

    def _is_operand(self, own: Trials, others: Sequence[Trials], value: float, place: int) -> bool:
        """Whether the reducer can tell a series from the others, and computes nothing from one alone."""
        output = own.outputs(value).get(place)
        if not isinstance(self._operator, Functions) or output is None:
            return False
        for other in others:
            key, tagged = other.outputs(value).get(place, output)
            if key == output[0] and tagged != output[1]:
                return not (own.reduces_alone(value, place) and other.reduces_alone(value, place))
        return False


def _key_of(record: Record) -> object:
    return record.kind, record.device, record.conversion


def _value_names(record: Record) -> list[str]:
    cells = record.fields.items()
    copies = [name for name, cell in cells if name in record.added_fields and cell is record.value]
    return [value_field(record), *copies]


def _places(trials: Trials, values: Sequence[float]) -> list[int]:
    return sorted({place for value in values for place in trials.outputs(value)})


def _outline(operator: Operator, record: Record, target: str) -> int:
    trials = Trials(operator, record, _value_names(record))
    quantities = trial_quantities(target, 1.0)
    values = [[quantity, quantity * 1.01] for quantity in quantities]
    with Counters():
        places = _places(trials, [*quantities, record.value])
        return hash_of([outline_of(changing_numbers(trials.results(values, place))) for place in places])


def _series_of(operator: Operator, record: Record, default_unit: str = "") -> WrittenSeries:
    unit, target = record.conversion or (default_unit, default_unit)
    factors = [
        (str(name), cell) for name, cell in record.fields.items() if cell in _FACTORS and cell is not True
    ]
    # Without a default unit, the job may turn out to read nothing that was converted, and need no trials.
    outline = _outline(operator, record, target) if default_unit or unit != target else 0
    return WrittenSeries(origin_of(record, unit), target, record.t_event, tuple(factors), outline)


def _copy(record: Record) -> Record:
    duplicate = copy(record)
    duplicate.fields = duplicate.fields.copy()
    return duplicate
