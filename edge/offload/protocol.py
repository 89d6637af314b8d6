"""The architecture `offload` (docs/compare/offloading.md). It uses only what a user's protocol can.

An observation travels to its worker as a `Task`, and a `Result` goes on to the device that finishes it. Each
step is one message over TCP, which its sender keeps until it is `Taken`. A broken connection therefore loses
nothing, although the worker may then process an observation twice. A crash loses what the device had taken.

A NAT lets no connection in. A receiver behind one therefore opens the connection itself, and keeps it alive.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import NamedTuple

import msgspec

from edge.dissemination import DeviceContext, Dissemination
from edge.observation import Observation, ObservationId
from edge.offload.queues import WORK, Carrier, Outbox, WorkQueue
from underlay.messages import Message
from underlay.node import Timer

RECONNECT_S = 1.0
"""The pause after a broken connection. An assumption."""


class WorkRoute(NamedTuple):
    """Where the observations of one sensor are processed, and where their results are needed."""

    worker: str
    result_to: str


class OffloadConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of one device."""

    routes: Mapping[str, WorkRoute]
    """By sensor, the routes that begin, end or are served on this device."""
    work_s: float | Mapping[str, float]
    result_bytes: int
    queue_bytes: int
    """The capacity for each peer."""
    work_queue_bytes: int
    sleepers: frozenset[str]
    keepalives_s: Mapping[str, float]
    """For each peer whose messages a NAT may keep out, the silence after which this device calls it."""

    def result_of(self, observation: Observation) -> Observation:
        """A result has the id of its observation, so that the trace can follow it."""
        return msgspec.structs.replace(observation, payload=bytes(self.result_bytes))


class Task(Carrier, frozen=True, array_like=True, tag=1):
    pass


class Result(Carrier, frozen=True, array_like=True, tag=2):
    pass


class Taken(Message, frozen=True, array_like=True, tag=3):
    transport = "stream"
    id: ObservationId


class Listening(Message, frozen=True, array_like=True, tag=4):
    """Opens a connection through a NAT, keeps it open, and reveals that the peer has lost it."""

    transport = "stream"


class Offload(Dissemination):
    def __init__(self, config: OffloadConfig) -> None:
        self._config = config
        self.work = WorkQueue(config.work_s, config.work_queue_bytes)
        self._outboxes: dict[str, Outbox] = {}
        self._awaited: set[ObservationId] = set()
        """The results of its own observations that the worker still owes. A sleeper stays awake for them."""
        self._senders: set[str] = set()
        """The peers that may send at any time, and not only in answer to this device."""

    def waiting(self) -> Iterator[str]:
        """The ids of all that is in a queue."""
        yield from self.work.queue.ids()
        for outbox in self._outboxes.values():
            yield from outbox.queue.ids()

    def on_start(self, ctx: DeviceContext) -> None:
        for sensor, (worker, result_to) in self._config.routes.items():
            if worker == ctx.device:
                self._senders.add(sensor)
            if result_to == ctx.device != sensor:
                self._senders.add(worker)
        for peer in self._config.keepalives_s:
            self._call(ctx, peer)

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        self._pass(ctx, self._config.routes[ctx.device].worker, Task(observation))
        self._declare_backlog(ctx)

    def on_message(self, ctx: DeviceContext, sender: str, message: Task | Result | Taken | Listening) -> None:
        if isinstance(message, Carrier):
            ctx.send(sender, Taken(message.observation.id))
            self._take(ctx, message)
        elif isinstance(message, Taken):
            self._outbox(sender).on_acknowledged(ctx, message.id)
            route = self._config.routes.get(message.id.device)
            if route and message.id.device == route.result_to == ctx.device:
                self._awaited.add(message.id)
        self._outbox(sender).resume(ctx)
        self._restart_keepalive(ctx, sender)
        self._declare_backlog(ctx)

    def on_timer(self, ctx: DeviceContext, timer: Timer) -> None:
        if timer == WORK:
            result = Result(self._config.result_of(self.work.done(ctx)))
            if ctx.sleeps:
                # If this handler sent it, the timer of the next work would wait for the connection too.
                ctx.set_timer(result, 0)
            else:
                self._pass_result(ctx, result)
        elif isinstance(timer, Result):
            self._pass_result(ctx, timer)
        else:
            assert isinstance(timer, tuple)
            _, peer = timer
            self._call(ctx, peer)

    def on_peer_down(self, ctx: DeviceContext, peer: str) -> None:
        outbox = self._outbox(peer)
        outbox.on_broken()
        # What is for a sleeper waits for its next message.
        if self._listens_to(ctx, peer) or (outbox.queue and peer not in self._config.sleepers):
            ctx.set_timer(("call", peer), RECONNECT_S)

    def on_sleep(self, ctx: DeviceContext) -> None:
        self._awaited.clear()
        for peer in self._config.keepalives_s:
            self._restart_keepalive(ctx, peer)
        self._declare_backlog(ctx)

    def _call(self, ctx: DeviceContext, peer: str) -> None:
        """Open the connection to a peer, or keep it open."""
        if self._listens_to(ctx, peer):
            ctx.send(peer, Listening())
        self._outbox(peer).resume(ctx)
        self._restart_keepalive(ctx, peer)

    def _listens_to(self, ctx: DeviceContext, peer: str) -> bool:
        """Whether this device expects a message from the peer, which a NAT may keep out."""
        if peer not in self._config.keepalives_s:
            return False
        if peer in self._senders:
            return True
        return bool(self._awaited) and peer == self._config.routes[ctx.device].worker

    def _restart_keepalive(self, ctx: DeviceContext, peer: str) -> None:
        if self._listens_to(ctx, peer):
            ctx.set_timer(("call", peer), self._config.keepalives_s[peer])
        elif peer in self._config.keepalives_s and not self._outbox(peer).queue:
            ctx.cancel_timer(("call", peer))

    def _pass_result(self, ctx: DeviceContext, result: Result) -> None:
        self._pass(ctx, self._config.routes[result.observation.id.device].result_to, result)
        self._declare_backlog(ctx)

    def _pass(self, ctx: DeviceContext, device: str, message: Carrier) -> None:
        if device == ctx.device:
            self._take(ctx, message)
        else:
            self._outbox(device).add(ctx, message.observation)

    def _take(self, ctx: DeviceContext, message: Carrier) -> None:
        if isinstance(message, Task):
            self.work.add(ctx, message.observation)
        else:
            # Results come in order, so a crash of the worker has lost any earlier one.
            if message.observation.id.device == ctx.device:
                self._awaited = {later for later in self._awaited if later > message.observation.id}
            ctx.finish(message.observation.id)

    def _outbox(self, peer: str) -> Outbox:
        if peer not in self._outboxes:
            self._outboxes[peer] = Outbox(peer, self._config.queue_bytes, partial(self._message_for, peer))
        return self._outboxes[peer]

    def _message_for(self, peer: str, observation: Observation) -> Carrier:
        """Only a task goes to the observation's worker."""
        is_task = peer == self._config.routes[observation.id.device].worker
        return Task(observation) if is_task else Result(observation)

    def _declare_backlog(self, ctx: DeviceContext) -> None:
        """An observation whose result comes back counts as two steps, so that each answer is progress."""
        if ctx.sleeps:
            steps = 2 if self._config.routes[ctx.device].result_to == ctx.device else 1
            unsent = sum(len(outbox.queue) for outbox in self._outboxes.values())
            ctx.set_backlog(steps * unsent + len(self._awaited))
