"""Observes what an SQL query does with each unit.

A query has no keys to watch. Instead it is run on modified readings, to answer two questions.

Does it combine units? The values of all units but one are made much larger, and then much smaller. A result
cell that comes from that one unit stays the same. The mean or maximum of 1000 W and 1 VA changes.

Does it treat the units alike? All readings are attributed to a device of one unit, and then to a device of
the other. A plain mean is the same both times. A mean with a factor for each device differs, and a ratio
between the devices is empty.

Each *trial* changes `exported`, the DuckDB table behind the view `readings`, and is then rolled back.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import cache, cached_property, partial, reduce
from itertools import combinations, islice, pairwise, permutations
from typing import Any, NamedTuple, Protocol

import duckdb
import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray
from xxhash import xxh3_64_intdigest

from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.payload_units import unit_in_name
from gateway.mapreduce.model.unit_evidence import UnitUse, Verdict
from gateway.mapreduce.model.units import OPERANDS_MAX
from gateway.mapreduce.unit_trials.expectation import (
    compare_operands,
    compare_series,
    outline_of,
    repeats_conversion,
    trial_quantities,
)
from gateway.mapreduce.unit_trials.proofs import converts_formula, converts_operands, differ_by_calibration
from gateway.mapreduce.unit_trials.query_thresholds import AS_NUMBER, QueryThresholds, mean_of
from underlay.data.meaning import UNIT_NAMES, base_unit, convert, is_one_of, names_a_unit, unit_name
from underlay.data.tables.checking.units import units_as_read

_SIZES = ("value", "value * (1.01 + rowid % 7 / 100)", "value * 1000", "value / 1000")
_VALUES = (*_SIZES, "-value - 1000")
_TRIED_MAX = 50
"""The most series of one unit that are tried."""
_COMPARED_MAX = 4
"""The most series of one unit that are compared, among those that the query selects."""
_ROWS_MAX = 5000
"""About this many rows of a converted table are tried."""
_ROW_COUNT_COLUMN = -1
"""Stands for the number of rows, as if that were a column of the result."""

Columns = list[NDArray[Any]]
"""The hashes of a result's cells. Empty if the query fails."""


class Words(Protocol):
    """The names and string constants of a query."""

    @property
    def names(self) -> Collection[str]: ...

    @property
    def strings(self) -> Collection[str]: ...

    def only_lists_or_matches(self, column: str) -> bool: ...


def names_unit(query: str) -> bool:
    return any(map(names_a_unit, re.findall(r"\w+", query)))


class WrittenRow(NamedTuple):
    """The first row in `exported` of a series that a table has in `unit`, and the query gets in `target`."""

    row: int
    unit: str
    target: str


class _Series(NamedTuple):
    device: str
    unit: str
    rows: list[int]
    """Its rows of `exported`, in time order."""


class QueryTrials:
    """Tries a query with changes to the readings of one kind. `fields` has the SQL for their fields."""

    def __init__(
        self, database: Any, query: str, plan: InputPlan, kind: str, *, usage: Words, fields: dict[str, str]
    ) -> None:
        self._database = database
        self._query = query
        self._usage = usage
        self._of_kind = f"kind = {_literal(kind)}"
        self._fields = fields
        self._named_fields = [name for name in self._fields if name != "value" and self._names(name)]
        stated = [f"{cell}::VARCHAR" for name, cell in self._fields.items() if is_one_of(name, UNIT_NAMES)]
        unit = ", ".join([*stated, "''"])
        self._series_key = f"device, coalesce({unit}), coalesce(json_keys(fields)[1], '')"
        self._series = list(self._find_series(plan, kind))
        self._units = sorted({series.unit for series in self._series})

    def uses(self) -> dict[str, UnitUse]:
        """What the query does with each unit. Empty if it is known to handle them."""
        if len(self._units) < 2 or any(map(unit_in_name, self._named_fields)) or self._converts_by_time():
            return {}
        combined = self._combined_columns()
        if not combined and names_unit(self._query):
            return {}
        uses = {}
        for unit in self._units:
            unit_series = [series for series in self._series if series.unit == unit]
            # Devices that the query names are tried first.
            unit_series.sort(key=lambda series: series.device not in self._usage.strings)
            changes = dict.fromkeys(map(self._attribution, unit_series[:_TRIED_MAX]))
            tried = (self._use(change, combined, unit) for change in changes)
            # A trial without scales shows that the query ignores that series, so it is not compared.
            selected_uses = (use for use in tried if use.scales)
            uses[unit] = sum(islice(selected_uses, _COMPARED_MAX), UnitUse())
            if len(unit_series) > _COMPARED_MAX:
                for change, _ in list(self._cases(unit_series, unit))[1:]:
                    use = self._use(change, combined, unit)
                    if use.scales:
                        uses[unit] += use
        if not any(use.scales for use in uses.values()):  # no unit gives a result alone, as in a ratio
            uses = dict.fromkeys(uses, UnitUse(reached=tuple(combined), unproven_at=tuple(combined)))
        is_in_doubt = any(one.is_in_doubt_with(other) for one, other in permutations(uses.values(), 2))
        is_convertible = len(set(map(base_unit, self._units))) == 1
        if (
            is_in_doubt
            and is_convertible
            and (
                self._converts_operands(combined)
                or self._calibrates(combined)
                or self._converts_formula(combined)
            )
        ):
            return {unit: replace(use, unproven_at=()) for unit, use in uses.items()}
        return uses

    def verdicts(self, written: Sequence[WrittenRow]) -> Iterator[Verdict]:
        """Whether the query expects the conversion that these series have had. See `expectation`."""
        target = written[0].target
        is_first = _among([one.row for one in written])
        firsts = self._database.execute(
            f"SELECT rowid, device, value FROM exported WHERE {is_first} ORDER BY 1"
        ).fetchall()
        devices = {row: device for row, device, _ in firsts}
        series = [_Series(devices[one.row], one.unit, [one.row]) for one in written]
        quantities = trial_quantities(target, firsts[0][2])
        step = 1 + len(self._database.table("exported")) // _ROWS_MAX
        thinning = (
            f"DELETE FROM exported WHERE {self._of_kind} AND hash(t_event) % {step} > 0 AND NOT {is_first}"
        )

        @cache
        def results(change: str, unit: str) -> list[list[float]]:
            values = (
                _in_unit(f"{value!r}::DOUBLE * (1 + rowid % 7 / 1000)", target, unit) for value in quantities
            )
            return [self._means(thinning, change, _set_value(value, self._of_kind)) for value in values]

        responding: dict[str, set[int]] = {}
        # A narrow filter on the time may accept nothing of the sample.
        if step > 1 and list(map(bool, self._means(thinning))) != list(map(bool, self._means())):
            thinning = "SELECT 1"
        cases = self._cases(series, target, thinning)
        if len(cases) > 1 and len({change for change, _ in cases}) == 1:
            return  # the query cannot tell the units apart
        unnamed = {one.device for one in series if one.device not in self._usage.strings}
        may_single_out = not self._by_name_only or len(unnamed) < len(series)
        for (change, unit), alike in cases.items():
            rows = results(change, target)
            others = [other for other, other_unit in cases if other_unit != unit]
            if unit != target and others and may_single_out:
                is_own = f"device IN ({', '.join(map(_literal, alike))})"
                thresholds = QueryThresholds(self._run, self._of_kind, is_own, unit, target)
                if thresholds.has_lone(change, others, thinning):
                    yield "doubt"
            if repeats_conversion(rows, quantities, unit, target):
                yield "repeats"
            curves = enumerate(zip(*filter(None, rows), strict=False))
            responding.setdefault(unit, set()).update(at for at, curve in curves if len(set(curve)) > 1)
        for (one, unit), (other, other_unit) in combinations(cases, 2):
            if unit != other_unit:
                yield from sorted(
                    compare_series(partial(results, one), unit, partial(results, other), other_unit, target)
                )

        def formula(unit: str, other_unit: str, value: float, other_value: float) -> list[float]:
            others = ", ".join(_literal(one.device) for one in series if one.unit == other_unit)
            # Sums of single-precision values are exact, so that no value differs from their mean.
            change = _set_value(
                f"if(device IN ({others}), {other_value!r}::DOUBLE, {value!r})::FLOAT", self._of_kind
            )
            compared = responding[unit] & responding[other_unit]
            return [mean for at, mean in enumerate(self._means(change)) if at not in compared]

        for unit, other_unit in combinations(responding, 2):
            yield from sorted(
                compare_operands(cache(partial(formula, unit, other_unit)), unit, other_unit, target)
            )

    def _cases(self, series: Sequence[_Series], target: str, *setup: str) -> dict[tuple[str, str], list[str]]:
        """An attribution and a unit for each group of devices that the query treats about alike."""
        unit_counts = Counter(device for device, _ in dict.fromkeys(one[:2] for one in series))
        distinct: dict[tuple[str, str], list[str]] = {}
        unnamed: dict[str, _Series] = {}
        attributions: dict[int, str] = {}
        for one in series:
            example = one
            if self._by_name_only and one.device not in self._usage.strings and unit_counts[one.device] == 1:
                example = unnamed.setdefault(one.unit, one)
            if example is one:
                attributions[one.rows[0]] = self._attribution(one)
            change = attributions[example.rows[0]]
            if unit_counts[one.device] > 1:  # only the time tells the units of one device apart
                time = f"(SELECT t_event FROM exported WHERE rowid = {one.rows[0]})"
                change += f"; UPDATE exported SET t_event = {time} WHERE {self._of_kind}"
            distinct.setdefault((change, one.unit), []).append(one.device)
        if len(distinct) <= _COMPARED_MAX:
            return distinct
        cases: dict[tuple[str, str], list[str]] = {}
        firsts: dict[object, tuple[str, str]] = {}
        values = [f"{value!r}::DOUBLE * (1 + rowid % 7 / 1000)" for value in trial_quantities(target, 1)[::3]]
        for (change, unit), devices in distinct.items():
            outline = outline_of(self._probe(values, *setup, change))
            cases.setdefault(firsts.setdefault((outline, unit), (change, unit)), []).extend(devices)
        return cases

    def _probe(self, values: Sequence[float | str], *changes: str) -> list[list[float]]:
        return [self._means(*changes, _set_value(str(value), self._of_kind)) for value in values]

    def _means(self, *changes: str) -> list[float]:
        """The mean of each column after the changes."""
        return list(map(mean_of, self._run(*changes, shown=AS_NUMBER)))

    @cached_property
    def _by_name_only(self) -> bool:
        """Whether the query can single out a device only by having its name as a string."""
        return self._labels == "json_object()" and self._usage.only_lists_or_matches("device")

    def units_read(self) -> int:
        """The number of units without whose readings the result differs. This changes no value."""

        def result(*changes: str) -> list[bytes]:
            return [np.sort(cells).tobytes() for cells in self._run(*changes)]

        complete = result()
        count = 0
        for unit in self._units:
            rows = [row for series in self._series if series.unit == unit for row in series.rows]
            if result(f"DELETE FROM exported WHERE {_among(rows)}") != complete:
                count += 1
        return count

    def _converts_operands(self, combined: Sequence[int]) -> bool:
        if len(self._units) != 2:
            return False
        unit, other_unit = self._units
        rows = [row for series in self._series if series.unit == unit for row in series.rows]

        def formula(value: float, other_value: float) -> list[float]:
            return self._numbers(
                combined,
                _set_value(repr(other_value), self._of_kind),
                _set_value(repr(value), _among(rows)),
            )

        return converts_operands(formula, unit, other_unit)

    def _converts_formula(self, combined: Sequence[int]) -> bool:
        if len(self._series) > OPERANDS_MAX:
            return False
        conditions = [_among(series.rows) for series in self._series]

        def formula(values: Sequence[float]) -> list[float]:
            return self._numbers(combined, *map(_set_value, map(repr, values), conditions))

        return converts_formula(formula, [series.unit for series in self._series])

    def _calibrates(self, combined: Sequence[int]) -> bool:
        """Whether equal quantities give the same results for all series, apart from a calibration."""
        if len(self._series) > _TRIED_MAX:
            return False

        @cache
        def results(attribution: str, unit: str) -> list[list[float]]:
            quantities = (_in_unit(f"({value})", base_unit(unit), unit) for value in _SIZES)
            return [
                self._numbers(combined, attribution, _set_value(value, self._of_kind)) for value in quantities
            ]

        cases = dict.fromkeys((self._attribution(series), series.unit) for series in self._series)
        for (one, unit), (other, other_unit) in permutations(cases, 2):
            rows = results(one, unit)
            if all(row == rows[0] for row in rows):
                return False
            if unit != other_unit and not differ_by_calibration(
                rows, results(other, other_unit), unit, other_unit
            ):
                return False
        return True

    def _numbers(self, columns: Sequence[int], *changes: str) -> list[float]:
        """The cells of some columns after the changes. Each column is sorted."""
        result = self._run(*changes, shown="coalesce(try_cast({} AS DOUBLE), 0)")
        return [float(cell) for at in columns if at < len(result) for cell in np.sort(result[at])]

    def _names(self, field: str) -> bool:
        """Whether the query mentions a field, as a name or inside a string."""
        if field.lower() in self._usage.names:
            return True
        return any(field in text for text in sorted(self._usage.strings))

    def _find_series(self, plan: InputPlan, kind: str) -> Iterator[_Series]:
        planned: dict[str, str] = {}
        for file in plan.files:
            if file.layout and not file.layout.has_payloads:
                file_units = units_as_read(file.layout)
                planned |= {device: unit for device, file_kind, unit in file_units if file_kind in (kind, "")}
        series = f"""
            SELECT {self._series_key}, list(rowid ORDER BY t_event) FROM exported WHERE {self._of_kind}
            GROUP BY 1, 2, 3 ORDER BY device, min(t_event), 2, 3
        """
        for device, stated, first_field, rows in self._database.execute(series).fetchall():
            planned_unit = planned.get(device) or planned.get("")
            unit = unit_name(stated) or planned_unit or unit_in_name(first_field)
            if unit:
                yield _Series(device, unit, rows)

    def _combined_columns(self) -> list[int]:
        """The columns with a cell that depends on values in several units."""
        columns = self._run()
        # A cell such as now() changes by itself.
        explained = [~np.isin(cells, again) for cells, again in zip(columns, self._run(), strict=False)]
        # Adding or subtracting this moves a value outside the range of all real ones.
        beyond = f"(SELECT 4 * max(abs(value)) + 1 FROM exported WHERE {self._of_kind} AND isfinite(value))"
        # A cell is explained if it stays the same when all units but one are changed.
        for unit in self._units:
            rows: list[int] = []
            for series in self._series:
                if series.unit != unit:
                    rows += series.rows
            others = _among(rows)
            trials = [self._run(_set_value(f"2 * value {sign} {beyond}", others)) for sign in "+-"]
            for at, cells in enumerate(columns[: len(explained)]):
                unchanged = [np.isin(cells, trial[at]) for trial in trials if at < len(trial)]
                if unchanged:
                    explained[at] |= np.all(unchanged, axis=0)
        return [at for at, cells in enumerate(explained) if not cells.all()]

    @cached_property
    def _labels(self) -> str:
        """A JSON object of the fields that the query names and that never change within a series."""
        entries = []
        for name in self._named_fields:
            changing = f"""
                SELECT 1 FROM exported WHERE {self._of_kind}
                GROUP BY {self._series_key} HAVING count(DISTINCT {self._fields[name]}) > 1
            """
            if not self._database.execute(changing).fetchall():
                entries.append(f"{_literal(name)}, {self._fields[name]}")
        return f"json_object({', '.join(entries)})"

    def _attribution(self, series: _Series) -> str:
        """The statement that makes all readings look to the query like those of one series."""
        example = f"SELECT {self._labels} FROM exported WHERE rowid = {series.rows[0]}"
        ((labels,),) = self._database.execute(example).fetchall()
        change = "value = value"
        if labels != "{}":  # rewriting JSON takes most of a trial's time
            change = f"fields = json_merge_patch(fields, {_literal(labels)})"
        if self._names("device") or "natural" in self._usage.names:
            change += f", device = {_literal(series.device)}"
        return f"UPDATE exported SET {change} WHERE {self._of_kind}"

    def _use(self, attribution: str, combined: Sequence[int], unit: str) -> UnitUse:
        trials = [
            self._run(attribution, _set_value(value, self._of_kind))
            for value in (*_VALUES, *self._converted())
        ]
        responses = _responses(trials)
        by_size = _responses(trials[: len(_SIZES)])  # `value > 0` means the same in W and in VA
        # Take the numbers as quantities in the base unit, and express them in this unit.
        quantities = (_in_unit(f"({value}) * 1.000037", base_unit(unit), unit) for value in _SIZES)
        by_quantity = _responses(
            [self._run(attribution, _set_value(value, self._of_kind)) for value in quantities]
        )
        reached = tuple(at for at in combined if at in by_size or at in by_quantity)
        return UnitUse(
            quantities=tuple(by_quantity[at] for at in combined if at in by_quantity),
            reached=reached,
            unproven_at=reached,
            scales=tuple(responses.values()),
            destinations=tuple(by_size[at] for at in combined if at in by_size),
        )

    def _converted(self) -> Iterator[str]:
        """The values in the other units. A narrow filter may accept only those."""
        for unit, target in permutations(self._units, 2):
            if base_unit(unit) == base_unit(target):
                yield _in_unit("value", unit, target)

    def _converts_by_time(self) -> bool:
        """Whether the query uses the time to handle a device that changed its unit.

        It does if the same quantity gives the same result just before and just after the change.
        """
        changes = [
            (old, new)
            for old, new in pairwise(self._series)
            if old.device == new.device
            and old.unit != new.unit
            and base_unit(old.unit) == base_unit(new.unit)
        ]
        for old, new in changes[:_COMPARED_MAX]:
            values = [0.5, 20.0, 4000.0]
            converted = [convert(value, old.unit, new.unit) for value in values]
            before = self._alone(old.rows[-1], values)
            # The same numbers must give another result in the new unit, and the converted numbers the same.
            if self._alone(new.rows[0], values) == before:
                continue
            if self._alone(new.rows[0], converted) == before:
                return True
        return False

    def _alone(self, row: int, values: Sequence[float]) -> dict[int, int]:
        """The query's responses to these values, if this row is the only reading of its kind."""
        delete = f"DELETE FROM exported WHERE {self._of_kind} AND rowid <> {row}"
        return _responses([self._run(delete, _set_value(str(value), self._of_kind)) for value in values])

    def _run(self, *changes: str, shown: str = "hash({})") -> Columns:
        """Apply the changes, run the query and roll back. Return the SQL `shown` of each cell."""
        self._database.begin()
        try:
            for change in changes:
                self._database.execute(change)
            with suppress(duckdb.Error):  # running the query itself will explain an error
                result = self._database.sql(self._query)
                if result is None:
                    return []
                hashes: list[str] = []
                for at, type_ in enumerate(result.types, start=1):
                    # The last digits of a sum depend on the order of its terms.
                    cell = f"try_cast(#{at} AS FLOAT)" if type_.id == "double" else f"#{at}"
                    hashes.append(f"{shown.format(cell)} AS c{at}")
                if hashes:
                    return list(result.project(", ".join(hashes)).fetchnumpy().values())
            return []
        finally:
            self._database.rollback()


def _in_unit(value: str, unit: str, target: str) -> str:
    offset = convert(0.0, unit, target)
    return f"{value} * {convert(1.0, unit, target) - offset!r} + {offset!r}"


def _among(rows: list[int]) -> str:
    return f"rowid IN (SELECT unnest('{rows}'::BIGINT[]))"


def _literal(text: str) -> str:
    return str(duckdb.ConstantExpression(text.replace("\0", "\ufffd")))


def _set_value(value: str, condition: str) -> str:
    return f"UPDATE exported SET value = {value} WHERE {condition}"


def _responses(trials: Sequence[Columns]) -> dict[int, int]:
    """By column, a hash of the cells that differ between trials."""
    responses = {}
    lengths = [len(columns[0]) for columns in trials if columns]
    if len(set(lengths)) > 1:
        responses[_ROW_COUNT_COLUMN] = xxh3_64_intdigest(np.subtract(lengths, min(lengths)).tobytes())
    with_rows = [columns for columns in trials if columns and len(columns[0])]
    for at, versions in enumerate(zip(*with_rows, strict=False)):
        common = reduce(np.intersect1d, versions)
        changed = [np.sort(cells[~np.isin(cells, common)]).tobytes() for cells in versions]
        if any(changed):
            responses[at] = xxh3_64_intdigest(b"|".join(changed), seed=at)
    return responses
