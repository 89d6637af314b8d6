"""The simulated node that stands for a user's process, and passes messages between it and the network."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping

from topologies.store_testing import protocol
from topologies.store_testing.process import Process
from topologies.store_testing.protocol import Envelope, Line, Lines
from topologies.store_testing.results import Problem, StageFailed
from topologies.store_testing.traffic import Traffic
from underlay.messages import Message
from underlay.node import Address, Context, Node, address, device_of

LINES_PER_S_MAX = 2_000
BURST_LINES_MAX = 20_000
"""How many lines a node may print in excess of `LINES_PER_S_MAX`. This bounds the message log."""
_EARLY_MESSAGES_MAX = 1_000


class Printed(Message, frozen=True, array_like=True, tag=2):
    """Lines of the process's standard output."""

    transport = "local"
    lines: list[bytes]


class Forward(Message, frozen=True, array_like=True, tag=3):
    """A message to a peer, on which the switch has decided."""

    transport = "local"
    peer: str
    line: Line


class Server(Node):
    """One incarnation of a node. `clients` gives the device for each name that a client has used.

    `to_switch` takes the sender, the receiver and a message between nodes, which returns as `Forward`.
    """

    protocol = protocol.PROTOCOL

    def __init__(
        self,
        process: Process,
        nodes: tuple[str, ...],
        clients: Mapping[str, str],
        lines: Lines,
        traffic: Traffic,
        to_switch: Callable[[str, str, Line], None],
    ) -> None:
        self.process = process
        self.ready = False
        """Whether it has answered `init`."""
        self.spoke_s: float | None = None
        """When it last printed a message. None before the first."""
        self.read_s = 0.0
        """When it last read input, or had none to read."""
        self.peer_messages = 0
        self._traffic = traffic
        self._to_switch = to_switch
        self._nodes = nodes
        self._clients = clients
        self._lines = lines
        self._early: deque[Message] = deque(maxlen=_EARLY_MESSAGES_MAX)
        self._read_bytes = 0
        self._burst_lines = 0.0

    def on_start(self, ctx: Context) -> None:
        self.read_s = ctx.now
        request = protocol.init_request(ctx.device, self._nodes)
        self.process.send(protocol.encode(request, serial=0))

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Printed):
            self._on_printed(ctx, message.lines)
        elif isinstance(message, Forward):
            ctx.send(address(message.peer, protocol.NODE), message.line)
        elif device_of(sender) not in self._nodes:
            # The sender is a client. Its request is dropped if the node has not answered `init` yet.
            if self.ready:
                self._deliver(message)
        elif self.spoke_s is None:
            # Hold back messages from peers until the process has printed something. A node with a thread for
            # each message could otherwise handle one before `init`. Do not wait for `init_ok`, because a node
            # may consult its peers before it answers.
            self._early.append(message)
        else:
            self.peer_messages += 1
            self._deliver(message)

    def watch(self, now_s: float, elapsed_s: float) -> None:
        """Note whether the process reads its input, and renew its allowance of output."""
        read_bytes, unread_bytes = self.process.input_position()
        if read_bytes > self._read_bytes or not unread_bytes:
            self.read_s = now_s
        self._read_bytes = read_bytes
        self._burst_lines = max(0.0, self._burst_lines - elapsed_s * LINES_PER_S_MAX)

    def _deliver(self, message: Message) -> None:
        text = self._lines.text_of(message)
        if text is not None:
            self.process.send(text)

    def _on_printed(self, ctx: Context, lines: list[bytes]) -> None:
        for text in lines:
            self._burst_lines += 1
            if self._burst_lines > BURST_LINES_MAX:
                message = (
                    f"{ctx.device} floods its standard output with more than {LINES_PER_S_MAX:,} lines "
                    f"a second, such as {protocol.quoted(text)}"
                )
                hint = "look for a loop without a pause, or messages that multiply"
                raise StageFailed(Problem("flood", message, hint, ctx.device))
            if text.strip():
                self._route(ctx, protocol.parse(ctx.device, text))
                self.spoke_s = ctx.now
        while self._early and self.spoke_s is not None:
            self._deliver(self._early.popleft())

    def _route(self, ctx: Context, envelope: Envelope) -> None:
        if envelope.dest == ctx.device:
            self._deliver(self._lines.add(envelope))
        elif envelope.dest in self._nodes:
            self.peer_messages += 1
            line = self._lines.add(envelope)
            self._traffic.on_peer_message(
                ctx.device, envelope.dest, line.contents.fields.get("type", ""), ctx.now
            )
            self._to_switch(ctx.device, envelope.dest, line)
        elif envelope.dest in self._clients:
            line = self._lines.add(envelope)
            self._traffic.on_reply(ctx.device, line.contents.fields)
            ctx.send(address(self._clients[envelope.dest], protocol.NODE), line)
        elif envelope.dest == protocol.INIT_CLIENT:
            self._on_init_reply(ctx.device, envelope)
        elif envelope.dest in protocol.SERVICES:
            message = f"{ctx.device} uses Maelstrom's service {envelope.dest}, which Birdhouse does not have"
            hint = "the nodes must store and replicate the data themselves"
            raise StageFailed(Problem("uses-service", message, hint, ctx.device))
        else:
            name = protocol.quoted(envelope.dest.encode())
            message = f"{ctx.device} sent a message to {name}, which does not exist"
            hint = "dest is one of init's node_ids, or the src of a request"
            raise StageFailed(Problem("unknown-destination", message, hint, ctx.device))

    def _on_init_reply(self, node: str, envelope: Envelope) -> None:
        if self.ready:
            return
        reply = protocol.parse_reply(node, envelope)
        if reply.type != "init_ok":
            answer = protocol.quoted(f"{reply.type} {reply.text}".strip().encode())
            message = f"{node} answered init with {answer}"
            raise StageFailed(Problem("invalid-reply", message, "reply with init_ok", node))
        self.ready = True
