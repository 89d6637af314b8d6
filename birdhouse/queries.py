"""`birdhouse.query`: jobs and SQL from a script or a notebook."""

from __future__ import annotations

import os
import signal
import tempfile
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack, suppress
from datetime import date, datetime
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from birdhouse import job_plots
from birdhouse.job_progress import showing_stages
from birdhouse.job_truth import compare_with_truth
from birdhouse.run_inputs import with_run_exported, with_run_names, with_truth_exported, without_export_notes
from gateway.api_client import ApiClient
from gateway.mapreduce.api import job_frames, job_outputs, job_runs
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.model.job import Job, Plain
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from gateway.tables.schema import embedded
from gateway.times import zone_of
from topologies.formats import cell_text
from topologies.notebook_view import ROWS_MAX, Displayed, View
from underlay.diagnostics import Diagnostic, collecting, report, visible
from underlay.errors import BirdhouseError, InputError, unknown
from underlay.kernel.system import POSIX
from underlay.kernel.temporary import temporary_folder
from underlay.security.credentials import Role
from underlay.support.packages import explaining_imports
from underlay.support.pool import process_pool, send_note
from underlay.support.stages import Stage, listener, listening

_TYPES = {"BIGINT": int, "UBIGINT": int, "DOUBLE": float, "BOOLEAN": bool, "VARCHAR": str}
_TIMES: dict[str, type[date]] = {"DATE": date, "TIMESTAMP": datetime, "TIMESTAMPTZ": datetime}


def query(
    job: str | Path | Job,
    data: Any = (),
    *,
    parameters: Mapping[str, Plain] | None = None,
    since: str | float | date | None = None,
    until: str | float | date | None = None,
    table: TableOptions | None = None,
    executor: str = "local",
    workers: int = 2,
    scheduler: str = "",
    token: str = "",
    ca: str | Path | None = None,
    truth: bool = False,
) -> QueryResult:
    """Run a job or an SQL query, and wait for its result. Raises InputError or JobFailed.

    Args:
        job: the name of a ready-made job, a job file, a `Job`, or a SELECT statement.
        data: a file, folder, glob or `s3://` URL, or a list of them; a pandas or Polars DataFrame;
            the folder of a run; or a gateway, as its URL or the folder of `birdhouse serve`.
        parameters: those of a ready-made job or a job file, as with `--set`.
        since, until: read only the records with `since <= t_event < until`.
        table: how to read files or a DataFrame, and the time zone.
        executor: `local` or `dask`, for a job over files or a DataFrame.
        workers, scheduler: the size of a local Dask cluster, or the address of a running one.
        token, ca: the gateway's admin token and CA certificate, unless its folder has them.
        truth: for a run or a comparison, also use the true values of all scheduled readings. Each column such
            as `mean` gets a `true_mean`, and `differences` sums them up.
    """
    _check_arguments(job, executor)
    table = embedded(table or TableOptions())
    if scheduler:
        executor = "dask"
    time_limits = {"since": since, "until": until}
    bounds = {name: str(time) for name, time in time_limits.items() if time is not None}
    with explaining_imports(), temporary_folder("birdhouse-query-") as folder, ExitStack() as exports:
        casts = {}
        if job_frames.is_frame(data):
            frame = data
            data = Path(folder, "data.parquet")
            zone = job_frames.write_frame(frame, data)
            casts = job_frames.sql_casts(frame)
            table = replace(table, timezone=table.timezone or zone)
        ca_file = Path(ca) if ca else None
        client = _gateway(data, token, ca_file)
        names = [] if client else _file_names(data)
        file_names = names if truth else exports.enter_context(with_run_exported(names))
        if isinstance(job, str) and _is_sql(job):
            if executor != "local":
                raise InputError("SQL runs on this machine", key="job")
            from gateway.sql.job_sql import run_sql  # jobs work without DuckDB

            run: Callable[..., Outcome] = partial(
                run_sql,
                job,
                table=table,
                casts=casts,
                parameters=dict(parameters or {}),
                **bounds,
            )
        else:
            job_parameters: dict[str, Plain] = {**with_run_names(parameters or {}, names), **bounds}
            source = job_runs.source_of(job, job_parameters, table, reads_files=bool(file_names))
            if executor == "local" and not file_names:
                executor = "birdhouse"  # without files, the gateway runs the job by default
            run = partial(job_runs.run, source, executor, workers=workers, scheduler=scheduler)
        with showing_stages():
            if truth:
                runs = exports.enter_context(with_truth_exported(file_names))
                outcome = _in_new_process(partial(compare_with_truth, run, runs), folder)
            elif file_names:
                outcome = _in_new_process(partial(run, file_names), folder)
            else:
                outcome = run([], at=client or "")
    outcome = without_export_notes(outcome, names)
    report(outcome.diagnostics)
    return QueryResult(outcome)


class QueryResult(Displayed):
    """The result of `query`. It shows itself as a table in a notebook."""

    def __init__(self, outcome: Outcome) -> None:
        self._outcome = outcome
        self._zone = zone_of(outcome.result.timezone)

    @property
    def columns(self) -> tuple[str, ...]:
        """The names of the columns."""
        return tuple(self._columns)

    @property
    def units(self) -> dict[str, str]:
        """The unit of each column that is known to have one, such as `{"mean": "°F"}`."""
        return self._outcome.result.units

    @property
    def kind_units(self) -> dict[str, str]:
        """The unit in which the job or query read each kind, such as `{"power": "W"}`."""
        return self._outcome.result.kind_units

    @cached_property
    def rows(self) -> list[dict[str, Any]]:
        """A dict for each row. Times are `datetime` objects, and a missing value is None."""
        cells_by_column = [cells for _, cells in self._columns.values()]
        rows = zip(*cells_by_column, strict=True)
        return [dict(zip(self._columns, row, strict=True)) for row in rows]

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The warnings, assumptions and notes."""
        return visible(self._outcome.diagnostics)

    @property
    def differences(self) -> tuple[str, ...]:
        """With `truth`, a sentence for each run with the missing rows and the largest error."""
        return self._outcome.differences

    def to_pandas(self) -> Any:
        """The rows as a pandas DataFrame."""
        return job_frames.pandas_frame(self._columns, self._zone)

    def to_polars(self) -> Any:
        """The rows as a Polars DataFrame."""
        return job_frames.polars_frame(self._columns, self._zone)

    def save(self, path: str | Path) -> None:
        """Write a .csv, .jsonl or .parquet file, as `--out` does."""
        job_outputs.check_output(Path(path), "table", self._outcome.inputs)
        job_outputs.write(self._outcome, Path(path), "table")

    def plot(self, path: str | Path | None = None, columns: str | Iterable[str] = (), unit: str = "") -> Any:
        """Draw an .svg, .png or .pdf file, as `--plot`, `--plot-column` and `--plot-unit` do.

        Without a path, return a matplotlib figure, which a notebook draws in the cell.
        """
        column_names = [columns] if isinstance(columns, str) else list(columns)
        if path is None:
            return job_plots.figure_of(self._outcome, column_names, unit)
        job_plots.draw(self._outcome, Path(path), column_names, unit)
        return None

    @cached_property
    def _columns(self) -> job_frames.Columns:
        table = self._outcome.result.table()
        types = job_outputs.column_types(self._outcome.result)
        columns: dict[str, tuple[type, list[Any]]] = {}
        names = list(table.columns)
        if not table.rows:
            # An empty result also gets the columns that are only declared.
            names = list(dict.fromkeys([*names, *types]))
        for index, name in enumerate(names):
            cells = [row[index] for row in table.rows]
            unique_name = f"{name}_{index}" if name in columns else name
            columns[unique_name] = self._typed(cells, declared=types.get(name, ""))
        return columns

    def _typed(self, cells: list[Any], declared: str) -> tuple[type, list[Any]]:
        """Give a column one Python type. A job's table has times as text, and whole numbers among floats."""
        time_type = _TIMES.get(declared)
        if time_type:
            times = [time_type.fromisoformat(cell) if isinstance(cell, str) else cell for cell in cells]
            return time_type, times
        cell_types = list(dict.fromkeys(type(cell) for cell in cells if cell is not None))
        if not cell_types:
            return _TYPES.get(declared, object), cells
        mixed_numbers = set(cell_types) == {int, float}
        whole_doubles = cell_types == [int] and declared == "DOUBLE"
        if (mixed_numbers or whole_doubles) and _exact_as_floats(cells):
            return float, [None if cell is None else float(cell) for cell in cells]
        if len(cell_types) == 1:
            return cell_types[0], cells
        return object, cells

    def _view(self) -> View:
        table = self._outcome.result.preview(ROWS_MAX)
        summary, *notes = job_outputs.summary_lines(self._outcome)
        if self._outcome.columns:
            notes.insert(0, self._outcome.columns)
        return View(
            f"{self._outcome.name}: {summary}",
            self.differences,
            headings=table.columns,
            rows=[list(map(cell_text, row)) for row in table.rows],
            rows_total=self._outcome.result.row_count,
            notes=notes,
            diagnostics=self._outcome.diagnostics,
        )


def _exact_as_floats(cells: list[Any]) -> bool:
    """Whether every integer converts to a float without losing precision."""
    return all(float(cell) == cell for cell in cells if type(cell) is int)


def _check_arguments(job: object, executor: str) -> None:
    if not isinstance(job, str | os.PathLike | Job):
        hint = "give a name, a file, SQL, or the Job that .aggregate(), .join() or .map() returns"
        raise InputError(f"cannot run an object of type {type(job).__name__}", key="job", hint=hint)
    if executor not in ("local", "dask"):
        raise unknown("executor", executor, ("local", "dask"), "executor")


def _is_sql(job: str) -> bool:
    return len(job.split()) > 1 and not job.endswith(".py") and not os.path.isfile(job)


def _gateway(data: object, token: str, ca: Path | None) -> ApiClient | None:
    if isinstance(data, str) and data.startswith(("http://", "https://")):
        return ApiClient([data], token, ca)
    if isinstance(data, str | os.PathLike) and os.path.isdir(data):
        from gateway.cluster import client
        from gateway.cluster import config as cluster

        if Path(data, cluster.FILE).exists():
            return client.client_of(Path(data), Role.ADMIN, token=token, ca=ca)
    return None


def _file_names(data: Any) -> list[str]:
    is_collection = isinstance(data, Iterable) and not isinstance(data, str | Mapping)
    names = list(data) if is_collection else [data]
    for name in names:
        if not isinstance(name, str | os.PathLike):
            hint = "give file names, one DataFrame, or a gateway"
            raise InputError(f"cannot read an object of type {type(name).__name__}", key="data", hint=hint)
    return [os.path.expanduser(name) for name in names]


def _in_new_process(run: Callable[[], Outcome], folder: str) -> Outcome:
    """Run a job in a new interpreter.

    Executors fork, which is unsafe once a library such as Polars has started threads.
    A new interpreter has no such threads. It also keeps Dask's workers from importing the caller's script.
    """
    # The child reports the id of its process group, so that its workers can be killed with it.
    groups: list[int] = []
    on_stage = listener()

    def on_note(note: int | Stage | None) -> None:
        if isinstance(note, int):
            groups.append(note)
        else:
            on_stage(note)

    with process_pool(1, on_note=on_note) as pool:
        try:
            (outcome,) = pool.map(partial(_run_as_group, folder), [run])
        except BaseException:  # an interrupted notebook must not leave tasks running
            for group in groups:
                with suppress(OSError):
                    os.killpg(group, signal.SIGKILL)
            raise
    # The user passed a DataFrame, so the error must not name its temporary file.
    if isinstance(outcome, InputError) and str(outcome.file).startswith(folder):
        if isinstance(outcome, Ambiguous):
            raise type(outcome)(outcome.problem, outcome.choices, file="DataFrame")
        raise type(outcome)(outcome.problem, file="DataFrame", key=outcome.key, hint=outcome.hint)
    if isinstance(outcome, BirdhouseError):
        raise outcome
    return outcome


def _run_as_group(folder: str, run: Callable[[], Outcome]) -> Outcome | BirdhouseError:
    tempfile.tempdir = folder  # the caller removes it, even if this process is killed
    if POSIX:
        os.setpgrp()
        send_note(os.getpgrp())
    try:
        with explaining_imports(), collecting(lambda _: None) as reported, listening(send_note):
            outcome = run()
        return replace(outcome, diagnostics=(*reported.diagnostics, *outcome.diagnostics))
    except BirdhouseError as error:
        return error  # returned, not raised, to omit this process's traceback
