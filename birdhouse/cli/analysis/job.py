"""`birdhouse job`: the command line of `gateway.mapreduce.api.job_runs`."""

from __future__ import annotations

import sys
from contextlib import ExitStack, nullcontext
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from birdhouse.cli.analysis.data import with_table_options
from birdhouse.cli.analysis.several_inputs import SeveralInputs
from birdhouse.cli.diagnostics import with_diagnostics
from birdhouse.cli.group import Commands
from birdhouse.cli.options import EXECUTION, OUTPUT, BadRowsOption, JsonOption
from birdhouse.cli.startup import loading
from birdhouse.cli.tokens import JobGatewayOptions, with_gateway
from gateway.tables.options import TableOptions, flags_of
from underlay.diagnostics import report

_NO_GATEWAY = ""
ROOT_NOTE = (
    "`birdhouse serve` starts a gateway, and so does `birdhouse up`. "
    "Without a gateway, run a job on files with --input, "
    "or add it to a spec and simulate it with `birdhouse compare`."
)

app = typer.Typer(
    name="job",
    cls=Commands,
    help="Run MapReduce jobs over the birdhouses' data or your own files.",
    epilog=ROOT_NOTE,
    no_args_is_help=True,
)


class Executor(StrEnum):
    birdhouse = "birdhouse"
    local = "local"
    dask = "dask"


class Format(StrEnum):
    table = "table"
    csv = "csv"
    jsonl = "jsonl"
    parquet = "parquet"


IdArgument = Annotated[str, typer.Argument(metavar="ID")]
JobArgument = Annotated[
    str,
    typer.Argument(metavar="JOB", help="A job file, or the name of a ready-made job (`birdhouse job list`)."),
]
SetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="NAME=VALUE",
        help="A parameter of the job, such as window=1d or fill=linear; repeatable. "
        "`birdhouse job list` shows them.",
    ),
]


InputOption = Annotated[
    list[str] | None,
    typer.Option(
        "--input",
        metavar="FILE",
        help="Read a file (CSV, Excel, JSON, Parquet, text), folder, glob or s3:// URL instead of the store; "
        "repeatable. A run's folder gives what that run stored. "
        "`birdhouse data look FILE` shows how it is parsed.",
    ),
]
SinceOption = Annotated[
    str | None, typer.Option(metavar="TIME", help="Read only from this time on, such as 2024-06-01T08:00.")
]
UntilOption = Annotated[str | None, typer.Option(metavar="TIME", help="Read only before this time.")]
FormatOption = Annotated[Format, typer.Option("--format", help="Format of the result.")]
OutOption = Annotated[Path | None, typer.Option(help="Write the result to this file.")]
RowsOption = Annotated[
    int, typer.Option(metavar="N", min=1, help="Maximum number of rows in a table.", rich_help_panel=OUTPUT)
]
PlotOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="Also plot the result to an .svg, .png or .pdf file.")
]
PlotColumnOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME", help="The column to plot; repeatable. Default: the mean.", rich_help_panel=OUTPUT
    ),
]
PlotUnitOption = Annotated[
    str, typer.Option(metavar="UNIT", help="The plot's unit, if the input has none.", rich_help_panel=OUTPUT)
]
TruthOption = Annotated[
    bool,
    typer.Option(
        "--truth",
        help="With a run or a comparison as --input: also run the job over the true values of all "
        "scheduled readings, and show what the failures did to the result.",
    ),
]


@app.command(cls=SeveralInputs, epilog=ROOT_NOTE)
@with_diagnostics
@with_table_options
@with_gateway
def run(
    job: JobArgument,
    settings: SetOption = None,
    executor: Annotated[
        Executor | None,
        typer.Option(
            help="Default: birdhouse (the running network). With --input: local, or dask with --scheduler.",
            rich_help_panel=EXECUTION,
        ),
    ] = None,
    inputs: InputOption = None,
    since: SinceOption = None,
    until: UntilOption = None,
    *,
    gateway: JobGatewayOptions,
    workers: Annotated[
        int,
        typer.Option(
            metavar="N", min=1, help="Number of workers in a local Dask cluster.", rich_help_panel=EXECUTION
        ),
    ] = 2,
    scheduler: Annotated[
        str,
        typer.Option(
            metavar="ADDRESS", help="Process --input on this Dask scheduler.", rich_help_panel=EXECUTION
        ),
    ] = "",
    form: FormatOption = Format.table,
    out: OutOption = None,
    plot: PlotOption = None,
    plot_column: PlotColumnOption = None,
    plot_unit: PlotUnitOption = "",
    rows: RowsOption = 40,
    truth: TruthOption = False,
    bad_rows_max: BadRowsOption = None,
    table: TableOptions,
) -> None:
    """Run a job and print its result.

    For example: birdhouse job run hourly --input garden.csv --plot hourly.png
    """
    with loading():
        from birdhouse import job_plots, run_inputs
        from birdhouse.cli.analysis.job_tables import live_progress, output, save_plot
        from birdhouse.cli.analysis.other_percentiles import check_percentile
        from birdhouse.job_progress import showing_stages
        from gateway.mapreduce.api import job_outputs, job_runs
        from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER
        from gateway.mapreduce.loading.job_input import expected_input
        from gateway.tables.opening.locations import input_files

    job_outputs.check_output(out, form.value, [Path(job)])  # before the job's code runs
    job_plots.check_plot(plot, plot_column, plot_unit)
    parameters = _parameters(settings, since=since, until=until, **{BAD_ROWS_PARAMETER: bad_rows_max})
    if job == "percentiles":
        places = [*(("input", path) for path in inputs or []), ("dir", gateway.directory), ("at", gateway.at)]
        flags = [f"--{flag}={place}" for flag, place in places if place]
        check_percentile(parameters, [*flags, *flags_of(table)])
    names = inputs or []
    parameters = run_inputs.with_run_names(parameters, names)
    source = job_runs.source_of(job, parameters, table, reads_files=bool(inputs))
    with ExitStack() as exports:
        paths: list[Path] = []
        runs = exports.enter_context(run_inputs.with_truth_exported(names)) if truth else None
        if runs is None:
            files = exports.enter_context(run_inputs.with_run_exported(names))
            paths = input_files(files, text=not expected_input(source).records)
        job_outputs.check_output(out, form.value, paths)
        if executor is None and not (paths or truth):
            executor = Executor.birdhouse
        elif executor is None:
            executor = Executor.dask if scheduler else Executor.local
        on_gateway = executor is Executor.birdhouse
        api = gateway.client() if on_gateway else _NO_GATEWAY
        show_progress = bool(api) and sys.stderr.isatty()
        stages = nullcontext() if api else showing_stages()
        with live_progress(quiet=not show_progress) as on_progress, stages:
            run_job = partial(
                job_runs.run,
                source,
                executor.value,
                at=api,
                workers=workers,
                scheduler=scheduler,
                on_progress=on_progress,
            )
            if runs is not None:
                from birdhouse.job_truth import compare_with_truth

                outcome = compare_with_truth(run_job, runs)
            else:
                outcome = run_job(paths)
    outcome = run_inputs.without_export_notes(outcome, names)
    output(outcome, form, out, rows)
    save_plot(outcome, plot, plot_column, plot_unit)


class _SqlCommand(SeveralInputs):
    """Accepts a query that starts with a `--` comment, which looks like an option but has several lines."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        args = list(args)
        for index, argument in enumerate(args):
            if argument.startswith("--") and "\n" in argument:
                args[index] = f" {argument}"  # with a leading space, it is not parsed as an option
        return super().parse_args(ctx, args)


@app.command(cls=_SqlCommand)
@with_diagnostics
@with_table_options
@with_gateway
def sql(
    query: Annotated[str, typer.Argument(metavar="QUERY", help="A SELECT statement in DuckDB's dialect.")],
    inputs: InputOption = None,
    settings: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="NAME=VALUE",
            help="The rule for mixed units: `input.unit.*=convert`, or `keep`. "
            "For equal readings in files: `input.same_instant=once`, or `keep`.",
        ),
    ] = None,
    since: SinceOption = None,
    until: UntilOption = None,
    *,
    gateway: JobGatewayOptions,
    form: FormatOption = Format.table,
    out: OutOption = None,
    plot: PlotOption = None,
    plot_column: PlotColumnOption = None,
    plot_unit: PlotUnitOption = "",
    rows: RowsOption = 40,
    truth: TruthOption = False,
    bad_rows_max: BadRowsOption = None,
    table: TableOptions,
) -> None:
    """Query files, or a snapshot of the store, with SQL.

    The table `source` has the files' own rows and headings. `readings` has a row for each value: device,
    kind, time, value and the fields. "describe source" lists the columns. Days and hours follow --timezone.

    For example: birdhouse job sql "select kind, max(value) from readings group by all" --input garden.csv
    """
    with loading():
        from birdhouse import job_plots, run_inputs
        from birdhouse.cli.analysis.job_tables import output, save_plot
        from birdhouse.job_progress import showing_stages
        from gateway.mapreduce.api import job_outputs
        from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER
        from gateway.sql import job_sql
        from gateway.tables.opening.locations import input_files

    names = inputs or []
    with ExitStack() as exports:
        paths: list[Path] = []
        runs = exports.enter_context(run_inputs.with_truth_exported(names)) if truth else None
        if runs is None:
            paths = input_files(exports.enter_context(run_inputs.with_run_exported(names)))
        job_outputs.check_output(out, form.value, [*paths, *job_sql.files_of_query(query)])
        job_plots.check_plot(plot, plot_column, plot_unit)
        is_local = paths or truth or not job_sql.needs_data(query)
        api = _NO_GATEWAY if is_local else gateway.client()
        run_query = partial(
            job_sql.run_sql,
            query,
            table=table,
            since=since,
            until=until,
            at=api,
            parameters={**_parameters(settings, **{BAD_ROWS_PARAMETER: bad_rows_max})},
        )
        with showing_stages():
            if runs is not None:
                from birdhouse.job_truth import compare_with_truth

                outcome = compare_with_truth(run_query, runs)
            else:
                outcome = run_query(paths)
        outcome = run_inputs.without_export_notes(outcome, names)
        output(outcome, form, out, rows)
        save_plot(outcome, plot, plot_column, plot_unit)


@app.command("list")
@with_diagnostics
@with_gateway
def list_(gateway: JobGatewayOptions, as_json: JsonOption = False) -> None:
    """List a gateway's jobs and the ready-made jobs."""
    from birdhouse.cli.analysis.job_tables import print_jobs
    from gateway.mapreduce.api import job_runs

    api = gateway.client()
    # Looking up the ready-made jobs needs no gateway. Scripts always learn that none answered.
    expected = as_json or gateway.directory is not None or bool(gateway.at)
    print_jobs(job_runs.list_jobs(api, expected=expected), as_json=as_json)


@app.command()
@with_diagnostics
@with_gateway
def status(id_: IdArgument, gateway: JobGatewayOptions, as_json: JsonOption = False) -> None:
    """Show the state of a job and its tasks."""
    from birdhouse.cli.analysis.job_tables import print_state
    from gateway.mapreduce.api import job_runs

    api = gateway.client()
    client = job_runs.gateway(api)
    state = client.job(id_)
    report(client.diagnostics(state))
    print_state(state, as_json=as_json)


@app.command()
@with_diagnostics
@with_gateway
def result(
    id_: IdArgument,
    gateway: JobGatewayOptions,
    form: FormatOption = Format.table,
    out: OutOption = None,
    rows: RowsOption = 40,
) -> None:
    """Fetch the result of a finished job."""
    from birdhouse.cli.analysis.job_tables import output
    from gateway.mapreduce.api import job_outputs, job_runs

    job_outputs.check_output(out, form.value)
    api = gateway.client()
    output(job_runs.fetch_result(id_, api), form, out, rows)


@app.command()
@with_diagnostics
@with_gateway
def cancel(id_: IdArgument, gateway: JobGatewayOptions) -> None:
    """Stop a job and discard its partial result."""
    from gateway.mapreduce.api import job_runs

    api = gateway.client()
    state = job_runs.gateway(api).cancel(id_)
    print(f"job {state.id} is {state.state}")


@app.command(cls=SeveralInputs)
@with_diagnostics
@with_table_options
@with_gateway
def explain(
    job: JobArgument,
    settings: SetOption = None,
    inputs: InputOption = None,
    since: SinceOption = None,
    until: UntilOption = None,
    *,
    gateway: JobGatewayOptions,
    as_json: JsonOption = False,
    table: TableOptions,
) -> None:
    """Show a job's plan: its splits, their readers and the data sent over the network."""
    from birdhouse.cli.analysis.job_tables import print_plan
    from birdhouse.run_inputs import with_run_exported, with_run_names
    from gateway.mapreduce.api import job_plans, job_runs

    parameters = with_run_names(_parameters(settings, since=since, until=until), inputs or [])
    source = job_runs.source_of(job, parameters, table, reads_files=bool(inputs))
    api = _NO_GATEWAY if inputs else gateway.client()
    with with_run_exported(inputs or []) as files:
        plan = job_plans.explain_job(source, files, api)
    print_plan(plan, as_json=as_json)


def _parameters(settings: list[str] | None, **flags: str | None) -> dict[str, str]:
    parameters = {name: value for name, value in flags.items() if value is not None}
    for setting in settings or []:
        name, equals, value = setting.partition("=")
        if not equals or not name:
            raise typer.BadParameter(f"--set expects NAME=VALUE, got {setting!r}")
        if flags.get(name) is not None:
            raise typer.BadParameter(f"give either --{name} or --set {name}=, not both")
        parameters[name] = value
    return parameters
