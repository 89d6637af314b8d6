"""Tries a job on the series that a table or an import has converted. `expectation` has the rule.

A task first reports those series. When it is repeated, it compares its own with those of all tasks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import cache, partial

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
    repeats_conversion,
    trial_quantities,
)
from gateway.mapreduce.unit_trials.proofs import Rows
from gateway.mapreduce.unit_trials.value_trials import Trials, origin_of, outputs_of
from underlay.data.meaning import convert

_SERIES_MAX = 1000
"""The most series of one kind that a task remembers."""
_FACTORS = (0.001, 1, 1000)
_TRIED_MAX = 8
"""The most series of one kind and unit that a task compares with the others."""


class TableWatch:
    """Keeps a record of each series. `kinds` has the series to compare with, if the task is repeated."""

    def __init__(self, operator: Operator, kinds: Mapping[str, Sequence[WrittenSeries]]) -> None:
        self._operator = operator
        self._kinds = kinds
        self._records = defaultdict[str, dict[object, Record]](dict)
        self._settled: set[object] = set()

    def watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        for record in records:
            if isinstance(record, Record) and (record.conversion or record.kind in self._kinds):
                self._add(record)
            yield record

    def series(self) -> dict[str, tuple[WrittenSeries, ...]]:
        return {
            kind: sample_of(_series_of(record) for record in records.values() if record.conversion)
            for kind, records in self._records.items()
        }

    def verdicts(self) -> dict[str, tuple[Verdict, ...]]:
        with Counters():  # the job's own counters must not count these calls
            return {kind: tuple(sorted(set(self._try_kind(kind)))) for kind in self._kinds}

    def _add(self, record: Record) -> None:
        key = record.kind, record.device, record.conversion
        if key in self._settled or len(self._records[record.kind]) >= _SERIES_MAX:
            return
        with Counters():
            sample = _copy(record)
            if type(sample.value) not in (int, float):
                return
            self._records[record.kind][key] = sample
            # Trials need a record that passes the job's filters, such as one on the time.
            if record.kind not in self._kinds or outputs_of(self._operator, _copy(record)):
                self._settled.add(key)

    def _try_kind(self, kind: str) -> Iterator[Verdict]:
        known = self._kinds[kind]
        for target in sorted({series.target for series in known if series.is_converted}):
            local = [(_series_of(record, target), record) for record in self._records[kind].values()]
            local = [(series, record) for series, record in local if series.target == target]
            others = sample_of(one for one in (*known, *dict(local)) if one.target == target)
            tried = defaultdict[str, int](int)
            for series, record in local:
                if tried[series.origin.unit] < _TRIED_MAX:
                    verdicts = list(self._try_series(series, record, others))
                    if verdicts:
                        tried[series.origin.unit] += 1
                    yield from verdicts

    def _try_series(
        self, own: WrittenSeries, record: Record, known: Sequence[WrittenSeries]
    ) -> Iterator[Verdict]:
        unit, target = own.origin.unit, own.target
        quantities = trial_quantities(target, record.value)
        names = [
            name
            for name, cell in record.fields.items()
            if name in record.added_fields and cell is record.value
        ]
        names.insert(0, value_field(record))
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

        def formula(place: int, other_unit: str, value: float, other_value: float) -> list[float]:
            values = {unit: value, other_unit: other_value}
            operands = [(trials[one], values.get(one.origin.unit, value)) for one in trials if one != own]
            return numbers_in(trials[own].joint_result(value, operands, place))

        others = [series for series in trials if series.origin.unit != unit]
        for place in sorted({place for value in quantities for place in trials[own].outputs(value)}):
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


def _series_of(record: Record, default_unit: str = "") -> WrittenSeries:
    unit, target = record.conversion or (default_unit, default_unit)
    factors = [
        (str(name), cell) for name, cell in record.fields.items() if cell in _FACTORS and cell is not True
    ]
    return WrittenSeries(origin_of(record, unit), target, record.t_event, tuple(factors))


def _copy(record: Record) -> Record:
    duplicate = copy(record)
    duplicate.fields = duplicate.fields.copy()
    return duplicate
