"""Runs an SQL query over files or a gateway's store, loading only the views that it uses.

There are two views. `readings` has a row for each reading, and `source` has the table's own rows and columns.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from gateway import rules
from gateway.api_client import ApiClient, ApiError
from gateway.mapreduce.api.job_runs import Outcome, gateway, outcome_of, run
from gateway.mapreduce.columnar.scan import obstacle
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER, BadRowsLimit
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.duplicates.marking import (
    check_namesakes,
    has_only_readings,
    mark_copies,
    mark_equal_readings,
    mark_repeats,
    may_have_repeats,
)
from gateway.mapreduce.inputs.bounds import narrowed
from gateway.mapreduce.inputs.day_zone import about_day_zone, day_zone
from gateway.mapreduce.inputs.splits import AmbiguousFile, BadFile, InputPlan, Selection, plan_inputs
from gateway.mapreduce.inputs.units import UNIT_RULE_PARAMETER
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.model.job import (
    SAME_INSTANT_PARAMETER,
    JobSource,
    Plain,
    unit_rule,
    with_table,
)
from gateway.mapreduce.output.copies import COUNT_ALL, COUNT_ONCE, dropped_copies
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.unknown_names import listed_names
from gateway.mapreduce.sql.export import export_source
from gateway.sql.any_table import plan_source
from gateway.sql.database import check_query, open_database, run_query, sql_zone
from gateway.sql.exported_parts import make_table
from gateway.sql.file_changes import unchanged
from gateway.sql.level_check import about_levels
from gateway.sql.partial_columns import about_partial_columns
from gateway.sql.readings import readings_of_export, readings_of_files
from gateway.sql.same_instants import aggregates, check_conflicts, ignores_copies
from gateway.sql.series_warnings import relevant_warnings
from gateway.sql.source import FILE_COLUMN, source_of_files
from gateway.sql.source_codes import check_query_codes
from gateway.sql.stored_readings import fill_units, show_full_kinds, spell_as_in_query
from gateway.sql.stored_source import views_of_store
from gateway.sql.unit_check import check_units, may_convert
from gateway.sql.usage import QueryUsage, without_comments
from gateway.storage.import_records.catalogue import fetch_catalogue, tables_of
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.opening.locations import InputName, input_files
from gateway.tables.options import TableOptions
from gateway.tables.schema import embedded
from gateway.times import parse_bound, zone_of
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.stages import announce

_TIME_WITHOUT_ZONE = re.compile(r"\d{4}-\d\d?-\d\d?([ T][\d:.]+)?")
_CHANGED_BY_COPIES = ("count", "sum", "fsum", "avg", "favg", "mean", "median", "quantile", "stddev", "var_")
"""The name prefixes of SQL aggregates whose result changes if a reading is counted twice."""


def run_sql(
    query: str,
    inputs: Sequence[InputName],
    table: TableOptions,
    *,
    since: str | None = None,
    until: str | None = None,
    at: str | ApiClient = "",
    casts: dict[str, str] | None = None,
    parameters: dict[str, Plain] | None = None,
) -> Outcome:
    """Query files, or without `inputs` a snapshot of the store. Raises InputError or JobFailed.

    `casts` are those of `job_frames.sql_casts`, if the file was written from a DataFrame. `parameters` may
    state a unit rule, and over files which copies count.
    """
    check_query(query)
    paths = input_files(inputs)
    with unchanged(paths):
        return _run_sql(query, paths, table, since, until, at, casts, parameters)


def _run_sql(
    query: str,
    paths: Sequence[Path],
    table: TableOptions,
    since: str | None,
    until: str | None,
    at: str | ApiClient,
    casts: dict[str, str] | None,
    parameters: dict[str, Plain] | None,
    marked: InputPlan | None = None,
    file_zone: str | None = None,
) -> Outcome:
    """`marked` is the plan of a first attempt, in which a file turned out to repeat some of its rows.

    `file_zone` is the result of `day_zone`, if an earlier attempt has found it.
    """
    parameters = parameters or {}
    same_instant = _same_instant_rule(parameters, has_files=bool(paths))
    rule = unit_rule(parameters)
    limit = BadRowsLimit.of(parameters)
    table = embedded(table)
    zone = table.timezone or file_zone or ""
    bounds = {"since": since, "until": until}
    try:
        zone_of(zone)
        selection = narrowed(Selection(), bounds, zone)
    except ValueError as error:
        raise InputError(str(error)) from error
    usage = QueryUsage(without_comments(query))
    query = usage.query
    needs_source = _needs_source(usage)
    needs_readings = _needs_readings(query, usage, from_files=bool(paths))
    reads_store = bool(at) and needs_readings and not paths
    imported = _imported_tables(at) if reads_store else ()
    has_converted_columns = any(stored.is_whole for stored in imported)
    file_units = rule == "keep" and has_converted_columns and usage.needs_table("readings")
    if file_units and needs_source:
        raise InputError(
            "an import has converted units, so with keep a query can read only one of readings and source",
            hint="select only from source, which has the files' units",
        )
    export = export_source(selection, remainders=needs_source and bool(imported), file_units=file_units)
    export = with_table(export, table)
    if BAD_ROWS_PARAMETER in parameters:
        stated_limit = {BAD_ROWS_PARAMETER: parameters[BAD_ROWS_PARAMETER]}
        export = replace(export, parameters=export.parameters | stated_limit)
    if rule == "keep" or (not rule and may_convert(usage)):
        export = replace(export, parameters=export.parameters | {UNIT_RULE_PARAMETER: "keep"})
    if marked:
        plan = marked
    elif needs_readings:
        plan = _with_copies(_plan_readings(paths, export, usage, rule), usage, same_instant)
    else:
        plan = _with_copies(plan_source(paths, table), usage, same_instant)
    if file_zone is None and not table.timezone and (since or until or _may_use_times(usage, plan)):
        file_zone = day_zone(plan.tables, partial(_depends_on_zone, usage, bounds))
        if file_zone:
            return _run_sql(query, paths, table, since, until, at, casts, parameters, plan, file_zone)

    of_codes = check_query_codes(plan.tables, usage, reads_source=needs_source, reads_readings=needs_readings)
    announce("loading the data")
    outcome = Outcome("sql", Result((), 0.0, ()), inputs=plan.paths)
    with open_database(zone) as (database, folder):
        if needs_source and not paths:
            outcome = run(export, "birdhouse", plan, at=at)
            chosen, warnings = views_of_store(
                database, folder, outcome.result, imported, usage, table.timezone
            )
            outcome = replace(outcome, diagnostics=(*outcome.diagnostics, *warnings))
            if chosen:
                outcome = replace(outcome, columns="from " + ", ".join(chosen))
        elif needs_readings:
            outcome = _load_readings(database, folder, export, plan, at)
        loaded = outcome.result
        diagnostics = [*outcome.diagnostics, *of_codes]
        if not paths:
            diagnostics = relevant_warnings(database, diagnostics, imported, usage)
        may_repeat = bool(paths and loaded.findings and may_have_repeats(selection, loaded.findings))
        if needs_source and paths:
            names_files = len(paths) > 1 or FILE_COLUMN in usage.names
            warnings_of_source, may_repeat = source_of_files(
                database,
                plan,
                replace(table, timezone=zone),  # for further columns of times
                selection,
                casts or {},
                usage,
                names_files=names_files,
                limit=limit,
            )
            diagnostics += warnings_of_source
            diagnostics += about_partial_columns(plan.files, usage)
            if not needs_readings:
                diagnostics += dropped_copies(plan.files)
                loaded = replace(loaded, records=len(database.view("source")))
        elif needs_source:
            loaded = replace(loaded, records=len(database.view("readings")))  # without the remainders
        without_repeats = mark_repeats(plan) if may_repeat else plan
        if without_repeats.doubt and not ignores_copies(database, usage):
            raise AmbiguousFile(without_repeats.doubt, [COUNT_ONCE, COUNT_ALL])
        if without_repeats.files != plan.files:
            return _run_sql(
                query, paths, table, since, until, at, casts, parameters, without_repeats, file_zone
            )
        if not same_instant and plan.has_overlap and aggregates(database, usage):
            _check_same_instants(usage, export, plan, loaded.findings)
        if reads_store:
            spell_as_in_query(database, imported, usage)
            show_full_kinds(database, _full_kinds(at), usage)
            fill_units(database, usage)
        if needs_readings and not needs_source and selection == Selection():
            diagnostics += _about_kind(database, usage)
        if not rule and loaded.facts.units:
            check_units(database, usage, loaded.facts.units)
        if needs_source:  # its columns have the units of their headings, not those of the readings
            loaded = replace(loaded, facts=replace(loaded.facts, units=None))
        diagnostics += about_levels(database, usage, plan)
        if len(database.extract_statements(query)) > 1:
            make_table(database)  # an earlier statement may turn off the access to files, or replace one
        announce("running the query")
        result = run_query(database, query, loaded, zone, _headings(plan))
    diagnostics += _about_zone(usage, zone, is_stated=bool(table.timezone))
    diagnostics += _about_query(usage, plan, loaded)
    return replace(outcome, result=result, diagnostics=tuple(diagnostics), source=None)


def _same_instant_rule(parameters: dict[str, Plain], *, has_files: bool) -> Plain:
    """Return the rule for equal readings, or "". Raises InputError for a parameter that SQL does not take."""
    names = [UNIT_RULE_PARAMETER, BAD_ROWS_PARAMETER]
    if has_files:
        names.append(SAME_INSTANT_PARAMETER)
    for name in parameters:
        if name not in names:
            raise InputError(f"SQL takes no parameters except {' and '.join(names)}", key=name)
    if parameters.get(SAME_INSTANT_PARAMETER, "keep") not in ("keep", "once"):
        raise InputError("can only be set to keep or once", key=SAME_INSTANT_PARAMETER)
    return parameters.get(SAME_INSTANT_PARAMETER, "")


def _with_copies(plan: InputPlan, usage: QueryUsage, same_instant: Plain) -> InputPlan:
    if same_instant == "keep":
        return replace(plan, is_compared=True, has_marked_repeats=True)
    if not _adds_up_devices(usage):
        # The query cannot count a reading twice across devices, so each file may be a device of its own.
        check_namesakes(plan)
        plan = replace(plan, files_are_devices=True)
    if same_instant == "once" and has_only_readings(plan):
        return mark_equal_readings(plan, plan.layouts)
    plan = mark_copies(replace(plan, unites_downloads=same_instant == "once"))
    return mark_repeats(plan) if plan.doubt else plan


def _check_same_instants(
    usage: QueryUsage, export: JobSource, plan: InputPlan, findings: Findings | None
) -> None:
    """Raise AmbiguousFile if the query aggregates readings about which two downloads disagree."""
    if findings is None:  # only `source` was loaded, which has no series
        try:
            plan = plan_inputs(plan.paths, expected_input(export))
        except BadFile:
            return  # no job can read these tables without further options
        findings = examine(export, plan.splits())
    if findings.conflicting:
        check_conflicts(usage, export, plan, findings)


def _about_kind(database: Any, usage: QueryUsage) -> Iterator[Diagnostic]:
    """Warn if a simple query requires a kind that the whole input lacks."""
    if not usage.excludes("kind", []):
        return
    kinds = [kind for (kind,) in database.sql("SELECT DISTINCT kind FROM readings ORDER BY 1").fetchall()]
    if kinds and usage.excludes("kind", kinds):
        unknown = next(name for name in usage.compared_with("kind") if name not in kinds)
        yield rules.NO_MATCH(f"no record matches kind {unknown!r}; the input has {listed_names(kinds)}")


def _needs_readings(query: str, usage: QueryUsage, *, from_files: bool) -> bool:
    if from_files:
        return not _needs_source(usage) or usage.reads_from("readings")
    return needs_data(query)  # over the store, `source` is built from the readings


def needs_data(query: str) -> bool:
    """Whether a valid query uses `readings` or `source`."""
    usage = QueryUsage(without_comments(query))
    return usage.needs_table("readings") or _needs_source(usage)


def files_of_query(query: str) -> list[Path]:
    """The existing files that a query's string constants name. Raises InputError for an invalid query."""
    check_query(query)
    return [Path(name) for name in sorted(QueryUsage(query).strings) if os.path.isfile(name)]


def _needs_source(usage: QueryUsage) -> bool:
    return usage.reads_from("source") and not usage.creates("source")


def _adds_up_devices(usage: QueryUsage) -> bool:
    """Whether a reading that two devices have could count twice in one row of the result."""
    if usage.names & {"device", FILE_COLUMN, "distinct"}:
        return False
    return any(usage.calls(name) for name in sorted(usage.names) if name.startswith(_CHANGED_BY_COPIES))


def _imported_tables(at: str | ApiClient) -> tuple[ImportedTable, ...]:
    client = ApiClient([at], "") if isinstance(at, str) else at
    try:
        entries = fetch_catalogue(client.request)
    except ApiError as error:
        raise JobFailed(str(error)) from error
    return tables_of(entries)


def _full_kinds(at: str | ApiClient) -> dict[str, str]:
    return gateway(at).full_kinds()


def _headings(plan: InputPlan) -> Iterator[str]:
    for file in plan.files:
        if file.layout:
            yield from file.layout.names


def _plan_readings(paths: Sequence[Path], export: JobSource, usage: QueryUsage, rule: str) -> InputPlan:
    expected = expected_input(export)
    wanted = replace(
        expected.wanted,
        strings=tuple(sorted(usage.strings)),
        compared_kinds=usage.compared_with("kind"),
        keeps_units=rule == "keep",
    )
    if not usage.may_select_all():
        unread = tuple(role for role in ("sequence", "t_gen") if role not in usage.names)
        ignores_times = not any(map(usage.refers_to, ("time", "t_event", "t_gen")))
        wanted = replace(wanted, unread=unread, ignores_times=ignores_times)
    if "device" in usage.names:
        wanted = replace(wanted, devices=wanted.strings)
    elif not usage.may_select_all():
        wanted = replace(wanted, attributes=("kind", "value"))
    try:
        return plan_inputs(paths, replace(expected, wanted=wanted))
    except BadFile as error:
        if not _is_caused_by_missing_times(error):
            raise
        hint = f"{error.hint}; the table source needs no times"
        raise BadFile(error.problem, file=error.file, key=error.key, hint=hint) from error


def _is_caused_by_missing_times(error: BadFile) -> bool:
    cause = error.__cause__
    while cause:
        if isinstance(cause, NoTimeColumn):
            return True
        cause = cause.__cause__
    return False


def _load_readings(
    database: Any, folder: Path, export: JobSource, plan: InputPlan, at: str | ApiClient
) -> Outcome:
    if plan.files and not any(map(obstacle, plan.files)):
        return outcome_of(export, plan, readings_of_files(database, folder, export, plan))
    executor = "local" if plan.paths else "birdhouse"
    # The caller looks for repeats, because `source` must leave them out too.
    outcome = run(export, executor, replace(plan, has_marked_repeats=True), at=at)
    readings_of_export(database, folder, outcome.result)
    return outcome


def _may_use_times(usage: QueryUsage, plan: InputPlan) -> bool:
    headings = [layout.names[at].lower() for layout in plan.layouts if layout for at in layout.time]
    names_time = any(map(usage.refers_to, ("time", *dict.fromkeys(headings))))
    return names_time or usage.may_select_all() or usage.reads_calendar()


def _depends_on_zone(usage: QueryUsage, bounds: dict[str, str | None], zone: str) -> bool:
    """Whether a query may select or group other rows in this zone than in UTC."""
    if usage.reads_calendar() or any(map(_TIME_WITHOUT_ZONE.fullmatch, usage.strings)):
        return True
    return any(parse_bound(name, bound, zone) != parse_bound(name, bound) for name, bound in bounds.items())


def _about_zone(usage: QueryUsage, timezone: str, *, is_stated: bool) -> Iterator[Diagnostic]:
    zone = sql_zone(timezone)
    has_utc_buckets = zone != "UTC" and usage.calls("time_bucket") and zone not in usage.strings
    if has_utc_buckets and (is_stated or usage.reads_calendar()):
        yield rules.UTC_WINDOWS("time_bucket follows UTC", f"Pass {zone!r} as its third argument.")
    elif timezone and not is_stated:
        yield about_day_zone(timezone)


def _about_query(usage: QueryUsage, plan: InputPlan, exported: Result) -> Iterator[Diagnostic]:
    kinds = exported.findings.kinds if exported.findings else []
    if len(kinds) < 2 or "kind" in usage.names:
        return
    is_wide = any(file.layout and file.layout.wide for file in plan.files)
    counts_readings = usage.calls("count") and not usage.names & {"source", "distinct"}
    examples = f"{kinds[0]!r} and {kinds[1]!r}"
    if exported.findings and exported.findings.has_one_kind_per_device and usage.groups_by("device"):
        return
    if usage.computes_with("value"):
        problem = f"`value` mixes several kinds, such as {examples}"
        yield rules.MIXED_KINDS(problem, "Filter or group by `kind`.")
    elif is_wide and counts_readings:
        problem = f"`readings` repeats a row of the file for each kind, such as {examples}"
        yield rules.MIXED_KINDS(problem, "To count rows, select from `source`.")
