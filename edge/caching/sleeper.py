"""The caching node of a sleeping birdhouse: a CoAP client that pushes its queue to a mirror.

A *mirror* is an awake device that stores and serves a sleeping birdhouse's observations (`mirror`).

`edge.sleeping.cycle` decides when the device is awake. The node moves to the next mirror when the current one
refuses a push or stays silent. A mirror that answered before it went silent is tried once more first, because
it may hold most of a photograph.

Trying a dead mirror costs energy. So the device returns to its first mirror after 1, 2, 4, ... connections.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

import msgspec

from edge.caching.node import NAME
from edge.caching.origin import Committed
from edge.caching.outbox import Outbox, Transfer
from edge.caching.timing import Timing, Timings
from edge.coap.messages import (
    CHANGED,
    CREATED,
    ENDPOINT,
    NOT_FOUND,
    Abandon,
    Acknowledged,
    Answered,
    Asked,
    Failed,
    Post,
    Representation,
    Respond,
)
from edge.coap.packets import BLOCK_BYTES
from edge.events import Logged, SessionChanged
from edge.observation import Observed
from edge.queues.device_queue import Queued
from edge.sleeping.cycle import Backlog, ConfirmedParts, SleepingNode
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Timer
from underlay.retry import RetryPolicy
from underlay.tracing.holdings import Holding

RETURN_CONNECTIONS_MAX = 16
_SILENCE = "silence"
_RETRY = "retry"


class SleeperConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Settings of a sleeping birdhouse."""

    mirrors: tuple[str, ...]
    """In order of preference."""
    timings: Timings
    queue_bytes: int
    durable_log: bool = False
    retry_s: float = 2.0
    """The first pause after all mirrors have failed."""
    timeout_s: float = 10.0
    """Time after which the sleep cycle gives up a connection. A second mirror should be tried before that."""
    part_bytes: int = BLOCK_BYTES
    urgent_kinds: frozenset[str] = frozenset()


class Sleeper(SleepingNode):
    """Keeps each observation until a mirror has it on disk."""

    protocol = Protocol(NAME)

    def __init__(self, config: SleeperConfig) -> None:
        self._config = config
        self._outbox = Outbox(config.queue_bytes, config.durable_log, config.part_bytes, config.urgent_kinds)
        self._in_flight: dict[int, tuple[Queued[Transfer], int]] = {}
        """By token: the observation and the number of its block."""
        self._sending = False
        self._answered = False
        """Whether the latest response in this attempt counted as progress."""
        self._token = 0
        self._progress = 0
        self._mirror_index = 0
        """The index of the current mirror in `config.mirrors`."""
        self._failures = 0
        self._retry = RetryPolicy(floor_s=config.retry_s, ceiling_s=config.timeout_s)
        self._confirmed = ConfirmedParts()
        self._probing = False
        """Whether the last attempt got no answer.

        If so, only one block is sent, because a whole window for a dead mirror would waste energy.
        """
        self._pauses = 0
        """How often all mirrors have failed since the last progress in this wake-up."""
        self._connections_until_return = 0
        """Connections left until the first mirror is retried."""
        self._next_return_interval = 1
        """How many connections to wait after the first mirror's next failure."""

    def on_start(self, ctx: Context) -> None:
        self._outbox.open(ctx)

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(self._outbox.ids())

    def backlog(self) -> Backlog:
        in_flight_bytes = len(self._in_flight) * self._config.part_bytes if self._answered else 0
        return Backlog(len(self._outbox), self._progress, in_flight_bytes)

    def on_wake(self, ctx: Context) -> None:
        self._failures = self._pauses = 0
        self._confirmed = ConfirmedParts()
        self._begin(ctx)

    def on_sleep(self, ctx: Context) -> None:
        if not self._outbox:
            self._end(ctx)
            self._connections_until_return -= 1
            if self._connections_until_return <= 0:
                self._mirror_index = 0
        elif self._sending:
            self._give_up(ctx)
        self._outbox.pause()
        ctx.cancel_timer(_RETRY)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation):
                self._outbox.add(ctx, observation)
                self._fill_window(ctx)
            case Committed(id):
                ctx.emit(Logged(id))
            case Answered(token, response) if token in self._in_flight:
                self._on_response(ctx, token, response.code)
            case Acknowledged(token) if token in self._in_flight:
                ctx.set_timer(_SILENCE, self._leg.patience_s / 2)  # the mirror waits for its disk
            case Failed(token) if token in self._in_flight:
                self._on_failure(ctx)
            case Asked(exchange):
                ctx.send(ENDPOINT, Respond(exchange, Representation(NOT_FOUND)))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _RETRY:
            self._begin(ctx)
        else:
            self._on_failure(ctx)

    @property
    def _mirror(self) -> str:
        return self._config.mirrors[self._mirror_index]

    @property
    def _leg(self) -> Timing:
        """The timing of the link to the mirror: the same as for a client that fetches from this device."""
        return self._config.timings.of_client(self._mirror)

    def _begin(self, ctx: Context) -> None:
        """Start an attempt at the chosen mirror."""
        self._sending = True
        leg = self._leg
        probe_s = min(leg.probe_s, self._config.timeout_s / 2)
        ctx.set_timer(_SILENCE, max(probe_s, 2 * leg.tuning.ack_timeout_s))
        self._fill_window(ctx)

    def _fill_window(self, ctx: Context) -> None:
        if not self._sending:
            return
        tuning = self._leg.tuning
        blocks_in_flight = set(self._in_flight.values())
        unsent_blocks = (block for block in self._outbox.due(self._mirror) if block not in blocks_in_flight)
        window = 1 if self._probing else tuning.nstart
        free_slots = window - len(blocks_in_flight)
        for queued, block in islice(unsent_blocks, free_slots):
            self._token += 1
            self._in_flight[self._token] = queued, block
            path, payload = queued.item.push.request(block)
            ctx.send(ENDPOINT, Post(self._token, self._mirror, path, payload, tuning=tuning))

    def _on_response(self, ctx: Context, token: int, code: int) -> None:
        queued, block = self._in_flight.pop(token)
        # 2.04 confirms one block, and 2.01 the whole observation. Any other code is a failure.
        if code == CHANGED:
            blocks = queued.item.push.blocks
            self._answered = self._confirmed.add(self._mirror, queued.number, confirmed=1, parts=blocks)
        else:
            self._answered = code == CREATED
        if not self._answered:
            self._on_failure(ctx)
            return
        ctx.cancel_timer(_SILENCE)  # from here on, the endpoint reports a silent mirror
        self._progress += 1
        self._probing = False
        self._failures = self._pauses = 0
        if self._mirror_index == 0:
            self._next_return_interval = 1
        if code == CREATED:
            self._outbox.remove(ctx, queued)
        else:
            queued.item.missing_at(self._mirror).pop(block, None)
        self._fill_window(ctx)

    def _on_failure(self, ctx: Context) -> None:
        self._give_up(ctx)
        # Try again at once, and pause only after every mirror has failed.
        if self._failures < len(self._config.mirrors):
            self._begin(ctx)
        else:
            self._failures = 0
            ctx.set_timer(_RETRY, self._retry.pause_s(self._pauses, ctx.rng))
            self._pauses += 1

    def _give_up(self, ctx: Context) -> None:
        """End a failed attempt, and choose the mirror for the next."""
        answered = self._answered
        self._end(ctx)
        if answered:
            return
        self._probing = True
        ctx.emit(SessionChanged("disconnected", self._mirror))
        if self._mirror_index == 0:
            self._connections_until_return = self._next_return_interval
            self._next_return_interval = min(2 * self._next_return_interval, RETURN_CONNECTIONS_MAX)
        self._mirror_index = (self._mirror_index + 1) % len(self._config.mirrors)
        self._failures += 1

    def _end(self, ctx: Context) -> None:
        if self._in_flight:
            ctx.send(ENDPOINT, Abandon(self._mirror))
            self._in_flight.clear()
        self._sending = self._answered = False
        ctx.cancel_timer(_SILENCE)
