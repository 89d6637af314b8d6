"""The simulation's CoAP endpoint, with the same local messages as `aiocoap_binding`.

It implements requests and responses (RFC 7252 §5), Observe (RFC 7641) and block-wise transfers (RFC 7959) on
top of `exchanges`. Where the RFCs leave a choice, it follows aiocoap:

- When retransmission to a peer fails, all requests and observations with it end, in both directions.
- A cancelled observation is rejected with RST at its next notification.
- All blocks of a response come from the same version as the first.

An *observation* here is a CoAP Observe registration, not a sensor's reading. An *exchange* is the number
under which the local node sees an incoming request (`messages`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from edge.coap.by_peer import ByPeer
from edge.coap.client_limits import BUSY_S
from edge.coap.exchanges import MessageLayer
from edge.coap.messages import (
    CONTINUE,
    ENDPOINT,
    METHOD_NOT_ALLOWED,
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
    is_success,
)
from edge.coap.packets import (
    BLOCK_BYTES,
    COAP,
    WHOLE_BYTES_MAX,
    Block,
    EmptyPacket,
    Packet,
    PostPacket,
    RequestPacket,
    ResponsePacket,
    response_packet,
)
from edge.coap.requests import NOT_NOTIFIED, Incoming, Outgoing, block_of, post_packet
from edge.coap.resumption import InterruptedDownloads
from edge.coap.server import Server, is_newer
from edge.coap.uploads import SIZE_EXPONENT_MAX, Bounds, Part
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.tracing.holdings import Holder, Holding

EMPTY_ACK_DELAY_S = 0.1
"""A request still unanswered after this time gets an empty acknowledgement, as in aiocoap."""
_BUSY = Representation(SERVICE_UNAVAILABLE, max_age_s=BUSY_S)
_UNNUMBERED = 0
"""The exchange of an `Asked` until `_deliver` assigns its number."""


class ModelEndpoint(Node, Holder):
    """A device's CoAP client and server. The arguments are those of `Server`."""

    protocol = COAP

    def __init__(
        self, server: str, resources: Mapping[str, str] | None = None, bounds: Bounds | None = None
    ) -> None:
        self._server = Server(server, resources, bounds)
        self._interrupted = InterruptedDownloads()
        self._layer = MessageLayer(first_mid=0)
        self._token = 0
        self._outgoing: dict[int, Outgoing] = {}
        """By the node's token."""
        self._by_token = ByPeer[Outgoing]()
        self._incoming: dict[int, Incoming] = {}
        self._by_client = ByPeer[Incoming]()
        self._exchanges = 0

    def on_start(self, ctx: Context) -> None:
        self._layer = MessageLayer(ctx.rng.randrange(0x10000))
        self._token = ctx.rng.randrange(0x10000)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if sender == ENDPOINT:  # a packet to this device itself
            sender = ctx.address
        match message:
            case Get() | Post():
                self._ask(ctx, sender, message)
            case Cancel(token):
                self._drop(token)
            case Respond():
                self._respond(ctx, message)
            case EmptyPacket():
                self._on_empty(ctx, sender, message)
            case RequestPacket():
                self._on_request(ctx, sender, message)
            case PostPacket():
                self._on_post(ctx, sender, message)
            case ResponsePacket():
                self._on_response(ctx, sender, message)
            case Abandon(device):
                _, _, endpoint_name = ctx.address.partition("/")
                peer = address(device, endpoint_name)
                self._layer.abandon(ctx, peer)
                self._on_peer_timeout(ctx, peer)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case ("retransmit", str(peer), int(mid)):
                if not self._layer.on_retransmit(ctx, peer, mid):
                    self._on_peer_timeout(ctx, peer)
            case ("acknowledge", int(number)):
                incoming = self._incoming.get(number)
                if incoming is not None and incoming.to_acknowledge:
                    incoming.to_acknowledge = False
                    answer = EmptyPacket("ACK", incoming.mid)
                    self._layer.answer(ctx, incoming.peer, answer)

    @property
    def in_flight(self) -> int:
        """Number of active requests and observations, as client and as server."""
        return len(self._by_token) + len(self._by_client)

    def in_memory(self) -> Iterator[Holding]:
        """Report unacknowledged payloads. They are retransmitted even after the log has evicted them."""
        yield Holding(self._layer.unacknowledged_payloads())

    def remnants(self) -> Iterator[bytes]:
        yield from (bytes(outgoing.blocks[:BLOCK_BYTES]) for outgoing in self._outgoing.values())
        yield from self._layer.repeatable_payloads()

    # -- client

    def _ask(self, ctx: Context, node: Address, request: Get | Post) -> None:
        outgoing = Outgoing(request, node, self._next_token())
        self._outgoing[request.token] = outgoing
        self._request(ctx, outgoing, outgoing.token)

    def _request(self, ctx: Context, outgoing: Outgoing, token: int, block: Block | None = None) -> None:
        request = outgoing.request
        # The peer's endpoint has the same node name as this one.
        _, _, endpoint_name = ctx.address.partition("/")
        peer = address(request.device, endpoint_name)
        outgoing.peer = peer
        self._by_token.put(peer, token, outgoing)
        packet: Packet
        if isinstance(request, Post):
            packet = post_packet(request, self._layer.next_mid(), token, outgoing.posted)
        else:
            observe = request.observe and block is None
            packet = RequestPacket(
                "CON", self._layer.next_mid(), token, request.path, request.etag, observe, block
            )
        self._layer.send_confirmable(ctx, peer, packet, request.tuning)

    def _on_response(self, ctx: Context, peer: Address, packet: ResponsePacket) -> None:
        if packet.mtype == "ACK":
            self._layer.on_acknowledged(ctx, peer, packet.mid)
        outgoing = self._by_token.get(peer, packet.token)
        if outgoing is None:
            if packet.mtype == "CON":
                self._layer.reset(ctx, peer, packet.mid)
            return
        if packet.mtype == "CON":
            self._layer.acknowledge(ctx, peer, packet.mid)
        if isinstance(outgoing.request, Post):
            self._on_posted(ctx, outgoing, outgoing.request, packet)
            return
        # The original token marks a first response or a notification. Later blocks have their own tokens.
        if packet.token == outgoing.token:
            if packet.observe is None:
                outgoing.notified = NOT_NOTIFIED
                outgoing.observed = False
            elif outgoing.notified == NOT_NOTIFIED or is_newer(packet.observe, than=outgoing.notified):
                outgoing.notified = packet.observe
                outgoing.observed = outgoing.request.observe
            else:
                return  # duplicate or reordered notification
            if not outgoing.observed:
                self._by_token.discard(peer, packet.token)
            outgoing.first = packet.representation
            outgoing.blocks.clear()
            if outgoing.block_token is not None:  # abandon the blocks of the previous notification
                self._by_token.discard(peer, outgoing.block_token)
                outgoing.block_token = None
        else:
            self._by_token.discard(peer, packet.token)
            outgoing.block_token = None
        self._assemble(ctx, outgoing, packet)

    def _on_posted(self, ctx: Context, outgoing: Outgoing, request: Post, packet: ResponsePacket) -> None:
        """Handle the response to a POST. On 2.31 Continue, send the next block."""
        if packet.representation.code != CONTINUE:
            self._drop(request.token)
            ctx.send(outgoing.node, Answered(request.token, packet.representation, observed=False))
        elif (outgoing.posted + 1) * BLOCK_BYTES >= len(request.payload):
            self._fail(ctx, outgoing, "broken")  # the last block was already sent
        else:
            self._forget_tokens(outgoing)
            outgoing.posted += 1
            outgoing.block_token = self._next_token()
            self._request(ctx, outgoing, outgoing.block_token)

    def _assemble(self, ctx: Context, outgoing: Outgoing, packet: ResponsePacket) -> None:
        """Add a block to a response. Then request the next block, or deliver the whole response."""
        if outgoing.first is None:
            outgoing.first = packet.representation
        first = outgoing.first
        block = packet.block
        if packet.representation.etag != first.etag or packet.representation.code != first.code:
            if outgoing.observed:  # the resource has changed, and its notification is late or lost
                outgoing.blocks = bytearray()
                outgoing.first = None
                self._request_block(ctx, outgoing, number=0)
            else:
                self._fail(ctx, outgoing, "broken")
            return
        outgoing.blocks += packet.representation.payload
        if block is not None and block.more:
            if block.number == 0:
                outgoing.blocks = self._interrupted.resume(outgoing.request.path, first.etag, first.payload)
            ctx.send(outgoing.node, Acknowledged(outgoing.request.token))
            self._request_block(ctx, outgoing, len(outgoing.blocks) // BLOCK_BYTES)
            return
        whole = msgspec.structs.replace(first, payload=bytes(outgoing.blocks))
        outgoing.blocks = bytearray()
        outgoing.first = None
        if not outgoing.observed:
            self._outgoing.pop(outgoing.request.token, None)
        elif not is_success(whole.code):
            outgoing.observed = False
            self._drop(outgoing.request.token)
        ctx.send(outgoing.node, Answered(outgoing.request.token, whole, outgoing.observed))

    def _request_block(self, ctx: Context, outgoing: Outgoing, number: int) -> None:
        outgoing.block_token = self._next_token()
        self._request(ctx, outgoing, outgoing.block_token, Block(number))

    def _drop(self, token: int) -> Outgoing | None:
        outgoing = self._outgoing.pop(token, None)
        if outgoing is not None:
            if outgoing.first is not None:
                self._interrupted.keep(outgoing.request.path, outgoing.first.etag, outgoing.blocks)
            self._forget_tokens(outgoing)
        return outgoing

    def _forget_tokens(self, outgoing: Outgoing) -> None:
        for token in (outgoing.token, outgoing.block_token):
            if token is not None:
                self._by_token.discard(outgoing.peer, token)

    def _fail(self, ctx: Context, outgoing: Outgoing, reason: Failure) -> None:
        if self._drop(outgoing.request.token) is not None:
            ctx.send(outgoing.node, Failed(outgoing.request.token, reason))

    # -- server

    def _on_request(self, ctx: Context, peer: Address, packet: RequestPacket) -> None:
        if not self._is_new(ctx, peer, packet):
            return
        if packet.block is not None and packet.block.number:
            self._serve_block(ctx, peer, packet, packet.block)
        elif self._has_room(peer):
            etags = () if packet.etag is None else (packet.etag,)
            observe = packet.observe and self._server.limits.may_observe(device_of(peer))
            asked = Asked(_UNNUMBERED, packet.path, etags=etags, observe=observe)
            self._deliver(ctx, peer, packet, asked)
        else:
            self._reply(ctx, peer, packet, _BUSY)

    def _on_post(self, ctx: Context, peer: Address, packet: PostPacket) -> None:
        if not self._is_new(ctx, peer, packet):
            return
        block = packet.block1
        body_or_code = self._server.uploads.whole(packet.payload)
        if not self._server.takes_posts(packet.path):
            body_or_code = METHOD_NOT_ALLOWED
        elif block is not None:
            part = Part(block.number, SIZE_EXPONENT_MAX, block.more, packet.payload, packet.size1)
            resource = (packet.path, packet.content_format)
            body_or_code = self._server.uploads.take(ctx.now, peer, resource, part)

        if isinstance(body_or_code, bytes):
            if not self._has_room(peer):
                self._reply(ctx, peer, packet, _BUSY)
                return
            asked = Asked(
                _UNNUMBERED,
                packet.path,
                method="POST",
                payload=body_or_code,
                content_format=packet.content_format,
            )
            self._deliver(ctx, peer, packet, asked)
            return

        code = body_or_code
        if code == SERVICE_UNAVAILABLE:
            self._reply(ctx, peer, packet, _BUSY)
        elif code == CONTINUE:
            self._reply(ctx, peer, packet, Representation(code), block1=block)
        elif code == REQUEST_ENTITY_TOO_LARGE:
            body_bytes_max = self._server.uploads.bounds.body_bytes_max
            self._reply(ctx, peer, packet, Representation(code), size1=body_bytes_max)
        else:
            self._reply(ctx, peer, packet, Representation(code))

    def _is_new(self, ctx: Context, peer: Address, packet: RequestPacket | PostPacket) -> bool:
        """Return False for a duplicate. A new request ends any earlier exchange with the same token."""
        if self._layer.is_duplicate(ctx, peer, packet):
            return False
        earlier = self._by_client.get(peer, packet.token)
        if earlier is not None:
            self._withdraw(ctx, earlier)
        return True

    def _has_room(self, peer: Address) -> bool:
        return self._server.limits.may_request(device_of(peer), self._layer.backlog(peer))

    def _reply(
        self,
        ctx: Context,
        peer: Address,
        packet: RequestPacket | PostPacket,
        representation: Representation,
        block: Block | None = None,
        block1: Block | None = None,
        size1: int | None = None,
    ) -> None:
        """Answer at once, without asking a node."""
        answer = response_packet(
            "ACK", packet.mid, packet.token, representation, block=block, block1=block1, size1=size1
        )
        self._layer.answer(ctx, peer, answer)

    def _deliver(self, ctx: Context, peer: Address, packet: RequestPacket | PostPacket, asked: Asked) -> None:
        """Pass the request to the node that owns the path."""
        self._exchanges += 1
        server = self._server.node_for(asked.path)
        incoming = Incoming(
            number=self._exchanges,
            peer=peer,
            token=packet.token,
            mid=packet.mid,
            path=packet.path,
            to_acknowledge=packet.mtype == "CON",
            observe=asked.observe,
            node=address(ctx.device, server),
            block1=packet.block1 if isinstance(packet, PostPacket) else None,
        )
        self._incoming[incoming.number] = incoming
        self._by_client.put(peer, packet.token, incoming)
        if incoming.to_acknowledge:
            ctx.set_timer(("acknowledge", incoming.number), EMPTY_ACK_DELAY_S)
        client = device_of(peer)
        self._server.limits.admit(incoming.number, client, asked.observe)
        asked = msgspec.structs.replace(asked, exchange=incoming.number, client=client)
        ctx.send(incoming.node, asked)
        # End the client's earlier observation only after delivering the new one. Otherwise a proxy would lose
        # its last client for a moment, and cancel its upstream observation.
        if asked.observe:
            earlier_exchange = self._server.register(peer, asked.path, incoming.number)
            replaced = self._incoming.get(earlier_exchange)
            if replaced is not None:
                self._replace(ctx, replaced)

    def _replace(self, ctx: Context, incoming: Incoming) -> None:
        if incoming.to_acknowledge:
            self._layer.answer(ctx, incoming.peer, EmptyPacket("ACK", incoming.mid))
        self._withdraw(ctx, incoming)

    def _respond(self, ctx: Context, message: Respond) -> None:
        incoming = self._incoming.get(message.exchange)
        if incoming is None:
            return  # already withdrawn
        self._server.limits.answered(incoming.number)
        observed = message.observed and incoming.observe
        observe = None
        if observed:
            observe = self._server.observe_numbers.next(
                incoming.peer, incoming.token, incoming.observe_number
            )
            incoming.observe_number = observe
        if incoming.notifications:
            self._layer.supersede(incoming.peer, incoming.token)
        incoming.notifications += 1
        if not observed:
            self._forget(incoming)
        representation = message.representation
        block = None
        if len(representation.payload) > WHOLE_BYTES_MAX:
            self._server.downloads.touch(ctx.now, incoming.peer, incoming.path, representation)
            representation, block = block_of(representation, number=0)
        self._answer(ctx, incoming, representation, observe, block, message.tuning)

    def _answer(
        self,
        ctx: Context,
        incoming: Incoming,
        representation: Representation,
        observe: int | None,
        block: Block | None,
        tuning: Tuning,
    ) -> None:
        """Piggyback the response if the request is still unacknowledged, otherwise send it separately."""
        peer = incoming.peer
        token = incoming.token
        is_notification = observe is not None and incoming.notifications > 1
        if incoming.to_acknowledge:
            incoming.to_acknowledge = False
            ctx.cancel_timer(("acknowledge", incoming.number))
            packet = response_packet(
                "ACK", incoming.mid, token, representation, observe, block, incoming.block1
            )
            self._layer.answer(ctx, peer, packet)
        elif is_notification and ctx.now - incoming.confirmed_s < tuning.confirm_interval_s:
            mid = self._layer.next_mid()
            ctx.send(peer, response_packet("NON", mid, token, representation, observe, block))
            return
        else:
            mid = self._layer.next_mid()
            packet = response_packet("CON", mid, token, representation, observe, block, incoming.block1)
            self._layer.send_confirmable(ctx, peer, packet, tuning)
        incoming.confirmed_s = ctx.now

    def _serve_block(self, ctx: Context, peer: Address, packet: RequestPacket, block: Block) -> None:
        whole = self._server.downloads.find(peer, packet.path)
        if whole is None or block.number * BLOCK_BYTES >= len(whole.payload):
            self._reply(ctx, peer, packet, Representation(REQUEST_ENTITY_INCOMPLETE))
        else:
            self._server.downloads.touch(ctx.now, peer, packet.path, whole)
            part, block_option = block_of(whole, block.number)
            self._reply(ctx, peer, packet, part, block_option)

    def _withdraw(self, ctx: Context, incoming: Incoming) -> None:
        self._forget(incoming)
        ctx.cancel_timer(("acknowledge", incoming.number))
        ctx.send(incoming.node, Withdrawn(incoming.number))

    def _forget(self, incoming: Incoming) -> None:
        self._incoming.pop(incoming.number, None)
        self._server.limits.release(incoming.number)
        if self._by_client.get(incoming.peer, incoming.token) is incoming:
            self._by_client.discard(incoming.peer, incoming.token)

    # -- client and server

    def _on_empty(self, ctx: Context, peer: Address, packet: EmptyPacket) -> None:
        if packet.mtype not in ("ACK", "RST"):
            self._layer.reset(ctx, peer, packet.mid)  # a ping
            return
        original_packet = self._layer.on_acknowledged(ctx, peer, packet.mid)
        match original_packet:
            case RequestPacket() | PostPacket():
                outgoing = self._by_token.get(peer, original_packet.token)
                if outgoing is not None and packet.mtype == "RST":
                    self._fail(ctx, outgoing, "reset")
                elif outgoing is not None:
                    ctx.send(outgoing.node, Acknowledged(outgoing.request.token))
            case ResponsePacket() if packet.mtype == "RST":
                incoming = self._by_client.get(peer, original_packet.token)
                if incoming is not None:
                    self._withdraw(ctx, incoming)

    def _on_peer_timeout(self, ctx: Context, peer: Address) -> None:
        """End all exchanges with a peer after the last retransmission has timed out."""
        # A request can be listed under two wire tokens: its own and that of its next block.
        requests = {outgoing.request.token: outgoing for outgoing in self._by_token.of(peer)}
        for outgoing in requests.values():
            self._fail(ctx, outgoing, "timeout")
        for incoming in self._by_client.of(peer):
            self._withdraw(ctx, incoming)

    def _next_token(self) -> int:
        self._token += 1
        return self._token
