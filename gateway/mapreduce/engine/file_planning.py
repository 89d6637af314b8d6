"""Divides an accepted job's files into splits, in another process. `range_planning` divides the store."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from gateway.mapreduce.compute.scratch import ScratchIs
from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.engine.submission import INSPECTION_COST_S, Loaded, inspect_job
from underlay.node import Context, Work


class FilePlanner:
    """Calls `on_planned` with a job's splits or problem."""

    def __init__(self, split_bytes: int, on_planned: Callable[[Context, JobRun, Loaded], None]) -> None:
        self._split_bytes = split_bytes
        self._on_planned = on_planned
        self._pending: dict[int, JobRun] = {}

    def plan(self, ctx: Context, job: JobRun, scratch: ScratchIs) -> None:
        key = ctx.rng.getrandbits(48) + 1
        submit = Submit(number=0, source=job.source, paths=job.log.paths)
        self._pending[key] = job
        inspect = partial(
            inspect_job,
            key,
            submit,
            self._split_bytes,
            scratch.user,
            has_store=False,
            is_urgent=False,
        )
        ctx.run(str(key), Work(inspect, (), INSPECTION_COST_S, Loaded))

    def on_loaded(self, ctx: Context, loaded: Loaded) -> None:
        """Pass on the outcome of `plan`, and ignore that of other work."""
        job = self._pending.pop(loaded.number, None)
        if job is not None and job.log.state == "planning":
            self._on_planned(ctx, job, loaded)
