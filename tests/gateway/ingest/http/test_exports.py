"""An export that fails does not look complete."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace

from gateway.ingest.http.app import make_app
from gateway.ingest.http.clients.node_client import NodeError
from gateway.ingest.http.clients.supervisor_client import NetworkInfo, SupervisorClient
from gateway.messages import Page
from tests.gateway.scene import make_observations


def test_the_body_is_not_ended_if_a_later_page_fails():
    ends = []

    async def ask(wanted):
        if wanted.after:
            raise NodeError("the storage tier does not answer")
        return Page(tuple(make_observations(1)), next=b"more")

    async def catalogue(_):
        return []

    async def send(message):
        if message["type"] == "http.response.body":
            ends.append(not message.get("more_body"))

    app = make_app(
        SimpleNamespace(ask=ask, catalogue=catalogue), SupervisorClient(NetworkInfo(), None), None, token="t"
    )
    scope = {
        "type": "http",
        "method": "GET",
        "path": "/api/v1/devices/cam1/temperature/observations",
        "query_string": b"format=ndjson",
        "headers": [(b"authorization", b"Bearer t")],
    }
    with suppress(RuntimeError):  # on which the server closes the connection
        asyncio.run(app(scope, asyncio.Queue().get, send))
    assert ends == [False]
