"""The store's record of the limits in force, against which every gateway compares its settings.

Its key is one that a restore never copies (`kv.history`), so a backup cannot bring other limits. A service
that never had limits has no record, and neither has a store of release 0.4.0 or earlier.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from gateway.storage.retention.limits import Retention
from gateway.storage.script import ROUTE_BY_KEY, CommandFailed, Script
from kv import history

KEY = history.PREFIX + b"retention-limits"


class LimitRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The default, which a restore writes, makes every limit count as new."""

    limits: Retention | None = None
    """None until a gateway has accepted its limits."""
    unknown_before_s: float = 0.0
    """Without `limits`: the Unix time until which an earlier release may have enforced some."""


RESET = b"SET", KEY, msgspec.json.encode(LimitRecord()), b"XX"
"""A restore executes this before it adds data."""


class Recorded(NamedTuple):
    record: LimitRecord | None
    is_restoring: bool


def read() -> Script[Recorded]:
    value, identity = yield (b"MGET", KEY, history.IDENTITY), ROUTE_BY_KEY
    is_restoring = identity is not None and identity.startswith(history.RESTORING)
    return Recorded(None if value is None else decode(value), is_restoring)


def write(record: LimitRecord, *, only_first: bool = False) -> Script[bool]:
    """Return whether it was written. A failure must not end the sweep, which may have to free the disks."""
    options = (b"NX",) if only_first else ()
    try:
        outcome = yield (b"SET", KEY, msgspec.json.encode(record), *options), ROUTE_BY_KEY
    except CommandFailed:
        return False
    return bool(outcome)


def decode(value: bytes) -> LimitRecord:
    try:
        return msgspec.json.decode(value, type=LimitRecord)
    except (msgspec.DecodeError, UnicodeDecodeError):  # a client has overwritten it
        return LimitRecord()
