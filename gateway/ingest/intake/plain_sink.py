"""The sink of a live network without a storage tier. It judges its input as a gateway does.

Dead letters have the gateway's form too (`dead_letters`), and lie on the disk beside the readings.

A *dead letter* is rejected input with the reason. Its *door* is the endpoint through which it came.
"""

from __future__ import annotations

from itertools import count

import msgspec
from msgspec.structs import replace

from edge.observation import DEAD_LETTERS, Arrived, Observation, ObservationId, Observed
from edge.sink import SAMPLE_BYTES_MAX, Sink, Unreadable
from gateway.delivery.dead_letters import Wrapped
from gateway.delivery.routing.names import DEAD_LETTER
from gateway.events import DeadLettered
from gateway.ingest_log import IngestLog
from gateway.messages import Undated
from gateway.observations.duplicates import Duplicates
from gateway.observations.formats.redaction import with_hidden_credentials
from gateway.observations.times import on_gateway_clock
from gateway.observations.validation import Limits, validation_error
from underlay.messages import Message
from underlay.node import Address, Context


class ValidatingSink(Sink):
    """Stores each input before it is acknowledged: as a reading if it is valid, and else as a dead letter."""

    def __init__(self, limits: Limits | None = None) -> None:
        super().__init__()
        self._limits = limits or Limits()
        self._duplicates = Duplicates()
        self._log = IngestLog(enabled=True)
        self._letter_numbers = count(1)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation):
                _, _, door = sender.rpartition("/")
                message = Arrived(self._judged(ctx, door, observation), alias=message.receipt)
            case Unreadable(door, origin, reason, payload, observation_id):
                sample = with_hidden_credentials(payload)
                letter = Wrapped(door=door, id="", reason=reason, sample=sample, sender=origin)
                message = Arrived(self._dead_letter(ctx, letter), alias=observation_id)
        super().on_message(ctx, sender, message)

    def _judged(self, ctx: Context, door: str, observation: Observation) -> Observation:
        """Return what to store for an observation."""
        data = observation.encode()
        generated_s = on_gateway_clock(observation.t_gen, ctx.now, ctx.unix_now)
        problem = validation_error(replace(observation, t_gen=generated_s), len(data), ctx.now, self._limits)
        if problem:
            letter = Wrapped(door=door, id=str(observation.id), reason=problem, sample=data, sender="")
            return self._dead_letter(ctx, letter)
        if isinstance(observation, Undated):
            return self._dated(observation)
        return observation

    def _dated(self, observation: Observation) -> Observation:
        """Give a retry the time of its first arrival, and so the same key."""
        first_s = self._duplicates.first_arrival_s(observation)
        if first_s is not None:
            return replace(observation, t_event=first_s)
        self._duplicates.add(observation, observation.exact_fingerprint(), undated=True)
        return observation

    def _dead_letter(self, ctx: Context, letter: Wrapped) -> Observation:
        """Log a dead letter, and wrap it in an observation.

        The sequence numbers start again after a restart. That is safe, because a sink overwrites nothing.
        """
        self._log.dead_letter(ctx, letter.door, letter.sender or letter.id, letter.reason)
        ctx.emit(DeadLettered(letter.id[:SAMPLE_BYTES_MAX], letter.reason[:SAMPLE_BYTES_MAX]))
        return Observation(
            id=ObservationId(DEAD_LETTERS, next(self._letter_numbers)),
            kind=DEAD_LETTER,
            t_event=ctx.unix_now,
            t_gen=ctx.now,
            payload=msgspec.msgpack.encode(letter),
        )
