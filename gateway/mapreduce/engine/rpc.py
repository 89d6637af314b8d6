"""Lets every gateway reach every job, whichever coordinator has it.

A `ClientStub` takes the coordinator's node name on a gateway. It sends requests to the `ServerStub` next to
each coordinator, in fragments because they may exceed the message size. Delivery is at most once: after a
timeout, the HTTP client gets an error and has to check the job's status.

A service has a coordinator on every gateway. A job stays with the one that accepted it, so coordinators share
no state and need no election: any gateway that is up can run a job. A request about an existing job goes to
all of them, and the one that has the job answers it.

Source of the terms: Birrell and Nelson, "Implementing Remote Procedure Calls", TOCS 1984.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec

from gateway.mapreduce.engine.messages import (
    CLIENT_MESSAGES,
    JOBS,
    PIECE_BYTES,
    PORTS,
    TO_COORDINATOR,
    TO_WORKER,
    AskJobs,
    AskPlan,
    JobsTold,
    JobTold,
    PlanTold,
    RowsTold,
    Submit,
)
from gateway.mapreduce.engine.replies import Reply, combine, is_final
from kv.messages import CLIENT_MESSAGES as STORE_MESSAGES
from underlay.messages import MalformedMessage, Message, Protocol
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.plan import DevicePlan, NodePlan
from underlay.tracing.trace import Malformed

STUB = "jobs-stub"
"""The server stub's node."""
STUB_PORT = 7095
TIMEOUT_S = 12.0
"""Shorter than the HTTP server's timeout, so that the client receives the specific error."""
LIST_TIMEOUT_S = 3.0
"""After this time, the list of jobs leaves out the coordinators that have not replied."""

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
        data = self._partial.pop((sender, piece.token), b"") + piece.data
        if piece.last:
            return data
        self._partial[sender, piece.token] = data
        return None

    def forget(self, sender: Address) -> None:
        """Discard the sender's incomplete messages."""
        for source, token in list(self._partial):
            if source == sender:
                del self._partial[source, token]


def send_in_pieces(ctx: Context, to: Address, token: int, data: bytes) -> None:
    # An empty message still needs one piece.
    starts = range(0, max(1, len(data)), PIECE_BYTES)
    for start in starts:
        is_last = start == starts[-1]
        ctx.send(to, Piece(token, data[start : start + PIECE_BYTES], last=is_last))


@dataclass
class _Call:
    caller: Address
    number: int
    unanswered: list[Address]
    failed: set[Address] = field(default_factory=set)
    """The server stubs whose streams broke during the call."""
    replies: list[Reply] = field(default_factory=list)

    @property
    def is_over(self) -> bool:
        """Whether every server stub has replied or failed."""
        return self.failed.issuperset(self.unanswered)


class ClientStub(Node):
    """Forwards local job requests to the devices `coordinators`, and combines their replies."""

    protocol = Protocol("jobs-client-stub", Piece)

    def __init__(self, coordinators: Sequence[str]) -> None:
        self._servers = [address(device, STUB) for device in coordinators]
        self._pieces = Reassembler()
        self._token = 0
        self._calls: dict[int, _Call] = {}
        self._silent_since_s: dict[Address, float] = {}
        """When each server stub got the first request since its last reply."""

    def on_start(self, ctx: Context) -> None:
        """Start at a random token, so that replies to an earlier incarnation are ignored."""
        self._token = ctx.rng.getrandbits(48)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Piece):
            self._on_piece(ctx, sender, message)
        else:
            self._on_request(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if isinstance(timer, int):
            self._answer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._pieces.forget(peer)
        self._silent_since_s.pop(peer, None)
        for token, call in list(self._calls.items()):
            call.failed.add(peer)
            if call.is_over:
                self._answer(ctx, token)

    def _on_request(self, ctx: Context, caller: Address, request: Any) -> None:
        self._token += 1
        for server in self._servers:
            silent_for_s = ctx.now - self._silent_since_s.get(server, ctx.now)
            if silent_for_s > TIMEOUT_S:
                # TCP may still back off long after the machine has returned.
                ctx.reset_stream(server)
                self.on_peer_down(ctx, server)
            self._silent_since_s.setdefault(server, ctx.now)
            send_in_pieces(ctx, server, self._token, _encode(request))
        self._calls[self._token] = _Call(caller, request.number, unanswered=list(self._servers))
        may_be_partial = isinstance(request, AskJobs) and len(self._servers) > 1
        timeout_s = LIST_TIMEOUT_S if may_be_partial else TIMEOUT_S
        ctx.set_timer(self._token, timeout_s)

    def _on_piece(self, ctx: Context, sender: Address, piece: Piece) -> None:
        if sender not in self._servers:
            return
        self._silent_since_s.pop(sender, None)
        data = self._pieces.take(sender, piece)
        call = self._calls.get(piece.token)
        if data is None or call is None or sender not in call.unanswered:
            return
        reply: Any = _REPLIES.decode(data)
        call.replies.append(reply)
        call.unanswered.remove(sender)
        if is_final(reply) or call.is_over:
            self._answer(ctx, piece.token)

    def _answer(self, ctx: Context, token: int) -> None:
        call = self._calls.pop(token)
        ctx.cancel_timer(token)
        reply = combine(call.replies, [device_of(server) for server in call.unanswered])
        ctx.send(call.caller, msgspec.structs.replace(reply, number=call.number))


class PeerCoordinator(Node):
    """One of several coordinators. It runs new jobs itself, and a `ClientStub` finds existing ones."""

    protocol = Protocol("jobs-peer", Piece, *STORE_MESSAGES, *TO_COORDINATOR, *TO_WORKER)

    def __init__(self, make_coordinator: Callable[[], Node], coordinators: Sequence[str]) -> None:
        self._coordinator = make_coordinator()
        self._stub = ClientStub(coordinators)

    def on_start(self, ctx: Context) -> None:
        self._coordinator.on_start(ctx)
        self._stub.on_start(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        is_about_existing_jobs = isinstance(message, CLIENT_MESSAGES) and not isinstance(message, Submit)
        was_forwarded = sender == address(ctx.device, STUB)
        needs_forwarding = is_about_existing_jobs and not was_forwarded
        if needs_forwarding or isinstance(message, Piece):
            self._stub.on_message(ctx, sender, message)
        else:
            self._coordinator.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        # The stub's timers are its integer tokens.
        if isinstance(timer, int):
            self._stub.on_timer(ctx, timer)
        else:
            self._coordinator.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._coordinator.on_peer_down(ctx, peer)
        self._stub.on_peer_down(ctx, peer)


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
                if number in self._asking:
                    client, token = self._asking.pop(number)
                    send_in_pieces(ctx, client, token, _encode(message))

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._pieces.forget(peer)
        for number, (client, _) in list(self._asking.items()):
            if client == peer:
                del self._asking[number]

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
    client = DevicePlan((NodePlan(JOBS, partial(ClientStub, [coordinator]), PORTS[JOBS]),))
    others = tuple(gateway for gateway in gateways if gateway != coordinator)
    server = DevicePlan((NodePlan(STUB, partial(ServerStub, others), STUB_PORT),))
    return {gateway: server if gateway == coordinator else client for gateway in gateways}
