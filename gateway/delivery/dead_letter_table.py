"""The gateway's table of the newest dead letters, with their first bytes.

Each letter has a *source*: its device, or else its topic or address. One source cannot displace the others,
in the table or in a listing of it.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from edge.observation import Observation
from edge.sink import SAMPLE_BYTES_MAX
from gateway.delivery.reading_values import one_line
from gateway.letter_listing import choose_fairly
from gateway.messages import DeadLetter, DeadLetters
from gateway.observations.formats.redaction import with_hidden_credentials
from gateway.observations.readings import whole_value
from underlay.store import Store

KEPT_MAX = 1000
_TEXT_MAX = 256
"""Characters saved of an id, a sender, a topic or a reason."""
PREFIX = b"d"
_END = b"e"
_BINARY = "(binary data)"


class _Entry(NamedTuple):
    number: int
    source: str
    device: str
    total: int
    """The letter's `count`."""


class DeadLetterTable:
    """The letters are in the node's durable store. Methods write to it in the calling handler."""

    def __init__(self) -> None:
        self._by_source: dict[str, deque[_Entry]] = {}
        """Oldest first."""
        self._size = 0
        self._last_number = 0

    def load(self, store: Store) -> None:
        """Rebuild the index after a restart."""
        for key, data in store.scan(PREFIX, _END):
            self._enter(int.from_bytes(key[len(PREFIX) :], "big"), _decode(data))

    def add(self, store: Store, letter: DeadLetter) -> None:
        """Save a truncated letter, and evict one if the table is full."""
        letter = truncated(letter)
        earlier = self._by_source.get(letter.source)
        if earlier:
            letter = replace(letter, count=earlier[-1].total + 1)
        number = self._last_number + 1
        store.put(_key(number), msgspec.msgpack.encode(letter))
        self._enter(number, letter)
        if self._size > KEPT_MAX:
            self._evict(store)

    def newest(self, store: Store, wanted: DeadLetters) -> tuple[DeadLetter, ...]:
        """Return letters, newest first. Hide any credentials that earlier releases saved."""
        entries = sorted((entry for own in self._by_source.values() for entry in own), reverse=True)
        encoded = (store.get(_key(entry.number)) for entry in choose_fairly(entries, wanted))
        letters = (without_credentials(_decode(data)) for data in encoded if data is not None)
        return tuple(replace(letter, message=message_text(letter)) for letter in letters)

    def _evict(self, store: Store) -> None:
        """Delete the oldest letter of the source that has the most.

        Among equals, a source without a device loses, because one client can use any number of topics.
        """
        own = max(self._by_source.values(), key=lambda own: (len(own), not own[0].device, -own[0].number))
        oldest = own.popleft()
        store.delete(_key(oldest.number))
        self._size -= 1
        if not own:
            del self._by_source[oldest.source]

    def _enter(self, number: int, letter: DeadLetter) -> None:
        entry = _Entry(number, letter.source, letter.device, letter.count)
        self._by_source.setdefault(entry.source, deque()).append(entry)
        self._size += 1
        self._last_number = number


def truncated(letter: DeadLetter) -> DeadLetter:
    """Truncate the fields whose length the sender controls."""
    return replace(
        letter,
        id=letter.id[:_TEXT_MAX],
        reason=letter.reason[:_TEXT_MAX],
        sender=letter.sender[:_TEXT_MAX],
        device=letter.device[:_TEXT_MAX],
        topic=letter.topic[:_TEXT_MAX],
        sample=letter.sample[:SAMPLE_BYTES_MAX],
    )


def without_credentials(letter: DeadLetter) -> DeadLetter:
    if letter.id:  # It was decoded, which has masked them.
        return letter
    return replace(letter, sample=with_hidden_credentials(letter.sample, letter.topic))


def message_text(letter: DeadLetter) -> str:
    """A truncated letter's input as one line for people. Of an observation, that is its payload."""
    try:
        if letter.id:
            value = whole_value(Observation.decode(letter.sample).payload)
            return one_line(msgspec.json.encode(value).decode())
        return one_line(letter.sample.decode())
    except UnicodeDecodeError as error:
        is_cut_within_character = not letter.id and error.end == SAMPLE_BYTES_MAX
        return one_line(letter.sample[: error.start].decode()) if is_cut_within_character else _BINARY
    except msgspec.DecodeError:
        return _BINARY


def sample_text(topic: str, sample: bytes) -> str:
    """The first bytes of any message as one line for people, without credentials."""
    letter = DeadLetter(at=0.0, door="", id="", reason="", sample=sample, topic=topic)
    return message_text(without_credentials(letter))


def _decode(data: bytes) -> DeadLetter:
    return msgspec.msgpack.decode(data, type=DeadLetter)


def _key(number: int) -> bytes:
    return PREFIX + number.to_bytes(8, "big")
