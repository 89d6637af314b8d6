"""The name server's UDP and TCP sockets. Queries are passed to the node.

TCP messages have a two-byte length prefix (RFC 1035, 4.2.2). Clients may pipeline queries, and responses may
be out of order (RFC 7766).
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Literal, cast

import msgspec

from gateway.experiments.dns.messages import NAMES, Answered, Asked
from gateway.experiments.dns.zone import QUERY_BYTES_MAX
from underlay.messages import Message
from underlay.node import Node
from underlay.plan import BindingHost, BindingPlan

PORT = 53
NAME = "@dns"
_LENGTH_BYTES = 2
"""The prefix of a message over TCP."""

Reply = Callable[[bytes], None]


class Bounds(msgspec.Struct, frozen=True):
    """Limits on the resources that clients can use."""

    waiting: int = 1024
    """Pending queries in total. Further UDP queries are dropped."""
    clients: int = 256
    """TCP connections. Further ones are closed."""
    waiting_per_client: int = 32
    """Pending queries per connection. Reading pauses at this limit."""
    idle_s: float = 10.0
    """Close a connection that completes no query, or reads no response, for this long."""


class DnsBinding:
    """`underlay.plan.Binding` for DNS."""

    def __init__(self, port: int = PORT, bounds: Bounds | None = None) -> None:
        self.bounds = bounds or Bounds()
        self.connections: dict[Connection, None] = {}
        self._port = port
        self._server: asyncio.Server | None = None
        self._datagrams: asyncio.DatagramTransport | None = None
        self._waiting: dict[int, Reply] = {}
        self._token = 0
        self._sweep: asyncio.TimerHandle | None = None

    async def start(self, host: BindingHost) -> None:
        self._host = host
        self._loop = asyncio.get_running_loop()
        self._datagrams, _ = await self._loop.create_datagram_endpoint(
            lambda: Datagrams(self), local_addr=(host.ip, self._port)
        )
        self._server = await self._loop.create_server(
            lambda: Connection(self), host.ip, self._port, backlog=128
        )
        self._sweep = self._loop.call_later(self.bounds.idle_s / 4, self._close_idle)

    def send(self, node: str, message: Message) -> None:
        assert isinstance(message, Answered)
        reply = self._waiting.pop(message.token, None)
        if reply is not None:
            reply(message.wire)

    async def close(self) -> None:
        if self._sweep is not None:
            self._sweep.cancel()
        if self._datagrams is not None:
            self._datagrams.close()
        if self._server is not None:
            self._server.close()
            for connection in list(self.connections):
                connection.abort()
            await self._server.wait_closed()

    def now(self) -> float:
        """Seconds, on the loop's clock."""
        return self._loop.time()

    def ask(self, over: Literal["udp", "tcp"], wire: bytes, reply: Reply) -> None:
        """Pass a query to the node. `reply` receives the response, which may be empty."""
        if over == "udp" and len(self._waiting) >= self.bounds.waiting:
            return
        self._token += 1
        self._waiting[self._token] = reply
        self._host.deliver(NAMES, Asked(self._token, over, wire))

    def _close_idle(self) -> None:
        for connection in list(self.connections):
            connection.close_if_idle()
        self._sweep = self._loop.call_later(self.bounds.idle_s / 4, self._close_idle)


class Datagrams(asyncio.DatagramProtocol):
    """One UDP socket."""

    def __init__(self, binding: DnsBinding) -> None:
        self._binding = binding
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)  # uvloop's is not a subclass

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        def reply(wire: bytes) -> None:
            if wire and self._transport is not None and not self._transport.is_closing():
                self._transport.sendto(wire, addr)

        # An oversized query is rejected from its header, so the rest is not needed.
        self._binding.ask("udp", data[: QUERY_BYTES_MAX + 1], reply)

    def error_received(self, exc: Exception) -> None:
        """Ignore errors from unreachable clients."""


class Connection(asyncio.Protocol):
    """One TCP connection."""

    def __init__(self, binding: DnsBinding) -> None:
        self._binding = binding
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._waiting = 0
        """The number of pending queries."""
        self._writable = self._reading = True
        self._ending = False
        self._since_s = binding.now()
        """When the client last completed a query."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if len(self._binding.connections) >= self._binding.bounds.clients:
            self._transport.abort()
            return
        self._binding.connections[self] = None
        client_socket = self._transport.get_extra_info("socket")
        client_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        self._process_buffer()

    def eof_received(self) -> bool:
        """Keep a half-closed connection open until its queries are answered."""
        self._ending = True
        return self._waiting > 0

    def connection_lost(self, exc: Exception | None) -> None:
        self._binding.connections.pop(self, None)
        self._transport = None

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        self._process_buffer()

    def close_if_idle(self) -> None:
        """Close an idle connection, unless it is waiting for the node."""
        idle = self._binding.now() - self._since_s > self._binding.bounds.idle_s
        waits_for_node = self._waiting > 0 and self._writable
        if idle and not waits_for_node:
            self.abort()

    def abort(self) -> None:
        """Close at once."""
        if self._transport is not None:
            self._transport.abort()

    def _process_buffer(self) -> None:
        """Submit buffered queries up to the connection's limit."""
        if self._transport is None or self._transport.is_closing():
            return
        while self._may_ask() and len(self._buffer) >= _LENGTH_BYTES:
            size = int.from_bytes(self._buffer[:_LENGTH_BYTES])
            if size > QUERY_BYTES_MAX:
                self.abort()
                return
            end = _LENGTH_BYTES + size
            if len(self._buffer) < end:
                break
            wire = bytes(self._buffer[_LENGTH_BYTES:end])
            del self._buffer[:end]
            self._since_s = self._binding.now()
            self._waiting += 1
            self._binding.ask("tcp", wire, self._reply)
        should_read = self._may_ask()
        if should_read != self._reading:
            self._reading = should_read
            if should_read:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    def _may_ask(self) -> bool:
        return self._writable and self._waiting < self._binding.bounds.waiting_per_client

    def _reply(self, wire: bytes) -> None:
        self._waiting -= 1
        if self._transport is None or self._transport.is_closing():
            return
        if wire:
            self._transport.write(len(wire).to_bytes(_LENGTH_BYTES) + wire)
        self._process_buffer()
        if self._ending and not self._waiting and self._transport is not None:
            self._transport.close()


def dns_port() -> BindingPlan:
    """The binding of a name server, for its `DevicePlan`."""
    return BindingPlan(NAME, Node, DnsBinding, PORT)
