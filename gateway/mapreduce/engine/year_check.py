"""Applies `output.assumed_year` to a submitted job, in the process that plans its files."""

from __future__ import annotations

from math import inf
from pathlib import Path

from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import MapRequest, ReduceRequest, map_with_retries, reduce_task
from gateway.mapreduce.duplicates.planning import plan_job
from gateway.mapreduce.model.errors import JobFailed
from gateway.mapreduce.model.inputs import BadFile, InputPlan
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.job_loading import load
from gateway.mapreduce.output.assumed_year import check_job_year
from gateway.mapreduce.output.results import Result
from underlay.kernel.system import limit_memory, set_deadline
from underlay.kernel.temporary import temporary_folder


def check_year_in_process(source: JobSource, plan: InputPlan, *, is_isolated: bool) -> None:
    """Raise JobFailed if the result depends on the year. An isolated process gets the limits of a task."""
    job = load(source)

    def begin_task() -> None:
        if is_isolated:
            limit_memory(job.memory_mb)
            set_deadline(job.deadline_s)

    def run(dated: InputPlan) -> Result:
        with temporary_folder("birdhouse-job-") as folder:
            scratch = DiskScratch(Path(folder), isolated=False)
            maps, reduces = [], []
            for number, split in enumerate(plan_job(source, dated).splits()):
                begin_task()
                mapped = map_with_retries(MapRequest(source, split, f"m{number}"), scratch)
                if mapped.failure:
                    raise BadFile(mapped.failure) if mapped.bad_file else JobFailed(mapped.failure)
                maps.append(mapped)
            watermark_s = max((mapped.watermark_s for mapped in maps), default=-inf)
            for part in range(job.reduces):
                begin_task()
                runs = tuple(f"{mapped.key}.{part}" for mapped in maps)
                reduced = reduce_task(ReduceRequest(source, runs, f"r{part}", watermark_s), scratch)
                if reduced.failure:
                    raise JobFailed(reduced.failure)
                reduces.append(reduced)
            parts = [Path(folder, reduced.key).read_bytes() for reduced in reduces]
        return Result.of(job, parts, maps, reduces)

    check_job_year(source, plan, run)
    if is_isolated:
        set_deadline(0)
