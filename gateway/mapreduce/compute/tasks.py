"""Runs map and reduce tasks, as functions from files to files.

A map task reads a split and writes one sorted, combined run for each of the R partitions. Data beyond its
memory budget is spilled and merged at the end. A reduce task merges one partition of all map outputs and
writes the rows of each key.

For example, a job counts readings by device, over three splits and with R = 2. Each of the three map tasks
writes two runs of partial counts. Each of the two reduce tasks merges three runs, and adds up the counts of
its devices.

A task does not raise an error of the job. It returns the error as the `failure` of its outcome, so that the
caller can decide whether to try again.

Source: OSDI 2004, §3.1.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TypeVar

import msgspec

from gateway.mapreduce.aggregates import Unsuitable
from gateway.mapreduce.columnar.scan import BatchSpec, scan
from gateway.mapreduce.columnar.states import has_columnar_states, key_ranges
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.compute.input_size import budget_of, is_worth_columns
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.map_attempt import MapAttempt
from gateway.mapreduce.compute.map_input import input_obstacle
from gateway.mapreduce.compute.map_output import merged_runs
from gateway.mapreduce.compute.profiling import profiling
from gateway.mapreduce.compute.requests import Mapped, MapRequest, Reduced, ReduceRequest
from gateway.mapreduce.compute.restart import RestartWithJob
from gateway.mapreduce.compute.scratch import Scratch, progress_buffer
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import Pair, grouped, write_run
from gateway.mapreduce.facts import Facts, Tally
from gateway.mapreduce.inputs.splits import BadFile, FileSplit, Selection
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.printing import printing_to_stderr
from gateway.mapreduce.model.directions import noting_directions
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job, JobSource
from gateway.mapreduce.model.operators import BadValue, UserCodeError
from gateway.tables.database import connect
from underlay.kernel.system import limit_memory

_TASK_ERRORS = (JobFailed, UserCodeError, BadValue, Unsuitable)
"""The errors that a task returns. The last two come from an aggregate's state, not from a single record."""
Outcome = TypeVar("Outcome", Mapped, Reduced)


@printing_to_stderr()
def map_task(request: MapRequest, scratch: Scratch) -> Mapped:
    """Run the job's map phase over one split, and write the output to `scratch`."""
    try:
        job = _load_job(request.job, scratch)
        with progress_buffer(scratch.path(f"{request.output}.progress")) as progress:
            try:
                return MapAttempt(request, job, scratch, progress).run()
            except RestartWithJob as restart:
                return MapAttempt(request, restart.job, scratch, progress).run()
    except _TASK_ERRORS as error:
        return _failed(Mapped, request, error)


def map_with_retries(request: MapRequest, scratch: Scratch) -> Mapped:
    """Repeat a map task until all of its bad records have failed twice and are left out.

    For example, record 7 raises an error in the mapper. The first attempt fails and reports it. The second
    attempt gets it as a suspect, sees it fail again, and succeeds without it.
    """
    while True:
        mapped = map_task(request, scratch)
        new_suspects = {bad.index for bad in mapped.bad} - request.suspects
        if not mapped.failure or mapped.fatal or not new_suspects:
            return mapped
        request = msgspec.structs.replace(request, suspects=request.suspects | new_suspects)


@printing_to_stderr()
def fingerprint_task(request: MapRequest, scratch: Scratch) -> Mapped:
    """Write the profile of a table's split, without running the job. The map task reports bad rows."""
    split = request.given
    assert isinstance(split, FileSplit)
    try:
        job = _load_job(request.job, scratch)
        with profiling(request, job, scratch) as profiler:
            assert profiler is not None
            if input_obstacle(split) or not is_worth_columns(split, scratch):
                for at, part in enumerate(split.files):
                    _consume(profiler.selected(records_of_file(part, Selection()), at))
                return Mapped(request.output)
            wanted = BatchSpec(job.source, profiler.fields)
            with connect() as database:
                for piece in scan(
                    database, [split], wanted, lambda where, why: None, budget_of(request, job)
                ):
                    profiler.add(piece.batch, piece.unselected)
                    for file, record in piece.others:
                        _consume(profiler.selected([record], file))
    except _TASK_ERRORS as error:
        return _failed(Mapped, request, error)
    return Mapped(request.output)


@printing_to_stderr()
def reduce_task(request: ReduceRequest, scratch: Scratch) -> Reduced:
    """Merge one partition of all map outputs, and write the result's rows in the order of their keys."""
    try:
        job = _load_job(request.job, scratch)
        operator = job.does
        counters = Counters()
        warnings: dict[str, int] = {}
        incidents: dict[str, Tally] = {}
        rows = 0

        def rows_of_pairs(pairs: Iterable[Pair]) -> Iterator[Pair]:
            """Reduce the values of one key at a time."""
            for key, values in grouped(pairs):
                for row in operator.finish(key, values, request.watermark_s):
                    yield key, row
                counters.keep()

        def rows_of_blocks(grouping: Grouping, run: Iterator[Pair]) -> Iterator[list[Pair]]:
            """Reduce a range of keys at a time, by columns. Windows that are still open give no row."""
            for states, pairs in key_ranges(grouping, run):
                closed_rows = [
                    row for row in states.rows() if not grouping.is_open(row[0], request.watermark_s)
                ]
                if pairs:
                    yield sorted([*closed_rows, *rows_of_pairs(pairs)])
                else:
                    yield closed_rows

        def rows_with_progress() -> Iterator[Pair]:
            """Yield the result's rows, and count them in the progress file."""
            nonlocal rows
            progress[0] = 0
            pairs = merged_runs(scratch, request.inputs, f"{request.output}.m", operator)
            if has_columnar_states(operator):
                pairs = chain.from_iterable(rows_of_blocks(operator, pairs))
            else:
                pairs = rows_of_pairs(pairs)
            result = job.filling.apply(pairs, request.watermark_s, incidents) if job.filling else pairs
            for pair in noting_directions(request.job, job, result, warnings):
                yield pair
                rows += 1
                progress[0] = rows

        with (
            progress_buffer(scratch.path(f"{request.output}.progress")) as progress,
            counters,
            scratch.writing(request.output) as file,
        ):
            size_bytes = write_run(file, rows_with_progress())
        facts = Facts(misuses=counters.misuses, incidents=incidents, suspect_series=warnings).or_none()
        return Reduced(request.output, rows, size_bytes, counters.totals, facts=facts)
    except _TASK_ERRORS as error:
        return _failed(Reduced, request, error)


def _consume(records: Iterable[object]) -> None:
    """Read and discard records. The profiler sees them on the way."""
    deque(records, maxlen=0)


def _load_job(source: JobSource, scratch: Scratch) -> Job:
    """Load the job. A task in a process of its own first drops its privileges, and then limits its memory."""
    scratch.enter()
    job = load(source)
    if scratch.isolated:
        tune_memory()
        limit_memory(job.memory_mb)
    return job


def _failed(outcome: type[Outcome], request: MapRequest | ReduceRequest, error: Exception) -> Outcome:
    """Turn a task's error into its outcome. Only an error in user code is worth a retry."""
    job = request.job
    if isinstance(error, UserCodeError):
        return outcome(request.output, failure=f"job {job.name}: {error.describe(job.file)}")
    failure = str(error) if isinstance(error, JobFailed) else f"job {job.name}: {error}"
    failed = outcome(request.output, failure=failure, fatal=True)
    if not isinstance(error, BadFile):
        return failed
    return msgspec.structs.replace(failed, bad_file=True)
