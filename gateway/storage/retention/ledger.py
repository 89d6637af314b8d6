"""Reads the ledger in which a gateway of release 0.3.0 or earlier recorded what it had stored, and when.

It is a queue of numbered rows on the gateway's own disk. The newest are one record each, and each earlier
`_CHUNK_ROWS` of them are one compressed record.
"""

from __future__ import annotations

import zlib
from typing import NamedTuple

import msgspec

from gateway.storage.retention.pages import Row
from underlay.store import Store, prefix_end

_PREFIX = b"r:"
_STATE = _PREFIX + b"state"
_ROW = _PREFIX + b"row"
_CHUNK = _PREFIX + b"chunk"
_CHUNK_ROWS = 256
_PART_ROWS = 20_000


class _LedgerRow(NamedTuple):
    stored_s: int
    key: bytes
    size_bytes: int
    chunk_keys: tuple[bytes, ...] = ()


def first_part(store: Store) -> tuple[list[bytes], list[Row]]:
    """Return the keys of the ledger's first records, and their rows.

    The state record is needed to read the others. It sorts last, so it is in the last part.
    """
    state = store.get(_STATE)
    # Rows with a number below `head` have already left the queue.
    head = msgspec.msgpack.decode(state)[0] if state else 0
    keys: list[bytes] = []
    rows: list[Row] = []
    for key, data in store.scan(_PREFIX, prefix_end(_PREFIX)):
        keys.append(key)
        number = int.from_bytes(key[-8:])
        if key.startswith(_CHUNK):
            chunk = msgspec.msgpack.decode(zlib.decompress(data), type=list[_LedgerRow])
            removed_rows = max(0, head - number * _CHUNK_ROWS)
            rows += map(_converted, chunk[removed_rows:])
        elif key.startswith(_ROW) and number >= head:
            rows.append(_converted(msgspec.msgpack.decode(data, type=_LedgerRow)))
        if len(rows) >= _PART_ROWS:
            break
    return keys, rows


def discard(store: Store) -> None:
    for key in [key for key, _ in store.scan(_PREFIX, prefix_end(_PREFIX))]:
        store.delete(key)


def _converted(row: _LedgerRow) -> Row:
    # A chunk's key ends with its number, which is 0 for the first.
    chunk_prefix = row.chunk_keys[0].removesuffix(b"0") if row.chunk_keys else b""
    return Row(row.key, row.stored_s, row.size_bytes, chunk_prefix, len(row.chunk_keys))
