"""Operations and outcomes. Clients, logs and state machines all use the same Redis-style command tuples."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

from underlay.errors import RunFailed

Command = tuple[bytes, ...]
"""Upper-case name and arguments. Names that start with `@` are internal and refused from clients."""

_T = TypeVar("_T")


class UnknownFormat(RunFailed):
    """The log has something that a later release wrote. The replica stops, and keeps its data."""

    def __init__(self, what: str) -> None:
        super().__init__(f"the store's log has {what}, which this release does not know: upgrade this host")


def log_decoder(type_: type[_T]) -> Callable[[bytes], _T]:
    """Make a decoder for a part of the log. It raises `UnknownFormat` if the data has another shape.

    The structs in `type_` must set `forbid_unknown_fields`, or additional fields are ignored.
    """
    decoder = msgspec.msgpack.Decoder(type_)

    def decode(data: bytes) -> _T:
        try:
            return decoder.decode(data)
        except msgspec.ValidationError as error:
            raise UnknownFormat(f"an entry in a new format ({error})") from error

    return decode


class Operation(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A command with an optional session for deduplication.

    With a session, the command executes at most once and a retry gets the first outcome. A session has one
    operation in flight, so replicas store only its latest sequence number and outcome.
    """

    command: Command
    session: int = 0
    """Random 64-bit id chosen by the client; 0 disables deduplication."""
    sequence: int = 0
    """Counts the session's operations from 1."""


class Outcome(msgspec.Struct, frozen=True, array_like=True):
    """The result of an operation: a value or a failure."""

    value: Any = None
    """None, int, bytes, a list of these, or str where Redis answers with a simple string ("OK")."""
    failure: str = ""
    """RESP error without the dash ("WRONGTYPE ..."); empty on success."""

    @property
    def executed(self) -> bool:
        """Whether the operation ran, even with an error. If not, it can be retried."""
        code, _, _ = self.failure.partition(" ")
        return code not in ELSEWHERE


ELSEWHERE = ("MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "NOSPACE")
"""Failure codes of operations that did not run. MOVED and ASK are followed by the slot number."""

OK = Outcome("OK")
DEFERRED = Outcome(failure="TRYAGAIN the reply is full")
"""The outcome of all further reads of a request, once the earlier ones have returned a few megabytes."""
