"""Runs a job's tasks on all cores of this machine. Breakpoints work, which helps when writing jobs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from math import ceil, inf
from pathlib import Path

import msgspec

from gateway.mapreduce.columnar.grouping import is_vectorizable
from gateway.mapreduce.compute.examination import findings_in
from gateway.mapreduce.compute.requests import BUDGET_BYTES, Mapped, MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import map_with_retries, reduce_task
from gateway.mapreduce.executors.limited import run_limited, run_maps
from gateway.mapreduce.inputs.splits import SPLIT_BYTES, InputPlan, Inputs
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.parts import PIECE_BYTES, keep_parts
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.planning import plan_again, plan_job
from underlay.kernel.system import cores
from underlay.kernel.temporary import temporary_folder

SMALL_BYTES = 1 << 16
"""Reducing less than this takes no longer than starting another process."""
SMALL_SPLIT_BYTES = 2 << 20
LARGE_SPLIT_BYTES = 256 << 20


def run_local(
    source: JobSource,
    paths: Inputs,
    *,
    budget_bytes: int = BUDGET_BYTES,
    split_bytes: int | None = None,
) -> Result:
    """Run a job over files. Raises JobFailed."""
    plan = plan_job(source, paths)
    result = _run(source, plan, budget_bytes, split_bytes)
    if result.findings and (without_repeats := plan_again(source, plan, result.findings)):
        return _run(source, without_repeats, budget_bytes, split_bytes)
    return result


def _run(source: JobSource, plan: InputPlan, budget_bytes: int, split_bytes: int | None) -> Result:
    job = load(source)
    splits = plan.splits(split_bytes or _split_bytes(source, plan))
    with temporary_folder("birdhouse-job-") as folder:
        scratch = DiskScratch(Path(folder), isolated=False)

        def run(numbers: Sequence[int], units: Targets) -> list[Mapped]:
            for number in numbers:
                scratch.remove(f"m{number}.")
            request = partial(MapRequest, source, budget_bytes=budget_bytes, fingerprints=True, units=units)
            orders = [request(splits[number], f"m{number}", checks=number == 0) for number in numbers]
            return run_limited(map_with_retries, orders, scratch)

        maps = run_maps(source, len(splits), run)
        watermark_s = max((mapped.watermark_s for mapped in maps), default=-inf)
        reduce_orders: list[ReduceRequest] = []
        for part in range(job.reduces):
            map_outputs = tuple(f"m{number}.{part}" for number in range(len(maps)))
            reduce_orders.append(ReduceRequest(source, map_outputs, f"r{part}", watermark_s))
        shuffled_bytes = sum(sum(mapped.sizes) for mapped in maps)
        reduces = run_limited(reduce_task, reduce_orders, scratch, parallel=shuffled_bytes > SMALL_BYTES)
        parts = keep_parts(_taken(Path(folder, order.output)) for order in reduce_orders)
        findings = findings_in(Path(folder), splits, source)
    return msgspec.structs.replace(Result.of(job, parts, maps, reduces), findings=findings)


def _taken(path: Path) -> Iterator[bytes]:
    """Yield a file in pieces and then remove it, so that the disk need not hold the result twice."""
    with path.open("rb") as file:
        yield from iter(partial(file.read, PIECE_BYTES), b"")
    path.unlink()


def _split_bytes(source: JobSource, plan: InputPlan) -> int:
    """Choose a split size that gives each core the same small number of splits.

    The columnar path does much of its work once for each key in each split, so fewer splits are faster.
    """
    if len(plan.files) == 1 and plan.work_bytes < SPLIT_BYTES * cores():
        return SPLIT_BYTES
    share_bytes = max(plan.work_bytes / cores(), SMALL_SPLIT_BYTES)
    if is_vectorizable(load(source).does):
        limit_bytes = LARGE_SPLIT_BYTES
    else:
        limit_bytes = SPLIT_BYTES
    # Divide a core's share into the fewest equal splits that stay within the limit.
    splits_per_core = ceil(share_bytes / limit_bytes)
    return ceil(share_bytes / splits_per_core)
