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
KeySamples = dict[str, dict[str, tuple[int, ...]]]
"""By kind and unit, the smallest hashes of the keys that got its values. Empty if a value was changed."""
SAMPLED_KEYS = 32
_SHOWN_KINDS_MAX = 200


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
    reads_units: bool = False
    """Whether the job looks at the units itself. It then gets the payloads as they are."""
    keys: KeySamples = {}
    """Only for a mapper that may keep units apart. See `compute.key_watch`."""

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
            reads_units=reports[0].reads_units,
            keys=_merged_samples([report.keys for report in reports]),
        )

    @property
    def kinds(self) -> list[str]:
        return sorted({*self.payloads, *self.tables})

    def units_of(self, kind: str) -> list[str]:
        return sorted({*self.payloads.get(kind, ()), *self.tables.get(kind, ())})

    def stated_units_of(self, kind: str) -> list[str]:
        return [unit for unit in self.units_of(kind) if unit]

    def abridged(self) -> UnitReport:
        """What a job's state shows, which must fit in a message. Kinds with several units come first."""
        kinds = sorted(self.kinds, key=lambda kind: -len(self.units_of(kind)))
        shown = set(kinds[:_SHOWN_KINDS_MAX])
        return msgspec.structs.replace(
            self,
            payloads={kind: counts for kind, counts in self.payloads.items() if kind in shown},
            tables={kind: units for kind, units in self.tables.items() if kind in shown},
            converted=self.converted[:_SHOWN_KINDS_MAX],
            keys={},
        )

    def targets(self) -> Targets:
        """The conversions that the job needs, given the report of all its map tasks."""
        if self.reads_units:
            return self.converted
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
        for kind in filter(self._shares_a_key, self.keys):
            return f"{kind} {self.clash(kind)}; add the device or the unit to the mapper's key"
        if self.separates == "units":
            return ""
        for kind in [kind for kind in self.kinds if kind in words] or self.kinds:
            clash = self.clash(kind)
            if kind in self.mixed_series:
                device = self.mixed_series[kind]
                return f"{device} {kind} {clash}; group by `unit`, or select other kinds or times"
            if self.separates == "nothing" and self.has_clash(kind):
                return f"{kind} {clash}; group by `device`, or select devices with one unit"
        return ""

    def has_clash(self, kind: str) -> bool:
        """Whether a kind has units that do not convert."""
        return len(set(map(base_unit, self.stated_units_of(kind)))) > 1

    def clash(self, kind: str) -> str:
        return f"is in {' and in '.join(self.stated_units_of(kind)[:4])}, which Birdhouse cannot convert"

    def _shares_a_key(self, kind: str) -> bool:
        first_units: dict[int, str] = {}
        for unit, hashes in self.keys[kind].items():
            if any(first_units.setdefault(key, base_unit(unit)) != base_unit(unit) for key in hashes):
                return True
        return False


def _merged_samples(of_tasks: Sequence[KeySamples]) -> KeySamples:
    merged: KeySamples = {}
    for samples in of_tasks:
        for kind, units in samples.items():
            for unit, hashes in units.items():
                earlier = merged.setdefault(kind, {}).get(unit, hashes)
                both = sorted({*earlier, *hashes}) if earlier and hashes else []
                merged[kind][unit] = tuple(both[:SAMPLED_KEYS])
    return merged
