"""Recognises a batch under `birdhouse/DEVICE/KIND`, and refuses a long one before its items are decoded.

Decoding runs on the thread that serves all senders, and takes about 40 times as long as parsing.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Any

import msgspec

from gateway.observations.formats.documents import BATCH_MAX, check_length, parse_json
from gateway.observations.formats.senml import SenmlRecord
from gateway.observations.formats.values import own_time, unix_s_of


def is_senml(value: Any) -> bool:
    match value:
        case [dict(first), *_]:
            return "payload" not in first and not first.keys().isdisjoint(SenmlRecord.__struct_fields__)
    return False


def has_documents(value: Any) -> bool:
    """Whether a message is an observation in JSON, or a list that starts with one."""
    first = value[0] if isinstance(value, list) and value else value
    return isinstance(first, dict) and ("payload" in first or first.keys() >= {"device", "sequence", "kind"})


def check_list(first: Any, items: Iterable[Any], count: int) -> None:
    """Raise Malformed if `count` items, which begin with `first`, are too long a batch.

    Any other list is one value. `items` is read only if the first has a time, and until one has none.
    """
    if is_senml([first]) or has_documents([first]) or _are_timed(first, items):
        check_length(count)


def long_list(body: bytes) -> list[msgspec.Raw]:
    """The unparsed items of a JSON list that has more than a batch may have. Otherwise it is empty."""
    if body.count(b",") < BATCH_MAX:
        return []
    try:
        items: list[msgspec.Raw] = parse_json(body, list[msgspec.Raw])
    except msgspec.DecodeError:  # The caller's own parsing reports what is wrong.
        return []
    return items if len(items) > BATCH_MAX else []


def check_json(body: bytes) -> None:
    """Like `check_list`, for a message in JSON. Only one item at a time is parsed into objects."""
    items = long_list(body)
    if items:
        check_list(parse_json(bytes(items[0])), (parse_json(bytes(item)) for item in items), len(items))


def _are_timed(first: Any, items: Iterable[Any]) -> bool:
    if not isinstance(first, dict):
        return False
    name, unix_s = own_time(first)
    if unix_s is None:
        return False
    for item in items:
        if not isinstance(item, dict):
            return False
        # Searching an item's fields is slow, and most items write their time as the first does.
        if not _is_usual_time(item.get(name)) and not _has_time(item):
            return False
    return True


def _is_usual_time(value: Any) -> bool:
    """Whether a value is a plausible Unix time, or a time with a zone in ISO 8601 or from CBOR."""
    if isinstance(value, str):
        try:
            value = datetime.fromisoformat(value)
        except ValueError:
            return False
    if isinstance(value, datetime) and value.tzinfo:
        value = value.timestamp()
    return isinstance(value, int | float) and unix_s_of(value) is not None


def _has_time(item: dict[Any, Any]) -> bool:
    """The keys of a map from CBOR need not be text."""
    _, unix_s = own_time({name: value for name, value in item.items() if isinstance(name, str)})
    return unix_s is not None
