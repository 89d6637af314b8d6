"""Shuffles and reduces on Dask, and copies the result to the client's disk in pieces.

Only the map tasks show how large a job is. If their output is large, each of the job's partitions is divided
among several reducers by the same hash. The client merges those again, so the result's bytes do not change.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from math import ceil, inf
from operator import itemgetter
from pathlib import Path
from typing import Any
from zlib import crc32

import numpy as np

from gateway.mapreduce.columnar.states import has_columnar_states, key_ranges
from gateway.mapreduce.compute.requests import Mapped, Reduced, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import reduce_task
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import Pair, frame, pairs_of
from gateway.mapreduce.executors.limited import check_outcome, run_limited
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.filling import partition_by_series
from gateway.mapreduce.model.job import REDUCES, Job, JobSource
from gateway.mapreduce.output.parts import fold_parts, keep_parts
from gateway.mapreduce.output.results import Result
from underlay.kernel.temporary import temporary_folder
from underlay.support.dask_cluster import DaskCluster

REDUCER_BYTES = 32 << 20
"""A reducer gets about this much map output."""
PIECE_BYTES = 8 << 20
"""The client fetches this much of the result at a time."""
_REDUCERS_MAX = 1000


@dataclass(frozen=True)
class MapResult:
    """What a map task leaves on its worker."""

    outcome: Mapped
    runs: tuple[bytes, ...] = ()
    profile: bytes = b""
    surveyed: Sequence[Any] = ()
    """The results of the pass that shared its input."""

    def __sizeof__(self) -> int:
        """Dask spills and places results by their size."""
        return sum(map(len, self.runs)) + len(self.profile) + sum(map(sys.getsizeof, self.surveyed))


def reduce_on_dask(
    cluster: DaskCluster, source: JobSource, map_tasks: Sequence[Any], maps: Sequence[Mapped]
) -> Result:
    """Reduce the `MapResult`s that some Dask tasks hold. Raises JobFailed."""
    job = load(source)
    count = reducer_count(job, sum(sum(mapped.sizes) for mapped in maps))
    watermark_s = max((mapped.watermark_s for mapped in maps), default=-inf)
    reducers = _start_reducers(cluster, source, map_tasks, count, watermark_s)
    summaries = cluster.gather(
        [cluster.start(_summary, inputs=[reducer]) for reducer in reducers], stage="reduce tasks"
    )
    reduces = [reduced for reduced, _ in summaries]
    for reduced in reduces:
        check_outcome(reduced)
    parts = keep_parts(
        _pieces(cluster, reducer, reduced.size_bytes, checksum)
        for reducer, (reduced, checksum) in zip(reducers, summaries, strict=True)
    )
    return Result.of(job, fold_parts(parts, job.reduces), maps, reduces)


def reducer_count(job: Job, shuffled_bytes: int) -> int:
    """A multiple of `job.reduces`. A job that chooses its own partitions keeps them."""
    if job.reduces != REDUCES or job.partition not in (None, partition_by_series):
        return job.reduces
    per_partition = max(1, ceil(shuffled_bytes / REDUCER_BYTES / job.reduces))
    return job.reduces * min(per_partition, _REDUCERS_MAX // job.reduces)


def _start_reducers(
    cluster: DaskCluster, source: JobSource, map_tasks: Sequence[Any], count: int, watermark_s: float
) -> list[Any]:
    divided = [cluster.start(_runs_for, source, count, inputs=[task]) for task in map_tasks]
    reducers = []
    for part in range(count):
        # Each run is extracted by a task of its own, so a reducer fetches only its partition.
        runs = [cluster.start(itemgetter(part), inputs=[task]) for task in divided]
        reducers.append(cluster.start(_reduce, source, watermark_s, inputs=runs))
    return reducers


def _pieces(cluster: DaskCluster, reducer: Any, size_bytes: int, checksum: int) -> Iterator[bytes]:
    received = 0
    for start in range(0, size_bytes, PIECE_BYTES):
        piece = cluster.submit(_piece, start, start + PIECE_BYTES, inputs=[reducer]).result()
        received = crc32(piece, received)
        yield piece
    # Dask repeats the tasks of a lost worker, and pieces of two different outputs must not be joined.
    if received != checksum:
        raise JobFailed("a worker was lost, and the repeated tasks gave other rows (run the job again)")


# --------------------------------------------------------------------------------------------- on the workers


def _runs_for(source: JobSource, count: int, result: MapResult) -> tuple[bytes, ...]:
    """Divide a map task's runs into one for each of `count` reducers."""
    check_outcome(result.outcome)  # Dask may have repeated the task
    if count == len(result.runs):
        return result.runs
    job = replace(load(source), reduces=count)
    divided = [bytearray() for _ in range(count)]
    for run in result.runs:
        for part, (key, value) in _partitioned(job, pairs_of(run)):
            divided[part] += frame(key, value)
    return tuple(map(bytes, divided))


def _partitioned(job: Job, run: Iterator[Pair]) -> Iterator[tuple[int, Pair]]:
    """Yield the content of a sorted run with its partitions. The pairs of each partition stay sorted."""

    def part_of(key: bytes) -> int:
        return job.part_of(keys.unpack(key) if job.partition else None, key)

    operator = job.does
    if not has_columnar_states(operator):
        yield from ((part_of(key), (key, value)) for key, value in run)
        return
    for states, pairs in key_ranges(operator, run):
        placed = [(part_of(key), (key, value)) for key, value in pairs]
        parts = np.fromiter(map(part_of, states.keys), np.int64)
        for part in np.unique(parts).tolist():
            placed += [(part, block) for block in states.take(parts == part).blocks()]
        yield from sorted(placed)


def _reduce(source: JobSource, watermark_s: float, *runs: bytes) -> tuple[Reduced, bytes]:
    with temporary_folder("birdhouse-job-") as folder:
        scratch = DiskScratch(Path(folder), isolated=False)
        names = tuple(f"m{number}" for number in range(len(runs)))
        for name, data in zip(names, runs, strict=True):
            scratch.append(name, data)
        try:
            load(source)
            (reduced,) = run_limited(reduce_task, [ReduceRequest(source, names, "r", watermark_s)], scratch)
        except JobFailed as error:
            return Reduced("r", failure=str(error)), b""
        return reduced, Path(folder, "r").read_bytes()


def _summary(output: tuple[Reduced, bytes]) -> tuple[Reduced, int]:
    reduced, data = output
    return reduced, crc32(data)


def _piece(start: int, end: int, output: tuple[Reduced, bytes]) -> bytes:
    reduced, data = output
    check_outcome(reduced)
    return data[start:end]
