"""Finds and deletes result chunks that no job needs.

A coordinator deletes a job's unneeded chunks at once (`chunks`), but that can miss some. The store may be
down, a stopped attempt may still be writing, and a restart forgets the attempts. A lost disk or a restored
backup even leaves chunks of jobs that no coordinator knows. So a sweep compares the store's keys with the
jobs, at the start and after jobs have ended.

Keys are listed before jobs. A job is logged before its first chunk is written, so a listed chunk whose job
is missing from every coordinator's list cannot belong to a new job.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container
from math import inf

from gateway.mapreduce.engine.attempts import WRITE_DEADLINE_S
from gateway.mapreduce.engine.chunks import DELETED_CHUNKS_MAX
from gateway.mapreduce.engine.job_log import JobStore
from gateway.mapreduce.engine.messages import RESULTS, AskJobs, Attempt, JobsTold, NotThere, attempt_of_key
from gateway.storage.script import ROUTE_BY_KEY, Script, run_script
from gateway.storage.series.ends import next_keys
from gateway.storage.slots import visit_slots
from kv.client import Client
from kv.slots import SLOTS
from underlay.node import Context, Timer
from underlay.retry import RetryPolicy

SWEEP: Timer = "leftovers"
DELAY_S = WRITE_DEADLINE_S + 5.0
"""By then, a stopped attempt's last writes have arrived."""
_RETRY = RetryPolicy(floor_s=DELAY_S, ceiling_s=600.0)
_PAGE_KEYS = 100

_Chunks = dict[Attempt, list[bytes]]


class LeftoverSweeper:
    """One coordinator's sweeps. It leaves the chunks of other coordinators' jobs to them."""

    def __init__(self, client: Client[Context], jobs: JobStore) -> None:
        self._client = client
        self._jobs = jobs
        self._chunks: _Chunks = {}
        self._retry_s = DELAY_S
        self._begins_s = inf
        """The beginning of the sweep that is running or scheduled."""
        self._needs_another = False
        """Whether a request came too late for that sweep."""

    def request(self, ctx: Context, delay_s: float = DELAY_S) -> None:
        """Have the store swept after this delay. Frequent requests share sweeps."""
        if self._begins_s <= ctx.now + delay_s:
            self._needs_another = True
        else:
            self._begins_s = ctx.now + delay_s
            ctx.set_timer(SWEEP, delay_s)

    def run(self, ctx: Context) -> None:
        """Call when the timer `SWEEP` fires."""
        run_script(ctx, self._client, self._list_chunks(), self._on_chunks)

    def on_jobs(self, ctx: Context, reply: JobsTold | NotThere) -> None:
        """Take the list of all coordinators' jobs."""
        chunks, self._chunks = self._chunks, {}
        listed_jobs = None
        if isinstance(reply, JobsTold) and not reply.unreachable:
            listed_jobs = {job.id for job in reply.jobs}
        run_script(ctx, self._client, self._delete_leftovers(chunks, listed_jobs), self._on_swept)

    def _list_chunks(self) -> Script[_Chunks]:
        chunks: _Chunks = defaultdict(list)

        def visit(group: str, slot: int) -> Script[None]:
            after = RESULTS
            while keys := (yield from next_keys(group, slot, RESULTS, after, _PAGE_KEYS)):
                after = keys[-1]
                for key in keys:
                    attempt = attempt_of_key(key)
                    if attempt is not None:  # users have keys there too
                        chunks[attempt].append(key)

        slot: int | None = 0
        while slot is not None:
            slot = yield from visit_slots(self._client.directory, slot, SLOTS, visit)
        return chunks

    def _on_chunks(self, ctx: Context, chunks: _Chunks | None) -> None:
        if chunks is None:
            self._on_swept(ctx, is_complete=False)
        else:
            self._chunks = chunks
            # This node answers for all coordinators, as it does for a client (`rpc`).
            ctx.send(ctx.address, AskJobs(0))

    def _delete_leftovers(self, chunks: _Chunks, listed_jobs: Container[str] | None) -> Script[bool]:
        """Return whether every job could be judged. `listed_jobs` is None if a coordinator is absent."""
        is_complete = True
        for attempt, keys in chunks.items():
            job = self._jobs.get(attempt.job)
            if job is not None:
                is_needed = job.needs_output_of(attempt)
            elif listed_jobs is not None:
                is_needed = attempt.job in listed_jobs
            else:
                is_needed = True
                is_complete = False
            if not is_needed:
                for first in range(0, len(keys), DELETED_CHUNKS_MAX):
                    yield (b"DEL", *keys[first : first + DELETED_CHUNKS_MAX]), ROUTE_BY_KEY
        return is_complete

    def _on_swept(self, ctx: Context, is_complete: bool | None) -> None:
        self._begins_s = inf
        if self._needs_another:
            self._needs_another = False
            self.request(ctx)
        elif is_complete:
            self._retry_s = DELAY_S
        else:
            self.request(ctx, self._retry_s)
            self._retry_s = _RETRY.backed_off_s(self._retry_s, failures=1)
