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

from edge.mqtt.messages import topic_matches
from edge.star.topics import FILTER
from gateway.observations.formats.batches import check_list
from gateway.observations.formats.documents import BATCH_MAX, check_fields, check_length, parse_message
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.senml import CBOR_GROWTH_MAX, INVALID_CBOR
from gateway.observations.formats.source_reader import MESSAGE_BYTES_MAX

CONTENT_FORMAT = 60
MEDIA_TYPE = "application/cbor"


def cbor_to_json(body: bytes, topic: str = "") -> bytes:
    """Return the same value as JSON. Raises Malformed if JSON cannot express it, or if it is too long.

    A SenML pack, or a body that is not one CBOR value, is returned unchanged for the decoder to judge.
    Converting is slow, so this checks first what the decoder would refuse for its length under this topic.
    """
    is_for_source = topic and not topic_matches(FILTER, topic)
    # No value is ten times as long in CBOR as in JSON.
    if is_for_source and len(body) > 10 * MESSAGE_BYTES_MAX:
        raise Malformed(f"the message has {len(body)} bytes and the limit is {MESSAGE_BYTES_MAX}")
    stream = BytesIO(body)
    try:
        value = cbor2.load(stream)
    except INVALID_CBOR:
        return body
    if stream.tell() != len(body):
        return body
    if isinstance(value, list) and len(value) > BATCH_MAX:
        _check_batch(value, len(body))
    if _is_senml(value):
        return body
    return _to_json(value, len(body))


def _check_batch(items: list[object], cbor_bytes: int) -> None:
    if _is_senml(items):
        check_length(len(items))
    (first,) = parse_message(_to_json(items[:1], cbor_bytes))
    check_list(first, items, len(items))


def _to_json(value: object, cbor_bytes: int) -> bytes:
    check_fields(value)
    text = bytearray()
    try:
        for chunk in json.JSONEncoder(default=_untagged, ensure_ascii=False).iterencode(value):
            text += chunk.encode()
            if len(text) > CBOR_GROWTH_MAX * cbor_bytes:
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
