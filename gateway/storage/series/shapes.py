"""Splits a payload into its number and the bytes around it, which most readings of a series share."""

from __future__ import annotations

from typing import Literal

import msgspec

_EXACT_INTEGER_MAX = 2**53
_encode = msgspec.msgpack.encode


class Shape(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The bytes before and after a payload's number. Without a number, `head` is the whole payload."""

    head: bytes
    number_type: Literal["", "int", "float"] = ""
    tail: bytes = b""

    def payload(self, number: float) -> bytes:
        if not self.number_type:
            return self.head
        if self.number_type == "int":
            number = int(number)
        return self.head + _encode(number) + self.tail


def split_payload(payload: bytes) -> tuple[Shape, float]:
    """Split any payload into a shape and a number, as the inverse of `Shape.payload`.

    The number is the field `value`, or else the first numeric field.
    """
    try:
        number, start = _locate_number(msgspec.msgpack.decode(payload))
    except (msgspec.DecodeError, ValueError, TypeError, OverflowError, RecursionError):
        return Shape(payload), 0.0
    if number is None:
        return Shape(payload), 0.0
    encoded = _encode(number)
    # If the sender encoded the number differently, the payload could not be rebuilt and stays whole.
    if not payload.startswith(encoded, start):
        return Shape(payload), 0.0
    head = payload[:start]
    tail = payload[start + len(encoded) :]
    if isinstance(number, int):
        return Shape(head, "int", tail), float(number)
    return Shape(head, "float", tail), float(number)


def _locate_number(value: object) -> tuple[float | None, int]:
    """The number, and its offset if the payload has the usual encoding."""
    if not isinstance(value, dict):
        return _exact_number(value), 0
    start = 1 if len(value) < 16 else 3  # msgpack's header for a small or a larger map
    has_value = _exact_number(value.get("value")) is not None
    for name, cell in value.items():
        start += len(_encode(name))
        is_candidate = name == "value" or not has_value
        if is_candidate and _exact_number(cell) is not None:
            return cell, start
        start += len(_encode(cell))
    return None, 0


def _exact_number(value: object) -> float | None:
    """The value if it is a number that a float holds exactly. A bool does not count."""
    if (type(value) is int or type(value) is float) and abs(value) <= _EXACT_INTEGER_MAX:
        return value
    return None
