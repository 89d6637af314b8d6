"""The emulation's CoAP endpoint, which translates between node messages and aiocoap.

aiocoap handles retransmission, tokens, notification order and the client's block-wise uploads, but not its
downloads (`aiocoap_observer`). The server's transfers use `uploads` and `downloads`, because aiocoap does
not bound their memory.

Client and server share one socket, bound to the device's address on its loopback interface. aiocoap's default
transport does not work on uvloop, so `aiocoap_interface` is installed through a private aiocoap method.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import aiocoap
import msgspec
from aiocoap.error import MessageError, NetworkError
from aiocoap.numbers.constants import TransportTuning

from edge.coap.access import CoapAccess, Denial, without_token
from edge.coap.aiocoap_interface import Interface, Request, disable_deduplication
from edge.coap.aiocoap_observer import Observer
from edge.coap.aiocoap_window import Windows
from edge.coap.client_limits import BUSY_S
from edge.coap.messages import (
    BAD_OPTION,
    CONTENT,
    CONTINUE,
    DISCOVERY,
    METHOD_NOT_ALLOWED,
    NOT_ACCEPTABLE,
    PORT,
    PROXYING_NOT_SUPPORTED,
    REQUEST_ENTITY_INCOMPLETE,
    REQUEST_ENTITY_TOO_LARGE,
    SERVICE_UNAVAILABLE,
    Abandon,
    Acknowledged,
    Answered,
    Asked,
    Cancel,
    Failed,
    Failure,
    Get,
    Post,
    Representation,
    Respond,
    Tuning,
    Withdrawn,
)
from edge.coap.packets import WHOLE_BYTES_MAX
from edge.coap.requests import block_of
from edge.coap.resumption import InterruptedDownloads
from edge.coap.server import Server
from edge.coap.uploads import SIZE_EXPONENT_MAX, Bounds, Part
from underlay.messages import Message
from underlay.plan import BindingHost
from underlay.security.credentials import Principal
from underlay.tracing.trace import Malformed

_CRITICAL_OPTIONS = frozenset({3, 7, 11, 15, 17, 23, 27})
"""Uri-Host, Uri-Port, Uri-Path, Uri-Query (checked separately), Accept, Block2 and Block1. Any other critical
option must be rejected (RFC 7252 §5.4.1).
"""
_SUPPRESS_ALL = 26
"""With this No-Response option (RFC 7967), aiocoap ends an exchange without sending the response."""
_OBSERVE_REGISTER = 0
"""The value of the Observe option that starts an observation (RFC 7641 §2)."""


@dataclass(slots=True)
class _Exchange:
    """A client's request or observation that a node is answering."""

    pipe: Any
    """aiocoap's channel for the responses. It also holds the request."""
    asked: Asked
    finished: bool = False
    """Whether the node has given its last response."""
    confirmed_s: float = 0.0
    """The time of the last confirmable notification."""
    observe_number: int | None = None


class AiocoapBinding:
    """A device's CoAP client and server, as an `underlay.plan.Binding`. `Server` explains the arguments."""

    def __init__(
        self,
        server: str,
        port: int = PORT,
        resources: Mapping[str, str] | None = None,
        bounds: Bounds | None = None,
        access: CoapAccess | None = None,
        *,
        padded: bool = False,
    ) -> None:
        self._padded = padded
        self._access = access
        self._server = Server(server, resources, bounds)
        self._port = port
        self._interrupted = InterruptedDownloads()
        self._requests: dict[int, asyncio.Task[None]] = {}
        self._open_exchanges: dict[int, _Exchange] = {}
        self._exchanges = 0
        self._context: Any = None
        self._interface: Any = None

    async def start(self, host: BindingHost) -> None:
        self._host = host
        ip = self._access.ip if self._access else host.ip
        address = (ip, self._port)
        self._loop = asyncio.get_running_loop()
        logging.getLogger("coap").setLevel(logging.ERROR)  # lost peers are normal in experiments
        self._context = aiocoap.Context(loop=self._loop)
        # aiocoap would start a task for each request, and a photograph takes thousands of requests.
        self._context.render_to_pipe = self._on_request

        async def interface(manager: Any) -> Any:
            disable_deduplication(manager)
            Windows(manager)
            self._interface = await Interface.create_server(address, manager, self._context.log, self._loop)
            self._interface.port = self._port
            self._interface.padded = self._padded
            self._interface.on_sent = self._on_sent
            self._interface.on_acknowledged = self._on_acknowledged
            self._interface.on_malformed = self._on_malformed
            return self._interface

        await self._context._append_tokenmanaged_messagemanaged_transport(interface)

    def send(self, node: str, message: Message) -> None:
        match message:
            case Get() | Post():
                task = self._loop.create_task(self._ask(node, message))
                self._requests[message.token] = task
            case Cancel(token):
                request = self._requests.pop(token, None)
                if request is not None:
                    request.cancel()
            case Respond():
                self._on_respond(message)
            case Abandon(device):
                self._interface.abandon(self._interface.address_of(self._host.ip_of(device), self._port))

    async def close(self) -> None:
        tasks = list(self._requests.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._context.shutdown()

    # -- client

    async def _ask(self, node: str, asked: Get | Post) -> None:
        """Make a node's request through aiocoap, and deliver the answers or the failure to that node."""
        message = Request(
            code=aiocoap.POST if isinstance(asked, Post) else aiocoap.GET,
            uri_path=asked.path,
            transport_tuning=_transport_tuning(asked.tuning),
        )
        message.remote = self._interface.address_of(self._host.ip_of(asked.device), self._port)
        message.sender = (node, asked.token)
        observe = False
        if isinstance(asked, Post):
            message.payload = asked.payload
            message.opt.content_format = asked.content_format
        else:
            message.opt.etags = [] if asked.etag is None else [asked.etag]
            observe = asked.observe
            message.opt.observe = _OBSERVE_REGISTER if observe else None

        def deliver(response: Any, observed: bool) -> None:
            self._host.deliver(node, Answered(asked.token, _representation(response), observed))

        failure: Failure | None = None
        try:
            if observe:
                await Observer(self._context, message, self._interrupted).run(deliver)
            elif isinstance(asked, Get):
                deliver(await Observer(self._context, message, self._interrupted).get(), observed=False)
            else:
                deliver(await self._context.request(message).response, observed=False)
        except MessageError:
            failure = "reset"
        except NetworkError:
            failure = "timeout"
        except aiocoap.error.Error:
            failure = "broken"
        finally:
            if self._requests.get(asked.token) is asyncio.current_task():
                del self._requests[asked.token]
        if failure is not None:
            self._host.deliver(node, Failed(asked.token, failure))

    # -- server

    def _on_request(self, pipe: Any) -> None:
        try:
            self._handle_request(pipe)
        except Exception:
            self._fail_request(pipe)

    def _on_respond(self, respond: Respond) -> None:
        exchange = self._open_exchanges.get(respond.exchange)
        if exchange is None:
            return
        try:
            self._forward_response(exchange, respond)
        except Exception:
            self._fail_request(exchange.pipe)

    def _fail_request(self, pipe: Any) -> None:
        """Log the current exception and answer 5.00, so that one request cannot stop the server."""
        self._context.log.exception("Could not answer a request")
        pipe.add_response(aiocoap.Message(code=aiocoap.INTERNAL_SERVER_ERROR), is_last=True)

    def _handle_request(self, pipe: Any) -> None:
        """Answer a request directly, or pass it to a node."""
        request = pipe.request
        principal = self._authenticate(request)
        if isinstance(principal, Denial):
            denial = aiocoap.Message(code=aiocoap.Code(principal.code), payload=principal.text.encode())
            pipe.add_response(denial, is_last=True)
            return
        refusal = self._refusal(request)
        if refusal is not None:
            pipe.add_response(refusal, is_last=True)
            return
        if request.opt.block2 is not None and request.opt.block2.block_number:
            pipe.add_response(self._later_block(request), is_last=True)
            return
        asked = self._asked(request)
        if isinstance(asked, Asked):
            self._deliver(pipe, msgspec.structs.replace(asked, principal=principal))
        else:
            pipe.add_response(asked, is_last=True)

    def _authenticate(self, request: Any) -> Principal | Denial | None:
        """Authenticate a request, and remove the access token from its query.

        Returns the client, a denial, or None if the port has no access control.
        """
        if self._access is None:
            return None
        ip, _port = request.remote.address
        principal = self._access.authenticate(request.opt.uri_query, ip, request.opt.uri_path)
        request.opt.uri_query = without_token(request.opt.uri_query)
        return principal

    def _refusal(self, request: Any) -> Any:
        """Return the error response for an unsupported request, or None."""
        path = request.opt.uri_path
        # Many boards send their readings with PUT, so it counts as POST.
        is_allowed_post = request.code in (aiocoap.POST, aiocoap.PUT) and self._server.takes_posts(path)
        critical = {int(option.number) for option in request.opt.option_list() if option.number.is_critical()}
        # A server that does not filter its links ignores the query (RFC 6690 §4.1).
        has_unsupported_query = request.opt.uri_query and tuple(path) != DISCOVERY
        has_unsupported_block = request.opt.block1 and not is_allowed_post
        unknown_options = critical - _CRITICAL_OPTIONS
        if request.opt.proxy_uri is not None or request.opt.proxy_scheme is not None:
            code = PROXYING_NOT_SUPPORTED
        elif request.code != aiocoap.GET and not is_allowed_post:
            code = METHOD_NOT_ALLOWED
        elif has_unsupported_query or unknown_options or has_unsupported_block:
            code = BAD_OPTION
        else:
            return None
        return aiocoap.Message(code=aiocoap.Code(code))

    def _asked(self, request: Any) -> Any:
        """Return an `Asked` for the node, or a direct response for a partial or rejected request."""
        opt = request.opt
        ip = request.remote.address[0]
        client = self._host.device_at(ip) or ip
        body_or_code = b"" if request.code == aiocoap.GET else self._posted(request)
        if not isinstance(body_or_code, bytes):
            return self._direct_response(request, body_or_code)
        backlog = self._interface.backlog(request.remote)
        if not self._server.limits.may_request(client, backlog):
            return self._direct_response(request, SERVICE_UNAVAILABLE)
        self._exchanges += 1
        asked = Asked(self._exchanges, tuple(opt.uri_path), client=client)
        if request.code == aiocoap.GET:
            observe = opt.observe == _OBSERVE_REGISTER and self._server.limits.may_observe(client)
            return msgspec.structs.replace(asked, etags=tuple(opt.etags), observe=observe)
        content_format = _content_format(request)
        return msgspec.structs.replace(
            asked, method="POST", payload=body_or_code, content_format=content_format
        )

    def _direct_response(self, request: Any, code: int) -> Any:
        """Build a response that needs no node, with the option that belongs to its code."""
        answer: Any = aiocoap.Message(code=aiocoap.Code(code))
        if code == CONTINUE:
            answer.opt.block1 = request.opt.block1
        elif code == REQUEST_ENTITY_TOO_LARGE:
            answer.opt.size1 = self._server.uploads.bounds.body_bytes_max
        elif code == SERVICE_UNAVAILABLE:
            answer.opt.max_age = BUSY_S
        return answer

    def _posted(self, request: Any) -> bytes | int:
        """Return the complete body, or the response code to send."""
        if request.opt.block1 is None:
            return self._server.uploads.whole(request.payload)
        number, more, size_exponent = request.opt.block1
        part = Part(number, size_exponent, bool(more), request.payload, request.opt.size1)
        resource = (tuple(request.opt.uri_path), _content_format(request), request.opt.request_tag)
        return self._server.uploads.take(self._loop.time(), request.remote, resource, part)

    def _deliver(self, pipe: Any, asked: Asked) -> None:
        """Pass the request to the node that owns the path."""
        self._open_exchanges[asked.exchange] = _Exchange(pipe, asked)
        self._server.limits.admit(asked.exchange, asked.client, asked.observe)
        pipe.on_interest_end(partial(self._on_exchange_ended, asked.exchange))
        self._host.deliver(self._server.node_for(asked.path), asked)
        if asked.observe:
            self._replace_earlier_observation(pipe.request, asked)

    def _forward_response(self, exchange: _Exchange, respond: Respond) -> None:
        pipe = exchange.pipe
        request = pipe.request
        self._server.limits.answered(respond.exchange)
        observing = respond.observed and exchange.asked.observe
        exchange.finished = not observing
        is_notification = exchange.observe_number is not None
        if is_notification:
            self._interface.supersede(request)
        if not _is_acceptable(request, respond.representation):
            pipe.add_response(_response(Representation(NOT_ACCEPTABLE)), is_last=True)
            return
        response = self._first_block(request, respond)
        if observing:
            exchange.observe_number = self._server.observe_numbers.next(
                request.remote, request.token, exchange.observe_number
            )
            response.opt.observe = exchange.observe_number
            # A notification is non-confirmable if the last confirmable one was recent enough.
            confirmed_recently = self._loop.time() - exchange.confirmed_s < respond.tuning.confirm_interval_s
            confirmable = not (is_notification and confirmed_recently)
            response.transport_tuning.reliability = confirmable
            if confirmable:
                exchange.confirmed_s = self._loop.time()
        pipe.add_response(response, is_last=not observing)

    def _on_exchange_ended(self, number: int) -> None:
        """aiocoap calls this after the last response, or when the client leaves."""
        exchange = self._open_exchanges.pop(number)
        self._server.limits.release(number)
        if not exchange.finished:
            self._host.deliver(self._server.node_for(exchange.asked.path), Withdrawn(number))

    def _replace_earlier_observation(self, request: Any, asked: Asked) -> None:
        """Record a device's Observe registration, and end the older one that it replaces, if any."""
        client_port = request.remote.address[1]
        if client_port != self._port:  # only devices send from the endpoint's own port
            return
        earlier_exchange = self._server.register(request.remote, asked.path, asked.exchange)
        earlier = self._open_exchanges.get(earlier_exchange)
        if earlier is not None:
            silence = aiocoap.Message(code=aiocoap.Code(CONTENT), no_response=_SUPPRESS_ALL)
            earlier.pipe.add_response(silence, is_last=True)

    def _first_block(self, request: Any, respond: Respond) -> Any:
        """Return the whole response if it fits. Otherwise store it and return its first block."""
        whole = respond.representation
        requested_block = request.opt.block2
        payload_bytes_max = WHOLE_BYTES_MAX if requested_block is None else requested_block.size
        if len(whole.payload) > payload_bytes_max:
            message = self._block(request, whole, number=0)
        else:
            message = _response(whole)
        message.opt.block1 = request.opt.block1
        message.transport_tuning = _transport_tuning(respond.tuning)
        return message

    def _later_block(self, request: Any) -> Any:
        """Serve a block of the representation that `_first_block` stored."""
        whole = self._server.downloads.find(request.remote, tuple(request.opt.uri_path))
        if whole is None or request.opt.block2.start >= len(whole.payload):
            return aiocoap.Message(code=aiocoap.Code(REQUEST_ENTITY_INCOMPLETE))
        return self._block(request, whole, request.opt.block2.block_number)

    def _block(self, request: Any, whole: Representation, number: int) -> Any:
        requested_block = request.opt.block2
        if requested_block is None:
            exponent = SIZE_EXPONENT_MAX
        else:
            exponent = min(requested_block.size_exponent, SIZE_EXPONENT_MAX)
        self._server.downloads.touch(self._loop.time(), request.remote, tuple(request.opt.uri_path), whole)
        # The exponent encodes the block size: 0 for 16 bytes, up to 6 for 1024.
        part, block = block_of(whole, number, 16 << exponent)
        message = _response(part)
        message.opt.block2 = (block.number, block.more, exponent)
        return message

    # -- transport callbacks

    def _on_acknowledged(self, node: str, token: int) -> None:
        if token in self._requests:
            self._host.deliver(node, Acknowledged(token))

    def _on_malformed(self, ip: str, reason: str) -> None:
        self._host.emit(Malformed(self._host.device_at(ip) or ip, reason))

    def _on_sent(self, ip: str, message: Any, size_bytes: int) -> None:
        """Count a message under the name of the corresponding model packet."""
        device = self._host.device_at(ip) or ip
        payload = message.code in (CONTENT, aiocoap.POST) and bool(message.payload)
        if message.code == aiocoap.POST:
            name = "PostPacket"
        elif message.code.is_request():
            name = "RequestPacket"
        elif message.code.is_response():
            name = "ContentPacket" if payload else "ResponsePacket"
        else:
            name = "EmptyPacket"
        self._host.sent(name, size_bytes, payload=payload, to=device)


def _is_acceptable(request: Any, representation: Representation) -> bool:
    """Whether content has the format that Accept asks for (RFC 7252 §5.10.4). Errors take precedence."""
    accept = request.opt.accept
    if accept is None or representation.code != CONTENT:
        return True
    return int(accept) == representation.content_format


def _representation(message: Any) -> Representation:
    return Representation(
        code=int(message.code),
        payload=bytes(message.payload),
        etag=message.opt.etag,
        max_age_s=message.opt.max_age,
        content_format=_content_format(message),
    )


def _content_format(message: Any) -> int | None:
    content_format = message.opt.content_format
    return None if content_format is None else int(content_format)


def _response(representation: Representation) -> Any:
    message = aiocoap.Message(code=aiocoap.Code(representation.code), payload=representation.payload)
    message.opt.etag = representation.etag
    message.opt.max_age = representation.max_age_s
    message.opt.content_format = representation.content_format
    return message


def _transport_tuning(tuning: Tuning) -> TransportTuning:
    converted = TransportTuning()
    converted.ACK_TIMEOUT = tuning.ack_timeout_s
    converted.ACK_RANDOM_FACTOR = tuning.ack_random_factor
    converted.MAX_RETRANSMIT = tuning.max_retransmit
    converted.NSTART = tuning.nstart
    return converted
