"""CoAP ingest: a POST or PUT to `/observations` or `/topics/<topic>` is answered once it is durable.

The device's endpoint (`edge.coap`) handles sockets, retransmission and blocks, and passes these paths to
the node here. Ingest therefore shares a port with other resources and works on both fabrics.

| result | response |
|---|---|
| `kept` | 2.04 Changed |
| `duplicate`, `dead-letter` | 2.04 with the decision and any reason |
| `busy`, timeout | 5.03 with the retry delay in Max-Age |
| another device's name with a device's token | 4.03 |
| malformed, too large, unknown content format | 4.00, 4.13, 4.15 |

Source: RFC 7252 §5.8.2, §5.9; RFC 7959 §2.9.3.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial
from math import ceil

import msgspec

from edge.coap.access import FORBIDDEN, CoapAccess
from edge.coap.messages import (
    BAD_REQUEST,
    CHANGED,
    ENDPOINT,
    JSON,
    METHOD_NOT_ALLOWED,
    NOT_FOUND,
    OCTET_STREAM,
    PORT,
    REQUEST_ENTITY_TOO_LARGE,
    SERVICE_UNAVAILABLE,
    TEXT,
    UNSUPPORTED_CONTENT_FORMAT,
    Asked,
    Representation,
    Respond,
    Withdrawn,
)
from edge.coap.model import ModelEndpoint
from edge.observation import Observation
from edge.sink import SAMPLE_BYTES_MAX
from gateway.ingest import cbor
from gateway.ingest.subjects import empty_report, refusal_report, subject_of
from gateway.messages import NODE, Decision, Judged, Offered, OfferedLetter, Refused
from gateway.observations.formats import decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits, size_error
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.plan import Binding, BindingPlan, DevicePlan, NodePlan

NAME = "coap-door"
RESOURCE = "observations"
TOPICS = "topics"
NODE_PORT = 7092
"""Every node needs a port. This one receives no network traffic."""
TIMEOUT_S = 15.0
"""How long to wait for the gateway node."""
_RESPONSE_TEXT_BYTES_MAX = 512

_MEDIA_TYPES = {
    None: decoder.MSGPACK,
    OCTET_STREAM: decoder.MSGPACK,
    JSON: decoder.JSON,
    110: decoder.SENML_JSON,
    112: decoder.SENML_CBOR,
}
"""By content format."""
_WORST_FIRST = ("busy", "dead-letter", "kept", "duplicate")
"""A batch is answered with the first of these outcomes that occurs in it."""


def coap_ingest_plan(
    server: str = NAME,
    limits: Limits | None = None,
    port: int = PORT,
    sources: Sequence[Source] = (),
    posted: Sequence[str] = (),
    access: CoapAccess | None = None,
) -> DevicePlan:
    """Return the ingest node and its CoAP endpoint for a gateway's device.

    `server` is the node that serves all other paths, such as `caching`. This endpoint then replaces the
    device's own, and passes POSTs to the resources in `posted` to that node.
    `limits` and `sources` are passed to `CoapIngest`. Without `access`, everybody may send.
    """
    resources = {RESOURCE: NAME, TOPICS: NAME} | dict.fromkeys(posted, server)
    node = NodePlan(NAME, partial(CoapIngest, limits, sources), NODE_PORT)
    endpoint = BindingPlan(
        ENDPOINT,
        partial(ModelEndpoint, server, resources),
        partial(_aiocoap, server, port, resources, access),
        port,
    )
    return DevicePlan((node,), (endpoint,))


def _aiocoap(server: str, port: int, resources: dict[str, str], access: CoapAccess | None) -> Binding:
    from edge.coap.aiocoap_binding import AiocoapBinding  # only the emulation needs aiocoap

    return AiocoapBinding(server, port, resources, access=access)


class CoapIngest(Node):
    """Passes requests to the gateway node."""

    protocol = Protocol(NAME)

    def __init__(self, limits: Limits | None = None, sources: Sequence[Source] = ()) -> None:
        self._decoder_of = cache(lambda _device: decoder.Decoder(sources, orders_states=False))
        """One decoder per device with a token, so that a refused message cannot change another's state."""
        self._sources = sources
        self._limits = limits or Limits()
        self._waiting: dict[int, None] = {}
        """Exchanges without a decision. Their numbers are the tokens of `Offered`."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Asked():
                self._on_asked(ctx, message)
            case Judged(token, decisions):
                self._end(ctx, token, _response(decisions))
            case Withdrawn(exchange):
                self._waiting.pop(exchange, None)
                ctx.cancel_timer(exchange)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, int)
        self._end(ctx, timer, _busy("the gateway does not answer", retry_after_s=1.0))

    def _on_asked(self, ctx: Context, asked: Asked) -> None:
        gateway = address(ctx.device, NODE)
        topic = "/".join(asked.path[1:]) if asked.path[:1] == (TOPICS,) else ""
        token_device = asked.principal.device if asked.principal else None
        subject = subject_of(self._sources, topic, token_device)
        try:
            content = self._read(ctx, asked)
        except Malformed as error:
            ctx.send(gateway, refusal_report("coap", asked.client, subject, error, asked.payload))
            response = _text_response(BAD_REQUEST, str(error))
            ctx.send(ENDPOINT, Respond(asked.exchange, response))
            return
        if isinstance(content, Representation):
            reason = content.payload.decode(errors="replace")
            if content.code == METHOD_NOT_ALLOWED:  # It has sent no message.
                ctx.send(gateway, Refused("coap", asked.client, reason))
            elif reason:
                ctx.send(gateway, refusal_report("coap", asked.client, subject, reason, asked.payload))
            ctx.send(ENDPOINT, Respond(asked.exchange, content))
            return
        device_decoder = self._decoder_of(token_device)
        self._waiting[asked.exchange] = None
        ctx.set_timer(asked.exchange, TIMEOUT_S)
        if content or device_decoder.is_repeat(topic, asked.payload):
            ctx.send(
                gateway,
                Offered(
                    asked.exchange,
                    "coap",
                    tuple(content),
                    subject,
                    asked.payload[:SAMPLE_BYTES_MAX],
                    is_ordered=False,
                    nulls=device_decoder.nulls(topic, _body_of(asked), ctx.unix_now) if content else (),
                ),
            )
        else:
            is_read = device_decoder.reads(topic)
            report = empty_report("coap", asked.client, subject, asked.payload, is_read=is_read)
            ctx.send(gateway, OfferedLetter(asked.exchange, report))

    def _read(self, ctx: Context, asked: Asked) -> list[Observation] | Representation:
        """Return the decoded observations or an error response. Raises Malformed."""
        refusal = self._refusal(asked)
        if refusal:
            return refusal
        token_device = asked.principal.device if asked.principal else None
        device_decoder = self._decoder_of(token_device)
        if asked.path[0] == TOPICS:
            decode = partial(device_decoder.by_topic, "/".join(asked.path[1:]))
        else:
            decode = partial(device_decoder.by_media_type, _MEDIA_TYPES[asked.content_format])
        observations: list[Observation] = decode(_body_of(asked), ctx.now, ctx.unix_now)
        if asked.principal:
            devices = (observation.id.device for observation in observations)
            problem = asked.principal.confinement_error(devices)
            if problem:
                return _text_response(FORBIDDEN, problem)
        if not observations and asked.path[0] == RESOURCE:
            return _text_response(BAD_REQUEST, "send at least one observation")
        for observation in observations:
            problem = size_error(observation, len(observation.encode()), self._limits)
            if problem:
                return _text_response(REQUEST_ENTITY_TOO_LARGE, problem)
        return observations

    def _refusal(self, asked: Asked) -> Representation | None:
        """The response to a wrong path, method or content format."""
        has_topic = asked.path[:1] == (TOPICS,)
        if not has_topic and asked.path != (RESOURCE,):
            return Representation(NOT_FOUND)
        if asked.method != "POST":
            return _text_response(METHOD_NOT_ALLOWED, "use POST or PUT")
        if has_topic:
            topic = "/".join(asked.path[1:])
            problem = self._decoder_of(None).topic_problem(topic)
            if problem:
                return _text_response(NOT_FOUND, problem)
            if not asked.payload:
                return _text_response(BAD_REQUEST, decoder.EMPTY_BODY)
        elif asked.content_format not in _MEDIA_TYPES:
            hint = f"use {OCTET_STREAM} (encoded) or {JSON} (JSON), or 110 or 112 (SenML in JSON or CBOR)"
            return _text_response(UNSUPPORTED_CONTENT_FORMAT, hint)
        return None

    def _end(self, ctx: Context, exchange: int, response: Representation) -> None:
        if exchange in self._waiting:
            del self._waiting[exchange]
            ctx.cancel_timer(exchange)
            ctx.send(ENDPOINT, Respond(exchange, response))


def _response(decisions: Sequence[Decision]) -> Representation:
    if not decisions:  # The message repeats what another has said.
        return _text_response(CHANGED, "duplicate")
    # Take the worst outcome, and among equal ones the longest delay.
    decision = min(
        decisions, key=lambda decision: (_WORST_FIRST.index(decision.outcome), -decision.retry_after_s)
    )
    match decision.outcome:
        case "kept":
            return Representation(CHANGED)
        case "busy":
            return _busy(decision.reason, decision.retry_after_s)
        case outcome:
            text = f"{outcome}: {decision.reason}" if decision.reason else outcome
            return _text_response(CHANGED, text)


def _busy(reason: str, retry_after_s: float) -> Representation:
    response = _text_response(SERVICE_UNAVAILABLE, reason)
    return msgspec.structs.replace(response, max_age_s=max(1, ceil(retry_after_s)))


def _body_of(asked: Asked) -> bytes:
    """The payload, with CBOR converted to JSON. Raises Malformed."""
    if asked.content_format == cbor.CONTENT_FORMAT:
        return cbor.cbor_to_json(asked.payload, "/".join(asked.path[1:]))
    return asked.payload


def _text_response(code: int, text: str) -> Representation:
    """Build a text response. A diagnostic payload has no content format (RFC 7252 §5.5.2)."""
    payload = text.encode(errors="replace")[:_RESPONSE_TEXT_BYTES_MAX]
    content_format = TEXT if code == CHANGED else None
    return Representation(code, payload, content_format=content_format)
