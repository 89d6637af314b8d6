"""What a live network has stored, as a test sees it. `live_observations` reads it."""

from __future__ import annotations

from typing import Any

import msgspec

TRACE_BYTES_MAX = 8 << 20
"""Trace limit per process. A network may be up for weeks, but only the last minutes are of interest."""


class StoredObservation(msgspec.Struct, frozen=True):
    """An observation that a live network has stored."""

    device: str
    sequence: int
    kind: str
    t_event: float
    """The time of the reading, in Unix seconds."""
    t_gen: float
    """When it was created, in seconds on the network's clock."""
    payload: Any
    """A number, dict or list as in the HTTP API. Anything else, such as a photograph, is bytes."""


class StoredDeadLetter(msgspec.Struct, frozen=True):
    """Input that a live network has acknowledged, and that is not a valid observation."""

    at: float
    """When it arrived, in Unix seconds."""
    sender: str
    """The topic or address of input that could not be decoded."""
    reason: str
    input: bytes
    """The whole message if it could not be decoded. Otherwise `observation` in msgpack."""
    observation: StoredObservation | None
    """The invalid observation, if the message could be decoded."""
