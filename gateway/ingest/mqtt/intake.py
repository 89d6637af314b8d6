"""Decodes MQTT messages, and offers their readings to the gateway node until all of them are durable."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from functools import cache, partial
from hashlib import blake2b
from itertools import count
from typing import NamedTuple

import msgspec
from msgspec.structs import astuple, replace

from edge.observation import Observation, ObservationId
from edge.sink import SAMPLE_BYTES_MAX, UNREADABLE, Busy, Kept, Unreadable
from gateway.delivery.undated import needs_shared_date
from gateway.ingest.mqtt.repeats import Compared, Done, Repeats
from gateway.ingest.mqtt.topics import COMMANDS
from gateway.ingest.subjects import NO_READING, empty_report, refusal_report, subject_of
from gateway.messages import (
    NODE,
    Ignored,
    Judged,
    Offered,
    Repeatable,
    Skipped,
    Subject,
    Undated,
    Unidentified,
)
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import Source, repeats_setting
from gateway.observations.validation import Limits, size_error
from kv.client import Client
from underlay.node import Context, Timer, address

NAME = "mqtt"
"""The name of the node and of the ingest endpoint."""
STORE_LANES = 16
"""How many commands the node can have in the store at once."""
MESSAGE_OVERHEAD_BYTES = 1024
_OFFER_AGAIN = "offer-again"
_RETRY_S_MIN = 0.05
_HEADER_BYTES = 4096
"""Room for a message's topic and properties."""


def packet_bytes_max(limits: Limits) -> int:
    return limits.message_bytes_max + _HEADER_BYTES


def too_large(size_bytes: int, limits: Limits) -> str:
    return (
        f"a message has {size_bytes} bytes and the limit is {limits.payload_bytes_max}"
        " (see ingest.payload_bytes in cluster.toml)"
    )


class Origin(Enum):
    """What the connection reveals about a message's age."""

    LIVE = auto()
    BRIDGE_RETAINED = auto()
    """Live, but the bridge that sent it will replay it."""
    BRIDGE_REPLAY = auto()
    """A replay if it equals the last retained message of its topic (`edge.mqtt.bridge_replay`)."""
    SUBSCRIPTION = auto()
    """Retained from before our subscription. It may be of any age, so a reading needs a time of its own."""


class Stamp(msgspec.Struct, frozen=True, array_like=True):
    """The times and the number that the readings of one message were given.

    A reading without a time of its own gets that of its arrival, which is part of its key. A redelivered
    message must get the same times again, or its readings would be stored twice.
    """

    digest: bytes
    times_s: tuple[float, ...]
    number: int | None = None


class Contents(NamedTuple):
    """A decoded message. Without a topic, it is neither counted as ignored nor compared with others."""

    digest: bytes = b""
    topic: str = ""
    origin: Origin = Origin.LIVE
    observations: tuple[Observation, ...] = ()
    unreadable: Unreadable | None = None
    number: int | None = None
    """The sequence number for `Unidentified` readings. With None, each gateway gives them its own."""
    truncated: bool = False
    """The message was too large to be received, so `unreadable` only reports it."""
    subject: Subject = Subject()
    sample: bytes = b""
    nulls: tuple[Observation, ...] = ()

    @property
    def payload_sizes(self) -> list[int]:
        if self.unreadable:
            return [len(self.unreadable.sample)]
        return [len(observation.payload) for observation in self.observations]

    @property
    def largest_bytes(self) -> int:
        return max(self.payload_sizes, default=0)

    def size_error(self, limits: Limits) -> str:
        """Why the message is too large to be kept, or an empty string."""
        if self.largest_bytes > limits.payload_bytes_max:
            return too_large(self.largest_bytes, limits)
        for observation in self.observations:
            problem = size_error(observation, len(observation.encode()), limits)
            if problem:
                return problem
        return ""

    def numbered(self) -> tuple[Observation, ...]:
        """The observations, with the message's number for those that have no identity of their own.

        A picture stays `Unidentified`, so that the gateway recognises a retry by its content.
        """
        if self.number is None:
            return tuple(self.observations)
        numbered = []
        for observation in self.observations:
            if isinstance(observation, Unidentified) and not needs_shared_date(observation):
                numbered_id = ObservationId(observation.id.device, self.number)
                fields_after_id = astuple(observation)[1:]
                observation = Observation(numbered_id, *fields_after_id)
            numbered.append(observation)
        return tuple(numbered)

    def stamp(self) -> Stamp:
        times_s: list[float] = []
        for observation in self.observations:
            if isinstance(observation, Repeatable):
                times_s.append(observation.t_gen)
            else:
                times_s.append(observation.t_event)
        return Stamp(self.digest, tuple(times_s), self.number)

    def redelivered(self, first: Stamp | None) -> Contents:
        """These contents with the times of `first`, if that is the stamp of the same message."""
        if first is None:
            return self
        is_same_message = first.digest == self.digest and len(first.times_s) == len(self.observations)
        if not is_same_message:
            return self
        observations: list[Observation] = []
        for observation, time_s in zip(self.observations, first.times_s, strict=True):
            if isinstance(observation, Repeatable):
                observations.append(replace(observation, t_gen=time_s))
            else:
                observations.append(replace(observation, t_event=time_s))
        return self._replace(observations=tuple(observations), number=first.number)


class Intake:
    """Decodes messages and submits their readings, as a component of a node.

    The node must forward the gateway's replies and the timers, and must limit how much it submits.
    """

    def __init__(
        self, sources: Sequence[Source], client: Client[Context], *, orders_states: bool = True
    ) -> None:
        self._all_sources = sources
        any_sets_repeats = any(source.repeats for source in sources)
        self._sources = sources if any_sets_repeats else ()
        """Empty if no source sets `repeats`, which saves a search for each message."""
        self._decoder_of = cache(
            lambda _device: Decoder(sources, own_topics=COMMANDS, orders_states=orders_states)
        )
        """One decoder per device token, so that a device cannot change the state of another's series."""
        self._repeats = Repeats(client)
        self._tokens = count()
        self._pending: dict[int, tuple[Offered | Unreadable, Done]] = {}
        self.waiting_bytes = 0
        """Roughly the memory of the messages that are not durable yet."""

    def read(
        self,
        ctx: Context,
        topic: str,
        payload: bytes,
        origin: Origin = Origin.LIVE,
        device: str | None = None,
        *,
        is_unheard: bool = False,
    ) -> Contents:
        """Decode a message.

        Args:
            device: set if the sender logged in with a device's token.
            is_unheard: it will be acknowledged, but neither a source nor a subscriber takes its topic.
        """
        subject = subject_of(self._all_sources, topic, device)
        decoder = self._decoder_of(device)
        digest = blake2b(topic.encode() + b"\0", digest_size=8)
        digest.update(payload)
        decode = decoder.retained if origin is Origin.SUBSCRIPTION else decoder.by_topic
        try:
            observations = decode(topic, payload, ctx.now, ctx.unix_now)
        except msgspec.DecodeError as error:
            report = refusal_report(NAME, topic, subject, error, payload)
            return Contents(digest.digest(), topic, origin, unreadable=report)
        if origin is Origin.SUBSCRIPTION:
            observations = [
                observation for observation in observations if not isinstance(observation, Undated)
            ]
        elif not observations:
            if decoder.is_repeat(topic, payload):
                return Contents()
            is_read = decoder.reads(topic)
            # Under a topic without readings, an empty message only deletes a retained one.
            if is_read or (is_unheard and payload):
                report = empty_report(NAME, topic, subject, payload, is_read=is_read)
                return Contents(digest.digest(), topic, origin, unreadable=report)
        return Contents(
            digest.digest(),
            topic,
            origin,
            tuple(observations),
            subject=subject,
            sample=payload[:SAMPLE_BYTES_MAX],
            nulls=decoder.nulls(topic, payload, ctx.unix_now) if observations else (),
        )

    def refusal(self, topic: str, reason: str, payload: bytes, device: str | None = None) -> Unreadable:
        """Report a message that is refused for its size or its token."""
        return refusal_report(NAME, topic, subject_of(self._all_sources, topic, device), reason, payload)

    def submit(self, ctx: Context, contents: Contents, done: Done) -> None:
        """Call `done` when the contents are durable, as readings or dead letters."""
        if not contents.observations and not contents.unreadable:
            if contents.topic:
                ctx.send(address(ctx.device, NODE), self._why_empty(contents))
            done(ctx)
            return
        size_bytes = sum(contents.payload_sizes) + MESSAGE_OVERHEAD_BYTES
        self.waiting_bytes += size_bytes

        def finished(ctx: Context) -> None:
            self.waiting_bytes -= size_bytes
            done(ctx)

        repeats = repeats_setting(self._sources, contents.topic) if contents.topic else None
        # Only a source that drops repeats, or a bridge's retained message, needs the topic's last hash.
        if repeats != "drop" and contents.origin in (Origin.LIVE, Origin.SUBSCRIPTION):
            self._store(contents, ctx, finished)
            return
        digest = contents.digest
        if contents.unreadable:
            # The suffix lets a replayed dead letter be stored once a corrected source can decode it.
            digest += b"dead"
        if contents.origin is Origin.BRIDGE_REPLAY:
            skip_repeat = repeats != "keep"
        else:
            skip_repeat = repeats == "drop"
        message = Compared(
            digest=digest,
            skip_repeat=skip_repeat,
            store=partial(self._store, contents),
            done=finished,
        )
        self._repeats.submit(ctx, contents.topic, message)

    def on_message(self, ctx: Context, message: Judged | Kept | Busy) -> None:
        match message:
            case Kept(report_id):
                self._finish(ctx, int(report_id.removeprefix(UNREADABLE)))
            case Busy(report_id, retry_after_s):
                self._offer_later(ctx, int(report_id.removeprefix(UNREADABLE)), retry_after_s)
            case Judged(token, decisions):
                offer, done = self._pending[token]
                assert isinstance(offer, Offered)
                pairs = zip(offer.observations, decisions, strict=True)
                refused = tuple(observation for observation, decision in pairs if decision.outcome == "busy")
                if refused:
                    # Only the refused observations are offered again.
                    self._pending[token] = replace(offer, observations=refused), done
                    self._offer_later(ctx, token, max(decision.retry_after_s for decision in decisions))
                else:
                    self._finish(ctx, token)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Returns whether the timer was this object's."""
        match timer:
            case (name, int(token)) if name == _OFFER_AGAIN:
                self._offer(ctx, token)
                return True
        return self._repeats.on_timer(ctx, timer)

    def _why_empty(self, contents: Contents) -> Ignored | Skipped:
        if not self._decoder_of(None).reads(contents.topic):
            return Ignored(contents.topic)
        if contents.origin is Origin.SUBSCRIPTION:
            return Skipped(contents.topic, "the retained message has no reading with a time of its own")
        return Skipped(contents.topic, NO_READING)

    def _store(self, contents: Contents, ctx: Context, done: Done) -> None:
        token = next(self._tokens)
        if contents.unreadable:
            self._pending[token] = replace(contents.unreadable, id=f"{UNREADABLE}{token}"), done
        else:
            offer = Offered(
                token, NAME, contents.numbered(), contents.subject, contents.sample, nulls=contents.nulls
            )
            self._pending[token] = offer, done
        self._offer(ctx, token)

    def _offer(self, ctx: Context, token: int) -> None:
        offer, _ = self._pending[token]
        ctx.send(address(ctx.device, NODE), offer)

    def _offer_later(self, ctx: Context, token: int, delay_s: float) -> None:
        ctx.set_timer((_OFFER_AGAIN, token), max(_RETRY_S_MIN, delay_s))

    def _finish(self, ctx: Context, token: int) -> None:
        _, done = self._pending.pop(token)
        done(ctx)
