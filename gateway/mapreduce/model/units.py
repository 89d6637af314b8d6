"""Decides the units of a job's readings, for every executor.

The units of a kind that convert exactly become one, which `meaning.common_unit` chooses. The exception is
stored or exported readings that the job's own code may convert: it gets them as they are. If a kind still has
several units, that is a clash. No result may then be computed from two of them, unless the job's code names
a unit or treats their values differently.

The choice depends on the whole input. A table's units are known when it is planned (`tables.units`). Those
of stored or exported readings are inside their payloads, and a pass to find them would double the cost of
every job. So each map task reports the units that it has read. Nearly always they agree. Otherwise the
executor repeats the tasks that read another unit than the chosen one, before anything is reduced: if one
split has W and another kW, only the second is mapped again, with the target ("power", "W").

A clash repeats tasks in the same way. This time they report which keys got the values of each unit, and the
job fails if two units share a key. So a job without a clash pays nothing for that check.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from itertools import combinations
from typing import Literal

import msgspec

from gateway.mapreduce.model.counters import sum_counters
from underlay.data.meaning import base_unit, common_unit, unit_name

Targets = tuple[tuple[str, str], ...]
"""Pairs of a kind and a unit. The kind's readings are converted to that unit if they can be."""
WATCH_KEYS = "?"
"""In the place of a target's unit: the kind has a clash, so tasks must report its keys."""
Separation = Literal["nothing", "unknown", "devices", "units"]
"""What a job certainly keeps apart. It is `units` if no clash can affect the job."""
KeysByUnit = dict[str, tuple[int, ...]]
"""The hashes of the keys that got each unit's values."""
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
    separates: Separation = "units"
    may_convert: bool = False
    """Whether the job may convert values itself. It then gets the payloads as they are."""
    handled: tuple[str, ...] = ()
    """The kinds whose units the job's code handles explicitly."""
    keys: dict[str, KeysByUnit] = {}
    """For each kind with the target `WATCH_KEYS`."""

    @classmethod
    def merged(cls, reports: Sequence[UnitReport]) -> UnitReport | None:
        if not reports:
            return None
        payloads: dict[str, dict[str, int]] = {}
        tables: dict[str, tuple[str, ...]] = {}
        columns: dict[str, str] = {}
        keys: dict[str, KeysByUnit] = {}
        for report in reports:
            for kind, counts in report.payloads.items():
                payloads[kind] = sum_counters(payloads.get(kind, {}), counts)
            for kind, units in report.tables.items():
                tables[kind] = tuple(sorted({*tables.get(kind, ()), *units}))
            for column, unit in report.columns.items():
                if columns.setdefault(column, unit) != unit:
                    columns[column] = ""
            for kind, by_unit in report.keys.items():
                merged = keys.setdefault(kind, {})
                for unit, hashes in by_unit.items():
                    merged[unit] = merged.get(unit, ()) + hashes
        return cls(
            payloads=payloads,
            tables=tables,
            columns=columns,
            converted=tuple(sorted({target for report in reports for target in report.converted})),
            separates=reports[0].separates,
            may_convert=reports[0].may_convert,
            handled=tuple(sorted({kind for report in reports for kind in report.handled})),
            keys=keys,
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
            handled=(),
            keys={},
        )

    def targets(self) -> Targets:
        """What the job's map tasks must do, given the report of all of them."""
        targets = list(self.converted)
        targets += [(kind, WATCH_KEYS) for kind in self.kinds if self._may_mix(kind)]
        if self.may_convert:
            return tuple(targets)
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
        """Whether a task has read values that it should have converted or watched."""
        if any((kind, WATCH_KEYS) in targets and kind not in self.keys for kind in self.kinds):
            return True
        return any(
            unit != target and base_unit(unit) == base_unit(target)
            for kind, target in targets
            for unit in self.payloads.get(kind, ())
        )

    def problem(self) -> str:
        """Why the job has no valid result, or an empty string."""
        for kind, by_unit in self.keys.items():
            for one, other in combinations(sorted(by_unit), 2):
                if set(by_unit[one]).isdisjoint(by_unit[other]):
                    continue
                keep = "--set 'input.unit.*=keep'"
                advice = (
                    f"group by `device` or `unit`, or select one unit. To combine them anyway, add {keep}"
                )
                if base_unit(one) == base_unit(other):
                    target = shlex.quote(f"input.unit.{kind}={common_unit([one, other])}")
                    advice = f"if it does, add {keep}, and otherwise --set {target}"
                return f"{describe_clash(kind, [one, other])}; {advice}"
        return ""

    def _may_mix(self, kind: str) -> bool:
        if self.separates == "units" or kind in self.handled:
            return False
        if self.separates == "devices" and kind not in self.payloads:  # a table's series has one unit
            return False
        units = self.stated_units_of(kind)
        return len(units if self.may_convert else set(map(base_unit, units))) > 1


def describe_clash(kind: str, units: Sequence[str]) -> str:
    clash = f"{kind} is in {' and in '.join(units[:4])}"
    if len(set(map(base_unit, units))) > 1:
        return f"{clash}, which Birdhouse cannot convert"
    return f"{clash}, and Birdhouse cannot tell whether your code converts them"


def spells_a_unit(strings: Collection[str], units: Collection[str]) -> bool:
    """Whether code has a unit, or its prefix, as a string constant. Code that converts by unit needs one.

    >>> [spells_a_unit([string], ["W", "kW"]) for string in ("kw", "k", "unit", "")]
    [True, True, False, False]
    """
    spellings = {unit.lower() for unit in units} | {unit.removesuffix(base_unit(unit)) for unit in units}
    return any(unit_name(string).lower() in spellings - {""} for string in strings)
