"""Bounds the bytes of a coordinator's results, which share the store's disks with the readings.

The newest results are kept, as far as they fit into `KEPT_BYTES_MAX`. So that a client can fetch a result of
any size, two kinds stay even if they do not fit:

- The newest one, until another job is submitted, which needs the room for its own result.
- One that is *awaited*: nobody has fetched all of it, but it is new or a download is under way. Otherwise,
  of two large jobs that run together, the second would remove the result of the first.

A job stays in the log without its result. The copies of SQL queries have their own rule (`query_copies`).
"""

from __future__ import annotations

from collections.abc import Callable

from gateway.mapreduce.engine.job_log import JobStore
from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.engine.messages import AskRows
from gateway.mapreduce.engine.query_copies import is_query, lease_s
from underlay.node import Context

KEPT_BYTES_MAX = 64 << 20
AWAITED_S = 60.0
"""The time that a client has to begin its download."""


class KeptResults:
    """Calls `remove` with each job whose result must leave the store."""

    def __init__(self, jobs: JobStore, remove: Callable[[Context, JobRun], None]) -> None:
        self._jobs = jobs
        self._remove = remove
        self._kept: list[JobRun] = []
        """In the order in which they ended."""
        self._awaited_parts: dict[str, set[int]] = {}
        """By job."""
        self._newest: JobRun | None = None

    def on_start(self, ctx: Context) -> None:
        """Await every result again, because the restart may have interrupted its download."""
        for job in sorted(self._jobs, key=lambda job: job.log.ended_s):
            self._add(ctx, job)

    def on_submitted(self, ctx: Context) -> None:
        self._newest = None
        self._trim(ctx)

    def on_ended(self, ctx: Context, job: JobRun) -> None:
        self._add(ctx, job)
        self._trim(ctx)

    def on_chunk_sent(self, ctx: Context, job: JobRun, ask: AskRows) -> None:
        if job not in self._kept:
            return
        if not self._awaited_parts.get(job.id):  # a late or a repeated download
            self._awaited_parts[job.id] = _stored_parts(job)
        if ask.chunk == job.commits[ask.part].chunks - 1:
            self._awaited_parts[job.id].discard(ask.part)
        ctx.set_timer(("awaited", job.id), lease_s(job.summary()["result_bytes"]))

    def on_timer(self, ctx: Context, job_id: str) -> None:
        """Stop waiting for a job's client."""
        self._awaited_parts.pop(job_id, None)
        self._trim(ctx)

    def _add(self, ctx: Context, job: JobRun) -> None:
        # An experiment saves the results of all its jobs.
        if job.log.state != "done" or job.is_discarded or job.log.trace or is_query(job.source):
            return
        self._kept.append(job)
        self._newest = job
        self._awaited_parts[job.id] = _stored_parts(job)
        ctx.set_timer(("awaited", job.id), AWAITED_S)

    def _trim(self, ctx: Context) -> None:
        self._kept = [job for job in self._kept if self._jobs.get(job.id) is not None]
        newest_first = self._kept[::-1]
        room_bytes = KEPT_BYTES_MAX
        for job in newest_first:
            size_bytes = job.summary()["result_bytes"]
            if size_bytes <= room_bytes:
                room_bytes -= size_bytes
            elif job is not self._newest and not self._awaited_parts.get(job.id):
                self._kept.remove(job)
                self._remove(ctx, job)


def _stored_parts(job: JobRun) -> set[int]:
    return {part for part, done in job.commits.items() if done.chunks}
