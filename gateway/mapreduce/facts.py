"""What a job's tasks report besides their output, and which map tasks must run again because of it.

A task sees only its own part of the input. So it reports what it has noticed there as `Facts`, such as the
units of its readings, and the executor merges the facts of all tasks. `output.task_diagnostics` turns the
merged facts into warnings.

One fact can change the result: a mean over W and kW would be wrong, and no single task may see both. The rule
is that units are decided from the facts of all map tasks, before anything is reduced. The decision is a list
of *targets*, such as "convert power to W". A map task runs again only if it read values that miss a target.

Here, one task has read power in W and another in kW. Only the second must run again:

>>> in_w = Facts(units=UnitReport(payloads={"power": {"W": 40}}))
>>> in_kw = Facts(units=UnitReport(payloads={"power": {"kW": 2}}))
>>> targets = unit_targets("hourly", [in_w, in_kw])
>>> targets
(('power', 'W'),)
>>> must_repeat(in_w, targets), must_repeat(in_kw, targets)
(False, True)

The executor asks again after the repeated tasks, until none must run again. A target can also be `Watch`,
which converts nothing: the task reports the keys that each unit reaches. `inputs.units` chooses them.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.mapreduce.data.counters import sum_counters
from gateway.mapreduce.inputs.levels import LEVELS, level_sum_error
from gateway.mapreduce.inputs.units import Targets, UnitReport
from underlay.diagnostics import Diagnostic

NO_VALUE = "some records have no value"
"""The only entry of `Facts.suspect_series` whose count is that of the affected readings."""
FURTHER_SERIES = "further series have such problems"
"""The entry of `Facts.suspect_series` for those that a task did not name."""
_EXAMPLES_MAX = 3


class Tally(msgspec.Struct, frozen=True):
    """How often something happened, and the earliest cases as (time, series, detail)."""

    total: int = 0
    first: tuple[tuple[float, str, str], ...] = ()

    def __add__(self, other: Tally) -> Tally:
        return Tally(self.total + other.total, tuple(sorted(self.first + other.first)[:_EXAMPLES_MAX]))


class Facts(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a job's tasks found out about its input and its code."""

    units: UnitReport | None = None
    suspect_series: dict[str, int] = {}
    """Problems of stored series, and the number of readings that each concerns."""
    misuses: dict[str, int] = {}
    """Likely bugs in the job's code, and how often each occurred."""
    slow_reads: dict[str, int] = {}
    """Reasons for reading records one by one, and the number of such records."""
    headings: tuple[str, ...] = ()
    """The job's columns that an imported table has, even if all their cells are empty."""
    added_levels: tuple[str, ...] = ()
    """The observation levels of the rows that the job may have added up (`levels`)."""
    level_sum_by: str | None = None
    """Set if the job sums such rows: the `by` that separates the levels, or "" if it has no such setting."""
    format_warnings: dict[str, Diagnostic] = {}
    """By code, one example of what the input's format says against the result."""
    incidents: dict[str, Tally] = {}
    """What time-weighted columns met, by `Incident.what`."""
    rows_without_time: int = 0
    """Skipped by a job that does not read times. They are bad records, but never fail the job."""
    bad_rows: int = 0
    """The bad records that count towards the limit of bad rows (`bad_rows_limit`)."""
    lines: int = 0
    """The lines of tables that were read, including those that the job does not select."""

    @classmethod
    def merged(cls, of_tasks: Iterable[Facts | None]) -> Facts:
        """The facts of several tasks as one. Counts are added up, and lists of names are united."""
        parts = [facts for facts in of_tasks if facts is not None]
        incidents: dict[str, Tally] = {}
        for part in parts:
            for what, tally in part.incidents.items():
                incidents[what] = incidents.get(what, Tally()) + tally
        level_sums_by = (part.level_sum_by for part in parts if part.level_sum_by is not None)
        return cls(
            rows_without_time=sum(part.rows_without_time for part in parts),
            bad_rows=sum(part.bad_rows for part in parts),
            lines=sum(part.lines for part in parts),
            incidents=dict(sorted(incidents.items())),
            units=UnitReport.merged([part.units for part in parts if part.units]),
            suspect_series=sum_counters(*(part.suspect_series for part in parts)),
            misuses=sum_counters(*(part.misuses for part in parts)),
            slow_reads=sum_counters(*(part.slow_reads for part in parts)),
            added_levels=tuple(sorted({level for part in parts for level in part.added_levels})),
            level_sum_by=next(level_sums_by, None),
            format_warnings=dict(item for part in parts for item in part.format_warnings.items()),
            headings=tuple(sorted({heading for part in parts for heading in part.headings})),
        )

    def check(self, job_name: str) -> None:
        """Raise BadFile if these facts of all map tasks allow no valid result."""
        if self.units:
            self.units.check(job_name)
        if self.added_levels == LEVELS and self.level_sum_by is not None:
            raise level_sum_error(self.level_sum_by)

    def abridged(self) -> Facts:
        """Shortened to fit in a job's status message."""
        return msgspec.structs.replace(self, units=self.units and self.units.abridged())

    def or_none(self) -> Facts | None:
        """These facts, for a message.

        None if there is nothing to report. That adds no byte to a message, so stored runs still replay.
        """
        return None if self == Facts() else self


def unit_targets(job_name: str, of_maps: Iterable[Facts | None]) -> Targets:
    """Decide the units from the facts of all map tasks. Raises BadFile if they allow no valid result."""
    of_maps = list(of_maps)
    facts = Facts.merged(of_maps)
    report = facts.units or UnitReport()
    # `uses` holds what the watched tasks have reported, and is incomplete while any is still to be watched.
    # So first ask whether a task must run again regardless of it. For the same reason, a clash of units is
    # an error only when no task must run again.
    report_without_uses = msgspec.structs.replace(report, uses={})
    for targets in (report_without_uses.targets(), report.targets()):
        if any(must_repeat(of_map, targets) for of_map in of_maps):
            return targets
    facts.check(job_name)
    return targets


def must_repeat(of_map: Facts | None, targets: Targets) -> bool:
    """Whether a map task has read values that it should have converted or watched."""
    if of_map is None or of_map.units is None:
        return False
    return of_map.units.misses(targets)
