"""Dead letters: input that cannot be stored as an observation, saved with the reason.

A gateway that serves real senders wraps each letter that it acknowledges in an observation of the device
`DEAD_LETTERS`. From there on a letter needs nothing of its own: it is spooled, split into chunks, replicated,
backed up and expired like a photograph.

Every gateway also has a table of the newest letters with their first bytes, for the dashboard. An experiment
keeps no more than that, so that rejecting a flood puts no load on the store.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import islice

import msgspec

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from edge.sink import SAMPLE_BYTES_MAX
from gateway.delivery.confirmation import Admission
from gateway.delivery.routing.routes import DEAD_LETTER, DROP, STORE, Counts
from gateway.delivery.spool import Refusal
from gateway.delivery.writer import Writer
from gateway.events import DeadLettered
from gateway.ingest_log import IngestLog
from gateway.messages import DeadLetter, Decision
from gateway.observations.formats.forms import FORM_BYTES_MAX
from gateway.observations.formats.redaction import with_hidden_credentials
from gateway.observations.validation import EVENT_S_MAX, PAYLOAD_LIMIT_DEFAULT
from underlay.node import Context
from underlay.store import Store

KEPT_MAX = 1000
_TEXT_MAX = 256
"""Characters saved of an id, a sender or a reason."""
PREFIX = b"d"
_END = b"e"
_SENT = b"n:dead-letters"
"""Key of the sequence counter for wrapped letters."""
_NO_FINGERPRINT = b""
"""Returned for a letter that does not wait for the store."""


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

    def admit(self, ctx: Context, letter: DeadLetter) -> Admission:
        """Keep input whose sender waits for a reply, or refuse it if there is no room."""
        if self._whole and self._to != DROP:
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
        self._log.dead_letter(ctx, letter.door, letter.sender or letter.id, letter.reason)
        return self._route(ctx, letter, whole=self._whole)

    def note(self, ctx: Context, letter: DeadLetter) -> None:
        """Record the first bytes of input that is not acknowledged."""
        self._log.refused(ctx, letter.door, letter.sender, letter.reason)
        self._route(ctx, letter, whole=False)

    def on_returned(self, ctx: Context, destination: str, letter: DeadLetter) -> None:
        """Keep a dead letter that a destination has rejected. It must not go there again."""
        self.table.add(ctx.store, letter)
        if self._whole and destination != STORE:
            self._spool(ctx, STORE, _wrap(ctx, DEAD_LETTERS, letter))

    def _route(self, ctx: Context, letter: DeadLetter, *, whole: bool) -> bytes:
        if not whole:  # Only its start is kept, and searching megabytes would hold up all senders.
            letter = msgspec.structs.replace(letter, sample=letter.sample[:FORM_BYTES_MAX])
        letter = _without_credentials(letter)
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


class DeadLetterTable:
    """The newest dead letters, in the node's durable store. Methods write to it in the calling handler.

    When it is full, the sender with the most letters loses its oldest, so that it cannot displace the others.
    """

    def __init__(self) -> None:
        self._sender_of: dict[int, str] = {}
        """The sender of each letter, by ascending number."""
        self._counts: Counter[str] = Counter()

    def load(self, store: Store) -> None:
        """Rebuild the index after a restart."""
        for key, data in store.scan(PREFIX, _END):
            number = int.from_bytes(key[len(PREFIX) :], "big")
            self._enter(number, _decode(data))

    def add(self, store: Store, letter: DeadLetter) -> None:
        """Save a truncated letter, and evict one if the table is full."""
        last_number = next(reversed(self._sender_of), 0)
        number = last_number + 1
        letter = truncated(letter)
        store.put(_key(number), msgspec.msgpack.encode(letter))
        self._enter(number, letter)
        if len(self._sender_of) > KEPT_MAX:
            self._evict(store)

    def newest(self, store: Store, limit: int) -> tuple[DeadLetter, ...]:
        """Return up to `limit` letters, newest first. Hide any credentials that earlier releases saved."""
        numbers = islice(reversed(self._sender_of), max(0, limit))
        encoded = (store.get(_key(number)) for number in numbers)
        return tuple(_without_credentials(_decode(data)) for data in encoded if data is not None)

    def _evict(self, store: Store) -> None:
        """Delete the oldest letter of the sender that has the most."""
        top_sender, _ = self._counts.most_common(1)[0]
        oldest = next(number for number, sender in self._sender_of.items() if sender == top_sender)
        store.delete(_key(oldest))
        del self._sender_of[oldest]
        self._counts[top_sender] -= 1
        if not self._counts[top_sender]:
            del self._counts[top_sender]

    def _enter(self, number: int, letter: DeadLetter) -> None:
        # An id is `DEVICE:SEQUENCE`. If it names no device, the letter is counted under its sender.
        device, _, _ = letter.id.rpartition(":")
        sender = device or letter.sender
        self._sender_of[number] = sender
        self._counts[sender] += 1


class Wrapped(msgspec.Struct, frozen=True):
    """The payload of an observation that carries a dead letter."""

    door: str
    id: str
    reason: str
    sample: bytes
    sender: str


def _wrap(ctx: Context, device: str, letter: DeadLetter) -> Observation:
    number = int.from_bytes(ctx.store.get(_SENT) or b"", "big") + 1
    ctx.store.put(_SENT, number.to_bytes(8, "big"))
    payload = Wrapped(letter.door, letter.id, letter.reason, letter.sample, letter.sender)
    return Observation(
        id=ObservationId(device, number),
        kind=DEAD_LETTER,
        t_event=min(max(0.0, ctx.unix_now), EVENT_S_MAX),
        t_gen=letter.at,
        payload=msgspec.msgpack.encode(payload),
    )


def truncated(letter: DeadLetter) -> DeadLetter:
    """Truncate the fields whose length the sender controls."""
    return msgspec.structs.replace(
        letter,
        id=letter.id[:_TEXT_MAX],
        reason=letter.reason[:_TEXT_MAX],
        sender=letter.sender[:_TEXT_MAX],
        sample=letter.sample[:SAMPLE_BYTES_MAX],
    )


def _without_credentials(letter: DeadLetter) -> DeadLetter:
    if letter.id:  # It was decoded, which has removed them.
        return letter
    return msgspec.structs.replace(letter, sample=with_hidden_credentials(letter.sample))


def _decode(data: bytes) -> DeadLetter:
    return msgspec.msgpack.decode(data, type=DeadLetter)


def _key(number: int) -> bytes:
    return PREFIX + number.to_bytes(8, "big")
