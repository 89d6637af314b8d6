"""The Redis port of a host: accepts connections, parses requests and applies backpressure.

Each connection has at most one batch at the router. The next follows after the reply, unless the client is
not reading. Further requests are buffered up to a limit, and then the socket is no longer read.

The batches from one event loop turn go to the router together, which amortises the cost over the clients.

A *stranger* is a client of a port with `Listener.access` that has yet to authenticate
(`underlay.hosting.secure_listener`).
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial
from typing import cast

import msgspec

from kv.operations import Command
from kv.redis import resp
from kv.redis.batches import BYTES_MAX, OPERATIONS_MAX
from kv.redis.messages import Advertised, Asked, Authenticated, Closed, Drained, LongReply, Opened, Replied
from kv.redis.resp import Limits, RequestParser
from underlay.hosting import descriptors
from underlay.hosting.secure_listener import Caller, SecureListener
from underlay.kernel.users import GUEST_IP
from underlay.messages import Message
from underlay.node import Node
from underlay.plan import BindingHost, BindingPlan
from underlay.security.access import Access
from underlay.security.owner import from_owner

PORT = 6379
NAME = "@redis"
ROUTER = "redis"
_UNKNOWN_ADDRESS = "?"
_BACKLOG = 512
_NEEDS_TLS = resp.error("ERR this port needs TLS")
_TOKEN_HINT = " The password is in tokens/read.token or tokens/admin.token of the service's folder."

READ_BYTES = 64 * 1024
"""Size of one socket read."""
WRITE_BYTES = 256 * 1024
WRITE_PIECES = 1000
"""A long reply is encoded and written in parts of about this size, with other work in between."""

COMMANDS_AT_ONCE = 512
"""Approximate limit of the commands in one message to the router, which keeps handlers short."""


class Listener(msgspec.Struct, frozen=True):
    """A listening address and the redirect targets for its clients."""

    ip: str = ""
    """Empty: the device's own address."""
    port: int = PORT
    advertised: Advertised = {}
    """Host and port of every storage device. Defaults to each device's address with this port."""
    password: bytes | None = None
    """The password that guests (`GUEST_IP`) must send. If empty, every AUTH fails; None admits everyone."""
    access: Access | None = None
    """TLS and roles, instead of `password`."""
    bound: socket.socket | None = None
    """A listening socket to use instead of `ip` and `port`. All but its owner must send `password`."""


class Bounds(msgspec.Struct, frozen=True):
    """Resource limits for clients."""

    clients: int = 1000
    """Fewer are admitted under a low limit of open files (`underlay.hosting.descriptors`)."""
    waiting_commands: int = 1024
    """A connection is not read while this many commands, or `waiting_bytes`, are queued."""
    waiting_bytes: int = 256 * 1024
    waiting_commands_in_all: int = 64 * 1024
    """Above this total, no connection with queued commands is read."""
    held_bytes_in_all: int = 64 * 1024 * 1024
    """Above this total of buffered requests, connections over their fair share are closed."""
    unread_bytes: int = 256 * 1024
    """A client's commands wait while it has this many bytes of unread replies."""
    stuck_s: float = 60.0
    """Timeout for a client that leaves a request incomplete or does not read its replies."""
    idle_s: float = 3600.0
    """Timeout for a client that sends nothing."""
    limits: Limits = Limits(tolerance=4)
    unsent_bytes_in_all: int = 192 * 1024 * 1024
    """Above this total of long replies, connections that do not keep up are closed, oldest reply first."""
    stranger_bytes: int = 16 * 1024
    """With `Listener.access`, a connection that holds this much before AUTH is no longer read."""


class RedisBinding:
    """An `underlay.plan.Binding` for the Redis protocol. Clients may be redirected to any of `devices`."""

    def __init__(
        self,
        devices: Iterable[str],
        listeners: Iterable[Listener] = (Listener(),),
        bounds: Bounds | None = None,
    ) -> None:
        self.bounds = bounds or Bounds()
        self.waiting = 0
        """Total number of commands that are queued or at the router."""
        self.held_bytes = 0
        """Total size of queued and incomplete requests."""
        self._devices = tuple(devices)
        self._listeners = tuple(listeners)
        self._servers: list[asyncio.Server | SecureListener] = []
        self._connections: dict[int, Connection] = {}
        self._opened = 0
        self._ready: dict[Connection, None] = {}
        self._held_back: dict[Connection, None] = {}
        """The connections that are not read because of `Bounds.waiting_commands_in_all`."""
        self._reply_bytes: dict[Connection, int] = {}
        self._sweep: asyncio.TimerHandle | None = None
        self._buffer = memoryview(bytearray(READ_BYTES))

    async def start(self, host: BindingHost) -> None:
        self._host = host
        self._loop = asyncio.get_running_loop()
        for listener in self._listeners:
            advertised = listener.advertised or {
                device: (host.ip_of(device), listener.port) for device in self._devices
            }
            self._servers.append(await self._listen(listener, advertised))
        self._sweep = self._loop.call_later(self.bounds.stuck_s / 4, self._check_timeouts)

    async def _listen(self, listener: Listener, advertised: Advertised) -> asyncio.Server | SecureListener:
        factory = partial(Connection, self, advertised, self._buffer, listener)
        if listener.bound is not None:
            return await self._loop.create_server(factory, sock=listener.bound.dup(), backlog=_BACKLOG)
        ip = listener.ip or self._host.ip
        if listener.access is None:
            return await self._loop.create_server(factory, ip, listener.port, backlog=_BACKLOG)
        listening = socket.create_server((ip, listener.port), backlog=_BACKLOG)
        return SecureListener(listening, listener.access, factory, _NEEDS_TLS)

    def send(self, node: str, message: Message) -> None:
        if isinstance(message, Replied):
            self._on_replied(message)
            return
        assert isinstance(message, Authenticated)
        connection = self._connections.get(message.connection)
        if connection:
            connection.release()

    def _on_replied(self, message: Replied) -> None:
        for number, replies in message.batches:
            connection = self._connections.get(number)
            if connection is not None:
                connection.answer(replies, message.partial)
        for number in message.ending:
            connection = self._connections.get(number)
            if connection is not None:
                connection.end()
        # Resume the paused connections once the queues are below half of the limit.
        if self._held_back and self.waiting < self.bounds.waiting_commands_in_all // 2:
            held_back, self._held_back = self._held_back, {}
            for connection in held_back:
                connection.update_reading()

    async def close(self) -> None:
        if self._sweep is not None:
            self._sweep.cancel()
        for server in self._servers:
            server.close()
        for connection in list(self._connections.values()):
            connection.abort()
        for server in self._servers:
            await server.wait_closed()
        self._servers.clear()

    def now(self) -> float:
        """Seconds, on the loop's clock."""
        return self._loop.time()

    def opened(self, connection: Connection, peer: str, here: str, advertised: Advertised) -> int:
        """Register a connection and return its number, or 0 if there are too many."""
        if len(self._connections) >= self.bounds.clients:
            return 0
        self._opened += 1
        self._connections[self._opened] = connection
        password = connection.listener.password
        access = connection.listener.access
        if connection.listener.bound is not None:
            trusted = connection.is_from_owner()
        elif access is None:
            # With a password, only guests and peers of unknown address must authenticate.
            trusted = password is None or peer.partition(":")[0] not in (GUEST_IP, _UNKNOWN_ADDRESS)
        else:
            trusted = not connection.is_stranger
        credentials = access.credentials if access else None
        hint = _TOKEN_HINT if access and not access.admits_owner else ""
        opened = Opened(
            self._opened, peer, here, advertised, self.bounds.idle_s, password, trusted, credentials, hint
        )
        self._host.deliver(ROUTER, opened)
        return self._opened

    def closed(self, connection: Connection) -> None:
        """Unregister a connection."""
        if self._connections.pop(connection.number, None) is not None:
            self._ready.pop(connection, None)
            self._held_back.pop(connection, None)
            self.release_reply(connection)
            self._host.deliver(ROUTER, Closed(connection.number))

    def ready(self, connection: Connection) -> None:
        """Schedule the connection's next batch for the router."""
        if not self._ready:
            self._loop.call_soon(self._deliver_batches)
        self._ready[connection] = None

    def drained(self, connection: Connection) -> None:
        """Ask the router for the rest of the connection's batch."""
        self._host.deliver(ROUTER, Drained(connection.number))

    def hold_reply(self, connection: Connection, size_bytes: int) -> None:
        """Account for a long reply and enforce `unsent_bytes_in_all`."""
        if size_bytes > self.bounds.unread_bytes:
            held = self._reply_bytes
            excess_bytes = sum(held.values()) + size_bytes - self.bounds.unsent_bytes_in_all
            for other in list(held):
                if excess_bytes > 0 and not other.writable:
                    excess_bytes -= held.pop(other)
                    other.abort()
            held[connection] = size_bytes

    def release_reply(self, connection: Connection) -> None:
        self._reply_bytes.pop(connection, None)

    def hold_back_if_overloaded(self, connection: Connection) -> bool:
        """Whether the total command limit is reached. If so, the connection is resumed later."""
        if self.waiting < self.bounds.waiting_commands_in_all:
            return False
        self._held_back[connection] = None
        return True

    def _deliver_batches(self) -> None:
        ready, self._ready = self._ready, {}
        batches: list[tuple[int, list[Command], int]] = []
        command_count = 0
        for connection in ready:
            commands, size_bytes = connection.take()
            batches.append((connection.number, commands, size_bytes))
            command_count += len(commands)
            if command_count >= COMMANDS_AT_ONCE:
                self._host.deliver(ROUTER, Asked(tuple(batches)))
                batches, command_count = [], 0
        if batches:
            self._host.deliver(ROUTER, Asked(tuple(batches)))

    def _check_timeouts(self) -> None:
        for connection in list(self._connections.values()):
            connection.abort_if_timed_out()
        self._sweep = self._loop.call_later(self.bounds.stuck_s / 4, self._check_timeouts)


class Connection(asyncio.BufferedProtocol):
    """One client."""

    def __init__(
        self,
        binding: RedisBinding,
        advertised: Advertised,
        buffer: memoryview,
        listener: Listener,
        caller: Caller | None = None,
    ) -> None:
        self.number = 0
        self.listener = listener
        self.is_stranger = caller is not None and caller.is_stranger
        self._caller = caller
        self._binding = binding
        self._bounds = binding.bounds
        self._advertised = advertised
        self._buffer = buffer
        self._requests = RequestParser(binding.bounds.limits)
        self._transport: asyncio.Transport | None = None
        self._waiting: deque[Command] = deque()
        self._held_bytes = 0
        """Size of the queued commands and the incomplete one."""
        self._with_router = 0
        """The number of commands in the batch that the router is processing."""
        self._unsent: Iterator[bytes] | None = None
        """The rest of a long reply."""
        self._partial = False
        """Whether the router has more replies to the current batch."""
        self._reading = self.writable = True
        self._input_ended = False
        self._ended = False
        self._since_s = binding.now()
        """When the client last started or completed a request, or stopped reading."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)  # uvloop's is not a subclass
        self._transport.set_write_buffer_limits(high=self._bounds.unread_bytes)
        client_socket = self._transport.get_extra_info("socket")
        client_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        peer, here = (_shown(self._transport.get_extra_info(name)) for name in ("peername", "sockname"))
        if descriptors.admits_client(client_socket.fileno()):
            self.number = self._binding.opened(self, peer, here, self._advertised)
        if not self.number:
            self._transport.write(resp.error("ERR max number of clients reached"))
            self.end()

    def is_from_owner(self) -> bool:
        assert self._transport is not None
        peer, here = map(self._transport.get_extra_info, ("peername", "sockname"))
        return peer is not None and from_owner(peer, here)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._ended:
            return
        beginning = not self._requests.buffered
        commands = self._requests.feed(self._buffer[:nbytes].tobytes())
        # Further bytes of an incomplete request do not restart the timeout.
        if commands or beginning:
            self._since_s = self._binding.now()
        self._waiting.extend(commands)
        self._binding.waiting += len(commands)
        self._hold(nbytes)
        self._advance()
        self.update_reading()

    def eof_received(self) -> bool:
        """The client has stopped sending. Answer its complete commands, and then close."""
        half_closes = self._transport is not None and self._transport.can_write_eof()  # TLS does not
        if half_closes and not self._ended:
            self._input_ended = True
            self._advance()
        else:
            self.end()
        return half_closes

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended = True
        self._binding.waiting -= len(self._waiting) + self._with_router
        self._waiting.clear()
        self._unsent = None
        self._hold(-self._held_bytes)
        self._binding.closed(self)
        self.release()

    def release(self) -> None:
        """Lift the limits on an unauthenticated client, once it has authenticated or disconnected."""
        if self._caller is not None:
            self.is_stranger = False
            self._caller.release()
            self.update_reading()

    def pause_writing(self) -> None:
        self.writable = False
        self._since_s = self._binding.now()

    def resume_writing(self) -> None:
        self.writable = True
        if self._unsent is not None:
            asyncio.get_running_loop().call_soon(self._write_more)
        self._advance()

    def take(self) -> tuple[list[Command], int]:
        """The next batch for the router, and its size in bytes."""
        waiting = self._waiting
        if len(waiting) <= OPERATIONS_MAX and self._held_bytes <= BYTES_MAX:
            batch, size_bytes = list(waiting), self._held_bytes
            waiting.clear()
        else:
            batch, size_bytes = [], 0
            while waiting and len(batch) < OPERATIONS_MAX:
                more_bytes = sum(map(len, waiting[0]))
                if batch and size_bytes + more_bytes > BYTES_MAX:
                    break
                size_bytes += more_bytes
                batch.append(waiting.popleft())
        # Once the queue is empty, only the incomplete request is still held.
        left_bytes = self._held_bytes - size_bytes if waiting else self._requests.buffered
        self._hold(left_bytes - self._held_bytes)
        self._with_router = len(batch)
        if waiting or not self._reading:
            self.update_reading()
        return batch, size_bytes

    def answer(self, replies: bytes | LongReply, partial: bool) -> None:
        """Write replies to the last batch."""
        if self._ended or self._transport is None:
            return
        self._partial = partial
        if isinstance(replies, bytes):
            self._transport.write(replies)
            self._sent()
        else:
            self._unsent = replies.pieces
            self._binding.hold_reply(self, replies.size_bytes)
            asyncio.get_running_loop().call_soon(self._write_more)

    def end(self) -> None:
        """Close after flushing the output."""
        self._ended = True
        if self._transport is not None and self._unsent is None:
            self._transport.close()

    def abort(self) -> None:
        """Close at once."""
        self._ended, self._unsent = True, None
        if self._transport is not None:
            self._transport.abort()

    def update_reading(self) -> None:
        """Pause or resume reading according to the limits."""
        if self._transport is None or self._ended or self._input_ended:
            return
        bounds = self._bounds
        queue_is_full = (
            len(self._waiting) >= bounds.waiting_commands or self._held_bytes >= bounds.waiting_bytes
        )
        read = True
        if self._waiting and (queue_is_full or self._binding.hold_back_if_overloaded(self)):
            read = False
        if self.is_stranger and self._held_bytes > bounds.stranger_bytes:
            read = False  # until a pipelined AUTH succeeds, or the stranger's time is over
        if read != self._reading:
            self._reading = read
            if read:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    def abort_if_timed_out(self) -> None:
        """Abort the connection after `stuck_s` or `idle_s`."""
        silent_s = self._binding.now() - self._since_s
        stuck = self._ended or not self.writable or self._requests.buffered > 0
        busy = self._with_router > 0 or bool(self._waiting)
        if stuck:
            timed_out = silent_s > self._bounds.stuck_s
        else:
            timed_out = not busy and silent_s > self._bounds.idle_s
        if timed_out:
            self.abort()

    def _write_more(self) -> None:
        if self._unsent is None or self._transport is None or not self.writable:
            return
        if self._transport.is_closing():  # `connection_lost` follows
            return
        pieces, size_bytes = [], 0
        for piece in self._unsent:
            pieces.append(piece)
            size_bytes += len(piece)
            if size_bytes >= WRITE_BYTES or len(pieces) == WRITE_PIECES:
                asyncio.get_running_loop().call_soon(self._write_more)
                break
        else:
            self._unsent = None
            self._binding.release_reply(self)
        self._transport.write(b"".join(pieces))
        if self._unsent is None:
            self._sent()

    def _sent(self) -> None:
        if self._ended:
            self.end()
        elif self._partial:
            self._binding.drained(self)
        else:
            self._binding.waiting -= self._with_router
            self._with_router = 0
            self._advance()

    def _advance(self) -> None:
        if self._with_router or self._ended or not self.writable:
            return
        if self._waiting:
            self._binding.ready(self)
            return
        if self._requests.failure and self._transport is not None:
            self._transport.write(resp.error(f"ERR {self._requests.failure}"))
            # Closing with unread input resets the connection, and a client that is still sending would miss
            # the error. Discard its input until it closes, or until `stuck_s` is over.
            self.update_reading()
            self._ended = True
            if self._transport.can_write_eof():
                self._transport.write_eof()
        if self._input_ended:
            self.end()

    def _hold(self, more_bytes: int) -> None:
        """Account for buffered bytes and enforce `held_bytes_in_all`."""
        self._held_bytes += more_bytes
        self._binding.held_bytes += more_bytes
        bounds = self._bounds
        # When the total is too large, close this connection only if it holds more than its fair share.
        if (
            self._binding.held_bytes > bounds.held_bytes_in_all
            and self._held_bytes > bounds.held_bytes_in_all // bounds.clients
        ):
            self.abort()


class NoClients(Node):
    """Replaces the binding in the simulation, where no external client can connect."""


def redis_port(
    devices: Iterable[str], listeners: Iterable[Listener] = (Listener(),), bounds: Bounds | None = None
) -> BindingPlan:
    """The binding of a storage host, for its `DevicePlan`."""
    devices, listeners = tuple(devices), tuple(listeners)
    return BindingPlan(NAME, NoClients, lambda: RedisBinding(devices, listeners, bounds), listeners[0].port)


def _shown(name: object) -> str:
    if isinstance(name, tuple):
        return f"{name[0]}:{name[1]}"
    return _UNKNOWN_ADDRESS
