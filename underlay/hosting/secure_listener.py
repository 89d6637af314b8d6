"""Accepts a service's clients: starts TLS, identifies the owner, and bounds unauthenticated connections.

A port speaks TLS to everybody, and also plain text to clients on loopback. The first byte tells which.
So `curl http://127.0.0.1` needs no certificate, and a local client can still verify the server.

asyncio's own server shows a connection only after its handshake, so it cannot limit unfinished handshakes.
Here a connection is a *stranger* from `accept` until its protocol releases it. The protocol checks the
credentials, and limits how much of a stranger's input it buffers.
"""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from underlay.hosting import descriptors
from underlay.security.access import Access
from underlay.security.owner import from_owner, is_loopback

_TLS_HANDSHAKE = b"\x16"
_ACCEPT_PAUSE_S = 0.1


class Caller:
    """The client of one connection."""

    def __init__(self, ip: str, is_owner: bool) -> None:
        self.ip = ip
        self.is_owner = is_owner
        self.released = asyncio.Event()
        if is_owner:
            self.release()

    @property
    def is_stranger(self) -> bool:
        return not self.released.is_set()

    def release(self) -> None:
        """Lift the bounds on strangers, because the client has authenticated or disconnected."""
        self.released.set()


class SecureListener:
    """Serves a listening socket on the running loop, and owns it.

    `plain_refusal` is sent to a client beyond loopback that does not start TLS.
    """

    def __init__(
        self,
        listening: socket.socket,
        access: Access,
        factory: Callable[[Caller], asyncio.BaseProtocol],
        plain_refusal: bytes = b"",
    ) -> None:
        self._listening = listening
        self._access = access
        self._context = access.server_context()
        self._factory = factory
        self._plain_refusal = plain_refusal
        self._loop = asyncio.get_running_loop()
        self._arriving: dict[Caller, asyncio.Task[None]] = {}
        listening.setblocking(False)
        self._accepting = self._loop.create_task(self._accept())

    def close(self) -> None:
        """Stop accepting, and drop the strangers. Other connections belong to their protocols."""
        for task in (self._accepting, *self._arriving.values()):
            task.cancel()

    async def wait_closed(self) -> None:
        await asyncio.wait((self._accepting, *self._arriving.values()))
        self._listening.close()

    async def _accept(self) -> None:
        while True:
            await self._readable(self._listening)
            try:
                connection, peer = self._listening.accept()
            except (BlockingIOError, ConnectionError):
                continue
            except OSError:  # out of descriptors or memory
                await asyncio.sleep(_ACCEPT_PAUSE_S)
                continue
            if not descriptors.admits_client(connection.fileno()):
                connection.close()
                continue
            self._make_room()
            caller = Caller(peer[0], from_owner(peer, connection.getsockname()))
            self._arriving[caller] = self._loop.create_task(self._serve(connection, caller))

    def _make_room(self) -> None:
        """Drop the oldest stranger of the address that has most, so that a flood displaces only itself."""
        strangers = [caller for caller in self._arriving if caller.is_stranger]
        if len(strangers) >= self._access.strangers_max:
            counts = Counter(caller.ip for caller in strangers)
            self._arriving.pop(max(strangers, key=lambda caller: counts[caller.ip])).cancel()

    async def _serve(self, connection: socket.socket, caller: Caller) -> None:
        transport = None
        try:
            with suppress(OSError):  # includes timeouts and failed handshakes
                async with asyncio.timeout(None if caller.is_owner else self._access.stranger_s):
                    transport = await self._open(connection, caller)
                    await caller.released.wait()
        finally:
            self._arriving.pop(caller, None)
            connection.close()
            if transport is not None and caller.is_stranger:
                transport.abort()

    async def _open(self, connection: socket.socket, caller: Caller) -> asyncio.Transport:
        """Detach the socket, and give it to a new transport. Raises OSError."""
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await self._readable(connection)
        encrypted = connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE
        if not encrypted and not is_loopback(caller.ip):
            connection.recv(65_536)  # Closing with unread input would reset the connection.
            connection.send(self._plain_refusal)
            raise ConnectionRefusedError
        transport, _ = await self._loop.connect_accepted_socket(
            lambda: self._factory(caller),
            socket.socket(fileno=connection.detach()),
            ssl=self._context if encrypted else None,
        )
        return transport

    async def _readable(self, watched: socket.socket) -> None:
        ready = asyncio.Event()
        self._loop.add_reader(watched.fileno(), ready.set)
        try:
            await ready.wait()
        finally:
            self._loop.remove_reader(watched.fileno())
