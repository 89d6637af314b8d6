"""Finds the observations in the bytes of any protocol's message."""

from __future__ import annotations

import re
from functools import lru_cache

import msgspec

from edge.observation import ObservationId

# The MessagePack encodings of a short ASCII string and of an unsigned integer.
_STRING = rb"(?:[\xa0-\xbf]|\xd9.)[ -~]{0,255}"
_INTEGER = rb"(?:[\x00-\x7f]|\xcc.|\xcd..|\xce.{4}|\xcf.{8})"
_ENCODED_OBSERVATION = re.compile(rb"\x95(\x92%b%b)(?=[\xa0-\xbf\xd9])" % (_STRING, _INTEGER), re.DOTALL)
"""How msgpack begins an `Observation`: five elements, of which the first is its id and the second a string.

This finds it however deeply it is wrapped, and in the first chunk of a large one.
"""
_ID_DECODER = msgspec.msgpack.Decoder(ObservationId)


def observations_in(data: bytes) -> tuple[str, ...]:
    """The ids of the encoded observations that begin anywhere in `data`."""
    return tuple(filter(None, map(_decoded_id, _ENCODED_OBSERVATION.findall(data))))


@lru_cache(4096)
def _decoded_id(data: bytes) -> str | None:
    try:
        return str(_ID_DECODER.decode(data))
    except (msgspec.DecodeError, UnicodeDecodeError):
        return None
