"""The coordinator's read-only queries: job status, result rows, workers and planned splits."""

from __future__ import annotations

from gateway.mapreduce.engine.chunks import ResultStore
from gateway.mapreduce.engine.job_log import JobStore
from gateway.mapreduce.engine.kept_results import KeptResults
from gateway.mapreduce.engine.messages import (
    AskJobs,
    AskOne,
    AskPlan,
    AskRows,
    JobsTold,
    JobTold,
    PlanTold,
    RowsTold,
    SplitPlan,
)
from gateway.mapreduce.engine.query_copies import is_query
from gateway.mapreduce.engine.range_planning import plan_ranges
from gateway.mapreduce.engine.workers import WorkerRegistry
from gateway.mapreduce.inputs.splits import StoreSplit
from kv.client import Client
from underlay.node import Address, Context

_COUNT_FOR_S = 5.0
"""A plan must be ready before its HTTP request times out."""
_DISCARDED = "the readings that an SQL query has read are not kept; run the query again"
_DISPLACED = "the result was removed to make room for newer ones; run the job again"


class QueryHandler:
    """Answers queries from the coordinator's state. `client` is None without a storage tier."""

    def __init__(
        self,
        jobs: JobStore,
        workers: WorkerRegistry,
        results: ResultStore,
        kept: KeptResults,
        client: Client[Context] | None,
    ) -> None:
        self._jobs = jobs
        self._workers = workers
        self._results = results
        self._kept = kept
        self._client = client

    def on_query(self, ctx: Context, sender: Address, ask: AskJobs | AskOne | AskPlan | AskRows) -> None:
        match ask:
            case AskJobs(number):
                states = tuple(job.state(ctx.now) for job in reversed(self._jobs))
                ctx.send(sender, JobsTold(number, states, self._workers.activities()))
            case AskOne(number, job):
                self.send_status(ctx, sender, number, job)
            case AskPlan():
                self._on_ask_plan(ctx, sender, ask)
            case AskRows():
                self._on_ask_rows(ctx, sender, ask)

    def send_status(self, ctx: Context, sender: Address, number: int, id_: str) -> None:
        """Send the status of a job and its tasks."""
        job = self._jobs.get(id_)
        if job is None:
            ctx.send(sender, JobTold(number, None, f"there is no job {id_!r}", unknown=True))
        else:
            ctx.send(sender, JobTold(number, job.state(ctx.now, tasks=True)))

    def _on_ask_rows(self, ctx: Context, sender: Address, ask: AskRows) -> None:
        job = self._jobs.get(ask.job)
        if job is None:
            ctx.send(sender, RowsTold(ask.number, b"", "no such rows: the job is not known", unknown=True))
            return
        if job.is_discarded:
            reason = _DISCARDED if is_query(job.source) else _DISPLACED
            ctx.send(sender, RowsTold(ask.number, b"", reason))
            return
        done = job.commits.get(ask.part) if job.log.state == "done" else None
        if done is not None and done.chunks == 0:  # an empty partition is not an error
            ctx.send(sender, RowsTold(ask.number, b""))
            return
        if done is None or not 0 <= ask.chunk < done.chunks:
            ctx.send(sender, RowsTold(ask.number, b"", f"no such rows: the job is {job.log.state}"))
            return

        def on_chunk(ctx: Context, data: bytes | None, problem: str) -> None:
            ctx.send(sender, RowsTold(ask.number, data or b"", problem))
            if data is not None:
                self._kept.on_chunk_sent(ctx, job, ask)

        self._results.read(ctx, done, ask.chunk, on_chunk)

    def _on_ask_plan(self, ctx: Context, sender: Address, ask: AskPlan) -> None:
        if self._client is None:
            ctx.send(sender, PlanTold(ask.number, (), "there is no storage tier here"))
            return

        def planned(ctx: Context, splits: list[StoreSplit], problem: str) -> None:
            plans = tuple(SplitPlan(str(split), split.keys, self._workers.readers(split)) for split in splits)
            ctx.send(sender, PlanTold(ask.number, plans, problem))

        plan_ranges(ctx, self._client, len(self._workers), planned, ask.slots, ask.ranges, _COUNT_FOR_S)
