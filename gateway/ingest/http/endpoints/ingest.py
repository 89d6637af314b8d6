"""HTTP ingest."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache, partial
from math import ceil

import msgspec
from fastapi import FastAPI, Request, Response

from edge.observation import Observation
from gateway.delivery.spool import OVER_SHARE
from gateway.ingest import cbor
from gateway.ingest.http.auth import confine
from gateway.ingest.http.body_reader import BodyReader, until_disconnected
from gateway.ingest.http.clients.node_client import NodeClient, NodeUnavailable
from gateway.ingest.http.errors import Problem, json_response
from gateway.ingest.subjects import empty_report, refusal_report, subject_of
from gateway.messages import Subject
from gateway.observations.formats.decoder import CAPTURED_AT, EMPTY_BODY, JSON, MEDIA_TYPES, MSGPACK, Decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits, size_error
from underlay.hosting.uploads import SMALL_BYTES

_ALIASES = {"application/x-msgpack": MSGPACK, "application/vnd.msgpack": MSGPACK}
_UNIT_IN_BODY = 'the URL cannot have a unit: send JSON such as {"value": 21.5, "unit": "°C"}'


@dataclass
class _Received:
    """What is known so far about a request's message."""

    client: str
    subject: Subject
    body: bytes = b""
    nulls: tuple[Observation, ...] = ()


def add_ingest(
    app: FastAPI, node: NodeClient, bodies: BodyReader, limits: Limits, sources: Sequence[Source] = ()
) -> None:

    @cache
    def decoder_of(device: str | None) -> Decoder:
        """Return a separate decoder for each device with a token.

        A decoder keeps state about each series. A refused message must not change another device's state.
        """
        return Decoder(sources, orders_states=False)

    def receive(request: Request, topic: str = "") -> _Received:
        return _Received(_client_of(request), subject_of(sources, topic, request.state.principal.device))

    @app.post("/api/v1/observations")
    async def offer(request: Request) -> Response:
        """Submit one observation, a batch or a SenML pack. Returns 200 once all are durable."""
        with _recording_refusals(node, receive(request)) as received:
            media_type = _media_type_of(request)
            if media_type not in MEDIA_TYPES:
                raise Problem(415, f"{media_type} is not supported: use one of {', '.join(MEDIA_TYPES)}")
            decoder = decoder_of(request.state.principal.device)
            return await ingest(request, received, partial(decoder.by_media_type, media_type))

    @app.post("/api/v1/topics/{topic:path}")
    async def publish(request: Request, topic: str) -> Response:
        """Submit what a device would publish under this MQTT topic, such as `birdhouse/shed/temperature`.

        A photograph may be the file of a form. The parameter or form field `captured_at` gives its time.
        """
        decoder = decoder_of(request.state.principal.device)
        parameters = dict(request.query_params)
        received = receive(request, topic)

        def decode(body: bytes, now: float, unix_now: float) -> list[Observation]:
            if _media_type_of(request) == cbor.MEDIA_TYPE:
                body = cbor.cbor_to_json(body, topic)
            if "unit" in request.query_params:
                raise Malformed(_UNIT_IN_BODY, "unit")
            time = parameters.get(CAPTURED_AT)
            if time:
                return decoder.captured_at(time, topic, body, now, unix_now)
            observations = decoder.by_topic(topic, body, now, unix_now)
            if observations:
                received.nulls = decoder.nulls(topic, body, unix_now)
            return observations

        with _recording_refusals(node, received):
            problem = decoder.topic_problem(topic)
            if problem:
                with suppress(Problem):  # A long body is not worth the wait.
                    async with bodies.read(request, SMALL_BYTES) as body:
                        received.body = body
                raise Problem(404, problem)
            return await ingest(request, received, decode, form_fields=parameters)

    async def ingest(
        request: Request,
        received: _Received,
        decode: Callable[[bytes, float, float], list[Observation]],
        form_fields: dict[str, str] | None = None,
    ) -> Response:
        async with bodies.read(request, limits.message_bytes_max, form_fields) as body:
            received.body = body
            if not body:
                raise Problem(400, EMPTY_BODY)
            try:
                observations = decode(body, node.now(), node.unix_now())
            except Malformed as error:
                raise Problem(400, error.problem, where=error.where) from error
            confine(request, observations)
            subject = received.subject
            if observations and not subject.device:
                received.subject = Subject(observations[0].id.device, "", subject.topic)
            _check_sizes(observations, limits)
            decoder = decoder_of(request.state.principal.device)
            if observations or not subject.topic or decoder.is_repeat(subject.topic, body):
                disconnect = partial(until_disconnected, request)
                decisions = await node.offer(observations, subject, body, received.nulls, disconnect)
            else:
                is_read = decoder.reads(subject.topic)
                report = empty_report(node.endpoint, received.client, subject, body, is_read=is_read)
                decisions = await node.offer_letter(report)
        document = {"verdicts": [msgspec.structs.asdict(decision) for decision in decisions]}
        busy = [decision for decision in decisions if decision.outcome == "busy"]
        if not busy:
            return json_response(document)
        retry_after_s = max(decision.retry_after_s for decision in busy)
        # Answer 429 if the only cause is that devices exceed their share, and otherwise 503.
        flooding = all(decision.reason.endswith(OVER_SHARE) for decision in busy)
        status = 429 if flooding else 503
        return json_response(document, status, {"Retry-After": str(ceil(retry_after_s))})


@contextmanager
def _recording_refusals(node: NodeClient, received: _Received) -> Iterator[_Received]:
    """Record a refused message as a dead letter. If the message is not at fault, only log the refusal."""
    try:
        yield received
    except (Problem, NodeUnavailable) as error:
        if isinstance(error, Problem) and error.status not in (401, 503):
            # The text of `Malformed` also says where the mistake is.
            reason = error.__cause__ if isinstance(error.__cause__, Malformed) else error
            report = refusal_report(node.endpoint, received.client, received.subject, reason, received.body)
            node.unreadable(report)
        else:
            node.refused(received.subject.topic or received.client, str(error))
        raise


def _media_type_of(request: Request) -> str:
    content_type, _, _ = request.headers.get("content-type", JSON).partition(";")
    media_type = content_type.strip().lower()
    return _ALIASES.get(media_type, media_type)


def _client_of(request: Request) -> str:
    return request.client.host if request.client else ""


def _check_sizes(observations: list[Observation], limits: Limits) -> None:
    """Refuse the whole request if an observation is too large, so that the sender keeps it."""
    for n, observation in enumerate(observations):
        problem = size_error(observation, len(observation.encode()), limits)
        if problem:
            where = f"[{n}].payload" if len(observations) > 1 else ".payload"
            raise Problem(413, f"{problem}; nothing was stored", where=where)
