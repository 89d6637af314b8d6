"""The administrator's routes for the devices' tokens. `gateway.devices.tokens` stores them."""

from __future__ import annotations

from fastapi import FastAPI, Request, Response

from gateway.devices.tokens import IssuedToken, TokenRequest, conflicting_device
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, json_response
from gateway.observations.validation import name_error
from underlay.security.credentials import generate_token, hash_token


def add_device_tokens(app: FastAPI, node: NodeClient) -> None:

    @app.get("/api/v1/device-tokens")
    async def list_tokens() -> Response:
        """List the devices that have or had a token."""
        return json_response(await node.call(TokenRequest, "list"))

    @app.post("/api/v1/device-tokens/{device}")
    async def add_token(request: Request, device: str) -> Response:
        """Create a token that can write only as this device. It cannot be shown again."""
        problem = name_error(device)
        if problem:
            raise Problem(400, problem)
        token = generate_token()
        before = await node.call(TokenRequest, "add", device, hash_token(token.encode()))
        other = conflicting_device(device, before)
        if other == device:
            raise Problem(409, f"{device} already has a token; revoke it first")
        if other:
            raise Problem(
                409, f"{other} has a token, and the token of NAME also covers NAME.*; use another name"
            )
        issued = IssuedToken(device=device, token=token, url=str(request.base_url).rstrip("/"))
        return json_response(issued, headers={"Cache-Control": "no-store"})

    @app.delete("/api/v1/device-tokens/{device}")
    async def revoke_token(device: str) -> Response:
        """Revoke a device's token. Its readings stay."""
        before = await node.call(TokenRequest, "revoke", device)
        if device not in before:
            raise Problem(404, f"{device[:80]!r} has no token of its own")
        return json_response({device: "revoked"})
