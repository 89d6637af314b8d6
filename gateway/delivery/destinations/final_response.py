"""Reads the final answer to an HTTP request, past any interim answers (RFC 9110, 15.2).

`http.client` skips only the status 100, and would take a 102 or 103 for the final answer. Its timeout applies
to each read, so a server that never stops sending interim answers or headers would hold the request for ever.
"""

# ruff: noqa: TID251 - part of a binding, not of a node

from __future__ import annotations

import time
from http import HTTPStatus
from http.client import HTTPResponse
from io import BufferedReader, RawIOBase
from typing import Any

ANSWER_S_MAX = 60.0
"""The time for all interim answers and the headers of the final one."""


class FinalResponse(HTTPResponse):
    """A `response_class` for an `HTTPConnection`. Raises TimeoutError after `ANSWER_S_MAX`."""

    def begin(self) -> None:
        self.fp = BufferedReader(_DeadlineReader(self.fp, time.monotonic() + ANSWER_S_MAX))
        super().begin()
        while self.status < HTTPStatus.OK:
            self.headers = None  # type: ignore[assignment]  # `begin` does nothing while there are headers
            super().begin()


class _DeadlineReader(RawIOBase):
    """Reads a stream until a time on the monotonic clock."""

    def __init__(self, stream: BufferedReader, deadline_s: float) -> None:
        self._stream = stream
        self._deadline_s = deadline_s

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if time.monotonic() > self._deadline_s:
            raise TimeoutError
        return self._stream.readinto1(buffer)

    def close(self) -> None:
        self._stream.close()
        super().close()
