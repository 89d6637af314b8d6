"""A worker runs the tasks that the coordinator assigns, and serves map outputs to reducers.

It resends each outcome until the coordinator acknowledges it. It has no durable state: after a restart, the
coordinator reschedules its work. An *attempt* is one execution of a task; its steps are in `attempts`.

A worker may serve several coordinators. Each hears only of its own jobs, because it would cancel any other.

A job's files hold copies of stored readings, so they must go even if `Forget` is lost or the coordinator has
died. The worker therefore asks regularly whether the job still runs, and forgets it without an answer. If the
job does continue, the coordinator has the lost tasks redone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import ClassVar

import msgspec

from gateway.mapreduce.compute.requests import BUDGET_BYTES, Mapped, Reduced
from gateway.mapreduce.compute.scratch import NAME as SCRATCH
from gateway.mapreduce.compute.scratch import AskScratch, Scratch, ScratchIs
from gateway.mapreduce.engine.attempts import LANES, MapAttempt, ReduceAttempt, Report, Resources
from gateway.mapreduce.engine.messages import (
    PIECE_BYTES,
    TO_COORDINATOR,
    TO_WORKER,
    AskJob,
    AskPiece,
    Attempt,
    Cancel,
    CannotFetch,
    DoMap,
    DoReduce,
    Failed,
    Forget,
    Here,
    JobIs,
    MapDone,
    Noted,
    OutputLocation,
    Piece,
    Places,
    Rest,
    Watermark,
    Welcome,
)
from gateway.mapreduce.engine.shuffle import Fetcher
from kv.client import Client
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, WorkFailed
from underlay.tracing.trace import Malformed

_HEARTBEAT: Timer = "here"
_RESEND_S = 2.0
_RESEND: Timer = "again"
_RECONNECT_S = 0.2
"""Delay before resending after the stream to the coordinator was reset."""
_CHECK_S = 30.0
_UNANSWERED_CHECKS_MAX = 4
_NO_SUCH_OUTPUT = -1
"""The size in a `Piece` if this worker does not have the requested output."""


class WorkerConfig(msgspec.Struct, frozen=True):
    coordinator: Address
    heartbeat_s: float = 0.5
    """Interval between heartbeats."""
    peers: tuple[Address, ...] = ()
    """All workers. Only these may fetch map outputs."""
    budget_bytes: int = BUDGET_BYTES
    """Memory that a map task fills before it spills."""
    near: Mapping[str, int] = {}
    """Hop counts to other devices. Missing devices count as far away."""
    record_cost_s: float = 2e-6
    """Simulated processing time per record or row."""
    on_demand: bool = False
    """Whether the worker sends no heartbeats until the coordinator sends `Welcome`."""
    other_coordinators: tuple[Address, ...] = ()


class Worker(Node):
    """The worker node. `connect(lanes)` creates a storage client, and is None without a storage tier."""

    protocol: ClassVar[Protocol] = Protocol(
        "work", *CLIENT_MESSAGES, *TO_COORDINATOR, *TO_WORKER, AskPiece, Piece
    )

    def __init__(self, connect: Callable[[int], Client[Context]] | None, config: WorkerConfig) -> None:
        self._config = config
        self._client = None if connect is None else connect(LANES)
        self._resources: Resources | None = None
        """None until there is scratch space."""
        self._incarnation = 0
        self._coordinators = dict.fromkeys((config.coordinator, *config.other_coordinators), 0)
        """The last known incarnation of each coordinator."""
        self._owners: dict[str, Address] = {}
        """The coordinator of each job."""
        self._jobs: dict[str, JobIs | None] = {}
        """None while the definition has been requested."""
        self._unanswered_checks: dict[str, int] = {}
        self._attempts: dict[Attempt, MapAttempt | ReduceAttempt] = {}
        self._finished_maps: dict[Attempt, MapDone] = {}
        """Map attempts whose output is on this worker."""
        self._reports: dict[Attempt, tuple[float, Report]] = {}
        """Unacknowledged outcomes, with the time at which each was last sent."""

    def on_start(self, ctx: Context) -> None:
        # The incarnation is never 0, which means "unknown" at the coordinator.
        self._incarnation = ctx.rng.getrandbits(48) + 1
        ctx.send(SCRATCH, AskScratch())

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if self._resources is None:
            if isinstance(message, ScratchIs):
                self._resources = self._make_resources(message.open())
                if not self._config.on_demand:
                    self._heartbeat(ctx)
            return
        if isinstance(message, TO_WORKER) and sender in self._coordinators:
            self._on_coordinator(ctx, sender, message)
        elif isinstance(message, AskPiece) and sender in self._config.peers:
            self._on_ask_piece(ctx, sender, message)
        elif isinstance(message, (*TO_WORKER, AskPiece)):
            ctx.emit(Malformed(sender, f"{type(message).__name__} is not allowed from this sender"))
        elif isinstance(message, Piece):
            for reduce in self._reduces():
                reduce.on_piece(ctx, message)
        elif isinstance(message, Mapped | Reduced | WorkFailed):
            self._on_process_ended(ctx, message)
        elif self._client is not None:
            self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case "here":
                self._heartbeat(ctx)
            case "again":
                self._resend(ctx, after_s=0.0)
            case ("piece", int(number)):
                for reduce in self._reduces():
                    reduce.fetcher.on_timeout(ctx, number)
            case ("check", str(job)):
                self._check(ctx, job)
            case ("room", Attempt() as attempt):
                writer = self._reduce_attempt(attempt)
                if writer:
                    writer.check_room(ctx)
            case ("deadline", Attempt() as attempt):
                if attempt in self._attempts:
                    died_at = self._attempts[attempt].died_at
                    self._on_ended(ctx, Failed(attempt, "it took longer than its deadline", died_at=died_at))
            case _:
                if self._client is not None:
                    self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        if peer in self._coordinators and self._resources is not None:
            ctx.set_timer(_RESEND, _RECONNECT_S)
        for reduce in self._reduces():
            reduce.fetcher.on_peer_down(ctx, peer)
        if self._client is not None:
            self._client.on_peer_down(ctx, peer)

    # ----------------------------------------------------------------------------------- with the coordinator

    def _on_coordinator(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Welcome(incarnation):
                self._on_welcome(ctx, sender, incarnation)
            case Rest():
                ctx.cancel_timer(_HEARTBEAT)
            case JobIs():
                self._on_job(ctx, message)
            case DoMap() | DoReduce():
                self._owners[message.attempt.job] = sender
                self._on_order(ctx, message)
            case Places(attempt, places):
                reduce = self._reduce_attempt(attempt)
                if reduce:
                    reduce.on_places(ctx, places)
            case Watermark(attempt):
                reduce = self._reduce_attempt(attempt)
                if reduce:
                    reduce.on_watermark(ctx, message)
            case Cancel(attempt):
                self._drop(ctx, attempt)
            case Forget(job):
                self._forget(ctx, job)
            case Noted(attempt):
                self._reports.pop(attempt, None)

    def _heartbeat(self, ctx: Context) -> None:
        for coordinator, incarnation in self._coordinators.items():
            running = self._owned_by(coordinator, self._attempts)
            progress = tuple((attempt_id, self._attempts[attempt_id].progress) for attempt_id in running)
            ctx.send(coordinator, Here(self._incarnation, incarnation, progress))
        self._resend(ctx, _RESEND_S)
        ctx.set_timer(_HEARTBEAT, self._config.heartbeat_s)

    def _resend(self, ctx: Context, after_s: float) -> None:
        """Resend reports and requests that have had no reply for `after_s`."""
        for sent_s, report in list(self._reports.values()):
            if ctx.now - sent_s >= after_s:
                self._report(ctx, report)
        for attempt in self._attempts.values():
            if ctx.now - attempt.sent_s < after_s:
                continue
            attempt.sent_s = ctx.now
            coordinator = self._owners[attempt.id.job]
            if self._jobs.get(attempt.id.job) is None:
                ctx.send(coordinator, AskJob(attempt.id.job))
            if isinstance(attempt, ReduceAttempt):
                for place in attempt.fetcher.missing.values():
                    ctx.send(coordinator, CannotFetch(attempt.id, place))

    def _on_welcome(self, ctx: Context, coordinator: Address, incarnation: int) -> None:
        """Report all map outputs. If the coordinator restarted, drop running attempts, which it forgot."""
        if incarnation != self._coordinators[coordinator]:
            self._coordinators[coordinator] = incarnation
            for attempt_id in self._owned_by(coordinator, self._attempts):
                self._drop(ctx, attempt_id)
        for attempt_id in self._owned_by(coordinator, self._reports):
            del self._reports[attempt_id]
        for attempt_id in self._owned_by(coordinator, self._finished_maps):
            self._report(ctx, self._finished_maps[attempt_id])
        self._heartbeat(ctx)

    def _owned_by(self, coordinator: Address, attempts: Iterable[Attempt]) -> list[Attempt]:
        return [attempt_id for attempt_id in attempts if self._owners[attempt_id.job] == coordinator]

    def _report(self, ctx: Context, report: Report) -> None:
        self._reports[report.attempt] = (ctx.now, report)
        ctx.send(self._owners[report.attempt.job], report)

    def _on_order(self, ctx: Context, order: DoMap | DoReduce) -> None:
        attempt_id = order.attempt
        # A repeated order must not run a finished attempt again.
        if attempt_id in self._finished_maps:
            self._report(ctx, self._finished_maps[attempt_id])
            return
        if attempt_id in self._reports:
            return
        if attempt_id not in self._attempts:
            self._begin(ctx, order)
        reduce = self._reduce_attempt(attempt_id)
        if reduce is not None and isinstance(order, DoReduce):
            reduce.on_places(ctx, order.places)

    def _begin(self, ctx: Context, order: DoMap | DoReduce) -> None:
        attempt_id = order.attempt
        attempt = self._attempts[attempt_id] = self._attempt(ctx, order)
        ctx.set_timer(("deadline", attempt_id), order.deadline_s)
        job = self._jobs.get(attempt_id.job)
        if job is None:
            self._jobs[attempt_id.job] = None
            ctx.send(self._owners[attempt_id.job], AskJob(attempt_id.job))
        else:
            attempt.begin(ctx, job)

    def _on_job(self, ctx: Context, job: JobIs) -> None:
        if job.job not in self._owners:  # it was forgotten meanwhile
            return
        # An experiment's job has a pattern. It is exempt, because a replay needs the same messages.
        if not job.pattern:
            self._unanswered_checks[job.job] = 0
            ctx.set_timer(("check", job.job), _CHECK_S)
        if self._jobs.get(job.job) is not None:
            return
        self._jobs[job.job] = job
        waiting_attempts = [attempt for attempt in self._attempts.values() if attempt.id.job == job.job]
        for attempt in waiting_attempts:
            attempt.begin(ctx, job)

    def _check(self, ctx: Context, job: str) -> None:
        if self._unanswered_checks[job] == _UNANSWERED_CHECKS_MAX:
            self._forget(ctx, job)
            return
        self._unanswered_checks[job] += 1
        ctx.send(self._owners[job], AskJob(job))
        ctx.set_timer(("check", job), _CHECK_S)

    def _forget(self, ctx: Context, job: str) -> None:
        if self._unanswered_checks.pop(job, None) is not None:
            ctx.cancel_timer(("check", job))
        for attempt_id in _attempts_of(job, self._attempts):
            self._drop(ctx, attempt_id)
        for attempt_id in _attempts_of(job, self._finished_maps):
            del self._finished_maps[attempt_id]
        for attempt_id in _attempts_of(job, self._reports):
            del self._reports[attempt_id]
        self._jobs.pop(job, None)
        self._owners.pop(job, None)
        self._scratch.remove(f"{job}-")

    # ----------------------------------------------------------------------------------------------- attempts

    def _attempt(self, ctx: Context, order: DoMap | DoReduce) -> MapAttempt | ReduceAttempt:
        assert self._resources is not None
        if isinstance(order, DoMap):
            return MapAttempt(order, self._resources, ctx.now)

        def unreachable(ctx: Context, place: OutputLocation) -> None:
            ctx.send(self._owners[order.attempt.job], CannotFetch(order.attempt, place))

        has_output = self._finished_maps.__contains__
        fetcher = Fetcher(order.attempt, ctx.address, self._scratch, has_output, unreachable)
        return ReduceAttempt(order, fetcher, self._resources, ctx.now)

    def _on_ended(self, ctx: Context, report: Report) -> None:
        if isinstance(report, MapDone):
            self._stop(ctx, report.attempt)
            self._finished_maps[report.attempt] = report
        else:
            self._drop(ctx, report.attempt)
        self._report(ctx, report)

    def _on_process_ended(self, ctx: Context, outcome: Mapped | Reduced | WorkFailed) -> None:
        """Pass the outcome of a task's process to its attempt, unless that has been stopped."""
        attempt = self._attempt_named(outcome.key.removesuffix(".out"))
        if isinstance(attempt, MapAttempt) and isinstance(outcome, Mapped):
            attempt.on_mapped(ctx, outcome)
        elif isinstance(attempt, ReduceAttempt) and isinstance(outcome, Reduced):
            attempt.on_reduced(ctx, outcome)
        elif attempt is not None and isinstance(outcome, WorkFailed):
            died_at = attempt.died_at
            where = f" at record {died_at} of its split" if died_at >= 0 else ""
            self._on_ended(ctx, Failed(attempt.id, f"its process {outcome.reason}{where}", died_at=died_at))

    def _attempt_named(self, name: str) -> MapAttempt | ReduceAttempt | None:
        for attempt_id, attempt in self._attempts.items():
            if str(attempt_id) == name:
                return attempt
        return None

    def _stop(self, ctx: Context, attempt_id: Attempt) -> None:
        """Stop an attempt but keep its files."""
        attempt = self._attempts.pop(attempt_id, None)
        if attempt is not None:
            ctx.cancel_timer(("deadline", attempt_id))
            ctx.cancel_run(str(attempt_id))
            attempt.stop(ctx)

    def _drop(self, ctx: Context, attempt_id: Attempt) -> None:
        """Stop an attempt and delete its files."""
        self._stop(ctx, attempt_id)
        finished_map = self._finished_maps.pop(attempt_id, None)
        self._reports.pop(attempt_id, None)
        self._scratch.remove(f"{attempt_id}.")
        if finished_map is not None:
            # Reducers on this worker may have counted on the output that was just deleted.
            for reduce in self._reduces():
                if reduce.id.job == attempt_id.job:
                    reduce.fetcher.forget(ctx, attempt_id)

    def _on_ask_piece(self, ctx: Context, sender: Address, ask: AskPiece) -> None:
        if ask.attempt not in self._finished_maps:
            ctx.send(sender, Piece(ask.number, b"", _NO_SUCH_OUTPUT))
            return
        data, size_bytes = self._scratch.piece(f"{ask.attempt}.{ask.part}", ask.offset, PIECE_BYTES)
        ctx.send(sender, Piece(ask.number, data, size_bytes))

    def _reduces(self) -> list[ReduceAttempt]:
        return [attempt for attempt in self._attempts.values() if isinstance(attempt, ReduceAttempt)]

    def _reduce_attempt(self, attempt_id: Attempt) -> ReduceAttempt | None:
        attempt = self._attempts.get(attempt_id)
        return attempt if isinstance(attempt, ReduceAttempt) else None

    def _make_resources(self, scratch: Scratch) -> Resources:
        config = self._config
        return Resources(
            self._client, scratch, config.near, config.budget_bytes, config.record_cost_s, self._on_ended
        )

    @property
    def _scratch(self) -> Scratch:
        assert self._resources is not None
        return self._resources.scratch


def _attempts_of(job: str, attempts: Iterable[Attempt]) -> list[Attempt]:
    return [attempt for attempt in attempts if attempt.job == job]
