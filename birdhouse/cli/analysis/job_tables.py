"""Output of `birdhouse job`: progress, results, lists and plans.

The modules that draw terminal tables are imported on demand. Importing them would take a third of the run
time of a small job with --out.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from birdhouse import job_plots
from birdhouse.cli.diagnostics import print_json_result
from birdhouse.cli.sudo import owned_by_caller
from gateway.mapreduce import jobs as ready
from gateway.mapreduce.api import job_outputs
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.output.results import Table
from topologies.formats import cell_text
from underlay.diagnostics import report
from underlay.wording import counted, size

if TYPE_CHECKING:
    from rich.table import Table as RichTable

    from gateway.mapreduce.api.job_plans import JobPlan
    from gateway.mapreduce.engine.messages import JobState, TaskState
    from topologies.job_results import JobResult
    from topologies.reporting.device_labels import DeviceLabels

PREVIEW_ROWS = 12
_TRAFFIC_COLUMNS = ("read", "from other hosts", "between workers", "result", "saved")
_RUN_COLUMNS = ("records", "rows", *_TRAFFIC_COLUMNS, "maps", "took", "in network")


@contextmanager
def live_progress(*, quiet: bool) -> Iterator[Callable[[JobState], None]]:
    """Yield a callback that redraws a job's progress on stderr."""
    if quiet:
        yield lambda _: None
        return
    from rich.console import Console
    from rich.live import Live

    screen = Console(stderr=True)
    with Live(console=screen, transient=True, refresh_per_second=8) as live:
        yield lambda state: live.update(_progress(state))


def output(outcome: Outcome, form: str, out: Path | None, rows: int) -> None:
    if outcome.columns:
        print(f"columns: {outcome.columns}", file=sys.stderr)
    for sentence in outcome.differences:
        print(sentence, file=sys.stdout if form == "table" else sys.stderr)
    has_several_runs = len(outcome.differences) > 1
    if out is None and not (has_several_runs and form == "table"):
        _print_result(outcome, form, rows)
    summary = job_outputs.summary_lines(outcome, with_digest=outcome.result.is_packed)
    print("\n".join(summary), file=sys.stderr)
    report(diagnostic for diagnostic in outcome.diagnostics if diagnostic.severity == "warning")
    if out is not None:
        with owned_by_caller(out):
            written = job_outputs.write(outcome, out, form)
        print(f"result: {written}", file=sys.stderr)


def save_plot(outcome: Outcome, plot: Path | None, columns: list[str] | None, unit: str) -> None:
    if plot is None:
        return
    with owned_by_caller(plot):
        job_plots.draw(outcome, plot, columns or (), unit)
    print(f"plot: {plot}", file=sys.stderr)


def _print_result(outcome: Outcome, form: str, rows_max: int) -> None:
    result = outcome.result
    if form in ("csv", "jsonl"):
        sys.stdout.writelines(result.texts(form))
    else:
        table = result.preview(rows_max)
        if outcome.name != "sql":  # A query must select a device by its stored name.
            table = job_plots.with_labels(table, outcome)
        _print_preview(table, result.row_count, rows_max, "--rows, --format csv, --out FILE")


def _print_preview(table: Table, row_count: int, rows_max: int, rest_hint: str, title: str = "") -> None:
    from rich.markup import escape

    names = list(map(escape, table.columns))
    rows: list[dict[str, Any]] = []
    for row in table.rows[:rows_max]:
        cells = map(cell_text, row)
        rows.append(dict(zip(names, cells, strict=True)))
    _print_rows(rows, title)
    if row_count > rows_max:
        print(f"... and {counted(row_count - rows_max, 'more row')} ({rest_hint})")


def print_jobs(listed: dict[str, Any], *, as_json: bool) -> None:
    if as_json:
        print_json_result(listed)
        return
    jobs = [
        {
            "job": job["id"],
            "name": job["name"],
            "state": job["state"],
            "maps": f"{job['maps_done']}/{job['maps']}",
            "reduces": f"{job['reduces_done']}/{job['reduces']}",
            "records": job["records"],
            # An SQL job only exports the data, and the client runs the query.
            "rows": "" if job["name"] == "sql" else job["rows"],
            "seconds": f"{job['seconds']:.1f}",
            "problem": job["problem"],
        }
        for job in listed["jobs"]
    ]
    _print_rows(jobs)
    _print_rows([{"worker": name, "state": state} for name, state in listed["workers"].items()])
    ready_made_jobs = [
        {"ready-made job": name, "description": text, "--set": _defaults(name)}
        for name, text in listed["ready_made"].items()
    ]
    _print_rows(ready_made_jobs)
    if listed.get("problem"):
        print(f"birdhouse: {listed['problem']}", file=sys.stderr)


def print_state(state: JobState, *, as_json: bool) -> None:
    from birdhouse.cli.tables import console

    if as_json:
        print_json_result(state)
        return
    console().print(_progress(state))
    tasks = [
        {
            "task": f"{task.kind} {task.task}",
            "state": task.state,
            "worker": task.worker,
            "local": "yes" if task.local else "",
            "attempts": task.attempts,
            "backup": "yes" if task.backup else "",
            "progress": task.progress,
            "seconds": f"{task.seconds:.2f}",
            "split": task.split,
        }
        for task in state.tasks
    ]
    _print_rows(tasks)
    if state.problem:
        print(state.problem)


def print_plan(plan: JobPlan, *, as_json: bool) -> None:
    if as_json:
        print_json_result(plan)
        return
    print(f"{plan.name}: {plan.does}")
    print(f"reads   {plan.reads}")
    print(f"key     {', '.join(plan.key)}; {counted(plan.reduces, 'reducer')}")
    print(f"sends   {plan.crosses}")
    splits = [
        {"split": split.split, "size": f"{split.size} {split.unit}", "read by": split.read_by}
        for split in plan.splits
    ]
    _print_rows(splits)


def print_run_jobs(runs: Sequence[tuple[Path, str, Sequence[JobResult]]], labels: DeviceLabels) -> None:
    """Print each job's figures in every run, and the first rows of its first non-empty result."""
    from topologies.job_results import file_name

    by_name: dict[str, list[tuple[str, JobResult, Path]]] = {}
    for folder, run, jobs in runs:
        for index, job in enumerate(jobs):
            plot = folder / file_name(jobs, index, ".svg")
            by_name.setdefault(job.name, []).append((run, job, plot))
    for name, entries in by_name.items():
        _print_statistics(name, [(run, job) for run, job, _ in entries])
        for run, job, plot in entries:
            if job.table.rows:
                _print_preview(
                    labels.in_table(job.table),
                    len(job.table.rows),
                    PREVIEW_ROWS,
                    "see its CSV file",
                    f"{name} in {run}",
                )
                if plot.exists():
                    print(f"plot: {plot}")
                break


def _print_statistics(name: str, runs: Sequence[tuple[str, JobResult]]) -> None:
    from topologies.reporting.html.jobs import job_cells

    rows: list[dict[str, Any]] = []
    for run, job in runs:
        figures = dict(zip(_RUN_COLUMNS, job_cells(job), strict=True))
        rows.append({"": run, **figures})
    for column in list(rows[0]):
        is_empty = not any(row[column] for row in rows)
        if is_empty:
            for row in rows:
                del row[column]
    _print_rows(rows, title=f"job {name}, run on the stored data")


def _print_rows(rows: Sequence[dict[str, Any]], title: str = "") -> None:
    from birdhouse.cli.tables import console, rows_table

    if rows:
        table = rows_table(rows)
        table.title = title
        console().print(table)


def _defaults(job: str) -> str:
    if job not in ready.names():
        return ""
    settings: list[str] = []
    for name, value in ready.parameters_of(job).items():
        default = "" if value is None else value
        settings.append(f"{name}={default}")
    return " ".join(settings)


def _progress(state: JobState) -> RichTable:
    from rich.markup import escape
    from rich.table import Table as RichTable

    table = RichTable.grid(padding=(0, 2))
    running = [task for task in state.tasks if task.state == "in progress"]
    table.add_row("job", f"{escape(state.name)} ({state.id}), {state.state}, {state.seconds:.1f} s")
    table.add_row("maps", f"{_bar(state.maps_done, state.maps)} {state.local_maps} data-local")
    table.add_row("reduces", _bar(state.reduces_done, state.reduces))
    table.add_row("read", f"{size(state.read_bytes)}, {size(state.read_far_bytes)} of it from other hosts")
    table.add_row("moved", f"{size(state.shuffled_bytes)} between workers")
    if running:
        table.add_row("now", ", ".join(map(_task_text, running[:6])))
    if state.backups or state.lost_attempts:
        table.add_row("retries", f"lost attempts: {state.lost_attempts}, backup attempts: {state.backups}")
    if state.bad_records:
        table.add_row("skipped", counted(state.bad_records, "bad record"))
    return table


def _task_text(task: TaskState) -> str:
    backup = ", backup" if task.backup else ""
    return f"{task.kind} {task.task} on {task.worker} ({max(0, task.progress)} so far{backup})"


def _bar(done: int, total: int, width: int = 24) -> str:
    filled = width * done // total if total else 0
    return f"{'█' * filled}{'░' * (width - filled)} {done}/{total}"
