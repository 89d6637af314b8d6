"""Sends large responses to slow clients in bounded memory."""

from __future__ import annotations

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.ingest.http.errors import json_response
from underlay.hosting.uploads import SMALL_BYTES

PIECE_BYTES = 16 * 1024
SENDING_BYTES_MAX = 128 * 1024 * 1024
"""While clients have this much left to read, further large responses are refused."""


class PacedResponses:
    """ASGI middleware that writes a large body in pieces, each when the client has read the last.

    The server's timeout for a client that does not read then applies to a piece, and not to a whole
    photograph. The body is also not copied into the connection's buffer.
    """

    def __init__(self, app: ASGIApp, sending_bytes_max: int = SENDING_BYTES_MAX) -> None:
        self._app = app
        self._sending_bytes_max = sending_bytes_max
        self._sending_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        refused = False

        async def send_paced(message: Message) -> None:
            nonlocal refused
            if refused:
                return
            if scope["method"] == "GET" and self._has_no_room_for(message):
                refused = True
                problem = {"problem": "too many large downloads are in progress"}
                response = json_response(problem, 503, {"Retry-After": "1"})
                await response(scope, receive, send)
            elif len(message.get("body", b"")) > SMALL_BYTES:
                await self._send_in_pieces(message, send)
            else:
                await send(message)

        await self._app(scope, receive, send_paced)

    def _has_no_room_for(self, message: Message) -> bool:
        if message["type"] != "http.response.start" or self._sending_bytes < self._sending_bytes_max:
            return False
        length = dict(message["headers"]).get(b"content-length")
        # A response of unknown length counts as large.
        return length is None or int(length) > SMALL_BYTES

    async def _send_in_pieces(self, message: Message, send: Send) -> None:
        body = message["body"]
        self._sending_bytes += len(body)
        try:
            for start in range(0, len(body), PIECE_BYTES):
                await send({**message, "body": body[start : start + PIECE_BYTES], "more_body": True})
            # The empty last piece carries the original `more_body`, so it may end the response.
            await send({**message, "body": b""})
        finally:
            self._sending_bytes -= len(body)
