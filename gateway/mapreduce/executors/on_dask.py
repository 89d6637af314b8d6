"""Runs a job on Dask (extra `[cluster]`), which handles placement, retries and lost workers.

Text is fetched twice: by a task for each file, which examines and divides it, and by the map tasks. The
search for overlapping files would be a third pass. But files rarely overlap, so the map tasks start at once,
and do that search on the bytes that they have fetched. Those of a file that turns out to have copies are
repeated, and their first outcome is ignored.

Input files must be in S3, or at the same paths on all workers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from gateway.mapreduce.compute.requests import Mapped, MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import map_with_retries
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.duplicates.identity import Compared
from gateway.mapreduce.duplicates.passes import Task, tasks_within
from gateway.mapreduce.executors.dask_findings import findings_on_dask
from gateway.mapreduce.executors.dask_reduce import MapResult, reduce_on_dask
from gateway.mapreduce.executors.dask_workspace import DaskWorkspace, in_child, prefetch
from gateway.mapreduce.executors.limited import check_outcome, run_limited, run_maps
from gateway.mapreduce.inputs.splits import (
    SPLIT_BYTES,
    BadFile,
    FileSplit,
    InputPlan,
    Inputs,
    plan_inputs,
)
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.planning import plan_again, plan_job
from gateway.tables.opening.locations import input_path
from gateway.tables.opening.per_file import reading_with
from gateway.tables.opening.s3 import S3Path, fetching_once
from underlay.errors import Unavailable
from underlay.kernel.temporary import temporary_folder
from underlay.support.dask_cluster import ClusterFailed, dask_cluster

T = TypeVar("T")


@contextmanager
def dask_executor(
    inputs: Inputs, scheduler: str, workers: int, split_bytes: int = SPLIT_BYTES
) -> Iterator[DaskExecutor]:
    """Connect for one job. Within the block, the workers read the files for detection. Raises JobFailed.

    Args:
        scheduler: an address such as `tcp://10.0.0.1:8786`. If empty, a temporary local cluster is used.
        workers: the number of single-threaded workers in the local cluster.
    """
    names = inputs.paths if isinstance(inputs, InputPlan) else inputs
    modules = [__name__]
    if any(isinstance(input_path(name), S3Path) for name in names):
        modules.append("s3fs")
    try:
        with dask_cluster(scheduler, workers, modules) as cluster:
            workspace = DaskWorkspace(cluster, split_bytes)
            with reading_with(workspace.each_file):
                yield DaskExecutor(workspace)
    except (Unavailable, ClusterFailed) as error:
        raise JobFailed(str(error)) from error


class DaskExecutor:
    """Plans and then runs one job. Its methods raise JobFailed."""

    def __init__(self, workspace: DaskWorkspace) -> None:
        self._workspace = workspace
        self._cluster = workspace.cluster
        self._early_maps: dict[int, tuple[FileSplit, Any]] = {}
        """The split and the Dask task of each map task that ran during planning."""

    def plan(self, source: JobSource, inputs: Inputs) -> InputPlan:
        """Like `plan_job`."""
        plan = plan_inputs(inputs, expected_input(source))
        return plan_job(source, plan, self._workspace, partial(self._pass_with_maps, source, plan))

    def run(self, source: JobSource, plan: InputPlan) -> Result:
        result = self._run(source, plan)
        if result.findings and (
            without_repeats := plan_again(source, plan, result.findings, self._workspace)
        ):
            return self._run(source, without_repeats)
        return result

    def _run(self, source: JobSource, plan: InputPlan) -> Result:
        splits = self._workspace.splits(plan.files)
        map_tasks: list[Any] = [None] * len(splits)

        def run(numbers: Sequence[int], units: Targets) -> list[Mapped]:
            for number in numbers:
                early_split, task = self._early_maps.pop(number, (None, None))
                if early_split != splits[number]:
                    task = self._start_map(source, splits[number], number, units)
                map_tasks[number] = task
            outcomes = self._cluster.gather(
                self._field("outcome", [map_tasks[number] for number in numbers]), stage="map tasks"
            )
            for outcome in outcomes:
                check_outcome(outcome)
            return outcomes

        maps = run_maps(source, len(splits), run)
        result = reduce_on_dask(self._cluster, source, map_tasks, maps)
        tables = [number for number, split in enumerate(splits) if split.layout]
        profiles = self._field("profile", [map_tasks[number] for number in tables])
        findings = findings_on_dask(self._workspace, source, [splits[number] for number in tables], profiles)
        return msgspec.structs.replace(result, findings=findings)

    def _pass_with_maps(
        self, source: JobSource, plan: InputPlan, function: Callable[[Task], T], tables: Sequence[Compared]
    ) -> list[T]:
        """Like `run_pass`, within the map tasks of a plan whose copies are not marked yet."""
        by_path = {table.file.path: table for table in tables}
        for number, split in enumerate(self._workspace.splits(plan.files)):
            tasks = tasks_within(split, by_path)
            if tasks:
                survey = partial(in_child, function, tasks)
                self._early_maps[number] = split, self._start_map(source, split, number, (), survey)
        surveyed = self._cluster.gather(
            self._field("surveyed", [task for _, task in self._early_maps.values()]), stage="map tasks"
        )
        return [result for results in surveyed for result in results]

    def _start_map(
        self,
        source: JobSource,
        split: FileSplit,
        number: int,
        units: Targets,
        survey: Callable[[], list[Any]] = list,
    ) -> Any:
        return self._cluster.start(_map, source, split, number == 0, units, survey)

    def _field(self, name: str, map_tasks: Sequence[Any]) -> list[Any]:
        """Start tasks that extract one field of `MapResult`s, so that the runs stay where they are."""
        return [self._cluster.start(attrgetter(name), inputs=[task]) for task in map_tasks]


# --------------------------------------------------------------------------------------------- on the workers


def _map(
    source: JobSource, split: FileSplit, checks: bool, units: Targets, survey: Callable[[], list[Any]]
) -> MapResult:
    with temporary_folder("birdhouse-job-") as folder, fetching_once(split.size):
        prefetch(split)
        scratch = DiskScratch(Path(folder), isolated=False)
        request = MapRequest(source, split, "m", checks=checks, fingerprints=True, units=units)
        try:
            load(source)  # before the fork, so that a worker imports the job's modules once
            (mapped,) = run_limited(map_with_retries, [request], scratch)
        except JobFailed as error:
            if not all(file.file.is_file() for file in split.files):
                raise  # it says that the worker lacks the file, which the survey would not
            failed = Mapped("m", failure=str(error), bad_file=isinstance(error, BadFile))
            return MapResult(failed, surveyed=survey())
        runs = tuple(Path(folder, f"m.{part}").read_bytes() for part in range(len(mapped.sizes)))
        profile = Path(folder, "m.profile").read_bytes() if split.layout else b""
        return MapResult(mapped, runs, profile, survey())
