"""Decides the units of a job's readings, for every executor.

If a kind has several units that convert exactly, such as W and kW, its readings are converted to one unit
(`meaning.common_unit`). A job or query can state "convert" or "keep". Tables and imports arrive converted
unless it says otherwise.

The choice depends on the whole input. A table's units are known when it is planned (`tables.units`). Stored
or exported readings have their units inside their payloads, and a pass to find them would double the cost of
every job. So each map task reports the units that it has read. Nearly always the reports agree. Otherwise the
executor repeats some map tasks, before anything is reduced. A *target* tells a repeated task what to do with
a kind. If one split has W and another kW, only the second is mapped again, with the target ("power", "W").

The target `Watch` asks for a `UnitUse` of each unit instead (`compute.key_watch`). It shows whether built-in
aggregates combine units that do not convert, or whether code without a rule needs stored readings converted.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Literal

import msgspec

from gateway.mapreduce.data.counters import sum_counters
from gateway.mapreduce.inputs.splits import AmbiguousFile
from gateway.mapreduce.inputs.unit_evidence import UnitUse, treats_alike
from gateway.meaning import base_unit, common_unit
from gateway.tables.ambiguity import Choice

UNIT_RULE_PARAMETER = "input.unit.*"
"""Overrides `Job.units`."""
UNIT_RULES = ("convert", "keep")
AS_WRITTEN = "as-written"
"""The parameter's value for `units="keep"`. Its value `keep` leaves a job's tables converted, as in 0.4.0."""


class Watch(msgspec.Struct, frozen=True):
    """A target that asks tasks to report how the job uses each unit of a kind, instead of converting."""


Conversions = tuple[tuple[str, str], ...]
"""Pairs of a kind and a unit. The kind's readings are converted to that unit if they can be."""
Targets = tuple[tuple[str, str | Watch], ...]
Separation = Literal["nothing", "unknown", "devices", "units"]
"""What a job certainly keeps apart. It is `units` if the job cannot mix them."""
Conversion = Literal["always", "stated", "if-alike", "never"]
"""When payloads are converted. `stated` is for code that says "convert", and `if-alike` if it is silent."""
REPEATS_MAX = 2
"""A map task is repeated once to watch it, and once to convert."""
_SHOWN_KINDS_MAX = 200


class UnitReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """The units of the values that a job was given. The empty unit means that none is stated."""

    payloads: dict[str, dict[str, int]] = {}
    """The number of stored or exported readings, by kind and unit."""
    tables: dict[str, tuple[str, ...]] = {}
    """The units in tables, by kind."""
    columns: dict[str, str] = {}
    """The units of the result's columns. Empty text if the rows differ."""
    converted: Conversions = ()
    separates: Separation = "units"
    converts: Conversion = "always"
    uses: dict[str, dict[str, UnitUse]] = {}
    """By unit, for each kind with the target `Watch`."""
    integrals: dict[str, str] = {}
    """The unit of the job's integral, by the unit of the values."""
    refused: tuple[str, tuple[str, ...]] | None = None
    """In an abridged report, the kind and units that `check` refuses."""
    imported: tuple[str, ...] = ()
    """The kinds of which an import has converted readings."""
    converts_despite_keep: bool = False
    """Whether a table or an import is converted although the parameter says `keep`. See `AS_WRITTEN`."""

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
            columns=columns,
            converted=tuple(sorted({target for report in reports for target in report.converted})),
            separates=reports[0].separates,
            converts=reports[0].converts,
            uses=uses,
            imported=tuple(sorted({kind for report in reports for kind in report.imported})),
            converts_despite_keep=any(report.converts_despite_keep for report in reports),
            integrals={unit: result for report in reports for unit, result in report.integrals.items()},
        )

    @property
    def kinds(self) -> list[str]:
        return sorted({*self.payloads, *self.tables})

    def units_of(self, kind: str) -> list[str]:
        return sorted({*self.payloads.get(kind, ()), *self.tables.get(kind, ())})

    def stated_units_of(self, kind: str) -> list[str]:
        return [unit for unit in self.units_of(kind) if unit]

    def has_convertible_payloads(self, kind: str) -> bool:
        """Whether a kind has stored or exported readings, and two units that convert exactly."""
        units = self.stated_units_of(kind)
        return kind in self.payloads and len(units) > len(set(map(base_unit, units)))

    def abridged(self) -> UnitReport:
        """A shortened report that fits in the job's status message.

        Kinds with several units are kept first.
        """
        kinds = sorted(self.kinds, key=lambda kind: -len(self.units_of(kind)))
        shown = set(kinds[:_SHOWN_KINDS_MAX])
        refused = next(self._refusals(), None)
        return msgspec.structs.replace(
            self,
            payloads={kind: counts for kind, counts in self.payloads.items() if kind in shown},
            tables={kind: units for kind, units in self.tables.items() if kind in shown},
            converted=self.converted[:_SHOWN_KINDS_MAX],
            refused=refused,
            imported=tuple(kind for kind in self.imported if kind in shown),
            uses={},
        )

    def targets(self) -> Targets:
        """What the job's map tasks must do, given the report of all of them."""
        watches = [(kind, Watch()) for kind in self.kinds if self._needs_watching(kind)]
        return tuple(dict.fromkeys([*self.converted, *watches, *self.conversions()]))

    def conversions(self) -> Iterator[tuple[str, str]]:
        """The targets for payloads that are still in several units."""
        for kind in self.payloads:
            convertible: dict[str, list[str]] = {}
            for unit in self.units_of(kind):
                convertible.setdefault(base_unit(unit), []).append(unit)
            for units in convertible.values():
                if len(units) == 1:
                    continue
                if self.converts in ("always", "stated") or treats_alike(self.uses.get(kind, {}), units):
                    # A table's unit was fixed when the job was planned, so the payloads adopt it.
                    planned = [unit for unit in units if unit in self.tables.get(kind, ())]
                    yield kind, common_unit(planned or units)

    def misses(self, targets: Targets) -> bool:
        """Whether a task has read values that it should have converted or watched."""
        for kind, target in targets:
            if isinstance(target, Watch):
                if kind not in self.uses and self.units_of(kind):
                    return True
                continue
            for unit in self.payloads.get(kind, ()):
                if unit != target and base_unit(unit) == base_unit(target):
                    return True
        return False

    def clashes(self) -> Iterator[tuple[str, tuple[str, str]]]:
        """The kinds, and pairs of their units, that reach the same key but do not convert."""
        for kind, uses in self.uses.items():
            for one, other in combinations(sorted(uses), 2):
                shared_keys = set(uses[one].destinations) & set(uses[other].destinations)
                if shared_keys and base_unit(one) != base_unit(other):
                    yield kind, (one, other)

    def check(self, subject: str) -> None:
        """Raise BadFile if the job or query has no valid result."""
        for kind, units in self._refusals():
            raise AmbiguousFile(
                f"{subject}: {kind} is in {' and in '.join(units[:4])}, which Birdhouse cannot convert; "
                "select one unit, or keep them apart",
                [Choice("use the values as they are", parameters={UNIT_RULE_PARAMETER: "keep"})],
            )

    def _refusals(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        if self.refused:
            yield self.refused
        if self.separates == "units":
            return
        if self.converts == "stated":
            for kind in filter(self._may_mix_quantities, self.kinds):
                yield kind, tuple(self.stated_units_of(kind))
        yield from self.clashes()

    def _needs_watching(self, kind: str) -> bool:
        if self.converts == "if-alike":
            return self.has_convertible_payloads(kind)
        return self.converts == "always" and self._may_mix_quantities(kind)

    def _may_mix_quantities(self, kind: str) -> bool:
        """Whether the job could combine units that do not convert."""
        base_units = set(map(base_unit, self.stated_units_of(kind)))
        if self.separates == "devices" and kind not in self.payloads:  # a table's series has one unit
            return False
        return self.separates != "units" and len(base_units) > 1
