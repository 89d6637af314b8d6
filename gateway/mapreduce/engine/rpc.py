"""Forwards job requests from other gateways to the coordinator's gateway.

On each other gateway, a `ClientStub` takes the coordinator's node name. It sends requests to the `ServerStub`
next to the coordinator, in fragments because they may exceed the message size. Delivery is at most once:
after a timeout, the HTTP client gets an error and has to check the job's status.

Source of the terms: Birrell and Nelson, "Implementing Remote Procedure Calls", TOCS 1984.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec

from gateway.mapreduce.engine.messages import (
    CLIENT_MESSAGES,
    JOBS,
    PIECE_BYTES,
    PORTS,
    AskPlan,
    JobsTold,
    JobTold,
    NotThere,
    PlanTold,
    RowsTold,
)
from underlay.messages import MalformedMessage, Message, Protocol
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.plan import DevicePlan, NodePlan
from underlay.trace import Malformed

STUB = "jobs-stub"
"""The server stub's node."""
STUB_PORT = 7095
TIMEOUT_S = 12.0
"""Shorter than the HTTP server's timeout, so that the client receives the specific error."""

_REQUESTS = Protocol("jobs-asked", *CLIENT_MESSAGES, AskPlan)
_REPLIES = Protocol("jobs-told", JobTold, JobsTold, RowsTold, PlanTold)
_encode = msgspec.msgpack.Encoder().encode


class Piece(Message, frozen=True, array_like=True, tag=340):
    """A fragment of a request or reply. The stream preserves their order."""

    transport = "stream"
    token: int
    data: bytes
    last: bool


class Reassembler:
    """Reassembles fragments by sender and token."""

    def __init__(self) -> None:
        self._partial: dict[tuple[Address, int], bytes] = {}

    def take(self, sender: Address, piece: Piece) -> bytes | None:
        """Add a fragment. Returns the message if it is complete."""
        whole = self._partial.pop((sender, piece.token), b"") + piece.data
        if piece.last:
            return whole
        self._partial[sender, piece.token] = whole
        return None

    def forget(self, sender: Address) -> None:
        """Discard the sender's incomplete messages."""
        self._partial = {key: data for key, data in self._partial.items() if key[0] != sender}


def send_in_pieces(ctx: Context, to: Address, token: int, data: bytes) -> None:
    starts = range(0, max(1, len(data)), PIECE_BYTES)
    for start in starts:
        ctx.send(to, Piece(token, data[start : start + PIECE_BYTES], start == starts[-1]))


class ClientStub(Node):
    """Forwards local job requests to the device `coordinator`."""

    protocol = Protocol("jobs-client-stub", Piece)

    def __init__(self, coordinator: str) -> None:
        self._server = address(coordinator, STUB)
        self._pieces = Reassembler()
        self._token = 0
        self._pending: dict[int, tuple[Address, Any]] = {}
        """The caller and the request, by token."""

    def on_start(self, ctx: Context) -> None:
        """Start at a random token, so that replies to an earlier incarnation are ignored."""
        self._token = ctx.rng.getrandbits(48)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Piece):
            self._on_piece(ctx, sender, message)
            return
        self._token += 1
        self._pending[self._token] = (sender, message)
        send_in_pieces(ctx, self._server, self._token, _encode(message))
        ctx.set_timer(self._token, TIMEOUT_S)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if isinstance(timer, int):
            self._fail(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        if peer == self._server:
            self._pieces.forget(peer)
            for token in list(self._pending):
                self._fail(ctx, token)

    def _on_piece(self, ctx: Context, sender: Address, piece: Piece) -> None:
        data = self._pieces.take(sender, piece) if sender == self._server else None
        if data is not None and piece.token in self._pending:
            caller, request = self._pending.pop(piece.token)
            ctx.cancel_timer(piece.token)
            reply: Any = _REPLIES.decode(data)
            ctx.send(caller, msgspec.structs.replace(reply, number=request.number))

    def _fail(self, ctx: Context, token: int) -> None:
        caller, request = self._pending.pop(token)
        ctx.cancel_timer(token)
        problem = (
            f"the job coordinator on {device_of(self._server)} does not answer; no other gateway takes over, "
            "so jobs and their results are unavailable until it is back"
        )
        ctx.send(caller, NotThere(request.number, problem))


class ServerStub(Node):
    """Passes requests from the gateways `clients` to the coordinator. Their HTTP servers authorize users."""

    protocol = Protocol("jobs-server-stub", Piece)

    def __init__(self, clients: Sequence[str]) -> None:
        self._clients = frozenset(address(client, JOBS) for client in clients)
        self._pieces = Reassembler()
        self._number = 0
        self._asking: dict[int, tuple[Address, int]] = {}
        """The client stub and its token, by request number."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Piece() if sender not in self._clients:
                ctx.emit(Malformed(sender, "job request from a device that is not a gateway"))
            case Piece(token):
                data = self._pieces.take(sender, message)
                if data is not None:
                    self._ask(ctx, sender, token, data)
            case JobTold(number) | JobsTold(number) | RowsTold(number) | PlanTold(number):
                client, token = self._asking.pop(number, ("", 0))
                if client:
                    send_in_pieces(ctx, client, token, _encode(message))

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._pieces.forget(peer)
        self._asking = {number: asking for number, asking in self._asking.items() if asking[0] != peer}

    def _ask(self, ctx: Context, client: Address, token: int, data: bytes) -> None:
        try:
            request: Any = _REQUESTS.decode(data)
        except MalformedMessage:
            return
        self._number += 1
        self._asking[self._number] = (client, token)
        ctx.send(address(ctx.device, JOBS), msgspec.structs.replace(request, number=self._number))


def stubs_plan(coordinator: str, gateways: Sequence[str]) -> dict[str, DevicePlan]:
    """Plan a stub for each device in `gateways`, which includes `coordinator`. One gateway needs none."""
    if len(gateways) < 2:
        return {}
    client = DevicePlan((NodePlan(JOBS, partial(ClientStub, coordinator), PORTS[JOBS]),))
    others = tuple(gateway for gateway in gateways if gateway != coordinator)
    server = DevicePlan((NodePlan(STUB, partial(ServerStub, others), STUB_PORT),))
    return {gateway: server if gateway == coordinator else client for gateway in gateways}
