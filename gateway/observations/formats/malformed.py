"""The errors for an invalid message, and the encoding of a value, which may find one."""

from __future__ import annotations

from typing import Any

import msgspec


class Malformed(msgspec.DecodeError):
    """The body is not a valid observation. `where` is the path of the bad field."""

    def __init__(self, problem: str, where: str = "") -> None:
        super().__init__(f"{problem} {where}".strip())
        self.problem = problem
        self.where = where


class OtherFields(Malformed):
    """The message is well formed, but has none of the fields that its source selects."""


def packed(value: Any, where: str = "") -> bytes:
    """Encode a JSON value as a payload. Raises Malformed."""
    try:
        return msgspec.msgpack.encode(value)
    except (OverflowError, RecursionError) as error:
        raise Malformed("integers must fit in 64 bits", where) from error
