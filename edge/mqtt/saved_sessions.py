"""Reads and writes the sessions in mosquitto's database, and restarts their expiry.

Source: src/persist.h and src/persist_write_v5.c of mosquitto 2.1. All of 2.0 and 2.1 write format 6.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

import msgspec

DATABASE_FILE = "mosquitto.db"
_FILE_HEADER = b"\0\xb5\0mosquitto db" + struct.pack("!II", 0, 6)
_CHUNK_HEADER = struct.Struct("!II")
_MESSAGE_CHUNK, _QUEUED_CHUNK, _SUBSCRIPTION_CHUNK, _SESSION_CHUNK = 2, 3, 5, 6
_EXPIRY_DATE = struct.Struct("=q")
"""The first field of a session, and the only one in the machine's byte order."""
_EXPIRY_INTERVAL = struct.Struct("!8xI")
_MESSAGE = struct.Struct("!8s8xI")
"""The message's id, and the size of its payload."""
_QUEUED = struct.Struct("!8s2xH4x")
"""The message's id, and the length of the client identifier that follows."""
_SUBSCRIPTION = struct.Struct("!4xHH4x")
"""The lengths of the client identifier and of the filter that follow."""
_FIELDS_BYTES_MAX = _SUBSCRIPTION.size + 2 * 0xFFFF
_NEW_SESSION = struct.Struct("!I2xH8x")
"""After the expiry date: the expiry interval, and the length of the client identifier that follows."""
_NEW_SUBSCRIPTION = struct.Struct("!4xHHBB2x")
"""Like `_SUBSCRIPTION`, with the QoS and the options."""
_NO_LOCAL = 0b100
_DISTANT_DATE_S = 2**40
"""A plan does not know when it will run, so its sessions must not have expired by any real date."""


class SavedSession(msgspec.Struct, frozen=True):
    """A subscriber's session that a broker has on disk before its first start."""

    client_id: str
    device: str
    filters: tuple[str, ...]
    qos: int
    expiry_s: int


def database_with(sessions: Iterable[SavedSession]) -> bytes:
    """The contents of a database that has these sessions, and no messages."""
    chunks = []
    for session in sessions:
        client_id = session.client_id.encode()
        fields = _EXPIRY_DATE.pack(_DISTANT_DATE_S) + _NEW_SESSION.pack(session.expiry_s, len(client_id))
        chunks.append((_SESSION_CHUNK, fields + client_id))
        for filter_ in map(str.encode, session.filters):
            fields = _NEW_SUBSCRIPTION.pack(len(client_id), len(filter_), session.qos, _NO_LOCAL)
            chunks.append((_SUBSCRIPTION_CHUNK, fields + client_id + filter_))
    return _FILE_HEADER + b"".join(_CHUNK_HEADER.pack(kind, len(body)) + body for kind, body in chunks)


def restart_expiry(database: Path, now_s: int) -> None:
    """Restart each session's expiry interval at `now_s`, a Unix time. mosquitto must not be running.

    mosquitto saves the date on which each session expires. Newer versions drop a session, with its messages,
    if they start after that date, although the client had no broker to return to. No setting prevents this.
    It is left to mosquitto to report a damaged file.
    """
    if not database.is_file():
        return
    with database.open("r+b") as file:
        for _, start, fields in _chunks(database, (_SESSION_CHUNK,)):
            if len(fields) >= _EXPIRY_INTERVAL.size:
                (interval_s,) = _EXPIRY_INTERVAL.unpack_from(fields)
                os.pwrite(file.fileno(), _EXPIRY_DATE.pack(now_s + interval_s), start)


def subscribed_filters(database: Path, client_id: str) -> list[str]:
    """The topic filters of a client's session."""
    filters = []
    for _, _, fields in _chunks(database, (_SUBSCRIPTION_CHUNK,)):
        id_bytes, filter_bytes = _SUBSCRIPTION.unpack_from(fields)
        texts = fields[_SUBSCRIPTION.size :]
        if texts[:id_bytes] == client_id.encode():
            filters.append(texts[id_bytes : id_bytes + filter_bytes].decode())
    return filters


def queued_sizes(database: Path, client_ids: Collection[str]) -> list[int]:
    """The payload size of each message that is queued for one of these clients, or in flight to it."""
    wanted = {client_id.encode() for client_id in client_ids}
    size_of: dict[bytes, int] = {}
    sizes = []
    for kind, _, fields in _chunks(database, (_MESSAGE_CHUNK, _QUEUED_CHUNK)):
        if kind == _MESSAGE_CHUNK:  # all messages precede the queues
            message_id, size_bytes = _MESSAGE.unpack_from(fields)
            size_of[message_id] = size_bytes
        else:
            message_id, id_bytes = _QUEUED.unpack_from(fields)
            if fields[_QUEUED.size : _QUEUED.size + id_bytes] in wanted:
                sizes.append(size_of.get(message_id, 0))
    return sizes


def _chunks(database: Path, kinds: Collection[int]) -> Iterator[tuple[int, int, bytes]]:
    """Yield the kind, the offset and the first bytes of each chunk of these kinds."""
    if not database.is_file():
        return
    with database.open("rb") as file:
        if file.read(len(_FILE_HEADER)) != _FILE_HEADER:
            return
        end = len(_FILE_HEADER)
        while len(header := file.read(_CHUNK_HEADER.size)) == _CHUNK_HEADER.size:
            kind, length = _CHUNK_HEADER.unpack(header)
            start = end + _CHUNK_HEADER.size
            end = start + length
            if kind in kinds:
                yield kind, start, file.read(min(length, _FIELDS_BYTES_MAX))
            file.seek(end)
