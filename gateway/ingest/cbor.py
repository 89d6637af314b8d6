"""Converts a message that its sender declares as CBOR (RFC 8949) to JSON.

The format of a message under a topic is detected from its bytes. That cannot work for CBOR, in which -20 is
the same byte as the text `3`.
"""

from __future__ import annotations

import json
from datetime import datetime
from decimal import Decimal
from io import BytesIO

import cbor2

from gateway.observations.formats.documents import Malformed

CONTENT_FORMAT = 60
MEDIA_TYPE = "application/cbor"
_GROWTH_MAX = 32
"""Bytes of JSON per byte of CBOR. Only references to shared values exceed this, and they have no bound."""


def cbor_to_json(body: bytes) -> bytes:
    """Return the same value as JSON. Raises Malformed if JSON cannot express it.

    A SenML pack, or a body that is not one CBOR value, is returned unchanged for the decoder to judge.
    """
    stream = BytesIO(body)
    try:
        value = cbor2.load(stream)
    except (cbor2.CBORError, ValueError, TypeError, ArithmeticError, RecursionError):
        return body
    if stream.tell() != len(body) or _is_senml(value):
        return body
    text = bytearray()
    try:
        for chunk in json.JSONEncoder(default=_untagged, ensure_ascii=False).iterencode(value):
            text += chunk.encode()
            if len(text) > _GROWTH_MAX * len(body):
                raise ValueError("it has too many shared values")
    except (ValueError, TypeError, RecursionError) as error:
        raise Malformed(f"cannot read this CBOR: {error}") from None
    return bytes(text)


def _is_senml(value: object) -> bool:
    """SenML's labels are integers in CBOR (RFC 8428 §6)."""
    match value:
        case [dict(record), *_]:
            return any(isinstance(label, int) for label in record)
    return False


def _untagged(value: object) -> float:
    if isinstance(value, datetime):
        return value.timestamp()
    if isinstance(value, Decimal):
        return float(value)
    raise TypeError("use only numbers, texts, booleans, times, arrays and maps")
