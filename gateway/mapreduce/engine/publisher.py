"""Publishes the results of jobs, serves them to clients, and deletes them when they are no longer needed.

In the paper, a job's output is simply left in the file system. Here it lives in the key-value store, beside
the readings. This module has what follows from that, so that `coordinator` only schedules tasks:

- A result is published only if the replicas of its input did not differ (`replica_watch`).
- Older results make room for newer ones (`kept_results`).
- The copy of the readings that an SQL query makes has a lease (`query_copies`).
- Chunks that failures leave behind are deleted (`leftovers`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from gateway.mapreduce.engine.chunks import ResultStore
from gateway.mapreduce.engine.job_log import JobStore
from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.engine.kept_results import KeptResults
from gateway.mapreduce.engine.leftovers import SWEEP, LeftoverSweeper
from gateway.mapreduce.engine.messages import (
    AskJobs,
    AskOne,
    AskPlan,
    AskRows,
    JobsTold,
    JobTold,
    NotThere,
    PlanTold,
    RowsTold,
    SplitPlan,
)
from gateway.mapreduce.engine.query_copies import is_query, lease_s
from gateway.mapreduce.engine.range_planning import plan_ranges
from gateway.mapreduce.engine.replica_watch import ReplicaWatch
from gateway.mapreduce.engine.workers import WorkerRegistry
from gateway.mapreduce.events import JobFacts
from gateway.mapreduce.inputs.splits import StoreSplit
from kv.client import Client
from kv.messages import Status
from underlay.messages import Message
from underlay.node import Address, Context, Timer

_READ_BACK_RETRY_S = 1.0
"""The first delay before a result is read again. It doubles, because the result may be lost for good."""
_COUNT_FOR_S = 5.0
"""A plan must be ready before its HTTP request times out."""
_DISCARDED = "the readings that an SQL query has read are not kept; run the query again"
_DISPLACED = "the result was removed to make room for newer ones; run the job again"


class Publisher:
    """The results of one coordinator's jobs. `client` is None without a storage tier.

    It calls `end` with a job and its problem, which is empty if the result may be published.
    """

    def __init__(
        self,
        jobs: JobStore,
        workers: WorkerRegistry,
        client: Client[Context] | None,
        end: Callable[[Context, JobRun, str], None],
    ) -> None:
        self._jobs = jobs
        self._workers = workers
        self._client = client
        self._results = ResultStore(client)
        self._kept = KeptResults(jobs, self._discard)
        self._leftovers = None if client is None else LeftoverSweeper(client, jobs)
        self._replicas = ReplicaWatch(end)

    def on_start(self, ctx: Context, *, inherits_store: bool) -> None:
        self._kept.on_start(ctx)
        has_clients_jobs = any(not job.log.trace for job in self._jobs)
        if self._leftovers and (has_clients_jobs or inherits_store):
            self._leftovers.request(ctx, delay_s=0.0)
        for job in self._jobs:  # the crash may have interrupted one
            self._read_back(ctx, job.id)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        """Return whether the message was for the publisher."""
        match message:
            case AskJobs(number):
                states = tuple(job.state(ctx.now) for job in reversed(self._jobs))
                ctx.send(sender, JobsTold(number, states, self._workers.activities()))
            case AskOne(number, job_id):
                self.send_status(ctx, sender, number, job_id)
            case AskPlan():
                self._on_ask_plan(ctx, sender, message)
            case AskRows():
                self._renew_lease(ctx, message.job)
                self._on_ask_rows(ctx, sender, message)
            case JobsTold() | NotThere() if self._leftovers:
                self._leftovers.on_jobs(ctx, message)
            case Status():
                return self._replicas.on_status(ctx, message)
            case _:
                return False
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Return whether the timer was the publisher's."""
        match timer:
            case ("replicas", str(job_id)):
                self._replicas.on_timer(ctx, job_id)
            case ("lease", str(job_id)):
                self.release(ctx, job_id)
            case ("awaited", str(job_id)):
                self._kept.on_timer(ctx, job_id)
            case ("read-back", str(job_id), int(failures)):
                self._read_back(ctx, job_id, failures)
            case _ if timer == SWEEP and self._leftovers:
                self._leftovers.run(ctx)
            case _:
                return False
        return True

    def on_submitted(self, ctx: Context) -> None:
        self._kept.on_submitted(ctx)

    def on_running(self, ctx: Context, job: JobRun) -> None:
        """Call when a job has its splits."""
        self._replicas.watch(ctx, job)

    def on_completed(self, ctx: Context, job: JobRun) -> None:
        """Call when all tasks of a job are completed. The call of `end` follows."""
        self._replicas.finish(ctx, job)

    def on_ended(self, ctx: Context, job: JobRun) -> None:
        self._replicas.forget(ctx, job)
        summary = job.summary()
        if job.log.trace and (summary["bad"] or "facts" in summary):
            ctx.emit(JobFacts(job.id, summary["bad"], summary.get("facts", {})))
        self._read_back(ctx, job.id)

    def clean_up(self, ctx: Context, job: JobRun, forgotten: Iterable[JobRun]) -> None:
        """Delete what a job that has ended does not need, and the results that are no longer kept."""
        self._results.remove_uncommitted(ctx, job)
        for old_job in forgotten:
            self._results.remove(ctx, old_job)
        self._kept.on_ended(ctx, job)
        self._renew_lease(ctx, job.id)
        self._sweep_after(ctx, job)

    def on_late_report(self, ctx: Context, job_id: str) -> None:
        """A worker that was cut off may have stored its rows long after the job ended."""
        self._sweep_after(ctx, self._jobs.get(job_id))

    def send_status(self, ctx: Context, sender: Address, number: int, job_id: str) -> None:
        job = self._jobs.get(job_id)
        if job is None:
            ctx.send(sender, JobTold(number, None, f"there is no job {job_id!r}", unknown=True))
        else:
            ctx.send(sender, JobTold(number, job.state(ctx.now, tasks=True)))

    def release(self, ctx: Context, job_id: str, then: Callable[[Context], None] = lambda _: None) -> None:
        """The client is finished with a job. Delete its result if that is the copy for an SQL query."""
        job = self._jobs.get(job_id)
        if job is None or not job.holds_query_copy:
            then(ctx)
            return
        job.is_discarded = True
        ctx.cancel_timer(("lease", job_id))
        self._results.remove(ctx, job, then)
        self._sweep_after(ctx, job)

    def _discard(self, ctx: Context, job: JobRun) -> None:
        self._jobs.discard_result(ctx, job)
        self._results.remove(ctx, job)
        self._sweep_after(ctx, job)

    def _read_back(self, ctx: Context, job_id: str, failures: int = 0) -> None:
        """Copy the result of a scheduled job from the store to the trace, from which the run saves it."""

        def on_failed(ctx: Context) -> None:
            ctx.set_timer(("read-back", job_id, failures + 1), _READ_BACK_RETRY_S * 2**failures)

        job = self._jobs.get(job_id)
        if job is not None and job.log.state == "done" and job.log.trace:
            self._results.trace(ctx, job, on_failed)

    def _renew_lease(self, ctx: Context, job_id: str) -> None:
        job = self._jobs.get(job_id)
        if job is not None and job.holds_query_copy:
            ctx.set_timer(("lease", job_id), lease_s(job.summary()["result_bytes"]))

    def _sweep_after(self, ctx: Context, job: JobRun | None) -> None:
        # An experiment's job is exempt, because replaying a stored run needs the same messages.
        if self._leftovers and job is not None and not job.log.trace:
            self._leftovers.request(ctx)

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
