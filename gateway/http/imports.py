"""The endpoints of `birdhouse import`."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import FastAPI, Request, Response

from gateway.http.body_reader import BodyReader
from gateway.http.errors import Problem, json_response
from gateway.http.node_client import NodeClient
from gateway.imported import LIMITS, READINGS_MAX, Imported, storage_problem

_decoder = msgspec.msgpack.Decoder(Annotated[tuple[Imported, ...], msgspec.Meta(max_length=READINGS_MAX)])


def add_imports(app: FastAPI, node: NodeClient, bodies: BodyReader) -> None:
    """Register the endpoints."""

    async def handle(request: Request, *, measure: bool) -> Response:
        async with bodies.read(request, LIMITS.message_bytes_max) as body:
            try:
                readings = _decoder.decode(body)
            except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
                raise Problem(400, f"not a batch of readings: {error}") from error
            for n, reading in enumerate(readings):
                if problem := storage_problem(reading.observation):
                    raise Problem(422, f"{problem}; nothing was stored", where=f"[{n}]")
            return json_response(await node.store(readings, measure=measure))

    @app.post("/api/v1/imports")
    async def import_readings(request: Request) -> Response:
        """Write readings directly to the store. Returns 200 once all are stored; safe to repeat."""
        return await handle(request, measure=False)

    @app.post("/api/v1/imports/size")
    async def measure_readings(request: Request) -> Response:
        """The bytes that importing these readings would add, by kind. Stores nothing."""
        return await handle(request, measure=True)

    @app.get("/api/v1/retention")
    async def retention() -> Response:
        """Each `keep_bytes`, with its `kind` and `used_bytes`."""
        return json_response(await node.budgets())
