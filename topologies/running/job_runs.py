"""Loads, runs and explains jobs and saves their results, for `birdhouse job`.

>>> source_of("hourly", {"kind": "humidity"}).parameters
{'kind': 'humidity'}
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from gateway import rules
from gateway.api_client import ApiClient
from gateway.mapreduce import jobs as ready
from gateway.mapreduce.aggregates import First, Last, Max, Mean, Min, Quantile, Sum
from gateway.mapreduce.engine.messages import JobState
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model.bounds import check_bound, describe_bounds
from gateway.mapreduce.model.errors import JobFailed
from gateway.mapreduce.model.inputs import split_files
from gateway.mapreduce.model.job import (
    Job,
    JobSource,
    Plain,
    expected_input,
    has_file_options,
    load,
    with_table,
)
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.query import TIMED, VALUE, select
from gateway.mapreduce.output.diagnosis import blaming_files, diagnose, units_of
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.mapreduce.sql.export import export_source
from topologies.running.folders import writing
from underlay.data.tables import times
from underlay.data.tables.options import TableOptions
from underlay.data.times import zone_of
from underlay.diagnostics import Diagnostic, report
from underlay.errors import InputError
from underlay.node import device_of
from underlay.support.files import replacing

if TYPE_CHECKING:
    from gateway.mapreduce.sql.usage import QueryUsage

PLOTS = (".svg", ".png")
OnProgress = Callable[[JobState], None]


class Outcome(msgspec.Struct, frozen=True):
    """A job's result, with its final state if it ran on a network."""

    name: str
    result: Result
    state: JobState | None = None
    diagnostics: tuple[Diagnostic, ...] = ()
    from_files: bool = False
    units: dict[str, str] = {}
    """The units in the files' headers, by kind or field."""


def source_of(
    job: str, parameters: Mapping[str, Plain] | None = None, table: TableOptions | None = None
) -> JobSource:
    """Load a job file, or the built-in job of that name. Raises InputError."""
    path = Path(job)
    try:
        if path.suffix == ".py" or path.exists():
            text = path.read_text(encoding="utf-8-sig")
            source = JobSource(path.stem, path.name, text, dict(parameters or {}))
        else:
            # A table in local time should get local days and hours.
            zone = {}
            if table and times.table_zone(table.timezone) is not UTC and job in ready.WINDOWED:
                zone["timezone"] = table.timezone
            source = ready.ready_made(job, {**zone, **(parameters or {})})
        source = with_table(source, table or TableOptions())
        load(source)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=path) from error
    except UnicodeDecodeError as error:
        raise InputError("is not UTF-8 text", file=path) from error
    except JobFailed as error:
        raise InputError(str(error)) from error
    return source


def gateway(at: str | ApiClient, token: str = "") -> JobApiClient:
    """A client of the gateway at the URL `at`. Raises InputError if that is not an HTTP URL."""
    return JobApiClient(at, token)


def run(
    source: JobSource,
    executor: str,
    paths: Sequence[Path] = (),
    *,
    at: str | ApiClient = "http://127.0.0.1:8080",
    token: str = "",
    workers: int = 2,
    scheduler: str = "",
    on_progress: OnProgress = lambda _: None,
) -> Outcome:
    """Run a job and wait for its result. Raises InputError or JobFailed.

    Args:
        executor: "birdhouse" runs on a live network, over its store or files. "local" and "dask" read files.
        at, token: the gateway's URL and token, or a client that has both.
        workers, scheduler: settings for Dask.
        on_progress: called repeatedly with the job's state.
    """
    _check_paths(paths)
    if not paths and executor != "birdhouse":
        raise InputError(
            f"the {executor} executor needs input files",
            key="--input",
            hint="export them from the gateway: /api/v1/devices/.../observations?format=ndjson",
        )
    if not paths and has_file_options(source):
        raise InputError(
            "the options for reading tables need a file",
            key="--input",
            hint="for stored data, select with --set",
        )
    units = units_of(source, paths)  # also rejects an unreadable file before anything starts
    state = None
    with blaming_files(paths, source):
        if executor == "birdhouse":
            state, result = run_deployed(gateway(at, token), source, paths, on_progress)
        elif executor == "local":
            result = run_local(source, paths)
        else:
            from gateway.mapreduce.executors.on_dask import run_on_dask  # Dask takes a second to import

            result = run_on_dask(source, paths, scheduler=scheduler, workers=workers)
    return Outcome(source.name, result, state, diagnose(source, paths, result), bool(paths), units)


def run_sql(
    query: str,
    paths: Sequence[Path],
    table: TableOptions,
    *,
    since: str | None = None,
    until: str | None = None,
    at: str | ApiClient = "http://127.0.0.1:8080",
    token: str = "",
) -> Outcome:
    """Query files, or without `paths` a snapshot of the store. Raises InputError or JobFailed.

    No snapshot is taken unless the query needs the table `readings`.
    """
    from gateway.mapreduce.sql.database import check_query, run_query
    from gateway.mapreduce.sql.usage import QueryUsage, without_comments

    try:
        zone_of(table.timezone)
        selection = select("*", "*", since, until, table.timezone)
        check_bound("since", since, selection.since_s)
        check_bound("until", until, selection.until_s)
    except ValueError as error:
        raise InputError(str(error)) from error
    check_query(query)
    query = without_comments(query)
    usage = QueryUsage(query)
    if not paths and not needs_readings(query):
        return Outcome("sql", run_query(query, Result((), 0.0, ()), table.timezone), from_files=True)
    source = with_table(export_source(selection), table)
    exported = run(source, "local" if paths else "birdhouse", paths, at=at, token=token)
    result = run_query(query, exported.result, table.timezone)
    found = (*exported.diagnostics, *_about_query(usage, exported.result, table.timezone))
    return msgspec.structs.replace(exported, result=result, diagnostics=found)


def needs_readings(query: str) -> bool:
    """Whether a valid query uses the table `readings`."""
    from gateway.mapreduce.sql.usage import QueryUsage, without_comments

    return QueryUsage(without_comments(query)).needs_table("readings")


def files_of_query(query: str) -> list[Path]:
    """The existing files that a query's string constants name. Raises InputError for an invalid query."""
    from gateway.mapreduce.sql.database import check_query
    from gateway.mapreduce.sql.usage import QueryUsage

    check_query(query)
    return [Path(name) for name in sorted(QueryUsage(query).strings) if os.path.isfile(name)]


def _about_query(usage: QueryUsage, exported: Result, timezone: str) -> Iterator[Diagnostic]:
    from gateway.mapreduce.sql.database import sql_zone

    zone = sql_zone(timezone)
    if zone != "UTC" and usage.calls("time_bucket") and zone not in usage.strings:
        yield rules.UTC_WINDOWS("time_bucket follows UTC", f"Pass {zone!r} as its third argument.")
    tallies = exported.findings.tallies if exported.findings else ()
    kinds = sorted({kind for _, tally in tallies for kind in tally.kinds})
    if len(kinds) > 1 and "kind" not in usage.names and usage.computes_with("value"):
        problem = f"`value` mixes several kinds, such as {kinds[0]!r} and {kinds[1]!r}"
        yield rules.MIXED_KINDS(problem, "Filter or group by `kind`.")


def fetch_result(id_: str, at: str | ApiClient, token: str = "") -> Outcome:
    """Fetch the result of a finished job. Raises JobFailed if there is none."""
    client = gateway(at, token)
    state = client.job(id_)
    if state.state != "done":
        because = f": {state.problem}" if state.problem else ""
        raise JobFailed(f"there is no result: job {id_} is {state.state}{because}")
    result = client.result(state)
    return Outcome(state.name, result, state, tuple(task_diagnostics(result)))


def list_jobs(at: str | ApiClient, token: str = "") -> dict[str, Any]:
    """A gateway's jobs and workers, and the built-in jobs. Only the latter if it does not answer."""
    try:
        return gateway(at, token).jobs()
    except JobFailed as error:
        return {"jobs": [], "workers": {}, "ready_made": ready.descriptions(), "problem": str(error)}


def check_output(path: Path | None, form: str, inputs: Sequence[Path] = ()) -> None:
    """Check before a job runs that its result can be written. Raises InputError.

    Args:
        path: the file, or None for standard output.
        form: "csv", "jsonl", "parquet", or "table" to choose by the file's suffix.
        inputs: files that must not be overwritten.
    """
    if path is None:
        if form == "parquet":
            raise InputError("Parquet cannot be printed", key="--format", hint="add --out FILE")
        return
    _check_folder(path, "--out")
    if path.resolve() in map(Path.resolve, inputs):
        raise InputError(
            "the result would overwrite this input", file=path, key="--out", hint="choose another name"
        )
    _form_of(path, form)


def write(result: Result, path: Path, form: str, summary: Sequence[str] = ()) -> str:
    """Write a result and return a description of the file. Raises InputError or JobFailed.

    `path` and `form` are as in `check_output`. A Parquet file keeps the lines of `summary` as metadata.
    """
    form = _form_of(path, form)
    table = result.table()
    if form == "parquet":
        from gateway.mapreduce.output.parquet import write_parquet

        types = dict(result.column_types)
        if result.window_s:
            types[result.key_names[-1]] = "TIMESTAMPTZ" if result.timezone else "TIMESTAMP"
        metadata = {"birdhouse.sha256": result.digest, "birdhouse.summary": "\n".join(summary)}
        types = write_parquet(table, path, types, metadata)
        return f"{path} ({', '.join(map(' '.join, types.items()))})"
    text = table.csv() if form == "csv" else table.json_lines()
    with writing(path), replacing(path, durable=False) as partial:
        partial.write_bytes(text.encode())
    return str(path)


def check_plot(path: Path | None, columns: Sequence[str] | None = None, unit: str = "") -> None:
    """Raise InputError if the suffix is not a plot format, or the folder or a needed path is missing."""
    if path is None:
        if columns or unit:
            raise InputError("--plot-column and --plot-unit need --plot FILE")
        return
    if path.suffix.lower() not in PLOTS:
        raise InputError(f"a plot's file name must end in {' or '.join(PLOTS)}", file=path)
    _check_folder(path, "--plot")


def draw(
    outcome: Outcome, path: Path, columns: Sequence[str] = (), unit: str = "", source: JobSource | None = None
) -> None:
    """Plot a result as lines over time or bars by key. `source` shows which columns have a unit."""
    check_plot(path)
    from edge.datasets import SENSOR_UNITS
    from topologies.reporting.charts.job_chart import job_figure, save_figure

    units = outcome.units if outcome.from_files else SENSOR_UNITS
    job, result = load(source) if source else None, outcome.result
    if job is not None and job.source.kind in units:
        units = units | {"value": units[job.source.kind]}
    reading_columns = [
        column.name
        for column in (job.operator.columns if job and isinstance(job.operator, Grouping) else ())
        if column.value in (VALUE, TIMED)
        and type(column.aggregate) in (First, Last, Max, Mean, Min, Quantile, Sum)
    ]
    figure = job_figure(
        outcome.name,
        result.table(),
        result.window_s,
        columns=columns,
        units=units,
        reading_columns=reading_columns,
        unit=unit,
        timezone=result.timezone,
    )
    if figure is None:
        raise InputError(f"the result of {outcome.name} has no numbers to plot", file=path)
    with writing(path):
        if problem := save_figure(figure, path):
            report([rules.MISSING_FONT(problem)])


class PlannedSplit(msgspec.Struct, frozen=True):
    """Where a part of the input would be read."""

    split: str
    size: int
    unit: str
    read_by: str


class JobPlan(msgspec.Struct, frozen=True):
    """How a job would run."""

    name: str
    does: str
    reads: str
    key: tuple[str, ...]
    reduces: int
    combines: bool
    crosses: str
    splits: tuple[PlannedSplit, ...]


def explain_job(source: JobSource, paths: Sequence[Path], at: str | ApiClient, token: str = "") -> JobPlan:
    """Describe how a job would run, without running it."""
    job = load(source)
    _check_paths(paths)
    if paths:
        splits = tuple(
            PlannedSplit(str(each), each.size, "bytes", "any worker")
            for each in split_files(paths, expected=expected_input(source))
        )
    else:
        splits = _store_splits(gateway(at, token), job)
    return JobPlan(
        name=source.name,
        does=_computation(job),
        reads=_reads(job, paths),
        key=job.key_names,
        reduces=job.reduces,
        combines=job.does.combines,
        crosses=_network_traffic(job, paths),
        splits=splits,
    )


def _computation(job: Job) -> str:
    columns = getattr(job.operator, "columns", None)
    if columns is None:
        combiner = "a combiner" if job.combiner else "no combiner"
        return f"the file's own mapper and reducer, with {combiner}"
    return ", ".join(f"{column.name} = {column.aggregate!r}" for column in columns)


def _reads(job: Job, paths: Sequence[Path]) -> str:
    if paths:
        return ", ".join(str(path) for path in paths)
    selection = job.source
    series = f"observations of kind {selection.kind!r} of devices {selection.device!r}"
    return " ".join((series, *describe_bounds(selection)))


def _network_traffic(job: Job, paths: Sequence[Path]) -> str:
    share = "one pair per key and split" if job.does.combines else "every pair that the mapper emits"
    if paths:
        return f"nothing on the local executor; on the others, {share} to the {job.reduces} reducers"
    return (
        "no input, if a worker has a local replica; between storage hosts, "
        f"{share} to the {job.reduces} reducers (unless reduced locally), "
        "and the result rows to the hosts that store them"
    )


def _store_splits(client: JobApiClient, job: Job) -> tuple[PlannedSplit, ...]:
    """The splits that the coordinator would make now."""
    return tuple(
        PlannedSplit(
            each.split, each.keys, "keys", " or ".join(map(device_of, each.readers)) or "any worker, remotely"
        )
        for first, last in job.source.slots
        for each in client.splits(first, last, job.key_ranges)
    )


_FORMS = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl", ".parquet": "parquet"}


def _form_of(path: Path, form: str) -> str:
    found = _FORMS.get(path.suffix.lower(), "") if form == "table" else form
    if not found:
        raise InputError(
            f"cannot infer the format from {path.suffix or 'a name without a suffix'}",
            file=path,
            key="--out",
            hint=f"use --format, or one of the suffixes {', '.join(_FORMS)}",
        )
    return found


def _check_folder(path: Path, key: str) -> None:
    if not path.absolute().parent.is_dir():
        raise InputError("there is no such folder", file=path.parent, key=key)


def _check_paths(paths: Iterable[Path]) -> None:
    for path in paths:
        if not path.is_file():
            raise InputError("there is no such file", file=path, key="--input")
