"""The endpoints of `birdhouse delete`."""

from __future__ import annotations

from fastapi import FastAPI, Request, Response

from edge.observation import series_prefix
from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, decode_body, json_response
from gateway.observations.validation import BATCH_BYTES_MAX, KIND, NAME
from gateway.storage.deletion.messages import (
    DIGEST_BYTES,
    ROUTE,
    Completion,
    DeletionRequest,
    DeletionStep,
    PreviewPart,
    Selection,
)


def add_deletions(app: FastAPI, node: NodeClient, bodies: BodyReader) -> None:

    async def handle(request: Request, step_type: type[DeletionStep]) -> Response:
        async with bodies.read(request, BATCH_BYTES_MAX, in_memory=True) as body:
            step: DeletionStep = decode_body(body, step_type, f"a {step_type.__name__}")
        _validate(step)
        return json_response(await node.transfer(DeletionRequest, step))

    @app.post(f"{ROUTE}/preview")
    async def preview_deletion(request: Request) -> Response:
        """Get a page of the readings that a selection has. Deletes nothing."""
        return await handle(request, Selection)

    @app.post(ROUTE)
    async def delete_readings(request: Request) -> Response:
        """Delete the readings of a preview's `part`, and no others. Safe to repeat."""
        return await handle(request, PreviewPart)

    @app.post(f"{ROUTE}/complete")
    async def complete_deletion(request: Request) -> Response:
        """Update the latest values, and optionally remove the device from the list."""
        return await handle(request, Completion)


def _validate(step: DeletionStep) -> None:
    if not NAME.match(step.device):
        raise Problem(422, f"invalid device name {step.device!r:.80}", where="device")
    if isinstance(step, Selection) and step.kind is not None and not KIND.match(step.kind):
        raise Problem(422, f"invalid kind {step.kind!r:.80}", where="kind")
    if isinstance(step, Selection) and step.since_s is not None and step.until_s is not None:
        _validate_range(step.since_s, step.until_s)
    if isinstance(step, PreviewPart):
        series = series_prefix(step.device, step.kind)
        is_in_series = step.first.startswith(series) and step.last.startswith(series)
        has_whole_digests = len(step.digests) % DIGEST_BYTES == 0
        if not is_in_series or not has_whole_digests:
            raise Problem(422, "the body must be the `part` of a preview")


def _validate_range(since_s: float, until_s: float) -> None:
    if until_s <= since_s:
        raise Problem(422, "until_s must be later than since_s", where="until_s")
