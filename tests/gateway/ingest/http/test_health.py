"""`/readyz` tells a full disk from other problems, and gives its reasons only to the holder of a token."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import httpx
import pytest
from fastapi import FastAPI

from gateway.ingest.http.auth import add_auth
from gateway.ingest.http.clients.node_client import NodeUnavailable
from gateway.ingest.http.endpoints.health import add_health
from gateway.ingest.http.errors import add_error_handlers
from gateway.messages import HealthState
from underlay.security.credentials import Credentials, Role

SERVICE = Credentials({Role.INGEST: "secret"})


def health(*problems, disk_full=False):
    return HealthState(problems, groups=(), broker_connected=None, disk_free_bytes=0, disk_full=disk_full)


def get(path, outcome, token="", credentials=SERVICE):
    """The status and the body, if the node answers with `outcome` or raises it."""
    app = FastAPI()
    add_auth(app, "secret", frozenset(), credentials)
    add_error_handlers(app)
    add_health(app, SimpleNamespace(ask=AsyncMock(side_effect=[outcome])))

    async def ask():
        transport = httpx.ASGITransport(app, client=("10.0.0.9", 1))
        async with httpx.AsyncClient(transport=transport, base_url="http://farm.example") as client:
            return await client.get(path, headers={"Authorization": f"Bearer {token}"})

    response = asyncio.run(ask())
    return response.status_code, response.json()


@pytest.mark.parametrize(("disk_full", "cause"), [(True, {"where": "disk"}), (False, {})])
def test_only_a_full_disk_is_named_as_the_cause(disk_full, cause):
    state = health("a", "b", disk_full=disk_full)
    assert get("/readyz", state, "secret") == (503, {"problem": "a; b", **cause})


@pytest.mark.parametrize("token", ["", "wrong"])
@pytest.mark.parametrize(
    "outcome", [health("a", disk_full=True), NodeUnavailable("a"), TimeoutError()], ids=repr
)
def test_a_stranger_learns_only_that_the_service_is_not_ready(outcome, token):
    assert get("/readyz", outcome, token) == (503, {"problem": "not ready; send a token to see why"})


@pytest.mark.parametrize("path", ["/healthz", "/readyz"])
def test_a_service_answers_anybody_and_a_live_network_does_not(path):
    assert get(path, health()) == (200, {"status": "ok"})
    assert get(path, health(), credentials=None)[0] == 401
