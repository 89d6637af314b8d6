"""`/readyz` tells a full disk from other problems."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from fastapi import FastAPI

from gateway.ingest.http.endpoints.health import add_health
from gateway.ingest.http.errors import Problem
from gateway.messages import HealthState


@pytest.mark.parametrize(("disk_full", "cause"), [(True, {"where": "disk"}), (False, {})])
def test_only_a_full_disk_is_named_as_the_cause(disk_full, cause):
    health = HealthState(("a", "b"), groups=(), broker_connected=None, disk_free_bytes=0, disk_full=disk_full)
    app = FastAPI()
    add_health(app, SimpleNamespace(ask=AsyncMock(return_value=health)))
    ready = next(route.endpoint for route in app.routes if route.path == "/readyz")
    with pytest.raises(Problem) as refusal:
        asyncio.run(ready())
    assert (refusal.value.status, refusal.value.document) == (503, {"problem": "a; b", **cause})
