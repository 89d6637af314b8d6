"""Observes what a job's code does with a number, by running it on trial values.

This shows whether a job converts units itself. If it treats 20 °C and 20 °F alike, it does not.

A *treatment* is a hash of how an output changes with the value. Parts of the output that never change are
ignored. So a mapper that emits `(device, value)` has one treatment for all devices, while `(0, value *
FACTOR[device])` has one for each factor. It does not matter where the code is, or how it tells the devices
apart. Every task tries the same values, so their treatments can be compared.
"""

from __future__ import annotations

import dis
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import copy
from inspect import isgenerator
from types import FunctionType
from typing import Any

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.payload_units import value_field
from gateway.mapreduce.inputs.unit_evidence import UnitUse
from gateway.mapreduce.model.operators import Functions, Operator, pack_value, unpack_value
from gateway.mapreduce.model.outputs import Outputs, hash_of, outputs_of
from gateway.mapreduce.model.values import Values
from gateway.meaning import unit_name

_POSITIVE = [10 ** (step / 8) for step in range(-24, 57)]
"""From 0.001 to 10 million, close enough to tell a threshold in °C from the same one in °F."""
_VALUES = [*_POSITIVE, 0.0, -1.0, -10.0, -30.0, -100.0, -1000.0]
_GROWTH = (1, 1.01, 1.03)
"""A trial is a short series with a reading every second, so that a difference or an integral responds too."""
_WORD = re.compile(r"""[^\s'"()\[\]{},;:|=_]+""")
_PREFIX_FACTORS = (0.001, 1000)
_OUTLINES_MAX = 50
"""Per series. Without a limit, a factor that changes with every record would need trials for every record."""
_SCALES_MAX = 20_000
"""Per task, so that its report fits in a value of the store."""
_MANY_COPIES = 50
"""How often the trial values are repeated for a reducer that ignores keys with few values."""

Leaves = dict[tuple[Any, ...], list[str]]
"""The scalars of a nested value, by their path. Text is split into words, as a number may be part of it."""


class JobTrials:
    """Collects the treatments of each kind and unit in one map task."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._treatments = defaultdict[object, dict[object, dict[int, int]]](dict)
        """By series, outline and output."""
        self._scales = defaultdict[tuple[str, str], set[int]](set)
        self._varying: set[tuple[str, str]] = set()
        self._needs_origin: set[tuple[str, str]] = set()

    def add(self, record: Record, names: tuple[str, ...], kind: str, unit: str) -> None:
        """Try the number that the record has in the fields `names`."""
        trials = Trials(self._operator, record, names)
        outline = trials.outline()
        if (kind, unit) not in self._needs_origin and trials.needs_origin(unit):
            self._needs_origin.add((kind, unit))
        # The true value comes last, in case the code remembers the previous one.
        case = (outline, *trials.true_outputs())
        by_case = self._treatments[record.device, record.kind, names, unit]
        if case not in by_case and len(by_case) < _OUTLINES_MAX:
            treatments = by_case[case] = trials.treatments(unit)
            self._scales[kind, unit].update(treatments.values())
            if treatments and any(other != treatments for other in by_case.values() if other):
                self._varying.add((kind, unit))
            trials.true_outputs()

    def uses(self) -> dict[tuple[str, str], UnitUse]:
        """The findings, by kind and unit."""
        return {
            group: UnitUse(
                scales=tuple(sorted(scales)[: _SCALES_MAX // len(self._scales)]),
                varies=group in self._varying,
                needs_origin=group in self._needs_origin,
            )
            for group, scales in self._scales.items()
        }


class Trials:
    """Runs a job on copies of a record. `names` are the fields that hold the number."""

    def __init__(self, operator: Operator, record: Record, names: Sequence[str]) -> None:
        self._operator = operator
        self._record = record
        self._names = names

    def outline(self) -> int:
        """A cheap hash. Records of a series that agree in it are assumed to have the same treatments."""
        results = [_leaves(self.outputs(value)) for value in (10.0, 1000.0)]
        return hash_of(response_of(results))

    def treatments(self, unit: str) -> dict[int, int]:
        """The treatment in each output that depends on the number."""
        trials = [self._trial_series(value) for value in _VALUES]
        places = sorted({place for series in trials for place in series[0]})
        treatments = {place: self._treatment(trials, place, unit) for place in places}
        return {place: treatment for place, treatment in treatments.items() if treatment}

    def needs_origin(self, unit: str) -> bool:
        """Whether the job may depend on the record's device, labels or time, which could reveal its unit."""
        if isinstance(self._operator, Functions) and _may_read_key(self._operator.reducer):
            return True
        # Run the job on the record as it is, and without its device, labels and time, and compare.
        anonymous = self._anonymous()
        anonymous.t_event = 0.0
        outputs = self.true_outputs().values()
        # A key that names the unit shows that the job knows it.
        if any(_names_unit(_leaves(key), unit) for key, _ in outputs):
            return True
        anonymous_outputs = outputs_of(self._operator, anonymous).values()
        return [value for _, value in outputs] != [value for _, value in anonymous_outputs]

    def true_outputs(self) -> Outputs:
        """What the job emits for the record as it is."""
        record = copy(self._record)
        record.fields = record.fields.copy()
        return outputs_of(self._operator, record)

    def _trial_series(self, value: float) -> list[Outputs]:
        """The outputs for a few readings that start at `value`."""
        return [self.outputs(value * growth, step) for step, growth in enumerate(_GROWTH)]

    def _anonymous(self) -> Record:
        record = copy(self._record)
        record.device = "?"
        record.fields = record.fields.copy()
        for name, cell in self._record.fields.items():
            if name in self._names:
                continue
            # Replace the cells that could reveal the unit: text, and factors such as 1000.
            if isinstance(cell, str) or cell in _PREFIX_FACTORS:
                record.fields[name] = "?"
        return record

    def outputs(self, value: float, step: int = 0) -> Outputs:
        """What the job emits if the record has this value, and is `step` seconds later."""
        record = copy(self._record)
        record.fields = record.fields.copy()
        record.fields.update(dict.fromkeys(self._names, value))
        if value_field(record) in self._names:
            record.value = value
        record.t_event += step
        record.t_gen += step
        record.sequence += step
        return outputs_of(self._operator, record)

    def _treatment(self, trials: list[list[Outputs]], place: int, unit: str) -> int | None:
        results = [_leaves(series[0].get(place, ())) for series in trials]
        map_response = response_of(results)
        if not map_response:
            return None
        pairs = [outputs[place] for series in trials for outputs in series if place in outputs]
        key_constants = _constants([_leaves(key) for key, _ in pairs])
        value_constants = _constants([_leaves(value) for _, value in pairs])
        # Code that could not be observed may use whatever it is given to choose a factor.
        reduce_response: object = (place, value_constants)
        if isinstance(self._operator, Functions):
            for copies in (1, _MANY_COPIES):
                results = [_reduced(self._operator, series, place, copies) for series in trials]
                if _varying(results):
                    reduce_response = response_of(results)
                    break
            else:  # the reducer's result never changed with the value
                readable_key = key_constants if _may_read_key(self._operator.reducer) else None
                reduce_response = (value_constants, readable_key)
        label = unit if _names_unit(key_constants, unit) else ""
        return hash_of((map_response, reduce_response, label))


def _names_unit(leaves: Leaves, unit: str) -> bool:
    return any(unit in map(unit_name, words) for words in leaves.values())


def _reduced(functions: Functions, series: list[Outputs], place: int, copies: int) -> Leaves:
    """Run the reducer on one trial series, and return the key of output `place` with its rows."""
    try:
        first_key, _ = series[0][place]
        packed = []
        for outputs in series:
            if place in outputs:
                # The reducer gets every value that has the same key as this output.
                output_key, _ = outputs[place]
                packed += [pack_value(value) for key, value in outputs.values() if key == output_key]
        values = Values(map(unpack_value, sorted(packed * copies)))
        rows = functions.reducer(first_key, values)
        if isgenerator(rows):
            return _leaves((first_key, list(rows)))
        return _leaves((first_key, rows))
    except Exception:  # such as a ratio without its divisor
        return {}


def response_of(results: list[Leaves]) -> list[Leaves]:
    """The results without what they have in common, such as a time. Empty if they are all equal."""
    if all(result == results[0] for result in results):
        return []
    constants = _constants(results)
    response: list[Leaves] = []
    for result in results:
        changing_words = {path: _without(words, constants[path]) for path, words in result.items()}
        response.append(changing_words)
    return response


def _constants(results: list[Leaves]) -> Leaves:
    """The words that a path has in all results in which it occurs."""
    constants: Leaves = {}
    for result in results:
        for path, words in result.items():
            common = constants.setdefault(path, words)
            if common != words:
                # Subtracting twice leaves the intersection, with repeated words counted.
                constants[path] = _without(common, _without(common, words))
    return constants


def _without(words: list[str], others: list[str]) -> list[str]:
    rest = list(words)
    for word in others:
        if word in rest:
            rest.remove(word)
    return rest


def _varying(results: list[Leaves]) -> set[tuple[Any, ...]]:
    """The paths whose words differ between results."""
    first_words: Leaves = {}
    paths: set[tuple[Any, ...]] = set()
    for result in results:
        for path, words in result.items():
            if path not in first_words:
                first_words[path] = words
            elif words != first_words[path]:
                paths.add(path)
    return paths


def _leaves(value: Any) -> Leaves:
    return dict(_walk(value, ()))


def _walk(value: Any, path: tuple[Any, ...]) -> Iterator[tuple[tuple[Any, ...], list[str]]]:
    if isinstance(value, dict):
        for name, part in value.items():
            yield from _walk(part, (*path, name))
    elif isinstance(value, list | tuple):
        for index, part in enumerate(value):
            yield from _walk(part, (*path, index))
    elif isinstance(value, str):
        yield path, _WORD.findall(value)
    else:
        yield path, [repr(value)]


def _may_read_key(reducer: object) -> bool:
    if not isinstance(reducer, FunctionType) or not reducer.__code__.co_argcount:
        return True
    # Search the bytecode for the first parameter. One instruction may name two variables, as a tuple.
    key = reducer.__code__.co_varnames[0]
    for instruction in dis.get_instructions(reducer):
        operand = instruction.argval
        names = operand if isinstance(operand, tuple) else (operand,)
        if key in names:
            return True
    return False
