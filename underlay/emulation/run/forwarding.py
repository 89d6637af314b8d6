"""Forwards ports of 127.0.0.1 to ports of devices, so that local programs can reach a running network.

The listening sockets are created in the host's namespace before the run. The forwarder connects to a device
from inside that device's namespace, so forwarded traffic crosses no emulated link. This works because a
socket stays in the namespace in which it was created (network_namespaces(7)).

A server on a device cannot see which local user is behind a connection, so the forwarder tells it by the
source address. The owner's TCP connections come from the device's own address, all others from `GUEST_IP`.

`outward` uses the same `relay` for the opposite direction.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import msgspec

from underlay.hosting.local_ports import LOCALHOST, Address, PortRequest, bind_sockets
from underlay.kernel.processes import CLONE_NEWNET, close_all_but, default_signals, join, set_name
from underlay.kernel.sock_diag import LocalUsers
from underlay.kernel.users import GUEST_IP, is_owner
from underlay.program_service import Transport

CONNECTIONS_MAX = 256
"""Limit of TCP connections per forwarded port."""
CLIENTS_MAX = 256
"""Limit of UDP clients per forwarded port. The least recently active one is evicted."""
IDLE_TIMEOUT_S = 300.0
"""Idle time after which a UDP client is forgotten."""
READ_BYTES = 64 * 1024


class PortForward(msgspec.Struct, frozen=True):
    """A forwarded port with its bound local sockets."""

    name: str
    device: str
    port: int
    local_port: int
    sockets: Mapping[Transport, socket.socket]
    users: LocalUsers
    of_program: bool = False

    def close(self) -> None:
        self.users.close()
        for listener in self.sockets.values():
            listener.close()


class Target(Protocol):
    """The server to which `relay` connects the clients of one port. Connecting raises OSError."""

    async def connect_tcp(self, client: asyncio.StreamWriter, /) -> socket.socket: ...

    def connect_udp(self) -> socket.socket: ...

    def on_error(self, error: OSError, /) -> None:
        """A client could not reach the server."""


def bind_ports(wanted: Iterable[PortRequest], reserved: Collection[Address] = ()) -> list[PortForward]:
    """Bind a local port for each request. Raises InputError, with nothing bound, if one fails.

    The `reserved` addresses count as in use.
    """
    requests = list(wanted)
    forwards: dict[str, PortForward] = {}
    try:
        # Required ports come first, so that no other endpoint takes them.
        for request in sorted(requests, key=lambda request: not request.exact_port):
            port, sockets = bind_sockets(request, reserved)
            forwards[request.name] = PortForward(
                request.name, request.device, request.port, port, sockets, LocalUsers(), request.of_program
            )
    except BaseException:
        for port_forward in forwards.values():
            port_forward.close()
        raise
    return [forwards[request.name] for request in requests]


def forward(
    forwards: Sequence[PortForward], namespaces: Mapping[str, int], addresses: Mapping[str, str]
) -> None:
    """Forward until killed. `namespaces` (descriptors) and `addresses` (IPv4) are keyed by device."""
    os.setsid()  # Ctrl-C in Mininet's command line must not end the forwarder.
    default_signals()
    set_name("forwarder")
    sockets = [listener.fileno() for port_forward in forwards for listener in port_forward.sockets.values()]
    sockets += [port_forward.users.fileno() for port_forward in forwards]
    close_all_but(*sockets, *(namespaces[port_forward.device] for port_forward in forwards))
    own_namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    targets = {
        listener: _DevicePort(port, namespaces[port.device], addresses[port.device], own_namespace)
        for port in forwards
        for listener in port.sockets.values()
    }
    asyncio.run(relay(targets))


async def relay(targets: Mapping[socket.socket, Target]) -> None:
    """Connect the clients of each listening socket to its target, for ever."""
    servers = []
    for listener, target in targets.items():
        if listener.type == socket.SOCK_STREAM:
            servers.append(await asyncio.start_server(_TcpForwarder(target).serve, sock=listener))
        else:
            _UdpForwarder(listener, target)
    await asyncio.Event().wait()


# ---------------------------------------------------------------------------------------------------- helpers


class _DevicePort:
    """Connects to a port from inside its device. The server may listen on `ip` or only on 127.0.0.1."""

    def __init__(self, port: PortForward, namespace: int, ip: str, own_namespace: int) -> None:
        self._namespace = namespace
        self._ip = ip
        self._port = port.port
        self._users = port.users
        self._own_namespace = own_namespace

    async def connect_tcp(self, client: asyncio.StreamWriter) -> socket.socket:
        """Connect to the device's port, at its own address or else on its loopback. Raises OSError."""
        peer = client.get_extra_info("peername")
        as_guest = peer is None or not is_owner(self._users.uid(peer, client.get_extra_info("sockname")))
        for ip in (self._ip, LOCALHOST):
            with self._entered():
                connection = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            try:
                if as_guest:
                    connection.bind((GUEST_IP, 0))
                await asyncio.get_running_loop().sock_connect(connection, (ip, self._port))
            except OSError:
                connection.close()
            else:
                return connection
        raise ConnectionRefusedError

    def connect_udp(self) -> socket.socket:
        """Connect a UDP socket to the device's port, at the address on which the server listens.

        The address comes from the device's socket table, because trying a wrong one would lose a datagram.
        """
        with self._entered():
            table = Path("/proc/thread-self/net/udp").read_text(encoding="ascii")
            connection = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        # The table shows 127.0.0.1:53 as `0100007F:0035` on a little-endian machine.
        on_loopback = f": {socket.htonl(socket.INADDR_LOOPBACK):08X}:{self._port:04X} " in table
        ip = LOCALHOST if on_loopback else self._ip
        connection.connect((ip, self._port))
        return connection

    def on_error(self, _error: OSError) -> None:
        """Report nothing, because faults are meant to make devices unreachable."""

    @contextmanager
    def _entered(self) -> Iterator[None]:
        join(self._namespace, CLONE_NEWNET)
        try:
            yield
        finally:
            join(self._own_namespace, CLONE_NEWNET)


class _TcpForwarder:
    """Forwards the TCP connections of one port."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._count = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward one connection. Each direction can be closed separately."""
        if self._count >= CONNECTIONS_MAX:
            self._target.on_error(OSError(f"The limit of {CONNECTIONS_MAX} connections is reached"))
            writer.transport.abort()
            return
        self._count += 1
        try:
            await self._join(reader, writer)
        finally:
            self._count -= 1
            writer.transport.abort()

    async def _join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            connection = await self._target.connect_tcp(writer)
            target_reader, target_writer = await asyncio.open_connection(sock=connection)
        except OSError as error:
            self._target.on_error(error)
            return
        try:
            to_target = asyncio.create_task(_pump(reader, target_writer))
            to_client = asyncio.create_task(_pump(target_reader, writer))
            done, pending = await asyncio.wait((to_target, to_client), return_when=asyncio.FIRST_EXCEPTION)
            for task in pending:
                task.cancel()
            for task in done:
                # Retrieve the exception, so that asyncio does not log it.
                task.exception()
        finally:
            target_writer.transport.abort()


async def _pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.transport.set_write_buffer_limits(0)  # The final abort would discard what `drain` left buffered.
    while data := await reader.read(READ_BYTES):
        writer.write(data)
        await writer.drain()
    writer.write_eof()
    await writer.drain()


class _UdpForwarder:
    """Forwards the datagrams of one port, with a socket per client so that replies can be routed back."""

    def __init__(self, local: socket.socket, target: Target) -> None:
        self._local = local
        self._target = target
        self._loop = asyncio.get_running_loop()
        self._clients: dict[Address, tuple[socket.socket, asyncio.TimerHandle]] = {}
        self._loop.add_reader(local, self._on_client)

    def _on_client(self) -> None:
        with suppress(BlockingIOError, ConnectionError):
            data, client = self._local.recvfrom(READ_BYTES)
            try:
                target_socket = self._target_socket_for(client)
            except OSError as error:
                self._target.on_error(error)
                return
            with self._dropping(client):
                target_socket.send(data)

    def _target_socket_for(self, client: Address) -> socket.socket:
        # Removing and reinserting the client keeps the least recently active one first.
        known = self._clients.pop(client, None)
        if known is not None:
            target_socket, timer = known
            timer.cancel()
        else:
            if len(self._clients) >= CLIENTS_MAX:
                least_recent = next(iter(self._clients))
                self._forget(least_recent)
            target_socket = self._target.connect_udp()
            self._loop.add_reader(target_socket, partial(self._on_target, target_socket, client))
        timer = self._loop.call_later(IDLE_TIMEOUT_S, self._forget, client)
        self._clients[client] = target_socket, timer
        return target_socket

    def _on_target(self, target_socket: socket.socket, client: Address) -> None:
        with self._dropping(client):
            self._local.sendto(target_socket.recv(READ_BYTES), client)

    @contextmanager
    def _dropping(self, client: Address) -> Iterator[None]:
        """Ignore socket errors. After a refusal, forget the client, so that its next datagram reconnects."""
        with suppress(OSError):
            try:
                yield
            except ConnectionRefusedError as error:
                self._target.on_error(error)
                self._forget(client)

    def _forget(self, client: Address) -> None:
        target_socket, timer = self._clients.pop(client)
        timer.cancel()
        self._loop.remove_reader(target_socket)
        target_socket.close()
