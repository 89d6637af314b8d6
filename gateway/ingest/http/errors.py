"""JSON responses, responses with an entity tag, and the mapping from exceptions to HTTP errors."""

from __future__ import annotations

import re
from hashlib import sha256
from math import ceil
from typing import Any

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect

from gateway.ingest.http.clients.node_client import NodeError, NodeUnavailable
from gateway.ingest.http.clients.supervisor_client import NotRunning
from gateway.storage.series import DamagedBlock
from underlay.hosting.internal_errors import log_internal_error


class Problem(Exception):
    """An HTTP error with a JSON body."""

    def __init__(self, status: int, problem: str, *, where: str = "", retry_after_s: float = 0.0) -> None:
        super().__init__(problem)
        self.status = status
        self.document = {"problem": problem}
        if where:
            self.document["where"] = where
        self.headers = {"Retry-After": str(ceil(retry_after_s))} if retry_after_s else {}


def json_response(document: Any, status: int = 200, headers: dict[str, str] | None = None) -> Response:
    """Encode a document as a JSON response."""
    return Response(msgspec.json.encode(document), status, headers, "application/json")


def decode_body(body: bytes, type_: Any, expected: str = "") -> Any:
    """Decode a request's JSON. Raises Problem, which names what was `expected`."""
    try:
        return msgspec.json.decode(body, type=type_)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        problem = f"not {expected}: {error}" if expected else str(error).replace("`", "")
        raise Problem(400, problem) from error


def tagged_response(
    request: Request, body: bytes, media_type: str, headers: dict[str, str] | None = None, digest: str = ""
) -> Response:
    """The body with its ETag, or 304 if the client has it (RFC 9110 §13.1.2). `W/` is ignored."""
    digest = digest or sha256(body).hexdigest()[:32]
    etag = f'"{digest}"'
    all_headers = {"ETag": etag, "Cache-Control": "no-cache", "X-Content-Type-Options": "nosniff"}
    if headers:
        all_headers.update(headers)
    condition = ",".join(request.headers.getlist("if-none-match")).strip()
    if condition == "*" or etag in re.findall(r'"[^"]*"', condition):
        return Response(status_code=304, headers=all_headers)
    return Response(body, 200, all_headers, media_type)


def add_error_handlers(app: FastAPI) -> None:
    """Return all errors in the same JSON form, without internal details."""

    @app.exception_handler(Problem)
    async def problem(_: Request, error: Problem) -> Response:
        return json_response(error.document, error.status, error.headers)

    @app.exception_handler(NodeUnavailable)
    @app.exception_handler(NodeError)
    @app.exception_handler(DamagedBlock)
    async def unavailable(_: Request, error: NodeUnavailable | NodeError | DamagedBlock) -> Response:
        return json_response({"problem": str(error)}, 503, {"Retry-After": "1"})

    @app.exception_handler(NotRunning)
    async def not_running(_: Request, error: NotRunning) -> Response:
        return json_response({"problem": str(error)}, 503)

    @app.exception_handler(HTTPException)
    async def http(_: Request, error: HTTPException) -> Response:
        return json_response({"problem": str(error.detail)}, error.status_code, dict(error.headers or {}))

    @app.exception_handler(RequestValidationError)
    async def invalid(_: Request, error: RequestValidationError) -> Response:
        first = error.errors()[0]
        # The first part only names the part of the request, such as `query` or `path`.
        where = ".".join(str(part) for part in first["loc"][1:])
        return json_response({"problem": str(first["msg"]), "where": where}, 422)

    @app.exception_handler(ClientDisconnect)
    async def gone(_: Request, error: ClientDisconnect) -> Response:
        return Response(status_code=400)  # never delivered; avoids a logged traceback

    @app.exception_handler(Exception)
    async def bug(request: Request, error: Exception) -> Response:
        # This is also called after a streamed response has begun. The query is left out: it may have a token.
        log_internal_error(f"{request.method} {request.scope['path']!r}", error)
        return json_response({"problem": "internal error; see the gateway's log"}, 500)
