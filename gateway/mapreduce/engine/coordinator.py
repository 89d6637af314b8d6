"""The coordinator accepts jobs, assigns tasks to workers, and commits results.

This module handles the messages. `schedule` chooses tasks, `job_state` holds a job's state machine,
`range_planning` splits the input, `job_log` makes jobs durable, and `publisher` looks after their results.

Jobs, splits and committed partitions survive a crash. After a restart, workers report their map outputs again
and running attempts start over. One write to the log commits a partition, regardless of what other attempts
stored. A result becomes visible when all partitions are committed.

Source: OSDI 2004, §3.2, §3.3 (master data structures, atomic commits, master failure).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import ClassVar

import msgspec

from gateway.mapreduce.compute.scratch import NAME as SCRATCH
from gateway.mapreduce.compute.scratch import AskScratch, ScratchIs
from gateway.mapreduce.engine.job_log import JobStore
from gateway.mapreduce.engine.job_state import JobRun
from gateway.mapreduce.engine.messages import (
    TO_COORDINATOR,
    TO_WORKER,
    AskJob,
    Attempt,
    Cancel,
    CannotFetch,
    DoConvertingMap,
    DoMap,
    DoReduce,
    Failed,
    Forget,
    Here,
    JobIs,
    JobState,
    JobTold,
    MapDone,
    Noted,
    Places,
    ReduceDone,
    Rest,
    Stop,
    Submit,
    Watermark,
    Welcome,
)
from gateway.mapreduce.engine.planning import plan
from gateway.mapreduce.engine.publisher import Publisher
from gateway.mapreduce.engine.range_planning import plan_ranges, relocated
from gateway.mapreduce.engine.schedule import Policy, RunningAttempt, Task, choose
from gateway.mapreduce.engine.submission import INSPECTION_COST_S, Loaded, inspect_job, new_log_entry
from gateway.mapreduce.engine.workers import WorkerRegistry, WorkerStatus
from gateway.mapreduce.events import (
    AttemptBegan,
    AttemptDiscarded,
    AttemptEnded,
    JobEnded,
    JobSubmitted,
    WorkerLost,
)
from gateway.mapreduce.inputs.splits import BadFile, StoreSplit
from gateway.mapreduce.model.job import JobSource
from kv.client import Client
from kv.integrity import dispute
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, Work, WorkFailed, device_of
from underlay.tracing.trace import Malformed

LANES = 4
_TICK: Timer = "tick"
_REPLAN_S = 0.5
_PLANS_MAX = 40
_CALL_INTERVAL_S = 1.0
_RESEND_S = 0.2
"""Delay before assignments are resent after a stream reset."""
_ASSIGNMENT_TIMEOUT_S = 3.0
"""An assignment is resent if it is missing from the worker's heartbeats for this long."""
_NO_SENDER: Address = ""
"""The sender of a scheduled job."""


class CoordinatorConfig(msgspec.Struct, frozen=True):
    workers: tuple[Address, ...]
    policy: Policy = Policy()
    dead_after_s: float = 4.0
    """A worker without a heartbeat for this long is considered dead."""
    tick_s: float = 0.25
    hops: Mapping[str, Mapping[str, int]] = {}
    """Hop counts between devices. Missing pairs count as far apart."""
    split_bytes: int = 16 << 20
    """Target size of file splits."""
    scheduled: tuple[tuple[float, JobSource], ...] = ()
    """Jobs to submit automatically, with their times on the coordinator's clock."""
    workers_on_demand: bool = False
    """Whether workers send heartbeats only while a job runs. They must have no other coordinator."""
    inherits_store: bool = False
    """Whether the store may have results of jobs that are not in the log, as after a restore."""


class Coordinator(Node):
    """The coordinator node. `connect(lanes)` creates a storage client, and is None without a storage tier."""

    protocol: ClassVar[Protocol] = Protocol("jobs", *CLIENT_MESSAGES, *TO_COORDINATOR, *TO_WORKER)

    def __init__(self, connect: Callable[[int], Client[Context]] | None, config: CoordinatorConfig) -> None:
        self._config = config
        self._client = None if connect is None else connect(LANES)
        self._jobs = JobStore()
        self._workers = WorkerRegistry(config.workers, config.hops)
        self._publisher = Publisher(self._jobs, self._workers, self._client, self._finish)
        self._incarnation = 0
        self._loading: dict[int, tuple[Address, Submit]] = {}
        self._dividing: dict[int, JobRun] = {}
        """Accepted jobs whose files another process is dividing into splits."""
        self._plans: dict[str, int] = {}
        """Planning attempts by job."""
        self._ticking = False
        self._next_call_s: float | None = None
        self._scratch: ScratchIs | None = None
        """Decides which user runs a job's code, so submissions wait for it in `_loading`."""

    def on_start(self, ctx: Context) -> None:
        self._incarnation = ctx.rng.getrandbits(48) + 1
        ctx.send(SCRATCH, AskScratch())
        self._jobs.recall(ctx)
        for job in list(self._jobs):
            if job.log.state == "planning":
                self._plan(ctx, job)
            elif job.runs:
                self._publisher.on_running(ctx, job)
                if job.completed:
                    self._publisher.on_completed(ctx, job)
        self._publisher.on_start(ctx, inherits_store=self._config.inherits_store)
        for number, (at_s, _) in enumerate(self._config.scheduled):
            if ctx.now <= at_s:
                ctx.set_timer(("scheduled", number), at_s - ctx.now)
        self._tick(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, TO_COORDINATOR) and sender not in self._workers:
            ctx.emit(Malformed(sender, f"{type(message).__name__} is not allowed from this sender"))
            return
        match message:
            case Here():
                self._on_heartbeat(ctx, sender, message)
            case AskJob(job_id):
                job = self._jobs.get_active(job_id)
                if job is None:
                    ctx.send(sender, Forget(job_id))
                else:
                    ctx.send(sender, JobIs(job_id, job.source, job.log.pattern))
            case MapDone(attempt) | ReduceDone(attempt) | Failed(attempt):
                ctx.send(sender, Noted(attempt))
                self._on_report(ctx, sender, message)
            case CannotFetch():
                self._on_cannot_fetch(ctx, message)
            case ScratchIs():
                self._scratch = message
                for key in self._loading:
                    self._inspect(ctx, key, message)
            case Submit():
                self._on_submit(ctx, sender, message)
            case Loaded():
                self._on_loaded(ctx, message)
            case WorkFailed(key, reason):
                self._on_loaded(ctx, Loaded(int(key), f"its process {reason}"))
            case Stop(number, job):
                self._on_stop(ctx, sender, number, job)
            case _:
                if not self._publisher.on_message(ctx, sender, message) and self._client is not None:
                    self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case "tick":
                self._ticking = False
                self._tick(ctx)
            case ("again", str(worker)):
                self._resend_assignments(ctx, worker)
            case ("plan", str(job_id)):
                job = self._jobs.get(job_id)
                if job is not None and job.log.state == "planning":
                    self._plan(ctx, job)
            case ("moved", str(job_id), int(number)):
                job = self._jobs.get_active(job_id)
                if job is not None:
                    self._plan_moved(ctx, job, job.work.maps[number])
            case ("scheduled", int(number)):
                _, source = self._config.scheduled[number]
                self._on_submit(ctx, _NO_SENDER, Submit(number=0, source=source, trace=True))
            case _:
                if not self._publisher.on_timer(ctx, timer) and self._client is not None:
                    self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        if peer in self._workers:
            ctx.set_timer(("again", peer), _RESEND_S)
        if self._client is not None:
            self._client.on_peer_down(ctx, peer)

    # -------------------------------------------------------------------------------------------- for clients

    def _on_submit(self, ctx: Context, sender: Address, submit: Submit) -> None:
        """Load the job file outside the handler, because it is user code."""
        key = ctx.rng.getrandbits(48) + 1
        self._loading[key] = (sender, submit)
        if self._scratch is not None:
            self._inspect(ctx, key, self._scratch)

    def _inspect(self, ctx: Context, key: int, scratch: ScratchIs) -> None:
        _, submit = self._loading[key]
        has_store = self._client is not None
        inspect = partial(inspect_job, key, submit, self._config.split_bytes, scratch.user, has_store)
        ctx.run(str(key), Work(inspect, (), INSPECTION_COST_S, Loaded))

    def _on_loaded(self, ctx: Context, loaded: Loaded) -> None:
        if loaded.number not in self._loading:
            self._on_files_planned(ctx, loaded)
            return
        sender, submit = self._loading.pop(loaded.number)
        # A scheduled job has no sender. Its problem is recorded as a failed job below.
        if loaded.problem and sender:
            ctx.send(sender, JobTold(submit.number, None, loaded.problem, bad_input=loaded.bad_input))
            return
        job_id = f"j{ctx.rng.getrandbits(32):08x}"
        job = JobRun(new_log_entry(job_id, submit, loaded, ctx.now))
        ctx.emit(JobSubmitted(job_id, submit.source.name))
        if loaded.problem:
            self._end(ctx, job, "failed", loaded.problem)
            return
        self._publisher.on_submitted(ctx)
        if loaded.splits:
            job.plan(loaded.splits, ctx.now)
        else:
            self._plan(ctx, job)
        self._jobs.save(ctx, job)
        if sender:
            self._publisher.send_status(ctx, sender, submit.number, job_id)
        self._tick(ctx)

    def _on_stop(self, ctx: Context, sender: Address, number: int, job_id: str) -> None:
        job = self._jobs.get_active(job_id)
        if job is not None:
            self._end(ctx, job, "cancelled", problem="")
        self._publisher.release(
            ctx, job_id, lambda ctx: self._publisher.send_status(ctx, sender, number, job_id)
        )

    # ----------------------------------------------------------------------------------------------- planning

    def _plan(self, ctx: Context, job: JobRun) -> None:
        if job.log.paths:
            if self._scratch is None:  # just after a restart
                ctx.set_timer(("plan", job.id), _REPLAN_S)
            else:
                self._plan_files(ctx, job, self._scratch)
            return
        assert self._client is not None  # checked at submission
        self._plans[job.id] = self._plans.get(job.id, 0) + 1

        def on_planned(ctx: Context, splits: list[StoreSplit], problem: str) -> None:
            if job.log.state != "planning":
                return
            # A dispute usually lasts until the operator ends it.
            if problem and self._plans[job.id] < _PLANS_MAX and not dispute.is_cause_of(problem):
                ctx.set_timer(("plan", job.id), _REPLAN_S)
            elif problem:
                self._end(ctx, job, "failed", problem)
            else:
                job.plan(splits, ctx.now)
                self._jobs.save(ctx, job)
                self._publisher.on_running(ctx, job)
                self._advance(ctx, job)

        plan_ranges(ctx, self._client, len(self._workers), on_planned, job.log.slots, job.log.ranges)

    def _plan_files(self, ctx: Context, job: JobRun, scratch: ScratchIs) -> None:
        key = ctx.rng.getrandbits(48) + 1
        self._dividing[key] = job
        submit = Submit(number=0, source=job.source, paths=job.log.paths)
        inspect = partial(
            inspect_job, key, submit, self._config.split_bytes, scratch.user, has_store=False, is_urgent=False
        )
        ctx.run(str(key), Work(inspect, (), INSPECTION_COST_S, Loaded))

    def _on_files_planned(self, ctx: Context, loaded: Loaded) -> None:
        job = self._dividing.pop(loaded.number, None)
        if job is None or job.log.state != "planning":
            return
        if loaded.problem:
            self._end(ctx, job, "failed", loaded.problem)
            return
        job.plan(loaded.splits, ctx.now)
        self._jobs.save(ctx, job)
        self._tick(ctx)

    def _plan_moved(self, ctx: Context, job: JobRun, task: Task) -> None:
        """Replan a split whose slots have moved to another group."""
        split = task.split
        if self._client is None or not isinstance(split, StoreSplit):
            return
        task.state = "moving"

        def on_planned(ctx: Context, splits: list[StoreSplit], problem: str) -> None:
            if task.state != "moving" or not job.runs:
                return
            if problem:
                ctx.set_timer(("moved", job.id, task.number), _REPLAN_S)
                return
            task.state = "idle"
            if not splits:  # the slots are empty now
                splits = [msgspec.structs.replace(split, slots=(), keys=0)]
            job.replace_split(task, relocated(split, splits), ctx.now)
            self._jobs.save(ctx, job)
            self._tick(ctx)

        slots = [bounds for part in split.parts for bounds in part.slots]
        plan(ctx, self._client, len(self._workers), on_planned, slots)

    # ------------------------------------------------------------------------------------------------ workers

    def _on_heartbeat(self, ctx: Context, worker: Address, here: Here) -> None:
        status = self._workers[worker]
        if self._config.workers_on_demand and not self._jobs.active and not here.progress:
            status.mark_dead()
            self._next_call_s = None
            ctx.send(worker, Rest())
            return
        if status.alive and status.incarnation != here.incarnation:
            self._mark_dead(ctx, worker, "restarted")
        if not status.alive or here.coordinator != self._incarnation:
            ctx.send(worker, Welcome(self._incarnation))
        status.on_heartbeat(here, ctx.now)
        for job in self._jobs.active:
            self._reconcile(ctx, worker, job, status)
        for attempt in status.progress:
            owner = self._jobs.get_active(attempt.job)
            if owner is None:
                ctx.send(worker, Forget(attempt.job))
            elif owner.run_of(attempt) is None:
                ctx.send(worker, Cancel(attempt))
        self._tick(ctx)

    def _reconcile(self, ctx: Context, worker: Address, job: JobRun, status: WorkerStatus) -> None:
        """Compare a worker's heartbeat with its assignments, and resend those that were lost."""
        for task, run in job.attempts_on(worker):
            if run.attempt in status.progress:
                run.progress = max(run.progress, status.progress[run.attempt])
                run.confirmed_s = ctx.now
            elif ctx.now - run.confirmed_s > _ASSIGNMENT_TIMEOUT_S:
                self._order(ctx, job, task, run)

    def _resend_assignments(self, ctx: Context, worker: Address) -> None:
        """Resend all of a worker's assignments after a stream reset."""
        if not self._workers[worker].alive:
            return
        for job in self._jobs.active:
            for task, run in job.attempts_on(worker):
                self._order(ctx, job, task, run)

    def _call_workers(self, ctx: Context) -> None:
        """Start the heartbeats of resting workers. This is repeated for those that are down or cut off."""
        if self._next_call_s is not None and ctx.now < self._next_call_s:
            return
        self._next_call_s = ctx.now + _CALL_INTERVAL_S
        for worker in self._config.workers:
            if not self._workers[worker].alive:
                ctx.send(worker, Welcome(self._incarnation))

    def _mark_dead(self, ctx: Context, worker: Address, why: str) -> None:
        self._workers[worker].mark_dead()
        ctx.reset_stream(worker)
        ctx.emit(WorkerLost(worker, why))
        for job in self._jobs.active:
            for task in job.on_worker_lost(worker, ctx.now):
                ctx.emit(AttemptDiscarded(job.id, task.kind, task.number, device_of(worker)))

    def _on_report(self, ctx: Context, worker: Address, report: MapDone | ReduceDone | Failed) -> None:
        job = self._jobs.get_active(report.attempt.job)
        if job is None:
            ctx.send(worker, Forget(report.attempt.job))
            self._publisher.on_late_report(ctx, report.attempt.job)
            return
        problem = ""
        match report:
            case MapDone():
                other_runs = job.on_map_done(worker, report, ctx.now)
                if other_runs is None:
                    # The report is not needed. Have its output deleted, unless it repeats the accepted
                    # report.
                    task = job.task(report.attempt)
                    if task is None or task.done != report.attempt:
                        ctx.send(worker, Cancel(report.attempt))
                    return
                self._jobs.save_map(ctx, report)
                self._stop_runs(ctx, other_runs)
                problem = self._after_map(ctx, job, report.attempt.task)
            case ReduceDone():
                other_runs = job.on_reduce_done(report)
                if other_runs is None:
                    return
                self._stop_runs(ctx, other_runs)
                self._jobs.save(ctx, job)
            case Failed():
                task = job.task(report.attempt)
                problem = job.on_failed(report, ctx.now)
                if report.moved and task is not None and task.state == "idle":
                    self._plan_moved(ctx, job, task)
        outcome = report.reason if isinstance(report, Failed) else "done"
        ctx.emit(AttemptEnded(str(report.attempt), device_of(worker), outcome))
        if problem:
            self._end(ctx, job, "failed", problem)
        else:
            self._advance(ctx, job)

    def _after_map(self, ctx: Context, job: JobRun, number: int) -> str:
        """Pass a map task's output on. Returns an error if the job fails, else an empty string."""
        if job.maps_completed:
            try:
                reducers = job.review_maps(ctx.now)
            except BadFile as error:
                return str(error)
            self._stop_runs(ctx, reducers)
            for run in reducers:
                ctx.emit(AttemptDiscarded(job.id, "reduce", run.attempt.task, device_of(run.worker)))
        self._notify_reducers(ctx, job, number)
        return job.too_many_bad()

    def _on_cannot_fetch(self, ctx: Context, unreachable: CannotFetch) -> None:
        job = self._jobs.get_active(unreachable.attempt.job)
        if job is None:
            return
        place = unreachable.place
        task = job.work.maps[place.task]
        if task.state == "completed" and task.done == place.attempt:
            ctx.emit(AttemptDiscarded(job.id, task.kind, task.number, device_of(task.done_by)))
            job.lose_output(task, ctx.now)
            self._advance(ctx, job)
        elif task.state == "completed":
            # The task has run again meanwhile, so tell the reducer where its output is now.
            run = job.run_of(unreachable.attempt)
            if run is not None:
                ctx.send(run.worker, Places(run.attempt, (job.place(task, unreachable.attempt.task),)))

    def _notify_reducers(self, ctx: Context, job: JobRun, number: int) -> None:
        task = job.work.maps[number]
        for part, reduce in enumerate(job.work.reduces):
            for run in reduce.runs:
                ctx.send(run.worker, Places(run.attempt, (job.place(task, part),)))
                if job.maps_completed:
                    ctx.send(run.worker, Watermark(run.attempt, len(job.work.maps), job.watermark_s))

    def _stop_runs(self, ctx: Context, runs: list[RunningAttempt]) -> None:
        for run in runs:
            ctx.send(run.worker, Cancel(run.attempt))

    # --------------------------------------------------------------------------------------------- scheduling

    def _tick(self, ctx: Context) -> None:
        """Detect dead workers and assign tasks to free ones."""
        for worker in self._workers.silent(ctx.now - self._config.dead_after_s):
            self._mark_dead(ctx, worker, "silent")
        if self._config.workers_on_demand and self._jobs.active:
            self._call_workers(ctx)
        running = {job.id: job for job in self._jobs if job.log.state == "running"}
        while running:
            works = [job.work for job in running.values()]
            choice = choose(ctx.now, works, self._workers.live, self._config.policy, self._workers.hops)
            if choice is None:
                break
            job = running[choice.job]
            attempt = Attempt(job.id, choice.task.kind, choice.task.number, ctx.rng.getrandbits(48))
            run = job.begin(choice.task, attempt, choice.worker, ctx.now, backup=choice.backup)
            ctx.emit(AttemptBegan(job.id, attempt.kind, attempt.task, device_of(choice.worker)))
            self._order(ctx, job, choice.task, run)
        if not self._ticking and self._jobs.active:
            self._ticking = True
            ctx.set_timer(_TICK, self._config.tick_s)

    def _order(self, ctx: Context, job: JobRun, task: Task, run: RunningAttempt) -> None:
        run.confirmed_s = ctx.now
        deadline_s = job.log.deadline_s
        if task.kind == "map":
            assert task.split is not None
            suspects = tuple(sorted(task.suspects))
            skip = tuple(sorted(task.skip))
            # Only the first map task checks the combiner or aggregates on a sample.
            checks = task.number == 0
            order = DoMap(run.attempt, job.log.to_read(task.split), suspects, skip, checks, deadline_s)
            if job.units:
                order = DoConvertingMap(**msgspec.structs.asdict(order), units=job.units)
            ctx.send(run.worker, order)
            return
        places = job.places(task.number)
        ctx.send(run.worker, DoReduce(run.attempt, places, deadline_s))
        if job.maps_completed:
            ctx.send(run.worker, Watermark(run.attempt, len(job.work.maps), job.watermark_s))

    def _advance(self, ctx: Context, job: JobRun) -> None:
        is_finished = job.completed or not job.work.maps  # an empty input has no map tasks
        if job.log.state == "running" and is_finished:
            self._publisher.on_completed(ctx, job)
        self._tick(ctx)

    def _finish(self, ctx: Context, job: JobRun, problem: str) -> None:
        self._end(ctx, job, "failed" if problem else "done", problem)

    def _end(self, ctx: Context, job: JobRun, state: str, problem: str) -> None:
        job.end(state, problem, ctx.now)
        forgotten = self._jobs.close(ctx, job)
        ctx.emit(_ended(job.state(ctx.now)))
        self._publisher.on_ended(ctx, job)
        for worker in self._workers.live:
            ctx.send(worker, Forget(job.id))
        self._plans.pop(job.id, None)
        self._publisher.clean_up(ctx, job, forgotten)


def _ended(info: JobState) -> JobEnded:
    shared_fields = {name: getattr(info, name) for name in JobEnded.__struct_fields__ if name != "job"}
    return JobEnded(job=info.id, **shared_fields)
