"""Runs a job on Dask (extra `[cluster]`), which handles placement, retries and lost workers.

Each map task is a Dask task that returns its R runs. Each reduce task takes one run from every map task.
Input files must be in S3, or at the same paths on all workers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from math import inf
from operator import getitem
from pathlib import Path

import msgspec

from gateway.mapreduce.compute.examination import findings_from
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import (
    Mapped,
    MapRequest,
    Reduced,
    ReduceRequest,
    map_with_retries,
    reduce_task,
)
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.duplicates.planning import plan_job
from gateway.mapreduce.executors.limited import check_outcome, run_limited, run_maps
from gateway.mapreduce.inputs.splits import (
    CLUSTER_TASKS_MIN,
    SPLIT_BYTES,
    BadFile,
    FileSplit,
    InputPlan,
    Inputs,
)
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.results import Result
from underlay.data.tables.opening.locations import InputName, input_files, input_path
from underlay.data.tables.opening.s3 import S3Path
from underlay.errors import Unavailable
from underlay.kernel.temporary import temporary_folder
from underlay.support.dask_cluster import ClusterFailed, DaskCluster, dask_cluster

Runs = tuple[Mapped, tuple[bytes, ...], bytes]
"""The outcome of a map task, its runs, and the profile of its tables."""
_OUTCOME_INDEX = 0
_PROFILE_INDEX = 2


def run_on_dask(
    source: JobSource,
    paths: Inputs,
    *,
    scheduler: str = "",
    workers: int = 2,
    split_bytes: int = SPLIT_BYTES,
) -> Result:
    """Run a job over files. Raises JobFailed.

    Args:
        scheduler: an address such as `tcp://10.0.0.1:8786`. If empty, a temporary local cluster is used.
        workers: the number of single-threaded workers in the local cluster.
    """
    with _connected(scheduler, workers) as cluster:
        return _run(cluster, source, paths, split_bytes)


def plan_on_dask(names: Sequence[InputName], source: JobSource, scheduler: str) -> InputPlan:
    """Like `plan_job`, but a worker examines objects in S3, because that can take a pass over them."""
    if not all(isinstance(input_path(name), S3Path) for name in names):
        return plan_job(source, names)
    expected = expected_input(source)
    paths = input_files(names, text=not expected.records)  # here, so that the user sees the warnings
    with _connected(scheduler) as cluster:
        plan: InputPlan = cluster.submit(plan_job, source, paths).result()
    return plan


@contextmanager
def _connected(scheduler: str, workers: int = 1) -> Iterator[DaskCluster]:
    try:
        with dask_cluster(scheduler, workers) as cluster:
            yield cluster
    except (Unavailable, ClusterFailed) as error:
        raise JobFailed(str(error)) from error


def _run(cluster: DaskCluster, source: JobSource, paths: Inputs, split_bytes: int) -> Result:
    job = load(source)

    def on_workers(
        divide: Callable[[FileSplit], object], files: Sequence[FileSplit]
    ) -> list[list[FileSplit]]:
        return cluster.gather([cluster.start(divide, file) for file in files])

    splits = plan_job(source, paths).splits(split_bytes, on_workers, tasks_min=CLUSTER_TASKS_MIN)
    map_futures: list[object] = [None] * len(splits)

    def run(numbers: Sequence[int], units: Targets) -> list[Mapped]:
        for number in numbers:
            map_futures[number] = cluster.start(_map, source, splits[number], number == 0, units)
        return _outcomes(cluster, [map_futures[number] for number in numbers])

    map_outcomes = run_maps(source, len(splits), run)
    watermark_s = max((outcome.watermark_s for outcome in map_outcomes), default=-inf)
    # Each run is extracted by a task of its own, so a reducer fetches only its partition.
    reduce_futures = []
    for part in range(job.reduces):
        run_futures = [cluster.start(_part, future, part) for future in map_futures]
        reduce_futures.append(cluster.start(_reduce, source, watermark_s, run_futures))
    done: list[tuple[Reduced, bytes]] = cluster.gather(reduce_futures)
    reduces = [outcome for outcome, _ in done]
    for reduce_outcome in reduces:
        check_outcome(reduce_outcome)
    profiles = [cluster.start(getitem, future, _PROFILE_INDEX) for future in map_futures]
    findings = cluster.submit(findings_from, source, splits, profiles).result()
    result = Result.of(job, [data for _, data in done], map_outcomes, reduces)
    return msgspec.structs.replace(result, findings=findings)


def _outcomes(cluster: DaskCluster, map_futures: Sequence[object]) -> list[Mapped]:
    """Wait for map tasks, without fetching their runs. Raises JobFailed."""
    outcome_futures = [cluster.start(getitem, future, _OUTCOME_INDEX) for future in map_futures]
    map_outcomes: list[Mapped] = cluster.gather(outcome_futures)
    for outcome in map_outcomes:
        check_outcome(outcome)
    return map_outcomes


# --------------------------------------------------------------------------------------------- on the workers


def _map(source: JobSource, split: FileSplit, checks: bool, units: Targets = ()) -> Runs:
    with temporary_folder("birdhouse-job-") as folder:
        scratch = DiskScratch(Path(folder), isolated=False)
        try:
            load(source)  # before the fork, so that a worker imports the job's modules once
            (mapped,) = run_limited(
                map_with_retries,
                [MapRequest(source, split, "m", checks=checks, fingerprints=True, units=units)],
                scratch,
            )
        except JobFailed as error:
            return Mapped("m", failure=str(error), bad_file=isinstance(error, BadFile)), (), b""
        runs = tuple(Path(folder, f"m.{part}").read_bytes() for part in range(len(mapped.sizes)))
        profile = Path(folder, "m.profile").read_bytes() if split.layout else b""
        return mapped, runs, profile


def _part(map_output: Runs, part: int) -> bytes:
    _, runs, _ = map_output
    return runs[part]


def _reduce(source: JobSource, watermark_s: float, runs: list[bytes]) -> tuple[Reduced, bytes]:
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
