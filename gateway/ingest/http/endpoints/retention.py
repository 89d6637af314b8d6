"""The endpoints of `birdhouse cluster confirm`."""

from __future__ import annotations

from fastapi import FastAPI, Request, Response

from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, decode_body, json_response
from gateway.storage.retention.holds import ROUTE, Confirmation, LimitsRequest

_BODY_BYTES_MAX = 1024


def add_retention(app: FastAPI, node: NodeClient, bodies: BodyReader) -> None:

    @app.get(ROUTE)
    async def retention_limits() -> Response:
        """Whether this gateway holds its limits, and what they would delete."""
        return json_response(await node.call(LimitsRequest, ""))

    @app.post(ROUTE)
    async def confirm_limits(request: Request) -> Response:
        """Apply the held limits that have this `code`. Safe to repeat."""
        async with bodies.read(request, _BODY_BYTES_MAX) as body:
            code = decode_body(body, Confirmation, "a confirmation").code
        state = await node.call(LimitsRequest, code)
        if state.code != code:
            raise Problem(409, f"the gateway has other limits: {state.limits}", where="code")
        return json_response(state)
