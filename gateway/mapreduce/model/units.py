"""Decides the units of a job's readings, for every executor.

If a kind has several units that convert exactly, such as W and kW, its readings are converted to one unit
(`meaning.common_unit`). A job or query can state "convert" or "keep". For code that states neither,
`unit_trials` finds out which it needs, and the job stops if that stays unclear.

The choice depends on the whole input. A table's units are known when it is planned (`tables.units`). Stored
or exported readings have their units inside their payloads, and a pass to find them would double the cost of
every job. So each map task reports the units that it has read. Nearly always the reports agree. Otherwise the
executor repeats some map tasks, before anything is reduced. A *target* tells a repeated task what to do with
a kind. If one split has W and another kW, only the second is mapped again, with the target ("power", "W").

The evidence is also collected by repeating tasks, so a job with one unit pays nothing for it. With the target
`Watch`, a task runs the job's code on trial values, and reports a `UnitUse` for each unit. A job with its own
code is watched before anything is converted, so some of its tasks may run three times.

Tables and imports are converted before a job reads them. Code without a rule is watched there too, and stops
if it may expect the units in which they were written.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from itertools import combinations
from typing import Literal

import msgspec

from gateway.mapreduce.model.counters import sum_counters
from gateway.mapreduce.model.inputs import AmbiguousFile
from gateway.mapreduce.model.unit_evidence import UnitUse, Verdict, may_convert_twice, treats_alike
from underlay.data.meaning import base_unit, common_unit
from underlay.data.tables.ambiguity import Choice

UNIT_RULE_PARAMETER = "input.unit.*"
"""Overrides `Job.units`. Gateways of release 0.3.0 ignore it."""
UNIT_RULES = ("convert", "keep")
AS_WRITTEN = "as-written"
"""The parameter's value for `units="keep"`. Its value `keep` leaves a job's tables converted, as in 0.4.0."""


class Origin(msgspec.Struct, frozen=True, order=True):
    """A reading's unit, with the device and text fields from which a job could infer that unit."""

    unit: str
    device: str
    labels: tuple[tuple[str, str], ...] = ()


class WrittenSeries(msgspec.Struct, frozen=True, order=True):
    """A series that a table has in the unit of `origin`, and that a job gets in `target`."""

    origin: Origin
    target: str
    t_event: float
    factors: tuple[tuple[str, int | float], ...]
    """The cells, such as 1000, from which a job could take its conversion."""
    outline: int = 0
    """Equal for series that the job treats about alike."""

    @property
    def is_converted(self) -> bool:
        return self.origin.unit != self.target


class Watch(msgspec.Struct, frozen=True, omit_defaults=True):
    """A target that asks tasks to report how the job uses each unit of a kind, instead of converting."""

    examples: tuple[Origin, ...]
    """An origin for each unit, so that a task can also try the units that only other tasks have read."""
    written: tuple[WrittenSeries, ...] = ()
    """If there are any, tasks report `UnitReport.verdicts` about these series instead."""
    operands: tuple[Origin, ...] = ()
    """Every series of the kind, if trials with two series at a time have left a doubt."""


Conversions = tuple[tuple[str, str], ...]
"""Pairs of a kind and a unit. The kind's readings are converted to that unit if they can be."""
Targets = tuple[tuple[str, str | Watch], ...]
Separation = Literal["nothing", "unknown", "devices", "units"]
"""What a job certainly keeps apart. It is `units` if the job cannot mix them."""
Conversion = Literal["always", "stated", "if-alike", "never"]
"""When payloads are converted. `stated` is for code that says "convert", and `if-alike` if it is silent."""
REPEATS_MAX = 2
"""A map task is repeated once to watch it, and once to convert or to try a formula."""
OPERANDS_MAX = 8
"""The most series in a formula that trials can show to be right."""
_SHOWN_KINDS_MAX = 200
_WRITTEN_MAX = 20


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
    examples: dict[str, tuple[Origin, ...]] = {}
    """By kind, the first origin of each unit in sort order. Only for a job with its own code."""
    integrals: dict[str, str] = {}
    """The unit of the job's integral, by the unit of the values."""
    refused: tuple[str, tuple[str, ...]] | None = None
    """In an abridged report, the kind and units that `check` refuses."""
    written: dict[str, tuple[WrittenSeries, ...]] = {}
    """By kind, a sample of the series in converted tables. Only for code without a rule."""
    verdicts: dict[str, tuple[Verdict, ...]] = {}
    """For each kind whose `written` series were tried."""
    operands: dict[str, tuple[Origin, ...]] = {}
    """The series of each watched kind, up to one more than `OPERANDS_MAX`."""

    @classmethod
    def merged(cls, reports: Sequence[UnitReport]) -> UnitReport | None:
        if not reports:
            return None
        payloads: dict[str, dict[str, int]] = {}
        tables: dict[str, tuple[str, ...]] = {}
        columns: dict[str, str] = {}
        uses: dict[str, dict[str, UnitUse]] = {}
        examples: dict[str, tuple[Origin, ...]] = {}
        written: dict[str, tuple[WrittenSeries, ...]] = {}
        verdicts: dict[str, tuple[Verdict, ...]] = {}
        operands: dict[str, tuple[Origin, ...]] = {}
        for report in reports:
            for kind, origins in report.operands.items():
                by_series = {
                    (one.unit, one.device): one for one in sorted([*operands.get(kind, ()), *origins])
                }
                operands[kind] = tuple(by_series.values())[: OPERANDS_MAX + 1]
            for kind, series in report.written.items():
                written[kind] = sample_of((*written.get(kind, ()), *series))
            for kind, of_kind in report.verdicts.items():
                verdicts[kind] = tuple(sorted({*verdicts.get(kind, ()), *of_kind}))
            for kind, origins in report.examples.items():
                # The last entry of a dict wins, so the reverse order keeps each unit's first origin.
                ordered = sorted([*examples.get(kind, ()), *origins], reverse=True)
                examples[kind] = tuple({origin.unit: origin for origin in ordered}.values())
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
            examples=examples,
            written=written,
            operands=operands,
            verdicts=verdicts,
            integrals={unit: result for report in reports for unit, result in report.integrals.items()},
        )

    @property
    def kinds(self) -> list[str]:
        return sorted({*self.payloads, *self.tables})

    def units_of(self, kind: str) -> list[str]:
        return sorted({*self.payloads.get(kind, ()), *self.tables.get(kind, ())})

    def stated_units_of(self, kind: str) -> list[str]:
        return [unit for unit in self.units_of(kind) if unit]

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
            written={},
            operands={},
            verdicts=self.verdicts if refused else {},
            uses={},
            examples={},
        )

    def targets(self) -> Targets:
        """What the job's map tasks must do, given the report of all of them."""
        watched = filter(self._needs_watching, self.kinds)
        watches = [
            (kind, Watch(self.examples.get(kind, ()), operands=self._operands_to_try(kind)))
            for kind in watched
        ]
        for kind, series in self.written.items():
            if any(one.is_converted for one in series):
                watches.append((kind, Watch((), series)))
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
                if self._misses_watch(kind, target):
                    return True
                continue
            for unit in self.payloads.get(kind, ()):
                if unit != target and base_unit(unit) == base_unit(target):
                    return True
        return False

    def clashes(self) -> Iterator[tuple[str, tuple[str, str]]]:
        """The kinds, and pairs of their units, that may have been combined unconverted."""
        for kind, uses in self.uses.items():
            for one, other in combinations(sorted(uses), 2):
                is_in_doubt = base_unit(one) == base_unit(other) and uses[one].is_in_doubt_with(uses[other])
                if is_in_doubt or uses[one].clashes_with(uses[other]):
                    yield kind, (one, other)

    def check(self, subject: str) -> None:
        """Raise BadFile if the job or query has no valid result."""
        for kind, units in self._refusals():
            if may_convert_twice(self.verdicts.get(kind, ())):
                raise converted_twice(subject, kind, units, AS_WRITTEN)
            raise mixed_units(subject, kind, units)

    def _refusals(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        if self.refused:
            yield self.refused
        for kind, series in self.written.items():
            if may_convert_twice(self.verdicts.get(kind, ())):
                yield from ((kind, (one.origin.unit, one.target)) for one in series if one.is_converted)
        if self.separates == "units":
            return
        if self.converts == "stated":
            for kind in filter(self._may_mix_quantities, self.kinds):
                yield kind, tuple(self.stated_units_of(kind))
        yield from self.clashes()

    def _misses_watch(self, kind: str, watch: Watch) -> bool:
        if watch.written:  # a table whose heading has the unit reports its kinds as a pattern
            has_read = any(kind == name or fnmatchcase(kind, name) for name in (*self.kinds, *self.written))
            return has_read and kind not in self.verdicts
        if kind not in self.uses:
            return bool(self.units_of(kind))
        return bool(watch.operands) and not all(use.tried_operands for use in self.uses[kind].values())

    def _operands_to_try(self, kind: str) -> tuple[Origin, ...]:
        operands = self.operands.get(kind, ())
        is_open = kind in dict(self.clashes()) and kind not in dict(self.conversions())
        is_convertible = len({base_unit(origin.unit) for origin in operands}) == 1
        return operands if is_open and is_convertible and len(operands) <= OPERANDS_MAX else ()

    def _needs_watching(self, kind: str) -> bool:
        units = self.stated_units_of(kind)
        base_units = set(map(base_unit, units))
        has_convertible_units = len(units) > len(base_units)
        if self.converts == "if-alike" and kind in self.payloads and has_convertible_units:
            return True
        return self.converts != "stated" and self._may_mix_quantities(kind)

    def _may_mix_quantities(self, kind: str) -> bool:
        """Whether the job could combine units that do not convert."""
        base_units = set(map(base_unit, self.stated_units_of(kind)))
        if self.separates == "devices" and kind not in self.payloads:  # a table's series has one unit
            return False
        return self.separates != "units" and len(base_units) > 1


def mixed_units(subject: str, kind: str, units: Sequence[str]) -> AmbiguousFile:
    """The error for units that must not be combined as they are, with the statements that settle it."""
    clash = f"{subject}: {kind} is in {' and in '.join(units[:4])}"
    if len(set(map(base_unit, units))) > 1:
        problem = f"{clash}, which Birdhouse cannot convert; select one unit, or keep them apart"
        return AmbiguousFile(problem, [_choice("use the values as they are", "keep")])
    choices = [
        _choice(f"Birdhouse converts them to {common_unit(units)}", "convert"),
        _choice("your code converts them itself", "keep"),
    ]
    return AmbiguousFile(f"{clash}, and your code may combine some of them unconverted", choices)


def converted_twice(subject: str, kind: str, units: Sequence[str], keep: str) -> AmbiguousFile:
    """The error for code that may expect a table's own units. `keep` is the rule that gives it those."""
    unit, target = units
    choices = [
        _choice(f"your code expects {target}", "convert"),
        _choice("your code expects the units of the table", keep),
    ]
    problem = f"Birdhouse converts {kind} from {unit} to {target}, but your code may expect it unconverted"
    return AmbiguousFile(f"{subject}: {problem}", choices)


def sample_of(series: Iterable[WrittenSeries]) -> tuple[WrittenSeries, ...]:
    """The first devices of each unit in sort order, and then some that the job treats differently."""
    by_unit: dict[str, dict[str, WrittenSeries]] = {}
    for one in sorted(series):
        by_device = by_unit.setdefault(one.origin.unit, {})
        is_new = all(one.outline != other.outline for other in by_device.values())
        if len(by_device) < (2 * _WRITTEN_MAX if is_new else _WRITTEN_MAX):
            by_device.setdefault(one.origin.device, one)
    return tuple(one for by_device in by_unit.values() for one in by_device.values())


def _choice(description: str, rule: str) -> Choice:
    return Choice(description, parameters={UNIT_RULE_PARAMETER: rule})
