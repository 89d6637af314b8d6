"""Restarts the expiry of the sessions in mosquitto's database, so that downtime does not count.

mosquitto saves the date on which each session expires. Newer versions drop a session, with its messages, if
they start after that date, although the client had no broker to return to. No setting prevents this.

Source: src/persist.h and src/persist_write_v5.c of mosquitto 2.1. All of 2.0 and 2.1 write format 6.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path

_FILE_HEADER = b"\0\xb5\0mosquitto db" + struct.pack("!II", 0, 6)
_CHUNK_HEADER = struct.Struct("!II")
_SESSION_CHUNK = 6
_EXPIRY_DATE = struct.Struct("=q")
"""The first field of a session, and the only one in the machine's byte order."""
_EXPIRY_INTERVAL = struct.Struct("!8xI")


def restart_expiry(database: Path, now_s: int) -> None:
    """Give each session its whole interval from `now_s`, a Unix time. mosquitto must not be running.

    It is left to mosquitto to report a damaged file.
    """
    if not database.is_file():
        return
    with database.open("r+b") as file:
        if file.read(len(_FILE_HEADER)) != _FILE_HEADER:
            return
        while len(header := file.read(_CHUNK_HEADER.size)) == _CHUNK_HEADER.size:
            kind, length = _CHUNK_HEADER.unpack(header)
            start = file.tell()
            fields = file.read(min(length, _EXPIRY_INTERVAL.size))
            if kind == _SESSION_CHUNK and len(fields) == _EXPIRY_INTERVAL.size:
                (interval_s,) = _EXPIRY_INTERVAL.unpack(fields)
                os.pwrite(file.fileno(), _EXPIRY_DATE.pack(now_s + interval_s), start)
            file.seek(start + length)
