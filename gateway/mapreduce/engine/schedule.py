"""The scheduling policy, as pure functions. For a worker with a free slot, it chooses:

1. Among jobs with a suitable task, the one with the fewest running attempts (fair share).
2. A map task with local data, or else the nearest one that has waited `locality_wait_s` (delay scheduling).
3. A reduce task once no map task is idle, so that reducers fetch while the last map tasks run.
4. If no task is idle, a backup for a straggler.

Once half the tasks of a kind are done, an attempt is a straggler if it has run `backup_factor` times their
median time. A worker with a straggler gets no new task unless all workers have one.

Sources: OSDI 2004, §3.1, §3.4, §3.6; Zaharia et al., "Delay Scheduling" (EuroSys 2010).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import product
from statistics import median

import msgspec

from gateway.mapreduce.engine.messages import Attempt
from gateway.mapreduce.inputs.splits import Split, StoreSplit
from underlay.node import Address, device_of


class Policy(msgspec.Struct, frozen=True):
    map_slots: int = 1
    """Concurrent map attempts per worker."""
    reduce_slots: int = 1
    locality_wait_s: float = 2.0
    backup_factor: float = 1.5
    backup_min_s: float = 1.0
    """Minimum run time before a backup. Below it, waiting is cheaper than a second process."""


@dataclass
class RunningAttempt:
    attempt: Attempt
    worker: Address
    began_s: float
    confirmed_s: float
    """When the assignment was last sent or confirmed by a heartbeat."""
    backup: bool = False
    progress: int = 0


@dataclass
class Task:
    kind: str
    number: int
    split: Split | None = None
    state: str = "idle"
    idle_since_s: float = 0.0
    runs: list[RunningAttempt] = field(default_factory=list)
    failures: int = 0
    attempts: int = 0
    suspects: frozenset[int] = frozenset()
    """The indexes of records that have failed once. They are left out if they fail again."""
    skip: frozenset[int] = frozenset()
    """The indexes of suspects at which the process has died. They are not tried again."""
    avoid: tuple[Address, ...] = ()
    """Workers on which this task's output was lost or unreachable."""
    done_by: Address = ""
    done: Attempt | None = None
    seconds: float = 0.0
    local: bool = False
    backup: bool = False

    def is_local_to(self, worker: Address) -> bool:
        """Whether the input is on the worker's host. Files are local to every worker."""
        if not isinstance(self.split, StoreSplit):
            return True
        return any(device_of(replica) == device_of(worker) for replica in self.split.replicas)


@dataclass
class JobTasks:
    id: str
    since_s: float
    maps: list[Task]
    reduces: list[Task]

    @property
    def attempts(self) -> list[tuple[Task, RunningAttempt]]:
        return [(task, run) for task in (*self.maps, *self.reduces) for run in task.runs]

    def tasks(self, kind: str) -> list[Task]:
        return self.maps if kind == "map" else self.reduces

    def overdue_s(self, kind: str, policy: Policy) -> float:
        """Return the run time that marks a straggler. Infinite until half the tasks are done."""
        tasks = self.tasks(kind)
        durations_s = [task.seconds for task in tasks if task.state == "completed"]
        if not durations_s or 2 * len(durations_s) < len(tasks):
            return float("inf")
        return max(policy.backup_min_s, policy.backup_factor * median(durations_s))


@dataclass
class Assignment:
    worker: Address
    job: str
    task: Task
    backup: bool


def choose(
    now: float,
    works: Iterable[JobTasks],
    workers: Iterable[Address],
    policy: Policy,
    hops: Callable[[Address, Split], int],
) -> Assignment | None:
    """Choose the next assignment among the live `workers`, or None if there is none.

    `hops` gives the distance from a worker to the nearest replica of a split.
    """
    # The job with the fewest running attempts comes first, and among equals the oldest.
    jobs = sorted(works, key=lambda work: (len(work.attempts), work.since_s, work.id))
    attempt_counts = Counter((run.worker, task.kind) for work in jobs for task, run in work.attempts)
    slow_workers = {worker for work in jobs for worker in _slow(now, work, policy)}
    # Fast workers come first, and among them the least busy.
    ranked_workers = sorted(
        workers,
        key=lambda worker: (
            worker in slow_workers,
            attempt_counts[worker, "map"] + attempt_counts[worker, "reduce"],
            worker,
        ),
    )
    all_slow = slow_workers.issuperset(ranked_workers)
    for kind, slots in (("map", policy.map_slots), ("reduce", policy.reduce_slots)):
        free_workers = [worker for worker in ranked_workers if attempt_counts[worker, kind] < slots]
        fast_workers = [worker for worker in free_workers if worker not in slow_workers]
        # A slow worker gets a task only if all are slow, and never a backup.
        eligible_workers = free_workers if all_slow else fast_workers
        for worker, work in product(eligible_workers, jobs):
            task = _idle(now, work, kind, worker, policy, hops)
            if task:
                return Assignment(worker, work.id, task, backup=False)
        for worker, work in product(fast_workers, jobs):
            task = _straggler(now, work, kind, worker, policy)
            if task:
                return Assignment(worker, work.id, task, backup=True)
    return None


def _slow(now: float, work: JobTasks, policy: Policy) -> list[Address]:
    """The workers that run a straggler."""
    limits_s = {kind: work.overdue_s(kind, policy) for kind in ("map", "reduce")}
    return [run.worker for task, run in work.attempts if now - run.began_s > limits_s[task.kind]]


def _idle(
    now: float,
    work: JobTasks,
    kind: str,
    worker: Address,
    policy: Policy,
    hops: Callable[[Address, Split], int],
) -> Task | None:
    """Choose an idle task of this job for the worker, if there is a suitable one."""

    def distance(task: Task) -> int:
        return hops(worker, task.split) if task.split else 0

    if kind == "reduce":
        if any(task.state == "idle" for task in work.maps):
            return None
        return next((task for task in work.reduces if task.state == "idle"), None)
    idle = [task for task in work.maps if task.state == "idle"]
    candidates = [task for task in idle if task.is_local_to(worker)]
    if not candidates:
        candidates = [task for task in idle if now - task.idle_since_s >= policy.locality_wait_s]
        candidates.sort(key=lambda task: (distance(task), task.number))
    # Take the first candidate, but prefer one whose output this worker has not lost before.
    return min(candidates, key=lambda task: worker in task.avoid, default=None)


def _straggler(now: float, work: JobTasks, kind: str, worker: Address, policy: Policy) -> Task | None:
    tasks = work.tasks(kind)
    if any(task.state == "idle" for task in (*work.maps, *tasks)):
        return None
    limit_s = work.overdue_s(kind, policy)
    stragglers: list[Task] = []
    for task in tasks:
        if len(task.runs) != 1:  # it is not running, or has a backup already
            continue
        (run,) = task.runs
        if run.worker != worker and now - run.began_s > limit_s:
            stragglers.append(task)
    # Prefer a task with local data, and then the one that has run longest.
    return min(
        stragglers, key=lambda task: (not task.is_local_to(worker), task.runs[0].began_s), default=None
    )
