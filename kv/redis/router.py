"""Routes the commands of Redis clients: answers keyless commands and passes the others to `dispatch`.

A Redis client sends commands to any host, often many without waiting, and expects the replies in that order.
But the keys belong to different replica groups, which answer when they can. The router bridges the two. The
commands that arrived together on one connection are a *batch*. Each command reserves its place among the
batch's replies, and the replies leave when no place is empty. Consecutive commands on keys go to their groups
together, as *sub-batches*. Any other command, such as `MULTI` or `CLUSTER SLOTS`, is handled here on its own.

Source: the Redis Cluster specification, "Redirection and resharding".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

import msgspec

from kv.machine.commands import Refused, beyond_limits
from kv.messages import CLIENT_MESSAGES, LEADS, Answered, AskStatus, NotHere, Status
from kv.operations import Command, Operation, Outcome
from kv.redis import resp, topology
from kv.redis.batches import BYTES_MAX, UNSENT_BYTES_MAX, Batch, Continuation, SubBatch
from kv.redis.client import Client
from kv.redis.commands import common_slot
from kv.redis.connection import (
    HANDLERS,
    Host,
    answer_locally,
    information,
    unknown_command,
    unknown_subcommand,
    wrong_arity,
)
from kv.redis.directory import Directory
from kv.redis.dispatch import Alarm, Dispatch
from kv.redis.groups import Groups
from kv.redis.messages import Asked, Authenticated, Closed, Drained, LongReply, Opened, Replied
from kv.redis.roles import denial
from kv.redis.routes import ROUTES, UNASSIGNED, take_keyed_run
from kv.redis.scripts import Scripts
from kv.redis.transactions import PendingTransaction
from kv.redis.waits import Waits
from kv.slots import slot_of
from kv.steps import Steps, Tasks
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer

NODE = "redis"
BINDING: Address = "@redis"

COMMAND_TIMEOUT_S = 5.0
"""Timeout after which a command fails with CLUSTERDOWN."""
STATUS_TIMEOUT_S = 0.25
"""How long CLUSTER and INFO wait for the status of replicas."""
REFRESH_S = 1.0
"""Interval between directory refreshes while clients are connected."""

QUEUED_BYTES_MAX = 64 * 1024 * 1024
"""Limit of all clients' queued commands. Above it, a large transaction fails instead of growing."""

_NEVER_QUEUED = frozenset({b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"QUIT", b"RESET", b"POST", b"HOST:"})
_MALFORMED_EXEC = "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"
_SCRIPTED = (b"EVAL", b"EVALSHA")


class StatusQuery(msgspec.Struct):
    """A command that waits for the status of replicas."""

    batch: Batch
    place: int
    deadline_s: float
    answer: Callable[[Mapping[str, Status]], Any]
    missing: set[str]
    statuses: dict[str, Status] = msgspec.field(default_factory=dict)


class Router(Node):
    """The node `redis` of a storage host. Routers must not share a `Directory` of groups and leaders."""

    protocol = Protocol("redis", *CLIENT_MESSAGES)

    def __init__(self, directory: Directory, timeout_s: float = COMMAND_TIMEOUT_S) -> None:
        self.directory = directory
        self.clients: dict[int, Client] = {}
        self._timeout_s = timeout_s
        self._started_s = 0.0
        self._opened = self._processed = 0
        self._dispatch = Dispatch(directory, self._advance)
        self._groups = Groups(directory, self._dispatch, timeout_s)
        self._waits = Waits(directory, self._advance)
        self._scripts = Scripts()
        self._queries: dict[int, StatusQuery] = {}
        self._query_number = 0
        self._replied: list[tuple[int, bytes | LongReply]] = []
        self._draining: dict[int, Batch] = {}
        """By connection, the batches that wait until their earlier replies are sent."""
        self._tasks = Tasks("tasks")
        self._refresh = Alarm("refresh", REFRESH_S)
        self._query_timeout = Alarm("look", STATUS_TIMEOUT_S)

    def on_start(self, ctx: Context) -> None:
        self._started_s = ctx.now

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._tasks.renew()
        match message:
            case Asked(batches):
                self._on_asked(ctx, batches)
            case Answered(number=0):  # to the directory's own request
                self.directory.answered(message)
            case Answered():
                self._dispatch.on_answered(ctx, message)
            case NotHere():
                self._dispatch.on_not_here(ctx, message)
            case Status() if message.number < 0:  # asked for by a WAIT
                self._waits.on_status(ctx, sender, message)
            case Status():
                self._on_status(ctx, message)
            case Opened():
                self._opened += 1
                self.clients[message.connection] = Client(message, ctx.now)
                if self._refresh.set(ctx):
                    self.directory.ask(ctx)
            case Drained(number) if number in self._draining:
                batch = self._draining.pop(number)
                if batch.deferred:
                    group, sub_batch = batch.take_deferred()
                    self._dispatch.send(ctx, group, sub_batch, ctx.now + self._timeout_s)
                self._advance(ctx, batch)
            case Closed(number):
                self._draining.pop(number, None)
                client = self.clients.pop(number, None)
                if client is not None:
                    client.ending = True
        self._flush(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._tasks.renew()
        if timer == self._tasks.timer:
            self._tasks.resume(ctx)
        elif self._refresh.fired(timer):
            if self.clients:
                self.directory.ask(ctx)
                self._refresh.set(ctx)
        elif self._query_timeout.fired(timer):
            overdue = [number for number, query in self._queries.items() if query.deadline_s <= ctx.now]
            for number in overdue:
                self._finish_query(ctx, self._queries.pop(number))
            if self._queries:
                self._query_timeout.set(ctx)
        else:
            self._dispatch.on_timer(ctx, timer)
            self._waits.on_timer(ctx, timer)
        self._flush(ctx)

    def _on_asked(self, ctx: Context, batches: Iterable[tuple[int, list[Command], int]]) -> None:
        """Begin the batches. Most have one command on one key, and skip the general path of `_process`."""
        directory = self.directory
        only_group = self.directory.only
        deadline_s = ctx.now + self._timeout_s
        for number, commands, size_bytes in batches:
            client = self.clients.get(number)
            if client is None:
                continue
            self._processed += len(commands)
            if client.transaction.size_bytes > BYTES_MAX:
                self._limit_queued(client)
            batch = Batch(client, commands, size_bytes)
            needs_general_path = client.transaction.begun or client.asking or client.ending
            if len(commands) == 1 and not needs_general_path:
                command = commands[0]
                route = ROUTES.get(command[0])
                on_one_key = route is not None and route.keyed and route.one_key
                if route and on_one_key and client.role in route.roles and route.info.accepts(len(command)):
                    # If one group serves all slots, the key need not be hashed.
                    slot = 0 if only_group else slot_of(command[1])
                    group = only_group or directory.group_of(slot)
                    if group:
                        sub_batch = SubBatch(
                            batch, batch, [Operation(command)], [batch.reserve()], route.reads
                        )
                        sub_batch.apart = not only_group and directory.is_migrating(slot)
                        batch.position = 1
                        self._dispatch.send(ctx, group, sub_batch, deadline_s)
            # No reply is outstanding, so the shortcut did not apply, or it was answered at once.
            if not batch.missing:
                self._advance(ctx, batch)

    def _advance(self, ctx: Context, batch: Batch) -> None:
        """Process a batch as far as possible, and queue its replies once all are known."""
        if batch.missing or batch.running:
            return
        has_work = batch.position != len(batch.commands) or batch.resume or batch.deferred
        if not has_work:
            self._replied.append((batch.client.number, batch.take_replies()))
        else:
            batch.running = True
            self._tasks.start(ctx, self._process(ctx, batch))

    def _process(self, ctx: Context, batch: Batch) -> Steps[None]:
        """Process commands until replies are outstanding, the client must read, or the batch is finished."""
        client = batch.client
        while not batch.missing:
            if client.is_stranger and client.role is not None:
                client.is_stranger = False
                ctx.send(BINDING, Authenticated(client.number))
            client_must_read = batch.deferred or batch.long_bytes > UNSENT_BYTES_MAX
            if client_must_read and not client.ending:
                # Send the replies so far, and go on when the binding reports `Drained`.
                self._draining[client.number] = batch
                ctx.send(BINDING, Replied(((client.number, batch.take_replies()),), partial=True))
                break
            if batch.resume is not None:
                resume, batch.resume = batch.resume, None
                steps = resume(ctx)
                if steps is not None:
                    yield from steps
            elif batch.position == len(batch.commands) or client.ending:
                self._replied.append((client.number, batch.take_replies()))
                break
            else:
                first = batch.position
                self._take(ctx, batch)
                argument_count = sum(map(len, batch.commands[first : batch.position]))
                yield 3 + argument_count // 3  # the work of these commands, in the units of `kv.steps`
        batch.running = False

    def _take(self, ctx: Context, batch: Batch) -> None:
        """Send the next run of commands on keys to their groups, or else process the next command alone."""
        run = []
        if not batch.client.transaction.begun:
            run = take_keyed_run(batch, self.directory)
        for group, sub_batch in run:
            self._dispatch.send(ctx, group, sub_batch, ctx.now + self._timeout_s)
        if not run and batch.position < len(batch.commands):
            self._answer(ctx, batch, batch.commands[batch.position])
            batch.position += 1

    def _answer(self, ctx: Context, batch: Batch, command: Command) -> None:
        """Handle any command that is not simply passed to its keys' group."""
        transaction = batch.client.transaction
        route = ROUTES.get(command[0].upper())
        try:
            if route is None:
                raise Refused(unknown_command(command))
            if batch.client.role not in route.roles:
                raise Refused(denial(batch.client.role, route.name, batch.client.token_hint))
            if not route.info.accepts(len(command)):
                if route.name == b"EXEC":
                    batch.client.transaction = PendingTransaction()
                    raise Refused(_MALFORMED_EXEC)
                raise Refused(wrong_arity(route.name))
            command = (route.name, *command[1:])
            if route.name in _SCRIPTED:
                command = self._scripts.translate(command)
            failure = beyond_limits(command)
            if failure:
                raise Refused(failure)
            if transaction.begun and route.name not in _NEVER_QUEUED:
                transaction.queue(command, local=route.name in HANDLERS)
                batch.reply(_QUEUED)
            else:
                self._execute(ctx, batch, command)
        except Refused as refused:
            # An error between MULTI and EXEC makes the EXEC fail.
            if transaction.begun:
                transaction.failed = True
            batch.reply(resp.error(str(refused)))

    def _execute(self, ctx: Context, batch: Batch, command: Command) -> None:
        client = batch.client
        match command[0]:
            case name if name in HANDLERS:
                batch.reply_in_steps(answer_locally(self._host(ctx), client, command))
            case b"WATCH" if client.transaction.begun:
                common_slot(command[1:])  # raises if the keys are in different slots
                batch.reply(resp.error("ERR WATCH inside MULTI is not allowed"))
            case b"WATCH":
                keys = command[1:]
                common_slot(keys)
                watch = partial(client.transaction.watch, keys)
                self._send(ctx, batch, (b"BH.REVISION", keys[0]), then=watch)
            case b"EXEC":
                self._exec(ctx, batch)
            case b"BH.LOCK":
                self._send(ctx, batch, command, lambda outcome: outcome)
            case b"WAIT":
                self._waits.begin(ctx, batch, command)
            case b"CLUSTER":
                self._cluster(ctx, batch, command)
            case b"INFO":
                self._query_status(ctx, batch, lambda statuses: self._information(ctx, statuses, command[1:]))
            case _:
                self._groups.answer(ctx, batch, command)

    def _exec(self, ctx: Context, batch: Batch) -> None:
        client = batch.client
        transaction = client.transaction
        if not transaction.begun:
            raise Refused("ERR EXEC without MULTI")
        client.transaction = PendingTransaction()
        locally = partial(answer_locally, self._host(ctx), client)

        def reply(outcome: Outcome) -> Outcome:
            # A nil outcome means that a watched key has changed.
            if outcome.value is None:
                return Outcome(resp.Encoded(resp.NULL_ARRAY[client.version]))
            # The real reply follows in steps, so the reserved place gets no bytes.
            batch.reply_in_steps(transaction.replies(locally, outcome))
            return Outcome(resp.Encoded())

        command = transaction.command()
        if command is None:
            batch.settle(batch.reserve(), reply(Outcome([])))
        else:
            self._send(ctx, batch, command, reply)

    def _send(self, ctx: Context, batch: Batch, command: Command, then: Callable[[Outcome], Outcome]) -> None:
        """Send one command to its keys' group. Unless it fails, `then` makes the reply."""
        route = ROUTES[command[0]]
        client = batch.client
        slot = common_slot(route.info.keys(command))
        group = self.directory.group_of(slot)
        if not group:
            batch.reply(UNASSIGNED)
            return
        apart = self.directory.is_migrating(slot) or sum(map(len, command)) > BYTES_MAX
        owner = Continuation(batch, then)
        sub_batch = SubBatch(batch, owner, [Operation(command)], [batch.reserve()], route.reads, apart=apart)
        sub_batch.asking = client.asking
        client.asking = False
        self._dispatch.send(ctx, group, sub_batch, ctx.now + self._timeout_s)

    def _limit_queued(self, client: Client) -> None:
        if sum(other.transaction.size_bytes for other in self.clients.values()) > QUEUED_BYTES_MAX:
            client.transaction.drop(f"OOM this host queues at most {QUEUED_BYTES_MAX} bytes of transactions")

    def _cluster(self, ctx: Context, batch: Batch, command: Command) -> None:
        directory = self.directory
        advertised = batch.client.advertised
        device = ctx.device
        match (command[1].upper(), *command[2:]):
            case (b"KEYSLOT", key):
                batch.reply(resp.integer(slot_of(key)))
            case (b"MYID",):
                batch.reply(resp.bulk(topology.node_id(device).encode()))
            case (b"SLOTS",):
                self._query_status(ctx, batch, lambda _: topology.slots(directory, advertised))
            case (b"SHARDS",):
                self._query_status(ctx, batch, lambda _: topology.shards(directory, advertised))
            case (b"NODES",):
                self._query_status(
                    ctx, batch, lambda _: resp.Verbatim(topology.nodes(directory, advertised, device))
                )
            case (b"INFO",):
                self._query_status(ctx, batch, lambda _: resp.Verbatim(topology.info(directory, advertised)))
            case (b"COUNTKEYSINSLOT", number):
                self._groups.count_in_slot(ctx, batch, number)
            case (b"GETKEYSINSLOT", number, count):
                self._groups.keys_in_slot(ctx, batch, number, count)
            case _:
                raise Refused(unknown_subcommand(command))

    def _query_status(
        self, ctx: Context, batch: Batch, answer: Callable[[Mapping[str, Status]], Any]
    ) -> None:
        """Reply with `answer` once local statuses and remote leaders are known, or after the timeout."""
        here = self.directory.here(ctx.device)
        leaderless = {
            group
            for group in self.directory.configuration.groups
            if group not in here and self.directory.leader_of(group) is None
        }
        self._query_number += 1
        query = StatusQuery(
            batch,
            place=batch.reserve(),
            deadline_s=ctx.now + STATUS_TIMEOUT_S,
            answer=answer,
            missing=leaderless.union(here),
        )
        self._queries[self._query_number] = query
        self._query_timeout.set(ctx)
        for replica in here.values():
            ctx.send(replica, AskStatus(self._query_number))
        if leaderless:
            self.directory.ask(ctx)

    def _on_status(self, ctx: Context, status: Status) -> None:
        self.directory.heard(status)
        # The directory asks with the number 0.
        counts_for_all_queries = status.number == 0 and status.leader != ""
        for number, query in list(self._queries.items()):
            if status.number == number:
                query.statuses[status.group] = status
            elif not counts_for_all_queries:
                continue
            query.missing.discard(status.group)
            if not query.missing:
                del self._queries[number]
                self._finish_query(ctx, query)

    def _finish_query(self, ctx: Context, query: StatusQuery) -> None:
        query.batch.settle(query.place, Outcome(query.answer(query.statuses)))
        self._advance(ctx, query.batch)

    def _information(self, ctx: Context, statuses: Mapping[str, Status], sections: Command) -> Any:
        groups = {name: _group_fields(status) for name, status in sorted(statuses.items())}
        keys = sum(status.keys for status in statuses.values() if status.role in LEADS)
        return information(self._host(ctx), groups, keys, sections)

    def _flush(self, ctx: Context) -> None:
        """Send the queued requests and replies."""
        self._dispatch.flush(ctx)
        if self._replied:
            replied, self._replied = self._replied, []
            ending = tuple(
                number for number, _ in replied if number in self.clients and self.clients[number].ending
            )
            ctx.send(BINDING, Replied(tuple(replied), ending))

    def _host(self, ctx: Context) -> Host:
        return Host(
            device=ctx.device,
            now_s=ctx.now,
            started_s=self._started_s,
            clients=self.clients,
            commands_processed=self._processed,
            connections_received=self._opened,
            unix_s=ctx.unix_now,
            scripts=self._scripts,
        )


_QUEUED = resp.simple("QUEUED")


def _group_fields(status: Status) -> dict[str, object]:
    names = ("role", "leader", "ballot", "chosen", "applied", "stored_from", "revision", "keys")
    return {name: getattr(status, name) for name in names}
