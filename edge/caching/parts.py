"""Splits a log entry into parts, and joins them again.

A block-wise transfer (RFC 7959) takes a round trip for each block, and a cache passes the body on only when
it has all of it. A part is instead a resource of its own, `/<device>/log/<position>/<part>`, which fits in
one datagram and never changes. A subscriber asks for many at once, and each cache passes a part on as soon as
it comes. Caches need not know about parts, and a transfer that fails over to another cache loses none.

Part 0 is the entry with only the beginning of its payload, followed by the number of parts. The others are
the following bytes of the payload. All parts of an entry have the same ETag.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from math import ceil

import msgspec

from edge.caching.log import Entry
from edge.coap.messages import Path
from edge.coap.packets import BLOCK_BYTES
from edge.observation import PAYLOAD_BYTES_MAX, Observation

PART_BYTES_MIN = 64
PARTS_MAX = PAYLOAD_BYTES_MAX // PART_BYTES_MIN


class _FirstPart(msgspec.Struct, frozen=True, array_like=True):
    position: int
    oldest: int
    observation: Observation
    parts: int


def part_count(observation: Observation, part_bytes: int) -> int:
    return max(1, ceil(len(observation.payload) / part_bytes))


def part_of(entry: Entry, number: int, part_bytes: int = BLOCK_BYTES) -> bytes | None:
    """The payload of part `number`, or None if the entry has no such part."""
    assert entry.observation is not None
    start = number * part_bytes
    piece = entry.observation.payload[start : start + part_bytes]
    if number != 0:
        return piece or None
    beginning = msgspec.structs.replace(entry.observation, payload=piece)
    parts = part_count(entry.observation, part_bytes)
    return msgspec.msgpack.encode(_FirstPart(entry.position, entry.oldest, beginning, parts))


def whole_entries(payloads: Mapping[Path, bytes]) -> Iterator[bytes]:
    """Yield the first bytes of each log entry whose parts are all among these cached responses."""
    for path, payload in payloads.items():
        match path:
            # The head of a log and a whole entry each take one response.
            case (_, "log") | (_, "log", _):
                yield payload[:BLOCK_BYTES]
            case (feed, "log", position, "0"):
                with suppress(msgspec.DecodeError):
                    later_parts = PartialEntry(payload, etag=None).missing
                    if all((feed, "log", position, str(part)) in payloads for part in later_parts):
                        yield payload


def continues_entry(path: Path) -> bool:
    """Whether `path` is `/<device>/log/<position>/<part>` for a part other than 0."""
    match path:
        case (_, "log", _, part):
            return part != "0"
    return False


class PartialEntry:
    """Reassembles an entry, starting from its part 0. Invalid parts raise msgspec.DecodeError."""

    def __init__(self, payload: bytes, etag: bytes | None) -> None:
        try:
            self._first = msgspec.msgpack.decode(payload, type=_FirstPart)
        except (UnicodeDecodeError, RecursionError) as error:  # msgspec does not wrap these
            raise msgspec.DecodeError(str(error)) from error
        if not 1 <= self._first.parts <= PARTS_MAX:
            raise msgspec.DecodeError(f"an entry has 1 to {PARTS_MAX} parts, not {self._first.parts}")
        self.kind = self._first.observation.kind
        self._etag = etag
        self._pieces = {0: self._first.observation.payload}
        self.missing = dict.fromkeys(range(1, self._first.parts))
        """The numbers of the parts that have not arrived, in ascending order."""

    @property
    def id(self) -> str:
        return str(self._first.observation.id)

    def add(self, number: int, payload: bytes, etag: bytes | None) -> None:
        if etag != self._etag or not 0 < len(payload) <= BLOCK_BYTES:
            raise msgspec.DecodeError(f"part {number} does not belong to entry {self._first.position}")
        self.missing.pop(number, None)
        self._pieces[number] = payload

    def whole(self) -> Entry:
        """The entry, once no part is missing."""
        first = self._first
        payload = b"".join(self._pieces[number] for number in range(first.parts))
        observation = msgspec.structs.replace(first.observation, payload=payload)
        return Entry(first.position, first.oldest, observation)
