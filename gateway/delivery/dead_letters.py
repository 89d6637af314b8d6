"""Dead letters: input that cannot be stored as an observation, saved with the reason.

A gateway that serves real senders wraps each letter that it acknowledges in an observation of the device
`DEAD_LETTERS`. From there on a letter needs nothing of its own: it is spooled, split into chunks, replicated,
backed up and expired like a photograph. Its sequence number tells retention whose it is (`letter_senders`).

Every gateway also has a table of the newest letters with their first bytes (`dead_letter_table`). An
experiment keeps no more than that, so that rejecting a flood puts no load on the store. Neither does a
service, for a sender that has used up its daily share of the store.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

import msgspec

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from gateway.delivery.confirmation import Admission
from gateway.delivery.dead_letter_table import DeadLetterTable, message_text, truncated, without_credentials
from gateway.delivery.routing.names import DEAD_LETTER, DROP, STORE
from gateway.delivery.routing.routes import Counts
from gateway.delivery.spool import Refusal
from gateway.delivery.writer import Writer
from gateway.events import DeadLettered
from gateway.ingest_log import IngestLog
from gateway.messages import DeadLetter, Decision, DeviceProblem
from gateway.observations.formats.forms import FORM_BYTES_MAX
from gateway.observations.validation import EVENT_S_MAX, PAYLOAD_LIMIT_DEFAULT
from gateway.storage.retention.letter_senders import letter_sequence
from underlay.node import Context
from underlay.support.bounded import BoundedMap

SHARE_BYTES = 16 * 2**20
"""How much of one source's letters a gateway puts into the store in a day. The last letter may exceed it."""
_SHARE_S = 86_400.0
_LETTER_OVERHEAD_BYTES = 256
_SOURCES_MAX = 10_000
_SENT = b"n:dead-letters"
"""Key of the sequence counter for wrapped letters."""
_NO_FINGERPRINT = b""
"""Returned for a letter that does not wait for the store."""


class _Usage(NamedTuple):
    """What a source has put into the store since a monotonic time."""

    since_s: float
    size_bytes: int = 0


class DeadLetterRouter:
    """Sends dead letters where `to` says: to a destination, to the table, or nowhere.

    Args:
        whole: keep all of the input. What goes to the table then also goes to the store.
    """

    def __init__(
        self, to: str, writers: Mapping[str, Writer], counts: Counts, log: IngestLog, *, whole: bool
    ) -> None:
        self.table = DeadLetterTable()
        self._to = to
        self._writers = writers
        self._counts = counts
        self._log = log
        self._whole = whole
        self._usage = BoundedMap[str, _Usage](_SOURCES_MAX)

    def admit(self, ctx: Context, letter: DeadLetter) -> Admission:
        """Keep input whose sender waits for a reply, or refuse it if there is no room."""
        if self._goes_whole(ctx, letter) and self._to != DROP:
            # A letter can be larger than a small spool, and must not be refused for ever.
            size_bytes = min(len(letter.sample), PAYLOAD_LIMIT_DEFAULT)
            refusal = self._refusal(ctx, STORE, DEAD_LETTERS, size_bytes)
            if refusal:
                self._counts.refused += 1
                return Admission(Decision(letter.id, "busy", refusal.reason, refusal.retry_after_s))
        fingerprint = self.keep(ctx, letter)
        return Admission(Decision(letter.id, "dead-letter", letter.reason), fingerprint)

    def keep(self, ctx: Context, letter: DeadLetter) -> bytes:
        """Keep input even if the spools are full. Returns its fingerprint if it waits for the store."""
        self._log.dead_letter(ctx, letter.door, letter.topic or letter.sender or letter.id, letter.reason)
        whole = self._goes_whole(ctx, letter)
        if whole:
            since_s, size_bytes = self._usage_of(ctx, letter)
            size_bytes += len(letter.sample) + _LETTER_OVERHEAD_BYTES
            self._usage.put(truncated(letter).source, _Usage(since_s, size_bytes))
        return self._route(ctx, letter, whole=whole)

    def note(self, ctx: Context, letter: DeadLetter) -> None:
        """Record the first bytes of input that is not acknowledged."""
        self._log.refused(ctx, letter.door, letter.topic or letter.sender, letter.reason)
        self._route(ctx, letter, whole=False)

    def on_returned(self, ctx: Context, destination: str, letter: DeadLetter) -> None:
        """Keep a dead letter that a destination has rejected. It must not go there again."""
        self.table.add(ctx.store, letter)
        if self._whole and destination != STORE:
            self._spool(ctx, STORE, _wrap(ctx, DEAD_LETTERS, letter))

    def _goes_whole(self, ctx: Context, letter: DeadLetter) -> bool:
        return self._whole and self._usage_of(ctx, letter).size_bytes < SHARE_BYTES

    def _usage_of(self, ctx: Context, letter: DeadLetter) -> _Usage:
        usage = self._usage.get(truncated(letter).source)
        if usage is None or ctx.now - usage.since_s >= _SHARE_S:
            return _Usage(ctx.now)
        return usage

    def _route(self, ctx: Context, letter: DeadLetter, *, whole: bool) -> bytes:
        letter = without_credentials(letter if whole else _beginning(letter))
        short = truncated(letter)
        ctx.emit(DeadLettered(short.id, short.reason))
        self._counts.matched += 1
        if self._to == DROP:
            return _NO_FINGERPRINT
        if self._to in self._writers:
            wrapped = _wrap(ctx, ctx.device, letter if whole else short)
            if not self._refusal(ctx, self._to, ctx.device, len(wrapped.encode())):
                self._spool(ctx, self._to, wrapped)
                return _NO_FINGERPRINT
        # The table also takes a letter for which the destination has no room.
        self.table.add(ctx.store, letter)
        if whole:
            return self._spool(ctx, STORE, _wrap(ctx, DEAD_LETTERS, letter))
        self._counts.written += 1
        return _NO_FINGERPRINT

    def _refusal(self, ctx: Context, destination: str, device: str, size_bytes: int) -> Refusal | None:
        spool = self._writers[destination].spool
        return spool.refusal(device, size_bytes, ctx.now, DEAD_LETTER, room_bytes=ctx.room_bytes)

    def _spool(self, ctx: Context, destination: str, wrapped: Observation) -> bytes:
        writer = self._writers[destination]
        fingerprint = wrapped.exact_fingerprint()
        writer.spool.add(ctx.store, wrapped, wrapped.encode(), ctx.now, DEAD_LETTER, fingerprint=fingerprint)
        writer.pump(ctx)
        return fingerprint


class Wrapped(msgspec.Struct, frozen=True, omit_defaults=True):
    """The payload of an observation that carries a dead letter."""

    door: str
    id: str
    reason: str
    sample: bytes
    sender: str
    device: str = ""
    topic: str = ""


def _wrap(ctx: Context, device: str, letter: DeadLetter) -> Observation:
    number = int.from_bytes(ctx.store.get(_SENT) or b"", "big") + 1
    ctx.store.put(_SENT, number.to_bytes(8, "big"))
    if device == DEAD_LETTERS:
        number = letter_sequence(number, truncated(letter).source)
    payload = Wrapped(
        letter.door, letter.id, letter.reason, letter.sample, letter.sender, letter.device, letter.topic
    )
    return Observation(
        id=ObservationId(device, number),
        kind=DEAD_LETTER,
        t_event=min(max(0.0, ctx.unix_now), EVENT_S_MAX),
        t_gen=letter.at,
        payload=msgspec.msgpack.encode(payload),
    )


def as_problem(letter: DeadLetter, kind: str, state: Literal["refused", "no-value"]) -> DeviceProblem:
    """Describe a letter as a problem of its device."""
    short = truncated(without_credentials(_beginning(letter)))
    return DeviceProblem(state, kind, short.at, short.reason, short.topic, message_text(short))


def _beginning(letter: DeadLetter) -> DeadLetter:
    """Cut a letter of which only the start is kept. Searching megabytes would hold up all senders."""
    return msgspec.structs.replace(letter, sample=letter.sample[:FORM_BYTES_MAX])
