"""Turns what a job's tasks reported, as bad records and tagged counters, into diagnostics."""

from __future__ import annotations

from collections.abc import Iterator

from gateway import rules
from gateway.mapreduce.model.counters import ESTIMATED, MISUSE, SLOW, UNIT, UNIT_CHANGE, WARNING
from gateway.mapreduce.output.results import Result
from underlay.data.rules import MIXED_UNITS
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted


def user_counters(result: Result) -> dict[str, int]:
    """The counters of the job's own code."""
    tags = (ESTIMATED, MISUSE, SLOW, UNIT, UNIT_CHANGE, WARNING)
    return {name: total for name, total in result.counters.items() if not name.startswith(tags)}


def task_diagnostics(result: Result) -> Iterator[Diagnostic]:
    """This needs neither the result's rows nor the job's input."""
    if result.bad_records:
        examples = "".join(f"\n  {bad.error}" for bad in result.bad[:3])
        yield rules.BAD_RECORDS(f"skipped {counted(result.bad_records, 'record')}, such as:{examples}")
    for problem, total in _tagged(result, WARNING):
        yield rules.SUSPECT_SERIES(f"{problem} ({counted(total, 'reading')})")
    if estimates := dict(_tagged(result, ESTIMATED)):
        yield rules.ESTIMATE(
            f"estimated {counted(sum(estimates.values()), 'percentile')} of too many distinct values; "
            f"the rank error is below {100 * max(map(float, estimates)):g} %",
            "For exact results, raise Quantile's exact_max, or use quantile_disc in `job sql`.",
        )
    for problem, total in _tagged(result, MISUSE):
        yield rules.JOB_MISUSE(f"the job has a likely bug: {problem} ({counted(total, 'time')})")
    for reason, total in _tagged(result, SLOW):
        yield rules.SLOW_READ(f"read {counted(total, 'record')} one by one, which is slow, because {reason}")
    for kind, units in stated_units(result).items():
        if len(found := list(map(repr, units))) > 1:
            yield MIXED_UNITS(f"readings of {kind!r} are in {abridged_list(found, 8)} and are not converted")


def stated_units(result: Result) -> dict[str, list[str]]:
    """The units of the stored readings that the job has used, by kind."""
    units: dict[str, list[str]] = {}
    for name, _ in _tagged(result, UNIT):
        kind, _, unit = name.partition(" in ")
        units.setdefault(kind, []).append(unit)
    return units


def _tagged(result: Result, tag: str) -> list[tuple[str, int]]:
    return [(name[len(tag) :], total) for name, total in result.counters.items() if name.startswith(tag)]
