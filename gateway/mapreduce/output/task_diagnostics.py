"""Turns what a job's tasks reported, as bad records and facts, into diagnostics."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

from msgspec.msgpack import encode

from gateway import rules
from gateway.mapreduce.facts import FURTHER_SERIES, NO_VALUE, Tally
from gateway.mapreduce.inputs.levels import LEVELS, LEVELS_WARNING
from gateway.mapreduce.inputs.units import UnitReport
from gateway.mapreduce.output.results import Result, iso_time
from gateway.tables.rules import MIXED_UNITS
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

_INCIDENTS = {
    "partial": (rules.PARTLY_COVERED, "window", "the readings do not fully cover {}"),
    "reset": (rules.COUNTER_RESTART, "fall", "counted {} of a counter as a restart from 0"),
    "ignored": (rules.COUNTER_STEPS, "reading", "left out {} of a counter as out of order"),
    "fall": (rules.COUNTER_STEPS, "fall", "subtracted {} of a counter"),
    "outage": (rules.PARTLY_COVERED, "rise", "spread {} of a counter evenly over windows without readings"),
}
"""The rule, the counted noun and the message for each `Incident.what`. Only stored job logs have `outage`."""


def task_diagnostics(result: Result) -> Iterator[Diagnostic]:
    """Describe what the tasks have reported. This needs no input, and the rows are optional."""
    if result.bad_records:
        yield _about_bad_records(result)
    problems = result.facts.suspect_series
    for problem, total in sorted(problems.items(), key=lambda entry: entry[0] == FURTHER_SERIES):
        if problem == NO_VALUE:
            yield rules.SUSPECT_SERIES(f"{problem} ({counted(total, 'reading')})")
        else:
            yield rules.SUSPECT_SERIES(problem)
    for what, tally in result.facts.incidents.items():
        yield _about_incidents(what, tally, result.timezone)
    for problem, total in result.facts.misuses.items():
        yield rules.JOB_MISUSE(f"the job has a likely bug: {problem} ({counted(total, 'time')})")
    for reason, total in result.facts.slow_reads.items():
        yield rules.SLOW_READ(f"read {counted(total, 'record')} one by one, which is slow, because {reason}")
    yield from result.facts.format_warnings.values()
    if result.facts.added_levels == LEVELS:
        yield LEVELS_WARNING
    if _repeats_keys(result):
        yield rules.KEY_REPEATED(
            "the reducer yields (key, value), so each row has its key twice",
            hint="yield only the value, as in `yield sum(counts)`",
        )
    if result.facts.units:
        yield from _about_units(result.facts.units)


def _about_bad_records(result: Result) -> Diagnostic:
    skipped = f"skipped {counted(result.bad_records, 'record')}"
    examples = "".join(f"\n  {bad.error}" for bad in result.bad[:3])
    without_time = result.facts.rows_without_time
    if not without_time:
        return rules.BAD_RECORDS(f"{skipped}, such as:{examples}")
    if without_time < result.bad_records:
        skipped += f" ({without_time:,} of them have no time)"
    hint = "If rows without a time are data, use --columns t_event=none."
    return rules.BAD_RECORDS(f"{skipped}, such as:{examples}", hint)


def _about_incidents(what: str, tally: Tally, timezone: str) -> Diagnostic:
    rule, noun, message = _INCIDENTS[what]
    cases = []
    for time_s, series, detail in tally.first:
        try:
            time = iso_time(datetime.fromtimestamp(time_s, UTC), timezone)
        except (ValueError, OverflowError, OSError):  # beyond the calendar
            time = f"t_event {time_s:g}"
        cases.append(f"{series} at {time} ({detail})".lstrip())
    if tally.total > len(cases):
        cases.append("...")
    return rule(f"{message.format(counted(tally.total, noun))}: {', '.join(cases)}")


def _repeats_keys(result: Result) -> bool:
    """Whether there are rows, and each is a pair that starts with its own key."""
    # Packing makes a tuple equal to the list that it becomes in a row.
    return any(result.parts) and all(
        isinstance(row, list | tuple) and len(row) == 2 and encode(row[0]) == encode(key)
        for key, row in result.rows()
    )


def _about_units(report: UnitReport) -> Iterator[Diagnostic]:
    """Report the units of stored readings. Tables have their own diagnostics, which name the files."""
    for kind, unit in report.converted:
        yield rules.UNITS_CONVERTED(f"readings of {kind!r} in other units are converted to {unit}")
    if report.imported:
        kinds = [
            f"{kind!r} (read in {' and '.join(report.stated_units_of(kind))})" for kind in report.imported
        ]
        yield rules.UNITS_CONVERTED(f"an import has converted readings of {abridged_list(kinds, 8)}")
    if report.converts_despite_keep:
        yield MIXED_UNITS(
            "tables and imports are converted even with input.unit.*=keep",
            "To get their own units, use --set 'input.unit.*=as-written'.",
        )
    for kind in report.payloads:
        stated_units = report.stated_units_of(kind)
        listed = abridged_list(list(map(repr, stated_units)), 8)
        some_lack_unit = "" in report.units_of(kind)
        if len(stated_units) > 1:
            hint = ""
            if report.convertible_units(kind):
                hint = "Unless your code converts them, use --set 'input.unit.*=convert'."
            yield MIXED_UNITS(f"readings of {kind!r} are in {listed} and are not converted", hint)
        elif stated_units and some_lack_unit and report.separates == "nothing":
            yield MIXED_UNITS(f"readings of {kind!r} without a unit are combined with readings in {listed}")
