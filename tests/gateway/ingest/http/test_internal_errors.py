"""A bug that the gateway survives is in its log."""

from __future__ import annotations

import asyncio

import pytest
from fastapi import FastAPI
from fastapi.responses import StreamingResponse

from gateway.ingest.http.errors import add_error_handlers
from underlay.hosting.internal_errors import log_if_it_fails


async def fail():
    raise LookupError("a planted bug")


async def fail_midway():
    async def rows():
        yield b"first row"
        await fail()

    return StreamingResponse(rows())


@pytest.mark.parametrize(("endpoint", "status"), [(fail, 500), (fail_midway, 200)])
def test_a_failed_request_is_logged_without_its_query(endpoint, status, capsys):
    app, sent = FastAPI(), []
    add_error_handlers(app)
    app.get("/rows")(endpoint)
    scope = {"type": "http", "method": "GET", "path": "/rows", "query_string": b"token=tulip", "headers": []}

    async def send(message):
        sent.append(message)

    with pytest.raises(LookupError):
        asyncio.run(app(scope, asyncio.Queue().get, send))
    log = capsys.readouterr().err
    assert sent[0]["status"] == status
    assert log.startswith("internal error in GET '/rows':\n")
    assert "LookupError: a planted bug" in log
    assert "tulip" not in log


def test_a_failed_task_is_logged_although_it_is_kept_and_cancelled_later(capsys):
    async def run():
        failing = log_if_it_fails(asyncio.create_task(fail()))
        waiting = log_if_it_fails(asyncio.create_task(asyncio.Event().wait()))
        await asyncio.wait([failing])
        failing.cancel()
        waiting.cancel()
        await asyncio.wait([waiting])

    asyncio.run(run())
    log = capsys.readouterr().err
    assert log.count("internal error") == 1
    assert "LookupError: a planted bug" in log
