"""Decides the units of a job's readings, for every executor.

A kind may have units that convert exactly, such as W and kW. Birdhouse then converts its readings to one unit
(`meaning.common_unit`), unless the job states `units="keep"` or groups by the unit. Tables and imports are
converted as they are read (`tables.checking.units`). This module is about *payloads*, the stored or exported
readings, each of which states its own unit. A user's code that meets payloads in such units must state
`units`, because it may already convert them. If it does not, the job stops with `units_question`.

No task sees the whole input, and a pass to find the units would double the cost of every job. So a job takes
up to three rounds, before anything is reduced. Nearly all jobs need only the first:

1. Map. Each task returns a `UnitReport` of the units that it has read.
2. Watch. If the decision depends on the keys that each unit reaches, the tasks run again and report those
   (`compute.key_watch`). A key that gets both W and VA stops the job.
3. Convert. If one split has W and another kW, only the second is mapped again.

A *target* tells a repeated task what to do with a kind: ("power", Watch()) or ("power", "W").

Reports are stored in job logs, and travel between hosts of different releases and over simulated networks.
Their encoding must therefore stay the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Literal

import msgspec

from gateway.mapreduce.data.counters import sum_counters
from gateway.mapreduce.inputs.splits import AmbiguousFile, BadFile
from gateway.meaning import base_unit, common_unit
from gateway.tables.ambiguity import Choice

UNIT_RULES = ("convert", "keep")
"""The values of `Job.units`."""
UNIT_RULE_PARAMETER = "input.unit.*"
"""Overrides `Job.units`. `convert` means `units="convert"`, and `AS_WRITTEN` means `units="keep"`.

The value `keep` only stops the conversion of payloads. A job still gets tables and imports converted.
"""
AS_WRITTEN = "as-written"
REPEATS_MAX = 2
"""A map task is repeated once to watch it, and once to convert."""
_SHOWN_KINDS_MAX = 200

Conversion = Literal["always", "stated", "if-alike", "never"]
"""When a job's payloads are converted.

- `always`: the job only names its keys and values.
- `stated`: it has code, and states `units="convert"`.
- `if-alike`: it states no rule, and has code or names a column of units. Watching decides. A user's code
  stops there. Any other job gets the payloads converted, unless its keys name their units.
- `never`: it states that it keeps the units.
"""
Separation = Literal["nothing", "unknown", "devices", "units"]
"""What a job certainly keeps apart. It is `units` if the job cannot mix them."""


class Watch(msgspec.Struct, frozen=True, omit_defaults=True):
    """A target that asks tasks for a `UnitUse` of each unit of a kind, instead of converting."""

    units: tuple[str, ...] = ()
    """The units to name in `units_question`, if a task has to ask it."""


Conversions = tuple[tuple[str, str], ...]
"""Pairs of a kind and a unit. The kind's readings are converted to that unit if they can be."""
Targets = tuple[tuple[str, str | Watch], ...]


class UnitUse(msgspec.Struct, frozen=True):
    """Where the values of one unit went in a watched task."""

    scales: tuple[int, ...] = ()
    """Filled by workers of 0.11.0 or earlier, which tried the job's code out. Such a job must now ask."""
    destinations: tuple[int, ...] = ()
    """Hashes of the keys that the values reached."""
    varies: bool = False
    """Unused. Stored runs replay only if their messages keep their size."""
    is_in_key: bool = msgspec.field(default=True, name="needs_origin")
    """False if no key names the unit. Only a job with the conversion `if-alike` looks for it."""

    def __add__(self, other: UnitUse) -> UnitUse:
        return UnitUse(
            destinations=self.destinations + other.destinations,
            is_in_key=self.is_in_key or other.is_in_key,
            scales=self.scales + other.scales,
        )


class UnitReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """The units that one task, or all tasks of a job, have read. The empty unit means that none is stated.

    The targets follow from what was read (`payloads`, `tables`, `converted`, `uses`) and from what the job
    allows (`converts`, `separates`). The other fields only label the result, or word a warning or an error.
    """

    payloads: dict[str, dict[str, int]] = {}
    """The number of stored or exported readings, by kind and by the unit in which the job got them."""
    tables: dict[str, tuple[str, ...]] = {}
    """The units in tables, by kind."""
    columns: dict[str, str] = {}
    """The units of the result's columns. Empty text if the rows differ."""
    converted: Conversions = ()
    """The conversions that have changed a payload."""
    separates: Separation = "units"
    converts: Conversion = "always"
    uses: dict[str, dict[str, UnitUse]] = {}
    """By kind and unit, for the kinds that were watched."""
    integrals: dict[str, str] = {}
    """The unit of the job's integral, by the unit of the values."""
    refused: tuple[str, tuple[str, ...]] | None = None
    """The kind and units that stop the job. Only an abridged report has it, in place of `uses`."""
    imported: tuple[str, ...] = ()
    """The kinds of which an import has converted readings."""
    converts_despite_keep: bool = False
    """Whether a table or an import is converted although `UNIT_RULE_PARAMETER` is `keep`."""

    @classmethod
    def merged(cls, reports: Sequence[UnitReport]) -> UnitReport | None:
        if not reports:
            return None
        payloads: dict[str, dict[str, int]] = {}
        tables: dict[str, tuple[str, ...]] = {}
        columns: dict[str, str] = {}
        uses: dict[str, dict[str, UnitUse]] = {}
        for report in reports:
            for kind, counts in report.payloads.items():
                payloads[kind] = sum_counters(payloads.get(kind, {}), counts)
            for kind, units in report.tables.items():
                tables[kind] = tuple(sorted({*tables.get(kind, ()), *units}))
            for column, unit in report.columns.items():
                if columns.setdefault(column, unit) != unit:
                    columns[column] = ""
            for kind, by_unit in report.uses.items():
                merged = uses.setdefault(kind, {})
                for unit, use in by_unit.items():
                    merged[unit] = merged[unit] + use if unit in merged else use
        return cls(
            payloads=payloads,
            tables=tables,
            converted=tuple(sorted({target for report in reports for target in report.converted})),
            uses=uses,
            converts=reports[0].converts,
            separates=reports[0].separates,
            columns=columns,
            integrals={unit: result for report in reports for unit, result in report.integrals.items()},
            imported=tuple(sorted({kind for report in reports for kind in report.imported})),
            converts_despite_keep=any(report.converts_despite_keep for report in reports),
        )

    def abridged(self) -> UnitReport:
        """A shortened report that fits in the job's status message. Kinds with several units come first."""
        kinds = sorted(self.kinds, key=lambda kind: -len(self.units_of(kind)))
        shown = set(kinds[:_SHOWN_KINDS_MAX])
        return msgspec.structs.replace(
            self,
            payloads={kind: counts for kind, counts in self.payloads.items() if kind in shown},
            tables={kind: units for kind, units in self.tables.items() if kind in shown},
            converted=self.converted[:_SHOWN_KINDS_MAX],
            uses={},
            imported=tuple(kind for kind in self.imported if kind in shown),
            refused=next(self._clashes(), None),
        )

    @property
    def kinds(self) -> list[str]:
        return sorted({*self.payloads, *self.tables})

    def units_of(self, kind: str) -> list[str]:
        return sorted({*self.payloads.get(kind, ()), *self.tables.get(kind, ())})

    def stated_units_of(self, kind: str) -> list[str]:
        return [unit for unit in self.units_of(kind) if unit]

    def convertible_units(self, kind: str) -> list[tuple[str, ...]]:
        """The groups of a kind's units that convert into each other. Empty if the kind has no payloads.

        >>> UnitReport(payloads={"power": {"W": 5, "kW": 2, "VA": 1}}).convertible_units("power")
        [('W', 'kW')]
        """
        if kind not in self.payloads:
            return []
        by_base_unit: dict[str, list[str]] = {}
        for unit in self.stated_units_of(kind):
            by_base_unit.setdefault(base_unit(unit), []).append(unit)
        return [tuple(units) for units in by_base_unit.values() if len(units) > 1]

    def targets(self) -> Targets:
        """What the job's map tasks must do, given the report of all of them."""
        return tuple(dict.fromkeys([*self.converted, *self._watches(), *self._conversions()]))

    def misses(self, targets: Targets) -> bool:
        """Whether the task with this report has read values that it should have converted or watched."""
        for kind, target in targets:
            if isinstance(target, Watch):
                if kind not in self.uses and self.units_of(kind):
                    return True
                continue
            for unit in self.payloads.get(kind, ()):
                if unit != target and base_unit(unit) == base_unit(target):
                    return True
        return False

    def check(self, job_name: str) -> None:
        """Raise BadFile if the job has no valid result. Call it once no task misses a target."""
        for kind, units in self._clashes():
            raise AmbiguousFile(
                f"job {job_name}: {kind} is in {' and in '.join(units[:4])}, which Birdhouse cannot convert; "
                "select one unit, or keep them apart",
                [Choice("use the values as they are", parameters={UNIT_RULE_PARAMETER: "keep"})],
            )
        for kind, uses in self.uses.items():
            groups = self.convertible_units(kind)
            if groups and any(use.scales for use in uses.values()):
                raise units_question(job_name, kind, groups[0])

    def _watches(self) -> Iterator[tuple[str, Watch]]:
        for kind in self.kinds:
            groups = self.convertible_units(kind)
            if self.converts == "if-alike" and groups:
                yield kind, Watch(groups[0])
            elif self.converts == "always" and self._may_clash(kind):
                yield kind, Watch()

    def _conversions(self) -> Iterator[tuple[str, str]]:
        for kind in self.payloads:
            for units in self.convertible_units(kind):
                if self._should_convert(kind, units):
                    # A table's unit was fixed when the job was planned, so the payloads adopt it.
                    planned = [unit for unit in units if unit in self.tables.get(kind, ())]
                    yield kind, common_unit(planned or units)

    def _should_convert(self, kind: str, units: tuple[str, ...]) -> bool:
        if self.converts != "if-alike":
            return self.converts != "never"
        uses = [use for unit, use in self.uses.get(kind, {}).items() if unit in units]
        return len(uses) > 1 and not any(use.is_in_key or use.scales for use in uses)

    def _may_clash(self, kind: str) -> bool:
        """Whether the job could combine units that do not convert, such as W and VA."""
        if self.separates == "units":
            return False
        if self.separates == "devices" and kind not in self.payloads:  # a table's series has one unit
            return False
        return len(set(map(base_unit, self.stated_units_of(kind)))) > 1

    def _clashes(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        """The kinds, each with units that do not convert but that the job combines."""
        if self.refused:
            yield self.refused
        if self.converts == "stated":  # the code expects one unit
            for kind in filter(self._may_clash, self.kinds):
                yield kind, tuple(self.stated_units_of(kind))
        for kind, uses in self.uses.items():
            for one, other in combinations(sorted(uses), 2):
                shared_keys = set(uses[one].destinations) & set(uses[other].destinations)
                if shared_keys and base_unit(one) != base_unit(other):
                    yield kind, (one, other)


def units_question(job_name: str, kind: str, units: Sequence[str]) -> BadFile:
    """The error for a job that must state its `units`. A coordinator of 0.11.0 does not name the units."""
    listed = " and in ".join(units[:4]) or "several units"
    return BadFile(
        f"job {job_name}: {kind} is in {listed}, and the job does not state who converts. "
        "Add one of these to its Job(...) or Observations(...), or use the option:\n"
        f"  units=\"convert\"  --set '{UNIT_RULE_PARAMETER}=convert'     Birdhouse converts to one unit\n"
        f"  units=\"keep\"     --set '{UNIT_RULE_PARAMETER}={AS_WRITTEN}'  your code gets the written units"
    )
