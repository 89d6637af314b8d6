"""Decodes MQTT messages, and offers their readings to the gateway node until all of them are durable."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from itertools import count
from typing import NamedTuple

import msgspec
from msgspec.structs import astuple, replace

from edge.observation import Observation, ObservationId
from edge.sink import SAMPLE_BYTES_MAX, UNREADABLE, Kept, Unreadable
from gateway.formats.decoder import Decoder
from gateway.formats.source import Source
from gateway.messages import NODE, Judged, Offered, Undated, Unidentified
from underlay.node import Context, Timer, address

NAME = "mqtt"
"""The name of the node and of the ingest endpoint."""
_OFFER_AGAIN = "offer-again"
_RETRY_S_MIN = 0.05
_TOPIC_CHARS_MAX = 256

Done = Callable[[Context], None]


class Stamp(msgspec.Struct, frozen=True, array_like=True):
    """The times and the number that the readings of one message were given.

    A reading without a time of its own gets that of its arrival, which is part of its key. A redelivered
    message must get the same times again, or its readings would be stored twice.
    """

    digest: bytes
    times_s: tuple[float, ...]
    number: int | None = None


class Contents(NamedTuple):
    """A decoded message."""

    digest: bytes
    observations: tuple[Observation, ...] = ()
    unreadable: Unreadable | None = None
    number: int | None = None
    """The sequence number for `Unidentified` readings. With None, each gateway gives them its own."""

    def numbered(self) -> tuple[Observation, ...]:
        return tuple(
            Observation(ObservationId(each.id.device, self.number), *astuple(each)[1:])
            if self.number is not None and isinstance(each, Unidentified)
            else each
            for each in self.observations
        )

    def stamp(self) -> Stamp:
        return Stamp(self.digest, tuple(each.t_event for each in self.observations), self.number)

    def redelivered(self, first: Stamp | None) -> Contents:
        """These contents with the times of `first`, if that is the stamp of the same message."""
        if first is None or (first.digest, len(first.times_s)) != (self.digest, len(self.observations)):
            return self
        pairs = zip(self.observations, first.times_s, strict=True)
        observations = tuple(replace(each, t_event=time_s) for each, time_s in pairs)
        return self._replace(observations=observations, number=first.number)


class Intake:
    """Part of a node, which must pass on `Judged`, `Kept` and its timers, and bound what it submits."""

    def __init__(self, sources: Sequence[Source]) -> None:
        self._decoder = Decoder(sources)
        self._tokens = count()
        self._pending: dict[int, tuple[tuple[Observation, ...], Done]] = {}

    def read(self, ctx: Context, topic: str, payload: bytes, *, retained: bool = False) -> Contents:
        """Of a `retained` message, which may be of any age, only readings with their own time are kept."""
        digest = blake2b(topic.encode() + b"\0" + payload, digest_size=8).digest()
        decode = self._decoder.retained if retained else self._decoder.by_topic
        try:
            found = decode(topic, payload, ctx.now, ctx.unix_now)
        except msgspec.DecodeError as error:
            report = Unreadable(NAME, topic[:_TOPIC_CHARS_MAX], str(error), payload[:SAMPLE_BYTES_MAX])
            return Contents(digest, unreadable=report)
        return Contents(digest, tuple(each for each in found if not (retained and isinstance(each, Undated))))

    def submit(self, ctx: Context, contents: Contents, done: Done) -> None:
        """Call `done` when the contents are durable, as readings or dead letters."""
        token = next(self._tokens)
        self._pending[token] = contents.numbered(), done
        if contents.unreadable:
            ctx.send(address(ctx.device, NODE), replace(contents.unreadable, id=f"{UNREADABLE}{token}"))
        elif contents.observations:
            self._offer(ctx, token)
        else:
            self._finish(ctx, token)

    def on_message(self, ctx: Context, message: Judged | Kept) -> None:
        if isinstance(message, Kept):
            self._finish(ctx, int(message.id.removeprefix(UNREADABLE)))
            return
        observations, done = self._pending[message.token]
        pairs = zip(observations, message.decisions, strict=True)
        if refused := tuple(each for each, decision in pairs if decision.outcome == "busy"):
            self._pending[message.token] = refused, done
            delay_s = max(_RETRY_S_MIN, *(each.retry_after_s for each in message.decisions))
            ctx.set_timer((_OFFER_AGAIN, message.token), delay_s)
        else:
            self._finish(ctx, message.token)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Returns whether the timer was this object's."""
        match timer:
            case (name, int(token)) if name == _OFFER_AGAIN:
                self._offer(ctx, token)
                return True
        return False

    def _offer(self, ctx: Context, token: int) -> None:
        observations, _ = self._pending[token]
        ctx.send(address(ctx.device, NODE), Offered(token, NAME, observations))

    def _finish(self, ctx: Context, token: int) -> None:
        _, done = self._pending.pop(token)
        done(ctx)
