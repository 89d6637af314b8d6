"""Runs a store for one seed: clients call it during the faults, and afterwards. All times are simulated."""

from __future__ import annotations

import re
import runpy
from collections import Counter
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import takewhile
from math import inf
from random import Random
from typing import Any

from faults import FAULTS_END_S, Schedule, Span
from interface import Reply, Request

import birdhouse
from birdhouse import Address, Context, Message, Node, Protocol, Timer

CLIENTS = ["A", "B", "C", "D"]
RESEND_S = 0.2
PATIENCE_S = 10.0
"""Without faults, every client must get a reply within this time."""
SETTLE_S = 2.0
"""Time for all copies to catch up before a server crashes for good."""
MESSAGES_MAX = 200_000


@dataclass
class Call:
    request: Request
    invoked_s: float
    returned_s: float | None = None
    result: str | None = None


@dataclass
class Sent:
    time_s: float
    sender: Address
    receiver: Address
    message: Message
    arrivals_s: list[float] = field(default_factory=list)
    is_lost: bool = False


@cache
def load_store(path: str) -> Any:
    return runpy.run_path(path)["Store"]


class Trial:
    """One simulation. `stuck` has the calls that got no reply in time."""

    def __init__(self, path: str, faults: tuple[str, ...], seed: int) -> None:
        store = load_store(path)
        rng = self.rng = Random(f"{faults} {seed}")
        self.servers = [f"n{n + 1}" for n in range(rng.choice([3, 3, 3, 5]))]
        self.crashable = self.servers[store.reliable_servers :]
        self.protocol = store.protocol
        self.addresses = {device: f"{device}/kv" for device in self.servers + CLIENTS}
        self.keys = ["x", "y"][: rng.choice([1, 2])]
        self.think_s = rng.choice([0.02, 0.05, 0.2])
        self.calls: list[Call] = []
        self.stuck: list[Call] = []
        self.sent: dict[int, Sent] = {}

        schedule = self._schedule = Schedule(rng, self.servers, self.crashable, CLIENTS, self.protocol.types)
        kinds = [kind for kind in faults if kind != "crash"]
        if len(kinds) > 2 and rng.random() < 0.6:
            kinds.remove(rng.choice(kinds))
        self.spans: list[Span] = [span for kind in kinds for span in getattr(schedule, kind)()]
        self._ends_with_crash = "crash" in faults
        servers = [self.addresses[server] for server in self.servers]
        nodes = {name: partial(self._observed, lambda: store(list(servers))) for name in self.servers}
        nodes |= {name: partial(self._observed, lambda: Client(self, servers)) for name in CLIENTS}
        actions = [(span.from_s, action) for span in self.spans for action in span.begin]
        actions += [(span.to_s, action) for span in self.spans for action in span.end]
        actions.sort(key=lambda timed: timed[0])
        plan = birdhouse.plan_of(
            {name: {"kv": make} for name, make in nodes.items()},
            [(a, b) for a, b in birdhouse.every_pair(nodes) if a in self.servers],
            link=birdhouse.LinkSpec(delay_ms=5, jitter_ms=rng.choice([0, 4])),
            faults=actions,
            seed=seed,
            route_convergence_s=None,  # nothing is routed around a cut link
            usage_interval_s=60,
            disk_sync_ms=rng.choice([1, 5]),
        )
        self.world = birdhouse.Simulation.from_plan(plan, tamper=[s.rule for s in self.spans if s.rule])

    def run(self) -> Trial:
        self.world.run_until(FAULTS_END_S if self.spans else 1 + self.rng.random())
        self._await_replies()
        if self._ends_with_crash and not self.stuck:
            think_s, self.think_s = self.think_s, 1.0  # calls without faults cost much, and find little
            self.world.run_until(self.world.now + SETTLE_S)
            self.think_s = think_s
            self._await_replies(calls=1)
            victim = self.rng.choice(self.crashable)
            self.spans.append(Span(self.world.now, inf, f"{victim} crashed for good"))
            self.world.apply(birdhouse.Crash(victim))
            self._await_replies()
        return self

    def _await_replies(self, calls: int = 3) -> None:
        """Run until each client has completed that many new calls, or one has waited too long."""
        since_s, first = self.world.now, len(self.calls)
        while not self.stuck:
            self.world.run_until(self.world.now + 0.02)
            done = Counter(call.request.client for call in self.calls[first:] if call.returned_s)
            if all(done[self.addresses[client]] >= calls for client in CLIENTS):
                return
            waiting = [call for call in self.calls if call.returned_s is None]
            if any(self.world.now - max(since_s, call.invoked_s) > PATIENCE_S for call in waiting):
                self.stuck = waiting

    def record(self, sent: Sent) -> None:
        """Log a message. Under some schedules, a reply makes its sender's last messages to others vanish."""
        self.sent[id(sent.message)] = sent
        is_reply = isinstance(sent.message, Reply)
        if self._schedule.loses_before_reply and is_reply and sent.time_s < FAULTS_END_S:
            since_s = sent.time_s - 0.01
            for last in takewhile(lambda each: each.time_s > since_s, reversed(self.sent.values())):
                if last.sender == sent.sender != last.receiver and not isinstance(last.message, Reply):
                    last.is_lost = True

    def check(self) -> birdhouse.HistoryCheck:
        kinds: dict[str, Any] = {"get": "read", "put": "write", "append": "append"}
        return birdhouse.check_history(
            birdhouse.Operation(
                str(index),  # in place of the client, so that a proof leads back to the calls
                kinds[call.request.kind],
                call.request.key,
                call.invoked_s,
                call.returned_s,
                call.result if call.request.kind == "get" else call.request.value,
                status="ok" if call.returned_s else "unknown",
            )
            for index, call in enumerate(self.calls)
        )

    def _observed(self, make: Any) -> Node:
        return Observed(self, make())


class Client(Node):
    protocol = Protocol("kv", Request, Reply)

    def __init__(self, trial: Trial, servers: list[Address]) -> None:
        self.trial = trial
        self.servers = servers
        self.call: Call | None = None
        self.number = 0

    def on_start(self, ctx: Context) -> None:
        # A client that only reads is never held up by a write, so it sees the stale copy of a minority.
        self.get_ratio = ctx.rng.choice([0.4, 0.9 if ctx.device in CLIENTS[:2] else 0.2])
        self.roams = ctx.rng.random() < 0.5
        self.server = ctx.rng.choice(self.servers)
        ctx.set_timer("send", ctx.rng.uniform(0, 0.1))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        rng = ctx.rng
        if self.call or self.roams:
            self.server = rng.choice(self.servers)
        if self.call is None:
            self.number += 1
            kind = "get" if rng.random() < self.get_ratio else rng.choice(["append"] * 5 + ["put"])
            value = "" if kind == "get" else f"{ctx.device}{self.number},"
            request = Request(ctx.address, self.number, kind, rng.choice(self.trial.keys), value)
            self.call = Call(request, ctx.now)
            self.trial.calls.append(self.call)
        ctx.send(self.server, self.call.request)
        ctx.set_timer("send", RESEND_S)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if self.call and isinstance(message, Reply) and message.number == self.number:
            self.call.returned_s, self.call.result = ctx.now, message.value
            self.call = None
            ctx.set_timer("send", ctx.rng.uniform(0, self.trial.think_s))


class Observed(Node):
    """Wraps a node and its context, to record and copy all messages. Nodes thus never share an object.

    Messages leave at the end of a handler, so they wait for all its writes, wherever those stand.
    """

    def __init__(self, trial: Trial, node: Node) -> None:
        self.trial = trial
        self.node = node
        self.outbox: list[tuple[Address, Message]] = []
        self.protocol = trial.protocol  # type: ignore[misc]

    def on_start(self, ctx: Context) -> None:
        self.ctx = ctx
        self.node.on_start(self)
        self._flush()

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self.node.on_timer(self, timer)
        self._flush()

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        sent = self.trial.sent[id(message)]
        if not sent.is_lost:
            sent.arrivals_s.append(ctx.now)
            self.node.on_message(self, sender, self._copy(message))
            self._flush()

    def send(self, peer: Address, message: Message) -> None:
        __tracebackhide__ = True
        if peer not in self.trial.addresses.values():
            raise ValueError(f"{peer!r} is not the address of a server or client, such as 'n2/kv'")
        if type(message) not in self.protocol.types:
            raise TypeError(f"add {type(message).__name__} to Store.protocol")
        if len(self.trial.sent) > MESSAGES_MAX:
            raise RuntimeError(f"over {MESSAGES_MAX:,} messages were sent; does each one cause another?")
        message = self._copy(message)
        self.trial.record(Sent(self.ctx.now, self.ctx.address, peer, message))
        self.outbox.append((peer, message))

    def _flush(self) -> None:
        for peer, message in self.outbox:
            self.ctx.send(peer, message)
        self.outbox.clear()

    def _copy(self, message: Message) -> Message:
        __tracebackhide__ = True
        try:
            return self.protocol.decode(self.protocol.encode(message))
        except ValueError as error:
            # The codec numbers the fields from 1.
            cause = re.sub(r"\$\[(\d+)\]", lambda at: message.__struct_fields__[int(at[1]) - 1], str(error))
            raise TypeError(f"{message!r:.300} does not fit its declaration ({cause})") from None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.ctx, name)
