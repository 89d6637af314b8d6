"""Loads and runs jobs, for `birdhouse job` and `birdhouse.query`.

>>> source_of("hourly", {"kind": "humidity"}).parameters
{'kind': 'humidity'}
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from datetime import UTC
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from gateway.mapreduce import jobs as ready
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.interval_files import with_file_intervals
from gateway.mapreduce.data.errors import OBJECT_FILE, JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.day_zone import day_zone, moves_windows
from gateway.mapreduce.inputs.splits import InputPlan, Inputs, Selection, plan_inputs
from gateway.mapreduce.inputs.stored.long_kinds import about_unknown_names
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.job_modules import file_source, fitted
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.job import (
    SOURCE_BYTES_MAX,
    Job,
    JobSource,
    Plain,
    has_file_options,
    slide_s,
    stated_selections,
    with_table,
    with_zone,
)
from gateway.mapreduce.output.diagnosis import diagnose, empty_fields, explaining_no_output, layouts_as_read
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.unknown_names import Series, check_value
from gateway.mapreduce.planning import plan_again, plan_job
from gateway.tables.job_names import kind_instead_of_default
from gateway.tables.options import TableOptions
from gateway.tables.parsing import times
from gateway.tables.schema import embedded
from gateway.tables.series import summary
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.stages import announce

if TYPE_CHECKING:
    from gateway.api_client import ApiClient
    from gateway.mapreduce.engine.messages import JobState
    from gateway.mapreduce.executors.deployed import JobApiClient


class Outcome(msgspec.Struct, frozen=True):
    """A job's result, with its final state if it ran on a network."""

    name: str
    result: Result
    state: JobState | None = None
    diagnostics: tuple[Diagnostic, ...] = ()
    source: JobSource | None = None
    inputs: tuple[Path, ...] = ()
    columns: str = ""
    """Which columns of the files were read as the device, the time and the value."""
    differences: tuple[str, ...] = ()
    """With `--truth`, a sentence for each run on how the result differs from the true one."""
    device_labels: dict[str, str] = {}
    """If the input is a run, its devices' names as the user wrote them, by stored name."""


def source_of(
    job: str | Path | Job,
    parameters: Mapping[str, Plain] | None = None,
    table: TableOptions | None = None,
    *,
    reads_files: bool = True,
) -> JobSource:
    """Load a job file, the ready-made job of that name, or a `Job` object. Raises InputError.

    If it `reads_files`, a schema that it names is read from its folder and travels with it.
    """
    path = Path() if isinstance(job, Job) else Path(job)
    settings = dict(parameters or {})
    table = embedded(table or TableOptions())
    try:
        if isinstance(job, Job):
            from gateway.mapreduce.loading.objects import object_source

            source = object_source(job, settings)
        elif path.suffix == ".py" or path.is_file():
            source = file_source(path, settings)
        else:
            if times.table_zone(table.timezone) is not UTC and job in ready.WINDOWED:
                settings.setdefault("timezone", table.timezone)
            source = ready.ready_made(str(job), settings)
        job_table = load(with_table(source, table)).table
        if job_table.schema and not table.schema and reads_files:
            table = embedded(job_table, path.parent)
        source = with_table(source, table)
        source = _with_stated_zone(source)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=path) from error
    except UnicodeDecodeError as error:
        raise InputError("is not UTF-8 text", file=path) from error
    except JobFailed as error:
        raise InputError(str(error)) from error
    return source


def _with_stated_zone(source: JobSource) -> JobSource:
    """Let the windows and bounds that name no zone follow the table's."""
    job = load(source)
    if not job.in_zone or times.table_zone(job.table.timezone) is UTC:
        return source
    in_zone = with_zone(source, job.table.timezone)
    return in_zone if job.window_s or stated_selections(load(in_zone)) != stated_selections(job) else source


def gateway(at: str | ApiClient) -> JobApiClient:
    """A client of the gateway at the URL `at`. Raises InputError if that is not an HTTP URL."""
    from gateway.mapreduce.executors.deployed import JobApiClient  # jobs over files need no HTTP or TLS

    if not at:
        raise InputError("there is nothing to read", key="data", hint="give files, a DataFrame or a gateway")
    return JobApiClient(at)


def _announce_tasks(state: JobState) -> None:
    if state.maps_done < state.maps or not state.maps:
        announce("map tasks", state.maps_done, state.maps)
    else:
        announce("reduce tasks", state.reduces_done, state.reduces)


def run(
    source: JobSource,
    executor: str,
    inputs: Inputs = (),
    *,
    at: str | ApiClient = "",
    workers: int = 2,
    scheduler: str = "",
    on_progress: Callable[[JobState], None] = _announce_tasks,
) -> Outcome:
    """Run a job and wait for its result. Raises InputError or JobFailed.

    Args:
        executor: "birdhouse" runs on a live network, over its store or files. "local" and "dask" read files.
        at: the gateway's URL, or a client of it.
        workers, scheduler: settings for Dask.
        on_progress: called repeatedly with the job's state.
    """
    if executor == "dask" and inputs:
        return _run_on_dask(source, inputs, scheduler, workers)
    source, plan = _detected(source, inputs)
    plan = plan_job(source, plan)
    paths = plan.paths
    if not paths:
        _check_can_read_store(source, executor)
    state = None
    with explaining_no_output(source, plan):
        if executor == "birdhouse":
            from gateway.mapreduce.executors.deployed import run_deployed

            if source.file == OBJECT_FILE and len(msgspec.msgpack.encode(fitted(source))) > SOURCE_BYTES_MAX:
                problem = f"a gateway takes at most {SOURCE_BYTES_MAX} bytes"
                raise InputError(problem, key="job", hint="its functions refer to large variables")
            state, result = run_deployed(gateway(at), source, paths, on_progress)
        else:
            result = run_local(source, plan)
    if plan.tables and not result.findings:
        findings = examine(source, plan.splits())
        if without_repeats := plan_again(source, plan, findings):  # the gateway has left them out
            findings = examine(source, without_repeats.splits())
        result = msgspec.structs.replace(result, findings=findings)
    # If the store gave no records or values, fetch its series for the diagnostics.
    stored: Series = []
    if not paths and (not result.records or empty_fields(source, result)):
        stored = gateway(at).series()
    if stored:
        _check_stored_fields(source, result, stored, at)
    outcome = outcome_of(source, plan, result, state, stored=stored)
    if not paths:
        diagnostics = (*outcome.diagnostics, *_about_long_kinds(source, at))
        outcome = msgspec.structs.replace(outcome, diagnostics=diagnostics)
    return outcome


def _about_long_kinds(source: JobSource, at: str | ApiClient) -> Iterator[Diagnostic]:
    pattern = load(source).source.kind
    if pattern != "*" and "*" in pattern:
        yield from about_unknown_names(pattern, gateway(at).full_kinds())


def _run_on_dask(source: JobSource, inputs: Inputs, scheduler: str, workers: int) -> Outcome:
    from gateway.mapreduce.executors.on_dask import dask_executor  # Dask takes a second to import

    with dask_executor(inputs, scheduler, workers) as executor:
        source, plan = _detected(source, inputs)
        plan = executor.plan(source, plan)
        with explaining_no_output(source, plan):
            result = executor.run(source, plan)
        return outcome_of(source, plan, result)


def _detected(source: JobSource, inputs: Inputs) -> tuple[JobSource, InputPlan]:
    """Detect the files' layouts. The job may get another default kind, and their zone and interval."""
    plan = plan_inputs(inputs, expected_input(source))
    layouts = [layout for layout in plan.layouts if layout]
    kind = kind_instead_of_default(layouts, expected_input(source).wanted)
    if kind:
        source = msgspec.structs.replace(source, parameters={**source.parameters, "kind": kind})
        plan = plan_inputs(plan.paths, expected_input(source))
    return with_file_intervals(_with_file_zone(source, plan), plan), plan


def _with_file_zone(source: JobSource, plan: InputPlan) -> JobSource:
    """Let the windows and bounds that name no zone follow the files' times. Raises BadFile."""
    job = load(source)
    selections = stated_selections(job)
    has_bounds = any(selection.since_s > -inf or selection.until_s < inf for selection in selections)
    if job.table.timezone or not (job.window_s or has_bounds) or (job.window_s and not job.in_zone):
        return source

    def differs_from_utc(zone: str) -> bool:
        moves_bounds = stated_selections(load(with_zone(source, zone))) != selections
        return moves_bounds or moves_windows(zone, slide_s(job))

    zone = day_zone(plan.tables, differs_from_utc, slides=slide_s(job) != job.window_s)
    return with_zone(source, zone) if zone else source


def _check_can_read_store(source: JobSource, executor: str) -> None:
    """Raise InputError if the executor or the job's options need files."""
    if executor != "birdhouse":
        raise InputError(
            f"the {executor} executor needs input files",
            key="--input",
            hint="export them from the gateway: /api/v1/devices/.../observations?format=ndjson",
        )
    if has_file_options(source):
        raise InputError(
            "the options for reading tables need a file",
            key="--input",
            hint="for stored data, select with --set",
        )


def outcome_of(
    source: JobSource, plan: InputPlan, result: Result, state: JobState | None = None, *, stored: Series = ()
) -> Outcome:
    return Outcome(
        source.name,
        result,
        state,
        diagnostics=diagnose(source, plan, result, stored=stored),
        source=source,
        inputs=plan.paths,
        columns=summary(layouts_as_read(source, plan.tables), wanted=expected_input(source).wanted),
    )


def fetch_result(id_: str, at: str | ApiClient) -> Outcome:
    """Fetch the result of a finished job. Raises JobFailed if there is none."""
    client = gateway(at)
    state = client.job(id_)
    if state.state != "done":
        because = f": {state.problem}" if state.problem else ""
        raise JobFailed(f"there is no result: job {id_} is {state.state}{because}")
    result = client.result(state)
    return Outcome(state.name, result, state, client.diagnostics(state))


def list_jobs(at: str | ApiClient, *, expected: bool = True) -> dict[str, Any]:
    """List a gateway's jobs and workers, and the built-in jobs.

    Without an answer, list only the built-in jobs. That is a problem only if a gateway is `expected`.
    """
    from gateway.api_client import ApiError

    try:
        return gateway(at).jobs()
    except JobFailed as error:
        unanswered = isinstance(error.__cause__, ApiError) and not error.__cause__.status
        problem = "" if unanswered and not expected else str(error)
        return {"jobs": [], "workers": {}, "ready_made": ready.descriptions(), "problem": problem}


def _check_stored_fields(source: JobSource, result: Result, stored: Series, at: str | ApiClient) -> None:
    """Raise InputError if a result is empty or 0 because no stored record has a field of the job."""
    from gateway.mapreduce.executors.deployed import run_deployed

    job = load(source)
    fields = list(empty_fields(source, result))
    if not result.records:
        # A kind, device or period without readings says nothing about the fields.
        if not job.counts_rows or job.source != Selection():
            return
        fields = list(wanted_of(source, job).columns)
    for field in fields:
        if field not in result.facts.headings:
            _, counts = run_deployed(gateway(at), _probe(field))
            if not any(row["n"] for _, row in counts.rows()):
                check_value(field, (), stored)


def _probe(field: str) -> JobSource:
    """A job that counts the records of each kind that have a field."""
    text = (
        "from gateway.mapreduce import Count, Observations\n"
        f"job = Observations().key('kind').aggregate(n=({field!r}, Count()))\n"
    )
    return JobSource("probe", "probe.py", text, {})
