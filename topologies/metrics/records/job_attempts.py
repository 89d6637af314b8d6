"""The attempts of a run's jobs, as their coordinator recorded them.

An attempt lasts from its assignment until the coordinator hears its outcome or gives it up. So an attempt on
a crashed worker goes on until another attempt finishes the task, or the worker is declared dead.

A worker runs one attempt of a task at a time, so the task and the worker identify a running attempt.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Literal

from topologies.manifest import Manifest
from topologies.metrics.records import handlers, reads
from underlay.node import device_of
from underlay.tracing.trace import Record, read_written

Task = tuple[str, int]
"""`map` or `reduce`, and the task's number."""
Outcome = Literal["running", "done", "failed", "overtaken", "lost", "cancelled"]
"""`overtaken`: another attempt finished first. `lost`: its worker was declared dead. `cancelled`: the job
ended, the coordinator restarted, or the input of a reducer was discarded."""


@dataclass
class Attempt:
    task: Task
    worker: str
    start_s: float
    is_repeat: bool
    """Whether the task had an earlier attempt."""
    is_backup: bool
    """Whether that attempt was still running."""
    end_s: float = inf
    outcome: Outcome = "running"
    given_up_s: list[float] = field(default_factory=list)
    """When the coordinator declared the attempt or its output lost. A late report can still make it done."""


@dataclass
class JobHistory:
    """One job, from its submission on."""

    name: str
    coordinator: str
    """The device."""
    start_s: float
    end_s: float = inf
    state: str = "unfinished"
    duration_s: float | None = None
    """By the coordinator's clock. None unless the job is done."""
    tasks: dict[Task, list[Attempt]] = field(default_factory=dict)
    has_all_attempts: bool = True
    """False for a trace of an early release, which recorded only the ends of attempts."""
    declared_dead: list[tuple[float, str]] = field(default_factory=list)
    """When the coordinator gave up which worker during the job."""

    @property
    def attempts(self) -> list[Attempt]:
        return [attempt for attempts in self.tasks.values() for attempt in attempts]

    @property
    def repeated(self) -> list[Task]:
        """The tasks that were started more than once."""
        return [task for task, attempts in self.tasks.items() if len(attempts) > 1]

    def latest(self, task: Task, worker: str) -> Attempt | None:
        attempts = reversed(self.tasks.get(task, ()))
        return next((attempt for attempt in attempts if attempt.worker == worker), None)


@dataclass(repr=False)
class JobRecords:
    jobs: dict[str, JobHistory] = field(default_factory=dict)
    """By id, in the order of submission."""

    @property
    def longest_s(self) -> float | None:
        """The longest duration. None unless all jobs are done."""
        durations_s = [job.duration_s for job in self.jobs.values() if job.duration_s is not None]
        return max(durations_s, default=None) if len(durations_s) == len(self.jobs) else None

    @property
    def repeated_tasks(self) -> int | None:
        if not self.jobs or not all(job.has_all_attempts for job in self.jobs.values()):
            return None
        return sum(len(job.repeated) for job in self.jobs.values())

    @reads("job-submitted")
    def _on_submitted(self, record: Record) -> None:
        self.jobs[record["job"]] = JobHistory(record["name"], record["device"], record["t"])

    @reads("attempt-began")
    def _on_began(self, record: Record) -> None:
        job = self.jobs.get(record["job"])
        if job is None:
            return
        task = record["kind"], record["task"]
        earlier = job.tasks.setdefault(task, [])
        is_backup = any(attempt.outcome == "running" for attempt in earlier)
        earlier.append(Attempt(task, record["worker"], record["t"], bool(earlier), is_backup))

    @reads("attempt-ended")
    def _on_ended(self, record: Record) -> None:
        id_, name, _ = record["attempt"].split("-")  # such as j6913c8c0-m2-6ca689f9a98c
        job = self.jobs.get(id_)
        if job is None:
            return
        task = "map" if name[0] == "m" else "reduce", int(name[1:])
        attempt = job.latest(task, record["worker"])
        if attempt is None:
            job.has_all_attempts = False
        elif record["outcome"] != "done":
            _end([attempt], "failed", record["t"])
        else:
            if attempt.outcome != "done":  # A restarted coordinator hears of finished maps again.
                attempt.outcome, attempt.end_s = "done", record["t"]
            _end(job.tasks[task], "overtaken", record["t"])

    @reads("attempt-discarded")
    def _on_discarded(self, record: Record) -> None:
        job = self.jobs.get(record["job"])
        attempt = job.latest((record["kind"], record["task"]), record["worker"]) if job else None
        if attempt is None:
            return
        if record["kind"] == "map":
            attempt.given_up_s.append(record["t"])
        else:
            _end([attempt], "cancelled", record["t"])

    @reads("worker-lost")
    def _on_worker_lost(self, record: Record) -> None:
        worker = device_of(record["worker"])
        for job in self._open(record["device"]):
            job.declared_dead.append((record["t"], worker))
        for attempt in self._running(record["device"]):
            if attempt.worker == worker:
                attempt.given_up_s.append(record["t"])
                _end([attempt], "lost", record["t"])

    @reads("node-started")
    def _on_node_started(self, record: Record) -> None:
        if record.get("node") == "jobs":
            _end(self._running(record["device"]), "cancelled", record["t"])

    @reads("job-ended")
    def _on_job_ended(self, record: Record) -> None:
        job = self.jobs.get(record["job"])
        if job is None:
            return
        job.state, job.end_s = record["state"], record["t"]
        job.duration_s = record["seconds"] if job.state == "done" else None
        _end(job.attempts, "cancelled", record["t"])

    def _open(self, coordinator: str) -> list[JobHistory]:
        return [job for job in self.jobs.values() if job.coordinator == coordinator and job.end_s == inf]

    def _running(self, coordinator: str) -> list[Attempt]:
        jobs = self._open(coordinator)
        return [attempt for job in jobs for attempt in job.attempts if attempt.outcome == "running"]


def read_histories(folder: Path) -> list[JobHistory]:
    """The jobs in a run's trace, without reading anything else from it."""
    records = JobRecords()
    handlers_of = handlers(records).get
    for record in read_written(folder / "trace.jsonl"):
        for handle in handlers_of(record["event"], ()):
            handle(record)
    return list(records.jobs.values())


def workers_of(manifest: Manifest) -> list[str]:
    """The devices that run a worker: the storage hosts, or else the sink."""
    return [device.name for device in manifest.devices if device.role == "storage"] or [manifest.sink]


def _end(attempts: Iterable[Attempt], outcome: Outcome, t_s: float) -> None:
    """End those of the attempts that are running."""
    for attempt in attempts:
        if attempt.outcome == "running":
            attempt.outcome, attempt.end_s = outcome, t_s
