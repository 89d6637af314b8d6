"""The state machine of one job, driven by the coordinator. It does no I/O.

A task is idle, in progress (with one attempt, or two with a backup) or completed. A completed map task
becomes idle again if its output is lost before the job ends.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Any

import msgspec

from gateway.mapreduce.compute.bad_records import MapTally, refusal_of
from gateway.mapreduce.compute.requests import SAMPLES_MAX, BadRecord
from gateway.mapreduce.data.counters import sum_counters
from gateway.mapreduce.engine.messages import (
    Attempt,
    Failed,
    JobState,
    MapDone,
    OutputLocation,
    ReduceDone,
    TaskState,
    counters_of,
    facts_of,
)
from gateway.mapreduce.engine.query_copies import is_query
from gateway.mapreduce.engine.schedule import JobTasks, RunningAttempt, Task
from gateway.mapreduce.facts import Facts, must_repeat, unit_targets
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile, RangeSplit, Split, StoreSplit
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.empty_input import Searched
from kv.slots import SLOTS
from underlay.node import Address, device_of

FAILURES_MAX = 4
"""The job fails when one task has failed this often. Worker crashes do not count."""


class Commit(msgspec.Struct, frozen=True, array_like=True):
    """A committed partition of the result."""

    part: int
    done: ReduceDone


class JobLog(msgspec.Struct, frozen=True, array_like=True):
    """The durable state of a job."""

    id: str
    source: JobSource
    paths: tuple[str, ...]
    state: str
    problem: str
    submitted_s: float
    ended_s: float
    reduces: int
    key_names: tuple[str, ...]
    window_s: float
    bad_records_max: int
    deadline_s: float
    slots: tuple[tuple[int, int], ...] = ((0, SLOTS - 1),)
    """The slot ranges that may contain the job's records."""
    keys: bytes | KeyRanges = b"*"
    """The keys of the job's records. With a glob instead of ranges, the job scans whole slots."""
    trace: bool = False
    splits: tuple[Split, ...] = ()
    commits: tuple[Commit, ...] = ()
    summary: dict[str, Any] = {}
    """The final statistics. Empty until the job ends."""
    timezone: str = ""
    column_types: dict[str, str] = {}

    @property
    def pattern(self) -> bytes:
        return self.keys if isinstance(self.keys, bytes) else b""

    @property
    def ranges(self) -> KeyRanges | None:
        return None if isinstance(self.keys, bytes) else self.keys

    def to_read(self, split: Split) -> Split:
        """Return the split to send to a worker.

        A service of an earlier release logged splits of whole slots. These are converted to key ranges,
        because only a range scan finds packed blocks.
        """
        if self.trace or self.ranges or not isinstance(split, StoreSplit):
            return split
        ranges = KeyRanges((self.pattern,))
        return RangeSplit(
            split.group,
            split.replicas,
            split.slots,
            split.revision,
            split.keys,
            ranges,
            elsewhere=split.parts[1:],
        )


class JobRun:
    """A job, from its submission to its end."""

    def __init__(self, log: JobLog) -> None:
        self.log = log
        self._cause = ""
        reduces = [Task("reduce", n) for n in range(log.reduces)]
        self.work = JobTasks(log.id, since_s=log.submitted_s, maps=[], reduces=reduces)
        self.maps_done: dict[int, MapDone] = {}
        """Map tasks whose output is available."""
        self.map_outcomes: dict[int, MapDone] = {}
        """All map outcomes. Lost outputs are included, since reducers may have fetched them already."""
        self.commits: dict[int, ReduceDone] = {commit.part: commit.done for commit in log.commits}
        for part in self.commits:
            self.work.reduces[part].state = "completed"
        self.reduce_attempts: list[Attempt] = []
        """All reduce attempts, so that uncommitted output can be deleted."""
        self.lost_attempts = 0
        self.backups = 0
        self.units: Targets = ()
        """What map tasks must convert or watch. It is not logged, because a restart finds the same."""
        self.is_discarded = is_query(log.source) and not self.runs
        """Whether the result is gone. A restart discards that of a query."""
        if log.splits:
            self.plan(log.splits, log.submitted_s)

    @property
    def id(self) -> str:
        return self.log.id

    @property
    def source(self) -> JobSource:
        return self.log.source

    @property
    def runs(self) -> bool:
        """Whether the job has not ended."""
        return self.log.state in ("planning", "running")

    @property
    def holds_query_copy(self) -> bool:
        return is_query(self.source) and self.log.state == "done" and not self.is_discarded

    def needs_output_of(self, attempt: Attempt) -> bool:
        """Whether the chunks of a reduce attempt are part of the result, or may still become so."""
        if self.runs:
            return True
        is_committed = any(done.attempt == attempt for done in self.commits.values())
        return is_committed and self.log.state == "done" and not self.is_discarded

    def plan(self, splits: Sequence[Split], now: float) -> None:
        """Create a map task for each split and start the job."""
        self.work.maps = [Task("map", n, split, idle_since_s=now) for n, split in enumerate(splits)]
        self.log = msgspec.structs.replace(self.log, state="running", splits=tuple(splits))

    def restore_map(self, done: MapDone) -> None:
        """Restore a logged map outcome. Its output is unavailable until a worker reports it."""
        self.map_outcomes[done.attempt.task] = done

    def replace_split(self, task: Task, split: Split, now: float) -> None:
        """Note where the keys of a task have moved."""
        task.split = split
        task.idle_since_s = now
        splits = tuple(task.split for task in self.work.maps if task.split is not None)
        self.log = msgspec.structs.replace(self.log, splits=splits)

    def task(self, attempt: Attempt) -> Task | None:
        tasks = self.work.tasks(attempt.kind)
        return tasks[attempt.task] if attempt.task < len(tasks) else None

    def run_of(self, attempt: Attempt) -> RunningAttempt | None:
        """Return the state of an attempt, or None if it is not running."""
        task = self.task(attempt)
        if task is None:
            return None
        for run in task.runs:
            if run.attempt == attempt:
                return run
        return None

    def attempts_on(self, worker: Address) -> list[tuple[Task, RunningAttempt]]:
        return [(task, run) for task, run in self.work.attempts if run.worker == worker]

    @property
    def maps_completed(self) -> bool:
        return bool(self.work.maps) and all(task.state == "completed" for task in self.work.maps)

    @property
    def completed(self) -> bool:
        """Whether every partition is committed."""
        return all(task.state == "completed" for task in self.work.reduces)

    # -------------------------------------------------------------------------------------------- transitions

    def begin(
        self, task: Task, attempt: Attempt, worker: Address, now: float, *, backup: bool
    ) -> RunningAttempt:
        """Record the assignment of an attempt."""
        run = RunningAttempt(attempt, worker, began_s=now, confirmed_s=now, backup=backup)
        task.runs.append(run)
        task.attempts += 1
        task.state = "in progress"
        if backup:
            self.backups += 1
        if attempt.kind == "reduce":
            self.reduce_attempts.append(attempt)
        return run

    def on_map_done(self, worker: Address, done: MapDone, now: float) -> list[RunningAttempt] | None:
        """Complete a map task. Returns its other attempts to cancel, or None if the report is not needed."""
        task = self.task(done.attempt)
        if task is None or task.state == "completed" or must_repeat(facts_of(done), self.units):
            return None
        others = self._complete(task, done, worker)
        task.local = not done.read_from or device_of(done.read_from) == device_of(worker)
        self.maps_done[done.attempt.task] = self.map_outcomes[done.attempt.task] = done
        if self.maps_completed:
            for reduce in self.work.reduces:
                for reduce_run in reduce.runs:
                    reduce_run.began_s = now  # waiting for map tasks does not make a reducer a straggler
        return others

    def review_maps(self, now: float) -> list[RunningAttempt]:
        """After the last map, reschedule the maps that miss a target of `units`. Raises BadFile.

        Returns the reduce attempts to cancel, which may have fetched rejected output. None of them has
        begun to reduce, because they wait for `Watermark`.
        """
        try:
            self.units = unit_targets(self.source.name, map(facts_of, self.maps_done.values()))
        except BadFile:
            self._cause = "bad-file"
            raise
        for task in self.work.maps:
            if must_repeat(facts_of(self.maps_done[task.number]), self.units):
                self._reschedule(task, now)
        cancelled: list[RunningAttempt] = []
        for task in self.work.reduces:
            if task.runs and not self.maps_completed:
                cancelled += task.runs
                task.state = "idle"
                task.runs = []
                task.idle_since_s = now
        return cancelled

    def too_many_bad(self, failed: Failed | None = None) -> str:
        """Return an error if bad records, including those of `failed`, fail the job."""
        if not failed and not self._bad_count():
            return ""
        tallies = [
            MapTally(done.records, done.bad_count, done.bad, facts_of(done) or Facts(), any(done.sizes))
            for _, done in sorted(self.map_outcomes.items())
        ]
        if failed:
            tallies.insert(0, MapTally(0, len(failed.bad), failed.bad, Facts(), has_output=False))
        is_complete = self.maps_completed and not failed
        refusal = refusal_of(self.source, self.log.bad_records_max, tallies, is_complete=is_complete)
        if refusal is None:
            return ""
        self._cause = refusal.cause
        return refusal.problem

    def on_reduce_done(self, done: ReduceDone) -> list[RunningAttempt] | None:
        """Commit a partition. Returns the other attempts to cancel, or None for a duplicate report."""
        task = self.task(done.attempt)
        if task is None or task.state == "completed":
            return None
        run = self.run_of(done.attempt)
        worker = run.worker if run else ""
        others = self._complete(task, done, worker)
        self.commits[done.attempt.task] = done
        commits = tuple(Commit(part, self.commits[part]) for part in sorted(self.commits))
        self.log = msgspec.structs.replace(self.log, commits=commits)
        return others

    def on_failed(self, failed: Failed, now: float) -> str:
        """Record a failed attempt. Returns an error if the whole job fails, else an empty string."""
        task = self.task(failed.attempt)
        run = self.run_of(failed.attempt)
        if task is None or run is None:
            return ""
        self._end(task, run, now)
        if failed.fatal:
            is_unreadable_input = bool(failed.bad) and failed.bad[0].index < 0
            self._cause = "bad-file" if is_unreadable_input else ""
            return failed.reason
        if failed.moved:
            return ""
        task.failures += 1
        task.suspects |= {bad.index for bad in failed.bad}
        if failed.died_at >= 0:
            if failed.died_at in task.suspects:  # the second death at this record
                task.skip |= {failed.died_at}
                task.failures -= 1
            task.suspects |= {failed.died_at}
        elif failed.bad:
            task.failures -= 1  # the next attempt leaves them out
        if failed.bad and (problem := self.too_many_bad(failed)):
            return problem
        if task.failures >= FAILURES_MAX:
            return f"{task.kind} task {task.number} failed {task.failures} times: {failed.reason}"
        return ""

    def on_worker_lost(self, worker: Address, now: float) -> list[Task]:
        """Reschedule a dead worker's running attempts, and its completed map tasks if still needed.

        Returns those map tasks.
        """
        for task, run in self.attempts_on(worker):
            self._end(task, run, now)
        if self.completed:
            return []
        lost = [task for task in self.work.maps if task.state == "completed" and task.done_by == worker]
        for task in lost:
            self.lose_output(task, now)
        return lost

    def lose_output(self, task: Task, now: float) -> None:
        """Reschedule a map task whose output is lost or unreachable."""
        # Remember the last three workers on which this output was lost.
        task.avoid = (*task.avoid[-2:], task.done_by)
        self._reschedule(task, now)
        self.lost_attempts += 1

    def _reschedule(self, task: Task, now: float) -> None:
        task.state = "idle"
        task.idle_since_s = now
        task.done_by = ""
        task.done = None
        self.maps_done.pop(task.number, None)

    def _complete(self, task: Task, done: MapDone | ReduceDone, worker: Address) -> list[RunningAttempt]:
        """Record the first attempt that finished. Returns the others."""
        others = [run for run in task.runs if run.attempt != done.attempt]
        task.backup |= any(run.backup for run in task.runs if run.attempt == done.attempt)
        task.state = "completed"
        task.runs = []
        task.done = done.attempt
        task.done_by = worker
        task.seconds = done.seconds
        return others

    def _end(self, task: Task, run: RunningAttempt, now: float) -> None:
        task.runs.remove(run)
        self.lost_attempts += 1
        if not task.runs and task.state != "completed":
            task.state = "idle"
            task.idle_since_s = now

    # ------------------------------------------------------------------------------------------------ queries

    def places(self, part: int) -> tuple[OutputLocation, ...]:
        """Locate one partition in the output of every completed map task."""
        return tuple(self.place(task, part) for task in self.work.maps if task.state == "completed")

    def place(self, task: Task, part: int) -> OutputLocation:
        """Locate one partition in the output of a completed map task."""
        done = self.maps_done[task.number]
        return OutputLocation(task.number, task.done_by, done.attempt, done.sizes[part])

    @property
    def watermark_s(self) -> float:
        """The newest `t_event` of the maps that are done."""
        return max((done.watermark_s for done in self.map_outcomes.values()), default=-inf)

    def summary(self) -> dict[str, Any]:
        """Return the statistics for `JobState`. They are frozen when the job ends."""
        if self.log.summary:
            return self.log.summary
        maps = [self.map_outcomes[number] for number in sorted(self.map_outcomes)]
        commits = [self.commits[part] for part in sorted(self.commits)]
        bad = [bad for done in maps for bad in done.bad]
        remote_tasks = {task.number for task in self.work.maps if not task.local}
        facts = Facts.merged([*map(facts_of, maps), *map(facts_of, commits)])
        facts = facts.abridged()
        summary: dict[str, Any] = {
            "maps": len(self.work.maps),
            "maps_done": len(self.map_outcomes) if self.completed else len(self.maps_done),
            "records": sum(done.records for done in maps),
            "rows": sum(done.rows for done in commits),
            "bad_records": self._bad_count() + facts.rows_without_time,
            "bad": tuple(bad[:SAMPLES_MAX]),
            "counters": sum_counters(*map(counters_of, maps), *map(counters_of, commits)),
            "read_bytes": sum(done.read_bytes for done in maps),
            "read_far_bytes": sum(done.read_bytes for done in maps if done.attempt.task in remote_tasks),
            "shuffled_bytes": sum(done.fetched_bytes for done in commits),
            "result_bytes": sum(done.size_bytes for done in commits),
            "watermark_s": self.watermark_s,
            "local_maps": sum(task.local for task in self.work.maps if task.state == "completed"),
            "backups": self.backups,
            "lost_attempts": self.lost_attempts,
        }
        if facts != Facts():
            summary["facts"] = msgspec.to_builtins(facts)
        return summary

    def state(self, now: float, *, tasks: bool = False) -> JobState:
        """Return the status shown to clients."""
        log = self.log
        summary = dict(self.summary())
        summary["bad"] = tuple(msgspec.convert(record, BadRecord) for record in summary["bad"])
        summary["facts"] = msgspec.convert(summary.get("facts", {}), Facts)
        until_s = now if self.runs else log.ended_s
        chunks: tuple[int, ...] = ()
        if log.state == "done":
            chunks = tuple(commit.done.chunks for commit in log.commits)
            if not summary["records"] and not log.paths:
                summary["searched"] = Searched.of(log.ranges or KeyRanges((log.pattern,)))
        task_states: tuple[TaskState, ...] = ()
        if tasks:
            task_states = tuple(_task_state(task) for task in (*self.work.maps, *self.work.reduces))
        return JobState(
            id=log.id,
            name=log.source.name,
            state=log.state,
            problem=log.problem,
            parameters=dict(log.source.parameters),
            key_names=log.key_names,
            window_s=log.window_s,
            timezone=log.timezone,
            column_types=log.column_types,
            reduces=log.reduces,
            reduces_done=len(self.commits),
            submitted_s=log.submitted_s,
            seconds=until_s - log.submitted_s,
            chunks=chunks,
            tasks=task_states,
            **summary,
        )

    def end(self, state: str, problem: str, now: float) -> None:
        """Record the final state and statistics."""
        summary: dict[str, Any] = msgspec.to_builtins(self.summary())
        if self._cause:
            summary |= {"cause": self._cause}
        self.log = msgspec.structs.replace(
            self.log, state=state, problem=problem, ended_s=now, summary=summary, splits=()
        )

    def _bad_count(self) -> int:
        return sum(done.bad_count for done in self.map_outcomes.values())


def _task_state(task: Task) -> TaskState:
    run = task.runs[0] if task.runs else None
    if task.state == "completed":
        is_local = task.local
    else:
        is_local = bool(run and isinstance(task.split, StoreSplit) and task.is_local_to(run.worker))
    worker = task.done_by
    if run and not worker:
        worker = run.worker
    return TaskState(
        kind=task.kind,
        task=task.number,
        state=task.state,
        worker=device_of(worker),
        attempts=task.attempts,
        local=is_local,
        backup=task.backup or any(run.backup for run in task.runs),
        split="" if task.split is None else str(task.split),
        progress=max((run.progress for run in task.runs), default=0),
        seconds=task.seconds,
    )
