"""Answers the endpoints' read-only queries from local state, peer gateways and the storage tier."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import isfinite
from typing import Any

import msgspec

from edge.observation import Observation
from edge.sink import BrokerState
from gateway.delivery.dead_letter_table import DeadLetterTable
from gateway.delivery.routing.names import STORE
from gateway.delivery.routing.routes import Counts, Route, Table
from gateway.delivery.writer import Writer
from gateway.devices.problems import RECENT_S, judge
from gateway.devices.recovery import Recovery
from gateway.devices.registry import Registry
from gateway.ingest_log import IngestLog
from gateway.messages import (
    Answer,
    Ask,
    Clocks,
    ConfirmLatest,
    DeadLetter,
    DeadLetters,
    DestinationState,
    DestinationStates,
    Devices,
    Fetch,
    GroupState,
    HealthCheck,
    HealthState,
    IgnoredTopics,
    MergedQuestion,
    RouteState,
    RouteStates,
    StorageState,
    StoredRange,
    StoredSeries,
    TimeRange,
)
from gateway.peers import Peers
from gateway.storage.monitor import ANSWER_S, StoreMonitor, current_members
from gateway.storage.reader import DEADLINE_S, problem_of
from gateway.storage.retention.clocks import ClockHistory
from gateway.store_queries import Respond, StoreQueries
from kv.client import Client, Reply
from kv.messages import Status
from underlay.node import Address, Context

LEADER_ROLES = ("leader", "primary")


class QueryHandler:
    """Answers each query exactly once."""

    def __init__(
        self,
        client: Client[Context],
        registry: Registry,
        recovery: Recovery,
        writers: Mapping[str, Writer],
        dead: DeadLetterTable,
        table: Table,
        counters: Mapping[str, Counts],
        monitor: StoreMonitor,
        log: IngestLog,
        clock: ClockHistory,
        peers: Sequence[str] = (),
        *,
        has_blocks: bool = False,
        is_silent: Callable[[str], bool] = lambda device: False,
        is_imported: Callable[[str], bool] = lambda device: False,
        silent_after_s: float | None = None,
    ) -> None:
        self._recent_s = silent_after_s or RECENT_S
        self._is_silent = is_silent
        self._is_imported = is_imported
        self._client = client
        self._store = StoreQueries(client, has_blocks=has_blocks)
        self._registry = registry
        self._recovery = recovery
        self._writers = writers
        self._dead_letters = dead
        self._routing_table = table
        self._counters = counters
        self._monitor = monitor
        self._log = log
        self._clock = clock
        self.brokers: dict[Address, BrokerState] = {}
        """The last report of each local node that subscribes to a broker."""
        self.peers = Peers(peers, self._local_rows)

    def ask(self, ctx: Context, endpoint: Address, asked: Ask) -> None:
        """Send an `Answer` to the endpoint, now or later."""

        def respond(ctx: Context, body: object, problem: str = "") -> None:
            ctx.send(endpoint, Answer(asked.token, body, problem))

        question = asked.question
        match question:
            case Fetch():
                self._fetch(ctx, question, respond)
            case TimeRange() | StoredRange() | StoredSeries():
                self._store.ask(ctx, question, respond)
            case StorageState():
                self._storage(ctx, respond)
            case ConfirmLatest(device):
                self._recovery.after_due_search(ctx, partial(self._confirm_latest, device, respond))
            case HealthCheck():
                self._monitor.when_current(ctx, lambda ctx: respond(ctx, self._health(ctx)))
            case Devices() if self._recovery.awaits_reports:
                self._monitor.when_current(ctx, partial(self._rows, question, asked.alone, respond))
            case _:
                self._rows(question, asked.alone, respond, ctx)

    def _rows(self, question: MergedQuestion, alone: bool, respond: Respond, ctx: Context) -> None:
        def on_rows(ctx: Context, rows: tuple[Any, ...]) -> None:
            if isinstance(question, Devices):
                rows = judge(rows, self._recent_s, self._is_imported)
            respond(ctx, rows, "")

        if alone:
            on_rows(ctx, self._local_rows(ctx, question))
        else:
            self.peers.ask(ctx, question, on_rows)

    def _local_rows(self, ctx: Context, question: MergedQuestion) -> tuple[object, ...]:
        match question:
            case Devices():
                states = self._registry.states(ctx.now, self._recovery.is_suspect)
                return tuple(
                    msgspec.structs.replace(state, silent=self._is_silent(state.name)) for state in states
                )
            case RouteStates():
                return tuple(map(self._route, self._routing_table.all))
            case DestinationStates():
                return tuple(_destination(writer, ctx) for writer in self._writers.values())
            case DeadLetters():
                letters = self._dead_letters.newest(ctx.store, question)
                if question.one_per_sender:  # The dashboard lists senders, and not those that are gone.
                    return tuple(letter for letter in letters if not self._is_of_gone_device(ctx, letter))
                return letters
            case Clocks():
                return (self._clock.state(ctx),)
            case IgnoredTopics():
                return self._log.ignored_topics()

    def _is_of_gone_device(self, ctx: Context, letter: DeadLetter) -> bool:
        return bool(letter.device) and self._registry.is_gone(
            letter.device, letter.at, ctx.now, self._recent_s
        )

    def _confirm_latest(self, device: str, respond: Respond, ctx: Context) -> None:
        problem = ""
        if self._recovery.is_suspect(device):
            problem = "the latest value is unknown: replicas differ or are silent; see `birdhouse kv status`"
        respond(ctx, None, problem)

    def _route(self, route: Route) -> RouteState:
        return RouteState(
            name=route.name,
            to=route.to,
            waiting=sum(writer.spool.waiting_of(route.name) for writer in self._writers.values()),
            priority=route.priority,
            overflow=route.overflow,
            rate_limit_per_s=route.rate_limit_per_s,
            **msgspec.structs.asdict(self._counters[route.name]),
        )

    def _fetch(self, ctx: Context, wanted: Fetch, respond: Respond) -> None:
        for writer in self._writers.values():
            waiting = writer.spool.find(ctx.store, wanted.key)
            if waiting is not None:  # acknowledged data is readable even while the tier is down
                respond(ctx, Observation.decode(waiting), "")
                return
        self._store.ask(ctx, wanted, respond)

    def _health(self, ctx: Context) -> HealthState:
        shortage = self._writers[STORE].spool.bounds.shortage(ctx.room_bytes)
        disconnected = [_broker_problem(state) for state in self.brokers.values() if not state.connected]
        groups = self._monitor.groups()
        return HealthState(
            problems=tuple(filter(None, (shortage, *disconnected, *self._monitor.problems()))),
            groups=groups,
            disk_full=bool(shortage) or any(group.disk_full for group in groups),
            broker_connected=not disconnected if self.brokers else None,
            disk_free_bytes=max(0, int(ctx.room_bytes)) if isfinite(ctx.room_bytes) else None,
        )

    def _storage(self, ctx: Context, respond: Respond) -> None:
        self._client.refresh(ctx, partial(self._ask_replicas, respond=respond), deadline_s=ANSWER_S)

    def _ask_replicas(self, ctx: Context, respond: Respond) -> None:
        directory = self._client.directory
        groups = {name: tuple(directory.replicas(name)) for name in directory.groups}
        if not groups:
            self._discover_groups(ctx, respond)
            return
        replicas = [replica for group in groups.values() for replica in group]
        statuses: dict[Address, Status | None] = {}

        def on_status(replica: Address, ctx: Context, status: Status | None) -> None:
            statuses[replica] = status
            if len(statuses) == len(replicas):
                respond(ctx, tuple(_group(name, groups[name], statuses) for name in sorted(groups)), "")

        for replica in replicas:
            self._client.status(ctx, replica, partial(on_status, replica))

    def _discover_groups(self, ctx: Context, respond: Respond) -> None:
        """Discover the storage groups: the first read of any key fills the client's directory."""

        def done(ctx: Context, reply: Reply) -> None:
            problem = problem_of(reply)
            if problem or not self._client.directory.groups:
                respond(ctx, None, problem or "the storage tier has not reported its groups yet")
            else:
                self._ask_replicas(ctx, respond)

        self._client.call(ctx, (b"EXISTS", b""), done, deadline_s=DEADLINE_S)


def _broker_problem(state: BrokerState) -> str:
    problem = "the MQTT broker is not connected"
    return f"{problem}: {state.problem}" if state.problem else problem


def _destination(writer: Writer, ctx: Context) -> DestinationState:
    spool = writer.spool
    oldest_s = spool.oldest_s()
    troubles = spool.bounds.shortage(ctx.room_bytes), writer.trouble(ctx.now)
    return DestinationState(
        name=writer.name,
        type=writer.type,
        taken=writer.delivered + len(spool),
        delivered=writer.delivered,
        failures=writer.failures,
        waiting=len(spool),
        waiting_bytes=spool.size_bytes,
        oldest_s=0.0 if oldest_s is None else ctx.now - oldest_s,
        trouble="; ".join(filter(None, troubles)),
    )


def _group(name: str, replicas: tuple[Address, ...], statuses: dict[Address, Status | None]) -> GroupState:
    replicas = tuple(current_members(replicas, statuses))
    replies = [statuses[replica] for replica in replicas]
    answers = [status for status in replies if status is not None]
    leading = [status for status in answers if status.role in LEADER_ROLES]
    # A deposed leader may still report that role, so the one with the longest log is taken.
    leader = max(leading, key=lambda status: status.chosen, default=None)
    log_end = max((status.chosen for status in answers), default=0)
    slot_ranges = leader.slots if leader else ()
    return GroupState(
        name=name,
        leader=leader.leader if leader else "",
        replicas={replica: statuses[replica] is not None for replica in replicas},
        slots=sum(last - first + 1 for first, last in slot_ranges),
        log_end=log_end,
        lag=log_end - min((status.applied for status in answers), default=log_end),
    )
