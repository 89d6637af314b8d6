"""The coordinator's durable log of jobs, splits, map outcomes and committed partitions.

`Context.store` makes each write durable before any later message is sent. Source: OSDI 2004, §3.3.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from gateway.mapreduce.engine.job_state import JobLog, JobRun
from gateway.mapreduce.engine.messages import MapDone
from underlay.node import Context

FINISHED_JOBS_MAX = 50
"""The number of finished jobs that are retained."""
_PREFIX = b"job:"
_PREFIX_END = b"job;"  # `;` is the byte after `:`


class JobStore:
    """All jobs, in the order of their submission."""

    def __init__(self) -> None:
        self._jobs: dict[str, JobRun] = {}

    def recall(self, ctx: Context) -> None:
        """Load the log after a restart. Workers report separately which map outputs still exist."""
        logs = [msgspec.msgpack.decode(data, type=JobLog) for _, data in ctx.store.scan(_PREFIX, _PREFIX_END)]
        for log in sorted(logs, key=lambda log: (log.submitted_s, log.id)):
            job = self._jobs[log.id] = JobRun(_migrated(log))
            if ctx.store.get(_discarded_key(log.id)) is not None:
                job.is_discarded = True
            for _, data in ctx.store.scan(*_maps_range(log.id)):
                job.restore_map(msgspec.msgpack.decode(data, type=MapDone))

    def __iter__(self) -> Iterator[JobRun]:
        return iter(self._jobs.values())

    def __reversed__(self) -> Iterator[JobRun]:
        return reversed(self._jobs.values())

    def get(self, id_: str) -> JobRun | None:
        return self._jobs.get(id_)

    def get_active(self, id_: str) -> JobRun | None:
        """Return the job unless it is unknown or has ended."""
        job = self._jobs.get(id_)
        if job is None or not job.runs:
            return None
        return job

    @property
    def active(self) -> list[JobRun]:
        return [job for job in self._jobs.values() if job.runs]

    def save(self, ctx: Context, job: JobRun) -> None:
        """Add or update a job."""
        self._jobs[job.id] = job
        ctx.store.put(_key(job.id), msgspec.msgpack.encode(job.log))

    def save_map(self, ctx: Context, done: MapDone) -> None:
        attempt = done.attempt
        ctx.store.put(f"map:{attempt.job}:{attempt.task:06d}".encode(), msgspec.msgpack.encode(done))

    def discard_result(self, ctx: Context, job: JobRun) -> None:
        job.is_discarded = True
        ctx.store.put(_discarded_key(job.id), b"")

    def close(self, ctx: Context, job: JobRun) -> list[JobRun]:
        """Record the end of a job. Returns the old jobs that were evicted."""
        self.save(ctx, job)
        for key, _ in list(ctx.store.scan(*_maps_range(job.id))):
            ctx.store.delete(key)
        ended_jobs = [other for other in self if not other.runs and other is not job]
        ended_jobs.append(job)  # a long job may have been submitted before all the others
        excess = max(0, len(ended_jobs) - FINISHED_JOBS_MAX)
        evicted_jobs = ended_jobs[:excess]
        for old_job in evicted_jobs:
            del self._jobs[old_job.id]
            ctx.store.delete(_key(old_job.id))
            if old_job.is_discarded:
                ctx.store.delete(_discarded_key(old_job.id))
        return evicted_jobs


def _migrated(log: JobLog) -> JobLog:
    """Let an unfinished `gaps` job of 0.10.0 or earlier go on. Its text imports a module that has moved."""
    text = log.source.text.replace(
        "from gateway.validation import", "from gateway.observations.validation import"
    )
    return replace(log, source=replace(log.source, text=text))


def _key(job: str) -> bytes:
    return _PREFIX + job.encode()


def _discarded_key(job: str) -> bytes:
    return f"discarded:{job}".encode()


def _maps_range(job: str) -> tuple[bytes, bytes]:
    return f"map:{job}:".encode(), f"map:{job};".encode()
