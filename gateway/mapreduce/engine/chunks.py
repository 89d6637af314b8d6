"""Reads and deletes the chunks of job results in the storage tier.

Each reduce attempt writes under its own keys (`messages.result_key`). The job log records which attempt was
committed. Deletions are tried once, and `leftovers` removes what they miss.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable
from functools import partial

from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.engine.messages import Attempt, ReduceDone, result_key
from gateway.mapreduce.events import JobRows
from kv.client import Client, Reply
from kv.operations import Command
from underlay.node import Context

UNKNOWN_CHUNKS = 8
"""The number of chunks to delete for an attempt that did not report its count."""
DELETED_CHUNKS_MAX = 32
"""The most keys in one `DEL`. Their values fit between two checkpoints (`kv.maintenance.disk_space`)."""

OnChunk = Callable[[Context, bytes | None, str], None]
"""Called with the chunk, or with None and an error."""


class ResultStore:
    """The stored results of all jobs. `client` is None without a storage tier."""

    def __init__(self, client: Client[Context] | None) -> None:
        self._client = client

    def read(self, ctx: Context, done: ReduceDone, chunk: int, on_chunk: OnChunk) -> None:
        if self._client is None:
            on_chunk(ctx, None, "there is no storage tier here")
            return

        def on_reply(ctx: Context, reply: Reply) -> None:
            value = None if reply.outcome is None else reply.outcome.value
            if isinstance(value, bytes):
                on_chunk(ctx, value, "")
            else:
                reason = reply.trouble or "a chunk is missing"
                on_chunk(ctx, None, f"cannot read the result from storage: {reason}")

        key = result_key(done.attempt.job, done.attempt.task, done.attempt.number, chunk)
        self._client.call(ctx, (b"GET", key), on_reply)

    def trace(self, ctx: Context, job: JobRun, on_failed: Callable[[Context], None]) -> None:
        """Write a job's result to the trace. `on_failed` is called for each chunk that cannot be read."""

        def on_chunk(part: int, chunk: int, ctx: Context, data: bytes | None, _problem: str) -> None:
            if data is None:
                on_failed(ctx)
            else:
                ctx.emit(JobRows(job.id, part, chunk, b64encode(data).decode()))

        for part, done in sorted(job.commits.items()):
            for chunk in range(done.chunks):
                self.read(ctx, done, chunk, partial(on_chunk, part, chunk))

    def remove_uncommitted(self, ctx: Context, job: JobRun) -> None:
        """In the background, delete uncommitted output, or all output if the job did not succeed."""
        if job.log.state == "done":
            committed_attempts = {done.attempt for done in job.commits.values()}
        else:
            committed_attempts = set()
        for attempt in job.reduce_attempts:
            if attempt not in committed_attempts:
                self._execute(ctx, _deletions(attempt, UNKNOWN_CHUNKS), then=lambda _: None)
        if job.log.state != "done":
            self.remove(ctx, job)

    def remove(self, ctx: Context, job: JobRun, then: Callable[[Context], None] = lambda _: None) -> None:
        """Delete a job's committed result. `then` is called afterwards, even if that has failed."""
        commands: list[Command] = []
        for done in job.commits.values():
            commands += _deletions(done.attempt, done.chunks)
        self._execute(ctx, commands, then)

    def _execute(self, ctx: Context, commands: list[Command], then: Callable[[Context], None]) -> None:
        """Send one deletion at a time, so that a nearly full store can discard its history between them."""
        if self._client is None or not commands:
            then(ctx)
            return

        def on_reply(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None:
                then(ctx)
            else:
                self._execute(ctx, commands[1:], then)

        self._client.call(ctx, commands[0], on_reply)


def _deletions(attempt: Attempt, chunks: int) -> list[Command]:
    keys = [result_key(attempt.job, attempt.task, attempt.number, chunk) for chunk in range(chunks)]
    starts = range(0, chunks, DELETED_CHUNKS_MAX)
    return [(b"DEL", *keys[start : start + DELETED_CHUNKS_MAX]) for start in starts]
