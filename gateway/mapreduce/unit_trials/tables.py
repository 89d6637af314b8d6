"""Finds code whose factors by device would repeat the conversion that a table has already had."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import permutations

from gateway.mapreduce.model.counters import Counters
from gateway.mapreduce.model.operators import Operator
from gateway.mapreduce.model.payload_units import value_field
from gateway.mapreduce.model.records import AnyRecord, Record
from gateway.mapreduce.unit_trials.proofs import differ_by_calibration
from gateway.mapreduce.unit_trials.value_trials import Trials
from underlay.data.meaning import convert

VALUES = (1037.0, 2074.0)
SERIES_MAX = 50


def repeated_conversion(results: Iterable[Sequence[float]], targets: Mapping[str, str]) -> tuple[str, ...]:
    """The two units by whose factor the results differ, if any. Each result is a device's for `VALUES`."""
    changing = sorted({tuple(result) for result in results if len(set(result)) == len(VALUES)})
    for one, other in permutations(changing, 2):
        for unit, target in targets.items():
            converted = [[convert(number, unit, target)] for number in one]
            if differ_by_calibration(converted, [[number] for number in other], unit, target):
                return target, unit
    return ()


class TableSample:
    """The first record of each series in a task's converted tables."""

    def __init__(self) -> None:
        self._records: dict[str, dict[str, Record]] = {}
        self._targets: dict[str, dict[str, str]] = {}

    def watched(
        self, records: Iterable[AnyRecord], units: Mapping[str, dict[str, str]]
    ) -> Iterator[AnyRecord]:
        for record in records:
            if isinstance(record, Record) and (targets := units.get(record.kind) or units.get("")):
                by_device = self._records.setdefault(record.kind, {})
                if record.device not in by_device and len(by_device) < SERIES_MAX:
                    sample = by_device[record.device] = copy(record)
                    sample.fields = sample.fields.copy()
                    self._targets.setdefault(record.kind, {}).update(targets)
            yield record

    def converted_twice(self, operator: Operator) -> tuple[str, tuple[str, ...]] | None:
        """A kind and two of its units, if the job converts between them again."""
        for kind, by_device in self._records.items():
            results: dict[int, dict[str, list[float]]] = {}
            for device, record in by_device.items():
                trials = Trials(operator, record, (value_field(record),))
                with Counters():  # the job's own counters must not count these calls
                    outputs = [output for value in VALUES for output in trials.outputs(value).items()]
                for place, (_, number) in outputs:
                    if isinstance(number, int | float):
                        results.setdefault(place, {}).setdefault(device, []).append(number)
            for numbers in results.values():
                if units := repeated_conversion(numbers.values(), self._targets[kind]):
                    return kind, units
        return None
