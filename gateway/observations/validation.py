"""Validates observations. A retry would fail too, so an invalid one is acknowledged as a dead letter."""

from __future__ import annotations

import re
from collections.abc import Callable
from math import isfinite

import msgspec

from edge.observation import ENCODED_BYTES_MAX, PAYLOAD_BYTES_MAX, Observation

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}\Z", re.ASCII)
"""Device names become part of keys, topics, paths and DNS names."""
KIND = re.compile(r"[a-z0-9][a-z0-9._-]{0,31}\Z", re.ASCII)
_NAME_HINT = "digits, '.', '_' or '-', starting with a letter or digit"
SEQUENCE_MAX = 10**10 - 1
"""A storage key has ten digits for the sequence number."""
UNNUMBERED_MIN = SEQUENCE_MAX - 999
"""The gateways of a cluster count down from `UNNUMBERED`, so that each has a number of its own."""
UNNUMBERED = SEQUENCE_MAX
"""The sequence number of readings whose sender gave none. It is constant, so that all gateways agree."""
EVENT_S_MAX = 9_999_999_999.0
"""The year 2286; the time in a storage key has ten digits before the point."""
BATCH_BYTES_MAX = 4 * 1024 * 1024
"""A message may be this large whatever the limit of one payload is."""
_FIELDS_BYTES = ENCODED_BYTES_MAX - PAYLOAD_BYTES_MAX
PAYLOAD_LIMIT_DEFAULT = 1024 * 1024
PAYLOAD_LIMIT_MAX = 64 * 1024 * 1024
"""The highest limit that can be set. One storage command must be able to name all chunks of a payload."""
_ENVELOPE_BYTES = 64 * 1024
_SHOWN_CHARACTERS_MAX = 40


class Limits(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Limits on a valid observation."""

    size_bytes_max: int = PAYLOAD_LIMIT_DEFAULT + _FIELDS_BYTES
    """The encoded size."""
    future_s_max: float = 86_400.0
    """How far `t_gen` may be ahead of the gateway's clock. This allows for badly set device clocks."""
    payload_bytes_max: int = PAYLOAD_LIMIT_DEFAULT
    retention_error: Callable[[Observation, int], str] | None = None
    """Says why the store would not keep an observation of that encoded size."""

    @staticmethod
    def for_payloads(bytes_max: int) -> Limits:
        """The limits that admit payloads up to this size."""
        return Limits(size_bytes_max=bytes_max + _FIELDS_BYTES, payload_bytes_max=bytes_max)

    @property
    def message_bytes_max(self) -> int:
        """The size of a message: a batch, or the largest payload as base64 in JSON."""
        return max(BATCH_BYTES_MAX, self.payload_bytes_max * 4 // 3 + _ENVELOPE_BYTES)


def validation_error(observation: Observation, size_bytes: int, now: float, limits: Limits) -> str:
    """Return why an observation of that encoded size is invalid, or an empty string.

    >>> from edge.observation import ObservationId
    >>> seen = Observation(ObservationId("cam3", -1), "temperature", 0.0, 0.0, b"")
    >>> validation_error(seen, 30, 0.0, Limits())
    'sequence -1 is out of range (0 to 9999999999)'
    """
    device, sequence = observation.id.device, observation.id.sequence
    problem = name_error(device)
    if problem:
        return problem
    if not KIND.match(observation.kind):
        return f"invalid kind {_shown(observation.kind)}: use 1 to 32 lower-case letters, {_NAME_HINT}"
    if not 0 <= sequence <= SEQUENCE_MAX:
        return f"sequence {sequence} is out of range (0 to {SEQUENCE_MAX})"
    if not (isfinite(observation.t_event) and 0.0 <= observation.t_event <= EVENT_S_MAX):
        return f"t_event {observation.t_event} is out of range (0 to {EVENT_S_MAX:.0f})"
    if not isfinite(observation.t_gen):
        return f"t_gen must be finite, not {observation.t_gen}"
    problem = size_error(observation, size_bytes, limits)
    if problem:
        return problem
    ahead_s = observation.t_gen - now
    if ahead_s > limits.future_s_max:
        return f"t_gen is {ahead_s:.0f} s in the future and the limit is {limits.future_s_max:g} s"
    return ""


def name_error(device: str) -> str:
    """Return why a device cannot have this name, or an empty string."""
    if NAME.match(device):
        return ""
    return f"invalid device name {_shown(device)}: use 1 to 63 letters, {_NAME_HINT}"


def size_error(observation: Observation, size_bytes: int, limits: Limits) -> str:
    """Return why an observation of that encoded size is too large, or an empty string."""
    if len(observation.payload) > limits.payload_bytes_max:
        return f"the payload has {len(observation.payload)} bytes and the limit is {limits.payload_bytes_max}"
    if size_bytes > limits.size_bytes_max:
        return f"the observation has {size_bytes} bytes and the limit is {limits.size_bytes_max}"
    if limits.retention_error:
        return limits.retention_error(observation, size_bytes)
    return ""


def _shown(text: str) -> str:
    if len(text) > _SHOWN_CHARACTERS_MAX:
        text = text[:_SHOWN_CHARACTERS_MAX] + "..."
    return repr(text)
