"""Endpoints for the network's state, fault injection and the dashboard's feed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.responses import StreamingResponse

from gateway.ingest.http.answers import Speed
from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.node_client import NodeError, NodeUnavailable
from gateway.ingest.http.clients.supervisor_client import SupervisorClient
from gateway.ingest.http.errors import Problem, decode_body, json_response
from gateway.ingest.http.views import state
from underlay.errors import BirdhouseError, InputError
from underlay.faults import AnyFault, Heal
from underlay.faults.requests import FaultRequest, parse_request

FAULT_BYTES_MAX = 64 * 1024
WATCHERS_MAX = 50
STREAM_BYTES_PER_S = 50_000
"""A service with hundreds of devices sends its state less often, to spare a phone and the gateway."""
STREAM_INTERVAL_S_MAX = 5.0


def add_network(app: FastAPI, supervisor: SupervisorClient, feed: state.Feed, bodies: BodyReader) -> None:
    watchers = asyncio.Semaphore(WATCHERS_MAX)

    @app.get("/api/v1/network")
    async def network() -> Response:
        """Get the state of the emulated devices and the traffic on their links."""
        return json_response(await supervisor.snapshot())

    @app.post("/api/v1/faults")
    async def fault(request: Request) -> Response:
        """Inject or end a fault now: `{"kind": "crash", "device": "hub", "for_s": 10}`. The keys are those
        of a spec's `[[fault]]` without `at_s`."""
        async with bodies.read(request, FAULT_BYTES_MAX) as body:
            try:
                wanted = parse_request(decode_body(body, dict[str, Any]))
            except InputError as error:
                raise Problem(400, str(error), where=error.key or "") from error
        return await inject(wanted)

    @app.delete("/api/v1/faults")
    async def heal() -> Response:
        """Restore all cut links. Crashed devices stay down until a `restart`."""
        return await inject(Heal())

    async def inject(wanted: AnyFault | FaultRequest) -> Response:
        try:
            done = await supervisor.inject(wanted)
        except BirdhouseError as error:
            raise Problem(409, str(error)) from error
        return json_response(
            {
                "done": done.fault,
                "number": done.number,
                "for_s": done.for_s,
                "warning": done.warning,
                "t_s": done.t_s,
            }
        )

    @app.get("/api/v1/faults/spec")
    async def saved() -> Response:
        """Get a spec with the faults of a live simulation so far."""
        try:
            return Response(supervisor.spec_of_faults(), media_type="application/toml")
        except BirdhouseError as error:
            raise Problem(409, str(error)) from error

    @app.put("/api/v1/speed")
    async def speed(request: Request) -> Response:
        """Set the simulated seconds per second of a live simulation: `{"speed": 60}`. 0 pauses."""
        async with bodies.read(request, FAULT_BYTES_MAX) as body:
            wanted: Speed = decode_body(body, Speed)
        try:
            return json_response(supervisor.set_speed(wanted.speed))
        except BirdhouseError as error:
            is_invalid = isinstance(error, InputError) and error.key
            raise Problem(400 if is_invalid else 409, str(error)) from error

    @app.get("/api/v1/state")
    async def whole() -> Response:
        """Get the state that the dashboard shows."""
        return json_response(await feed.document())

    @app.get("/api/v1/events")
    async def events(request: Request) -> Response:
        """Stream the dashboard's state as Server-Sent Events."""
        if watchers.locked():
            limit = f"the limit of {WATCHERS_MAX} event streams is reached"
            raise Problem(503, limit, retry_after_s=5.0)
        await watchers.acquire()

        async def stream() -> AsyncIterator[bytes]:
            try:
                while not await request.is_disconnected():
                    document = msgspec.json.encode(await feed.document())
                    yield b"event: state\ndata: " + document + b"\n\n"
                    pause_s = state.INTERVAL_S
                    if not supervisor.emulated:
                        sending_s = len(document) / STREAM_BYTES_PER_S
                        pause_s = max(pause_s, min(sending_s, STREAM_INTERVAL_S_MAX))
                    await asyncio.sleep(pause_s)
            except (NodeUnavailable, NodeError):
                return  # the dashboard reconnects
            finally:
                watchers.release()

        headers = {"Cache-Control": "no-store"}
        return StreamingResponse(stream(), media_type="text/event-stream", headers=headers)
