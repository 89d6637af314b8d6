"""A photograph may take longer than any of the server's timeouts, in both directions."""

import asyncio
import socket
from random import Random

import pytest
from fastapi import Response

from gateway.ingest.http.downloads import PIECE_BYTES, PacedResponses
from gateway.ingest.http.server import HttpConfig
from gateway.node import GatewayConfig
from gateway.observations.validation import Limits
from tests.gateway.ingest.http.hosting import Cluster, running

pytestmark = pytest.mark.integration

PICTURE = b"\xff\xd8" + Random(1).randbytes(1_500_000)
TOPIC = "/api/v1/topics/birdhouse/nest/photograph"


def test_an_upload_outlasts_the_timeout_for_headers_and_is_read_back(tmp_path):
    limits = Limits.for_payloads(len(PICTURE))
    http = HttpConfig(request_s=5.0, limits=limits)
    with (
        running(Cluster(tmp_path, http=http, config=GatewayConfig(limits=limits))) as place,
        place.client() as client,
    ):

        def slowly():
            yield PICTURE[:1000]
            with socket.create_connection(place.address) as younger:
                assert not younger.recv(1)  # Its timeout has passed, so ours has too.
            yield PICTURE[1000:]

        assert client.post(TOPIC, content=slowly()).json()["verdicts"][0]["outcome"] == "kept"
        assert client.get("/api/v1/devices/nest/photograph/latest.jpg").content == PICTURE
        assert client.post(TOPIC, content=PICTURE + b"x").status_code == 413


def test_stalled_downloads_are_bounded_and_small_answers_still_pass():
    async def app(scope, receive, send):
        await Response(scope["answer"])(scope, receive, send)

    async def clients():
        paced, reading = PacedResponses(app, len(PICTURE)), asyncio.Event()

        async def get(answer, *, stalls=False):
            messages = []

            async def send(message):
                messages.append(message)
                if stalls and "body" in message:
                    await reading.wait()

            await paced({"type": "http", "method": "GET", "answer": answer}, None, send)
            return messages[0]["status"], [message["body"] for message in messages[1:]]

        stalled = asyncio.create_task(get(PICTURE, stalls=True))
        await asyncio.sleep(0)
        assert (await get(PICTURE))[0] == 503
        assert await get(b"small") == (200, [b"small"])
        reading.set()
        for status, pieces in (await stalled, await get(PICTURE)):
            assert (status, b"".join(pieces), max(map(len, pieces))) == (200, PICTURE, PIECE_BYTES)

    asyncio.run(clients())
