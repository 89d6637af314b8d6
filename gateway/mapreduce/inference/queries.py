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
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, reduce
from itertools import islice, pairwise, permutations
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray
from xxhash import xxh3_64_intdigest

from gateway.mapreduce.inputs.payload_units import unit_in_name
from gateway.mapreduce.inputs.splits import InputPlan
from gateway.mapreduce.inputs.unit_evidence import UnitUse
from gateway.meaning import UNIT_NAMES, base_unit, convert, is_one_of, names_a_unit, unit_name
from gateway.tables.checking.units import units_as_read

_VALUES = ("value", "value * (1.01 + rowid % 7 / 100)", "value * 1000", "value / 1000", "-value - 1000")
_TRIED_MAX = 50
"""The most series of one unit that are tried."""
_COMPARED_MAX = 4
"""The most series of one unit that are compared, among those that the query selects."""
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


def names_unit(query: str) -> bool:
    return any(map(names_a_unit, re.findall(r"\w+", query)))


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
        if names_unit(self._query) and not self._combined_columns():
            return {}
        uses = {}
        for unit in self._units:
            unit_series = [series for series in self._series if series.unit == unit]
            # Devices that the query names are tried first.
            unit_series.sort(key=lambda series: series.device not in self._usage.strings)
            changes = dict.fromkeys(map(self._attribution, unit_series[:_TRIED_MAX]))
            tried = map(self._use, changes)
            # A trial without scales shows that the query ignores that series, so it is not compared.
            selected_uses = (use for use in tried if use.scales)
            uses[unit] = sum(islice(selected_uses, _COMPARED_MAX), UnitUse())
        return uses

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

    def _use(self, attribution: str) -> UnitUse:
        trials = [
            self._run(attribution, _set_value(value, self._of_kind))
            for value in (*_VALUES, *self._converted())
        ]
        return UnitUse(scales=tuple(_responses(trials).values()))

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

    def _run(self, *changes: str) -> Columns:
        """Apply the changes, run the query and roll back. Return the hash of each cell."""
        import duckdb  # noqa: PLC0415 (workers import this package, and may lack DuckDB)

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
                    hashes.append(f"hash({cell}) AS c{at}")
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
    return "'" + text.replace("\0", "\ufffd").replace("'", "''") + "'"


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
