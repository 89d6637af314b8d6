"""The endpoints that `birdhouse send` asks before it publishes, because MQTT cannot explain a refusal."""

from __future__ import annotations

import msgspec
from fastapi import FastAPI, Request, Response

from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, json_response
from gateway.ingest.mqtt.intake import too_large
from gateway.observations.formats.documents import parse_json
from gateway.observations.validation import Limits, name_error, validation_error
from gateway.storage import picture_search
from gateway.storage.receipts import ROUTE, Offer, OfferAnswer, Offers, Receipt, ReceiptRequest, Receipts

_BODY_BYTES_MAX = 64 * 1024
_SEARCH_BYTES_MAX = 1024 * 1024


def add_offers(
    app: FastAPI, node: NodeClient, bodies: BodyReader, limits: Limits, mqtt_port: int | None
) -> None:

    @app.post(ROUTE)
    async def answer_offers(request: Request, device: str) -> Response:
        """Say which observations would be refused, and which pictures were sent before. Safe to repeat."""
        _confine(request, device)
        async with bodies.read(request, _BODY_BYTES_MAX) as body:
            try:
                offers: list[Offer] = parse_json(body, Offers)
            except msgspec.DecodeError as error:
                raise Problem(400, f"not a list of offers: {error}") from error
        receipts = {
            offer: Receipt(offer.t_event, problem=_problem(device, offer, limits)) for offer in offers
        }
        valid = [offer for offer in offers if not receipts[offer].problem]
        answer: OfferAnswer = await node.call(ReceiptRequest, device, valid)
        receipts |= answer.receipts
        return json_response(Receipts([receipts[offer] for offer in offers], mqtt_port, answer.diverts))

    @app.post(picture_search.ROUTE)
    async def search_pictures(request: Request, device: str) -> Response:
        """Give receipts to stored pictures of these sizes. Repeat it until `next` is null."""
        _confine(request, device)
        problem = name_error(device)
        if problem:
            raise Problem(400, problem)
        async with bodies.read(request, _SEARCH_BYTES_MAX) as body:
            try:
                step: picture_search.Search = parse_json(body, picture_search.Search)
            except msgspec.DecodeError as error:
                raise Problem(400, f"not a search: {error}") from error
        return json_response(await node.transfer(picture_search.SearchRequest, device, step))


def _confine(request: Request, device: str) -> None:
    problem = request.state.principal.confinement_error([device])
    if problem:
        raise Problem(403, problem)


def _problem(device: str, offer: Offer, limits: Limits) -> str:
    if offer.payload_bytes > limits.payload_bytes_max:
        return too_large(offer.payload_bytes, limits)
    blank = offer.blank(device)
    size_bytes = len(blank.encode()) + offer.payload_bytes
    blank = msgspec.structs.replace(blank, payload=bytes(offer.payload_bytes))
    # A service accepts any age, so the observation's own time stands for the present.
    return validation_error(blank, size_bytes, offer.t_event, limits)
