"""Map and reduce tasks as functions from files to files. Errors in user code are returned, not raised.

A map task reads a split and writes one sorted, combined run for each of the R partitions. Data beyond its
memory budget is spilled and merged at the end. A reduce task merges one partition of all map outputs and
writes the rows of each key.

Source: OSDI 2004, §3.1.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TypeVar

import msgspec

from gateway.mapreduce.aggregates import Unsuitable
from gateway.mapreduce.columnar.scan import Wanted, scan
from gateway.mapreduce.columnar.states import has_columnar_states, key_ranges
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.map_attempt import (
    MapAttempt,
    budget_of,
    input_obstacle,
    is_worth_columns,
    profiled,
)
from gateway.mapreduce.compute.map_output import merged_runs
from gateway.mapreduce.compute.profiling import profiling
from gateway.mapreduce.compute.requests import (
    BUDGET_BYTES,
    SAMPLES_MAX,
    BadRecord,
    Mapped,
    MapRequest,
    Reduced,
    ReduceRequest,
)
from gateway.mapreduce.compute.scratch import Scratch, progress_buffer
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import Pair, grouped, write_run
from gateway.mapreduce.facts import Facts, Tally
from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.printing import printing_to_stderr
from gateway.mapreduce.model.directions import InRadians, for_radians, noting_directions
from gateway.mapreduce.model.job import Job, JobSource
from gateway.mapreduce.model.operators import BadValue, Grouping, UserCodeError
from underlay.data.database import connect
from underlay.kernel.system import limit_memory

__all__ = [
    "BUDGET_BYTES",
    "SAMPLES_MAX",
    "BadRecord",
    "MapRequest",
    "Mapped",
    "ReduceRequest",
    "Reduced",
    "fingerprint_task",
    "map_task",
    "map_with_retries",
    "merged_runs",
    "reduce_task",
]

_TASK_ERRORS = (JobFailed, UserCodeError, BadValue, Unsuitable)
"""The last two come from an accumulated aggregate state, so no single record caused them."""
Outcome = TypeVar("Outcome", Mapped, Reduced)


@printing_to_stderr()
def map_task(order: MapRequest, scratch: Scratch) -> Mapped:
    try:
        job = _enter(order.job, scratch)
        with progress_buffer(scratch.path(f"{order.output}.progress")) as progress:
            try:
                return MapAttempt(order, job, scratch, progress).run()
            except InRadians:
                return MapAttempt(order, for_radians(job), scratch, progress).run()
    except _TASK_ERRORS as error:
        return _failed(Mapped, order, error)


def map_with_retries(order: MapRequest, scratch: Scratch) -> Mapped:
    """Repeat a map task until all of its bad records have failed twice and are left out."""
    while True:
        mapped = map_task(order, scratch)
        new_suspects = {bad.index for bad in mapped.bad} - order.suspects
        if not mapped.failure or mapped.fatal or not new_suspects:
            return mapped
        order = msgspec.structs.replace(order, suspects=order.suspects | new_suspects)


@printing_to_stderr()
def fingerprint_task(order: MapRequest, scratch: Scratch) -> Mapped:
    """Write the profile of a table's split, without running the job."""
    split = order.given
    assert isinstance(split, FileSplit)
    try:
        job = _enter(order.job, scratch)
        with profiling(order, job, scratch) as profiler:
            assert profiler is not None
            if input_obstacle(split) or not is_worth_columns(split, scratch):
                _consume(profiled(split, profiler, lambda where, why: None))
                return Mapped(order.output)
            wanted = Wanted(job.source, profiler.fields)
            with connect() as database:
                for piece in scan(database, [split], wanted, lambda where, why: None, budget_of(order, job)):
                    profiler.add(piece.batch, piece.unselected)
                    for file, record in piece.others:
                        _consume(profiler.selected([record], file))
    except _TASK_ERRORS as error:
        return _failed(Mapped, order, error)
    return Mapped(order.output)


@printing_to_stderr()
def reduce_task(order: ReduceRequest, scratch: Scratch) -> Reduced:
    try:
        job = _enter(order.job, scratch)
        operator = job.does
        counters = Counters()
        warnings: dict[str, int] = {}
        incidents: dict[str, Tally] = {}
        rows = 0

        def rows_of_pairs(pairs: Iterable[Pair]) -> Iterator[Pair]:
            for key, values in grouped(pairs):
                for row in operator.finish(key, values, order.watermark_s):
                    yield key, row
                counters.keep()

        def rows_of_blocks(grouping: Grouping, run: Iterator[Pair]) -> Iterator[list[Pair]]:
            for states, pairs in key_ranges(grouping, run):
                closed_rows = [
                    row for row in states.rows() if not grouping.is_open(row[0], order.watermark_s)
                ]
                if pairs:
                    yield sorted([*closed_rows, *rows_of_pairs(pairs)])
                else:
                    yield closed_rows

        def rows_with_progress() -> Iterator[Pair]:
            nonlocal rows
            progress[0] = 0
            pairs = merged_runs(scratch, order.inputs, f"{order.output}.m", operator)
            if has_columnar_states(operator):
                pairs = chain.from_iterable(rows_of_blocks(operator, pairs))
            else:
                pairs = rows_of_pairs(pairs)
            result = job.filling.apply(pairs, order.watermark_s, incidents) if job.filling else pairs
            for pair in noting_directions(order.job, job, result, warnings):
                yield pair
                rows += 1
                progress[0] = rows

        with (
            progress_buffer(scratch.path(f"{order.output}.progress")) as progress,
            counters,
            scratch.writing(order.output) as file,
        ):
            size_bytes = write_run(file, rows_with_progress())
        facts = Facts(misuses=counters.misuses, incidents=incidents, suspect_series=warnings).or_none()
        return Reduced(order.output, rows, size_bytes, counters.totals, facts=facts)
    except _TASK_ERRORS as error:
        return _failed(Reduced, order, error)


def _consume(records: Iterable[object]) -> None:
    """Read and discard records. The profiler sees them on the way."""
    deque(records, maxlen=0)


def _enter(source: JobSource, scratch: Scratch) -> Job:
    """Load the job. In a process of its own, drop privileges before and limit the memory afterwards."""
    scratch.enter()
    job = load(source)
    if scratch.isolated:
        tune_memory()
        limit_memory(job.memory_mb)
    return job


def _failed(outcome: type[Outcome], order: MapRequest | ReduceRequest, error: Exception) -> Outcome:
    """The outcome of a task that raised. Only an error in user code is worth a retry."""
    job = order.job
    if isinstance(error, UserCodeError):
        return outcome(order.output, failure=f"job {job.name}: {error.describe(job.file)}")
    failure = str(error) if isinstance(error, JobFailed) else f"job {job.name}: {error}"
    failed = outcome(order.output, failure=failure, fatal=True)
    if not isinstance(error, BadFile):
        return failed
    return msgspec.structs.replace(failed, bad_file=True)
