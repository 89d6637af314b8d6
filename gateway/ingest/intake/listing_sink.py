"""Lets the dashboard show the devices and latest readings of a sink that has no gateway."""

from __future__ import annotations

from collections.abc import Callable

from edge.observation import DEAD_LETTERS, Observation, Observed
from edge.sink import stored_observations
from gateway.devices.problems import RECENT_S, judge
from gateway.devices.registry import Registry
from gateway.messages import (
    Answer,
    Ask,
    ConfirmLatest,
    DeadLetters,
    DestinationStates,
    Devices,
    Fetch,
    IgnoredTopics,
    RouteStates,
    StorageState,
)
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.store import Abridged

NEEDS_TIER = "this needs a storage tier: add [storage] to the spec, or --set storage.kind=paxos"


class ListingSink(Node):
    """Wraps a sink node, and answers the questions that a gateway would answer from its registry."""

    protocol = Protocol("sink")

    def __init__(self, make_sink: Callable[[], Node]) -> None:
        self._sink = make_sink()
        self._registry = Registry()
        self._latest: dict[tuple[str, str], Observation] = {}
        """By device and kind. A simulated disk may keep only the size of a picture."""

    def on_start(self, ctx: Context) -> None:
        self._sink.on_start(ctx)
        for key, data in stored_observations(ctx):
            observation = Observation.decode(data)
            if not isinstance(data, Abridged) and observation.id.device != DEAD_LETTERS:
                self._registry.found(observation, key, ctx.now, ctx.unix_now, len(data))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._sink.on_timer(ctx, timer)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._registry.update_clock(ctx.now, ctx.unix_now)
        if isinstance(message, Ask):
            ctx.send(sender, self._answer(ctx, message))
        elif isinstance(message, Observed):
            key = message.observation.key()
            was_stored = ctx.store.get(key) is not None
            self._sink.on_message(ctx, sender, message)
            self._count(ctx, message.observation, was_stored=was_stored)
        else:
            self._sink.on_message(ctx, sender, message)

    def _count(self, ctx: Context, observation: Observation, *, was_stored: bool) -> None:
        device, key = observation.id.device, observation.key()
        if was_stored:
            self._registry.repeated(observation, ctx.now)
        elif ctx.store.get(key) is None:
            self._registry.refused(device, ctx.now)
        else:
            self._registry.kept(observation, len(observation.encode()), ctx.now, observation.t_gen)
            entry = self._registry.entry(device, observation.kind)
            if entry is not None and entry.latest.key == key:
                self._latest[device, observation.kind] = observation

    def _answer(self, ctx: Context, ask: Ask) -> Answer:
        match ask.question:
            case Devices():
                return Answer(ask.token, judge(self._registry.states(ctx.now), RECENT_S))
            case Fetch(key):
                return Answer(ask.token, self._fetch(ctx, key))
            case ConfirmLatest():
                return Answer(ask.token)
            case RouteStates() | DestinationStates() | DeadLetters() | IgnoredTopics() | StorageState():
                return Answer(ask.token, ())
            case _:
                return Answer(ask.token, problem=NEEDS_TIER)

    def _fetch(self, ctx: Context, key: bytes) -> Observation | None:
        data = None if key.startswith(b"job:") else ctx.store.get(key)
        if data is None:
            return None
        if isinstance(data, Abridged):
            return next((latest for latest in self._latest.values() if latest.key() == key), None)
        return Observation.decode(data)
