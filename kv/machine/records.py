"""The layout of a keyspace's records, and the types of their values.

| record | key | value |
|---|---|---|
| last revision that a pause aged, in a slot that has arrived | `A` slot | `kv.machine.refunds` |
| dates, once the lead was set | `D` | `kv.machine.dates` |
| doubt that a slot came with, and leaves with | `I` slot, `L` slot | `kv.machine.refunds` |
| an interrupted operation | `P`, `P` page | `kv.machine.progress` |
| references of sessions | `R` digest | count |
| session | `S` slot session | `Session` |
| session deadline | `T` time slot session | empty |
| slots in use | `U` page | flags of 256 slots |
| header | `m` | `Header` |
| small older versions | `p` page | last revision, and records that would be under `t` |
| compaction queue | `q` page | old versions and tombstones, in the order of deletion |
| references of versions | `r` digest | count |
| newest version | `s` slot `k` key | `Version` |
| older version | `t` slot key revision | `Version` |
| tombstone, in place of a newest version | `u` slot `k` key | `Version` |
| key counts | `v` page | numbers of 256 slots |
| last deletions | `w` page | revisions of 256 slots |
| key deadline | `x` time slot key | empty |
| newest versions that wait | `y` page | `kv.machine.overwrites` |
| expired key that release 0.6.0 has set aside | `z` time slot key | `Version` |

Slots take 2 bytes; revisions, sessions and times 8, all big-endian. Values are MessagePack. The header starts
with the layout number, and versions and sessions with their format number. A flush deletes all from `p` on.

A *blind* write replaces a value without reading the old one (`kv.machine.overwrites`). A *session* stores the
outcome of a client's last write, so that a retry is not executed twice (`kv.machine.sessions`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from kv.operations import Outcome

# The prefixes of the table above, in the same order.
AGED = b"A"
DATES = b"D"
INCOMING = b"I"
LEAVING = b"L"
PROGRESS = b"P"
SESSION_REFERENCES = b"R"
SESSION = b"S"
SESSION_DEADLINE = b"T"
USED = b"U"
HEADER = b"m"
RECENT = b"p"
QUEUE = b"q"
REFERENCES = b"r"
NEWEST = b"s"
OLDER = b"t"
TOMBSTONE = b"u"
COUNTS = b"v"
DELETIONS = b"w"
DEADLINE = b"x"
OVERWRITES = b"y"
ASIDE = b"z"

_LAYOUT = b"\x03"
"""Layout 2 lacks only the `y` records."""
_FORMAT = b"\x01"
_DIGEST_BYTES = 32


class Reference(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Refers to a large value that is stored outside the log (`kv.objects`)."""

    digest: bytes
    """SHA-256 of the content, 32 bytes."""
    size_bytes: int

    def encode(self) -> bytes:
        """Encode as an argument of `@SET`: the digest, then the size in 8 bytes."""
        return self.digest + self.size_bytes.to_bytes(8, "big")

    @classmethod
    def decode(cls, data: bytes) -> Reference:
        return cls(digest=data[:_DIGEST_BYTES], size_bytes=int.from_bytes(data[_DIGEST_BYTES:], "big"))


REFERENCE_BYTES = _DIGEST_BYTES + 8
Value = bytes | Reference


class Version(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key's value from one revision on; None is a tombstone."""

    revision: int
    expires_ms: int
    """Log time in milliseconds at which the key is deleted; 0: never."""
    value: Value | None
    previous: int | None = None
    """Revision of the version that this one replaced, or 0. None after a blind write, and in layout 1."""

    def is_live(self, now_ms: int) -> bool:
        """Whether it has a value that has not expired.

        An expired key can still be stored, if too many others expired with it.
        """
        expired = 0 < self.expires_ms <= now_ms
        return self.value is not None and not expired


class Header(msgspec.Struct, frozen=True, array_like=True):
    """The stored counters of a `Keyspace`. That class documents the fields."""

    revision: int = 0
    now_ms: int = 0
    flushed: int = 0
    arrived: int = 0
    queue: tuple[int, int, int] = (0, 0, 0)
    upgrade_from: bytes = b""


class _Status(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """A string in a list."""

    text: str


class _List(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """A list in an outcome. The tag distinguishes it from a `Reference`."""

    items: list[bytes | int | Reference | _Status | _List | None]


class Session(msgspec.Struct, frozen=True, array_like=True):
    """A session's latest operation in a slot. Its outcome has either a result or a status such as "OK"."""

    sequence: int
    time_ms: int
    result: bytes | int | Reference | _List | None
    status: str
    failure: str

    @classmethod
    def of(cls, sequence: int, time_ms: int, outcome: Outcome) -> Session:
        if isinstance(outcome.value, str):
            return cls(sequence, time_ms, result=None, status=outcome.value, failure=outcome.failure)
        return cls(sequence, time_ms, result=_tagged(outcome.value), status="", failure=outcome.failure)

    @property
    def outcome(self) -> Outcome:
        return Outcome(self.status or _untagged(self.result), self.failure)


_encode = msgspec.msgpack.Encoder().encode
# Every encoded `Reference` starts with these bytes: the array header, the tag and the digest's header.
_REFERENCE_START = _encode(Reference(bytes(_DIGEST_BYTES), size_bytes=0))[:4]
_decode_version = msgspec.msgpack.Decoder(Version).decode
_decode_session = msgspec.msgpack.Decoder(Session).decode


def newest_key(slot: int, key: bytes) -> bytes:
    return b"s%bk%b" % (slot.to_bytes(2), key)


def tombstone_key(newest: bytes) -> bytes:
    """The key of a tombstone. Tombstones have their own prefix, so that they do not slow down scans."""
    return TOMBSTONE + newest[1:]


def older_key(slot: int, key: bytes, revision: int) -> bytes:
    return b"t%b%b%b" % (slot.to_bytes(2), key, revision.to_bytes(8))


def shifted_deadline(expires_ms: int, shift_ms: int) -> int:
    """A deadline on a clock that is `shift_ms` ahead. Only 0, which means never, gives 0."""
    if not expires_ms:
        return 0
    return max(1, expires_ms + shift_ms)


def encode(value: Version | Session) -> bytes:
    return _FORMAT + _encode(value)


def decode_version(data: bytes) -> Version:
    return _decode_version(data[1:])


def decode_session(data: bytes) -> Session:
    return _decode_session(data[1:])


def encode_header(header: Header) -> bytes:
    return _LAYOUT + _encode(header)


def decode_header(data: bytes) -> Header:
    """Decode a header, and mark the records of layout 1 for an upgrade.

    Raises ValueError for an unknown layout.
    """
    if data[:1] not in (b"\x01", b"\x02", _LAYOUT):
        raise ValueError(f"the store has format {data[0]}, and this program reads up to {_LAYOUT[0]}")
    header = msgspec.msgpack.decode(data[1:], type=Header)
    layout = data[0]
    if layout > 1:
        return header
    return msgspec.structs.replace(header, upgrade_from=NEWEST)


def may_refer(session: bytes) -> bool:
    """Whether an encoded session may contain a `Reference`. This quick test saves walking a long result."""
    return _REFERENCE_START in session


def references_in(result: object) -> Iterator[Reference]:
    """The references in a session's result."""
    if type(result) is Reference:
        yield result
    elif type(result) is _List:
        for item in result.items:
            yield from references_in(item)


def _tagged(value: Any) -> Any:
    if type(value) is str:
        return _Status(value)
    if type(value) in (list, tuple):
        return _List([_tagged(item) for item in value])
    return value


def _untagged(value: Any) -> Any:
    if type(value) is _Status:
        return value.text
    if type(value) is _List:
        return [_untagged(item) for item in value.items]
    return value
