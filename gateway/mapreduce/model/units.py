"""Decides the units of a job's readings, for every executor.

The units of a kind that convert exactly become one, which `meaning.common_unit` chooses. A job that would
combine units that do not convert fails. Readings that are all in one unit stay as they are.

The choice depends on the whole input. A table's units are known when it is planned (`tables.units`). Those
of stored or exported readings are inside their payloads, and a pass to find them would double the cost of
every job. So each map task reports the units that it has read. Nearly always they agree. Otherwise the
executor repeats the tasks that read another unit than the chosen one, before anything is reduced: if one
split has W and another kW, only the second is mapped again, with the target ("power", "W").
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal

import msgspec

from gateway.mapreduce.model.counters import sum_counters
from underlay.data.meaning import base_unit, common_unit

Targets = tuple[tuple[str, str], ...]
"""Pairs of a kind and a unit. The kind's readings are converted to that unit if they can be."""
Separation = Literal["nothing", "series", "units"]
"""What a job may keep in separate rows."""


class UnitReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """The units of the values that a job was given. The empty unit means that none is stated."""

    payloads: dict[str, dict[str, int]] = {}
    """The number of stored or exported readings, by kind and unit."""
    tables: dict[str, tuple[str, ...]] = {}
    """The units in tables, by kind."""
    columns: dict[str, str] = {}
    """The units of the result's columns. Empty text if the rows differ."""
    converted: Targets = ()
    mixed_series: dict[str, str] = {}
    """By kind, a device whose own readings have units that do not convert."""
    separates: Separation = "units"

    @classmethod
    def merged(cls, reports: Sequence[UnitReport]) -> UnitReport | None:
        if not reports:
            return None
        payloads: dict[str, dict[str, int]] = {}
        tables: dict[str, tuple[str, ...]] = {}
        columns: dict[str, str] = {}
        mixed_series: dict[str, str] = {}
        for report in reports:
            for kind, counts in report.payloads.items():
                payloads[kind] = sum_counters(payloads.get(kind, {}), counts)
            for kind, units in report.tables.items():
                tables[kind] = tuple(sorted({*tables.get(kind, ()), *units}))
            for column, unit in report.columns.items():
                if columns.setdefault(column, unit) != unit:
                    columns[column] = ""
            mixed_series |= report.mixed_series
        return cls(
            payloads=payloads,
            tables=tables,
            columns=columns,
            converted=tuple(sorted({target for report in reports for target in report.converted})),
            mixed_series=mixed_series,
            separates=reports[0].separates,
        )

    @property
    def kinds(self) -> list[str]:
        return sorted({*self.payloads, *self.tables})

    def units_of(self, kind: str) -> list[str]:
        return sorted({*self.payloads.get(kind, ()), *self.tables.get(kind, ())})

    def stated_units_of(self, kind: str) -> list[str]:
        return [unit for unit in self.units_of(kind) if unit]

    def targets(self) -> Targets:
        """The conversions that the job needs, given the report of all its map tasks."""
        targets = list(self.converted)
        for kind in self.payloads:
            convertible: dict[str, list[str]] = {}
            for unit in self.units_of(kind):
                convertible.setdefault(base_unit(unit), []).append(unit)
            for units in convertible.values():
                if len(units) > 1:
                    planned = [unit for unit in units if unit in self.tables.get(kind, ())]
                    targets.append((kind, common_unit(planned or units)))
        return tuple(dict.fromkeys(targets))

    def misses(self, targets: Targets) -> bool:
        """Whether a task has read values that it should have converted."""
        return any(
            unit != target and base_unit(unit) == base_unit(target)
            for kind, target in targets
            for unit in self.payloads.get(kind, ())
        )

    def problem(self, words: Collection[str] = ()) -> str:
        """Why the job has no valid result, or an empty string. If `words` name kinds, only those count."""
        if self.separates == "units":
            return ""
        for kind in [kind for kind in self.kinds if kind in words] or self.kinds:
            units = self.stated_units_of(kind)
            clash = f"is in {' and in '.join(units[:4])}, which Birdhouse cannot convert"
            if kind in self.mixed_series:
                device = self.mixed_series[kind]
                return f"{device} {kind} {clash}; group by `unit`, or select other kinds or times"
            if self.separates == "nothing" and len(set(map(base_unit, units))) > 1:
                return f"{kind} {clash}; group by `device`, or select devices with one unit"
        return ""
