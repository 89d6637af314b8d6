"""Output of `birdhouse job`: progress, results, lists and plans.

Tables for the terminal are imported on demand. That would be a third of the time of a small job with --out.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from gateway.mapreduce import jobs as ready
from gateway.mapreduce.compute.columns import SLOW
from gateway.mapreduce.model.counters import MISUSE, UNIT, WARNING
from gateway.mapreduce.model.sorted_runs import pairs_of
from topologies.formats import size

if TYPE_CHECKING:
    from rich.table import Table as RichTable

    from gateway.mapreduce.engine.messages import JobState, TaskState
    from topologies.job_results import JobResult
    from topologies.running.job_runs import JobPlan, Outcome

PREVIEW_ROWS = 12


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


def print_outcome(outcome: Outcome, form: str, rows_max: int) -> None:
    """Print the result to stdout and its summary to stderr."""
    table = outcome.result.table()
    if form == "csv":
        sys.stdout.write(table.csv())
    elif form == "jsonl":
        sys.stdout.write(table.json_lines())
    else:
        from rich.markup import escape

        from topologies.reporting.html.jobs import plain

        shown = [
            dict(zip(map(escape, table.columns), map(plain, row), strict=True))
            for row in table.rows[:rows_max]
        ]
        _print_rows(shown)
        if len(table.rows) > rows_max:
            print(f"... and {len(table.rows) - rows_max} more rows (--rows, --format csv, --out FILE)")
    print_summary(outcome)


def print_summary(outcome: Outcome) -> None:
    """Print counts, checksum and warnings to stderr."""
    for line in summary_lines(outcome):
        print(line, file=sys.stderr)


def summary_lines(outcome: Outcome) -> list[str]:
    result, state = outcome.result, outcome.state
    rows = sum(1 for part in result.parts for _ in pairs_of(part))
    lines = [f"{result.records} records, {rows} rows; sha256 {result.digest[:16]}"]
    if state is not None:
        lines.append(
            f"{state.maps} maps ({state.local_maps} data-local), {state.reduces} reduces, "
            f"{state.seconds:.1f} s"
        )
        lines.append(
            f"read {size(state.read_bytes)}, of which {size(state.read_far_bytes)} from other hosts; "
            f"{size(state.shuffled_bytes)} between workers; result {size(state.result_bytes)}"
        )
    counters = [
        f"{name} {by}"
        for name, by in result.counters.items()
        if not name.startswith((SLOW, WARNING, MISUSE, UNIT))
    ]
    if counters:
        lines.append("counters: " + ", ".join(counters))
    lines += [f"{by:,} {name}" for name, by in result.counters.items() if name.startswith(SLOW)]
    if result.bad_records:
        lines.append(f"{result.bad_records} records were skipped, such as:")
        lines += [f"  {bad.error}" for bad in result.bad[:3]]
    lines += [
        f"{name} (readings: {by:,})" for name, by in result.counters.items() if name.startswith(WARNING)
    ]
    lines += [f"{name} (times: {by:,})" for name, by in result.counters.items() if name.startswith(MISUSE)]
    return lines + [f"warning: {warning}" for warning in outcome.warnings]


def print_jobs(listed: dict[str, Any], *, as_json: bool) -> None:
    from birdhouse.cli.tables import print_json

    if as_json:
        print_json(listed)
        return
    jobs = [
        {
            "job": job["id"],
            "name": job["name"],
            "state": job["state"],
            "maps": f"{job['maps_done']}/{job['maps']}",
            "reduces": f"{job['reduces_done']}/{job['reduces']}",
            "records": job["records"],
            "rows": "" if job["name"] == "sql" else job["rows"],  # it only exports; the client runs the query
            "seconds": f"{job['seconds']:.1f}",
            "problem": job["problem"],
        }
        for job in listed["jobs"]
    ]
    _print_rows(jobs)
    _print_rows([{"worker": name, "state": state} for name, state in listed["workers"].items()])
    described = listed["ready_made"].items()
    _print_rows(
        [{"ready-made job": name, "description": text, "--set": _defaults(name)} for name, text in described]
    )
    if listed.get("problem"):
        print(f"birdhouse: {listed['problem']}", file=sys.stderr)


def print_state(state: JobState, *, as_json: bool) -> None:
    from birdhouse.cli.tables import console, print_json

    if as_json:
        print_json(msgspec.to_builtins(state))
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
    from birdhouse.cli.tables import print_json

    if as_json:
        print_json(msgspec.to_builtins(plan))
        return
    print(f"{plan.name}: {plan.does}")
    print(f"reads   {plan.reads}")
    print(f"key     {', '.join(plan.key)}; {plan.reduces} reducers")
    print(f"crosses {plan.crosses}")
    splits = [
        {"split": each.split, "size": f"{each.size} {each.unit}", "read by": each.read_by}
        for each in plan.splits
    ]
    _print_rows(splits)


def print_run_jobs(runs: Sequence[tuple[Path, str, Sequence[JobResult]]]) -> None:
    """Print each job's figures in every run, and the first rows of its first non-empty result."""
    from birdhouse.cli.tables import console, rows_table
    from topologies.job_results import file_name
    from topologies.reporting.html.jobs import job_cells, plain

    names = dict.fromkeys(job.name for _, _, found in runs for job in found)
    heads = (
        "records",
        "rows",
        "read",
        "from other hosts",
        "between workers",
        "result",
        "saved",
        "maps",
        "took",
        "in network",
    )
    for name in names:
        entries = [
            (run, job, folder / file_name(found, n, ".svg"))
            for folder, run, found in runs
            for n, job in enumerate(found)
            if job.name == name
        ]
        cells = [job_cells(job) for _, job, _ in entries]
        used = [at for at, _ in enumerate(heads) if any(row[at] for row in cells)]
        rows = [
            {"": run, **{heads[at]: row[at] for at in used}}
            for (run, _, _), row in zip(entries, cells, strict=True)
        ]
        table = rows_table(rows)
        table.title = f"job {name}, run on the storage hosts"
        console().print(table)
        for run, job, _ in entries:
            if job.problem:
                print(f"job {name} in {run}: {job.state}, {job.problem}")
            elif job.missed:
                print(f"job {name} in {run}: {job.shortfall}")
        shown = next((each for each in entries if each[1].table.rows), None)
        if shown is not None:
            run, job, plot = shown
            columns = job.table.columns
            first = rows_table(
                dict(zip(columns, map(plain, row), strict=True)) for row in job.table.rows[:PREVIEW_ROWS]
            )
            more = len(job.table.rows) - PREVIEW_ROWS
            first.title = f"{name} in {run}" + (f", {more} more rows in its CSV" if more > 0 else "")
            console().print(first)
            print(f"plot: {plot}")


def _print_rows(rows: Sequence[dict[str, Any]]) -> None:
    from birdhouse.cli.tables import console, rows_table

    if rows:
        console().print(rows_table(rows))


def _defaults(job: str) -> str:
    parameters = ready.parameters_of(job) if job in ready.names() else {}
    return " ".join(f"{name}={'' if value is None else value}" for name, value in parameters.items())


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
        table.add_row(
            "retries", f"{state.lost_attempts} attempts lost, {state.backups} backups of stragglers"
        )
    if state.bad_records:
        table.add_row("bad", f"{state.bad_records} records skipped")
    return table


def _task_text(task: TaskState) -> str:
    backup = ", backup" if task.backup else ""
    return f"{task.kind} {task.task} on {task.worker} ({max(0, task.progress)} so far{backup})"


def _bar(done: int, of: int, width: int = 24) -> str:
    filled = width * done // of if of else 0
    return f"{'█' * filled}{'░' * (width - filled)} {done}/{of}"
