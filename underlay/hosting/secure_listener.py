"""Accepts a service's clients: starts TLS, and bounds unauthenticated connections.

A port with a certificate speaks TLS to everybody, and also plain text to clients on loopback. The first byte
tells which. So `curl http://127.0.0.1` needs no certificate, and a local client can still verify the server.

asyncio's own server shows a connection only after its handshake, so it cannot limit unfinished handshakes.
Here a connection is a *stranger* from `accept` until its protocol releases it. The protocol checks the
credentials, and limits how much of a stranger's input it buffers.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from underlay.hosting import descriptors
from underlay.hosting.internal_errors import log_if_it_fails
from underlay.security.access import Access
from underlay.security.owner import from_owner, is_loopback
from underlay.security.tls import HandshakeFailed
from underlay.support.notices import NoticeLimit

_TLS_HANDSHAKE = b"\x16"
_ACCEPT_PAUSE_S = 0.1
_CHECK_CLIENT = "check the client's ca.pem, its clock, and the address that it connects to"
_HINTS = {
    "NO_SHARED_CIPHER": "the cluster's certificate needs ECDHE-ECDSA with P-256",
    "UNSUPPORTED_PROTOCOL": "use TLS 1.2 or 1.3",
}


class Caller:
    """The client of one connection."""

    def __init__(self, ip: str) -> None:
        self.ip = ip
        self.is_exposed = False
        """Whether it sends plain text beyond loopback. This is set before its protocol is created."""
        self.released = asyncio.Event()

    @property
    def is_stranger(self) -> bool:
        return not self.released.is_set()

    def release(self) -> None:
        """Lift the bounds on strangers, because the client has authenticated or disconnected."""
        self.released.set()


class SecureListener:
    """Serves a listening socket on the running loop, and owns it.

    `plain_refusal` is sent to a client beyond loopback that does not start TLS, unless `access` allows that.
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
        self._notices = NoticeLimit()
        listening.setblocking(False)
        self._accepting = log_if_it_fails(self._loop.create_task(self._accept()))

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
            ip, *_ = peer
            caller = Caller(ip)
            if self._access.admits_owner and from_owner(peer, connection.getsockname()):
                caller.release()
            self._arriving[caller] = self._loop.create_task(self._serve(connection, caller))

    def _make_room(self) -> None:
        """Drop one stranger if the limit is reached.

        Choose the oldest from the IP address with the most strangers, so that a flood displaces only its own
        connections.
        """
        strangers = [caller for caller in self._arriving if caller.is_stranger]
        if len(strangers) >= self._access.strangers_max:
            counts = Counter(caller.ip for caller in strangers)
            evicted = max(strangers, key=lambda caller: counts[caller.ip])
            self._arriving.pop(evicted).cancel()

    async def _serve(self, connection: socket.socket, caller: Caller) -> None:
        transport = None
        timeout_s = self._access.stranger_s if caller.is_stranger else None
        try:
            with suppress(OSError):  # includes timeouts and failed handshakes
                async with asyncio.timeout(timeout_s):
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
        first_byte = connection.recv(1, socket.MSG_PEEK)
        if first_byte == _TLS_HANDSHAKE and self._context is not None:
            return await self._start_tls(connection, caller)
        caller.is_exposed = not is_loopback(caller.ip)
        if caller.is_exposed and not self._access.plain_text:
            if first_byte:
                self._log_failure(caller, "the client sent plain text")
            connection.recv(65_536)  # Closing with unread input would reset the connection.
            connection.send(self._plain_refusal)
            raise ConnectionRefusedError
        transport, _ = await self._loop.connect_accepted_socket(
            partial(self._factory, caller), socket.socket(fileno=connection.detach())
        )
        return transport

    async def _start_tls(self, connection: socket.socket, caller: Caller) -> asyncio.Transport:
        # A transport closes its socket when the handshake fails, so the alert needs a second descriptor.
        with connection.dup() as spare:
            try:
                transport, _ = await self._loop.connect_accepted_socket(
                    partial(self._factory, caller),
                    socket.socket(fileno=connection.detach()),
                    ssl=self._context,
                )
            except HandshakeFailed as error:
                self._log_failure(caller, f"{error.reason} ({_HINTS.get(error.reason, _CHECK_CLIENT)})")
                spare.send(error.alert)
                raise
            except ConnectionError:  # BearSSL rejects a certificate without an alert.
                self._log_failure(caller, f"the client closed the connection ({_CHECK_CLIENT})")
                raise
        return transport

    def _log_failure(self, caller: Caller, reason: str) -> None:
        _, port, *_ = self._listening.getsockname()
        line = f"port {port}: TLS handshake with {caller.ip} failed: {reason}"
        if self._notices.admits(line, self._loop.time()):
            with suppress(OSError):  # The log may be on a full disk.
                print(line, file=sys.stderr, flush=True)

    async def _readable(self, watched: socket.socket) -> None:
        ready = asyncio.Event()
        self._loop.add_reader(watched.fileno(), ready.set)
        try:
            await ready.wait()
        finally:
            self._loop.remove_reader(watched.fileno())
