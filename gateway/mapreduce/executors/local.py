"""Runs a job's tasks on all cores of this machine. Breakpoints work, which helps when writing jobs."""

from __future__ import annotations

import tempfile
from math import ceil, inf
from pathlib import Path

import msgspec

from gateway.mapreduce.columnar.grouping import is_vectorizable
from gateway.mapreduce.compute.examination import findings_in
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import (
    BUDGET_BYTES,
    MapRequest,
    ReduceRequest,
    map_with_retries,
    reduce_task,
)
from gateway.mapreduce.duplicates.planning import plan_job
from gateway.mapreduce.executors.limited import check_bad_records, run_limited
from gateway.mapreduce.model.facts import must_repeat, unit_targets
from gateway.mapreduce.model.inputs import SPLIT_BYTES, InputPlan, Inputs
from gateway.mapreduce.model.job import JobSource, load
from gateway.mapreduce.model.units import REPEATS_MAX
from gateway.mapreduce.output.results import Result
from underlay.kernel.system import cores

SMALL_BYTES = 1 << 16
"""Reducing less than this takes no longer than starting another process."""
SMALL_SPLIT_BYTES, LARGE_SPLIT_BYTES = 2 << 20, 64 << 20


def run_local(
    source: JobSource,
    paths: Inputs,
    *,
    budget_bytes: int = BUDGET_BYTES,
    split_bytes: int | None = None,
) -> Result:
    """Run a job over files. Raises JobFailed."""
    job = load(source)
    plan = plan_job(source, paths)
    splits = plan.splits(split_bytes or _split_bytes(source, plan))
    with tempfile.TemporaryDirectory(prefix="birdhouse-job-") as folder:
        scratch = DiskScratch(Path(folder), isolated=False)
        map_orders = [
            MapRequest(
                source, split, f"m{number}", budget_bytes=budget_bytes, checks=number == 0, fingerprints=True
            )
            for number, split in enumerate(splits)
        ]
        maps = run_limited(map_with_retries, map_orders, scratch)
        units = unit_targets(source.name, (mapped.facts for mapped in maps))
        for _ in range(REPEATS_MAX):
            repeated = [number for number, mapped in enumerate(maps) if must_repeat(mapped.facts, units)]
            if not repeated:
                break
            for number in repeated:
                scratch.remove(f"m{number}.")
            orders = [msgspec.structs.replace(map_orders[number], units=units) for number in repeated]
            for number, mapped in zip(repeated, run_limited(map_with_retries, orders, scratch), strict=True):
                maps[number] = mapped
            units = unit_targets(source.name, (mapped.facts for mapped in maps))
        check_bad_records(source, maps)
        watermark_s = max((mapped.watermark_s for mapped in maps), default=-inf)
        reduce_orders = [
            ReduceRequest(source, tuple(f"m{n}.{part}" for n in range(len(maps))), f"r{part}", watermark_s)
            for part in range(job.reduces)
        ]
        shuffled_bytes = sum(sum(mapped.sizes) for mapped in maps)
        reduces = run_limited(reduce_task, reduce_orders, scratch, parallel=shuffled_bytes > SMALL_BYTES)
        parts = [Path(folder, order.output).read_bytes() for order in reduce_orders]
        findings = findings_in(Path(folder), splits)
    return msgspec.structs.replace(Result.of(job, parts, maps, reduces), findings=findings)


def _split_bytes(source: JobSource, plan: InputPlan) -> int:
    """By column, much of the work is per key and split. So each core gets few splits, and equally many."""
    if len(plan.files) == 1 and plan.work_bytes < SPLIT_BYTES * cores():
        return SPLIT_BYTES
    share_bytes = max(plan.work_bytes / cores(), SMALL_SPLIT_BYTES)
    limit_bytes = LARGE_SPLIT_BYTES if is_vectorizable(load(source).does) else SPLIT_BYTES
    return ceil(share_bytes / ceil(share_bytes / limit_bytes))
