"""Sends a node's datagram messages over TLS. The peer's `Streams` receives them on its TCP port.

Protocols send votes and heartbeats as datagrams, because a lost one does less harm than a late one. Three
rules preserve that over TCP:

1. Each peer gets a one-way connection for datagrams only, so they never wait behind a snapshot.
2. Buffers are small. What does not fit is dropped, and so is what waited for a connection that failed.
3. A connection without progress is dropped after `STALL_S`. TCP would double its pauses during a partition,
   and stay silent long after the repair.

As with UDP, the node learns nothing about failures.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import cast

import msgspec

from underlay.hosting.internal_errors import log_if_it_fails
from underlay.hosting.mutual_tls import MutualTls, OnRefused
from underlay.hosting.streams import Hello, bound_socket, connect, framed
from underlay.node import Address

STALL_S = 2.0
"""Limit on the time to connect and, on Linux, on the time that data stays unacknowledged."""
RECONNECT_PAUSE_S = 0.1
QUEUE_BYTES_MAX = 128 * 1024
"""The size limit of each peer's send queue. It applies both in this process and in the kernel."""


class TlsDatagrams:
    """The datagrams that one node sends. The arguments are those of `Streams`."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        ip: str,
        hello: Hello,
        *,
        locate: Callable[[Address], tuple[str, int] | None],
        tls: MutualTls,
        on_refused: OnRefused,
    ) -> None:
        self._loop = loop
        self._ip = ip
        self._hello = framed(msgspec.msgpack.encode(msgspec.structs.replace(hello, datagrams=True)))
        self._locate = locate
        self._tls = tls
        self._on_refused = on_refused
        self._lanes: dict[Address, _Lane] = {}
        self._tasks: dict[Address, asyncio.Task[None]] = {}

    def send(self, peer: Address, data: bytes) -> None:
        """Send one message or drop it, connecting if needed."""
        if peer not in self._lanes:
            where = self._locate(peer)
            if where is None:
                return
            self._lanes[peer] = _Lane(self._hello)
            self._tasks[peer] = log_if_it_fails(self._loop.create_task(self._run(peer, where)))
        self._lanes[peer].send(data)

    def close(self) -> None:
        for peer, task in self._tasks.items():
            task.cancel()
            self._lanes[peer].close()

    async def _run(self, peer: Address, where: tuple[str, int]) -> None:
        """Open the peer's lane, and forget it shortly after it has ended."""
        lane = self._lanes[peer]
        with suppress(OSError):
            tcp = bound_socket(self._ip, 0, unacknowledged_ms=STALL_S * 1e3)
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, QUEUE_BYTES_MAX)
            async with asyncio.timeout(STALL_S):
                await connect(tcp, where, self._tls.outgoing(lane, peer, self._on_refused))
            await lane.ended.wait()
        await asyncio.sleep(RECONNECT_PAUSE_S)
        del self._lanes[peer], self._tasks[peer]


class _Lane(asyncio.Protocol):
    """One attempt to connect to a peer, and the resulting connection."""

    def __init__(self, hello: bytes) -> None:
        self.ended = asyncio.Event()
        self._waiting = bytearray(hello)
        self._transport: asyncio.Transport | None = None

    def send(self, data: bytes) -> None:
        if self._transport is None:
            if len(self._waiting) < QUEUE_BYTES_MAX:
                self._waiting += framed(data)
        elif not self._transport.is_closing() and self._transport.get_write_buffer_size() < QUEUE_BYTES_MAX:
            self._transport.write(framed(data))

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transport.write(bytes(self._waiting))
        self._waiting.clear()

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()
