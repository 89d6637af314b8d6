"""Fails a job if the replicas of its input are found to differ while it runs.

Map tasks read from any replica, and a replica serves its data until a comparison finds a difference
(`kv.integrity`). The job may have read the wrong data by then. So the coordinator asks the replicas for their
findings while the job runs, and once more before it publishes the result.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.inputs.splits import StoreSplit
from kv.integrity import dispute
from kv.integrity.messages import Findings
from kv.messages import LEADS, AskStatus, Status
from underlay.node import Address, Context, device_of

POLL_S = 1.0
"""The time between requests, and the longest wait for the last answers."""


@dataclass
class _Watched:
    job: JobRun
    since_unix_s: float
    request: int = 0
    awaited_groups: set[str] | None = None
    """The groups whose leader has not answered the last request. None while the job has tasks left."""


class ReplicaWatch:
    """Calls `end` with a job and its problem, which is empty if the result may be published."""

    def __init__(self, end: Callable[[Context, JobRun, str], None]) -> None:
        self._end = end
        self._jobs: dict[str, _Watched] = {}

    def watch(self, ctx: Context, job: JobRun) -> None:
        """Call when a job has its splits. The stores of experiments compare nothing, and are not asked."""
        if not job.log.trace and _replicas_by_group(job):
            self._jobs[job.id] = _Watched(job, ctx.unix_now)
            ctx.set_timer(("replicas", job.id), POLL_S)

    def finish(self, ctx: Context, job: JobRun) -> None:
        """Call when all tasks of a job are completed."""
        watched = self._jobs.get(job.id)
        if watched is None:
            self._end(ctx, job, "")
        elif watched.awaited_groups is None:
            watched.awaited_groups = set(_replicas_by_group(job))
            self._ask(ctx, watched)

    def forget(self, ctx: Context, job: JobRun) -> None:
        if self._jobs.pop(job.id, None):
            ctx.cancel_timer(("replicas", job.id))

    def on_timer(self, ctx: Context, job_id: str) -> None:
        watched = self._jobs[job_id]
        if watched.awaited_groups is None:
            self._ask(ctx, watched)
        else:  # A group without a leader makes no comparison, so there is nothing to wait for.
            self._end(ctx, watched.job, "")

    def on_status(self, ctx: Context, status: Status) -> bool:
        """Return whether the status answers a request of this watch."""
        watched = next((watched for watched in self._jobs.values() if watched.request == status.number), None)
        if watched is None:
            return False
        problem = _difference(status, watched.since_unix_s)
        if problem:
            self._end(ctx, watched.job, problem)
        elif watched.awaited_groups is not None and status.role in LEADS:
            watched.awaited_groups.discard(status.group)
            if not watched.awaited_groups:
                self._end(ctx, watched.job, "")
        return True

    def _ask(self, ctx: Context, watched: _Watched) -> None:
        watched.request = ctx.rng.getrandbits(48) + 1
        for replicas in _replicas_by_group(watched.job).values():
            for replica in replicas:
                ctx.send(replica, AskStatus(watched.request))
        ctx.set_timer(("replicas", watched.job.id), POLL_S)


def _replicas_by_group(job: JobRun) -> dict[str, tuple[Address, ...]]:
    splits = [split for split in job.log.splits if isinstance(split, StoreSplit)]
    return {part.group: part.replicas for split in splits for part in split.parts}


def _difference(status: Status, since_unix_s: float) -> str:
    findings = Findings.of(status)
    if findings.verdict == "disputed":
        return f"the input may be wrong: {dispute.refusal(status.group)}"
    comparison = findings.comparison
    if comparison is None or comparison.unix_s < since_unix_s:
        return ""
    for replica, verdict in comparison.verdicts.items():
        if verdict == "diverged":
            return (
                f"the replica of {status.group} on {device_of(replica)} had wrong data while the job ran, "
                "and no longer serves it; run the job again"
            )
    return ""
