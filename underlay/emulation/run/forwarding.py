"""Forwards ports of 127.0.0.1 to ports of devices, so that local programs can reach a running network.

The listening sockets are created in the host's namespace before the run. The forwarder connects to a device
from inside that device's namespace, so forwarded traffic crosses no emulated link. This works because a
socket stays in the namespace in which it was created (network_namespaces(7)).

A server on a device cannot see which local user is behind a connection, so the forwarder tells it by the
source address. The owner's TCP connections come from the device's own address, all others from `GUEST_IP`.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Literal

import msgspec

from underlay.errors import InputError
from underlay.kernel.processes import CLONE_NEWNET, close_all_but, default_signals, join, set_name
from underlay.kernel.sock_diag import LocalUsers
from underlay.kernel.users import GUEST_IP, is_owner

LOCALHOST = "127.0.0.1"
TRIES = 50
"""How many further ports are tried if the preferred one is in use."""
CONNECTIONS_MAX = 256
"""Limit of TCP connections per forwarded port."""
CLIENTS_MAX = 256
"""Limit of UDP clients per forwarded port. The least recently active one is evicted."""
IDLE_TIMEOUT_S = 300.0
"""Idle time after which a UDP client is forgotten."""
READ_BYTES = 64 * 1024

Transport = Literal["tcp", "udp"]


class PortRequest(msgspec.Struct, frozen=True):
    """A request to forward a local port to `port` of `device`."""

    name: str
    """Unique, such as `http` or `redis-store1`."""
    device: str
    port: int
    local_port: int
    """The preferred port on this machine."""
    transports: tuple[Transport, ...] = ("tcp",)
    """All use the same port number."""
    exact_port: bool = False
    """Fail if `local_port` is in use, instead of trying further ports."""


class PortForward(msgspec.Struct, frozen=True):
    """A forwarded port with its bound local sockets."""

    name: str
    device: str
    port: int
    local_port: int
    sockets: Mapping[Transport, socket.socket]
    users: LocalUsers

    def close(self) -> None:
        self.users.close()
        for each in self.sockets.values():
            each.close()


def bind_ports(wanted: Iterable[PortRequest]) -> list[PortForward]:
    """Bind a local port for each request. Raises InputError, with nothing bound, if one fails."""
    forwards: list[PortForward] = []
    try:
        forwards.extend(map(_bind_port, wanted))
    except BaseException:
        for port_forward in forwards:
            port_forward.close()
        raise
    return forwards


def forward(
    forwards: Sequence[PortForward], namespaces: Mapping[str, int], addresses: Mapping[str, str]
) -> None:
    """Forward until killed. `namespaces` (descriptors) and `addresses` (IPv4) are keyed by device."""
    default_signals()
    set_name("forwarder")
    sockets = [each.fileno() for port_forward in forwards for each in port_forward.sockets.values()]
    sockets += [port_forward.users.fileno() for port_forward in forwards]
    close_all_but(*sockets, *(namespaces[port_forward.device] for port_forward in forwards))
    asyncio.run(_serve(forwards, namespaces, addresses))


# ---------------------------------------------------------------------------------------------------- helpers


def _bind_port(wanted: PortRequest) -> PortForward:
    last = wanted.local_port + (0 if wanted.exact_port else TRIES)
    for port in range(wanted.local_port, min(last, 65_535) + 1):
        sockets: dict[Transport, socket.socket] = {}
        try:
            for transport in wanted.transports:
                sockets[transport] = _bound(transport, port)
        except OSError:
            for each in sockets.values():
                each.close()
            continue
        return PortForward(wanted.name, wanted.device, wanted.port, port, sockets, LocalUsers())
    problem = (
        f"port {wanted.local_port} of {LOCALHOST} is taken"
        if wanted.exact_port
        else f"ports {wanted.local_port} to {last} are all in use"
    )
    raise InputError(f"{wanted.name}: {problem}", key="--port", hint=f"--port {wanted.name}=PORT")


def _bound(transport: Transport, port: int) -> socket.socket:
    made = socket.socket(socket.AF_INET, socket.SOCK_STREAM if transport == "tcp" else socket.SOCK_DGRAM)
    try:
        if transport == "tcp":
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.bind((LOCALHOST, port))
        if transport == "tcp":
            made.listen(128)
        made.setblocking(False)
    except OSError:
        made.close()
        raise
    return made


class _SocketFactory:
    """Makes sockets in a device's namespace."""

    def __init__(self, namespace: int, address: tuple[str, int], own: int) -> None:
        self.address = address
        self._namespace = namespace
        self._own = own

    def socket(self, kind: socket.SocketKind) -> socket.socket:
        """Return an unconnected socket. The thread returns to its previous namespace."""
        join(self._namespace, CLONE_NEWNET)
        try:
            made = socket.socket(socket.AF_INET, kind)
        finally:
            join(self._own, CLONE_NEWNET)
        made.setblocking(False)
        return made


async def _serve(
    forwards: Sequence[PortForward], namespaces: Mapping[str, int], addresses: Mapping[str, str]
) -> None:
    own = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    servers = []
    for port_forward in forwards:
        inside = _SocketFactory(
            namespaces[port_forward.device], (addresses[port_forward.device], port_forward.port), own
        )
        if "tcp" in port_forward.sockets:
            callers = _TcpForwarder(inside, port_forward.users)
            servers.append(await asyncio.start_server(callers.serve, sock=port_forward.sockets["tcp"]))
        if "udp" in port_forward.sockets:
            _UdpForwarder(port_forward.sockets["udp"], inside)
    await asyncio.Event().wait()


class _TcpForwarder:
    """Forwards the TCP connections of one port."""

    def __init__(self, inside: _SocketFactory, users: LocalUsers) -> None:
        self._inside = inside
        self._users = users
        self._count = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward one connection. Each direction can be closed separately."""
        if self._count >= CONNECTIONS_MAX:
            writer.transport.abort()
            return
        self._count += 1
        try:
            await self._join(reader, writer)
        finally:
            self._count -= 1
            writer.transport.abort()

    async def _join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        made = self._inside.socket(socket.SOCK_STREAM)
        client, server = writer.get_extra_info("peername"), writer.get_extra_info("sockname")
        try:
            if client is None or not is_owner(self._users.uid(client, server)):
                made.bind((GUEST_IP, 0))
            await asyncio.get_running_loop().sock_connect(made, self._inside.address)
            far_reader, far_writer = await asyncio.open_connection(sock=made)
        except OSError:
            made.close()
            return
        try:
            there = asyncio.create_task(_pump(reader, far_writer))
            back = asyncio.create_task(_pump(far_reader, writer))
            done, pending = await asyncio.wait((there, back), return_when=asyncio.FIRST_EXCEPTION)
            for task in pending:
                task.cancel()
            for task in done:
                task.exception()
        finally:
            far_writer.transport.abort()


async def _pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(READ_BYTES):
        writer.write(data)
        await writer.drain()
    writer.write_eof()
    await writer.drain()


class _UdpForwarder:
    """Forwards the datagrams of one port, with a socket per client so that replies can be routed back."""

    def __init__(self, local: socket.socket, inside: _SocketFactory) -> None:
        self._local = local
        self._inside = inside
        self._loop = asyncio.get_running_loop()
        self._clients: dict[tuple[str, int], tuple[socket.socket, asyncio.TimerHandle]] = {}
        self._loop.add_reader(local, self._on_client)

    def _on_client(self) -> None:
        with suppress(BlockingIOError, ConnectionError):
            data, client = self._local.recvfrom(READ_BYTES)
            far = self._far(client)
            with suppress(OSError):  # The device is not listening: drop the datagram.
                far.send(data)

    def _far(self, client: tuple[str, int]) -> socket.socket:
        known = self._clients.pop(client, None)
        if known is not None:
            far, timer = known
            timer.cancel()
        else:
            if len(self._clients) >= CLIENTS_MAX:
                self._forget(next(iter(self._clients)))
            far = self._inside.socket(socket.SOCK_DGRAM)
            far.connect(self._inside.address)
            self._loop.add_reader(far, partial(self._on_device, far, client))
        self._clients[client] = far, self._loop.call_later(IDLE_TIMEOUT_S, self._forget, client)
        return far

    def _on_device(self, far: socket.socket, client: tuple[str, int]) -> None:
        with suppress(OSError):
            self._local.sendto(far.recv(READ_BYTES), client)

    def _forget(self, client: tuple[str, int]) -> None:
        far, timer = self._clients.pop(client)
        timer.cancel()
        self._loop.remove_reader(far)
        far.close()
