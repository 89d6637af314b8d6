"""Runs tasks outside the engine in one child process per core, within `memory_mb` and `deadline_s`.

On Linux the kernel enforces both, so they also hold for code that never returns to the interpreter. Forks
share the terminal: `breakpoint()` works in one of them at a time, and cancels the deadline of its task.

An *order* is the request for one task. Map tasks may be repeated if their readings turn out to have different
units; `inputs.units` explains that, and its *targets*.
"""

from __future__ import annotations

import os
import signal
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from importlib import import_module
from itertools import islice, starmap
from typing import Any, TypeVar

from gateway.mapreduce.columnar.grouping import is_vectorizable
from gateway.mapreduce.compute.bad_records import ERROR_BY_CAUSE, MapTally, refusal_of
from gateway.mapreduce.compute.files import place_of, records_of_file
from gateway.mapreduce.compute.input_size import COLUMNAR_BYTES_MIN
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.requests import Mapped, MapRequest, Reduced, ReduceRequest
from gateway.mapreduce.compute.scratch import Scratch, read_progress
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.facts import Facts, must_repeat, unit_targets
from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.mapreduce.inputs.units import REPEATS_MAX, Targets
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.tables.opening.s3 import S3Path
from underlay.kernel.system import DEADLINE_STATUS, cores, limit_memory, set_deadline
from underlay.support.pool import WorkerDied, process_pool, send_note
from underlay.support.stages import announce, listener

Order = TypeVar("Order", MapRequest, ReduceRequest)
Done = TypeVar("Done", Mapped, Reduced)

_ATTEMPTS_MAX = 4
"""A task whose process dies this often fails the job, as in the engine."""
_OUT_OF_MEMORY = 99
"""Exit status of the child."""


def run_limited(
    task: Callable[[Order, Scratch], Done],
    orders: Sequence[Order],
    scratch: Scratch,
    *,
    parallel: bool = True,
) -> list[Done]:
    """Run tasks on scratch space on a disk. Raises JobFailed for the first in `orders` that fails."""
    processes_max = cores() if parallel else 1
    outcomes: list[Done] = []
    if not orders:
        return outcomes
    stage = "reduce tasks"
    if isinstance(orders[0], MapRequest):
        stage = "map tasks"
        _import_libraries(orders[0])
    announce(stage, 0, len(orders))
    deaths: Counter[str] = Counter()
    while len(outcomes) < len(orders):
        remaining = orders[len(outcomes) :]
        processes = min(len(remaining), processes_max)
        _flush()
        try:
            with process_pool(processes, after_fork=partial(_prepare, scratch), on_note=listener()) as pool:
                for outcome in pool.map(partial(_run, task, scratch), remaining):
                    check_outcome(outcome)
                    outcomes.append(outcome)
                    announce(stage, len(outcomes), len(orders))
        except WorkerDied as died:
            # Outcomes arrive in order, so the failed task is the first one without an outcome.
            order = orders[len(outcomes)]
            if died.status in (DEADLINE_STATUS, _OUT_OF_MEMORY):  # it would exceed its limit again
                raise JobFailed(_why_ended(order, scratch, died.status)) from None
            deaths[order.output] += 1
            if deaths[order.output] == _ATTEMPTS_MAX:
                reason = _why_ended(order, scratch, died.status)
                raise JobFailed(f"{reason}; it failed {_ATTEMPTS_MAX} times") from None
            # The later tasks were stopped with the pool, so they start again too.
            for unfinished in orders[len(outcomes) :]:
                scratch.remove(f"{unfinished.output}.")
    return outcomes


def run_maps(
    source: JobSource, count: int, run: Callable[[Sequence[int], Targets], list[Mapped]]
) -> list[Mapped]:
    """Run `count` map tasks, and repeat those that must convert or watch units. Raises JobFailed.

    Args:
        run: takes task numbers and unit targets, runs those tasks, and replaces their earlier output.
    """
    maps = run(range(count), ())
    units = unit_targets(source.name, (mapped.facts for mapped in maps))
    for _ in range(REPEATS_MAX):
        repeated = [number for number, mapped in enumerate(maps) if must_repeat(mapped.facts, units)]
        if not repeated:
            break
        for number, mapped in zip(repeated, run(repeated, units), strict=True):
            maps[number] = mapped
        units = unit_targets(source.name, (mapped.facts for mapped in maps))
    check_bad_records(source, maps)
    return maps


def check_outcome(outcome: Mapped | Reduced) -> None:
    """Raises BadFile or JobFailed if the task failed."""
    if not outcome.failure:
        return
    if isinstance(outcome, Mapped) and outcome.bad_file:
        raise BadFile(outcome.failure)
    raise JobFailed(outcome.failure)


def check_bad_records(source: JobSource, maps: Sequence[Mapped]) -> None:
    """Raises JobFailed where the bad records of all maps together fail the job."""
    tallies = [
        MapTally(mapped.records, mapped.bad_count, mapped.bad, mapped.facts or Facts(), any(mapped.sizes))
        for mapped in maps
    ]
    refusal = refusal_of(source, load(source).failed_records_max, tallies)
    if refusal:
        raise ERROR_BY_CAUSE[refusal.cause](refusal.problem)


def _import_libraries(order: MapRequest) -> None:
    """Import large libraries once before the fork, instead of in each child. Tasks handle missing ones."""
    split = order.given
    if isinstance(split, FileSplit):
        with suppress(ImportError):
            if isinstance(split.file, S3Path):
                import_module("s3fs")
            if split.size >= COLUMNAR_BYTES_MIN and is_vectorizable(load(order.job).does):
                import_module("duckdb")


def _prepare(scratch: Scratch) -> None:
    tune_memory()
    sys.addaudithook(partial(_on_audit, scratch))


def _run(task: Callable[[Order, Scratch], Done], scratch: Scratch, order: Order) -> Done:
    """Run one task in a child. If it raises, the child ends with a status that `_why_ended` explains."""
    try:
        job = load(order.job)
        limit_memory(job.memory_mb)
        set_deadline(job.deadline_s)
        outcome = task(order, scratch)
        set_deadline(0)
    except MemoryError:
        status = _OUT_OF_MEMORY
    except Exception:
        traceback.print_exc()
        status = 1
    else:
        return outcome
    finally:
        _flush()
        os.close(_open_terminal_lock(scratch))  # closing any descriptor of a file releases its `lockf`
    os._exit(status)


def _open_terminal_lock(scratch: Scratch) -> int:
    return os.open(str(scratch.path("terminal.lock")), os.O_CREAT | os.O_WRONLY, 0o600)


def _on_audit(scratch: Scratch, event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("builtins.breakpoint", "pdb.Pdb"):
        import fcntl  # only forks get here, so not Windows

        set_deadline(0)
        send_note(None)  # the progress line would overwrite the debugger's prompt
        fcntl.lockf(_open_terminal_lock(scratch), fcntl.LOCK_EX)


def _why_ended(order: MapRequest | ReduceRequest, scratch: Scratch, status: int) -> str:
    job = load(order.job)
    if status == DEADLINE_STATUS:
        how = f"took longer than deadline_s = {job.deadline_s:g}"
    elif status == _OUT_OF_MEMORY:
        how = f"needed more than memory_mb = {job.memory_mb}"
    elif status < 0:
        how = f"ended its process ({signal.strsignal(-status)})"
    else:
        how = f"ended its process (exit status {status})"
    if isinstance(order, ReduceRequest):
        return f"job {order.job.name}: a reduce task {how}"
    index = read_progress(scratch.path(f"{order.output}.progress"))
    if index >= 0 and isinstance(order.given, FileSplit):
        # Read the split again to name the record. If it is not found, show its index.
        records = (
            (record, file)
            for file in order.given.files
            for record in records_of_file(file, job.source, encoding=job.table.encoding)
        )
        places = starmap(place_of, islice(records, index, None))
        how += f", at the record {next(places, index)}"
    return f"job {order.job.name}: a map task {how}"


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()
